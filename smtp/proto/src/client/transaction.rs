//! One transaction with another server: MAIL, its RCPTs, the message by BDAT where CHUNKING is offered and by DATA elsewhere.
//!
//! Invariant: a recipient is accepted by a 2xx reply to its RCPT *and* to the end of data. Until the end of data leaves, what was
//! accepted is [`Verdict::Unsettled`]; from then on [`Verdict::Unknown`], until the reply comes.
//!
//! BDAT carries the message as one chunk: its size is known, and a server may take it only when its last octet has come, as with
//! the final dot.

use std::collections::VecDeque;

use super::command::{Envelope, Obstacle};
use super::extensions::Extensions;
use super::line_ends::LineEnds;
use super::machine::{Action, End, Phase, Stage, Verdict, out_of_step, send};
use crate::dot::Stuffer;
use crate::reply::{Enhanced, Reply};

#[derive(Debug)]
pub(super) struct Transaction {
    size: u64,
    verdicts: Vec<Verdict>,
    /// Whose RCPT was accepted.
    accepted: Vec<usize>,
    /// Commands that wait to be sent, and what they are.
    commands: VecDeque<(Step, String)>,
    /// Sent, without a reply yet.
    awaited: VecDeque<Step>,
    content: Content,
    line_ends: LineEnds,
    /// Why the connection ends with the transaction.
    end: Option<End>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Rset,
    Mail,
    Rcpt(usize),
    Data,
}

/// How far the message itself is.
#[derive(Debug)]
enum Content {
    /// Not asked for.
    None,
    /// The server said 354.
    Invited,
    /// Its octets leave, stuffed.
    Dots(Stuffer),
    /// Its octets leave as they are. Whether the command has left.
    Chunk(bool),
    /// It has left as a whole.
    Sent,
    /// Nothing but a dot was sent, since there was a 354 and nobody to send to.
    Nothing,
    /// All is said.
    Over,
}

/// How a transaction goes on.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// With replies or octets to come.
    Open,
    /// Not at all.
    Finished,
    /// Not at all, and neither does the connection.
    Ended(End),
}

impl Transaction {
    pub(super) fn new(envelope: &Envelope, offered: &Extensions, needs_reset: bool) -> Self {
        let obstacle = envelope.obstacle(offered);
        let verdict = |obstacle: Option<Obstacle>| obstacle.map_or(Verdict::Unsettled, Verdict::Unfit);
        let verdicts: Vec<Verdict> = envelope
            .recipients
            .iter()
            .map(|recipient| verdict(obstacle.or_else(|| recipient.obstacle(offered))))
            .collect();
        let fits = |index: &usize| verdicts.get(*index) == Some(&Verdict::Unsettled);
        let asked: Vec<_> = envelope
            .recipients
            .iter()
            .enumerate()
            .filter(|(index, _)| fits(index))
            .collect();
        let mut commands = VecDeque::new();
        if !asked.is_empty() {
            if needs_reset {
                commands.push_back((Step::Rset, "RSET\r\n".to_owned()));
            }
            let needs_utf8 = asked.iter().any(|(_, recipient)| !recipient.address.is_ascii());
            commands.push_back((Step::Mail, envelope.mail_line(offered, needs_utf8)));
            for (index, recipient) in asked {
                commands.push_back((Step::Rcpt(index), recipient.rcpt_line(offered)));
            }
            if !offered.chunking {
                commands.push_back((Step::Data, "DATA\r\n".to_owned()));
            }
        }
        Self {
            size: envelope.size,
            verdicts,
            accepted: Vec::new(),
            commands,
            awaited: VecDeque::new(),
            content: Content::None,
            line_ends: LineEnds::default(),
            end: None,
        }
    }

    pub(super) fn phase(&self) -> Phase {
        match self.content {
            Content::None | Content::Invited | Content::Over if self.awaited.front() == Some(&Step::Data) => {
                Phase::Data
            }
            Content::None | Content::Invited | Content::Over => Phase::Reply,
            Content::Dots(_) | Content::Chunk(_) => Phase::Caller,
            Content::Sent | Content::Nothing => Phase::EndOfData,
        }
    }

    /// Sends what may be sent now, and says what comes next.
    pub(super) fn go_on(&mut self, offered: &Extensions, out: &mut Vec<Action>) -> Progress {
        if let Some(end) = self.end.take() {
            return Progress::Ended(end);
        }
        let mut octets = String::new();
        while offered.pipelining || self.awaited.is_empty() {
            let Some((step, command)) = self.commands.pop_front() else {
                break;
            };
            if step == Step::Data && self.awaited.is_empty() && self.accepted.is_empty() {
                break;
            }
            octets.push_str(&command);
            self.awaited.push_back(step);
        }
        if !octets.is_empty() {
            out.push(send(&octets));
        }
        if !self.awaited.is_empty() {
            return Progress::Open;
        }
        self.content = match (&self.content, self.accepted.is_empty()) {
            (Content::Over, _) | (Content::None, true) => return Progress::Finished,
            // RFC 2920 3.1: DATA left before it was known that there is nobody to send to.
            (Content::Invited, true) => {
                out.push(send(".\r\n"));
                Content::Nothing
            }
            (Content::Invited, false) => Content::Dots(Stuffer::new()),
            (Content::None, false) => Content::Chunk(false),
            _ => return Progress::Open,
        };
        if matches!(self.content, Content::Dots(_) | Content::Chunk(_)) {
            out.push(Action::SendBody);
        }
        Progress::Open
    }

