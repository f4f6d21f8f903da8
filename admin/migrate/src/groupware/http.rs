//! Requests to a CalDAV or CardDAV server, or to Microsoft Graph. They carry a password or a token, so none leaves the
//! server's host and port.

pub(super) mod digest;

use std::cell::{Cell, RefCell};
use std::time::Duration;

use admin_client::{Exit, Failure};
use base64::Engine;
use bytes::Bytes;
use core_types::limits::IMPORT_DAV_RESPONSE_BYTES_MAX;
use listener::TlsError;
use outbound::https::{self, Request, Response, StatusCode};
use outbound::quote;
use outbound::retry::{Cause, Retry, Temporary};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tokio_rustls::TlsConnector;
use url::{Position, Url};

use self::digest::Digest;
use super::{Login, expand, failed, has_placeholder, usage};
use crate::ImportServer;
use crate::backoff::wait;
use crate::connection::{TRAFFIC, https_client};
use crate::imap::oauth::OAuth;

/// The old server.
pub(crate) struct DavServer {
    /// Its URL, whose path may name the user.
    template: String,
    client: https::Client,
    oauth: Option<OAuth>,
    /// It speaks Microsoft Graph in place of DAV.
    pub(super) is_graph: bool,
}

/// One user's requests.
pub(super) struct Session<'a> {
    server: &'a DavServer,
    /// Where discovery starts.
    pub(super) url: Url,
    /// That URL is the user's own, whoever logs in.
    pub(super) names_user: bool,
    user: &'a str,
    /// With OAuth, the client secret.
    password: &'a str,
    scheme: RefCell<Scheme>,
    /// Whether the last request stayed refused for a temporary reason.
    has_given_up: Cell<bool>,
}

/// How requests are authenticated (RFC 9110 11).
enum Scheme {
    /// Not yet. Without TLS, a server that wants Digest must not be sent the password.
    Unknown,
    Basic,
    Digest(Digest),
    Bearer(String),
}

/// The outer error ends an account's import. The inner one says why one request has no usable response.
pub(super) type Attempt<T> = Result<Result<T, Refusal>, Failure>;

pub(super) struct Refusal {
    pub(super) is_missing: bool,
    /// A gateway has given up on the response, which may have been too large.
    pub(super) is_timeout: bool,
    pub(super) reason: String,
}

impl From<String> for Refusal {
    fn from(reason: String) -> Self {
        Self {
            is_missing: false,
            is_timeout: false,
            reason,
        }
    }
}

/// A request, without its URL.
#[derive(Clone, Copy)]
struct Query<'a> {
    method: &'a str,
    depth: &'a str,
    body: &'a str,
    /// After a gateway's timeout, the caller asks for less in place of a retry.
    can_shrink: bool,
}

impl DavServer {
    /// Parses a URL, or a host for HTTPS.
    pub(crate) fn new(url: &str, connector: &TlsConnector) -> Result<Self, String> {
        let template = match url.trim() {
            url if url.contains("://") => url.to_owned(),
            host => format!("https://{host}"),
        };
        let parse = |user| Url::parse(&expand(&template, user, str::to_owned)).ok();
        // The text is not shown, since it may hold a password.
        match parse("a").zip(parse("b")) {
            Some((url, _)) if !url.username().is_empty() || url.password().is_some() => {
                Err("the URL of the DAV server must not hold a user or a password".to_owned())
            }
            Some((url, other)) if matches!(url.scheme(), "https" | "http") && url.origin() == other.origin() => {
                let mut client = https_client(TRAFFIC, None, TIMEOUT, IMPORT_DAV_RESPONSE_BYTES_MAX)?;
                client.tls = client.tls.verifying_by(connector);
                Ok(Self {
                    template,
                    client,
                    oauth: None,
                    is_graph: false,
                })
            }
            _ => Err("the DAV server is not a host or a URL such as https://dav.example.org:5232/{user}/".to_owned()),
        }
    }

    /// Microsoft Graph at a URL that ends with its version. Its default scope is what the application was granted.
    pub(crate) fn graph(url: &str, connector: &TlsConnector, options: &ImportServer) -> Result<Self, String> {
        let root = Url::parse(url.trim())
            .ok()
            .filter(|url| url.scheme() == "https" && url.username().is_empty());
        let root = root.ok_or("give Microsoft Graph as a URL such as https://graph.microsoft.com/v1.0")?;
        if options.token_url.is_none() {
            return Err("Microsoft Graph needs OAuth: give --token-url and --client-id".to_owned());
        }
        let users = format!("{}/users/{{user}}/", root[..Position::AfterPath].trim_end_matches('/'));
        let mut server = Self::new(&users, connector)?;
        server.is_graph = true;
        let granted = || format!("{}/.default", &root[..Position::BeforePath]);
        server.with_oauth(&ImportServer {
            scope: Some(options.scope.clone().unwrap_or_else(granted)),
            ..options.clone()
        })
    }

