//! Reads accounts from CSV as spreadsheets save it, from an Excel workbook, or from a Dovecot passwd-file.

mod workbook;

use std::collections::BTreeMap;

use admin_api::account_import::ImportedAccount;
use admin_api::values::{clean_address, decode_text, parse_size, trim};
use core_types::BoxFuture;

use crate::output::visible;

/// A line number, with its account or with what is wrong there.
pub type Line = (u64, Result<ImportedAccount, String>);

/// The rows of a table, each with its line number.
type Rows = Vec<(u64, csv::StringRecord)>;

/// The columns of a table.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Column {
    Address,
    User,
    Domain,
    Password,
    Hash,
    /// With the unit that the heading names.
    Quota(&'static str),
    Site,
    /// Whether the account may log in, if the cell says this.
    Enabled(bool),
    Other,
}

/// Parses an uploaded file of up to `lines_max` lines on another thread, one file at a time.
///
/// # Errors
/// A sentence that says what is wrong with the file as a whole.
pub fn parse_upload(
    bytes: Vec<u8>,
    domain: Option<String>,
    encoding: Option<String>,
    lines_max: usize,
) -> BoxFuture<'static, Result<Vec<Line>, String>> {
    Box::pin(async move {
        static TURN: tokio::sync::Semaphore = tokio::sync::Semaphore::const_new(1);
        let turn = TURN.acquire().await;
        let parsing = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            parse_within(&bytes, domain.as_deref(), encoding.as_deref(), lines_max).map(refuse_duplicates)
        });
        parsing.await.map_err(|_| "it is corrupt".to_owned())?
    })
}

/// Parses a file. `domain` completes names without one; `encoding` is a label such as `windows-1252`.
pub(crate) fn parse(bytes: &[u8], domain: Option<&str>, encoding: Option<&str>) -> Result<Vec<Line>, String> {
    parse_within(bytes, domain, encoding, usize::MAX)
}

/// Turns each line that repeats an address into an error.
pub(crate) fn refuse_duplicates(mut lines: Vec<Line>) -> Vec<Line> {
    let mut seen = BTreeMap::new();
    for (line, entry) in &mut lines {
        if let Ok(account) = entry
            && let Some(first) = seen.insert(account.address.to_lowercase(), *line)
        {
            *entry = Err(format!("{} is also on line {first}", account.address));
        }
    }
    lines
}

fn parse_within(
    bytes: &[u8],
    domain: Option<&str>,
    encoding: Option<&str>,
    lines_max: usize,
) -> Result<Vec<Line>, String> {
    let lines = match bytes {
        [b'P', b'K', 3, 4, ..] => parse_sheets(workbook::sheets(bytes, lines_max)?, domain)?,
        [0xd0, 0xcf, 0x11, 0xe0, ..] => {
            return Err("it is an old or encrypted workbook: save it as .xlsx without a password".to_owned());
        }
        _ => parse_text(bytes, domain, encoding, lines_max)?,
    };
    if lines.is_empty() {
        return Err("it lists no account".to_owned());
    }
    Ok(lines)
}

fn parse_sheets(sheets: Vec<Rows>, domain: Option<&str>) -> Result<Vec<Line>, String> {
    let mut headed = sheets.into_iter().filter_map(|rows| Some((heading(&rows)?, rows)));
    let ((at, columns), mut rows) = headed.next().ok_or(NO_HEADINGS)?;
    if headed.next().is_some() {
        return Err("several sheets list accounts: hide or delete all but one".to_owned());
    }
    // Here, a cell beyond the headings is a note and no sign of a stray delimiter.
    for (_, record) in &mut rows {
        record.truncate(columns.len());
    }
    Ok(table(rows.get(at + 1..).unwrap_or_default(), &columns, domain))
}

