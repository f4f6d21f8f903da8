//! What a server offers in reply to EHLO (RFC 5321 4.1.1.1). Unknown extensions are ignored.

use crate::reply::Reply;

/// The extensions of which the client makes use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Extensions {
    /// RFC 2920.
    pub pipelining: bool,
    /// RFC 1870, with the largest message if the server names one.
    pub size: Option<Option<u64>>,
    /// RFC 6152.
    pub eight_bit_mime: bool,
    /// RFC 6531.
    pub smtputf8: bool,
    /// RFC 3030.
    pub chunking: bool,
    /// RFC 3461.
    pub dsn: bool,
    /// RFC 3207.
    pub start_tls: bool,
    /// RFC 8689.
    pub require_tls: bool,
    /// RFC 4954, with any mechanism.
    pub auth: bool,
    /// RFC 4954 with PLAIN.
    pub auth_plain: bool,
    /// RFC 4954 with LOGIN.
    pub auth_login: bool,
    /// RFC 4954 with XOAUTH2.
    pub auth_xoauth2: bool,
}

impl Extensions {
    /// Reads a positive reply to EHLO. Its first line is the server's name.
    #[must_use]
    pub fn parse(reply: &Reply) -> Self {
        let mut all = Self::default();
        for line in reply.text.split('\n').skip(1) {
            // `AUTH=LOGIN` is how some servers offered it before RFC 2554, and offer it still.
            let mut words = line.split([' ', '=', ',']).filter(|word| !word.is_empty());
            match words.next().unwrap_or_default().to_ascii_uppercase().as_str() {
                "PIPELINING" => all.pipelining = true,
                // RFC 1870 4: 0 is no limit.
                "SIZE" => all.size = Some(words.next().and_then(|size| size.parse().ok()).filter(|size| *size > 0)),
                "8BITMIME" => all.eight_bit_mime = true,
                "SMTPUTF8" => all.smtputf8 = true,
                "CHUNKING" => all.chunking = true,
                "DSN" => all.dsn = true,
                "STARTTLS" => all.start_tls = true,
                "REQUIRETLS" => all.require_tls = true,
                "AUTH" => {
                    for mechanism in words {
                        all.auth = true;
                        all.auth_plain |= mechanism.eq_ignore_ascii_case("PLAIN");
                        all.auth_login |= mechanism.eq_ignore_ascii_case("LOGIN");
                        all.auth_xoauth2 |= mechanism.eq_ignore_ascii_case("XOAUTH2");
                    }
                }
                _ => {}
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reply::Enhanced;

    #[test]
    fn extensions_are_read_in_any_case_and_order() {
        let text = "mx.example PIPELINING\nsize 1000\n8BitMime\nXUNKNOWN a b\n\nAUTH=LOGIN\nauth CRAM-MD5 plain";
        let reply = Reply::with_text(250, Enhanced(2, 0, 0), text.to_owned());
        let expected = Extensions {
            size: Some(Some(1000)),
            eight_bit_mime: true,
            auth: true,
            auth_plain: true,
            auth_login: true,
            ..Extensions::default()
        };
        assert_eq!(Extensions::parse(&reply), expected);
    }

    #[test]
    fn a_size_of_zero_or_nonsense_is_no_limit() {
        for text in ["x\nSIZE", "x\nSIZE 0", "x\nSIZE many", "x\nSIZE 99999999999999999999"] {
            let reply = Reply::new(250, Enhanced(2, 0, 0), text);
            assert_eq!(Extensions::parse(&reply).size, Some(None), "{text}");
        }
    }
}
