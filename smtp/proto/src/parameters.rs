//! Parameters of MAIL and RCPT: SIZE (RFC 1870), BODY (RFC 6152), SMTPUTF8 (RFC 6531), RET, ENVID, NOTIFY and ORCPT (RFC
//! 3461), AUTH (RFC 4954 5), REQUIRETLS (RFC 8689 2).
//!
//! Unknown keywords are refused, and so are malformed values that would change how the message is handled. Values that
//! are unused or only passed on never cost a message. Of a repeated parameter the last one counts.

use crate::reply::{Enhanced, Reply};

/// What kind of octets the client announces (RFC 6152).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BodyType {
    /// `7BIT`, or nothing said.
    #[default]
    SevenBit,
    /// `8BITMIME`.
    EightBitMime,
}

/// How much of the message a report about it holds (RFC 3461 4.3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ret {
    /// All of it.
    Full,
    /// Its header.
    Hdrs,
}

/// When the sender wants a report about a recipient (RFC 3461 4.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notify {
    /// Never.
    Never,
    /// On these occasions; at least one of them.
    On {
        /// When it was delivered.
        success: bool,
        /// When it could not be.
        failure: bool,
        /// When it takes longer than usual.
        delay: bool,
    },
}

/// The recipient that the sender's own program named (RFC 3461 4.2), decoded from xtext.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OriginalRecipient {
    /// `rfc822`, `utf-8` or another address type, in lower case.
    pub address_type: String,
    /// The address, as given: not checked, not to be trusted.
    pub address: String,
}

/// Parameters of MAIL.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MailParameters {
    pub(crate) size: Option<u64>,
    pub(crate) body: Option<BodyType>,
    pub(crate) smtputf8: bool,
    pub(crate) ret: Option<Ret>,
    pub(crate) envid: Option<String>,
    pub(crate) require_tls: bool,
}

/// Parameters of RCPT.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RcptParameters {
    pub(crate) notify: Option<Notify>,
    pub(crate) original_recipient: Option<OriginalRecipient>,
}

/// Octets of ENVID before decoding (RFC 3461 4.4).
pub(crate) const ENVID_BYTES_MAX: usize = 100;
/// Octets of ORCPT before decoding (RFC 3461 4.2).
pub(crate) const ORCPT_BYTES_MAX: usize = 500;

const MALFORMED: Reply = Reply::new(501, Enhanced(5, 5, 4), "Malformed parameter");
pub(crate) const UNKNOWN: Reply = Reply::new(555, Enhanced(5, 5, 4), "Unknown parameter");

impl MailParameters {
    pub(crate) fn parse(text: &str) -> Result<Self, Reply> {
        let mut all = Self::default();
        for (keyword, value) in split(text) {
            match (keyword.as_str(), value) {
                ("SIZE" | "RET" | "ENVID", "") => {}
                ("SIZE", _) => all.size = Some(parse_size(value).ok_or(MALFORMED)?),
                // RFC 3030 3: it is not offered, and such a message would not survive the repair of line ends.
                ("BODY", _) if value.eq_ignore_ascii_case("BINARYMIME") => return Err(MALFORMED),
                ("BODY", _) => all.body = parse_body(value),
                ("RET", _) => all.ret = Some(parse_ret(value).ok_or(MALFORMED)?),
                ("ENVID", _) => all.envid = passed_on(value, ENVID_BYTES_MAX),
                ("SMTPUTF8", _) => all.smtputf8 = true,
                ("REQUIRETLS", "") => all.require_tls = true,
                ("REQUIRETLS", _) => return Err(MALFORMED),
                // RFC 4954 5: no relay is trusted to say it, so it is taken as <>.
                ("AUTH", _) => {}
                _ => return Err(UNKNOWN),
            }
        }
        Ok(all)
    }
}

impl RcptParameters {
    pub(crate) fn parse(text: &str) -> Result<Self, Reply> {
        let mut all = Self::default();
        for (keyword, value) in split(text) {
            match (keyword.as_str(), value.trim_end_matches(',')) {
                ("NOTIFY", "") => {}
                ("NOTIFY", value) => all.notify = Some(parse_notify(value).ok_or(MALFORMED)?),
                ("ORCPT", _) => all.original_recipient = parse_orcpt(value),
                _ => return Err(UNKNOWN),
            }
        }
        Ok(all)
    }
}

