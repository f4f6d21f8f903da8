//! The properties of an Email that come from its message (RFC 8621 4.1.3 and 4.1.4).

use std::cell::Cell;
use std::collections::BTreeSet;

use core_types::limits::{BLOB_FRAME_BYTES, MIME_REFERENCES_MAX};
use jmap_proto::{Object, weight};
use mime::{Field, Kind, Structure};
use serde_json::{Value, json};

use crate::body::{self, Body, Indexed};
use crate::content::{Content, body_value};
use crate::header::{self, Form, HeaderProperty};
use crate::{Selection, resources};

/// Reads one message. Feed it as long as it has a [`Self::position`], then call [`Self::finish`].
pub struct Reader<'a> {
    selection: &'a Selection,
    structure: &'a Structure,
    blob_id: &'a str,
    charset: Option<&'a [u8]>,
    body: Body<'a>,
    content: Content<'a>,
    needs_octets: bool,
}

impl<'a> Reader<'a> {
    /// `with_header` asks for [`Self::header`].
    #[must_use]
    pub fn new(selection: &'a Selection, structure: &'a Structure, blob_id: &'a str, with_header: bool) -> Self {
        let (body, mut content) = (Body::of(structure), Content::default());
        let wants = |name| selection.email.contains_key(name);
        let listed = union(&[
            (wants("bodyStructure"), &body.all),
            (wants("textBody"), &body.text),
            (wants("htmlBody"), &body.html),
            (wants("attachments"), &body.attachments),
        ]);
        let valued = union(&[
            (selection.all_values, &body.all),
            (selection.text_values, &body.text),
            (selection.html_values, &body.html),
        ]);
        let with_header = with_header || selection.email.keys().any(|name| needs_header(name, structure));
        let prefers_header = selection.email.keys().any(|name| prefers_header(name, structure));
        let part_headers = selection.part.keys().any(|name| name.starts_with("header"));
        for &item @ (index, part) in &body.all {
            let is_listed = listed.contains(&index);
            if index == 0 && (with_header || prefers_header) || is_listed && part_headers {
                content.want_header(item);
            }
            if part.kind == Kind::Leaf {
                let has_value = part.is_text() && valued.contains(&index) && wants("bodyValues");
                let has_size = is_listed && selection.part.contains_key("size");
                content.want_body(item, has_size, has_value.then_some(selection.value_bytes_max));
            }
        }
        let needs_octets = with_header || !listed.is_empty() || !valued.is_empty();
        Self {
            selection,
            structure,
            blob_id,
            charset: structure.text_charset(),
            body,
            content,
            needs_octets,
        }
    }

    /// The offset of the next octets that it wants.
    #[must_use]
    pub fn position(&self) -> Option<u64> {
        self.content.position()
    }

    /// Whether it wants octets beyond the message's header.
    #[must_use]
    pub fn needs_body(&self) -> bool {
        self.content.end() > self.structure.root().map(|root| root.body_start)
    }

