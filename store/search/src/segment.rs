//! A segment: an immutable tantivy index of some messages, with a manifest that names them. Every function blocks.
//!
//! tantivy's `IndexWriter` is not used. Its threads would index and merge whenever they like, and keep their memory.

use std::path::Path;

use tantivy::directory::OwnedBytes;
use tantivy::fastfield::{AliveBitSet, write_alive_bitset};
use tantivy::indexer::merge_filtered_segments;
use tantivy::schema::{Field, IndexRecordOption, NumericOptions, STORED, Schema, Value};
use tantivy::{
    BitSet, Directory, DocSet, Index, IndexSettings, InvertedIndexReader, Result, Segment, SegmentReader, TERMINATED,
    TantivyDocument, TantivyError, Term,
};

use crate::catalog::BlobKey;
use crate::document::Content;
use crate::files::Files;
use crate::grams::Required;

/// What a segment holds. It is written last, and a segment without one does not count.
pub(crate) struct Manifest {
    /// The size of the other files.
    pub(crate) bytes: u64,
    /// The message of each document.
    pub(crate) blobs: Vec<BlobKey>,
}

impl Manifest {
    pub(crate) fn read(files: &Files) -> Result<Self> {
        let stored = files.atomic_read(Path::new(MANIFEST))?;
        let rest = stored.strip_prefix(version().as_bytes());
        let Some((bytes, blobs)) = rest.and_then(<[u8]>::split_first_chunk) else {
            return Err(TantivyError::InvalidArgument("another version wrote it".to_owned()));
        };
        Ok(Self {
            bytes: u64::from_le_bytes(*bytes),
            blobs: blobs.as_chunks().0.to_vec(),
        })
    }

    fn write(files: &Files, blobs: Vec<BlobKey>) -> Result<Self> {
        let bytes = files.written_bytes();
        let stored = [version().as_bytes(), &bytes.to_le_bytes(), blobs.as_flattened()].concat();
        files.atomic_write(Path::new(MANIFEST), &stored)?;
        Ok(Self { bytes, blobs })
    }
}

/// Everything that decides which terms a message has. A segment of another version is rebuilt.
pub(crate) fn version() -> String {
    let unicode = (char::UNICODE_VERSION, unicode_normalization::UNICODE_VERSION);
    format!("{FORMAT} {} {unicode:?}\n", extract::VERSION)
}

/// Writes a segment of these messages.
pub(crate) fn write(files: &Files, messages: impl Iterator<Item = (BlobKey, Content)>) -> Result<Manifest> {
    let mut schema = Schema::builder();
    schema.add_u64_field("terms", NumericOptions::default().set_indexed());
    schema.add_bytes_field("attachments", STORED);
    let builder = Index::builder().schema(schema.build()).settings(settings());
    let mut writer = builder.single_segment_index_writer::<TantivyDocument>(files.clone(), WRITER_BYTES)?;
    let mut blobs = Vec::new();
    for (blob, content) in messages {
        let mut document = TantivyDocument::new();
        for term in content.terms {
            document.add_u64(TERMS, term.into());
        }
        for text in &content.attachments {
            document.add_bytes(ATTACHMENTS, text);
        }
        writer.add_document(document)?;
        blobs.push(blob);
    }
    writer.finalize()?;
    Manifest::write(files, blobs)
}

/// Writes a segment of those messages of the sources that are `Some`.
pub(crate) fn merge(files: &Files, sources: &[(Files, Vec<Option<BlobKey>>)]) -> Result<Manifest> {
    let (mut segments, mut filters, mut blobs) = (Vec::new(), Vec::new(), Vec::new());
    for (source, kept) in sources {
        let segment = open(source)?;
        let mut alive = BitSet::with_max_value(segment.meta().max_doc());
        for (doc, blob) in (0..segment.meta().max_doc()).zip(kept) {
            if let Some(blob) = blob {
                alive.insert(doc);
                blobs.push(*blob);
            }
        }
        let mut encoded = Vec::new();
        write_alive_bitset(&alive, &mut encoded)?;
        filters.push((alive.len() < kept.len()).then(|| AliveBitSet::open(OwnedBytes::new(encoded))));
        segments.push(segment);
    }
    merge_filtered_segments(&segments, settings(), filters, files.clone())?;
    Manifest::write(files, blobs)
}

/// For each key, the documents that have its terms.
pub(crate) fn candidates(files: &Files, keys: &[Required]) -> Result<Vec<BitSet>> {
    let reader = SegmentReader::open(&open(files)?)?;
    let terms = reader.inverted_index(TERMS)?;
    let mut sets = Vec::new();
    for required in keys {
        let mut docs = Vec::new();
        match required {
            Required::All(all) => docs = with_all(&terms, all)?,
            Required::Any(any) => {
                for term in any.clone() {
                    docs.extend(with_all(&terms, &[term])?);
                }
            }
        }
        let mut set = BitSet::with_max_value(reader.max_doc());
        for doc in docs {
            set.insert(doc);
        }
        sets.push(set);
    }
    Ok(sets)
}

/// Intersects the postings, the shortest first.
fn with_all(index: &InvertedIndexReader, terms: &[u32]) -> Result<Vec<u32>> {
    let mut infos = Vec::new();
    for term in terms {
        match index.get_term_info(&Term::from_field_u64(TERMS, (*term).into()))? {
            Some(info) => infos.push(info),
            None => return Ok(Vec::new()),
        }
    }
    infos.sort_by_key(|info| info.doc_freq);
    let mut docs = Vec::new();
    for (rank, info) in infos.iter().enumerate() {
        let mut postings = index.read_postings_from_terminfo(info, IndexRecordOption::Basic)?;
        while rank == 0 && postings.doc() != TERMINATED {
            docs.push(postings.doc());
            postings.advance();
        }
        if rank > 0 {
            docs.retain(|doc| postings.doc() <= *doc && postings.seek(*doc) == *doc);
        }
        if docs.is_empty() {
            break;
        }
    }
    Ok(docs)
}

/// [`Content::attachments`] of a document.
pub(crate) fn attachments(files: &Files, doc: u32) -> Result<Vec<Vec<u8>>> {
    let document: TantivyDocument = SegmentReader::open(&open(files)?)?.get_store_reader(0)?.get(doc)?;
    let texts = document.get_all(ATTACHMENTS).filter_map(|value| value.as_bytes());
    Ok(texts.map(<[u8]>::to_vec).collect())
}

fn open(files: &Files) -> Result<Segment> {
    let segment = Index::open(files.clone())?.searchable_segments()?.pop();
    segment.ok_or_else(|| TantivyError::InvalidArgument("the segment is incomplete".to_owned()))
}

fn settings() -> IndexSettings {
    IndexSettings {
        docstore_compress_dedicated_thread: false,
        ..IndexSettings::default()
    }
}

/// Raise it with any change of the files, the terms, the folding, or the text that `mime` decodes from a message.
const FORMAT: u32 = 3;
const MANIFEST: &str = "manifest";
const TERMS: Field = Field::from_field_id(0);
const ATTACHMENTS: Field = Field::from_field_id(1);
/// It only sizes the writer's first hash table.
const WRITER_BYTES: usize = 2 * 1024 * 1024;
