//! A user's name and password at a WebDAV server.
//!
//! They are encrypted with a key that depends on the application's URL, so they cannot be read once that has changed.

use admin_types::applications::Application;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use core_types::BoxFuture;
use directory::cluster_keys::{self, SessionKey};
use directory::{Account, Directory, RecordType};
use identity::sessions::SigningKey;
use mailstore::{AccountMail, StoreError};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};
use state::records::{Expected, MergePolicy, RecordChange, RecordKey};

use crate::Context;
use crate::api::Problem;

/// The login at a WebDAV server.
#[derive(Serialize, Deserialize)]
pub struct Credentials {
    pub(super) user: String,
    password: String,
}

/// Stored under the application's name.
#[derive(Default, Serialize, Deserialize)]
pub struct Encrypted {
    salt: String,
    /// The id of the session key from which the key derives; `None` for the cluster's first.
    key_id: Option<String>,
    /// The JSON of [`Credentials`] under ChaCha20-Poly1305, in base64.
    ciphertext: String,
}

impl RecordType for Encrypted {
    const KIND: &'static str = "webdav-login";
    const POLICY: MergePolicy = MergePolicy::IslandWins;
    /// A full mailbox is a reason to save attachments elsewhere.
    const ENFORCE_QUOTA: bool = false;
}

impl Credentials {
    /// The Authorization field (RFC 7617 2). `None` for a name that does not fit into it, or into one path segment.
    pub(super) fn authorization(&self) -> Option<String> {
        let pair = format!("{}:{}", self.user, self.password);
        let is_valid = pair.len() <= BYTES_MAX && !self.user.contains([':', '/']) && !self.user.contains("..");
        is_valid.then(|| format!("Basic {}", STANDARD.encode(pair)))
    }

    pub(super) async fn load(
        context: &Context,
        account: &Account,
        application: &Application,
    ) -> Result<Option<Self>, Problem> {
        let mail = context.store.account(account);
        mail.sync().await?;
        let stored = mail.load::<Encrypted>(&application.name).await?.value;
        let directory = context.store.directory();
        let read = directory.query(|reader| cluster_keys::session_key_by_id(reader, stored.key_id.as_deref()));
        // A restored cluster lacks the key.
        let Some(root) = read.await.map_err(Problem::unavailable)? else {
            return Ok(None);
        };
        let (key, nonce) = key(&root, application, &stored.salt)?;
        let mut bytes = STANDARD.decode(stored.ciphertext).unwrap_or_default();
        let opened = key.open_in_place(nonce, Aad::empty(), &mut bytes).ok();
        Ok(opened.and_then(|json| serde_json::from_slice(json).ok()))
    }

    pub(super) async fn store(
        &self,
        context: &Context,
        account: &Account,
        application: &Application,
    ) -> Result<(), Problem> {
        let salt = identity::secrets::random(&**context.store.entropy());
        let root = context.store.directory().query(cluster_keys::session_key).await;
        let root = root.map_err(Problem::unavailable)?;
        let root = root.ok_or_else(|| Problem::unavailable("this node has not received the directory yet"))?;
        let key_id = root.since.map(|_| cluster_keys::key_id(&root.secret));
        let (key, nonce) = key(&root, application, &salt)?;
        let mut bytes = serde_json::to_vec(self).map_err(Problem::invalid)?;
        key.seal_in_place_append_tag(nonce, Aad::empty(), &mut bytes)
            .map_err(Problem::unavailable)?;
        let (mail, ciphertext) = (context.store.account(account), STANDARD.encode(bytes));
        mail.sync().await?;
        let mut record = mail.load::<Encrypted>(&application.name).await?;
        record.value = Encrypted {
            salt,
            key_id,
            ciphertext,
        };
        mail.save(record).await?;
        Ok(())
    }

    pub(super) async fn forget(context: &Context, account: &Account, application: &str) -> Result<(), Problem> {
        let change = RecordChange::delete(
            RecordKey::new(Encrypted::KIND, application),
            Expected::Any,
            Encrypted::POLICY,
        );
        context.store.account(account).change_records(vec![change]).await?;
        Ok(())
    }
}

/// Deletes an account's logins at applications that have been removed.
pub fn delete_orphaned_logins(mail: &AccountMail) -> BoxFuture<'_, Result<(), StoreError>> {
    Box::pin(async move {
        let directory = mail.store().directory();
        for login in mail.records(Encrypted::KIND, "", None, usize::MAX).await?.records {
            // The local directory may not have a new application yet.
            if is_removed(directory, &login.name).await
                && directory.confirm().await.is_ok()
                && is_removed(directory, &login.name).await
            {
                let key = RecordKey::new(Encrypted::KIND, &login.name);
                let change = RecordChange::delete(key, Expected::Version(login.version), Encrypted::POLICY);
                mail.change_records(vec![change]).await?;
                tracing::info!(account = %mail.account().id, "deleted the WebDAV login of a removed application");
            }
        }
        Ok(())
    })
}

async fn is_removed(directory: &Directory, application: &str) -> bool {
    let record = identity::applications::load(directory, application).await;
    record.is_ok_and(|record| record.version().is_none())
}

/// The salt gives each value a key of its own, so the nonce can be constant.
fn key(root: &SessionKey, application: &Application, salt: &str) -> Result<(LessSafeKey, Nonce), Problem> {
    let url = application.webdav_url.as_deref().unwrap_or_default();
    let bytes = SigningKey::from(root).mac(&[Encrypted::KIND, url, salt]);
    let key = UnboundKey::new(&CHACHA20_POLY1305, &bytes).map_err(Problem::unavailable)?;
    Ok((LessSafeKey::new(key), Nonce::assume_unique_for_key([0; NONCE_LEN])))
}

/// Of the name and the password together.
const BYTES_MAX: usize = 4096;
