//! When each path of a replayed tree last changed. A node's stat does not reveal every change, and
//! a deleted node has none.

/// Paths share this many slots, so a path may seem to have changed later than it did.
const SLOTS: usize = 4096;

#[derive(Default)]
pub(super) struct RecentChanges {
    /// An upper bound on the zxid of the latest change, by slot. Empty before the first change.
    zxids: Vec<i64>,
    /// The slots that the current record has changed. Its zxid follows at its end.
    of_record: Vec<u16>,
}

impl RecentChanges {
    pub fn note(&mut self, path: &str) {
        self.of_record.push(slot(path));
    }

    pub fn note_all(&mut self) {
        self.of_record.extend(0..SLOTS as u16);
    }

    /// Dates the changes of a record, none of which is later than `zxid`.
    pub fn end_record(&mut self, zxid: i64) {
        if !self.of_record.is_empty() {
            self.zxids.resize(SLOTS, 0);
        }
        for slot in self.of_record.drain(..) {
            self.zxids[usize::from(slot)] = zxid;
        }
    }

    pub fn may_have_changed_after(&self, path: &str, zxid: i64) -> bool {
        self.zxids.get(usize::from(slot(path))).is_some_and(|changed| *changed > zxid)
    }
}

/// Hashes with FNV-1a, which needs no entropy.
fn slot(path: &str) -> u16 {
    let mix = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    let hash = path.bytes().fold(0x811c_9dc5, mix);
    ((hash ^ (hash >> 16)) as usize % SLOTS) as u16
}
