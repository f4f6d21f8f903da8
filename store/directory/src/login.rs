//! Logging in: look-up, throttle, cache, argon2id or SCRAM, and the confirmation of every "no" at the majority.
//!
//! Known and unknown names cost the same: one hash each, and the same words. What a client sends is data: a name is
//! parsed as an address and looked up, never expanded.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use core_types::limits::PASSWORD_BYTES_MAX;
use core_types::{AccountId, Address, GroupId};
use sasl::{Proof, Verifier};
use state::records::Record;
use state::rows::{Credential, DirectoryAccountRow};

use crate::scram::Slot;
use crate::sessions::{Stamp, access_record};
use crate::{ALLOWED_NETWORKS_SETTING, Access, ClientNetwork, Directory, Inner, LookupError, Revocation, records};

/// The setting that holds the domain of login names without one.
pub const DEFAULT_DOMAIN_SETTING: &str = "login.default_domain";

/// Who has logged in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// The account.
    pub id: AccountId,
    /// Its address.
    pub address: Address,
    /// The mailbox group it lives in.
    pub group: GroupId,
}

/// The start of a session.
#[derive(Clone, Debug)]
pub struct Login {
    /// Who has logged in.
    pub account: Account,
    /// Its restrictions. They hold for the whole session, because a change ends it.
    pub access: Access,
    /// When the session has to end.
    pub revocation: Revocation,
}

/// An account that a login names, with its [`Access`] record and its verifier, as of one moment.
#[derive(PartialEq, Eq)]
struct Candidate {
    row: DirectoryAccountRow,
    access: Option<Record>,
    scram: Option<Slot>,
}

impl Candidate {
    fn verifier(&self) -> Option<&Verifier> {
        self.scram.as_ref()?.usable()
    }
}

/// What a client shows.
#[derive(Clone, Copy)]
enum Secret<'a> {
    Password(&'a [u8]),
    Proof(&'a Proof),
}

/// Why a login failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoginError {
    /// The name or the password is wrong. It is not said which.
    #[error("wrong name or password")]
    Wrong,
    /// The password is right, but the account is disabled.
    #[error("the account is disabled")]
    Disabled,
    /// The network is banned, and the account has not logged in from it before.
    #[error("too many failed logins from your network, try again later")]
    TooMany,
    /// It cannot be decided now.
    #[error("logging in is not possible now: {0}")]
    Unavailable(String),
}

impl LoginError {
    /// The field `outcome` of the log line.
    #[must_use]
    pub const fn outcome(&self) -> &'static str {
        match self {
            Self::Wrong => "bad_credentials",
            Self::Disabled => "disabled",
            Self::TooMany => "throttled",
            Self::Unavailable(_) => "unavailable",
        }
    }
}

impl From<LookupError> for LoginError {
    fn from(LookupError(reason): LookupError) -> Self {
        Self::Unavailable(reason)
    }
}

impl Directory {
    /// Checks a name and a password, and opens a session. A failure is answered the later the more there were from the
    /// peer's network.
    ///
    /// # Errors
    /// [`LoginError`].
    pub async fn log_in(&self, name: &str, password: &[u8], peer: IpAddr) -> Result<Login, LoginError> {
        let (login, candidate) = self.admit(name, Secret::Password(password), peer).await?;
        if let Some(slot) = &candidate.scram {
            self.learn_verifier(slot, password);
        }
        Ok(login)
    }

    /// [`Directory::log_in`] with SCRAM. Also returns the server's final message, in base64.
    ///
    /// # Errors
    /// [`LoginError`]. An account without a verifier is like an unknown one.
    pub async fn log_in_by_proof(&self, proof: &Proof, peer: IpAddr) -> Result<(Login, String), LoginError> {
        let (login, candidate) = self.admit(proof.name(), Secret::Proof(proof), peer).await?;
        let verifier = candidate.verifier().ok_or(LoginError::Wrong)?;
        Ok((login, proof.server_final(verifier)))
    }