fn parse_text(
    bytes: &[u8],
    domain: Option<&str>,
    encoding: Option<&str>,
    lines_max: usize,
) -> Result<Vec<Line>, String> {
    let text = match encoding {
        None => decode_text(bytes).map_err(|why| format!("{why}, or name its encoding, as in --encoding windows-1252")),
        Some(label) => {
            let encoding = encoding_rs::Encoding::for_label(label.as_bytes());
            let (text, _, is_invalid) = encoding.ok_or("--encoding names no known encoding")?.decode(bytes);
            if is_invalid {
                return Err(format!("it is not {} text", visible(label)));
            }
            decode_text(text.as_bytes())
        }
    }?;
    if text.split(['\r', '\n']).filter(|line| !line.is_empty()).count() > lines_max {
        return Err(too_many_lines(lines_max));
    }
    // An export that was opened and saved may have any of these, so the one that finds most columns wins.
    let tables = [b',', b';', b'\t', b'|'].map(|delimiter| rows(&text, delimiter));
    let headed = tables.iter().filter_map(|rows| Some((rows, heading(rows)?)));
    let known = |columns: &[Column]| columns.iter().filter(|column| **column != Column::Other).count();
    let best = headed.rev().max_by_key(|(_, (_, columns))| known(columns));
    match best {
        Some((rows, (at, columns))) => Ok(table(rows.get(at + 1..).unwrap_or_default(), &columns, domain)),
        None if is_passwd(&text) => Ok(passwd(&text, domain)),
        None => Err(NO_HEADINGS.to_owned()),
    }
}

fn too_many_lines(lines_max: usize) -> String {
    format!("it has more than {lines_max} lines: split it")
}

/// The rows that are not empty, each with its line number.
fn rows(text: &str, delimiter: u8) -> Rows {
    let mut builder = csv::ReaderBuilder::new();
    builder.delimiter(delimiter).has_headers(false).flexible(true);
    let mut reader = builder.from_reader(text.as_bytes());
    // A record's position lies before the empty lines that precede it.
    let line = |at: &csv::Position| {
        let rest = text.bytes().skip(at.byte() as usize);
        at.line() + rest.take_while(|byte| *byte == b'\n').count() as u64
    };
    let (mut record, mut rows) = (csv::StringRecord::new(), Rows::new());
    while reader.read_record(&mut record).unwrap_or(false) {
        if record.iter().any(|cell| !trim(cell).is_empty()) {
            // A clone would have the capacity of the widest row so far.
            rows.push((
                record.position().map_or(0, line),
                record.iter().take(COLUMNS_MAX).collect(),
            ));
        }
    }
    rows
}

/// The position and columns of the row of headings, which may follow some title rows.
fn heading(rows: &[(u64, csv::StringRecord)]) -> Option<(usize, Vec<Column>)> {
    let has_address = |record: &csv::StringRecord| record.iter().any(|cell| cell.contains('@'));
    let candidates = rows
        .iter()
        .take(20)
        .enumerate()
        .filter(|(_, (_, record))| !has_address(record));
    let columns = candidates.map(|(at, (_, record))| (at, record.iter().map(column).collect::<Vec<_>>()));
    let mut named = columns.filter(|(_, all)| all.iter().any(|one| matches!(one, Column::Address | Column::User)));
    let first = named.next()?;
    // A title may be a word like "Accounts".
    Some(if first.1.len() == 1 {
        named.find(|(_, all)| all.len() > 1).unwrap_or(first)
    } else {
        first
    })
}

fn column(heading: &str) -> Column {
    let word: String = heading
        .to_lowercase()
        .chars()
        .filter(char::is_ascii_alphanumeric)
        .collect();
    let cyrillic = cyrillic_column(heading);
    match word.as_str() {
        // The Latin letters alone would make an address of "Пароль от e-mail".
        _ if cyrillic != Column::Other => cyrillic,
        "address" | "email" | "emailaddress" | "mail" | "mailaddress" | "emailadresse" => Column::Address,
        "user" | "username" | "account" | "login" | "mailbox" | "localpart" | "benutzer" => Column::User,
        "domain" => Column::Domain,
        "password" | "passwd" | "pass" | "passwort" | "kennwort" => Column::Password,
        "hash" | "passwordhash" => Column::Hash,
        "quota" | "quotabytes" => Column::Quota(""),
        "quotakb" => Column::Quota("KB"),
        "quotamb" => Column::Quota("MB"),
        "quotagb" => Column::Quota("GB"),
        "quotamib" => Column::Quota("MiB"),
        "quotagib" => Column::Quota("GiB"),
        "site" => Column::Site,
        "active" | "enabled" => Column::Enabled(true),
        "disabled" | "locked" | "suspended" => Column::Enabled(false),
        _ => Column::Other,
    }
}

