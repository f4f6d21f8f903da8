//! Who gave us a queued message, which decides whether it is signed and whether its sender is rewritten.
//!
//! The queue entry names a submitter. The rest is read from the first Received field, which no client can forge: every
//! message that came by SMTP or LMTP has ours there, and a delivery plan can neither add nor remove one.

use core_types::{AccountId, Address, Domain};
use directory::{Directory, LookupError};

use crate::lookup::ancestors;

/// Ends the first line of the Received field of a message that a trusted network sends out through us.
pub const TRUSTED_MARK: &str = " (trusted client)";
/// Bytes of a From field that is signed.
const FROM_BYTES_MAX: usize = 8 * 1024;

/// See the module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// An account submitted it.
    Account(AccountId),
    /// A client in a trusted network sent it, which may use any sender.
    TrustedClient,
    /// We wrote it: a bounce or a report.
    Server,
    /// It came from outside, and is being forwarded.
    Elsewhere,
}

impl Origin {
    /// The origin of a message that begins with these bytes.
    #[must_use]
    pub fn of(submitter: Option<AccountId>, beginning: &[u8]) -> Self {
        if let Some(account) = submitter {
            return Self::Account(account);
        }
        match mime::fields(beginning).find(|field| field.is("received")) {
            Some(field) => {
                let line = field.raw.split(|byte| *byte == b'\r').next().unwrap_or_default();
                match line.ends_with(TRUSTED_MARK.as_bytes()) {
                    true => Self::TrustedClient,
                    false => Self::Elsewhere,
                }
            }
            None if has_whole_header(beginning) => Self::Server,
            None => Self::Elsewhere,
        }
    }

    /// Whether the envelope sender is a stranger's, whose SPF record does not list us.
    ///
    /// # Errors
    /// [`LookupError`].
    pub async fn needs_srs(self, directory: &Directory, sender: &Address) -> Result<bool, LookupError> {
        Ok(match self {
            Self::TrustedClient | Self::Server => false,
            _ if directory.is_local(&sender.domain).await? => false,
            // A list sends an account's message on under its owner's address.
            Self::Account(account) => directory.may_send_as(account, sender).await != Ok(true),
            Self::Elsewhere => true,
        })
    }

    /// The local domain that vouches for the message, if one does.
    ///
    /// # Errors
    /// [`LookupError`].
    pub async fn signing_domain(self, directory: &Directory, beginning: &[u8]) -> Result<Option<Domain>, LookupError> {
        let Some(author) = author(beginning).filter(|_| self != Self::Elsewhere) else {
            return Ok(None);
        };
        match self {
            // `may_send_as` needs a quorum only to confirm a refusal, so an error is a refusal too.
            Self::Account(account) => {
                let is_authorized = directory.is_local(&author.domain).await?
                    && directory.may_send_as(account, &author).await == Ok(true);
                Ok(is_authorized.then_some(author.domain))
            }
            Self::TrustedClient => enclosing_domain(directory, author.domain.as_str()).await,
            Self::Server => own_domain(directory, author.domain.as_str()).await,
            Self::Elsewhere => Ok(None),
        }
    }
}

/// The local domain that a name is in, or else the first one.
pub(crate) async fn own_domain(directory: &Directory, name: &str) -> Result<Option<Domain>, LookupError> {
    if let Some(domain) = enclosing_domain(directory, name).await? {
        return Ok(Some(domain));
    }
    let mut domains = directory.domains().await?.into_iter().map(|row| row.domain);
    Ok(domains.find(|domain| !domain.is_literal()))
}

/// The nearest local domain that a name is in.
pub(crate) async fn enclosing_domain(directory: &Directory, name: &str) -> Result<Option<Domain>, LookupError> {
    for name in ancestors(name) {
        if let Ok(domain) = Domain::parse(name)
            && directory.is_local(&domain).await?
        {
            return Ok(Some(domain));
        }
    }
    Ok(None)
}

/// The address in From, if the message has exactly one.
#[must_use]
pub fn author(beginning: &[u8]) -> Option<Address> {
    let mut fields = mime::fields(beginning).filter(|field| field.is("from"));
    let from = fields.next().filter(|field| field.raw.len() <= FROM_BYTES_MAX)?;
    if fields.next().is_some() {
        return None;
    }
    let mut scanner = mime::Scanner::new();
    scanner.feed(&[from.raw, b"\r\n"].concat());
    let structure = scanner.finish();
    let mut addresses = structure.envelope()?.from.iter().filter_map(|item| match item {
        // A name with an unquoted comma yields a word without a domain.
        mime::Address::Mailbox { mailbox, host, .. } if !host.is_empty() || mailbox.contains(&b'@') => {
            Some((mailbox, host))
        }
        _ => None,
    });
    let (mailbox, host) = addresses.next().filter(|_| addresses.next().is_none())?;
    quoted_address(str::from_utf8(mailbox).ok()?, str::from_utf8(host).ok()?)
}

/// An address from a local part without quotes, and a domain.
pub(crate) fn quoted_address(local_part: &str, domain: &str) -> Option<Address> {
    let local_part = local_part.replace('\\', "\\\\").replace('"', "\\\"");
    Address::parse(&format!("\"{local_part}\"@{domain}")).ok()
}

fn has_whole_header(beginning: &[u8]) -> bool {
    memchr::memmem::find(beginning, b"\r\n\r\n").is_some()
}
