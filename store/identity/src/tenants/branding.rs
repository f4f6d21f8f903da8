//! The name, logo and colours of the pages. A lookup never fails: a page without its branding still works.

use admin_types::tenants::{Branding, ancestors};
use admin_types::values::trim;
use admin_types::{Authority, Caller};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use core_types::{Address, BoxFuture, Domain};
use directory::{Directory, RecordType};
use serde::{Deserialize, Serialize};
use state::records::{MergePolicy, Scope};

/// What a tenant has set, under its name in the cluster's scope. The cluster's own has the empty name.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BrandingRecord(pub Branding);

impl RecordType for BrandingRecord {
    const KIND: &'static str = "branding";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

/// A tenant's branding, with what it inherits.
pub async fn branding(directory: &Directory, tenant: Option<&str>) -> Branding {
    let names: Vec<&str> = tenant.into_iter().flat_map(ancestors).chain([""]).collect();
    let mut found = Branding::default();
    for name in names {
        if let Ok(record) = directory.load::<BrandingRecord>(&Scope::Cluster, name).await {
            let above = record.value.0;
            found = Branding {
                name: found.name.or(above.name),
                logo: found.logo.or(above.logo),
                color: found.color.or(above.color),
                header_color: found.header_color.or(above.header_color),
            };
        }
    }
    found
}

/// The branding of a domain's tenant.
pub async fn branding_of_domain(directory: &Directory, domain: &Domain) -> Branding {
    let tenant = super::of_domain(directory, domain).await.unwrap_or_default();
    branding(directory, tenant.as_deref()).await
}

/// The branding of the nearest local domain at or above the name in a `Host` header.
pub fn branding_of_host<'a>(directory: &'a Directory, host: &'a str) -> BoxFuture<'a, Branding> {
    Box::pin(async move {
        let mut name = host.split(':').next().unwrap_or_default();
        while let Ok(domain) = Domain::parse(name) {
            if directory.is_local(&domain).await.unwrap_or(false) {
                return branding_of_domain(directory, &domain).await;
            }
            name = name.split_once('.').map_or("", |(_, parent)| parent);
        }
        branding(directory, None).await
    })
}

/// The branding of an administrator's or a user's tenant.
pub fn branding_of_caller<'a>(directory: &'a Directory, caller: &'a Caller) -> BoxFuture<'a, Branding> {
    Box::pin(async move {
        match (&caller.authority, Address::parse(&caller.name)) {
            (Authority::Administrator { tenant, .. }, _) => branding(directory, tenant.as_deref()).await,
            (Authority::User, Ok(address)) => branding_of_domain(directory, &address.domain).await,
            (Authority::User, Err(_)) => branding(directory, None).await,
        }
    })
}

/// A branding as it is stored, or why it is invalid. An empty value counts as none.
pub fn check_branding(branding: &Branding) -> Result<Branding, String> {
    let check = |value: &Option<String>, parse: fn(&str) -> Result<String, String>| {
        let value = value.as_deref().map(trim).filter(|text| !text.is_empty());
        value.map(parse).transpose()
    };
    Ok(Branding {
        name: check(&branding.name, parse_name)?,
        logo: check(&branding.logo, parse_logo)?,
        color: check(&branding.color, parse_color)?,
        header_color: check(&branding.header_color, parse_color)?,
    })
}

fn parse_name(text: &str) -> Result<String, String> {
    if text.chars().count() > NAME_CHARS_MAX || text.contains(char::is_control) {
        return Err(format!(
            "the name must be one line of up to {NAME_CHARS_MAX} characters"
        ));
    }
    Ok(text.to_owned())
}

fn parse_color(text: &str) -> Result<String, String> {
    let digits = text.strip_prefix('#').unwrap_or(text).to_ascii_lowercase();
    match (digits.bytes().all(|byte| byte.is_ascii_hexdigit()), digits.len()) {
        (true, 6) => Ok(format!("#{digits}")),
        (true, 3) => Ok("#".chars().chain(digits.chars().flat_map(|c| [c, c])).collect()),
        _ => Err(format!("{text:?} is not a colour such as #1a5fb4")),
    }
}

/// The type comes from the content. An SVG is only ever shown in `<img>`, where it runs no script and loads nothing.
fn parse_logo(url: &str) -> Result<String, String> {
    let encoded = url.strip_prefix("data:").and_then(|rest| rest.split_once(";base64,"));
    let bytes = encoded.and_then(|(_, encoded)| STANDARD.decode(encoded).ok());
    let bytes = bytes.ok_or("the logo must be a data: URL in base64")?;
    if bytes.len() > LOGO_BYTES_MAX {
        return Err(format!("the logo exceeds {} KiB: scale it down", LOGO_BYTES_MAX / 1024));
    }
    let subtype = match bytes.as_slice() {
        [0x89, b'P', b'N', b'G', ..] => "png",
        [0xff, 0xd8, 0xff, ..] => "jpeg",
        [b'G', b'I', b'F', b'8', ..] => "gif",
        [b'R', b'I', b'F', b'F', _, _, _, _, b'W', b'E', b'B', b'P', ..] => "webp",
        text if text.windows(4).any(|window| window == b"<svg") => "svg+xml",
        _ => return Err("the logo must be a PNG, JPEG, GIF, WebP or SVG image".to_owned()),
    };
    Ok(format!("data:image/{subtype};base64,{}", STANDARD.encode(&bytes)))
}

/// What fits a page's header.
const NAME_CHARS_MAX: usize = 100;
/// What fits a record in base64.
const LOGO_BYTES_MAX: usize = 45 * 1024;