    /// Logs in with bearer tokens (RFC 6750) if the options ask for OAuth.
    pub(crate) fn with_oauth(mut self, options: &ImportServer) -> Result<Self, String> {
        let has_key = options.service_account.is_some() || options.service_account_file.is_some();
        let has_refresh_token = options.refresh_token_file.is_some();
        let scope = options.scope.clone();
        self.oauth = OAuth::new(&ImportServer {
            scope: scope.or_else(|| has_key.then(|| GOOGLE_SCOPES.to_owned())),
            ..options.clone()
        })?;
        if self.oauth.is_some() && !self.template.to_ascii_lowercase().starts_with("https:") {
            // RFC 6750 5.3.
            return Err("with OAuth, the URL of the DAV server must begin with https://".to_owned());
        }
        if self.oauth.is_some() && !(has_key || has_refresh_token || has_placeholder(&self.template)) {
            return Err(format!("with client credentials, {NAME_THE_USER}"));
        }
        Ok(self)
    }

    pub(super) fn session<'a>(&'a self, login: &'a Login) -> Result<Session<'a>, Failure> {
        let names_user = has_placeholder(&self.template);
        if login.master_user.is_some() && !names_user {
            return Err(usage(format!("with a master user, {NAME_THE_USER}")));
        }
        let url = expand(&self.template, &login.user, |text| {
            utf8_percent_encode(text, ESCAPED).to_string()
        });
        let url = Url::parse(&url).map_err(|error| usage(format!("the URL of the DAV server: {error}")))?;
        let is_basic = url.scheme() == "https" && self.oauth.is_none();
        Ok(Session {
            server: self,
            url,
            names_user,
            user: login.master_user.as_deref().unwrap_or(&login.user),
            password: &login.password,
            scheme: RefCell::new(if is_basic { Scheme::Basic } else { Scheme::Unknown }),
            has_given_up: Cell::new(false),
        })
    }
}

