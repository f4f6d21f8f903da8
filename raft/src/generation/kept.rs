//! The one pin that outlives the process: the fork point of an island.
//!
//! A row names the pin, and is durable after [`GroupRows::checkpoint`]. The whole index can be lost, so callers must be
//! able to do without the pin.

use std::sync::Arc;

use core_types::{Batch, KvError};

use super::{BASES, GroupRows, META_KEPT, Pin, SPACE_META, SPACE_SAVES};

/// A pin that stays open although no caller holds it.
pub(super) struct Kept {
    id: u64,
    base: u8,
    machine_row: Vec<u8>,
}

impl Kept {
    fn decode(row: &[u8]) -> Option<Self> {
        let (base, rest) = row.split_first().filter(|(base, _)| **base < BASES)?;
        let (id, machine_row) = rest.split_first_chunk()?;
        Some(Self {
            id: u64::from_be_bytes(*id),
            base: *base,
            machine_row: machine_row.to_vec(),
        })
    }
}

impl Pin {
    /// Retains this pin across restarts, replacing any other. `machine_row` is the state machine's row at the pin.
    pub(crate) fn keep(&self, machine_row: Vec<u8>) -> Result<(), KvError> {
        let (rows, id, base) = (&self.rows, self.id, self.base);
        let mut batch = Batch::default();
        batch.put(rows.kept_key(), [&[base][..], &id.to_be_bytes(), &machine_row].concat());
        rows.engine.write(&batch)?;
        rows.pins().shared.push(id);
        rows.replace_kept(Some(Kept { id, base, machine_row }));
        Ok(())
    }
}

impl GroupRows {
    /// The retained pin, and the state machine's row at that pin.
    pub(crate) fn kept(self: &Arc<Self>) -> Option<(Pin, Vec<u8>)> {
        let pins = &mut *self.pins();
        let kept = pins.kept.as_ref()?;
        pins.shared.push(kept.id);
        let pin = Pin {
            rows: Arc::clone(self),
            id: kept.id,
            base: kept.base,
        };
        Some((pin, kept.machine_row.clone()))
    }

    /// Stops retaining the pin. Callers that still hold it can keep reading.
    pub(crate) fn release_kept(&self) -> Result<(), KvError> {
        if self.pins().kept.is_some() {
            let mut batch = Batch::default();
            batch.delete(self.kept_key());
            self.engine.write(&batch)?;
            self.replace_kept(None);
        }
        Ok(())
    }

    /// Reopens the retained pin, and returns its base. The base's other saved rows are garbage.
    pub(super) fn find_kept(&self) -> Result<Option<u8>, KvError> {
        let Some(kept) = self.engine.get(&self.kept_key())?.as_deref().and_then(Kept::decode) else {
            return Ok(None);
        };
        let (id, base) = (kept.id, kept.base);
        let saved = self.pins_with_saves(base)?;
        let mut pins = self.pins();
        for pin in saved.into_iter().chain([id]) {
            pins.last = pins.last.max(pin);
            if pin < id {
                pins.garbage.push(self.save_key(base, pin, &[]));
            } else if base == self.live() {
                pins.saved.insert(pin);
            }
        }
        pins.open.insert(id, base);
        pins.kept = Some(kept);
        Ok(Some(base))
    }

    fn pins_with_saves(&self, base: u8) -> Result<Vec<u64>, KvError> {
        let (space, mut pins) = (self.key(SPACE_SAVES | base, &[]), Vec::new());
        let mut from = Some(0_u64);
        while let Some(first) = from.take() {
            self.scan_under(&space, (&first.to_be_bytes(), &[0xFF]), false, &mut |key, _| {
                let pin = key.first_chunk().copied().map(u64::from_be_bytes);
                pins.extend(pin);
                from = pin.and_then(|pin| pin.checked_add(1));
                false
            })?;
        }
        Ok(pins)
    }

    fn replace_kept(&self, kept: Option<Kept>) {
        let before = std::mem::replace(&mut self.pins().kept, kept);
        if let Some(Kept { id, base, .. }) = before {
            self.close(id, base);
        }
    }

    fn kept_key(&self) -> Vec<u8> {
        self.key(SPACE_META, &[META_KEPT])
    }
}
