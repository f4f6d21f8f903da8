//! Requests to a scripted S3 server.

use std::collections::VecDeque;

use object_store::client::{HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::*;

/// A status, a header field and a body. The status 0 is a failure to connect.
type Reply = (u16, (&'static str, &'static str), String);

/// Gives its replies in order, and the last one for ever.
#[derive(Clone, Debug, Default)]
struct Server {
    replies: Arc<Mutex<VecDeque<Reply>>>,
    requests: Arc<Mutex<Vec<HttpRequest>>>,
}

#[async_trait::async_trait]
impl HttpService for Server {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.requests.lock().push(request);
        let mut replies = self.replies.lock();
        let (status, (name, value), body) = replies[0].clone();
        if replies.len() > 1 {
            replies.pop_front();
        }
        if status == 0 {
            return Err(HttpError::new_boxed(HttpErrorKind::Connect, "refused".into()));
        }
        let mut response = HttpResponse::new(body.into());
        *response.status_mut() = status.try_into().unwrap();
        response.headers_mut().insert(name, value.parse().unwrap());
        Ok(response)
    }
}

impl HttpConnector for Server {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

fn reply(status: u16, body: &str) -> Reply {
    (status, ("etag", "1"), body.to_owned())
}

fn bucket(replies: impl IntoIterator<Item = Reply>) -> (Bucket, Server) {
    bucket_with("versions=erase", replies)
}

fn bucket_with(option: &str, replies: impl IntoIterator<Item = Reply>) -> (Bucket, Server) {
    let server = Server::default();
    server.replies.lock().extend(replies);
    let location = Location::parse(&format!("s3://b/p?endpoint=http://s3.test&{option}"))
        .unwrap()
        .unwrap();
    let bucket = Bucket::open(
        &location,
        RetryLimits::default(),
        Arc::new(platform::SeededEntropy::new(1)),
        &server,
        |_| Some("x".to_owned()),
    );
    (bucket.unwrap(), server)
}

#[test]
fn a_target_is_a_folder_or_a_bucket_with_credentials() {
    assert_eq!(Location::parse("/srv/a?b"), Ok(None));
    let location = Location::parse("S3://mail/a/b/?endpoint=http://127.0.0.1:1&region=x");
    let location = location.unwrap().unwrap();
    assert_eq!(location.to_string(), "s3://mail/a/b");
    assert_eq!(location.endpoint.as_deref(), Some("http://127.0.0.1:1"));
    let error = Bucket::open(
        &location,
        RetryLimits::default(),
        Arc::new(platform::SeededEntropy::new(1)),
        &Server::default(),
        |_| None,
    )
    .err()
    .unwrap();
    assert!(error.0.contains("AWS_ACCESS_KEY_ID"), "{error}");
    for target in [
        "",
        "s3:/b",
        "s3://",
        "sftp://h/p",
        "s3://b/../c",
        "s3://id:secret@b",
        "s3://b?key=secret",
    ] {
        assert!(!Location::parse(target).unwrap_err().0.contains("secret"), "{target}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_upload_has_a_signed_checksum_and_obeys_retry_after() {
    let (bucket, server) = bucket([
        (503, ("retry-after", "100"), String::new()),
        reply(0, ""),
        reply(200, ""),
    ]);
    let began = Instant::now();
    bucket.put("a", Bytes::from("abc")).await.unwrap();
    assert_eq!((began.elapsed().as_secs(), server.requests.lock().len()), (100, 3));
    for request in server.requests.lock().iter() {
        assert_eq!(request.body().as_bytes().unwrap(), "abc");
        assert_eq!(request.headers()["content-md5"], "kAFQmDzST7DWlj99KOF/cg==");
        let signature = request.headers()["authorization"].to_str().unwrap();
        assert!(signature.contains("content-md5") && signature.contains("x-amz-security-token"));
    }
}

#[tokio::test(start_paused = true)]
async fn each_failure_is_retried_for_its_time_with_growing_pauses() {
    for (reply, seconds) in [
        (reply(503, "<Code>SlowDown</Code>"), 300),
        (reply(429, ""), 300),
        (reply(500, "<Code>InternalError</Code>"), 60),
        (reply(400, "<Code>RequestTimeout</Code>"), 60),
        (reply(0, "refused"), 2),
        (reply(400, "<Code>InvalidRequest</Code>"), 0),
        (reply(403, "<Code>AccessDenied</Code>"), 0),
        (reply(501, ""), 0),
        ((503, ("retry-after", "18446744073709551615"), String::new()), 0),
    ] {
        let ((bucket, server), began) = (bucket([reply.clone()]), Instant::now());
        let error = bucket.get("a").await.unwrap_err();
        assert!(error.contains(&reply.2), "{error}");
        assert_eq!(began.elapsed().as_secs(), seconds, "{reply:?}");
        assert!(server.requests.lock().len() < 40);
    }
}

/// A listing of `KIND KEY ID IS_LATEST` entries.
fn page(entries: &[&str], end: &str) -> Reply {
    let entries = entries.iter().map(|entry| {
        let [kind, key, id, latest] = Vec::from_iter(entry.split(' ')).try_into().unwrap();
        format!("<{kind}><Key>{key}</Key><VersionId>{id}</VersionId><IsLatest>{latest}</IsLatest></{kind}>")
    });
    reply(
        200,
        &format!(
            "<ListVersionsResult>{}{end}</ListVersionsResult>",
            String::from_iter(entries)
        ),
    )
}

const MARKED: Reply = (204, ("x-amz-delete-marker", "true"), String::new());
const MORE: &str = "<IsTruncated>true</IsTruncated><NextKeyMarker>p/c&amp;</NextKeyMarker><NextVersionIdMarker>2</NextVersionIdMarker>";

#[tokio::test]
async fn only_deleted_objects_are_erased_and_a_locked_one_keeps_its_marker() {
    for (status, kept, last) in [(204, 0, &["/b/p/c%26?versionId=2"][..]), (403, 1, &[])] {
        let first = [
            "Version p/alive 2 true",
            "DeleteMarker p/alive 1 false",
            "DeleteMarker p/b null true",
            "DeleteMarker p/c&amp; 2 true",
        ];
        let second = [
            "Version p/c&amp; 1+ false",
            "DeleteMarker p/needed 1 true",
            "DeleteMarker q/a 1 true",
        ];
        let (bucket, server) = bucket([MARKED, page(&first, MORE), page(&second, ""), reply(status, "")]);
        bucket.delete("a").await.unwrap();
        let retained = bucket.erase_deleted("", &|name| name != "needed").await.unwrap();
        assert_eq!(retained.versions, kept);
        let requests = server.requests.lock();
        let targets = Vec::from_iter(requests.iter().map(|it| it.uri().path_and_query().unwrap().as_str()));
        assert_eq!(
            targets[2],
            "/b?versions=&prefix=p%2F&key-marker=p%2Fc%26&version-id-marker=2"
        );
        assert_eq!((targets[3], &targets[4..]), ("/b/p/c%26?versionId=1%2B", last));
    }
}

#[tokio::test]
async fn a_listing_that_is_refused_or_malformed_erases_nothing() {
    for (deleted, listing, is_unlisted) in [
        (reply(204, ""), reply(403, ""), Some(false)),
        (MARKED, reply(403, ""), Some(true)),
        (MARKED, reply(501, ""), Some(false)),
        (MARKED, reply(200, "<ListVersionsResult>"), None),
        (MARKED, page(&["DeleteMarker p/a 1 true"], MORE), None),
    ] {
        let (bucket, server) = bucket([deleted, listing]);
        bucket.delete("a").await.unwrap();
        let retained = bucket.erase_deleted("", &|_| true).await;
        assert_eq!(retained.ok().map(|it| it.is_unlisted), is_unlisted);
        assert!(server.requests.lock()[1..].iter().all(|it| it.method() == "GET"));
    }
}

#[tokio::test]
async fn versions_are_kept_unless_the_target_asks_to_erase_them() {
    for (option, warns) in [("", true), ("versions=keep", false)] {
        let listing = page(&["DeleteMarker p/a 2 true", "Version p/a 1 false"], "");
        let (bucket, server) = bucket_with(option, [MARKED, listing]);
        bucket.delete("a").await.unwrap();
        let retained = bucket.erase_deleted("", &|_| true).await.unwrap();
        assert_eq!((retained.warning().is_some(), server.requests.lock().len()), (warns, 1));
        assert_eq!(crate::has_versions_option(&format!("s3://b?{option}")), !warns);
    }
    assert!(
        Location::parse("s3://b?versions=yes")
            .unwrap_err()
            .0
            .contains("keep or erase")
    );
}

#[test]
fn virtual_addressing_puts_the_bucket_in_front_of_the_host() {
    let server = |target: &str| {
        let location = Location::parse(target).map_err(|error| error.0)?.unwrap();
        location.server(|_| None).map(String::from)
    };
    for (options, expected) in [
        ("region=eu-1", "https://s3.eu-1.amazonaws.com/"),
        ("region=eu-1&addressing=path", "https://s3.eu-1.amazonaws.com/"),
        ("region=eu-1&addressing=virtual", "https://b.s3.eu-1.amazonaws.com/"),
        ("addressing=virtual&endpoint=s3.test:9000", "https://b.s3.test:9000/"),
    ] {
        assert_eq!(server(&format!("s3://b/p?{options}")).unwrap(), expected);
    }
    for (target, reason) in [
        ("s3://b?addressing=dns", "path or virtual"),
        ("s3://B?addressing=virtual", "lower case"),
        ("s3://a..b?addressing=virtual", "lower case"),
        ("s3://b?addressing=virtual&endpoint=http://[::1]", "IP address"),
    ] {
        assert!(server(target).unwrap_err().contains(reason), "{target}");
    }
}