impl Session<'_> {
    /// `HOST[:PORT]`.
    pub(super) fn host(&self) -> &str {
        &self.url[Position::BeforeHost..Position::AfterPort]
    }

    /// A URL of the server's. Behind a proxy, servers often name their inner scheme and port, which are not used.
    pub(super) fn resolve(&self, base: &Url, href: &str) -> Result<Url, String> {
        let named = base
            .join(href)
            .map_err(|error| format!("the server names an invalid URL: {error}"))?;
        if named.host() != self.url.host() {
            return Err(format!(
                "the server refers to {named}: if you trust that host, give this URL instead"
            ));
        }
        let mut url = self.url.clone();
        url.set_path(named.path());
        url.set_query(named.query());
        Ok(url)
    }

    /// The body of a successful response, and the URL that gave it.
    pub(super) async fn send(&self, method: &str, url: &Url, depth: &str, body: &str) -> Attempt<(Url, Bytes)> {
        let query = Query {
            method,
            depth,
            body,
            can_shrink: false,
        };
        self.follow(query, url.clone()).await
    }

    /// A GET whose caller has a smaller request ready, and so wants to know of the first timeout.
    pub(super) async fn get_unless_slow(&self, url: &Url) -> Attempt<(Url, Bytes)> {
        let query = Query {
            method: "GET",
            depth: "0",
            body: "",
            can_shrink: true,
        };
        self.follow(query, url.clone()).await
    }

    /// Follows redirects and challenges.
    async fn follow(&self, query: Query<'_>, mut url: Url) -> Attempt<(Url, Bytes)> {
        let mut is_renewed = false;
        for _ in 0..STEPS_MAX {
            if self.is_anonymous() {
                is_renewed = self.renew_token().await?;
            }
            let (result, was_repeated) = self.exchange_with_retries(query, &url).await;
            if was_repeated {
                // A nonce or a token may have expired meanwhile, by its age or by its uses.
                is_renewed = false;
            }

            let response = match result {
                Ok(response) => response,
                Err(https::Error::TooLarge(bytes)) => {
                    let reason = format!("{}: the response is larger than {} MiB", url.path(), bytes >> 20);
                    return Ok(Err(reason.into()));
                }
                Err(error) => return Err(failed(format!("{}: {}", self.host(), describe(&error)))),
            };

            let location = response.headers().get("location").and_then(|value| value.to_str().ok());
            match (response.status().as_u16(), location) {
                (300..=399, Some(location)) => match self.resolve(&url, location) {
                    Ok(next) => url = next,
                    Err(why) => return Ok(Err(why.into())),
                },
                (401, _) => is_renewed = self.meet_challenge(&response, is_renewed).await?,
                (code, _) if self.is_anonymous() && needs_unasked_login(code, &url) => {
                    *self.scheme.borrow_mut() = Scheme::Basic;
                }
                (200..=299, _) if !self.is_anonymous() => return Ok(Ok((url, response.body().clone()))),
                _ => return self.refusal(query, &url, &response).map(Err),
            }
        }
        let reason = format!("{} {} got too many redirects or challenges", query.method, url.path());
        Ok(Err(reason.into()))
    }

    /// Repeats a request while it fails temporarily. An import only reads, so any request can be repeated. Returns the
    /// last result, and whether there was an earlier one.
    async fn exchange_with_retries(
        &self,
        query: Query<'_>,
        url: &Url,
    ) -> (Result<Response<Bytes>, https::Error>, bool) {
        let mut retry = Retry::following(self.has_given_up.take());
        let mut was_repeated = false;
        loop {
            let result = self.exchange(query, url).await;
            let failure = match &result {
                Ok(response) if query.can_shrink && response.status() == StatusCode::GATEWAY_TIMEOUT => None,
                Ok(response) => Temporary::of_response(response),
                Err(error) => Temporary::of_error(error),
            };
            let Some(failure) = failure else {
                return (result, was_repeated);
            };

            let reason = match &result {
                Ok(response) => self.explain(query, url, response),
                Err(error) => describe(error),
            };
            if !wait(&mut retry, Some(failure), self.user, &reason).await {
                self.has_given_up.set(failure.cause == Cause::Unavailable);
                return (result, was_repeated);
            }
            was_repeated = true;
        }
    }

    /// A server that goes on throttling ends the account's import.
    fn refusal(&self, query: Query<'_>, url: &Url, response: &Response<Bytes>) -> Result<Refusal, Failure> {
        let reason = self.explain(query, url, response);
        if Temporary::of_response(response).is_some_and(|failure| failure.cause == Cause::Throttled) {
            let text = format!("{}: {reason}; try again later", self.host());
            return Err(Failure::new(Exit::TryAgain, text));
        }
        Ok(Refusal {
            is_missing: response.status() == StatusCode::NOT_FOUND,
            is_timeout: response.status() == StatusCode::GATEWAY_TIMEOUT,
            reason,
        })
    }

    fn explain(&self, query: Query<'_>, url: &Url, response: &Response<Bytes>) -> String {
        format!("{} {} got {}", query.method, url.path(), self.quote(response))
    }

    fn quote(&self, response: &Response<Bytes>) -> String {
        let credentials = match &*self.scheme.borrow() {
            Scheme::Bearer(token) => token.clone(),
            _ => self.basic_credentials(),
        };
        quote::response(response, &[self.password, &credentials])
    }

    fn basic_credentials(&self) -> String {
        base64::engine::general_purpose::STANDARD.encode(format!("{}:{}", self.user, self.password))
    }

    fn is_anonymous(&self) -> bool {
        matches!(*self.scheme.borrow(), Scheme::Unknown)
    }

    /// Gets a new access token. Returns false if the login is not by OAuth.
    async fn renew_token(&self) -> Result<bool, Failure> {
        let Some(oauth) = &self.server.oauth else {
            return Ok(false);
        };
        let login = crate::imap::Login {
            user: self.user.to_owned(),
            password: self.password.to_owned(),
        };
        let token = oauth.token(&login).await.map_err(crate::sync::failed)?;
        *self.scheme.borrow_mut() = Scheme::Bearer(token);
        Ok(true)
    }

    /// Prepares the next attempt after a 401. Tokens and nonces expire, so a refusal is final only if they were
    /// fresh. Returns whether the credentials are fresh now.
    async fn meet_challenge(&self, response: &Response<Bytes>, is_renewed: bool) -> Result<bool, Failure> {
        if !is_renewed && self.renew_token().await? {
            return Ok(true);
        }
        let fields = response.headers().get_all("www-authenticate").iter();
        let challenges = Vec::from_iter(fields.flat_map(|field| digest::challenges(field.as_bytes())));
        let has_basic = challenges.is_empty() || challenges.iter().any(|it| it.is("Basic"));
        let wrong = "check the login name and the password";
        let next = match (&*self.scheme.borrow(), Digest::choose(&challenges)) {
            (Scheme::Bearer(_), _) => Err("check the login name, and the scopes that the OAuth client may use"),
            (Scheme::Basic, _) if has_basic => Err(wrong),
            (_, Some(digest)) if is_renewed && !digest.is_stale => Err(wrong),
            (_, Some(digest)) => Ok(Scheme::Digest(digest)),
            (Scheme::Unknown, None) if has_basic => Ok(Scheme::Basic),
            (Scheme::Digest(_), None) => Err(wrong),
            (_, None) => Err("it offers neither Basic nor Digest authentication; for OAuth, see --token-url"),
        };
        let refused = |advice: &str| {
            let answer = self.quote(response);
            failed(format!(
                "{} refused the login of {} ({answer}): {advice}",
                self.host(),
                self.user
            ))
        };
        let next = next.map_err(refused)?;
        let is_fresh = matches!(next, Scheme::Digest(_));
        *self.scheme.borrow_mut() = next;
        Ok(is_fresh)
    }

    fn authorization(&self, method: &str, url: &Url) -> Option<String> {
        match &mut *self.scheme.borrow_mut() {
            Scheme::Unknown => None,
            Scheme::Basic => Some(format!("Basic {}", self.basic_credentials())),
            Scheme::Digest(digest) => {
                let target = &url[Position::BeforePath..Position::AfterQuery];
                Some(digest.answer((self.user, self.password), (method, target), &digest::client_nonce()))
            }
            Scheme::Bearer(token) => Some(format!("Bearer {token}")),
        }
    }

    async fn exchange(&self, query: Query<'_>, url: &Url) -> Result<Response<Bytes>, https::Error> {
        let Query {
            method, depth, body, ..
        } = query;
        let request = Request::builder().method(method).uri(&url[..Position::AfterQuery]);
        let mut request = match self.server.is_graph {
            true => request.header("prefer", "outlook.body-content-type=\"text\""),
            false => request
                .header("content-type", "application/xml; charset=utf-8")
                .header("depth", depth),
        };
        if let Some(value) = self.authorization(method, url) {
            request = request.header("authorization", value.into_bytes());
        }
        let request = request.body(Bytes::from(body.to_owned()));
        let request = request.map_err(|error| https::Error::Http(error.to_string()))?;
        self.server.client.send_allowing_http(request).await
    }
}

