//! `everpost key list` and `everpost key rotate`.

use admin_api::values::format_time;
use admin_api::{KeyKind, KeyRotation, KeyStatus, endpoints};
use admin_client::{Failure, output};

use super::Session;
use crate::cli::RotateKeys;

impl Session {
    pub(super) async fn list_keys(&self, kinds: &[KeyKind]) -> Result<(), Failure> {
        let mut keys = self.client.call(endpoints::KEYS).await?;
        keys.retain(|key| kinds.contains(&key.kind));
        if self.json {
            return output::json(&keys);
        }
        let rows = Vec::from_iter(keys.into_iter().map(row));
        output::table(&["KIND", "NAME", "ID", "SINCE", "STATE", "NEXT STEP"], &rows, "no keys");
        Ok(())
    }

    pub(super) async fn rotate_keys(&self, options: RotateKeys) -> Result<(), Failure> {
        let mut kinds = Vec::from_iter(options.kind);
        if options.all {
            let keys = self.client.call(endpoints::KEYS).await?;
            kinds.extend(
                KeyKind::ALL
                    .into_iter()
                    .filter(|kind| keys.iter().any(|key| key.kind == *kind)),
            );
        }
        let plan = kinds
            .iter()
            .map(|kind| format!("{kind}: {}", effect(*kind, options.revoke)));
        let plan = Vec::from_iter(plan);
        if options.consent.dry_run && self.json {
            return output::json(&serde_json::json!({ "plan": plan.join("\n") }));
        }
        plan.iter().for_each(|line| output::note(line));
        if options.consent.dry_run {
            return Ok(());
        }
        output::confirm(options.consent.yes, "rotate", "no key was replaced")?;
        // The session key is replaced with the authority.
        let is_requested = |kind: &KeyKind| !options.all || !matches!(kind, KeyKind::Session | KeyKind::Backup);
        let mut failures = Vec::new();
        for kind in kinds.iter().copied().filter(is_requested) {
            let (domain, revoke) = (options.domain.clone(), options.revoke);
            match self
                .client
                .send(endpoints::ROTATE_KEYS, &KeyRotation { kind, domain, revoke })
                .await
            {
                Ok(()) => {}
                Err(failure) if !options.all || kind == KeyKind::Node => return Err(failure),
                // An ACME server that is down, for one, is no reason to keep the other keys.
                Err(failure) => failures.push((failure.exit, format!("{kind}: {failure}"))),
            }
        }
        if let Some(&(exit, _)) = failures.first() {
            let reasons = Vec::from_iter(failures.into_iter().map(|(_, reason)| reason)).join("; ");
            return Err(Failure::new(
                exit,
                format!("these kinds failed, and the others were rotated: {reasons}"),
            ));
        }
        self.list_keys(&kinds).await
    }
}

fn effect(kind: KeyKind, revoke: bool) -> &'static str {
    match kind {
        KeyKind::Node => "every node gets a new key; older images of its disk can no longer connect",
        KeyKind::Authority => "unused join tokens become invalid, and all web sessions end",
        KeyKind::Session => "all web sessions end",
        KeyKind::Links => "every calendar feed gets a new link; the old links and all IMAP URLAUTH URLs stop working",
        KeyKind::Dnssec => "a rollover begins; `everpost key list` shows the DS record to publish",
        KeyKind::Srs if revoke => "bounces of mail that was forwarded until now will be refused",
        KeyKind::Srs => "forwarded mail gets new return addresses; the old ones work until they expire",
        KeyKind::Dkim => "new keys will sign once DNS has their records",
        KeyKind::IdToken if revoke => "logins to an application fail until it has fetched the new keys",
        KeyKind::IdToken => "the next key will sign ID tokens; the present one stays published",
        KeyKind::Acme => "the ACME account and its certificates get new keys",
        KeyKind::Backup => "not replaced by this command: run `everpost backup rotate-key` for each target",
    }
}

fn row(key: KeyStatus) -> Vec<String> {
    let cells = [
        key.kind.to_string(),
        key.name,
        key.id,
        key.since.map(format_time).unwrap_or_default(),
        if key.rotating { "rotating" } else { "active" }.to_owned(),
        key.next_step.unwrap_or_default(),
    ];
    cells
        .map(|cell| if cell.is_empty() { "-".to_owned() } else { cell })
        .into()
}
