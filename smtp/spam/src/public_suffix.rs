//! Registered domains, by the Public Suffix List that is compiled into the `psl` crate.
//!
//! Not for DMARC, which finds the organizational domain in the DNS (RFC 9989 4.10).

/// The sections of the list that count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Suffixes {
    /// The suffixes of registries: `a.github.io` belongs to `github.io`.
    Icann,
    /// Also those of hosting providers, as in a browser: `a.github.io` is a domain of its own.
    All,
}

/// The public suffix of a lowercase host and the label before it. An IP address or a public suffix is returned whole.
// The list is 100,000 lines of inline code, which every caller of `psl` would compile again.
#[inline(never)]
#[must_use]
pub fn registered_domain(host: &str, suffixes: Suffixes) -> &str {
    let host = host.trim_end_matches('.');
    let top = host.rsplit('.').next().unwrap_or_default();
    if top.bytes().all(|byte| byte.is_ascii_digit()) {
        return host;
    }
    let mut name = host;
    while let Some(suffix) = psl::suffix(name.as_bytes()) {
        let label_count = suffix.as_bytes().split(|byte| *byte == b'.').count();
        if suffixes == Suffixes::All || suffix.typ() != Some(psl::Type::Private) || label_count == 1 {
            return last_labels(host, label_count + 1);
        }
        name = last_labels(name, label_count - 1);
    }
    host
}

fn last_labels(name: &str, count: usize) -> &str {
    let start = name.rmatch_indices('.').nth(count - 1).map_or(0, |(at, _)| at + 1);
    name.get(start..).unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn both(host: &str) -> [&str; 2] {
        [Suffixes::Icann, Suffixes::All].map(|suffixes| registered_domain(host, suffixes))
    }

    #[test]
    fn a_registered_domain_is_one_label_below_the_suffix() {
        for domain in [
            "example.com",
            "shop.co.uk",
            "mofa.go.jp",
            "wien.gv.at",
            "sat.gob.mx",
            "impots.gouv.fr",
            "school.k12.ca.us",
            "shop.xn--55qx5d.cn",
            // A wildcard rule, and its exception.
            "shop.any.kobe.jp",
            "city.kobe.jp",
            // It only looks like a suffix.
            "ne.ch",
            "unlisted.example",
        ] {
            assert_eq!(both(domain), [domain; 2]);
            assert_eq!(both(&format!("a.b.{domain}")), [domain; 2]);
            assert_eq!(both(&format!("www.{domain}.")), [domain; 2]);
        }
    }

    #[test]
    fn private_suffixes_count_only_on_request() {
        assert_eq!(both("www.ann.github.io"), ["github.io", "ann.github.io"]);
        assert_eq!(both("www.shop.com.ru"), ["com.ru", "shop.com.ru"]);
        assert_eq!(
            both("a.b.c.compute.amazonaws.com"),
            ["amazonaws.com", "b.c.compute.amazonaws.com"]
        );
    }

    #[test]
    fn a_host_without_a_registered_domain_is_returned_whole() {
        for host in [
            "192.0.2.7",
            "2001:db8::1",
            "::ffff:192.0.2.7",
            "go.jp",
            "github.io",
            "localhost",
            ".com",
            "",
        ] {
            assert_eq!(both(host), [host; 2]);
        }
    }
}
