//! Requests of three users to the router of one node. Mail is refused.

mod delegation;
mod objects;
mod sharing;

use std::io::Read;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::http::HeaderMap;
use base64::Engine;
use groupware::Groupware;
use mailstore::StoreError;
use mailstore::testing::{PASSWORD, TestStore};
use outbox::{Deposit, Outbox, Rejection, Submitter, Transaction};
use scheduling::Scheduling;
use tower::ServiceExt;

use crate::xml::{self, Element};

const HOME: &str = "/dav/calendars/user1@example.test/";
const CALENDAR: &str = "/dav/calendars/user1@example.test/default/";
const BOOK: &str = "/dav/addressbooks/user1@example.test/default/";
const APPLE: (&str, &str) = ("user-agent", "iOS/17.5 (21F79) dataaccessd/1.0");

struct Server {
    test: TestStore,
    router: Router,
}

struct NoMail;

#[async_trait::async_trait]
impl Submitter for NoMail {
    async fn submit(&self, _: Transaction<'_>, _: &mut Deposit) -> Result<(), Rejection> {
        Err(StoreError::Denied.into())
    }
}

struct Reply {
    status: u16,
    headers: HeaderMap,
    text: String,
}

impl Server {
    async fn new() -> Self {
        let test = TestStore::new(3).await;
        let groupware = Groupware::new(test.store.clone(), Arc::new(platform::InlinePool));
        let scheduling = Scheduling::new(groupware.clone(), Outbox::new(test.store.clone(), Arc::new(NoMail)));
        let router = crate::router(groupware.clone(), scheduling, files::Files::new(groupware, None));
        Self { test, router }
    }

    /// `line` is the method and the path.
    async fn send_with(&self, user: u32, line: &str, fields: &[(&str, &str)], body: &[u8]) -> Reply {
        let (method, path) = line.split_once(' ').unwrap();
        let login = base64::engine::general_purpose::STANDARD.encode(format!("user{user}@example.test:{PASSWORD}"));
        let mut request = axum::http::Request::builder()
            .method(method)
            .uri(path)
            .extension(ConnectInfo(SocketAddr::from(([192, 0, 2, 1], 1024))))
            .header("authorization", format!("Basic {login}"));
        for (name, value) in fields {
            request = request.header(*name, *value);
        }
        let request = request.body(Body::from(body.to_vec())).unwrap();
        let (head, body) = self.router.clone().oneshot(request).await.unwrap().into_parts();
        let (bytes, mut text) = (axum::body::to_bytes(body, usize::MAX).await.unwrap(), String::new());
        match head.headers.contains_key("content-encoding") {
            true => flate2::read::GzDecoder::new(&*bytes).read_to_string(&mut text),
            false => (&*bytes).read_to_string(&mut text),
        }
        .unwrap();
        let (status, headers) = (head.status.as_u16(), head.headers);
        Reply { status, headers, text }
    }

    async fn send(&self, user: u32, line: &str, body: &str) -> Reply {
        self.send_with(user, line, &[], body.as_bytes()).await
    }

    /// A property's text, or those of its children. A child without a text gives its name.
    async fn property_with(&self, user: u32, path: &str, name: &str, field: (&str, &str)) -> Vec<String> {
        let (line, body) = (format!("PROPFIND {path}"), propfind(name));
        let reply = self
            .send_with(user, &line, &[("depth", "0"), field], body.as_bytes())
            .await;
        let property = reply.all(name).remove(0);
        let show = |it: &Element| if it.text.is_empty() { &it.name } else { &it.text }.clone();
        let texts = property.children.iter().map(show).chain([property.text.clone()]);
        texts.filter(|it| !it.is_empty()).collect()
    }

    async fn property(&self, user: u32, path: &str, name: &str) -> Vec<String> {
        self.property_with(user, path, name, ("user-agent", "test")).await
    }

    /// Returns the status of the first property.
    async fn set(&self, user: u32, path: &str, properties: &str) -> String {
        let body = setting("D:propertyupdate", properties);
        let reply = self.send(user, &format!("PROPPATCH {path}"), &body).await;
        reply.all("D:status")[0].text[9..12].to_owned()
    }

    /// The names of a collection's members.
    async fn members(&self, user: u32, path: &str) -> Vec<String> {
        let reply = self
            .send(user, &format!("PROPFIND {path}"), &propfind("D:getetag"))
            .await;
        let paths = reply.all("D:href").into_iter().skip(1);
        paths.map(|it| it.text.replace(path, "")).collect()
    }
}

impl Reply {
    fn all(&self, name: &str) -> Vec<Element> {
        let root = xml::parse(self.text.as_bytes()).unwrap_or_else(|_| panic!("{} {}", self.status, self.text));
        let (mut found, mut open) = (Vec::new(), Vec::from_iter(root));
        while let Some(element) = open.pop() {
            open.extend(element.children.iter().rev().cloned());
            found.extend((element.name == name).then_some(element));
        }
        found
    }
}

fn propfind(name: &str) -> String {
    xml::document("D:propfind", &format!("<D:prop><{name}/></D:prop>"))
}

fn setting(root: &str, properties: &str) -> String {
    xml::document(root, &format!("<D:set><D:prop>{properties}</D:prop></D:set>"))
}

fn principal(user: u32) -> String {
    format!("/dav/principals/user{user}@example.test/")
}

/// An event. `|` separates lines.
fn event(uid: &str, lines: &str) -> String {
    let item = format!("BEGIN:VEVENT|UID:{uid}|DTSTART:20400109T090000Z|DURATION:PT1H|{lines}|END:VEVENT");
    format!("BEGIN:VCALENDAR|VERSION:2.0|{item}|END:VCALENDAR|").replace('|', "\r\n")
}
