//! The users' goals, each by itself. Receiving and sending work only if the go-live check has also proved them, because
//! a node's own probes do not cross the Internet.

use admin_api::go_live::{Cause, GoLive, Step, StepName, StepState};
use admin_api::status::{Goal, GoalState, Verdict};
use admin_api::{HealthCode, Status};
use ui::{Card, Cx, Html, Tone, row};

use crate::setup::go_live;

/// How one goal stands; the worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    Fails,
    Delayed,
    Untested,
    Unknown,
    Works,
}

/// One goal.
pub(super) struct Flow {
    /// Its title in the table `flow`.
    name: &'static str,
    pub(super) state: State,
    text: String,
    /// When the go-live check found it.
    time: Option<u64>,
    is_about_queue: bool,
}

/// Health codes, each with its effect and its text in the table `flow`. The first match counts.
type Signs = [(HealthCode, State, &'static str)];

pub(super) fn receiving(cx: &Cx, status: &Status, checked: Option<&GoLive>) -> Flow {
    let steps = [StepName::Inbound, StepName::Dns];
    let flow = worst(
        cx,
        "receiving",
        status,
        RECEIVING,
        of_check(cx, "receiving", checked, &steps),
    );
    match status.verdict() {
        Verdict::ReadOnly | Verdict::Unavailable => Flow::new("receiving", State::Fails, cx.t("flow.not_stored")),
        _ => flow.with_goal(cx, status, Goal::Receive),
    }
}

pub(super) fn sending(cx: &Cx, status: &Status, checked: Option<&GoLive>) -> Flow {
    let steps = [StepName::Outbound, StepName::ReverseDns, StepName::Dns];
    let flow = worst(cx, "sending", status, SENDING, of_check(cx, "sending", checked, &steps));
    let flow = flow.with_goal(cx, status, Goal::Send);
    match status.queue_status.undelivered {
        count @ 1.. if flow.state > State::Fails => Flow {
            is_about_queue: true,
            ..Flow::new(
                "sending",
                State::Delayed,
                cx.tf("flow.undelivered", &[("count", &count.to_string())]),
            )
        },
        _ => flow,
    }
}

/// The cards of the goals that the go-live check says nothing about.
pub(super) fn other_goals(cx: &Cx, status: &Status) -> Vec<Html> {
    let mut cards = Vec::new();
    for goal in [Goal::Read, Goal::Copies, Goal::Restore] {
        let name = goal.name();
        let met = Flow::new(name, State::Works, cx.t(&format!("flow.{name}_ok")));
        cards.push(met.with_goal(cx, status, goal).card(cx, None));
    }
    cards
}

impl Flow {
    const fn new(name: &'static str, state: State, text: String) -> Self {
        Self {
            name,
            state,
            text,
            time: None,
            is_about_queue: false,
        }
    }

    /// Makes it no better than its goal's measured state.
    fn with_goal(self, cx: &Cx, status: &Status, goal: Goal) -> Self {
        let (state, text) = match status.goals.unwrap_or_default().get(goal) {
            GoalState::Ok => return self,
            GoalState::Failing => (State::Fails, cx.t(&format!("flow.{}_failing", goal.name()))),
            GoalState::Unknown => (State::Unknown, cx.t("flow.no_evidence")),
        };
        if self.state <= state {
            return self;
        }

        Self {
            state,
            text,
            time: None,
            ..self
        }
    }

    pub(super) fn card(&self, cx: &Cx, domain: Option<&str>) -> Html {
        let (tone, state) = match self.state {
            State::Fails => (Tone::Bad, "flow.fails"),
            State::Delayed => (Tone::Warning, "flow.delayed"),
            State::Untested => (Tone::Neutral, "go_live_state.untested"),
            State::Unknown => (Tone::Neutral, "common.unknown"),
            State::Works => (Tone::Good, "flow.works"),
        };
        let links = row![
            self.is_about_queue.then(|| ui::link("/queue", cx.t("nav.queue"))),
            domain.map(|domain| ui::link(go_live::url(domain), cx.t("go_live.title"))),
        ];
        let text = row![&self.text, " ", self.time.map(|time| ui::muted(ui::time(time)))];
        Card::new(cx.t(&format!("flow.{}", self.name)))
            .action(ui::badge(tone, cx.t(state)))
            .with(ui::paragraph(text))
            .with(ui::inline(links))
            .into()
    }
}

/// What the last go-live check found. The first of `steps` is the proof, and any of them can fail.
fn of_check(cx: &Cx, name: &'static str, checked: Option<&GoLive>, steps: &[StepName]) -> Flow {
    let found = || steps.iter().filter_map(|name| checked?.step(*name));
    // The status has the present state of the queue.
    let stops_mail = |step: &Step| !step.is(Cause::QueueStuck) && !step.is(Cause::OfficeOffline);
    let mut failed = found().filter(|step| step.state == StepState::Failed && stops_mail(step));
    let is_about_spf = |step: &Step| step.is(Cause::SpfOmitsRelay) || step.is(Cause::SpfRelayUnknown);
    let failed = failed.find(|step| steps.contains(&StepName::Outbound) || !is_about_spf(step));
    let (state, step, time) = match (failed, found().next()) {
        (Some(step), _) => (State::Fails, step, checked.and_then(|checked| checked.checked)),
        (None, Some(step)) if step.state == StepState::Ok => (State::Works, step, step.time),
        (None, None) if checked.is_some_and(|checked| checked.checked.is_some()) => {
            return Flow::new(name, State::Untested, cx.t("flow.outdated"));
        }
        _ => return Flow::new(name, State::Untested, cx.t(&format!("flow.{name}_untested"))),
    };
    Flow {
        time,
        ..Flow::new(name, state, go_live::cause(cx, step))
    }
}

fn worst(cx: &Cx, name: &'static str, status: &Status, signs: &Signs, checked: Flow) -> Flow {
    match signs.iter().find(|(code, ..)| status.severity(*code).is_some()) {
        Some((_, state, text)) if *state <= checked.state => Flow {
            is_about_queue: matches!(*text, "stuck" | "relay" | "late"),
            ..Flow::new(name, *state, cx.t(&format!("flow.{text}")))
        },
        _ => checked,
    }
}

const RECEIVING: &Signs = &[
    (HealthCode::InternetDown, State::Fails, "offline"),
    (HealthCode::InboundImpossible, State::Fails, "unreachable"),
    (HealthCode::InboundClosed, State::Delayed, "way_closed"),
    (HealthCode::EdgeDown, State::Delayed, "way_closed"),
    (HealthCode::DnsRecordsWrong, State::Delayed, "records"),
    (HealthCode::MailWaitsHere, State::Delayed, "late"),
    (HealthCode::MailSpooled, State::Delayed, "late"),
];
const SENDING: &Signs = &[
    (HealthCode::InternetDown, State::Fails, "offline"),
    (HealthCode::SendNoGoodUplink, State::Fails, "no_uplink"),
    (HealthCode::RouteUnusable, State::Fails, "relay"),
    (HealthCode::MailStuck, State::Fails, "stuck"),
    (HealthCode::MailWaits, State::Fails, "stuck"),
    (HealthCode::UplinkAddressRefused, State::Delayed, "refused"),
    (HealthCode::TlsPolicyHoldsMail, State::Delayed, "late"),
    (HealthCode::DnsRecordsWrong, State::Delayed, "records"),
];
