//! The fuzz targets of the responses of DAV and ManageSieve servers.

pub use super::http::digest::fuzz_challenge;
use super::managesieve::{Answer, Word, response};
use super::multistatus::parse;
use crate::connection::Connection;

/// A listing that is cut short is never a shorter listing, and any text that XML allows comes out as it went in.
pub fn multistatus(data: &[u8]) -> bool {
    let text = String::from_utf8_lossy(data);
    let property = format!("<propstat><prop><p>{}</p></prop></propstat>", xml::escape(&text));
    let wrapped = parse(&format!("<multistatus><response>{property}</response></multistatus>")).unwrap_or_default();
    let expected = text.replace(|it| !xml::is_char(it), "\u{fffd}");
    let found: Vec<_> = wrapped.iter().map(|it| it.text("p").unwrap_or_default()).collect();
    assert!(found == [expected.trim()], "{found:?}");

    let Ok(resources) = parse(&text) else { return false };
    assert!(resources.len() <= text.matches("response").count());
    for (end, _) in text.rmatch_indices('<').take(20) {
        if let Ok(cut) = parse(text.split_at(end).0) {
            assert_eq!(format!("{cut:?}"), format!("{resources:?}"));
        }
    }
    true
}

/// Any script comes out of a literal as it went in, strings read the same in both forms, and a cut response is none.
pub async fn managesieve(data: &[u8]) -> bool {
    let data = data.get(..SCRIPT_BYTES).unwrap_or(data);
    let script = [&literal(data), &b"\r\nOK\r\n"[..]].concat();
    assert_eq!(read(&script).await, Some(Ok(vec![vec![Word::Text(data.to_vec())]])));
    for end in [script.len() / 2, script.len() - 4, script.len() - 1] {
        assert_eq!(read(script.split_at(end).0).await, None);
    }
    let Some(Ok(lines)) = read(data).await else {
        return false;
    };
    for word in lines.into_iter().flatten().take(10) {
        let Word::Text(text) = word else { continue };
        // RFC 5804 4.
        let mut quoted = vec![b'"'];
        for byte in &text {
            quoted.extend(matches!(byte, b'"' | b'\\').then_some(b'\\').into_iter().chain([*byte]));
        }
        quoted.push(b'"');
        let second = if text.contains(&b'\n') { literal(&text) } else { quoted };
        let line = [&literal(&text), &b" "[..], &second, b"\r\nok\r\n"].concat();
        assert_eq!(
            read(&line).await,
            Some(Ok(vec![vec![Word::Text(text.clone()), Word::Text(text)]]))
        );
    }
    true
}

fn literal(bytes: &[u8]) -> Vec<u8> {
    [format!("{{{}}}\r\n", bytes.len()).as_bytes(), bytes].concat()
}

async fn read(bytes: &[u8]) -> Option<Answer> {
    response(&mut Connection::replaying(bytes)).await.ok()
}

/// Twice this fits a response, also when escaped.
const SCRIPT_BYTES: usize = 256 * 1024;
