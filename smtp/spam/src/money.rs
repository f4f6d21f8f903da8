//! Finds large sums of money that are written in digits.

use crate::html::{split_at_first, starts_with};

/// Currencies in which six digits are a fortune.
const CURRENCIES: [&str; 8] = ["$", "€", "£", "usd", "eur", "gbp", "dollar", "pound"];
/// How much of a text is searched.
const TEXT_BYTES_MAX: usize = 16 * 1024;

/// Whether the text names 100,000 or more of a currency, as in `$4,500,000.00`, `850.000 EUR` or `USD10.5M`.
pub(crate) fn has_large_sum(text: &str) -> bool {
    has_sum(text, 6)
}

/// Whether it names a million or more.
pub(crate) fn has_millions(text: &str) -> bool {
    has_sum(text, 7)
}

fn has_sum(text: &str, digits_min: usize) -> bool {
    let mut rest = text.get(..text.floor_char_boundary(TEXT_BYTES_MAX)).unwrap_or_default();
    while !rest.is_empty() {
        let (before, start) = split_at_first(rest, |byte| byte.is_ascii_digit());
        let number;
        (number, rest) = split_at_first(start, |byte| !byte.is_ascii_digit() && !b".,'".contains(&byte));
        let mut groups = number.split(['.', ',', '\'']).map(str::len);
        let digits = groups.next().unwrap_or(0) + groups.filter(|length| *length == 3).sum::<usize>();
        let (unit, behind) = split_at_first(rest.trim_start(), |byte| !byte.is_ascii_alphabetic());
        let is_millions = unit.eq_ignore_ascii_case("m") || starts_with(unit, "million");
        if digits >= digits_min || is_millions {
            let (before, behind) = (
                before.trim_end().to_ascii_lowercase(),
                if is_millions { behind } else { rest },
            );
            if CURRENCIES
                .iter()
                .any(|it| before.ends_with(it) || starts_with(behind.trim_start(), it))
            {
                return true;
            }
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::has_large_sum;

    #[test]
    fn a_sum_needs_a_currency_and_six_digits() {
        for text in [
            "$4,500,000.00",
            "of 850.000,00 €",
            "USD10.5M",
            "3.8million usd",
            "£ 100000",
        ] {
            assert!(has_large_sum(text), "{text}");
        }
        for text in [
            "$99,999.99",
            "order 12345678",
            "5 million people",
            "$5 monthly",
            "¥500,000",
            "$",
        ] {
            assert!(!has_large_sum(text), "{text}");
        }
    }
}
