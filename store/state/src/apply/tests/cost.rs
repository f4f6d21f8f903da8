//! How much of the index an op reads.

use std::collections::BTreeSet;
use std::sync::Mutex;

use super::*;

/// Records the reads of an engine.
struct Recorder<'a> {
    engine: &'a MemoryEngine,
    gets: Mutex<Vec<Vec<u8>>>,
    /// Scans, and the rows that they visited.
    scanned: Mutex<(usize, usize)>,
}

impl KvRead for Recorder<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        self.gets.lock().unwrap().push(key.to_vec());
        self.engine.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), KvError> {
        self.scanned.lock().unwrap().0 += 1;
        self.engine.scan(from, to, &mut |key, value| {
            self.scanned.lock().unwrap().1 += 1;
            visit(key, value)
        })
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), KvError> {
        self.engine.scan_back(from, to, visit)
    }
}

/// Applies an op. Returns the keys of its point reads, and the numbers of its scans and scanned rows.
fn reads(group: &mut Group, op: MailboxOp) -> (Vec<Vec<u8>>, (usize, usize)) {
    let command = group.command(Op::Mailbox(op));
    let recorder = Recorder {
        engine: &group.engine,
        gets: Mutex::default(),
        scanned: Mutex::default(),
    };
    let applied = apply(&recorder, group.kind, &command).unwrap();
    group.engine.write(&applied.batch).unwrap();
    assert_eq!(
        group.reader().digest().unwrap(),
        digest::recomputed(&group.engine).unwrap()
    );
    (
        recorder.gets.into_inner().unwrap(),
        recorder.scanned.into_inner().unwrap(),
    )
}

#[test]
fn a_delivery_reads_no_row_twice() {
    let (gets, (scans, _)) = reads(&mut Group::with_ann(), delivery(1, INBOX));
    assert_eq!(gets.iter().collect::<BTreeSet<_>>().len(), gets.len());
    assert!(gets.len() <= 13 && scans <= 1, "{} reads, {scans} scans", gets.len());
}
