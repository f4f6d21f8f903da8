//! Sets properties, all or none: PROPPATCH (RFC 4918 9.2), MKCALENDAR (RFC 4791 5.3.1) and MKCOL (RFC 5689).

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use groupware::{DEFAULT, GLOBAL, Kind, Properties, Rights};

use crate::error::{Error, Result};
use crate::properties::{COMPONENTS, DEFAULT_CALENDAR, OF_HOME, SOURCE, description};
use crate::request::Request;
use crate::resource::Resource;
use crate::xml::{self, Element, element};
use crate::{delegation, filter, multistatus, path};

pub(crate) async fn serve(request: &Request, resource: &Resource, body: Body) -> Result<Response> {
    let root = read(request, body).await?;
    let (changes, href) = (changes(&root), resource.href());
    if let Resource::Delegates(owner, rights) = resource
        && owner.id == request.user.id
        && let [(delegation::MEMBERS, value)] = changes.as_slice()
    {
        let outcome = match delegation::set_members(request, *rights, *value).await {
            Err(error) if error.status.is_server_error() => return Err(error),
            outcome => outcome,
        };
        return Ok(respond(&href, &changes, &[outcome]));
    }
    let chosen = chosen_calendar(request, &changes).await?;
    let (target, collection) = match resource {
        Resource::Collection(binding) => match &binding.collection {
            shared if shared.rights != Rights::Owner => (Target::Shared, Some(shared.clone())),
            inbox if inbox.kind == Kind::Inbox => (Target::Inbox(chosen.as_deref()), Some(inbox.clone())),
            own if own.is_subscribed() => (Target::Subscribed { is_new: false }, Some(own.clone())),
            own => (Target::Own(own.kind), Some(own.clone())),
        },
        Resource::Home(kind, home) if home.owner().id == request.user.id => {
            (Target::Home, Some(home.collection(*kind, DEFAULT).await?))
        }
        Resource::Object(binding, name) if binding.collection.entry(name).await?.is_none() => {
            return Err(Error::not_found());
        }
        _ => (Target::Fixed, None),
    };
    let outcomes = target.apply_all(&mut Properties::default(), &changes);
    if let Some(collection) = collection.filter(|_| outcomes.iter().all(Result::is_ok)) {
        collection
            .update(|properties| drop(target.apply_all(properties, &changes)))
            .await?;
        if collection.source().is_some() && names_source(&changes) {
            drop(collection.refresh()?);
        }
    }
    Ok(respond(&href, &changes, &outcomes))
}

pub(crate) async fn read(request: &Request, body: Body) -> Result<Element> {
    let root = request.read_xml(body).await?;
    root.filter(|root| root.name == "D:propertyupdate" && !changes(root).is_empty())
        .ok_or_else(|| Error::bad_request("the body is not a DAV:propertyupdate with a property"))
}

