//! An index of the `_schemas` topic: which schemas exist, and at which offsets their texts are
//! stored. The texts stay in the topic, because those of a large registry would not fit in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::choice::{self, Candidate};
use super::record::{RecordKey, SchemaRecord, SubjectDeletion};
use crate::context::{self, Contexts};
use crate::payload::SchemaId;
use crate::sources::MAX_SUBJECT_BYTES;

/// The maximum memory use of the index, in bytes: enough for a hundred thousand versions.
const MAX_BYTES: usize = 32 << 20;
/// The approximate memory use of a version, without its subject name.
const VERSION_BYTES: usize = 250;
/// The maximum number of versions whose damaged records are remembered individually.
const MAX_DAMAGED: usize = 1_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexedVersion {
    /// The subject, usually the topic name followed by `-key` or `-value`.
    pub subject: Arc<str>,
    /// The version number, starting at 1.
    pub version: i32,
    /// The schema id, which several subjects may share.
    pub id: u32,
    /// Whether the version is soft-deleted. Records may still need it.
    pub is_deleted: bool,
    /// The offset of the `_schemas` record that holds its text.
    pub offset: i64,
    guid: u128,
}

/// A key of the index: subject and version.
type VersionKey = (Arc<str>, i32);

#[derive(Debug, Default)]
pub struct SchemaIndex {
    versions: BTreeMap<VersionKey, IndexedVersion>,
    ids: BTreeSet<(u32, VersionKey)>,
    guids: BTreeSet<(u128, VersionKey)>,
    /// The versions whose latest record is damaged, with its offset.
    damaged: BTreeMap<VersionKey, i64>,
    /// The offset of the first damaged record that no later record can replace.
    first_damaged: Option<i64>,
    /// Whether a version was left out because of [`MAX_BYTES`].
    is_full: bool,
    bytes: usize,
    /// The offset before which the topic's records have been deleted.
    pub log_start_offset: i64,
    /// The offset after the last record that was added.
    pub next_offset: i64,
}

impl SchemaIndex {
    /// Applies a record of `_schemas`. Records that do not concern a schema are ignored.
    pub fn add(&mut self, offset: i64, key: &[u8], value: Option<&[u8]>) {
        if offset < self.next_offset {
            return;
        }
        self.next_offset = offset + 1;
        let Ok(key) = serde_json::from_slice::<RecordKey>(key) else {
            self.first_damaged.get_or_insert(offset);
            return;
        };
        let subject: Arc<str> = key.subject.unwrap_or_default().into();
        match &*key.keytype {
            "SCHEMA" => {
                let version_key = (subject, key.version.unwrap_or_default());
                self.remove(&version_key);
                let is_usable = version_key.0.len() <= MAX_SUBJECT_BYTES;
                match value.map(serde_json::from_slice::<SchemaRecord>) {
                    None => {}
                    Some(Ok(value)) if is_usable => self.insert(version_key, offset, &value),
                    Some(_) if is_usable && self.damaged.len() < MAX_DAMAGED => {
                        self.damaged.insert(version_key, offset);
                    }
                    Some(_) => self.first_damaged = self.first_damaged.or(Some(offset)),
                }
            }
            "DELETE_SUBJECT" => {
                let last = value.and_then(|value| {
                    serde_json::from_slice::<SubjectDeletion>(value).ok().map(|it| it.version)
                });
                let Some(last) = last.filter(|last| *last >= 0) else { return };
                let deleted = (subject.clone(), 0)..=(subject, last);
                for (_, version) in self.versions.range_mut(deleted) {
                    version.is_deleted = true;
                }
            }
            _ => {}
        }
    }

    fn remove(&mut self, version_key: &VersionKey) {
        self.damaged.remove(version_key);
        if let Some(old) = self.versions.remove(version_key) {
            self.ids.remove(&(old.id, version_key.clone()));
            self.guids.remove(&(old.guid, version_key.clone()));
            self.bytes -= VERSION_BYTES + version_key.0.len();
        }
    }

    fn insert(&mut self, version_key: VersionKey, offset: i64, record: &SchemaRecord) {
        let bytes = VERSION_BYTES + version_key.0.len();
        if self.bytes + bytes > MAX_BYTES {
            self.is_full = true;
            return;
        }
        let version = IndexedVersion {
            subject: version_key.0.clone(),
            version: version_key.1,
            id: record.id,
            is_deleted: record.deleted,
            offset,
            guid: record.guid(),
        };
        self.bytes += bytes;
        self.ids.insert((version.id, version_key.clone()));
        self.guids.insert((version.guid, version_key.clone()));
        self.versions.insert(version_key, version);
    }

    pub fn offset_of(&self, subject: &str, version: i32) -> Option<i64> {
        let offset = self.versions.get(&(subject.into(), version))?.offset;
        (offset >= self.log_start_offset).then_some(offset)
    }

    /// Returns a clause that says why a registered schema may be missing from the index.
    pub fn incompleteness(&self) -> Option<String> {
        let damaged = self.damaged.values().copied().chain(self.first_damaged).min();
        let start = self.log_start_offset;
        match damaged {
            Some(offset) => Some(damage_at(offset)),
            None if start > 0 => {
                Some(format!("the records of _schemas before offset {start} have been deleted"))
            }
            None => self.is_full.then(|| "_schemas has too many schemas to index".to_owned()),
        }
    }

    /// Finds the version that an id refers to in a record whose usual subject is `own`.
    ///
    /// # Errors
    /// A sentence, if there is no such schema or contexts disagree about it.
    pub fn find(
        &self,
        id: SchemaId,
        own: &str,
        contexts: &Contexts,
    ) -> Result<&IndexedVersion, String> {
        let least = || (Arc::from(""), i32::MIN);
        let found: Vec<&VersionKey> = match id {
            SchemaId::Number(id) => {
                let found = self.ids.range((id, least())..).take_while(|one| one.0 == id);
                found.map(|(_, version_key)| version_key).collect()
            }
            SchemaId::Guid(id) => {
                let found = self.guids.range((id, least())..).take_while(|one| one.0 == id);
                found.map(|(_, version_key)| version_key).collect()
            }
        };
        let found: Vec<_> = found.into_iter().filter_map(|key| self.versions.get(key)).collect();
        let candidates = found.iter().map(|one| Candidate {
            subject: &one.subject,
            version: one.version,
            is_deleted: one.is_deleted,
            guid: one.guid,
        });
        let candidates: Vec<_> = candidates.collect();
        let chosen = choice::choose(id, own, contexts, &candidates).map(|index| found[index]);
        let missing = |why: String| format!("Its schema {id} cannot be found, and {why}.");
        let Some(best) = choice::best(own, contexts, &candidates) else {
            return self.incompleteness().map(missing).map_or(chosen, Err);
        };
        let (context, name) = context::split(&found[best].subject);
        // A damaged version of the topic's subject in another context may have the same id.
        let is_rival = |subject: &str| {
            let (other_context, other_name) = context::split(subject);
            other_name == own && other_context != context
        };
        if name != own
            && matches!(id, SchemaId::Number(_))
            && let Some((_, offset)) = self.damaged.iter().find(|(key, _)| is_rival(&key.0))
        {
            return Err(missing(damage_at(*offset)));
        }
        chosen
    }
}

fn damage_at(offset: i64) -> String {
    format!("the topic _schemas is damaged: its record at offset {offset} is not valid")
}
