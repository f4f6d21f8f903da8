//! A segment: an immutable index of some messages, with a manifest that names them. Every function blocks.
//!
//! Its words are in a [`dictionary`]. The file `filters` has a record for each document, with the trigrams of its
//! literals. The file `texts` has four: the literals, the joints, the attachments' texts behind their lengths, and the
//! description of wrapped files.
//!
//! Memory: twice the words of a batch to write it, and a few records of each source for a merge.

use std::io;

use crate::bit_set::write_number;
use crate::catalog::BlobKey;
use crate::dictionary::{self, Hits};
use crate::document::Content;
use crate::files::{Files, RecordReader, RecordWriter, malformed};
use crate::probe::{Piece, Probe, Verdicts};
use crate::terms::{Literals, Terms, sections, take_counted};
use crate::zones::Zones;

/// What a segment holds. It is written last, and a segment without one does not count.
pub(crate) struct Manifest {
    /// The size of the other files.
    pub(crate) bytes: u64,
    /// The message of each document.
    pub(crate) blobs: Vec<BlobKey>,
}

impl Manifest {
    pub(crate) fn read(files: &Files) -> io::Result<Self> {
        let stored = files.read(MANIFEST)?;
        let rest = stored.strip_prefix(Self::head().as_bytes());
        let Some((bytes, blobs)) = rest.and_then(<[u8]>::split_first_chunk) else {
            return Err(io::Error::other("another version wrote it"));
        };
        Ok(Self {
            bytes: u64::from_le_bytes(*bytes),
            blobs: blobs.as_chunks().0.to_vec(),
        })
    }

    fn write(files: &Files, bytes: u64, blobs: Vec<BlobKey>) -> io::Result<Self> {
        let stored = [Self::head().as_bytes(), &bytes.to_le_bytes(), blobs.as_flattened()].concat();
        files.write(MANIFEST, &stored)?;
        Ok(Self { bytes, blobs })
    }

    fn head() -> String {
        format!("layout {LAYOUT}, {}", version())
    }
}

/// Everything that decides which terms a message has. A segment of another version is rebuilt.
pub(crate) fn version() -> String {
    let unicode = (char::UNICODE_VERSION, unicode_normalization::UNICODE_VERSION);
    format!("{FORMAT} {} {unicode:?}\n", extract::VERSION)
}

/// Writes a segment of these messages.
pub(crate) fn write(files: &Files, messages: &[(BlobKey, Content)]) -> io::Result<Manifest> {
    let mut documents = DocumentWriter::new(files)?;
    let mut words = Vec::with_capacity(messages.len());
    let mut attachments = Vec::new();
    for (_, content) in messages {
        let terms = Terms::parse(&content.terms).ok_or_else(malformed)?;
        attachments.clear();
        for text in &content.attachments {
            write_number(text.len() as u32, &mut attachments);
            attachments.extend_from_slice(text);
        }
        documents.filters.push(terms.filter)?;
        documents.texts.push(terms.literals)?;
        documents.texts.push(terms.joints)?;
        documents.texts.push(&attachments)?;
        documents.texts.push(terms.wrapped)?;
        words.push(terms.words);
    }

    let bytes = documents.finish()? + dictionary::write(files, words.into_iter())?;
    Manifest::write(files, bytes, messages.iter().map(|(blob, _)| *blob).collect())
}

/// Writes a segment of those messages of the sources that are `Some`.
pub(crate) fn merge(files: &Files, sources: &[(Files, Vec<Option<BlobKey>>)]) -> io::Result<Manifest> {
    let mut documents = DocumentWriter::new(files)?;
    let mut blobs = Vec::new();
    let mut renumbered = Vec::new();
    for (source, kept) in sources {
        let mut filters = source.open_records(FILTERS)?;
        let mut texts = source.open_records(TEXTS)?;
        let mut new_docs = Vec::with_capacity(kept.len());
        for (doc, blob) in (0..).zip(kept) {
            new_docs.push(blob.map(|_| blobs.len() as u32));
            let Some(blob) = blob else { continue };
            blobs.push(*blob);
            documents.filters.push(filters.record(doc)?)?;
            for text in [Text::Literals, Text::Joints, Text::Attachments, Text::Wrapped] {
                documents.texts.push(texts.record(text.record(doc))?)?;
            }
        }
        renumbered.push((source, new_docs));
    }

    let bytes = documents.finish()? + dictionary::merge(files, &renumbered, blobs.len() as u32)?;
    Manifest::write(files, bytes, blobs)
}

/// Looks up the probes in the segment's words.
pub(crate) fn find_words(files: &Files, probes: &[Probe]) -> io::Result<Vec<Hits>> {
    let doc_count = files.open_records(FILTERS)?.count();
    dictionary::find(files, probes, doc_count)
}

