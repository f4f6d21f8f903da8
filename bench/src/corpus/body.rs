//! MIME bodies of the generated mail (RFC 2045, RFC 2046).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::{Sizes, Writer, date, nth};

impl Writer<'_> {
    /// A message from its Content-Type field on: text, text with HTML, or either with attachments.
    pub(super) fn body(&mut self, sizes: Sizes) -> String {
        let bytes = self.size(sizes).saturating_sub(HEADER_BYTES).max(200);
        let kind = match sizes {
            Sizes::Small => self.below(5),
            Sizes::Mixed if bytes < 8000 => self.below(6),
            Sizes::Mixed => 4 + self.below(6),
        };
        match kind {
            0..=3 => self.text_part(bytes),
            4 | 5 => self.alternative(bytes / 3, bytes / 2),
            6..=8 => {
                let mut parts = vec![self.alternative(bytes / 12, bytes / 8)];
                let count = 1 + self.below(3);
                parts.extend((0..count).map(|_| self.attachment(bytes * 8 / 10 / count)));
                self.multipart("mixed", &parts)
            }
            _ => {
                let forwarded = self.forwarded(bytes / 4);
                let parts = [self.text_part(600), forwarded, self.attachment(bytes * 6 / 10)];
                self.multipart("mixed", &parts)
            }
        }
    }

    fn size(&mut self, sizes: Sizes) -> usize {
        let (least, most) = match sizes {
            Sizes::Small => (1200, 5200),
            Sizes::Mixed => match self.below(100) {
                0..=54 => (2000, 8000),
                55..=79 => (8000, 30_000),
                80..=94 => (30_000, 70_000),
                _ => (70_000, 100_000),
            },
        };
        least + self.below(most - least)
    }

    fn text(&mut self, words: &[&str], bytes: usize) -> String {
        let mut text = String::with_capacity(bytes + 80);
        let mut column = 0;
        while text.len() < bytes {
            // Squaring favours the frequent words.
            let fraction = (self.random() >> 11) as f64 / (1_u64 << 53) as f64;
            let word = nth(words, (fraction * fraction * words.len() as f64) as usize);
            if column + word.len() > 72 {
                text += "\r\n";
                column = 0;
                if self.below(12) == 0 {
                    text += "\r\n";
                }
                if self.below(40) == 0 {
                    text += "> ";
                    column = 2;
                }
            } else if column > 0 {
                text.push(' ');
                column += 1;
            }
            text += word;
            column += word.len();
            if self.below(14) == 0 {
                text.push('.');
                column += 1;
            }
            if self.below(90) == 0 {
                text += &format!(" #{}", self.below(99_999));
                column += 7;
            }
        }
        text + "\r\n-- \r\nsent by a generator\r\n"
    }

    fn text_part(&mut self, bytes: usize) -> String {
        let words = self.words;
        let (language, is_german) = match self.below(9) {
            0..=4 => (&words.english, false),
            5 => (&words.german, true),
            6 => (&words.french, false),
            7 => (&words.russian, false),
            _ => (&words.japanese, false),
        };
        let text = self.text(language, bytes);
        let (charset, encoding, content) = if text.is_ascii() {
            ("us-ascii", "7bit", text)
        } else if self.below(3) == 0 {
            ("utf-8", "base64", base64_lines(text.as_bytes()))
        } else if is_german && self.below(2) == 0 {
            ("utf-8", "8bit", text)
        } else {
            ("utf-8; format=flowed", "quoted-printable", quoted_printable(&text))
        };
        format!("Content-Type: text/plain; charset={charset}\r\nContent-Transfer-Encoding: {encoding}\r\n\r\n{content}")
    }

    fn html_part(&mut self, bytes: usize) -> String {
        let mut html =
            "<html><head><style>p { font: 11pt sans-serif; color: #222 }</style></head><body>\r\n".to_owned();
        for paragraph in self.text(&self.words.english, bytes * 3 / 4).split("\r\n\r\n") {
            html += &format!("<p class=\"c{}\">{paragraph}</p>\r\n", self.below(9));
        }
        html += "</body></html>\r\n";
        format!(
            "Content-Type: text/html; charset=\"utf-8\"\r\nContent-Transfer-Encoding: quoted-printable\r\n\r\n{}",
            quoted_printable(&html)
        )
    }

    fn alternative(&mut self, text_bytes: usize, html_bytes: usize) -> String {
        let parts = [self.text_part(text_bytes), self.html_part(html_bytes)];
        self.multipart("alternative", &parts)
    }

    fn forwarded(&mut self, bytes: usize) -> String {
        let body = self.text_part(bytes);
        format!(
            "Content-Type: message/rfc822\r\nContent-Disposition: inline\r\n\r\n\
             From: {}\r\nSubject: forwarded {}\r\nDate: {}\r\nMIME-Version: 1.0\r\n{body}",
            self.person().0,
            self.below(9999),
            date::header(1_500_000_000, "+0000"),
        )
    }

    fn attachment(&mut self, bytes: usize) -> String {
        let (name, media_type) = self.pick(&ATTACHMENTS);
        let is_text = media_type.starts_with("text/");
        let mut content = Vec::with_capacity(bytes);
        while content.len() < bytes * 3 / 4 {
            if is_text {
                content.extend_from_slice(nth(&self.words.english, self.below(400)).as_bytes());
                content.push(b' ');
            } else {
                content.extend_from_slice(&self.random().to_le_bytes());
            }
        }
        let filename = if self.below(5) == 0 {
            format!("filename*=utf-8''%C3%BCber%20{name}")
        } else {
            format!("filename=\"{}-{name}\"", self.below(9999))
        };
        format!(
            "Content-Type: {media_type}; name=\"{name}\"\r\nContent-Transfer-Encoding: base64\r\n\
             Content-Disposition: attachment;\r\n {filename}\r\n\r\n{}",
            base64_lines(&content)
        )
    }

    fn multipart(&mut self, subtype: &str, parts: &[String]) -> String {
        let boundary = format!("=_{:016x}", self.random());
        let mut body = format!("Content-Type: multipart/{subtype};\r\n boundary=\"{boundary}\"\r\n\r\n");
        if self.below(3) == 0 {
            body += "This is a multi-part message in MIME format.\r\n";
        }
        for part in parts {
            body += &format!("--{boundary}\r\n{part}");
        }
        body + &format!("--{boundary}--\r\n")
    }
}

