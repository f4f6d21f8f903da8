//! Writes the responses for the objects of a collection. Objects are read only for a filter or for their data.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use groupware::{Entry, Kind, Object};
use tokio::time::Instant;
use vobject::{CardVersion, CompFilter, Component, Retrieval, Zone};

use crate::error::{Error, Result};
use crate::multistatus::{self, Wanted};
use crate::output::{CHUNK_BYTES, Output};
use crate::request::Request;
use crate::resource::{Binding, Resource};
use crate::xml::{self, Element};
use crate::{filter, properties};

pub(crate) struct Listing {
    request: Arc<Request>,
    binding: Arc<Binding>,
    wanted: Wanted,
    /// The name of `calendar-data` or `address-data`, and what it asks for.
    data: Option<(&'static str, Retrieval)>,
    card_version: Option<CardVersion>,
    zone: Zone,
    pub(crate) filter: Option<CompFilter>,
    pub(crate) results_max: usize,
    /// How a multiget spelled each object's URL. Clients look for the same text in the response.
    pub(crate) hrefs: BTreeMap<String, String>,
    pending: VecDeque<Object>,
    /// The memory that the expansion of one object may take. It grows when an object needs more.
    expansion_bytes: usize,
    match_count: usize,
    work_time: Duration,
}

impl Listing {
    pub(crate) fn new(request: Arc<Request>, binding: Arc<Binding>, root: &Element) -> Result<Self> {
        let kind = binding.collection.kind;
        let name = if kind == Kind::AddressBook {
            "CR:address-data"
        } else {
            "C:calendar-data"
        };
        let data = root.child("D:prop").and_then(|prop| prop.child(name));
        Ok(Self {
            wanted: Wanted::parse(root),
            data: data
                .map(|data| filter::retrieval(kind, data))
                .transpose()?
                .map(|it| (name, it)),
            card_version: data
                .filter(|_| kind == Kind::AddressBook)
                .and_then(|data| request.card_version(data.attribute("version"))),
            zone: filter::zone(&binding.collection, root)?,
            request,
            binding,
            filter: None,
            results_max: usize::MAX,
            hrefs: BTreeMap::new(),
            pending: VecDeque::new(),
            expansion_bytes: SMALL_EXPANSION_BYTES,
            match_count: 0,
            work_time: Duration::ZERO,
        })
    }

    pub(crate) async fn write(mut self, output: &mut Output, entries: &[Arc<Entry>]) -> Result<()> {
        let groupware = self.request.groupware().clone();
        if self.filter.is_none() && self.data.is_none() {
            for entry in entries {
                output.write(self.response(entry, None)).await;
            }
            return Ok(());
        }
        for batch in groupware::batches(entries) {
            memory::finish_work(0).await?;
            self.pending = self.binding.collection.read(batch).await?.into();
            self.expansion_bytes = SMALL_EXPANSION_BYTES;
            while !self.pending.is_empty() {
                if self.expansion_bytes > SMALL_EXPANSION_BYTES {
                    memory::reserve(memory::Purpose::Work, EXPANSION_COPIES * self.expansion_bytes).await?;
                }
                let chunk;
                (chunk, self) = groupware.blocking(move || (self.next_chunk(), self)).await;
                output.write(chunk?).await;
                if self.match_count > self.results_max {
                    output
                        .write(multistatus::failure(&self.binding.href, &Error::too_many_matches()))
                        .await;
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Works on the pending objects for a short time.
    fn next_chunk(&mut self) -> Result<String> {
        if self.work_time > WORK_TIME_MAX {
            return Err(Error::too_many_matches());
        }
        let (mut chunk, started) = (String::new(), Instant::now());
        while let Some(mut object) = self.pending.pop_front() {
            let response = match self.evaluate(&mut object) {
                Err(vobject::Error::TooManyInstances)
                    if let Some(bytes) = Retrieval::next_limit(self.expansion_bytes) =>
                {
                    self.expansion_bytes = bytes;
                    self.pending.push_front(object);
                    break;
                }
                result => result.map_err(|error| Error::invalid(self.binding.collection.kind, &error))?,
            };
            self.match_count += usize::from(response.is_some());
            if self.match_count > self.results_max {
                break;
            }
            chunk.extend(response);
            if chunk.len() >= CHUNK_BYTES || started.elapsed() > JOB_TIME {
                break;
            }
        }
        self.work_time += started.elapsed();
        Ok(chunk)
    }

    /// The object's response, if it matches. That takes the place of its bytes.
    fn evaluate(&self, object: &mut Object) -> std::result::Result<Option<String>, vobject::Error> {
        // An object that is too costly to decide matches. Otherwise one invitation could fail every query.
        if let Some(filter) = &self.filter
            && filter.matches(&Component::parse(&object.bytes)?, &self.zone) == Ok(false)
        {
            return Ok(None);
        }
        if let Some(converted) = self.card_version.and_then(|version| version.convert(&object.bytes)) {
            object.bytes = converted;
        }
        let data = match &self.data {
            Some((_, retrieval)) if retrieval.is_whole() => Some(xml::escape(&String::from_utf8_lossy(&object.bytes))),
            Some((_, retrieval)) => Some(xml::escape(
                &retrieval
                    .apply_within(&Component::parse(&object.bytes)?, &self.zone, self.expansion_bytes)?
                    .to_string(),
            )),
            None => None,
        };
        drop(std::mem::take(&mut object.bytes));
        Ok(Some(self.response(&object.entry, data)))
    }

    fn response(&self, entry: &Entry, data: Option<String>) -> String {
        let resource = Resource::Object(Arc::clone(&self.binding), entry.name.clone());
        let mut found = properties::common(&self.request, &resource, &self.wanted);
        properties::add_object(&mut found, self.binding.collection.kind, entry);
        if let (Some((name, _)), Some(data)) = (&self.data, data) {
            found.add(name, || data);
        }
        match self.hrefs.get(&entry.name) {
            Some(href) => found.into_response(href),
            None => found.into_response(&resource.href()),
        }
    }
}

/// An expansion of this size costs about as much as the buffers of the response, and needs no reservation.
const SMALL_EXPANSION_BYTES: usize = 512 << 10;
/// The occurrences, their text, and the steps of escaping it.
const EXPANSION_COPIES: usize = 4;
/// After this time a job gives its thread back to the pool.
const JOB_TIME: Duration = Duration::from_millis(50);
/// The time that one report may spend on filters and recurrences.
const WORK_TIME_MAX: Duration = Duration::from_secs(60);