pub(crate) fn respond(href: &str, changes: &[Change<'_>], outcomes: &[Result<()>]) -> Response {
    multistatus::respond(&element(
        "D:response",
        &(xml::href(href) + &propstats(changes, outcomes)),
    ))
}

/// A MKCOL without a resource type makes what the home holds. Either method with a source makes a subscription.
pub(crate) async fn create(request: &Request, method: &str, segments: &[String], body: Body) -> Result<Response> {
    let (name, parent) = segments.split_last().ok_or(groupware::Error::Exists)?;
    let (root_name, misplaced) = match method {
        "MKCOL" => ("D:mkcol", "D:valid-resourcetype"),
        _ => ("C:mkcalendar", "C:calendar-collection-location-ok"),
    };
    let (kind, home) = match Resource::find(request, parent).await.map_err(Error::of_parent)? {
        Resource::Home(kind, home) if method == "MKCOL" || kind == Kind::Calendar => (kind, home),
        _ => return Err(Error::forbidden(misplaced)),
    };
    if name.contains(path::SHARED) || [path::INBOX, path::OUTBOX, GLOBAL].contains(&name.as_str()) {
        return Err(Error::new(
            StatusCode::FORBIDDEN,
            "inbox, outbox, global and names with ~ are reserved",
        ));
    }
    let root = match request.read_xml(body).await? {
        Some(root) if root.name != root_name => {
            return Err(Error::new(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                format!("the body is not that of {method}"),
            ));
        }
        root => root.unwrap_or_default(),
    };
    let (changes, mut properties) = (changes(&root), Properties::default());
    let target = match kind == Kind::Calendar && names_source(&changes) {
        true => Target::Subscribed { is_new: true },
        false => Target::New(kind),
    };
    let outcomes = target.apply_all(&mut properties, &changes);
    if outcomes.iter().any(Result::is_err) {
        return Ok(xml::respond(
            StatusCode::FORBIDDEN,
            &format!("{root_name}-response"),
            &propstats(&changes, &outcomes),
        ));
    }
    let created = home.create(kind, name, properties).await?;
    if created.is_subscribed() {
        drop(created.refresh()?);
    }
    Ok(StatusCode::CREATED.into_response())
}

/// A property's name, and its new element unless it is removed.
pub(crate) type Change<'a> = (&'a str, Option<&'a Element>);

/// Whose properties are set.
#[derive(Clone, Copy)]
enum Target<'a> {
    New(Kind),
    Own(Kind),
    Subscribed {
        is_new: bool,
    },
    /// The scheduling inbox, with the name of the default calendar that the request names, if that is valid.
    Inbox(Option<&'a str>),
    /// The user's personal view of another's collection.
    Shared,
    Home,
    Fixed,
}

impl Target<'_> {
    fn apply_all(self, properties: &mut Properties, changes: &[Change<'_>]) -> Vec<Result<()>> {
        changes.iter().map(|change| self.apply(properties, *change)).collect()
    }

    fn apply(self, properties: &mut Properties, (name, value): Change<'_>) -> Result<()> {
        let text = value
            .map(|value| value.text.clone())
            .filter(|text| !text.trim().is_empty());
        let has = |child| value.is_some_and(|value| value.child(child).is_some());
        match (self, name) {
            (Self::Subscribed { .. }, SOURCE) => {
                let url = value.map(|value| value.child("D:href").unwrap_or(value));
                let url = url.and_then(|url| groupware::feed_url(&url.text));
                properties.source = Some(url.ok_or_else(|| Error::new(StatusCode::CONFLICT, "not a feed's URL"))?);
            }
            (Self::Subscribed { is_new: true }, "D:resourcetype") if has("CS:subscribed") => {}
            (Self::Subscribed { is_new: true }, _) => Self::New(Kind::Calendar).apply(properties, (name, value))?,
            (Self::Subscribed { .. }, _) => Self::Own(Kind::Calendar).apply(properties, (name, value))?,
            (Self::Inbox(None), DEFAULT_CALENDAR) if has("D:href") => {
                return Err(Error::forbidden("C:valid-schedule-default-calendar-URL"));
            }
            (Self::Inbox(chosen), DEFAULT_CALENDAR) => properties.default_calendar = chosen.map(str::to_owned),
            (Self::Inbox(_), _) => Self::Own(Kind::Inbox).apply(properties, (name, value))?,
            (Self::New(_) | Self::Own(_) | Self::Shared, "D:displayname") => properties.display_name = text,
            (Self::New(_) | Self::Own(_) | Self::Shared, "I:calendar-color") => properties.color = text,
            (Self::New(_) | Self::Own(_) | Self::Shared, "I:calendar-order") => properties.order = text,
            (Self::New(kind) | Self::Own(kind), _) if name == description(kind) => properties.description = text,
            (Self::New(Kind::Calendar) | Self::Own(Kind::Calendar), "C:calendar-timezone") => {
                text.as_deref().map(filter::parse_zone).transpose()?;
                properties.time_zone = text;
            }
            (Self::New(Kind::Calendar) | Self::Own(Kind::Calendar), "C:schedule-calendar-transp") => {
                properties.transparent = has("C:transparent")
            }
            (Self::Shared, "C:schedule-calendar-transp") if has("C:transparent") => {}
            // Apple's form of the same, from the drafts of RFC 6638.
            (Self::New(Kind::Calendar), "C:calendar-free-busy-set") => properties.transparent |= has("NO"),
            (Self::New(Kind::Calendar), "C:supported-calendar-component-set") => {
                properties.components = components(value)?
            }
            (Self::New(kind), "D:resourcetype") => {
                if !has(if kind == Kind::Calendar {
                    "C:calendar"
                } else {
                    "CR:addressbook"
                }) {
                    return Err(Error::forbidden("D:valid-resourcetype"));
                }
            }
            _ if matches!(self, Self::Fixed) || is_live(name) => {
                return Err(Error::forbidden("D:cannot-modify-protected-property"));
            }
            _ => {
                let key = [if matches!(self, Self::Home) { OF_HOME } else { "" }, name].concat();
                match value {
                    Some(value) => properties.dead.insert(key, xml::serialize(value)),
                    None => properties.dead.remove(&key),
                };
            }
        }
        Ok(())
    }
}

/// The default calendar that the changes name, if it is the user's own and takes events (RFC 6638 9.2).
async fn chosen_calendar(request: &Request, changes: &[Change<'_>]) -> Result<Option<String>> {
    let change = changes.iter().rfind(|(name, _)| *name == DEFAULT_CALENDAR);
    let Some(href) = change.and_then(|(_, value)| (*value)?.child("D:href")) else {
        return Ok(None);
    };
    match Box::pin(Resource::at(request, href.text.trim())).await {
        Ok(Resource::Collection(binding)) => {
            let it = &binding.collection;
            let is_valid = it.rights == Rights::Owner && it.takes_invitations("VEVENT");
            Ok(is_valid.then(|| it.name.clone()))
        }
        Err(error) if error.status.is_server_error() => Err(error),
        _ => Ok(None),
    }
}

fn names_source(changes: &[Change<'_>]) -> bool {
    let is_filled = |it: &Element| !it.children.is_empty() || !it.text.trim().is_empty();
    changes
        .iter()
        .any(|(name, value)| *name == SOURCE && value.is_some_and(is_filled))
}

pub(crate) fn changes(root: &Element) -> Vec<Change<'_>> {
    let mut changes = Vec::new();
    for action in root
        .children
        .iter()
        .filter(|it| matches!(it.name.as_str(), "D:set" | "D:remove"))
    {
        let properties = action.all("D:prop").flat_map(|prop| &prop.children);
        changes.extend(properties.map(|it| (it.name.as_str(), (action.name == "D:set").then_some(it))));
    }
    changes
}

fn components(set: Option<&Element>) -> Result<Vec<String>> {
    let asked: Vec<_> = set
        .iter()
        .flat_map(|set| set.all("C:comp"))
        .filter_map(|comp| comp.attribute("name"))
        .collect();
    let known = COMPONENTS
        .into_iter()
        .filter(|name| asked.iter().any(|it| it.eq_ignore_ascii_case(name)));
    let known: Vec<_> = known.map(str::to_owned).collect();
    match known.is_empty() && !asked.is_empty() {
        true => Err(Error::forbidden("C:supported-calendar-component")),
        false => Ok(known),
    }
}

/// The namespaces of the standards are the server's, but for a few properties that only clients interpret.
fn is_live(name: &str) -> bool {
    match name.split_once(':') {
        Some(("C", local)) => {
            !local.starts_with("default-alarm-") && !matches!(local, "calendar-timezone-id" | "calendar-availability")
        }
        Some(("D" | "CR", _) | ("CS", "getctag")) => true,
        _ => false,
    }
}

fn propstats(changes: &[Change<'_>], outcomes: &[Result<()>]) -> String {
    let dependent = outcomes
        .iter()
        .any(Result::is_err)
        .then(|| Error::new(StatusCode::FAILED_DEPENDENCY, ""));
    let errors = outcomes
        .iter()
        .map(|outcome| outcome.as_ref().err().or(dependent.as_ref()));
    let pairs = changes.iter().zip(errors);
    pairs
        .map(|((name, _), error)| multistatus::propstat(element(name, ""), error))
        .collect()
}