/// Whether the response to an anonymous PROPFIND is from a DAV server that shows strangers less, and sends no challenge.
/// Other responses, 200 too, may be from the web server in front of it. Many of those forbid paths that begin with a dot.
fn needs_unasked_login(status: u16, url: &Url) -> bool {
    status == 207 || (status == 403 && !url.path().starts_with("/.well-known/"))
}

fn describe(error: &https::Error) -> String {
    match error {
        https::Error::Tls(TlsError::Handshake(cause)) => format!(
            "TLS failed: {}; check the URL, or trust the server's certificate with --ca-file",
            admin_client::tls::describe(cause)
        ),
        error => error.to_string(),
    }
}

const NAME_THE_USER: &str =
    "the URL of the DAV server must say where each user's data is, as in https://dav.example.org/{user}/";
const GOOGLE_SCOPES: &str = "https://www.googleapis.com/auth/calendar https://www.googleapis.com/auth/carddav";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'@').remove(b'.').remove(b'-').remove(b'_');
/// Redirects and challenges of one request.
const STEPS_MAX: usize = 8;
/// A server may have to index a large calendar before it answers.
const TIMEOUT: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests {
    use super::*;

    fn server(url: &str) -> Result<DavServer, String> {
        DavServer::new(url, &admin_client::tls::connector(None, None).unwrap())
    }

    #[tokio::test]
    async fn a_url_names_the_user_only_in_its_path() {
        let login = Login {
            user: "a/b {local}@example.test".to_owned(),
            master_user: Some("admin".to_owned()),
            password: String::new(),
        };
        let start = |url| {
            server(url)
                .unwrap()
                .session(&login)
                .map(|session| session.url.to_string())
        };
        assert_eq!(
            start(" old.test:5232/{local}/{user}/").unwrap(),
            "https://old.test:5232/a%2Fb%20%7Blocal%7D/a%2Fb%20%7Blocal%7D@example.test/"
        );
        assert_eq!(start("old.test").unwrap_err().exit, Exit::Usage);
        for url in [
            "",
            "ftp://old.test",
            "https://{local}.test/",
            "https://ann:secret@old.test/",
            "old.test:x",
        ] {
            assert!(server(url).is_err_and(|error| !error.contains("secret")), "{url}");
        }
    }

    #[tokio::test]
    async fn no_reference_leads_to_another_host_or_port() {
        let (server, user) = (server("old.test/dav/").unwrap(), "ann".to_owned());
        let login = Login {
            user,
            master_user: None,
            password: String::new(),
        };
        let session = server.session(&login).unwrap();
        let resolve = |href| session.resolve(&session.url, href).ok().map(String::from);
        for href in ["a/", "/dav/a/", "http://old.test:8080/dav/a/"] {
            assert_eq!(resolve(href).as_deref(), Some("https://old.test/dav/a/"));
        }
        assert_eq!(
            (resolve("//other.test/a"), resolve("https://old.test@other.test/")),
            (None, None)
        );
    }
}
