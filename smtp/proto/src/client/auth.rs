//! The client's side of AUTH (RFC 4954): PLAIN (RFC 4616), LOGIN and XOAUTH2, in the dialects that servers speak.

use std::collections::VecDeque;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::extensions::Extensions;
use super::machine::Login;
use crate::reply::Reply;

/// A login in progress.
#[derive(Debug)]
pub(super) struct Auth {
    /// Answers to the challenges of the current exchange.
    answers: VecDeque<String>,
    /// The exchanges not tried yet, best first: each a command and its answers.
    untried: VecDeque<VecDeque<String>>,
}

/// RFC 5321 4.5.3.1.4, without CRLF.
const COMMAND_BYTES_MAX: usize = 510;

impl Auth {
    pub(super) fn new(login: &Login, offered: &Extensions) -> Self {
        let (user, password) = (&login.user, login.password.expose());
        let plain = STANDARD.encode(format!("\0{user}\0{password}"));
        let at_once = format!("AUTH PLAIN {plain}");
        let mut untried = VecDeque::new();
        if offered.auth_xoauth2 && login.is_token {
            let response = STANDARD.encode(format!("user={user}\x01auth=Bearer {password}\x01\x01"));
            let at_once = format!("AUTH XOAUTH2 {response}");
            // Google reports an error as a challenge, and sends the final reply after an empty response.
            if at_once.len() <= COMMAND_BYTES_MAX {
                untried.push_back([at_once, String::new()].into());
            }
            untried.push_back(["AUTH XOAUTH2".to_owned(), response, String::new()].into());
        }
        if offered.auth_plain && !login.is_token {
            // RFC 4954 4: an initial response only where it fits. Some servers ignore it and ask again.
            if at_once.len() <= COMMAND_BYTES_MAX {
                untried.push_back([at_once, plain.clone()].into());
            }
            untried.push_back(["AUTH PLAIN".to_owned(), plain].into());
        }
        if offered.auth_login && !login.is_token {
            untried.push_back(
                [
                    "AUTH LOGIN".to_owned(),
                    STANDARD.encode(user),
                    STANDARD.encode(password),
                ]
                .into(),
            );
        }
        Self {
            answers: VecDeque::new(),
            untried,
        }
    }

    /// The command that begins the next exchange, if one is left.
    pub(super) fn begin(&mut self) -> Option<String> {
        self.answers = self.untried.pop_front()?;
        // RFC 4954 4: `*` cancels, where the server asks for more than the mechanism has.
        self.answers.push_back("*".to_owned());
        self.answers.pop_front()
    }

    /// The line to send after a reply that is no success. Another exchange is tried only if the server did not
    /// understand this one: repeating a wrong password could lock the account.
    pub(super) fn next_line(&mut self, reply: &Reply) -> Option<String> {
        match reply.code {
            334 => self.answers.pop_front(),
            500..=504 => self.begin(),
            _ => None,
        }
    }
}
