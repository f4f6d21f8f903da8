//! Message disposition notifications, or read receipts (RFC 9007, RFC 8098).

mod compose;
mod parse;
mod send;

use std::collections::BTreeMap;

use jmap_proto::MethodError;
use serde::{Deserialize, Serialize};

use crate::Error;
pub(crate) use parse::parse;
pub(crate) use send::send;

/// RFC 9007 2.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Mdn {
    for_email_id: Option<String>,
    subject: Option<String>,
    text_body: Option<String>,
    include_original_message: bool,
    #[serde(rename = "reportingUA")]
    reporting_ua: Option<String>,
    disposition: Disposition,
    mdn_gateway: Option<String>,
    original_recipient: Option<String>,
    final_recipient: Option<String>,
    original_message_id: Option<String>,
    error: Option<Vec<String>>,
    extension_fields: Option<BTreeMap<String, String>>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Disposition {
    action_mode: String,
    sending_mode: String,
    r#type: String,
}

impl Disposition {
    fn is_valid(&self) -> bool {
        matches!(self.action_mode.as_str(), "manual-action" | "automatic-action")
            && matches!(
                self.sending_mode.as_str(),
                "mdn-sent-manually" | "mdn-sent-automatically"
            )
            && matches!(
                self.r#type.as_str(),
                "deleted" | "dispatched" | "displayed" | "processed"
            )
    }
}

/// RFC 9007 2.1 and 2.2 have their own error for an unknown account.
fn account_error(error: Error) -> Error {
    match error.0.kind {
        "accountNotFound" => MethodError::invalid_arguments("accountId: there is no such account").into(),
        _ => error,
    }
}