/// `esmtp-keyword ["=" esmtp-value]` (RFC 5321 4.1.2): keywords in upper case, and an empty value where there is none.
fn split(text: &str) -> impl Iterator<Item = (String, &str)> {
    text.split_ascii_whitespace().map(|word| {
        let (keyword, value) = word.split_once('=').unwrap_or((word, ""));
        (keyword.to_ascii_uppercase(), value)
    })
}

/// RFC 1870 4: up to 20 digits. What does not fit 64 bits is malformed, never wrapped.
fn parse_size(value: &str) -> Option<u64> {
    let digits = value.len() <= 20 && value.bytes().all(|byte| byte.is_ascii_digit());
    if digits { value.parse().ok() } else { None }
}

fn parse_body(value: &str) -> Option<BodyType> {
    match value.to_ascii_uppercase().as_str() {
        "7BIT" => Some(BodyType::SevenBit),
        "8BITMIME" => Some(BodyType::EightBitMime),
        _ => None,
    }
}

fn parse_ret(value: &str) -> Option<Ret> {
    match value.to_ascii_uppercase().as_str() {
        "FULL" => Some(Ret::Full),
        "HDRS" => Some(Ret::Hdrs),
        _ => None,
    }
}

/// RFC 3461 4.1: NEVER stands alone.
fn parse_notify(value: &str) -> Option<Notify> {
    if value.eq_ignore_ascii_case("NEVER") {
        return Some(Notify::Never);
    }
    let (mut success, mut failure, mut delay) = (false, false, false);
    for word in value.split(',') {
        let flag = match word.to_ascii_uppercase().as_str() {
            "SUCCESS" => &mut success,
            "FAILURE" => &mut failure,
            "DELAY" => &mut delay,
            _ => return None,
        };
        *flag = true;
    }
    Some(Notify::On {
        success,
        failure,
        delay,
    })
}

fn parse_orcpt(value: &str) -> Option<OriginalRecipient> {
    let (address_type, address) = value.split_once(';')?;
    let type_fits = !address_type.is_empty() && address_type.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
    let address = passed_on(address, ORCPT_BYTES_MAX.saturating_sub(address_type.len() + 1))?;
    (type_fits && !address.is_empty()).then(|| OriginalRecipient {
        address_type: address_type.to_ascii_lowercase(),
        address,
    })
}

/// A value for reports and the next server. One that is not valid xtext is taken literally, because many clients do not
/// encode `+` and `=`. One that is too long or holds control characters is dropped.
fn passed_on(value: &str, bytes_max: usize) -> Option<String> {
    let fits = value.len() <= bytes_max && !value.chars().any(char::is_control);
    fits.then(|| decode_xtext(value).unwrap_or_else(|| value.to_owned()))
}

/// `xtext` (RFC 3461 4): printable octets, with `+HH` for others. What decodes to control characters or to other than
/// UTF-8 is refused, since it would end up in a header. RFC 6533 lets UTF-8 stand as it is.
fn decode_xtext(value: &str) -> Option<String> {
    let mut bytes = value.bytes();
    let mut decoded = Vec::with_capacity(value.len());
    while let Some(byte) = bytes.next() {
        match byte {
            b'+' => {
                let (high, low) = (upper_hex(bytes.next()?)?, upper_hex(bytes.next()?)?);
                decoded.push(high << 4 | low);
            }
            b'=' => return None,
            byte => decoded.push(byte),
        }
    }
    String::from_utf8(decoded)
        .ok()
        .filter(|text| !text.chars().any(char::is_control))
}

/// Encodes `xtext`: what is not printable ASCII, and `+` and `=`, become `+HH`.
#[must_use]
pub fn encode_xtext(text: &str) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        if matches!(byte, b'!'..=b'~') && !matches!(byte, b'+' | b'=') {
            encoded.push(char::from(byte));
        } else {
            encoded.push_str(&format!("+{byte:02X}"));
        }
    }
    encoded
}

