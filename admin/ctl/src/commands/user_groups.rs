//! `everpost user-group` and `everpost account bookers`.

use admin_api::access::SendAsChange;
use admin_api::endpoints;
use admin_api::rights::AccountRights;
use admin_api::user_groups::{
    self as api, NewUserGroup, RestoredUserGroup, UserGroupChange, UserGroupRestore, UserGroupSearch, UserGroupSource,
};
use admin_api::values::{clean_address, format_time};
use admin_client::output::{self, count, visible};
use admin_client::{Exit, Failure};

use super::Session;
use crate::cli::{Bookers, Consent, UserGroup};

impl Session {
    pub(super) async fn user_group(&self, command: UserGroup) -> Result<(), Failure> {
        match command {
            UserGroup::Add { name, members } => {
                let done = format!("user group {} added", visible(&clean_address(&name)));
                self.change(endpoints::ADD_USER_GROUP, &NewUserGroup { name, members }, &done)
                    .await
            }
            UserGroup::List { member } => self.list_user_groups(member).await,
            UserGroup::Show { name } => self.show_user_group(&name).await,
            UserGroup::Members { name, add, remove } => {
                let change = UserGroupChange {
                    add,
                    remove,
                    ..UserGroupChange::default()
                };
                let group = self.change_user_group(&name, &change).await?;
                note_unconfirmed(&group);
                self.column("MEMBER", &group.members.unwrap_or_default(), "the group has no members")
            }
            UserGroup::SendAs { name, grant, revoke } => {
                self.user_group_send_as(&name, SendAsChange { grant, revoke }).await
            }
            UserGroup::Rename { name, new_name } => {
                let done = format!("user group renamed to {}", visible(&clean_address(&new_name)));
                let change = UserGroupChange {
                    name: Some(new_name),
                    ..UserGroupChange::default()
                };
                self.change(endpoints::CHANGE_USER_GROUP.at(&name), &change, &done)
                    .await
            }
            UserGroup::Restore { name, id, consent } => self.restore_user_group(&name, id, consent).await,
            UserGroup::Remove { name, consent } => self.remove_user_group(&name, consent).await,
        }
    }

    pub(super) async fn bookers(
        &self,
        Bookers {
            address,
            only,
            everyone,
        }: Bookers,
    ) -> Result<(), Failure> {
        if everyone || only.is_some() {
            self.client
                .send(endpoints::SET_BOOKERS.at(&address), &api::Bookers { only })
                .await?;
        }
        let only = self.client.call(endpoints::ACCOUNT.at(&address)).await?.bookers;
        match only {
            _ if self.json => output::json(&api::Bookers { only }),
            Some(only) => self.column("MAY BOOK", &only, "only those who may write its calendar can book it"),
            None => self.column("MAY BOOK", &[], "everyone may book it"),
        }
    }

    async fn list_user_groups(&self, member: Option<String>) -> Result<(), Failure> {
        let search = UserGroupSearch {
            member,
            with_members: true,
        };
        let groups = self.client.send(endpoints::USER_GROUPS, &search).await?;
        if self.json {
            return output::json(&groups);
        }
        let row = |group: api::UserGroup| {
            let members = group.members.unwrap_or_default().len().to_string();
            vec![
                group.name,
                group.source.as_str().to_owned(),
                members,
                group.send_as.join(", "),
            ]
        };
        let rows = Vec::from_iter(groups.into_iter().map(row));
        output::table(&["GROUP", "SOURCE", "MEMBERS", "SEND AS"], &rows, "no user groups");
        Ok(())
    }

    async fn show_user_group(&self, name: &str) -> Result<(), Failure> {
        let group = self.client.call(endpoints::USER_GROUP.at(name)).await?;
        if self.json {
            return output::json(&group);
        }
        let list = |names: &[String]| {
            if names.is_empty() {
                "none".to_owned()
            } else {
                names.join(", ")
            }
        };
        for (label, value) in [
            ("Group:", group.grantee()),
            ("Source:", group.source.as_str().to_owned()),
            ("Members:", list(group.members.as_deref().unwrap_or_default())),
            ("Send as:", list(&group.send_as)),
        ] {
            output::line(&format!("{label:<9}{}", visible(&value)));
        }
        note_unconfirmed(&group);
        Ok(())
    }

    async fn change_user_group(&self, name: &str, change: &UserGroupChange) -> Result<api::UserGroup, Failure> {
        if *change != UserGroupChange::default() {
            self.client.send(endpoints::CHANGE_USER_GROUP.at(name), change).await?;
        }
        self.client.call(endpoints::USER_GROUP.at(name)).await
    }

