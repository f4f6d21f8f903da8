//! The write-back layer over a computer's index. It dies with the process, and the engine below it stays.

use std::sync::Arc;

use cluster::environment::Environment;
use core_types::KvEngine;
use core_types::mutants::{self, Mutant};
use raft::index::WriteBack;

use super::Host;

/// Small, so that flushes by size and back-pressure happen.
const FLUSH_BYTES: usize = 8 * 1024;

impl Host {
    /// Its index, with what a running process has not flushed yet.
    #[must_use]
    pub fn index(&self) -> Arc<dyn KvEngine> {
        let state = self.lock();
        match state.write_back.upgrade() {
            Some(layer) => layer,
            None => state.engine.clone(),
        }
    }

    pub(super) fn with_write_back(&self, machine: Environment) -> Environment {
        // The layer would join the two batches of this planted bug into one.
        if mutants::is_planted(Mutant::AppliedApart) {
            return machine;
        }
        let engine = WriteBack::start(machine.engine, Arc::clone(&machine.pool), FLUSH_BYTES);
        self.lock().write_back = Arc::downgrade(&engine);
        Environment { engine, ..machine }
    }
}
