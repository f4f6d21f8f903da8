//! Reads Postfix's alias tables, virtual(5) and aliases(5).

use std::collections::BTreeSet;

use admin_api::values::trim;

use super::{Entry, Line, Options, cells, gather};

pub(super) fn read(text: &str, options: &Options) -> Result<Vec<Line>, String> {
    let domain = options.domain.as_deref();
    let mut logical: Vec<(u64, String)> = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let content = trim(line);
        match logical.last_mut() {
            _ if content.is_empty() || content.starts_with('#') => {}
            Some((_, before)) if line.starts_with([' ', '\t']) => *before += &format!(" {content}"),
            _ => logical.push((number, content.to_owned())),
        }
    }
    let hosted = logical.iter().filter_map(|(_, line)| split(line).0.rsplit_once('@'));
    let domains: BTreeSet<String> = hosted.map(|(_, it)| it).chain(domain).map(str::to_lowercase).collect();
    let lines = logical.iter().map(|(number, line)| {
        let (name, targets) = split(line);
        let entries = if line.starts_with(['/', '!']) {
            Ok(vec![Entry::Note(format!(
                "{name} is a regular expression, and is skipped"
            ))])
        } else if domains.contains(&name.to_lowercase()) {
            let text = format!("{name} declares a domain, which `everpost domain add` does here");
            Ok(vec![Entry::Note(text)])
        } else {
            alias(name, targets, domain)
        };
        (*number, entries)
    });
    gather(lines, options)
}

/// The name and the targets of `name: targets` or `name targets`.
fn split(line: &str) -> (&str, &str) {
    let quoted = line.strip_prefix('"').and_then(|rest| rest.split_once('"'));
    let quoted = quoted.filter(|(_, rest)| !rest.starts_with('@'));
    let end = line.find(|c: char| c == ':' || c.is_whitespace()).unwrap_or(line.len());
    let (name, rest) = quoted.unwrap_or_else(|| line.split_at(end));
    (name, trim(trim(rest).strip_prefix(':').unwrap_or(rest)))
}

/// An alias, with a note for each target that is no address.
pub(super) fn alias(name: &str, text: &str, domain: Option<&str>) -> Result<Vec<Entry>, String> {
    cells::check_length(text)?;
    let address = cells::address(name, domain)?;
    let (user, own_domain) = address.rsplit_once('@').unwrap_or_default();
    let (mut entries, mut targets, mut discards) = (Vec::new(), Vec::new(), false);
    for word in words(text)? {
        let target = word.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        let target = target.unwrap_or(&word).trim_start_matches('\\');
        let lower = target.to_lowercase();
        let skip = |what: &str| Entry::Note(format!("{address}: {what} {target} is not imported"));
        match lower.as_str() {
            // The second is mailcow's.
            "/dev/null" | "null@localhost" => discards = true,
            "spam@localhost" | "ham@localhost" => entries.push(skip("the spam filter's address")),
            _ if target.starts_with('|') => entries.push(skip("the command")),
            _ if target.starts_with('/') => entries.push(skip("the file")),
            _ if lower.starts_with(":include:") || lower.starts_with("include:") => entries.push(skip("the list")),
            _ if target.starts_with('@') => targets.push(format!("{user}{target}")),
            _ => {
                let bare = lower.strip_suffix("@localhost").unwrap_or(target);
                targets.push(cells::address(bare, domain.or(Some(own_domain)))?);
            }
        }
    }
    // An alias of a command and /dev/null must not become one that only discards.
    if !targets.is_empty() || (discards && entries.is_empty()) {
        entries.insert(0, Entry::Alias { address, targets });
    } else if entries.is_empty() {
        return Err(format!("{address} has no target"));
    }
    Ok(entries)
}

/// Splits at commas, and at spaces where they separate addresses. Leaves out comments and display names.
fn words(text: &str) -> Result<Vec<String>, String> {
    let (mut items, mut item) = (Vec::new(), String::new());
    let (mut is_quoted, mut depth) = (false, 0_u32);
    for c in text.chars() {
        match c {
            '"' if depth == 0 => {
                is_quoted = !is_quoted;
                item.push(c);
            }
            _ if is_quoted => item.push(c),
            '(' => depth += 1,
            ')' if depth > 0 => depth -= 1,
            _ if depth > 0 => {}
            '#' if item.is_empty() || item.ends_with(char::is_whitespace) => break,
            ',' | ';' => items.push(std::mem::take(&mut item)),
            _ => item.push(c),
        }
    }
    if is_quoted || depth > 0 {
        return Err("a closing quote or parenthesis is missing".to_owned());
    }
    items.push(item);
    let mut words = Vec::new();
    for item in items.iter().map(|item| trim(item)) {
        let is_special = item.trim_start_matches('"').starts_with(['|', ':']);
        match item.strip_suffix('>').and_then(|item| item.rsplit_once('<')) {
            Some((_, address)) if !is_special => words.push(address.to_owned()),
            _ if is_special || item.starts_with('"') => words.push(item.to_owned()),
            _ => words.extend(item.split_whitespace().map(str::to_owned)),
        }
    }
    Ok(words)
}