    async fn admit(&self, name: &str, secret: Secret<'_>, peer: IpAddr) -> Result<(Login, Candidate), LoginError> {
        let address = self.login_address(name.trim()).await?;
        self.pass_ban(address.as_ref(), peer).await?;
        let result = if matches!(secret, Secret::Password(password) if password.len() > PASSWORD_BYTES_MAX) {
            // Refused before it is hashed: length must not buy work.
            Err(LoginError::Wrong)
        } else {
            let tried = self.candidate(address.as_ref()).await?;
            self.check(address.as_ref(), tried, secret).await
        };
        let (candidate, access) = match result {
            Ok(accepted) => accepted,
            // Not a guess: the phone of somebody who has left must not get a network banned.
            Err(LoginError::Disabled) => return Err(LoginError::Disabled),
            // Also a "no" that nobody confirms tells who guesses what he wants to know.
            Err(error) => {
                tokio::time::sleep(self.inner.throttle.record_failure(peer)).await;
                return Err(error);
            }
        };
        let row = &candidate.row;
        if !peer.to_canonical().is_loopback() {
            self.inner.known.record(row.account, ClientNetwork::of(peer));
        }
        let login = Login {
            account: account_of(row),
            access,
            revocation: self.register(Stamp::of(row, candidate.access.as_ref())).await?,
        };
        Ok((login, candidate))
    }

    /// [`Directory::log_in`] for a caller that keeps no session.
    ///
    /// # Errors
    /// [`LoginError`].
    pub async fn authenticate(&self, name: &str, password: &[u8], peer: IpAddr) -> Result<Account, LoginError> {
        Ok(self.log_in(name, password, peer).await?.account)
    }

    async fn login_address(&self, name: &str) -> Result<Option<Address>, LookupError> {
        if name.contains('@') {
            return Ok(Address::parse(name).ok());
        }
        let domain = self.query(|reader| reader.setting(DEFAULT_DOMAIN_SETTING)).await?;
        Ok(domain.and_then(|domain| Address::parse(&format!("{name}@{domain}")).ok()))
    }

    /// A ban spares the allow list, and accounts that have logged in from the network before. Those wait for their turn.
    async fn pass_ban(&self, address: Option<&Address>, peer: IpAddr) -> Result<(), LoginError> {
        let Inner { throttle, known, .. } = &*self.inner;
        if !throttle.is_banned(peer) || self.networks(ALLOWED_NETWORKS_SETTING).await?.contains(peer) {
            return Ok(());
        }
        let account = self.candidate(address).await?.map(|candidate| candidate.row.account);
        let account = account.filter(|account| known.contains(*account, ClientNetwork::of(peer)));
        let account = account.ok_or(LoginError::TooMany)?;
        tokio::time::sleep_until(throttle.take_turn(account, peer)).await;
        Ok(())
    }

    /// `tried` is what this replica has. Its "no" may be an old one, so it is confirmed.
    async fn check(
        &self,
        address: Option<&Address>,
        tried: Option<Candidate>,
        secret: Secret<'_>,
    ) -> Result<(Candidate, Access), LoginError> {
        let mut is_right = self.verify(tried.as_ref(), secret).await;
        if let Ok(access) = accept(tried.as_ref(), is_right) {
            return Ok((tried.ok_or(LoginError::Wrong)?, access));
        }
        self.confirm().await?;
        let current = self.candidate(address).await?;
        if current != tried {
            is_right = self.verify(current.as_ref(), secret).await;
        }
        let access = accept(current.as_ref(), is_right)?;
        Ok((current.ok_or(LoginError::Wrong)?, access))
    }

    async fn candidate(&self, address: Option<&Address>) -> Result<Option<Candidate>, LookupError> {
        let Some(address) = address else { return Ok(None) };
        let read = self.query(|reader| {
            let Some(row) = reader.account_by_address(address)?.filter(|row| row.active) else {
                return Ok(None);
            };
            let access = access_record(reader, row.account)?;
            let scram = Slot::read(reader, &row)?;
            Ok(Some(Candidate { row, access, scram }))
        });
        read.await
    }

