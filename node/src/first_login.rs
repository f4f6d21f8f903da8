//! The one-time link to the console that `quickstart` and `setup` print.

use admin_api::administrators::NewAdministrator;
use admin_api::{Role, endpoints};
use admin_client::{Client, Failure, output};

/// A link for the cluster's first administrator; `None` if the console is in use already. Mail works without it, so a
/// failure is only a note.
pub(crate) async fn link(client: &Client, name: &str) -> Option<String> {
    invite(client, name).await.unwrap_or_else(|failure| {
        output::note(&format!(
            "no link to the console: {failure}; `everpost admin add NAME` prints one"
        ));
        None
    })
}

async fn invite(client: &Client, name: &str) -> Result<Option<String>, Failure> {
    let administrators = client.call(endpoints::ADMINISTRATORS).await?;
    // A reset would revoke them.
    let has_tokens = !client.call(endpoints::TOKENS).await?.is_empty();
    let link = match administrators.as_slice() {
        [] => {
            let owner = NewAdministrator {
                name: name.to_owned(),
                role: Role::Owner,
                tenant: None,
            };
            client.send(endpoints::ADD_ADMINISTRATOR, &owner).await?
        }
        [only] if only.name.eq_ignore_ascii_case(name) && only.state == "invited" && !has_tokens => {
            client.call(endpoints::RESET_ADMINISTRATOR.at(&only.name)).await?
        }
        _ => return Ok(None),
    };
    Ok(link.url)
}
