//! The MTA-STS policy of the local domains, and the TXT record that announces it (RFC 8461).

use admin_types::certificates::MTA_STS_MODE;
use async_trait::async_trait;
use axum::Router;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::routing::get;
use core_types::Domain;
use directory::{Directory, RecordError};
use dns::{RecordSource, RecordType, ZoneRecord};

use crate::{Context, Refusal, host, local_domain};

pub(crate) fn router() -> Router<Context> {
    Router::new().route("/.well-known/mta-sts.txt", get(serve))
}

async fn serve(State(context): State<Context>, headers: HeaderMap) -> Result<String, Refusal> {
    // RFC 8461 3.2: the policy host is `mta-sts.` and the domain.
    let host = host(&headers)?;
    let name = host.strip_prefix("mta-sts.").ok_or(Refusal::NotFound)?;
    let domain = local_domain(&context.directory, name).await?;
    domain.ok_or(Refusal::NoSuchDomain)?;
    policy(&context.directory).await?.ok_or(Refusal::NotFound)
}

/// The text of the policy; `None` while the cluster has no host name.
async fn policy(directory: &Directory) -> Result<Option<String>, RecordError> {
    let mode = directory.query(|reader| reader.setting(MTA_STS_MODE.name)).await?;
    // Senders cache it, so only a policy that is meant to protect lasts long.
    let (mode, days) = match mode.as_deref() {
        Some("enforce") => ("enforce", 14),
        Some("none") => ("none", 1),
        _ => ("testing", 1),
    };
    Ok(directory.host_names().await?.map(|hosts| {
        let mx: String = hosts.mx.iter().map(|host| format!("mx: {host}\r\n")).collect();
        format!("version: STSv1\r\nmode: {mode}\r\n{mx}max_age: {}\r\n", days * 86_400)
    }))
}

/// The `_mta-sts` TXT record. Its id changes with the policy, which makes senders fetch it again (RFC 8461 3.1).
pub struct MtaStsRecord(pub Directory);

#[async_trait]
impl RecordSource for MtaStsRecord {
    async fn records(&self, domain: &Domain) -> Result<Vec<ZoneRecord>, String> {
        let policy = policy(&self.0).await.map_err(|error| error.to_string())?;
        let record = |policy: String| ZoneRecord {
            name: format!("_mta-sts.{domain}"),
            kind: RecordType::TXT,
            value: format!("v=STSv1; id={:.20}", blake3::hash(policy.as_bytes()).to_hex().as_str()),
            purpose: "MTA-STS: tells senders to fetch the policy that protects mail to this domain with TLS."
                .to_owned(),
        };
        Ok(policy.map(record).into_iter().collect())
    }
}