/// RFC 2045 6.8: 57 bytes make a line of 76 characters.
fn base64_lines(content: &[u8]) -> String {
    let mut lines = String::new();
    for line in content.chunks(57) {
        STANDARD.encode_string(line, &mut lines);
        lines += "\r\n";
    }
    lines
}

/// RFC 2045 6.7.
fn quoted_printable(text: &str) -> String {
    let mut encoded = String::with_capacity(text.len() * 2);
    for line in text.split("\r\n") {
        let mut column = 0;
        for (index, byte) in line.bytes().enumerate() {
            let is_literal = (byte.is_ascii_graphic() && byte != b'=') || (byte == b' ' && index + 1 < line.len());
            let width = if is_literal { 1 } else { 3 };
            if column + width > 74 {
                encoded += "=\r\n";
                column = 0;
            }
            if is_literal {
                encoded.push(char::from(byte));
            } else {
                encoded += &format!("={byte:02X}");
            }
            column += width;
        }
        encoded += "\r\n";
    }
    encoded
}

/// The part of a message's size that is left for its header.
const HEADER_BYTES: usize = 1100;
const ATTACHMENTS: [(&str, &str); 6] = [
    ("report.pdf", "application/pdf"),
    ("photo.jpg", "image/jpeg"),
    (
        "figures.xlsx",
        "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet",
    ),
    ("notes.txt", "text/plain"),
    ("logs.tar.gz", "application/gzip"),
    ("invite.ics", "text/calendar"),
];
