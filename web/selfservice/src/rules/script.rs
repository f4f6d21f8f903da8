//! Filter rules as a Sieve script (RFC 5228).
//!
//! The script's first line holds the rules as JSON. A script is only read back if those rules compile to exactly its
//! text, so that an edit by its user is never overwritten. The output for existing rules must therefore never change.

use serde::{Deserialize, Serialize};

const MARKER: &str = "# everpost-rules-1 ";

/// The filter rules of an account.
#[derive(Default, Serialize, Deserialize)]
pub struct Rules {
    pub(super) rules: Vec<Rule>,
    /// The user's own script, which runs after the rules.
    pub(super) include: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Rule {
    pub(super) part: Part,
    pub(super) text: String,
    pub(super) action: Action,
}

/// Where a rule looks for its text.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Part {
    From,
    To,
    Subject,
    List,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Action {
    Move(String),
    Forward(String),
    Read,
    Flag,
}

impl Rules {
    pub(super) fn parse(source: &str) -> Option<Self> {
        let rules: Self = serde_json::from_str(source.lines().next()?.strip_prefix(MARKER)?).ok()?;
        let is_unchanged = rules.compile().lines().eq(source.lines());
        is_unchanged.then_some(rules)
    }

    pub(super) fn compile(&self) -> String {
        let mut lines = vec![
            format!("{MARKER}{}", serde_json::to_string(self).unwrap_or_default()),
            r#"require ["copy", "fileinto", "imap4flags", "include", "mailbox", "spamtest"];"#.to_owned(),
            r#"require "comparator-i;unicode-casemap";"#.to_owned(),
            // A fileinto would take spam out of Junk.
            r#"if not spamtest "10" {"#.to_owned(),
        ];
        lines.extend(self.rules.iter().map(Rule::compile));
        lines.push("}".to_owned());
        lines.extend(
            self.include
                .iter()
                .map(|name| format!("include :personal :once :optional {};", quoted(name))),
        );
        lines.join("\r\n") + "\r\n"
    }
}

impl Rule {
    fn compile(&self) -> String {
        let fields = match self.part {
            Part::From => r#""from""#,
            Part::To => r#"["to", "cc"]"#,
            Part::Subject => r#""subject""#,
            Part::List => r#""list-id""#,
        };
        let action = match &self.action {
            Action::Move(folder) => format!("fileinto :create {}; stop;", quoted(folder)),
            Action::Forward(address) => format!("redirect :copy {};", quoted(address)),
            Action::Read => r#"addflag "\\Seen";"#.to_owned(),
            Action::Flag => r#"addflag "\\Flagged";"#.to_owned(),
        };
        format!(
            "    if header :comparator \"i;unicode-casemap\" :contains {fields} {} {{ {action} }}",
            quoted(&self.text)
        )
    }
}

/// RFC 5228 2.4.2.
fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}
