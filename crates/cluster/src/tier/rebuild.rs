//! Rebuilds a lost manifest from what its objects hold.
//!
//! A folder can also have failed uploads, and objects that were replaced or cut off. Where objects
//! overlap, the later upload counts. Offsets that no object has are listed under an id that does
//! not exist, so that their loss is reported, and a leader that has them uploads them again.

use std::collections::BTreeMap;
use std::ops::Range;

use milena_protocol::ids::{Offset, ProducerId, Timestamp};

use super::manifest::{AbortedRange, EpochStart, Manifest, ObjectId, TierObject};

/// An intact object with at least one batch.
#[derive(Clone, Debug, Default)]
pub struct FoundObject {
    /// Its offsets are those of its batches.
    pub entry: TierObject,
    pub epochs: Vec<EpochStart>,
    /// Whether compaction has removed records from between its first and last.
    pub is_sparse: bool,
    /// Whether a cut has dropped some or all of it.
    pub was_cut: bool,
    /// The aborted transactions that its index lists.
    pub aborted: Vec<AbortedRange>,
    /// The offset of each producer's first marker, and whether that aborts.
    pub first_markers: BTreeMap<ProducerId, (Offset, bool)>,
    /// The first offset in this object of each transaction that is open at its end.
    pub open: BTreeMap<ProducerId, Offset>,
}

#[derive(Clone, Debug)]
pub struct RebuiltManifest {
    pub manifest: Manifest,
    /// The offsets that no object has.
    pub missing: Vec<Range<Offset>>,
    /// The offsets that no object has either, but which compaction may have removed.
    pub unverified: Vec<Range<Offset>>,
    /// The objects that are not listed, also those below the log start.
    pub unused: Vec<ObjectId>,
}

/// Adds objects to `manifest`, which has none and ends at its log start. Its generation must be
/// above theirs. In a compacted topic, a gap between objects need not be a loss.
pub fn rebuild_manifest(
    mut manifest: Manifest,
    mut found: Vec<FoundObject>,
    is_compacted: bool,
) -> RebuiltManifest {
    let mut unused: Vec<ObjectId> = found.iter().map(|object| object.entry.id).collect();
    found.retain(|object| object.entry.end_offset > manifest.log_start);
    let (mut missing, mut unverified, mut was_sparse) = (Vec::new(), Vec::new(), false);
    let mut open = OpenTransactions::default();
    for object in newest_objects(found) {
        let (mut entry, end) = (object.entry, manifest.end_offset);
        let known_epoch = manifest.epochs.last().map(|it| it.epoch);
        let is_outdated = object.epochs.first().is_some_and(|it| Some(it.epoch) < known_epoch);
        if is_outdated || entry.end_offset <= end {
            continue;
        }
        if end < entry.base_offset && (is_compacted || was_sparse || object.is_sparse) {
            unverified.push(end..entry.base_offset);
            entry.base_offset = end;
            // If their markers are lost, a later commit would be taken for theirs.
            open.by_producer.retain(|_, (_, listed)| listed.is_none());
        } else if end < entry.base_offset {
            let id = ObjectId { generation: manifest.generation, nonce: missing.len() as u64 };
            manifest.objects.push(placeholder(id, end..entry.base_offset, entry.max_timestamp));
            missing.push(end..entry.base_offset);
            // Their markers may be among the missing records.
            open = OpenTransactions::default();
        }
        for epoch in object.epochs.iter().filter(|it| it.start_offset < entry.end_offset) {
            if manifest.epochs.last().is_none_or(|known| known.epoch < epoch.epoch) {
                manifest.epochs.push(*epoch);
            }
        }
        manifest.aborted.extend(open.advance(&object));
        manifest.objects.push(entry);
        (manifest.end_offset, was_sparse) = (entry.end_offset, object.is_sparse);
    }
    let mut listed: Vec<ObjectId> = manifest.listed_ids().collect();
    listed.sort();
    unused.retain(|id| listed.binary_search(id).is_err());
    RebuiltManifest { manifest, missing, unverified, unused }
}

/// Returns objects that do not overlap, in the order of their offsets.
fn newest_objects(mut found: Vec<FoundObject>) -> impl Iterator<Item = FoundObject> {
    found.sort_by_key(|object| object.entry.id);
    let mut chosen: BTreeMap<Offset, FoundObject> = BTreeMap::new();
    for mut object in found.into_iter().rev() {
        let TierObject { base_offset, end_offset, .. } = object.entry;
        let earlier = chosen.range(..=base_offset).next_back();
        if earlier.is_some_and(|(_, it)| it.entry.end_offset > base_offset) {
            continue;
        }
        let next = chosen.range(base_offset..).next().map(|(start, _)| *start);
        match next.filter(|start| *start < end_offset) {
            Some(cut) => (object.entry.end_offset, object.entry.producers_bytes) = (cut, 0),
            None if object.was_cut => continue,
            None => {}
        }
        chosen.insert(base_offset, object);
    }
    chosen.into_values()
}

fn placeholder(id: ObjectId, offsets: Range<Offset>, max_timestamp: Timestamp) -> TierObject {
    let Range { start: base_offset, end: end_offset } = offsets;
    TierObject { id, base_offset, end_offset, max_timestamp, index_bytes: 1, ..Default::default() }
}

#[derive(Default)]
struct OpenTransactions {
    /// The first offset of each transaction, and the one of its abort if an index lists that.
    by_producer: BTreeMap<ProducerId, (Offset, Option<Offset>)>,
    /// Whether the last object may have batches beyond its end.
    is_after_cut: bool,
}

impl OpenTransactions {
    /// Returns notes for the transactions that end in the next object, and whose markers contradict
    /// the index of an earlier one.
    fn advance(&mut self, object: &FoundObject) -> Vec<AbortedRange> {
        let (end, mut notes) = (object.entry.end_offset, Vec::new());
        for (&producer_id, &(last_offset, aborts)) in &object.first_markers {
            match (last_offset < end).then(|| self.by_producer.remove(&producer_id)).flatten() {
                Some((first_offset, None)) if aborts => {
                    notes.push(AbortedRange { producer_id, first_offset, last_offset });
                }
                Some((_, Some(first))) if !aborts => {
                    notes.push(AbortedRange::committed(first, last_offset));
                }
                // The former marker hid it in an object that was cut.
                None if self.is_after_cut => notes.extend(object.aborted.iter().filter(|it| {
                    it.last_offset == last_offset && it.first_offset < object.entry.base_offset
                })),
                _ => {}
            }
        }
        for (&producer_id, &first) in object.open.iter().filter(|(_, first)| **first < end) {
            let lists = |it: &&AbortedRange| {
                it.producer_id == producer_id && (it.first_offset..it.last_offset).contains(&first)
            };
            let listed = object.aborted.iter().find(lists).map(|it| it.first_offset);
            self.by_producer.entry(producer_id).or_insert((first, listed));
        }
        self.is_after_cut = object.entry.producers_bytes == 0;
        let spanning = object.aborted.iter().filter(|it| it.overlaps(&(end..end)));
        for &AbortedRange { producer_id, first_offset, .. } in spanning {
            if self.is_after_cut {
                self.by_producer.entry(producer_id).or_insert((first_offset, Some(first_offset)));
            }
        }
        notes
    }
}
