//! Simple filter rules, which are stored as one Sieve script of the account.

pub(crate) mod script;

use admin_api::endpoints;
use admin_api::objects::ObjectKind;
use admin_api::sieve::{ScriptState, SieveChange, SieveChoice, SieveScope};
use admin_api::values::clean_address;
use axum::Router;
use axum::routing::{get, post};
use core_types::{Address, MailboxName};
use ui::{Button, Card, Cx, Error, Field, Form, Page, Reply, Table, Tone, row};

use self::script::{Action, Part, Rule, Rules};

const PATH: &str = "/account/rules";
const SCRIPT: &str = "self-service";
/// The rules of an account, all on one page.
const RULES_MAX: usize = 100;
/// The length of a rule's text.
const TEXT_CHARS_MAX: usize = 200;
const PARTS: [(&str, Part); 4] = [
    ("from", Part::From),
    ("to", Part::To),
    ("subject", Part::Subject),
    ("list", Part::List),
];

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/rules", get(show).post(add))
        .route("/rules/remove", post(remove))
        .route("/rules/up", post(move_up))
        .route("/rules/activate", post(activate))
}

/// The account's rules and its active script.
struct Stored {
    scope: SieveScope,
    /// `None` if the user has edited the script.
    rules: Option<Rules>,
    active: Option<String>,
}

impl Stored {
    async fn load(cx: &Cx) -> Result<Self, Error> {
        let scope = SieveScope {
            domain: None,
            account: Some(crate::address(cx)?),
        };
        let scripts = cx.send(endpoints::SIEVE_SCRIPTS, &scope).await?;
        let mut rules = Some(Rules::default());
        if scripts.iter().any(|script| script.name == SCRIPT) {
            let choice = SieveChoice {
                scope: scope.clone(),
                name: SCRIPT.to_owned(),
            };
            rules = Rules::parse(&cx.send(endpoints::SIEVE_SCRIPT, &choice).await?.source);
        }
        let active = scripts
            .into_iter()
            .find(|script| script.state == ScriptState::Active)
            .map(|script| script.name);
        Ok(Self { scope, rules, active })
    }

    fn editable(&mut self, cx: &Cx) -> Result<&mut Rules, Error> {
        self.rules
            .as_mut()
            .ok_or_else(|| Error::new(cx.tf("my_rules.edited", &[("name", SCRIPT)])))
    }

    /// Activates the rules only if no script is active.
    async fn save(mut self, cx: &Cx) -> Reply {
        let change = SieveChange {
            source: Some(self.editable(cx)?.compile()),
            state: self.active.is_none().then_some(ScriptState::Active),
            scope: self.scope,
            name: SCRIPT.to_owned(),
        };
        cx.versioned()?.send(endpoints::CHANGE_SIEVE_SCRIPT, &change).await?;
        cx.done(PATH, "common.saved")
    }
}

async fn show(cx: Cx) -> Reply {
    let address = crate::address(&cx)?;
    let version = cx.api()?.version(ObjectKind::Sieve, &address).await?;
    let stored = Stored::load(&cx).await?;
    let contents = cx.call(endpoints::ACCOUNT_CONTENTS.at(&address)).await?;
    let page = Page::new(&cx, cx.t("my_rules.title")).intro(cx.t("my_rules.intro"));
    let Some(Rules { rules, include }) = stored.rules else {
        return page
            .with(ui::notice(Tone::Warning, cx.tf("my_rules.edited", &[("name", SCRIPT)])))
            .reply();
    };
    let button = |action: &str, label: String| Button::new(&cx, format!("{PATH}/{action}"), label).version(&version);
    let inactive =
        |text: String, label: String| ui::notice(Tone::Warning, row![ui::paragraph(text), button("activate", label)]);
    let notice = match stored.active.as_deref() {
        Some(SCRIPT) => include.map(|name| ui::notice(Tone::Info, cx.tf("my_rules.included", &[("name", &name)]))),
        Some(name) => Some(inactive(
            cx.tf("my_rules.other_active", &[("name", name)]),
            cx.t("my_rules.use_both"),
        )),
        None => (!rules.is_empty()).then(|| inactive(cx.t("my_rules.inactive"), cx.t("my_vacation.turn_on"))),
    };
    let mut table = Table::new(
        &cx,
        &[cx.t("my_rules.if"), cx.t("my_rules.then"), cx.t("common.actions")],
    )
    .empty(cx.t("my_rules.none"));
    for (index, rule) in rules.iter().enumerate() {
        let up = button("up", cx.t("my_rules.up"))
            .hidden("index", index.to_string())
            .when(index > 0);
        let remove = button("remove", cx.t("common.remove")).hidden("index", index.to_string());
        let condition = row![part_label(&cx, rule.part), " ", ui::strong(&rule.text)];
        table.push(row![
            condition,
            action_label(&cx, &rule.action),
            ui::inline(row![remove, up])
        ]);
    }
    let form = form(
        &cx,
        contents.mailboxes.into_iter().map(|mailbox| mailbox.name).collect(),
    )
    .version(&version);
    page.with(notice)
        .with(Card::plain().with(table))
        .with(Card::new(cx.t("my_rules.add")).with(form))
        .reply()
}

