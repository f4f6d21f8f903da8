//! The spam and virus filter between SMTP and the mail store.

pub mod attachments;
pub mod daily_report;
pub mod hold;
pub mod screening;
pub mod training;
