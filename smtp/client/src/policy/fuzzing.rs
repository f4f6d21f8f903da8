//! What holds for any MTA-STS record and policy. The fuzz target and the seeded test share it.

use super::sts::{Mode, Sts, parse_id};

/// Reads the input as TXT records, one per line, and as a policy. Returns whether the policy is valid.
///
/// # Panics
/// If a property does not hold.
pub fn run(data: &[u8]) -> bool {
    let records = || data.split(|byte| *byte == b'\n').map(<[u8]>::to_vec);
    let id = parse_id(records());
    assert_eq!(id, parse_id(records().rev()), "DNS returns records in any order");
    assert_eq!(parse_id(records().chain(records())), None);
    assert!(id.is_none_or(|id| id.len() <= 64 && id.bytes().all(|byte| byte.is_ascii_graphic())));

    let text = String::from_utf8_lossy(data);
    let Ok(policy) = Sts::parse(&text) else { return false };
    let lines = policy.lines();
    assert_eq!(Sts::parse(&lines.join("\r\n")).as_ref(), Ok(&policy));
    // RFC 8461 3.2: later fields cannot weaken a policy.
    assert_eq!(
        Sts::parse(&format!("{text}\nmode: none\nmax_age: 0\nx: y")).as_ref(),
        Ok(&policy)
    );
    assert!(policy.max_age <= 366 * 24 * 3600);
    let patterns: Vec<_> = lines.iter().filter_map(|line| line.strip_prefix("mx: ")).collect();
    assert!(policy.mode == Mode::None || !patterns.is_empty());
    for pattern in patterns {
        let host = pattern.replace('*', "one");
        assert!(policy.lists(&host.to_ascii_uppercase()), "{host}");
        // No pattern can contain the label `!`.
        assert!(
            !policy.lists(&format!("{host}.!")) && !policy.lists(&format!("a.!.{host}")),
            "{host}"
        );
    }
    true
}
