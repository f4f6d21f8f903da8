//! `everpost sender`: the allow and block lists, and the switches of the other sender checks.

use admin_api::endpoints;
use admin_api::senders::{self as api, SenderChange, Senders, Switch};

use super::Session;
use crate::cli::{Sender, SenderScope, SenderSwitch};
use crate::{Failure, output};

impl Session {
    pub(super) async fn sender(&self, command: Sender) -> Result<(), Failure> {
        let mut change = SenderChange::default();
        let (scope, verb) = match command {
            Sender::List(scope) => return self.list_senders(scope.into()).await,
            Sender::Allow(entries) => {
                change.allow = entries.senders;
                (entries.scope, "allowed")
            }
            Sender::Block(entries) => {
                change.block = entries.senders;
                (entries.scope, "blocked")
            }
            Sender::Remove(entries) => {
                change.remove = entries.senders;
                (entries.scope, "removed")
            }
            Sender::Set {
                scope,
                greylist,
                dns_lists,
            } => {
                (change.greylist, change.dns_lists) = (greylist.map(Into::into), dns_lists.map(Into::into));
                (scope, "")
            }
        };
        change.scope = scope.into();
        let changed = self.client.send(endpoints::CHANGE_SENDERS, &change).await?;
        if self.json {
            return output::json(&changed);
        }
        let owner = owner(&change.scope);
        for entry in &changed.entries {
            output::line(&output::visible(&format!("{} is {verb} for {owner}", entry.sender)));
        }
        if changed.entries.is_empty() {
            output::line(&switches(&changed));
        }
        Ok(())
    }

    async fn list_senders(&self, scope: api::SenderScope) -> Result<(), Failure> {
        let senders = self.client.send(endpoints::SENDERS, &scope).await?;
        if self.json {
            return output::json(&senders);
        }
        let row = |entry: &api::SenderEntry| vec![entry.sender.clone(), entry.action.to_string()];
        let rows: Vec<_> = senders.entries.iter().map(row).collect();
        let empty = output::visible(&format!("no entries for {}", owner(&scope)));
        output::table(&["SENDER", "ACTION"], &rows, &empty);
        if senders.greylist.is_some() || senders.dns_lists.is_some() {
            output::line(&format!("\n{}", switches(&senders)));
        }
        Ok(())
    }
}

fn owner(scope: &api::SenderScope) -> &str {
    let name = scope.account.as_deref().or(scope.domain.as_deref());
    name.unwrap_or("the cluster")
}

fn switches(senders: &Senders) -> String {
    let word = |switch| match switch {
        Some(true) => "on",
        Some(false) => "off",
        None => "default",
    };
    let (greylist, dns_lists) = (word(senders.greylist), word(senders.dns_lists));
    format!("greylisting: {greylist}\nDNS lists: {dns_lists}")
}

impl From<SenderScope> for api::SenderScope {
    fn from(SenderScope { domain, account }: SenderScope) -> Self {
        Self { domain, account }
    }
}

impl From<SenderSwitch> for Switch {
    fn from(switch: SenderSwitch) -> Self {
        match switch {
            SenderSwitch::On => Self::On,
            SenderSwitch::Off => Self::Off,
            SenderSwitch::Default => Self::Default,
        }
    }
}
