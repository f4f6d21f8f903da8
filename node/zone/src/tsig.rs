//! A TCP session with the primary server of a zone, in which every message is signed with TSIG (RFC 8945).

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use admin_api::values::trim;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use core_types::Domain;
use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::tsig::{TsigAlgorithm, TsigError};
use hickory_proto::rr::{Name, Record, RecordType, TSigner};
use listener::BoxStream;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::Zones;
use crate::record::parse_name;
use crate::server::{read_frame, write_frame};

/// For one message and its response, or the lookup of the server's name.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The clock difference that the server is asked to allow (RFC 8945 10).
const FUDGE_SECONDS: u16 = 300;
/// Addresses of the server that are tried.
const ADDRESSES_MAX: usize = 4;

/// Where a domain's updates go. It holds a secret, and so has no `Debug`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct UpdateServer {
    pub(crate) host: String,
    port: u16,
    pub(crate) zone: String,
    key_name: String,
    algorithm: String,
    secret: String,
}

impl UpdateServer {
    /// `key` is a key file of BIND or Knot, or `ALGORITHM:NAME:SECRET` as for `nsupdate -y`. No error
    /// repeats any of it.
    pub(crate) fn parse(server: &str, zone: String, key: &str) -> Result<Self, String> {
        let server = trim(server);
        let (host, port) = match (admin_api::dns::parse_servers(server).as_deref(), server.split_once(':')) {
            (Ok([address]), _) => (Some(address.ip().to_string()), Some(address.port())),
            (_, Some((host, port))) => (Domain::parse(host).ok().map(|host| host.to_string()), port.parse().ok()),
            (_, None) => (Domain::parse(server).ok().map(|host| host.to_string()), Some(53)),
        };
        let (Some(host), Some(port)) = (host, port) else {
            return Err(format!("{server:?} is not a server: write HOST or HOST:PORT"));
        };
        let lines = key
            .lines()
            .map(trim)
            .filter(|line| !line.starts_with('#') && !line.starts_with("//"));
        let is_code = |word: &&str| !word.starts_with('#') && *word != "//";
        let words = lines.flat_map(|line| line.split_whitespace().take_while(is_code));
        let words = words.flat_map(|word| word.split(|c: char| "\"{};:".contains(c)));
        let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
        let (["key", key_name, "algorithm", algorithm, "secret", secret]
        | ["key", key_name, "secret", secret, "algorithm", algorithm]
        | ["key", "-", "id", key_name, "algorithm", algorithm, "secret", secret]
        | [algorithm, key_name, secret]) = *words
        else {
            let forms = "as `tsig-keygen` writes it, or as ALGORITHM:NAME:SECRET";
            return Err(format!("the key file must hold one key, {forms}"));
        };
        let server = Self {
            host,
            port,
            zone,
            key_name: key_name.to_ascii_lowercase(),
            algorithm: algorithm.to_ascii_lowercase(),
            secret: secret.to_owned(),
        };
        server.signer().map(|_| server)
    }

    fn signer(&self) -> Result<TSigner, String> {
        let algorithm = match self.algorithm.trim_end_matches('.') {
            "hmac-sha256" => TsigAlgorithm::HmacSha256,
            "hmac-sha384" => TsigAlgorithm::HmacSha384,
            "hmac-sha512" => TsigAlgorithm::HmacSha512,
            _ => return Err("the key's algorithm must be hmac-sha256, hmac-sha384 or hmac-sha512".to_owned()),
        };
        let secret = STANDARD
            .decode(&self.secret)
            .map_err(|_| "the key's secret is not valid base64")?;
        let name = parse_name(&self.key_name).map_err(|_| "the key's name is not a valid DNS name")?;
        TSigner::new(secret, algorithm, name, FUDGE_SECONDS).map_err(|error| error.to_string())
    }
}

pub(crate) struct Session<'a> {
    zones: &'a Zones,
    stream: BoxStream,
    signer: TSigner,
    zone: Name,
    pub(crate) is_on_internet: bool,
}

impl<'a> Session<'a> {
    /// `addresses` keeps the server's addresses for when the resolver is behind a dead uplink.
    pub(crate) async fn open(
        zones: &'a Zones,
        server: &UpdateServer,
        addresses: &mut Vec<IpAddr>,
    ) -> Result<Self, String> {
        let (signer, zone) = (server.signer()?, parse_name(&server.zone)?);
        let limit = if addresses.is_empty() { TIMEOUT } else { TIMEOUT / 5 };
        if let Ok(address) = server.host.parse() {
            *addresses = vec![address];
        } else if let Ok(Ok(found)) = timeout(limit, zones.dns.addresses(&server.host)).await {
            *addresses = found.known;
        }
        let mut failure = "its name does not resolve".to_owned();
        for address in addresses.iter().take(ADDRESSES_MAX) {
            match timeout(
                TIMEOUT,
                zones
                    .cluster
                    .uplinks
                    .outbound()
                    .connect(SocketAddr::new(*address, server.port)),
            )
            .await
            {
                Ok(Ok(stream)) => {
                    return Ok(Self {
                        zones,
                        stream,
                        signer,
                        zone,
                        is_on_internet: outbound::is_public(*address),
                    });
                }
                Ok(Err(error)) => failure = format!("cannot connect over TCP: {error}"),
                Err(_) => failure = "cannot connect over TCP: timeout".to_owned(),
            }
        }
        Err(failure)
    }