    async fn user_group_send_as(&self, name: &str, send_as: SendAsChange) -> Result<(), Failure> {
        let change = UserGroupChange {
            send_as,
            ..UserGroupChange::default()
        };
        let group = self.change_user_group(name, &change).await?;
        self.column("MAY ALSO SEND AS", &group.send_as, "the group has no send-as rights")
    }

    async fn remove_user_group(&self, name: &str, consent: Consent) -> Result<(), Failure> {
        let group = self.client.call(endpoints::USER_GROUP.at(name)).await?;
        let members = count(group.members.as_ref().map_or(0, Vec::len) as u64, "member");
        let plan = format!(
            "user group {} will be removed, and its {members} will lose its rights",
            visible(&group.name)
        );
        let rights = match self.client.call(endpoints::USER_GROUP_RIGHTS.at(name)).await {
            // An older node lacks the request, and cannot restore a group either.
            Err(failure) if failure.exit == Exit::NoSuchObject => None,
            rights => Some(rights?),
        };
        if consent.dry_run && self.json {
            return output::json(&serde_json::json!({ "would_remove": group, "plan": plan, "rights": rights }));
        }
        output::note(&plan);
        if let Some(rights) = &rights {
            note_losses(&group, rights);
        }
        if consent.dry_run {
            return Ok(());
        }
        output::confirm(consent.yes, &group.name, "nothing was removed")?;
        let done = format!("user group {} removed", visible(&group.name));
        self.change(endpoints::REMOVE_USER_GROUP.at(&group.name), &(), &done)
            .await
    }

    async fn restore_user_group(&self, name: &str, id: Option<String>, consent: Consent) -> Result<(), Failure> {
        let endpoint = endpoints::PLAN_USER_GROUP_RESTORE.at(name);
        let plan = self.client.send(endpoint, &UserGroupRestore { id }).await?;
        if consent.dry_run && self.json {
            return output::json(&plan);
        }
        for line in describe_restore(&plan) {
            output::note(&visible(&line));
        }
        if consent.dry_run {
            return Ok(());
        }

        output::confirm(consent.yes, &plan.group.name, "nothing was restored")?;
        let request = UserGroupRestore {
            id: Some(plan.group.id),
        };
        let restored = self
            .client
            .send(endpoints::RESTORE_USER_GROUP.at(name), &request)
            .await?;
        match self.json {
            true => output::json(&restored),
            false => self.tell(&format!("user group {} restored", visible(&restored.group.name))),
        }
    }

    fn column(&self, heading: &str, names: &[String], empty: &str) -> Result<(), Failure> {
        if self.json {
            return output::json(names);
        }
        output::table(
            &[heading],
            &Vec::from_iter(names.iter().map(|name| vec![name.clone()])),
            empty,
        );
        Ok(())
    }
}

fn note_losses(group: &api::UserGroup, rights: &AccountRights) {
    for outer in &rights.groups {
        output::note(&visible(&format!("  all that is shared with {outer}")));
    }
    for right in &rights.reaches {
        let name = right.name.as_deref().unwrap_or_default();
        let words = [right.kind.as_str(), &right.owner, name, &right.rights];
        let line = Vec::from_iter(words.into_iter().filter(|word| !word.is_empty())).join(" ");
        output::note(&visible(&format!("  {line}")));
    }
    for error in &rights.errors {
        output::note(&visible(&format!("  perhaps more: {error}")));
    }
    output::note(&visible(&format!(
        "for at least 90 days, `everpost user-group restore {}` brings it back",
        group.name
    )));
}

fn describe_restore(plan: &RestoredUserGroup) -> Vec<String> {
    let group = &plan.group;
    let members = match (group.source, group.members.as_deref().unwrap_or_default()) {
        (UserGroupSource::Ldap, _) => "the members that the next LDAP sync finds".to_owned(),
        (_, []) => "no members".to_owned(),
        (_, members) => format!("the members {}", members.join(", ")),
    };
    let mut lines = vec![format!(
        "user group {}, removed {}, will be restored with {members}",
        group.name,
        format_time(plan.removed)
    )];
    lines.extend(plan.rights.iter().map(|right| format!("  {right}")));
    lines.extend(
        group
            .send_as
            .iter()
            .map(|sender| format!("  the right to send as {sender}")),
    );
    for id in &plan.other_ids {
        lines.push(format!(
            "another removed group had this name too: select it with --id {id}"
        ));
    }
    lines
}

fn note_unconfirmed(group: &api::UserGroup) {
    if !group.unconfirmed.is_empty() {
        output::note(&visible(&format!(
            "these get its mail, but have none of its rights until an owner adds them with `everpost user-group \
             members {} --add`: {}",
            group.name,
            group.unconfirmed.join(", ")
        )));
    }
}