fn form(cx: &Cx, folders: Vec<String>) -> Form {
    let mut part = Field::select("part", cx.t("my_rules.if"));
    for (value, choice) in PARTS {
        part = part.option(value, part_label(cx, choice));
    }
    let mut then = Field::select("then", cx.t("my_rules.then")).option("move", cx.t("my_rules.move_new"));
    for folder in folders {
        then = then.option(format!("move:{folder}"), action_label(cx, &Action::Move(folder)));
    }
    let then = then
        .option("read", action_label(cx, &Action::Read))
        .option("flag", action_label(cx, &Action::Flag))
        .option("forward", cx.t("my_rules.forward_new"));
    Form::new(cx, PATH, cx.t("common.add"))
        .field(part)
        .field(Field::text("text", cx.t("my_rules.text")).required())
        .field(then)
        .field(Field::text("target", cx.t("my_rules.target")).hint(cx.t("my_rules.target_hint")))
}

async fn add(cx: Cx) -> Reply {
    let rule = read_rule(&cx)?;
    let mut stored = Stored::load(&cx).await?;
    let rules = &mut stored.editable(&cx)?.rules;
    if rules.len() >= RULES_MAX {
        return Err(Error::new(
            cx.tf("my_rules.too_many", &[("count", &RULES_MAX.to_string())]),
        ));
    }
    rules.push(rule);
    stored.save(&cx).await
}

async fn remove(cx: Cx) -> Reply {
    let mut stored = Stored::load(&cx).await?;
    let rules = &mut stored.editable(&cx)?.rules;
    let index = chosen(&cx, rules)?;
    rules.remove(index);
    stored.save(&cx).await
}

async fn move_up(cx: Cx) -> Reply {
    let mut stored = Stored::load(&cx).await?;
    let rules = &mut stored.editable(&cx)?.rules;
    let index = chosen(&cx, rules)?;
    rules.swap(index, index.saturating_sub(1));
    stored.save(&cx).await
}

/// Makes the rules the active script. The one that was active runs after them.
async fn activate(cx: Cx) -> Reply {
    let mut stored = Stored::load(&cx).await?;
    if let Some(own) = stored.active.take().filter(|name| name != SCRIPT) {
        stored.editable(&cx)?.include = Some(own);
    }
    stored.save(&cx).await
}

fn chosen(cx: &Cx, rules: &[Rule]) -> Result<usize, Error> {
    let index = cx
        .value("index")
        .parse::<usize>()
        .ok()
        .filter(|index| *index < rules.len());
    index.ok_or_else(|| Error::new(cx.t("my_rules.gone")))
}

fn read_rule(cx: &Cx) -> Result<Rule, Error> {
    let unknown = |name: &str| Error::field(name, cx.t("common.bad_request"));
    let (_, part) = PARTS
        .into_iter()
        .find(|(value, _)| *value == cx.value("part"))
        .ok_or_else(|| unknown("part"))?;
    let text = cx.required("text")?.replace(char::is_control, " ");
    if text.chars().count() > TEXT_CHARS_MAX {
        return Err(Error::field(
            "text",
            cx.tf("my_rules.too_long", &[("count", &TEXT_CHARS_MAX.to_string())]),
        ));
    }
    let folder = |name: &str| match MailboxName::parse(name) {
        Ok(_) => Ok(Action::Move(name.to_owned())),
        Err(_) => Err(Error::field("target", cx.t("my_rules.bad_folder"))),
    };
    let action = match cx.raw("then") {
        "read" => Action::Read,
        "flag" => Action::Flag,
        "forward" => match Address::parse(&clean_address(cx.value("target"))) {
            Ok(address) => Action::Forward(address.to_string()),
            Err(_) => return Err(Error::field("target", cx.t("my_rules.bad_address"))),
        },
        "move" => folder(&cx.required("target")?)?,
        other => folder(other.strip_prefix("move:").ok_or_else(|| unknown("then"))?)?,
    };
    Ok(Rule { part, text, action })
}

fn part_label(cx: &Cx, part: Part) -> String {
    match part {
        Part::From => cx.t("my_rules.from"),
        Part::To => cx.t("my_rules.to"),
        Part::Subject => cx.t("my_rules.subject"),
        Part::List => cx.t("my_rules.list"),
    }
}

fn action_label(cx: &Cx, action: &Action) -> String {
    match action {
        Action::Move(folder) => cx.tf("my_rules.move", &[("folder", folder)]),
        Action::Forward(address) => cx.tf("my_rules.forward", &[("address", address)]),
        Action::Read => cx.t("my_rules.read"),
        Action::Flag => cx.t("my_rules.flag"),
    }
}
