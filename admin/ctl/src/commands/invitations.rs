//! `everpost account invite` and `everpost account expire-password`

use std::time::Duration;

use admin_api::endpoints;
use admin_api::invitations::{Invitation, NewInvitation};
use admin_api::values::{clean_address, format_time};
use admin_client::{Exit, Failure, output};

use super::Session;

impl Session {
    pub(super) async fn invite(
        &self,
        addresses: &[String],
        valid_for: Option<Duration>,
        send_to: Option<String>,
    ) -> Result<(), Failure> {
        if send_to.is_some() && addresses.len() > 1 {
            let text = "--send-to takes the link of one account: invite each with its own command";
            return Err(Failure::new(Exit::Usage, text));
        }
        let request = NewInvitation {
            valid_seconds: valid_for.map(|time| time.as_secs()),
            send_to,
        };
        // A misspelt address must not cost the others their present links.
        for address in addresses {
            self.client.call(endpoints::ACCESS.at(&clean_address(address))).await?;
        }
        let mut links = Vec::new();
        for address in addresses {
            let endpoint = endpoints::INVITE_ACCOUNT.at(&clean_address(address));
            links.push(self.client.send(endpoint, &request).await?);
        }
        if self.json {
            return output::json(&links);
        }
        print(&links);
        Ok(())
    }

    pub(super) async fn expire_password(&self, address: &str) -> Result<(), Failure> {
        let address = clean_address(address);
        let done =
            format!("{address} must choose a new password on the web; until then, mail clients cannot use the old one");
        self.change(endpoints::EXPIRE_PASSWORD.at(&address), &(), &done).await
    }
}

pub(super) fn print(links: &[Invitation]) {
    let row = |link: &Invitation| {
        let sent_to = link.sent_to.as_deref().unwrap_or("-").to_owned();
        vec![link.address.clone(), link.url.clone(), sent_to]
    };
    let rows: Vec<_> = links.iter().map(row).collect();
    output::table(&["ADDRESS", "INVITATION", "MAILED TO"], &rows, "");
    if let Some(link) = links.first() {
        let until = format_time(link.expires);
        output::note(&format!(
            "Each user chooses a password with their link. It works once, until {until}, and is not shown again."
        ));
    }
}