    /// The server's RRset.
    pub(crate) async fn query(&mut self, name: &Name, kind: RecordType) -> Result<Vec<Record>, String> {
        let question = Query::query(name.clone(), kind);
        let mut records = self.exchange(OpCode::Query, question, Vec::new()).await?.answers;
        records.retain(|record| record.name == *name && record.record_type() == kind);
        Ok(records)
    }

    /// Applies the changes, all or none (RFC 2136 2.5).
    pub(crate) async fn update(&mut self, changes: Vec<Record>) -> Result<(), String> {
        let zone = Query::query(self.zone.clone(), RecordType::SOA);
        self.exchange(OpCode::Update, zone, changes).await.map(drop)
    }

    async fn exchange(&mut self, op: OpCode, question: Query, changes: Vec<Record>) -> Result<Message, String> {
        let cluster = &self.zones.cluster;
        let mut request = Message::new(u16::from_le_bytes(cluster.entropy.bytes()), MessageType::Query, op);
        request.add_query(question).add_authorities(changes);
        let verifier = request.finalize(&self.signer, cluster.clock.now().seconds().into());
        let verifier = verifier.map_err(|error| error.to_string())?;
        let exchange = async {
            write_frame(&mut self.stream, &request).await?;
            read_frame(&mut self.stream).await
        };
        let bytes = timeout(TIMEOUT, exchange).await.map_err(|_| "it does not answer")?;
        let bytes = bytes.map_err(|error| format!("the connection failed: {error}"))?;
        let response = Message::from_vec(&bytes).map_err(|error| format!("its response is malformed: {error}"))?;
        let failure = match (
            response.signature().and_then(|tsig| tsig.data.error),
            response.response_code,
        ) {
            (Some(TsigError::BadKey), _) => "it does not know the key's name or algorithm (BADKEY)",
            (Some(TsigError::BadTime), _) => "its clock differs by more than five minutes (BADTIME)",
            (Some(_), _) => "it has another secret for the key (BADSIG)",
            (_, ResponseCode::Refused) => "it does not allow the key to do this (REFUSED)",
            (_, ResponseCode::NotAuth | ResponseCode::NotZone) => "it does not have this zone (NOTAUTH); see --zone",
            (_, ResponseCode::NoError | ResponseCode::NXDomain) => {
                if verifier.is_some_and(|mut verifier| verifier.verify(&bytes).is_ok()) {
                    return Ok(response);
                }
                "its response is not signed with the key"
            }
            (_, code) => return Err(format!("it answers: {code}")),
        };
        Err(failure.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(server: &str, key: &str) -> Result<UpdateServer, String> {
        UpdateServer::parse(server, "a.test".to_owned(), key)
    }

    #[test]
    fn keys_and_servers_are_taken_as_other_programs_write_them() {
        let file = "# made today\r\nkey \"Mail\" {\r\n\talgorithm hmac-sha256;\r\n\tsecret \"c2Vj//V0\";\r\n};\r\n";
        assert!(parse("ns.test", file).unwrap() == parse("NS.test.:53", "HMAC-SHA256:mail:c2Vj//V0\n").unwrap());
        for same in [
            "key:\n  - id: mail\n    algorithm: hmac-sha256\n    secret: c2Vj//V0\n",
            "key mail { # ours\n algorithm hmac-sha256; // strong\n secret \"c2Vj//V0\"; };",
        ] {
            assert!(parse("ns.test", same) == parse("ns.test", file), "{same}");
        }
        for (server, host, port) in [
            ("192.0.2.1", "192.0.2.1", 53),
            ("[::1]:54", "::1", 54),
            ("::1", "::1", 53),
        ] {
            let parsed = parse(server, file).unwrap();
            assert_eq!((parsed.host.as_str(), parsed.port), (host, port));
        }
        assert!(parse("ns.test:x", file).is_err());
    }

    #[test]
    fn an_error_names_the_cause_and_not_the_secret() {
        for (key, cause) in [
            ("hmac-md5:mail:c2VjcmV0", "algorithm"),
            ("c2VjcmV0:mail:hmac-sha256", "algorithm"),
            ("hmac-sha256:mail:c2VjcmV0!", "base64"),
            ("c2VjcmV0", "tsig-keygen"),
        ] {
            let error = parse("ns.test", key).err().unwrap();
            assert!(error.contains(cause) && !error.contains("c2Vj"), "{error}");
        }
    }
}
