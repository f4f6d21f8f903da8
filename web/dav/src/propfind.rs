//! PROPFIND (RFC 4918 9.1), and the report that follows the links in properties (RFC 3253 3.8).

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::response::Response;
use core_types::BoxFuture;
use futures_util::FutureExt;

use crate::error::{Error, Result};
use crate::listing::Listing;
use crate::multistatus::{self, Wanted};
use crate::properties;
use crate::request::Request;
use crate::resource::Resource;
use crate::xml::{self, Element};

pub(crate) async fn serve(request: Arc<Request>, resource: Resource, body: Body) -> Result<Response> {
    let root = read(&request, body).await?;
    let is_nested = matches!(resource, Resource::Root | Resource::Homes(_) | Resource::Home(..));
    let has_members = has_members(&request, is_nested)?;
    multistatus::stream(|mut output| async move {
        let wanted = Wanted::parse(&root);
        output
            .write(properties::response(&request, &resource, &wanted).await?)
            .await;
        match resource {
            _ if !has_members => {}
            Resource::Collection(binding) => {
                let entries = binding.collection.entries().await?;
                Listing::new(request, binding, &root)?
                    .write(&mut output, &entries)
                    .await?;
            }
            _ => {
                for child in resource.children(&request).await? {
                    output
                        .write(properties::response(&request, &child, &wanted).await?)
                        .await;
                }
            }
        }
        Ok(output)
    })
    .await
}

/// An empty body asks for all properties.
pub(crate) async fn read(request: &Request, body: Body) -> Result<Element> {
    match request.read_xml(body).await? {
        Some(root) if root.name != "D:propfind" => Err(Error::bad_request("the body is not a DAV:propfind")),
        root => Ok(root.unwrap_or_default()),
    }
}

/// Whether the members are asked for. A collection that `is_nested` may contain others, which are never entered.
pub(crate) fn has_members(request: &Request, is_nested: bool) -> Result<bool> {
    match request.header("depth").map(str::to_ascii_lowercase).as_deref() {
        Some("0") => Ok(false),
        Some("infinity") if is_nested => Err(Error::forbidden("D:propfind-finite-depth")),
        None | Some("1" | "infinity") => Ok(true),
        Some(_) => Err(Error::bad_request("Depth must be 0, 1 or infinity")),
    }
}

pub(crate) async fn expand_property(request: &Request, resource: &Resource, root: &Element) -> Result<Response> {
    Ok(multistatus::respond(&expand(request, resource, root, &mut 0).await?))
}

fn expand<'a>(
    request: &'a Request,
    resource: &'a Resource,
    parent: &'a Element,
    link_count: &'a mut usize,
) -> BoxFuture<'a, Result<String>> {
    let expanding = async move {
        let mut asked = BTreeMap::new();
        for property in parent.all("D:property") {
            let namespace = property.attribute("namespace").unwrap_or("DAV:");
            asked.insert(
                xml::name(namespace, property.attribute("name").unwrap_or_default())?,
                property,
            );
        }
        let wanted = Wanted::named(asked.keys().cloned().collect());
        let mut found = properties::find(request, resource, &wanted).boxed().await?;
        asked.retain(|_, property| !property.children.is_empty());
        for (name, property) in asked {
            let Some(whole) = found.elements.get_mut(&name) else {
                continue;
            };
            let parsed = xml::parse(xml::document("D:prop", whole).as_bytes())?.unwrap_or_default();
            let links = parsed.children.iter().flat_map(|value| value.all("D:href"));
            let urls: Vec<String> = links.map(|link| link.text.clone()).collect();
            let mut responses = String::new();
            for url in urls {
                *link_count += 1;
                if *link_count > LINKS_MAX {
                    return Err(Error::too_many_matches());
                }
                responses += &match Resource::at(request, &url).boxed().await {
                    Ok(linked) => expand(request, &linked, property, link_count).await?,
                    Err(error) => multistatus::failure(&url, &error),
                };
            }
            if !responses.is_empty() {
                *whole = xml::element(&name, &responses);
            }
        }
        Ok(found.into_response(&resource.href()))
    };
    expanding.boxed()
}

/// The links that one report follows. They can form cycles.
const LINKS_MAX: usize = 100;