    /// The next octets of the message.
    pub(super) fn send_body(&mut self, piece: &[u8], out: &mut Vec<Action>) {
        let piece = self.line_ends.push(piece);
        self.send_octets(&piece, out);
    }

    fn send_octets(&mut self, piece: &[u8], out: &mut Vec<Action>) {
        let mut octets = Vec::new();
        match &mut self.content {
            Content::Dots(stuffer) => stuffer.push(piece, &mut octets),
            Content::Chunk(announced) => {
                if !std::mem::replace(announced, true) {
                    octets.extend_from_slice(format!("BDAT {} LAST\r\n", self.size).as_bytes());
                }
                octets.extend_from_slice(piece);
            }
            _ => return,
        }
        out.push(Action::Send(octets));
    }

    pub(super) fn end_body(&mut self, out: &mut Vec<Action>) {
        let rest = self.line_ends.finish();
        if !rest.is_empty() {
            self.send_octets(rest, out);
        }
        match std::mem::replace(&mut self.content, Content::Sent) {
            Content::Dots(stuffer) => {
                let mut octets = Vec::new();
                stuffer.finish(&mut octets);
                out.push(Action::Send(octets));
            }
            Content::Chunk(true) => {}
            Content::Chunk(false) => out.push(send("BDAT 0 LAST\r\n")),
            other => {
                self.content = other;
                return;
            }
        }
        self.settle(&Verdict::Unknown);
    }

    /// Takes a reply. `needs_reset` becomes whether the server is left with a part of a transaction.
    pub(super) fn take_reply(&mut self, reply: Reply, needs_reset: &mut bool) {
        match self.content {
            Content::Sent => {
                self.settle(&if reply.is_positive() {
                    Verdict::Accepted(reply.clone())
                } else {
                    Verdict::Refused(Stage::EndOfData, reply.clone())
                });
                // RFC 3030 2: behind a refused BDAT the server waits for RSET.
                *needs_reset = !reply.is_positive();
                self.over(reply);
            }
            Content::Nothing => {
                self.over(reply);
                *needs_reset = false;
            }
            // The server does not want the rest. It would take commands for text: the connection is of no more use.
            Content::Dots(_) | Content::Chunk(_) => {
                if reply.code >= 400 {
                    self.settle(&Verdict::Refused(Stage::EndOfData, reply.clone()));
                    self.end = Some(End::Refused(Stage::EndOfData, reply));
                } else {
                    self.end = Some(out_of_step(&reply));
                }
            }
            Content::None | Content::Invited | Content::Over => {
                let Some(step) = self.awaited.pop_front() else {
                    self.end = Some(out_of_step(&reply));
                    return;
                };
                self.take_command_reply(step, reply);
                *needs_reset = true;
            }
        }
    }

    fn take_command_reply(&mut self, step: Step, reply: Reply) {
        let stage = match step {
            Step::Rset | Step::Mail => Stage::Mail,
            Step::Rcpt(_) => Stage::Rcpt,
            Step::Data => Stage::Data,
        };
        if reply.code == 421 {
            self.end = Some(End::Refused(stage, reply));
            return;
        }
        match step {
            Step::Rset => {}
            Step::Mail if reply.is_positive() => {}
            Step::Mail => {
                for verdict in &mut self.verdicts {
                    if *verdict == Verdict::Unsettled {
                        *verdict = Verdict::Refused(stage, reply.clone());
                    }
                }
                self.commands.clear();
            }
            Step::Rcpt(index) => {
                let is_full = !self.accepted.is_empty() && says_too_many(&reply);
                if let Some(verdict) = self
                    .verdicts
                    .get_mut(index)
                    .filter(|verdict| **verdict == Verdict::Unsettled)
                {
                    if reply.is_positive() {
                        self.accepted.push(index);
                    } else if !is_full {
                        *verdict = Verdict::Refused(stage, reply);
                    }
                }
            }
            Step::Data if reply.code / 100 == 3 => self.content = Content::Invited,
            Step::Data => {
                self.settle(&Verdict::Refused(stage, reply));
                self.content = Content::Over;
            }
        }
    }

    /// The reply to the end of data: the server has forgotten the transaction (RFC 5321 4.1.1.4).
    fn over(&mut self, reply: Reply) {
        self.content = Content::Over;
        if reply.code == 421 {
            self.end = Some(End::Refused(Stage::EndOfData, reply));
        }
    }

    /// What holds for all whom the server had accepted.
    fn settle(&mut self, verdict: &Verdict) {
        for index in &self.accepted {
            if let Some(place) = self.verdicts.get_mut(*index) {
                place.clone_from(verdict);
            }
        }
    }

    pub(super) fn into_verdicts(self) -> Vec<Verdict> {
        self.verdicts
    }
}

/// RFC 5321 4.5.3.1.10: the rest gets a transaction of its own. 552 is what servers said for it before RFC 2821.
fn says_too_many(reply: &Reply) -> bool {
    match reply.code {
        452 => true,
        552 => reply.enhanced == Some(Enhanced(5, 5, 3)),
        _ => false,
    }
}