    async fn verify(&self, candidate: Option<&Candidate>, secret: Secret<'_>) -> bool {
        let password = match secret {
            Secret::Password(password) => password,
            Secret::Proof(proof) => return proof.holds(candidate.and_then(Candidate::verifier)),
        };
        let row = candidate.map(|candidate| &candidate.row);
        if row.is_some_and(|row| self.inner.logins.knows(row, password)) {
            return true;
        }
        let phc = row.and_then(|row| match &row.credential {
            Credential::Password(phc) => Some(phc.as_str()),
            Credential::None => None,
        });
        let verified = match row.filter(|_| phc.is_some_and(crate::imported::is_marker)) {
            Some(row) => self.verify_imported(row, password).await,
            None => self.inner.passwords.verify(phc, password).await,
        };
        if let (true, Some(row)) = (verified, row) {
            self.inner.logins.remember(row, password);
        }
        verified
    }
}

/// Only who has the password learns that an account is disabled.
fn accept(candidate: Option<&Candidate>, is_password_right: bool) -> Result<Access, LoginError> {
    let candidate = candidate.filter(|_| is_password_right).ok_or(LoginError::Wrong)?;
    let record = records::decode::<Access>("", candidate.access.as_ref());
    let access = record
        .map_err(|error| LoginError::Unavailable(error.to_string()))?
        .value;
    if access.disabled {
        return Err(LoginError::Disabled);
    }
    Ok(access)
}

fn account_of(row: &DirectoryAccountRow) -> Account {
    Account {
        id: row.account,
        address: row.address.clone(),
        group: row.group,
    }
}

/// Successful logins, so that a mail program that logs in every minute costs no hash.
///
/// The key is a keyed hash over account, credential and password: a changed credential makes its entries unreachable,
/// and nothing in memory reveals a password.
pub(crate) struct LoginCache {
    key: [u8; 32],
    entries: Mutex<Entries>,
}

#[derive(Default)]
struct Entries {
    by_hash: BTreeMap<[u8; 32], tokio::time::Instant>,
}

impl LoginCache {
    pub(crate) fn new(key: [u8; 32]) -> Self {
        Self {
            key,
            entries: Mutex::default(),
        }
    }

    fn knows(&self, row: &DirectoryAccountRow, password: &[u8]) -> bool {
        let Some(hash) = self.hash(row, password) else {
            return false;
        };
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        match entries.by_hash.get(&hash) {
            Some(since) if since.elapsed() < CACHE_TIME => true,
            Some(_) => {
                entries.by_hash.remove(&hash);
                false
            }
            None => false,
        }
    }

    fn remember(&self, row: &DirectoryAccountRow, password: &[u8]) {
        let Some(hash) = self.hash(row, password) else { return };
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        if entries.by_hash.len() >= CACHE_ENTRIES_MAX {
            entries.by_hash.retain(|_, since| since.elapsed() < CACHE_TIME);
            if entries.by_hash.len() >= CACHE_ENTRIES_MAX {
                entries.by_hash.pop_first();
            }
        }
        entries.by_hash.insert(hash, tokio::time::Instant::now());
    }

    fn hash(&self, row: &DirectoryAccountRow, password: &[u8]) -> Option<[u8; 32]> {
        let Credential::Password(phc) = &row.credential else {
            return None;
        };
        let mut hasher = blake3::Hasher::new_keyed(&self.key);
        hasher.update(&row.account.0);
        hasher.update(&(phc.len() as u64).to_le_bytes());
        hasher.update(phc.as_bytes());
        hasher.update(password);
        Some(*hasher.finalize().as_bytes())
    }
}

/// How long a successful login is remembered.
const CACHE_TIME: Duration = Duration::from_secs(3600);
/// Logins that are remembered. Cost: some 64 octets each.
const CACHE_ENTRIES_MAX: usize = 65_536;
