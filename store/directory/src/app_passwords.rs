//! App passwords: generated passwords for mail clients, one record each.
//!
//! One has 96 random bits, so a fast hash protects it. Its SCRAM verifiers are always stored, because many clients
//! choose SCRAM when it is offered and do not fall back.

use core_types::limits::RECORDS_PER_PAGE_MAX;
use core_types::{AccountId, Address};
use sasl::{ITERATIONS, Verifier};
use serde::{Deserialize, Serialize};
use state::ReadError;
use state::directory::Reader;
use state::records::{DirectoryChange, Expected, MergePolicy, RecordKey, Scope, Value};
use state::rows::DirectoryAccountRow;

use crate::{Directory, LoginProtocol, LookupError, RecordError, RecordType, Typed, records, scram};

/// An app password as it is stored.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppPassword {
    /// Unique within the account.
    pub id: u32,
    /// What the user calls it.
    pub name: String,
    /// When it was created, in milliseconds since 1970.
    pub created: u64,
    hash: [u8; 32],
    /// The stored key and the server key, of the password with spaces and without.
    scram: Vec<([u8; 32], [u8; 32])>,
    /// Replaces `hash` and `scram`, so that a version that knows no protocols accepts the password nowhere.
    scoped: Option<Scoped>,
}

/// The secrets of an app password that works only for some protocols.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Scoped {
    protocols: Vec<LoginProtocol>,
    hash: [u8; 32],
    scram: Vec<([u8; 32], [u8; 32])>,
}

impl RecordType for AppPassword {
    const KIND: &'static str = state::directory::logins::APP_PASSWORD_KIND;
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl AppPassword {
    /// The protocols that it is limited to; `None` if it works for all.
    #[must_use]
    pub fn protocols(&self) -> Option<&[LoginProtocol]> {
        self.scoped.as_ref().map(|scoped| scoped.protocols.as_slice())
    }

    pub(crate) fn allows(&self, protocol: LoginProtocol) -> bool {
        self.protocols()
            .is_none_or(|protocols| protocols.iter().any(|it| it.includes(protocol)))
    }

    pub(crate) fn matches(&self, password: &[u8]) -> bool {
        let own = self.scoped.as_ref().map_or(self.hash, |scoped| scoped.hash);
        // blake3 compares in constant time.
        hash(password).is_some_and(|hash| hash == own)
    }

    pub(crate) fn verifiers(&self) -> impl Iterator<Item = Verifier> {
        self.scoped
            .as_ref()
            .map_or(&self.scram, |scoped| &scoped.scram)
            .iter()
            .map(|&(stored_key, server_key)| Verifier { stored_key, server_key })
    }
}

impl Directory {
    /// An account's app passwords, oldest first.
    pub async fn app_passwords(&self, account: AccountId) -> Result<Vec<AppPassword>, LookupError> {
        let mut all = self.query(|reader| read(reader, account)).await?;
        all.sort_by_key(|entry| entry.created);
        Ok(all)
    }

    /// Creates an app password for some protocols or all. Also returns the password itself, which is not stored.
    pub async fn add_app_password(
        &self,
        account: AccountId,
        address: &Address,
        name: &str,
        protocols: Option<Vec<LoginProtocol>>,
    ) -> Result<(AppPassword, String), RecordError> {
        let password = generate(self.inner.entropy.bytes());
        let salt = self.query(|reader| scram::salt(reader, account, address)).await?;
        let forms = [password.clone(), password.replace(' ', "")];
        let derive = move || forms.map(|form| Verifier::derive(form.as_bytes(), &salt, ITERATIONS));
        let verifiers = self.inner.passwords.run(derive).await;
        let verifiers = verifiers.ok_or_else(|| LookupError("the node is stopping".to_owned()))?;
        let mut entry = AppPassword {
            id: u32::from_le_bytes(self.inner.entropy.bytes()),
            name: name.to_owned(),
            created: self.inner.clock.now().0,
            hash: blake3::hash(password.replace(' ', "").as_bytes()).into(),
            scram: verifiers
                .map(|verifier| (verifier.stored_key, verifier.server_key))
                .to_vec(),
            scoped: None,
        };
        entry.scoped = protocols.map(|protocols| Scoped {
            protocols,
            hash: std::mem::take(&mut entry.hash),
            scram: std::mem::take(&mut entry.scram),
        });
        let mut record = Typed::<AppPassword>::decode(&key(entry.id).name, None)?;
        record.value = entry.clone();
        self.save(&Scope::Account(account), record).await?;
        Ok((entry, password))
    }

    /// Deletes app passwords, which ends their sessions on every node.
    pub async fn revoke_app_passwords(&self, account: AccountId, ids: &[u32]) -> Result<(), RecordError> {
        let changes = ids.iter().map(|id| DirectoryChange {
            scope: Scope::Account(account),
            key: key(*id),
            expected: Expected::Any,
            value: None,
        });
        let changes = Vec::from_iter(changes);
        self.change_records(changes).await.map(drop)
    }
}

pub(crate) fn read(reader: &Reader<'_>, account: AccountId) -> Result<Vec<AppPassword>, ReadError> {
    let page = reader.records(
        &Scope::Account(account),
        AppPassword::KIND,
        "",
        None,
        RECORDS_PER_PAGE_MAX,
    )?;
    let decoded = page
        .records
        .iter()
        .map(|record| records::decode::<AppPassword>("", Some(record)));
    Ok(decoded.flatten().map(|record| record.value).collect())
}

/// Whether an account's app passwords are suspended, because the last sync has not found its LDAP entry.
pub(crate) fn are_suspended(reader: &Reader<'_>, row: &DirectoryAccountRow) -> Result<bool, ReadError> {
    /// The part of an `ldap-entry` record that a login needs.
    #[derive(Deserialize)]
    struct Entry {
        #[serde(default)]
        is_missing: bool,
    }

    if !crate::is_external(&row.credential) {
        return Ok(false);
    }
    let record = reader.record(&Scope::Account(row.account), &RecordKey::new("ldap-entry", ""))?;
    Ok(match record.map(|record| record.value) {
        Some(Value::Bytes(json)) => serde_json::from_slice(&json).is_ok_and(|entry: Entry| entry.is_missing),
        _ => false,
    })
}

pub(crate) fn key(id: u32) -> RecordKey {
    RecordKey::new(AppPassword::KIND, &format!("{id:08x}"))
}

/// `None` if the text cannot be an app password. Case and white space do not count.
pub(crate) fn hash(password: &[u8]) -> Option<blake3::Hash> {
    let text = str::from_utf8(password).ok().filter(|text| text.len() >= LETTERS)?;
    let letters = String::from_iter(text.split_whitespace()).to_ascii_lowercase();
    let has_form = letters.len() == LETTERS && letters.bytes().all(|letter| ALPHABET.contains(&letter));
    has_form.then(|| blake3::hash(letters.as_bytes()))
}

/// Groups of four letters.
fn generate(random: [u8; LETTERS]) -> String {
    Vec::from_iter(random.chunks(4).map(letters)).join(" ")
}

/// One letter for each random octet.
pub(crate) fn letters(random: &[u8]) -> String {
    let letter = |octet: &u8| ALPHABET.get(usize::from(*octet) % ALPHABET.len()).copied();
    random.iter().filter_map(letter).map(char::from).collect()
}

/// Letters that are hard to confuse and spell no words.
const ALPHABET: &[u8; 16] = b"bcdfghkmnprstwxz";
const LETTERS: usize = 24;