fn upper_hex(byte: u8) -> Option<u8> {
    match byte {
        b'0'..=b'9' => Some(byte - b'0'),
        b'A'..=b'F' => Some(byte - b'A' + 10),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_parameters_of_mail_are_read_in_any_case() {
        let all =
            MailParameters::parse("size=5 Body=8BITMIME SMTPUTF8 requireTLS RET=hdrs ENVID=a+2Bb AUTH=<>").unwrap();
        assert_eq!(all.size, Some(5));
        assert_eq!(all.body, Some(BodyType::EightBitMime));
        assert!(all.smtputf8 && all.require_tls);
        assert_eq!(all.ret, Some(Ret::Hdrs));
        assert_eq!(all.envid.as_deref(), Some("a+b"));
    }

    #[test]
    fn all_parameters_of_rcpt_are_read() {
        let all = RcptParameters::parse("NOTIFY=SUCCESS,delay  ORCPT=rfc822;a@x").unwrap();
        assert_eq!(
            all.notify,
            Some(Notify::On {
                success: true,
                failure: false,
                delay: true
            })
        );
        let original = OriginalRecipient {
            address_type: "rfc822".into(),
            address: "a@x".into(),
        };
        assert_eq!(all.original_recipient, Some(original));
        assert_eq!(
            RcptParameters::parse("NOTIFY=NEVER").unwrap().notify,
            Some(Notify::Never)
        );
    }

    #[test]
    fn malformed_values_that_matter_are_refused() {
        for text in ["SIZE=-1", "SIZE=+5", "BODY=BINARYMIME", "REQUIRETLS=1", "RET=ALL"] {
            assert_eq!(MailParameters::parse(text), Err(MALFORMED), "{text}");
        }
        for text in ["NOTIFY=NEVER,DELAY", "NOTIFY=OFTEN"] {
            assert_eq!(RcptParameters::parse(text), Err(MALFORMED), "{text}");
        }
        for text in ["FOO=1", "=1"] {
            assert_eq!(MailParameters::parse(text), Err(UNKNOWN));
        }
        assert_eq!(RcptParameters::parse("SIZE=1"), Err(UNKNOWN));
    }

    #[test]
    fn sloppy_parameters_are_ignored_or_taken_literally() {
        for text in [
            "SIZE",
            "SIZE=",
            "BODY=8BIT",
            "BODY",
            "RET=",
            "ENVID=a\0b",
            "AUTH",
            "AUTH=<a+b@x> AUTH=a=b",
        ] {
            assert_eq!(MailParameters::parse(text), Ok(MailParameters::default()), "{text}");
        }
        for text in ["NOTIFY=", "ORCPT", "ORCPT=a@x", "ORCPT=;a", "ORCPT=rfc822;"] {
            assert_eq!(RcptParameters::parse(text), Ok(RcptParameters::default()), "{text}");
        }
        let all = MailParameters::parse("SIZE=1\tSIZE=2 SMTPUTF8 SMTPUTF8=1 ENVID=a+0Ab").unwrap();
        assert_eq!(
            (all.size, all.smtputf8, all.envid.as_deref()),
            (Some(2), true, Some("a+0Ab"))
        );
        let all = RcptParameters::parse("NOTIFY=NEVER, ORCPT=rfc822;a+tag=1@x").unwrap();
        assert_eq!(all.notify, Some(Notify::Never));
        assert_eq!(all.original_recipient.unwrap().address, "a+tag=1@x");
    }

    #[test]
    fn lengths_of_envid_and_orcpt_have_limits() {
        for (length, fits) in [(99, true), (100, true), (101, false)] {
            let all = MailParameters::parse(&format!("ENVID={}", "x".repeat(length))).unwrap();
            assert_eq!(all.envid.is_some(), fits);
        }
        for (length, fits) in [(499, true), (500, true), (501, false)] {
            let all = RcptParameters::parse(&format!("ORCPT=rfc822;{}", "x".repeat(length - 7))).unwrap();
            assert_eq!(all.original_recipient.is_some(), fits);
        }
    }
}
