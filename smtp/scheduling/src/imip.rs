//! Applies delivered mail to its recipient's calendar, and judges who wrote it (RFC 6047 2.2, 3).

use core_types::{AccountId, Address, MessageGuid};
use mailauth::is_within;
use mailstore::SCHEDULED_FIELD;
use mime::{Part, Structure};
use state::rows::SpecialUse;

use crate::{Error, Scheduling};

/// Whether a mail comes from the address in its From field.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trust {
    /// As far as its domain lets anyone tell.
    Genuine,
    /// The user has to decide.
    Unverified,
    Forged,
}

impl Scheduling {
    /// Applies the delivered message with this GUID. It fails only for a reason that may pass.
    pub(crate) async fn handle_mail(&self, account: AccountId, guid: &str) -> Result<(), Error> {
        let Some(guid) = MessageGuid::parse_hex(guid) else {
            return Ok(());
        };
        let result = match Box::pin(self.apply_mail(account, guid)).await {
            Err(error) if error.is_temporary() => return Err(error),
            result => result.unwrap_or_else(|error| error.to_string()),
        };
        tracing::info!(%account, %guid, result, "calendar mail processed");
        Ok(())
    }

    /// Returns a word for the log.
    async fn apply_mail(&self, account: AccountId, guid: MessageGuid) -> Result<String, Error> {
        let account = self
            .store()
            .directory()
            .web_account(account)
            .await?
            .ok_or(groupware::Error::NotFound)?
            .account;
        let mail = self.store().account(&account);
        mail.sync().await?;
        let (mailbox, row) = mail.message_by_guid(guid).await?.ok_or(groupware::Error::NotFound)?;
        if mail
            .mailbox(mailbox)
            .await?
            .is_some_and(|it| it.special_use == Some(SpecialUse::Junk))
        {
            return Ok("junk".to_owned());
        }
        let (structure, bytes) = (mail.structure(&row).await?, mail.open(&row).await?);
        let root = structure.root().filter(|root| root.body_start <= PART_BYTES_MAX);
        let (Some(root), Some(part)) = (root, calendar_part(&structure)) else {
            return Ok("skipped".to_owned());
        };
        let header = bytes.read_all(0..root.body_start).await?;
        if field(&header, SCHEDULED_FIELD).is_some() {
            return Ok("skipped".to_owned());
        }
        let (sender, Trust::Genuine) = self.author(&header).await? else {
            return Ok("unauthenticated".to_owned());
        };
        let body = bytes.read_all(part.body_start..part.end).await?;
        let text = mime::decode_body(&body, &part.encoding, part.charset());
        Ok(match self.receive(&account, &sender, &text, None).await? {
            Ok(()) => "applied".to_owned(),
            Err(refusal) => format!("{refusal:?}").to_lowercase(),
        })
    }

    /// The address in From, judged by the fields that our server put on top of the message.
    pub(crate) async fn author(&self, header: &[u8]) -> Result<(String, Trust), Error> {
        let Some(author) = mailauth::author(header).map(|it| it.folded()) else {
            return Ok((String::new(), Trust::Forged));
        };
        let directory = self.store().directory();
        let path = field(header, "Return-Path").and_then(|it| Address::parse(it.trim().trim_matches(['<', '>'])).ok());
        let is_local = directory.is_local(&author.domain).await?;
        let trust = if !is_submitted(header) {
            by_results(header, &author, path.as_ref(), is_local)
        } else if is_local && directory.checks_from().await? {
            Trust::Genuine
        } else if path.as_ref().is_none_or(|path| path.folded() != author) {
            Trust::Forged
        } else {
            // Submission has checked the envelope sender, but a list replaces it with its owner.
            let lists = directory.query(|reader| reader.lists()).await?;
            if lists.iter().any(|list| list.owner.folded() == author) {
                Trust::Unverified
            } else {
                Trust::Genuine
            }
        };
        // Another user's Sieve script may have written the header of a vacation reply or a redirected message.
        let is_scripted = path.is_none() || field(header, "X-Everpost-Redirected-By").is_some();
        let is_doubtful = trust == Trust::Genuine && is_scripted;
        Ok((author.to_string(), if is_doubtful { Trust::Unverified } else { trust }))
    }
}

pub(crate) fn field(header: &[u8], name: &str) -> Option<String> {
    mime::fields(header)
        .find(|field| field.is(name))
        .map(|field| String::from_utf8_lossy(field.value).into_owned())
}

/// RFC 3848: the second line of our Received field is `by HOST with PROTOCOL`.
fn is_submitted(header: &[u8]) -> bool {
    let received = field(header, "Received").unwrap_or_default();
    let protocol = received.lines().nth(1).and_then(|line| line.split_whitespace().nth(3));
    protocol.is_some_and(|it| it.ends_with("SMTPA") || it.ends_with("SMTPSA"))
}

fn by_results(header: &[u8], author: &Address, path: Option<&Address>, is_local: bool) -> Trust {
    let own = mailauth::own_results(header);
    // A gateway's results count only against a message, since its sender may have written them.
    let others = mime::fields(header).filter(|it| it.is("Authentication-Results") && own.is_none());
    let mut texts: Vec<_> = others
        .map(|it| String::from_utf8_lossy(it.value).to_lowercase())
        .collect();
    texts.extend(own.map(str::to_lowercase));
    let results: Vec<_> = texts.iter().flat_map(|it| it.split(';')).map(str::trim).collect();
    let has = |verdicts: &[&str]| {
        results
            .iter()
            .any(|it| verdicts.iter().any(|verdict| it.starts_with(verdict)))
    };
    let is_aligned =
        |domain: &str| is_within(domain, author.domain.as_str()) || is_within(author.domain.as_str(), domain);
    let vouches = |result: &&str| {
        let mut prefixes = ["spf=pass smtp.mailfrom=", "dkim=pass header.d="].into_iter();
        prefixes.any(|it| {
            result
                .strip_prefix(it)
                .and_then(|rest| rest.split(' ').next())
                .is_some_and(is_aligned)
        })
    };
    if has(&["dmarc=fail"]) {
        Trust::Forged
    } else if own.is_some() && (has(&["dmarc=pass"]) || results.iter().any(vouches)) {
        Trust::Genuine
    } else if (is_local && own.is_some()) || (has(&["spf=fail", "spf=softfail"]) && !has(&["dkim=pass"])) {
        Trust::Forged
    } else if is_local
        || has(&[
            "spf=fail",
            "spf=softfail",
            "spf=temperror",
            "dkim=fail",
            "dmarc=temperror",
        ])
        || path.is_none_or(|path| path.domain != author.domain)
    {
        Trust::Unverified
    } else {
        Trust::Genuine
    }
}

/// The first calendar before any attached message: a bounce or a forwarded mail speaks for nobody.
fn calendar_part(structure: &Structure) -> Option<&Part> {
    let mut parts = structure
        .parts
        .iter()
        .take_while(|part| part.kind != mime::Kind::Message);
    parts.find(|part| part.content_type.is("text", "calendar") && part.body_bytes() <= PART_BYTES_MAX)
}

/// The size of a header or calendar part.
const PART_BYTES_MAX: u64 = 1 << 20;
