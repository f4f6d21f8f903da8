//! The SMTP, submission and LMTP server over the mail store.
//!
//! [`serve`] carries out what [`smtp_proto::Machine`] says on one connection, and answers its questions from the
//! directory and the mail store. One function (`finish_data`) writes the 250 after a message; nothing else can
//! say that mail was taken.
//!
//! What people submit (RFC 6409) and what trusted networks send may go anywhere; other mail only to who is here, and to
//! where addresses here lead.
//!
//! Not here: the grammar and the order of commands (crate `smtp_proto`), sockets (crate `wire`), retries (crate `queue`),
//! sending to other servers.

mod archiving;
mod checks;
mod collected;
mod deposit;
mod envelope;
mod filtering;
mod finish;
mod footer;
mod forwarding;
mod from;
#[doc(hidden)]
pub mod fuzzing;
mod header;
mod known_clients;
mod list_fields;
mod log;
mod message;
mod policy;
mod posting;
mod probe;
mod resent;
mod revision;
mod routed;
mod sending;
pub mod sendmail;
mod session;
mod traffic;

pub use checks::Checks;
pub use collected::{CollectError, Collected, deliver_collected};
pub use known_clients::KnownClients;
pub use probe::PROBE_PASSED;
pub use session::{BUSY, Context, serve};
pub use smtp_proto::Role;
