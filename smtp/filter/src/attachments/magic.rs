//! The kind of a file, from its first bytes.

/// What `content:` rules can name.
pub(super) const KINDS: &[&str] = &[
    "executable",
    "shortcut",
    "script",
    "zip",
    "archive",
    "tnef",
    "ole",
    "pdf",
    "rtf",
];

/// The bytes that [`kind`] needs.
pub(super) const HEAD_BYTES: usize = 512;

pub(super) fn kind(head: &[u8]) -> Option<&'static str> {
    // "MZ" also begins texts and one random file in 65,536. The offset of the PE header tells them apart.
    let pe_offset = head.get(0x3c..).and_then(<[u8]>::first_chunk).copied();
    if head.starts_with(b"MZ") && pe_offset.is_some_and(|offset| u32::from_le_bytes(offset) < 1 << 26) {
        return Some("executable");
    }
    if is_tar(head) {
        return Some("archive");
    }
    let signature = SIGNATURES.iter().find(|(start, _)| head.starts_with(start));
    signature.map(|(_, kind)| *kind)
}

pub(super) fn is_tar(head: &[u8]) -> bool {
    head.get(257..262) == Some(b"ustar")
}

const SIGNATURES: &[(&[u8], &str)] = &[
    (b"\x7fELF", "executable"),
    // Mach-O of 32 and 64 bits; a universal binary or a Java class.
    (b"\xce\xfa\xed\xfe", "executable"),
    (b"\xcf\xfa\xed\xfe", "executable"),
    (b"\xca\xfe\xba\xbe", "executable"),
    (b"L\0\0\0\x01\x14\x02\0", "shortcut"),
    (b"#!/", "script"),
    (b"#! /", "script"),
    (b"PK\x03\x04", "zip"),
    // The marker of a split archive, which some programs also put before a whole one.
    (b"PK\x07\x08", "zip"),
    (b"PK00PK", "zip"),
    (b"Rar!\x1a\x07", "archive"),
    (b"7z\xbc\xaf\x27\x1c", "archive"),
    (b"MSCF\0\0\0\0", "archive"),
    // gzip, bzip2, xz and Zstandard.
    (b"\x1f\x8b\x08", "archive"),
    (b"BZh", "archive"),
    (b"\xfd7zXZ\0", "archive"),
    (b"\x28\xb5\x2f\xfd", "archive"),
    (b"\x78\x9f\x3e\x22", "tnef"),
    (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", "ole"),
    (b"%PDF-", "pdf"),
    (b"{\\rtf", "rtf"),
];
