//! Names the restrictions of other servers that an import does not carry over.

use serde_json::Value;

use super::Entry;
use super::cells::{is_null, yes_or_no};
use super::columns::word;

/// The values of a row's unmapped columns, by their headings as [`word`] gives them.
pub(super) struct Extras(Vec<(String, String)>);

/// The value with which a column restricts.
#[derive(Clone, Copy)]
enum When {
    Yes,
    No,
    /// Any but these.
    Unless(&'static [&'static str]),
}

impl Extras {
    /// mailcow has its switches in one JSON object, `attributes`.
    pub(super) fn new<'a>(cells: impl Iterator<Item = (&'a String, &'a str)>) -> Self {
        let mut extras = Vec::new();
        for (heading, cell) in cells.filter(|(_, cell)| !is_null(cell)) {
            let heading = word(heading.split('[').next().unwrap_or_default());
            match (heading == "attributes").then(|| serde_json::from_str(cell)) {
                Some(Ok(Value::Object(attributes))) => extras.extend(attributes.iter().map(|(key, value)| {
                    (
                        word(key),
                        value.as_str().map_or_else(|| value.to_string(), str::to_owned),
                    )
                })),
                _ => extras.push((heading, cell.to_owned())),
            }
        }
        Self(extras)
    }

    pub(super) fn flag(&self, heading: &str) -> Option<bool> {
        yes_or_no(&self.0.iter().find(|(other, _)| other == heading)?.1)
    }

    /// One note for each restriction.
    pub(super) fn notes(&self, address: &str) -> Vec<Entry> {
        let applies = |headings: &str, when: When| {
            let mut values = self
                .0
                .iter()
                .filter(|(heading, _)| headings.split(' ').any(|it| it == heading));
            values.any(|(_, value)| match when {
                When::Yes => yes_or_no(value) == Some(true),
                When::No => yes_or_no(value) == Some(false),
                When::Unless(neutral) => !neutral.iter().any(|it| value.to_lowercase().starts_with(it)),
            })
        };
        let dropped = RESTRICTIONS
            .iter()
            .filter(|(headings, when, _)| applies(headings, *when));
        let note = |what: &str| Entry::Note(format!("a restriction is not imported: {address} {what}"));
        dropped.map(|(_, _, what)| note(what)).collect()
    }
}

/// The headings of mailcow, Mailu, iRedMail, PostfixAdmin, Exchange and Google Workspace.
const RESTRICTIONS: &[(&str, When, &str)] = &[
    (
        "internal requiresenderauthenticationenabled",
        When::Yes,
        "takes no mail from outside",
    ),
    (
        "accesspolicy acceptmessagesonlyfrom acceptmessagesonlyfromsendersormembers",
        When::Unless(&["public", "{}", "system."]),
        "takes mail only from some senders",
    ),
    ("enabledeliver", When::No, "receives no mail"),
    (
        "smtpaccess enablesmtp smtpactive",
        When::No,
        "may not send; see `everpost account restrict --no-send`",
    ),
    ("imapaccess enableimap imapenabled", When::No, "may not use IMAP"),
    (
        "pop3access enablepop enablepop3 popenabled",
        When::No,
        "may not use POP3",
    ),
    ("sieveaccess enablemanagesieve", When::No, "may not edit Sieve scripts"),
    ("sogoaccess enablesogo owaenabled", When::No, "may not use the webmail"),
    ("davaccess", When::No, "may not use CalDAV and CardDAV"),
    ("tlsenforcein tlsenforceout", When::Yes, "exchanges mail only over TLS"),
    ("allownets", When::Unless(&[]), "logs in only from some networks"),
    (
        "forcetfa 2svenforced",
        When::Yes,
        "needs a second factor; see `everpost login-policy`",
    ),
    (
        "hiddenfromaddresslistsenabled",
        When::Yes,
        "is hidden from the address book",
    ),
    (
        "expired accountexpirationdate",
        When::Unless(&["9999", "0", "no", "false"]),
        "has an end date",
    ),
];