/// The headings of a Russian or Mongolian spreadsheet.
fn cyrillic_column(heading: &str) -> Column {
    let word = heading.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "");
    match word.as_str() {
        "почта" | "элпочта" | "электроннаяпочта" | "адресэлектроннойпочты" => {
            Column::Address
        }
        "имэйл" | "имэйлхаяг" | "цахимшуудан" => Column::Address,
        // Beside one of those, an "address" is a street address.
        "адрес" | "хаяг" | "логин" | "нэвтрэхнэр" => Column::User,
        "домен" | "домэйн" => Column::Domain,
        "пароль" | "нууцүг" => Column::Password,
        "парольотпочты" | "парольотemail" | "парольemail" => Column::Password,
        "активен" | "идэвхтэй" => Column::Enabled(true),
        "заблокирован" | "отключен" | "отключён" => Column::Enabled(false),
        _ => match word.strip_prefix("квот").map(|unit| unit.trim_start_matches('а')) {
            Some("") => Column::Quota(""),
            Some("мб" | "mb") => Column::Quota("MB"),
            Some("гб" | "gb") => Column::Quota("GB"),
            _ => Column::Other,
        },
    }
}

fn table(rows: &[(u64, csv::StringRecord)], columns: &[Column], domain: Option<&str>) -> Vec<Line> {
    let is_comment = |record: &csv::StringRecord| record.get(0).is_some_and(|cell| cell.starts_with("# "));
    let is_heading = |record: &csv::StringRecord| record.iter().map(column).eq(columns.iter().copied());
    let rows = rows
        .iter()
        .filter(|(_, record)| !is_comment(record) && !is_heading(record));
    rows.map(|(line, record)| (*line, row(record, columns, domain)))
        .collect()
}

fn row(record: &csv::StringRecord, columns: &[Column], domain: Option<&str>) -> Result<ImportedAccount, String> {
    if record.iter().skip(columns.len()).any(|cell| !trim(cell).is_empty()) {
        return Err("it has more cells than headings: put a cell that contains the delimiter in quotes".to_owned());
    }
    if record
        .iter()
        .zip(columns)
        .any(|(cell, column)| *column != Column::Other && trim(cell).contains('\n'))
    {
        return Err("a cell spans several lines: a closing quote may be missing".to_owned());
    }
    if record
        .iter()
        .zip(columns)
        .any(|(cell, column)| *column != Column::Other && cell == workbook::NOT_TEXT)
    {
        return Err("a cell holds a date or a formula's error: format it as text and type it again".to_owned());
    }
    let cell = |wanted: Column| {
        let cell = record.get(columns.iter().position(|column| *column == wanted)?);
        cell.map(trim).filter(|cell| !cell.is_empty())
    };
    let name = cell(Column::Address)
        .or_else(|| cell(Column::User))
        .ok_or("it has no address")?;
    let mut account = named(name, cell(Column::Domain).or(domain))?;
    match (cell(Column::Hash), cell(Column::Password)) {
        (Some(_), Some(_)) => return Err("it has both a password and a hash".to_owned()),
        (Some(hash), None) => set_hash(&mut account, hash),
        (None, Some(hash)) if looks_hashed(hash.trim_start_matches(['!', '*'])) => set_hash(&mut account, hash),
        // What databases, spreadsheets and shadow(5) write for no password.
        (None, Some("NULL" | "\\N" | "#N/A" | "-" | "*" | "!" | "!!" | "!*" | "*LK*")) => {}
        (None, Some(text)) if looks_like_digest(text) => {
            return Err(
                "the password looks like a hash: put {SHA256.HEX} or the like before it, or {PLAIN}".to_owned(),
            );
        }
        (None, password) => account.password = password.map(str::to_owned),
    }
    for column in columns {
        if let (Column::Quota(unit), Some(text)) = (column, cell(*column)) {
            account.quota_bytes = quota(text, unit)?;
        }
        if let (Column::Enabled(enabled), Some(text)) = (column, cell(*column))
            && yes_or_no(text)? != *enabled
        {
            (account.password, account.password_hash) = (None, None);
        }
    }
    account.site = cell(Column::Site).map(str::to_owned);
    Ok(account)
}

