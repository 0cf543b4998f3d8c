//! The kinds of damage to a file.
//!
//! Allocated space and unused slots are zeros, and damage there shows little. So positions count
//! only the bytes that are not zero.

use std::fmt;
use std::ops::Range;

use milena_protocol::record::batch::HEADER_BYTES;
use milena_protocol::record::run::Batches;
use milena_seeds::Rng;

const SECTOR_BYTES: usize = 512;
/// Zeros, and the filler of the sync journal.
const UNUSED_SECTORS: [[u8; SECTOR_BYTES]; 2] = [[0; SECTOR_BYTES], [0xe5; SECTOR_BYTES]];

/// One of a file's batches or bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Which {
    First,
    Middle,
    Last,
}

impl Which {
    const ALL: [Self; 3] = [Self::First, Self::Middle, Self::Last];

    fn of<T: Clone>(self, list: &[T]) -> Option<T> {
        match self {
            Self::First => list.first(),
            Self::Middle => list.get(list.len() / 2),
            Self::Last => list.last(),
        }
        .cloned()
    }

    fn name(self) -> &'static str {
        ["first", "middle", "last"][self as usize]
    }
}

/// A field of a batch: its name, position and size in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Field(&'static str, usize, usize);

/// The first four are outside the batch's checksum.
const FIELDS: [Field; 14] = [
    Field("base-offset", 0, 8),
    Field("length", 8, 4),
    Field("leader-epoch", 12, 4),
    Field("magic", 16, 1),
    Field("crc", 17, 4),
    Field("attributes", 21, 2),
    Field("last-offset-delta", 23, 4),
    Field("base-timestamp", 27, 8),
    Field("max-timestamp", 35, 8),
    Field("producer-id", 43, 8),
    Field("producer-epoch", 51, 2),
    Field("base-sequence", 53, 4),
    Field("record-count", 57, 4),
    Field("body", HEADER_BYTES, 8),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Damage {
    /// The stop alone.
    None,
    Deleted,
    Emptied,
    CutInTheMiddle,
    CutBeforeBatch(Which),
    FlippedByte(Which),
    FlippedField(Field, Which),
    /// Each replica is damaged in another batch.
    FlippedOnEveryReplica(Field),
    ZeroedSector(Which),
    Garbage,
    /// The file is replaced by the last different copy that was made while the log was written.
    OlderVersion,
}

/// What a damage is applied to.
pub(super) struct DamagedFile<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) older: Option<&'a [u8]>,
    pub(super) node: usize,
}

impl Damage {
    /// Returns the kinds that change a file, each with another result.
    pub(super) fn all_for(file: &DamagedFile<'_>, nodes: usize) -> Vec<Self> {
        let mut kinds = vec![Self::Deleted, Self::Emptied, Self::CutInTheMiddle];
        kinds.extend([Self::Garbage, Self::OlderVersion]);
        kinds.extend(Which::ALL.map(Self::ZeroedSector));
        let count = batches(file.bytes).len();
        if count == 0 {
            kinds.extend(Which::ALL.map(Self::FlippedByte));
        }
        kinds.extend([Which::Middle, Which::Last].map(Self::CutBeforeBatch));
        kinds.extend(FIELDS.iter().flat_map(|it| Which::ALL.map(|at| Self::FlippedField(*it, at))));
        let mut results = vec![Some(file.bytes.to_vec())];
        kinds.retain(|kind| {
            let result = kind.apply(file, 0);
            let is_new = !results.contains(&result);
            results.push(result);
            is_new
        });
        if nodes > 1 && count >= nodes {
            let [base_offset, length, leader_epoch, .., body] = FIELDS;
            let fields = [base_offset, length, leader_epoch, body];
            kinds.extend(fields.map(Self::FlippedOnEveryReplica));
        }
        kinds
    }

    /// Returns the file's new content, or `None` if it is deleted.
    pub(super) fn apply(self, file: &DamagedFile<'_>, seed: u64) -> Option<Vec<u8>> {
        let (mut bytes, mut rng) = (file.bytes.to_vec(), Rng::new(seed));
        let batch = |which: Which| which.of(&batches(file.bytes));
        match self {
            Self::None => {}
            Self::Deleted => return None,
            Self::Emptied => bytes.clear(),
            Self::CutInTheMiddle => {
                bytes.truncate(used_byte(file.bytes, Which::Middle).unwrap_or(0))
            }
            Self::CutBeforeBatch(which) => {
                bytes.truncate(batch(which).map_or(usize::MAX, |batch| batch.start));
            }
            Self::FlippedByte(which) => {
                if let Some(position) = used_byte(file.bytes, which) {
                    bytes[position] ^= 1 << rng.below(8);
                }
            }
            Self::FlippedField(Field(_, position, size), which) => {
                // A low bit gives a plausible value, which is harder to notice.
                let bits = if rng.one_in(3) { size * 8 } else { 4 };
                if let (Some(batch), bit) = (batch(which), rng.index(bits)) {
                    bytes[batch.start + position + size - 1 - bit / 8] ^= 1 << (bit % 8);
                }
            }
            Self::FlippedOnEveryReplica(field) => {
                let which = Which::ALL[(file.node + rng.index(3)) % 3];
                return Self::FlippedField(field, which).apply(file, seed);
            }
            Self::ZeroedSector(which) => {
                let sector = used_byte(file.bytes, which).unwrap_or(0) / SECTOR_BYTES;
                bytes.chunks_mut(SECTOR_BYTES).nth(sector).unwrap_or_default().fill(0);
            }
            Self::Garbage => {
                bytes.resize(if bytes.is_empty() { 64 } else { bytes.len() }, 0);
                for word in bytes.chunks_mut(8) {
                    word.copy_from_slice(&rng.draw().to_le_bytes()[..word.len()]);
                }
            }
            Self::OlderVersion => return Some(file.older.unwrap_or(file.bytes).to_vec()),
        }
        Some(bytes)
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::None => write!(f, "intact"),
            Self::Deleted => write!(f, "deleted"),
            Self::Emptied => write!(f, "emptied"),
            Self::CutInTheMiddle => write!(f, "cut-in-the-middle"),
            Self::CutBeforeBatch(which) => write!(f, "cut-before-{}-batch", which.name()),
            Self::FlippedByte(which) => write!(f, "flip-{}-byte", which.name()),
            Self::FlippedField(field, which) => write!(f, "flip-{}-{}", which.name(), field.0),
            Self::FlippedOnEveryReplica(field) => write!(f, "flip-everywhere-{}", field.0),
            Self::ZeroedSector(which) => write!(f, "zero-{}-sector", which.name()),
            Self::Garbage => write!(f, "garbage"),
            Self::OlderVersion => write!(f, "older-version"),
        }
    }
}

/// Returns the positions of the valid batches with which a file begins.
fn batches(bytes: &[u8]) -> Vec<Range<usize>> {
    let mut end = 0;
    let valid = Batches::new(bytes).take_while(|batch| batch.verify_crc().is_ok());
    valid
        .map(|batch| {
            end += batch.total_bytes();
            end - batch.total_bytes()..end
        })
        .collect()
}

fn used_byte(bytes: &[u8], which: Which) -> Option<usize> {
    let sectors = bytes.chunks(SECTOR_BYTES).zip((0..).step_by(SECTOR_BYTES));
    let sectors = sectors.filter(|(sector, _)| !UNUSED_SECTORS.iter().any(|it| it == sector));
    let used = sectors.flat_map(|(sector, start)| (start..).zip(sector)).filter(|it| *it.1 != 0);
    which.of(&used.map(|(position, _)| position).collect::<Vec<usize>>())
}