/// What is known of some documents, given the result of [`find_words`]. They are read fastest in ascending order.
pub(crate) fn verdicts(
    files: &Files,
    probes: &[Probe],
    hits: &[Hits],
    docs: impl Iterator<Item = u32>,
) -> io::Result<Vec<Verdicts>> {
    let mut reader = DocumentReader {
        files,
        filters: files.open_records(FILTERS)?,
        texts: None,
        last: None,
    };
    let mut all = Vec::new();
    for doc in docs {
        let mut verdicts = Verdicts::default();
        for (at, (probe, hits)) in probes.iter().zip(hits).enumerate() {
            verdicts.set(at, decide(&mut reader, probe, hits, doc)?);
        }
        all.push(verdicts);
    }
    Ok(all)
}

/// Whether a document has a key, if the index can tell.
fn decide(reader: &mut DocumentReader<'_>, probe: &Probe, hits: &Hits, doc: u32) -> io::Result<Option<bool>> {
    if hits.confirmed.contains(doc) {
        return Ok(Some(true));
    }

    for (piece, docs) in probe.pieces.iter().zip(&hits.pieces) {
        let is_in_words = docs.contains(doc);
        if is_in_words && !probe.can_confirm() {
            continue;
        }
        let zones = reader.zones_with(doc, piece)?;
        if zones.intersects(probe.sufficient) {
            return Ok(Some(true));
        }
        if !is_in_words && !zones.intersects(probe.necessary) {
            return Ok(Some(false));
        }
    }

    let may_adjoin = probe.joints.is_empty() || probe.joints.may_be_in(reader.text(doc, Text::Joints)?);
    Ok((!may_adjoin).then_some(false))
}

/// [`Content::attachments`] of a document.
pub(crate) fn attachments(files: &Files, doc: u32) -> io::Result<Vec<Vec<u8>>> {
    let mut reader = files.open_records(TEXTS)?;
    let mut rest = reader.record(Text::Attachments.record(doc))?;
    let mut texts = Vec::new();
    while !rest.is_empty() {
        texts.push(take_counted(&mut rest).ok_or_else(malformed)?.to_vec());
    }
    Ok(texts)
}

/// [`Terms::wrapped`] of some documents.
pub(crate) fn wrapped(files: &Files, docs: &[u32]) -> io::Result<Vec<Vec<u8>>> {
    let mut reader = files.open_records(TEXTS)?;
    let mut all = Vec::with_capacity(docs.len());
    for doc in docs {
        all.push(reader.record(Text::Wrapped.record(*doc))?.to_vec());
    }
    Ok(all)
}

/// Writes the files that have records for each document.
struct DocumentWriter {
    filters: RecordWriter,
    texts: RecordWriter,
}

impl DocumentWriter {
    fn new(files: &Files) -> io::Result<Self> {
        Ok(Self {
            filters: files.create_records(FILTERS)?,
            texts: files.create_records(TEXTS)?,
        })
    }

    fn finish(self) -> io::Result<u64> {
        Ok(self.filters.finish()? + self.texts.finish()?)
    }
}

/// Reads the records of documents, as far as a lookup needs them.
struct DocumentReader<'a> {
    files: &'a Files,
    filters: RecordReader,
    texts: Option<RecordReader>,
    /// The document that was read last.
    last: Option<(u32, Literals)>,
}

impl DocumentReader<'_> {
    /// The zones whose literals have a piece.
    fn zones_with(&mut self, doc: u32, piece: &Piece) -> io::Result<Zones> {
        if !piece.trigrams.may_be_in(self.filters.record(doc)?) {
            return Ok(Zones::NONE);
        }

        let literals = match self.last.take() {
            Some((last, literals)) if last == doc => literals,
            _ => Literals::unpack(self.text(doc, Text::Literals)?).ok_or_else(malformed)?,
        };
        let mut found = if literals.has_overflow {
            Zones::OVERFLOW
        } else {
            Zones::NONE
        };
        for (zones, text) in sections(&literals.sections) {
            if piece.needle.is_in(text) {
                found = found | zones;
            }
        }
        self.last = Some((doc, literals));
        Ok(found)
    }

    fn text(&mut self, doc: u32, text: Text) -> io::Result<&[u8]> {
        let texts = match self.texts.take() {
            Some(texts) => texts,
            None => self.files.open_records(TEXTS)?,
        };
        self.texts.insert(texts).record(text.record(doc))
    }
}

/// The records of a document in the file `texts`, in their order.
#[derive(Clone, Copy)]
enum Text {
    Literals,
    Joints,
    Attachments,
    Wrapped,
}

impl Text {
    fn record(self, doc: u32) -> u32 {
        4 * doc + self as u32
    }
}

/// Raise it with any change of [`Content`], the terms, the probes, the folding, the description of wrapped files, or
/// the text that `mime` decodes from a message.
const FORMAT: u32 = 9;
/// Raise it with any change of the files.
const LAYOUT: u32 = 4;
const MANIFEST: &str = "manifest";
const FILTERS: &str = "filters";
const TEXTS: &str = "texts";

#[cfg(test)]
mod tests;