/// Any hash counts, supported or not: taken for a password, it would let in whoever has seen the file.
fn looks_hashed(text: &str) -> bool {
    let is_scheme = |name: &str| name.len() > 2 && name.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c));
    let prefix = text.strip_prefix('{').and_then(|rest| rest.split_once('}'));
    prefix.is_some_and(|(name, rest)| is_scheme(name) && !rest.is_empty())
        || (text.starts_with('$') && text.matches('$').count() > 1 && text.len() > 25)
}

/// MD5, SHA-1 or SHA-2 in hexadecimal, without the name of its scheme.
fn looks_like_digest(text: &str) -> bool {
    let digits = text.trim_start_matches('*');
    [32, 40, 64, 128].contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn yes_or_no(text: &str) -> Result<bool, String> {
    match text.to_lowercase().as_str() {
        "1" | "y" | "yes" | "t" | "true" | "on" | "да" | "тийм" => Ok(true),
        "0" | "n" | "no" | "f" | "false" | "off" | "нет" | "үгүй" => Ok(false),
        _ => Err("the column that enables or disables the account must hold yes or no".to_owned()),
    }
}

fn set_hash(account: &mut ImportedAccount, text: &str) {
    let prefixed = text.strip_prefix('{').and_then(|rest| rest.split_once('}'));
    let (scheme, value) = prefixed.unwrap_or(("", text));
    match scheme.to_ascii_uppercase().as_str() {
        "PLAIN" | "CLEAR" | "CLEARTEXT" => account.password = Some(value.to_owned()),
        // Locked, as in shadow(5).
        _ if value.is_empty() || value == "x" || value.starts_with(['!', '*']) => {}
        _ => account.password_hash = Some(text.to_owned()),
    }
}

fn named(name: &str, domain: Option<&str>) -> Result<ImportedAccount, String> {
    let name = clean_address(name);
    let address = match domain {
        _ if name.contains('@') => name,
        Some(domain) => format!("{name}@{}", clean_address(domain)),
        None => return Err(format!("\"{}\" has no domain: add --domain", visible(&name))),
    };
    Ok(ImportedAccount {
        address,
        ..ImportedAccount::default()
    })
}

/// A bare number has `unit`. Zero means no limit, as in Dovecot.
fn quota(text: &str, unit: &str) -> Result<Option<u64>, String> {
    if ["unlimited", "none", "-"].contains(&text.to_lowercase().as_str()) {
        return Ok(None);
    }
    let is_bare = !text.chars().any(char::is_alphabetic);
    let mut latin = text.to_lowercase().replace("мб", "MB").replace("гб", "GB");
    // A comma before three digits may separate thousands, and stays an error.
    if let Some((whole, rest)) = latin.split_once(',')
        && matches!(rest.bytes().take_while(u8::is_ascii_digit).count(), 1 | 2)
    {
        latin = format!("{whole}.{rest}");
    }
    let bytes = parse_size(&format!("{latin}{}", if is_bare { unit } else { "" }));
    match bytes.map_err(|why| format!("quota \"{}\": {why}", visible(text)))? {
        0 => Ok(None),
        // Other servers count in KB or MB, and as bytes this would fill the account at once.
        ..1_000_000 if is_bare && unit.is_empty() => Err(format!("quota {text} needs a unit, such as {text}MB")),
        bytes => Ok(Some(bytes)),
    }
}

fn passwd_lines(text: &str) -> impl Iterator<Item = (u64, &str)> {
    let lines = (1..).zip(text.lines().map(trim));
    lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

fn is_passwd(text: &str) -> bool {
    let first = passwd_lines(text).next().and_then(|(_, line)| line.split_once(':'));
    first.is_some_and(|(user, _)| !user.contains([',', ';', '\t', ' ']))
}

/// `user:password:uid:gid:gecos:home:shell:extra fields`
fn passwd(text: &str, domain: Option<&str>) -> Vec<Line> {
    let parse = |line: &str| {
        let mut fields = line.splitn(8, ':');
        let mut account = named(fields.next().unwrap_or_default(), domain)?;
        set_hash(&mut account, fields.next().ok_or("expected user:password")?);
        for field in fields.nth(5).unwrap_or_default().split_whitespace() {
            match field.split_once('=').unwrap_or((field, "")) {
                ("nologin", _) => (account.password, account.password_hash) = (None, None),
                ("userdb_quota_storage_size", size) => account.quota_bytes = quota(size, "")?,
                ("userdb_quota_rule", rule) => {
                    for limit in rule.strip_prefix("*:").unwrap_or_default().split(':') {
                        match limit.split_once('=') {
                            Some(("storage", size)) => account.quota_bytes = quota(size, "K")?,
                            Some(("bytes", size)) => account.quota_bytes = quota(size, "")?,
                            _ => {}
                        }
                    }
                }
                _ => {}
            }
        }
        Ok(account)
    };
    passwd_lines(text).map(|(number, line)| (number, parse(line))).collect()
}

const NO_HEADINGS: &str = "it has no row of headings: begin it with \"address,password,quota\"";
/// The width of an Excel sheet. Cells beyond it are ignored.
const COLUMNS_MAX: usize = 16_384;

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Vec<String> {
        let show = |(line, account): Line| match account {
            Ok(a) => format!(
                "{line} {} {:?} {:?} {:?}",
                a.address, a.password, a.password_hash, a.quota_bytes
            ),
            Err(why) => format!("{line} {why}"),
        };
        parse(text.as_bytes(), Some("b.test"), None)
            .unwrap()
            .into_iter()
            .map(show)
            .collect()
    }

    #[test]
    fn a_spreadsheet_with_title_and_semicolons_is_read() {
        let text = "\u{feff}Staff, 2nd floor;;;\r\n\r\nName;E-Mail;Password;Quota (MB)\r\n\r\n\
                    \"Ann\r\nA.\"; ann@a.test ;\"p;w\";500\r\n;;;\r\nBob;bob;$1$salt$qJH7.N4xYta3aEG/dfqo/0;0\r\n";
        let expected = [
            r#"5 ann@a.test Some("p;w") None Some(500000000)"#,
            r#"8 bob@b.test None Some("$1$salt$qJH7.N4xYta3aEG/dfqo/0") None"#,
        ];
        assert_eq!(read(text), expected);
    }

    #[test]
    fn a_passwd_file_gives_hashes_quotas_and_locked_accounts() {
        let text = "# users\nann@a.test:{SSHA}abc:1:1:A, B:/h::userdb_quota_rule=*:storage=2G x=y\n\
                    bob:{PLAIN}p w\neve:!$6$x$y\njoe:{PLAIN}x::::::nologin\n";
        let expected = [
            r#"2 ann@a.test None Some("{SSHA}abc") Some(2147483648)"#,
            r#"3 bob@b.test Some("p w") None None"#,
            "4 eve@b.test None None None",
            "5 joe@b.test None None None",
        ];
        assert_eq!(read(text), expected);
    }

    #[test]
    fn no_placeholder_hash_or_inactive_account_gives_a_password() {
        let hash = "5f4dcc3b5aa765d61d8327deb882cf99";
        let lines = read(&format!(
            "user,password,active\na,NULL,1\na,*,1\na,!$6$s${hash},1\na,p,0\na,{hash},1\n"
        ));
        assert!(lines[..4].iter().all(|line| line.ends_with("None None None")));
        assert!(lines[4].starts_with("6 the password looks like a hash"), "{lines:?}");
    }

    #[test]
    fn ambiguous_input_names_line_and_cause() {
        let lines = read("address,password,quota\na,p,500\nb,p,w,1G\nc,\"p\nd,p\n");
        assert!(lines[0].starts_with("2 quota 500 needs a unit"), "{lines:?}");
        assert!(lines[1].starts_with("3 it has more cells"), "{lines:?}");
        assert!(lines[2].starts_with("4 a cell spans"), "{lines:?}");
        let latin = b"address,password\na@a.test,p\xe4ss\n";
        assert!(parse(latin, None, None).unwrap_err().contains("--encoding"));
        let account = parse(latin, None, Some("windows-1252")).unwrap().remove(0).1.unwrap();
        assert_eq!(account.password.unwrap(), "päss");
        assert!(parse(b"a@a.test,p\n", None, None).unwrap_err().contains("headings"));
    }
}