    /// About the peak memory of reading the message. Ask before it is fed.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let (kept, read) = self.content.pending_bytes();
        3 * (kept + read.min(BLOB_FRAME_BYTES))
    }

    /// False if the structure will do in case the octets cannot be read.
    #[must_use]
    pub fn needs_octets(&self) -> bool {
        self.needs_octets
    }

    /// Takes any number of octets from [`Self::position`] on.
    pub fn feed(&mut self, piece: &[u8]) {
        self.content.feed(piece);
    }

    /// The message's header, once it has been fed.
    #[must_use]
    pub fn header(&self) -> &[u8] {
        self.content.headers.get(&0).map_or(&[], Vec::as_slice)
    }

    /// The properties, whose memory is taken from `room`. `None` if they do not fit.
    pub fn finish(&mut self, room: &mut usize) -> Option<Object> {
        let room = Room(Cell::from_mut(room));
        let mut values = Object::new();
        for (index, bytes) in std::mem::take(&mut self.content.texts) {
            let value = body_value(self.structure.parts.get(index)?, bytes, self.selection.value_bytes_max);
            values.insert(index.to_string(), room.take(value)?);
        }
        let (fields, mut email) = (self.fields(0), Object::new());
        for (name, property) in &self.selection.email {
            let is_in_header =
                needs_header(name, self.structure) || prefers_header(name, self.structure) && !fields.is_empty();
            let value = match (name.as_str(), property) {
                ("bodyValues", _) => std::mem::take(&mut values).into(),
                ("bodyStructure", _) => self.part(*self.body.all.first()?, room)?,
                ("textBody", _) => self.parts(&self.body.text, room)?,
                ("htmlBody", _) => self.parts(&self.body.html, room)?,
                ("attachments", _) => self.parts(&self.body.attachments, room)?,
                ("headers", _) => room.take(all_fields(&fields))?,
                (_, Some(property)) if is_in_header => self.field(&fields, property, room)?,
                _ => room.take(self.summary(name).into())?,
            };
            email.insert(room.take_key(name)?, value);
        }
        Some(email)
    }

    /// A property that the structure holds.
    fn summary(&self, name: &str) -> Option<Value> {
        let envelope = self.structure.envelope()?;
        let addresses = |list: &[mime::Address]| (!list.is_empty()).then(|| header::addresses(list, self.charset));
        Some(match name {
            "hasAttachment" => self.body.has_attachment().into(),
            "preview" => self.structure.preview.as_str().into(),
            "from" => addresses(&envelope.from)?,
            "to" => addresses(&envelope.to)?,
            "cc" => addresses(&envelope.cc)?,
            "bcc" => addresses(&envelope.bcc)?,
            "subject" => Form::Text.read(envelope.subject.as_ref()?, self.charset),
            "sentAt" => Form::Date.read(envelope.date.as_ref()?, None),
            "messageId" => Form::MessageIds.read(envelope.message_id.as_ref()?, None),
            "inReplyTo" => Form::MessageIds.read(envelope.in_reply_to.as_ref()?, None),
            "references" => header::non_empty(self.structure.references.iter().map(|id| header::raw(id)).collect()),
            _ => return None,
        })
    }

    fn parts(&self, parts: &[Indexed<'_>], room: Room<'_>) -> Option<Value> {
        parts.iter().map(|part| self.part(*part, room)).collect()
    }

    fn part(&self, item @ (index, part): Indexed<'_>, room: Room<'_>) -> Option<Value> {
        let (fields, mut object) = (self.fields(index), Object::new());
        for (name, property) in &self.selection.part {
            let value = match property {
                Some(property) => self.field(&fields, property, room)?,
                None if name == "headers" => room.take(all_fields(&fields))?,
                None => room.take(self.part_property(item, name).into())?,
            };
            object.insert(room.take_key(name)?, value);
        }
        // Not a default property, but clients expect `bodyStructure` to be a tree all the same.
        if part.kind == Kind::Multipart {
            object.insert("subParts".to_owned(), self.parts(&self.body.children(index), room)?);
        }
        room.spend(OBJECT_BYTES).map(|()| object.into())
    }

    fn part_property(&self, (index, part): Indexed<'_>, name: &str) -> Option<Value> {
        let is_multipart = part.kind == Kind::Multipart;
        Some(match name {
            "partId" if !is_multipart => index.to_string().into(),
            "blobId" if !is_multipart => format!("{}-{index}", self.blob_id).into(),
            "size" if is_multipart => 0.into(),
            "size" => self
                .content
                .sizes
                .get(&index)
                .copied()
                .unwrap_or_else(|| part.body_bytes())
                .into(),
            "name" => body::name(part, self.charset).into(),
            "type" => format!("{}/{}", part.content_type.main, part.content_type.sub).into(),
            "charset" if part.is_text() => header::raw(part.charset().unwrap_or(b"us-ascii")).into(),
            "charset" => header::raw(part.charset()?).into(),
            "disposition" => body::disposition(part).into(),
            "cid" => {
                let id = part.content_id.as_ref()?;
                header::bracketed(id)
                    .into_iter()
                    .next()
                    .unwrap_or_else(|| header::raw(id))
                    .into()
            }
            "language" => header::non_empty(part.language.iter().map(|tag| header::raw(tag)).collect()),
            "location" => resources::location(part)?.into(),
            _ => return None,
        })
    }

    fn fields(&self, index: usize) -> Vec<Field<'_>> {
        let fields = self
            .content
            .headers
            .get(&index)
            .into_iter()
            .flat_map(|header| mime::fields(header));
        fields.filter(|field| !field.name.is_empty()).take(FIELDS_MAX).collect()
    }

    fn field(&self, fields: &[Field<'_>], property: &HeaderProperty, room: Room<'_>) -> Option<Value> {
        let named = fields.iter().filter(|field| field.is(&property.field));
        let mut values = named.map(|field| room.take(property.form.read(field.value, self.charset)));
        if property.all {
            values.collect()
        } else {
            values.next_back().unwrap_or(Some(Value::Null))
        }
    }
}

/// The memory that the response may still take.
#[derive(Clone, Copy)]
struct Room<'a>(&'a Cell<usize>);

impl Room<'_> {
    fn spend(self, bytes: usize) -> Option<()> {
        self.0.get().checked_sub(bytes).map(|left| self.0.set(left))
    }

    fn take(self, value: Value) -> Option<Value> {
        self.spend(weight(&value)).map(|()| value)
    }

    fn take_key(self, key: &str) -> Option<String> {
        self.spend(size_of::<(String, Value)>() + key.len())
            .map(|()| key.to_owned())
    }
}

/// The envelope has From in place of a missing Sender or Reply-To, and the structure drops old references.
fn needs_header(property: &str, structure: &Structure) -> bool {
    match property {
        "sender" | "replyTo" => true,
        "references" => structure.references.len() >= MIME_REFERENCES_MAX,
        _ => property.starts_with("header"),
    }
}

/// Of a repeated field the envelope has the first, and JMAP shows the last.
fn prefers_header(property: &str, structure: &Structure) -> bool {
    structure.partial_envelope && matches!(property, "subject" | "from" | "to" | "cc" | "bcc")
}

fn union(lists: &[(bool, &Vec<Indexed<'_>>)]) -> BTreeSet<usize> {
    let wanted = lists.iter().filter(|(is_wanted, _)| *is_wanted);
    wanted
        .flat_map(|(_, list)| list.iter().map(|(index, _)| *index))
        .collect()
}

fn all_fields(fields: &[Field<'_>]) -> Value {
    let object = |field: &Field<'_>| json!({"name": header::raw(field.name), "value": header::raw(field.value)});
    fields.iter().map(object).collect()
}

/// The fields of one header that are read. Cost: an object for each.
const FIELDS_MAX: usize = 10_000;
/// About the memory of a small JSON object.
const OBJECT_BYTES: usize = 512;
