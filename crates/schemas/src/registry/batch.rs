//! Collects the records of a change, and keeps ids from being used twice.
//!
//! A record has at most one new id. So the next id is above the highest known one by the number of
//! offsets since the last checkpoint that are missing or unreadable, whatever the cause. Every
//! batch that lets compaction remove a record ends with a checkpoint, so that this costs no ids.
//!
//! Other registries ignore the checkpoint. For them, a soft-deleted version of a reserved subject
//! takes the next id whenever no version has the highest one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::error::RegistryError;
use super::response::Response;
use super::state::{
    CHECKPOINT_SUBJECT, IdCheckpoint, MAX_ID, RESERVED_SUBJECT, Registry, scope_of,
};
use super::version::Version;
use crate::stored::record::{NOOP, SCHEMA, SchemaRecord, json_bytes, key_bytes};

/// The number of ids that a restore or a failover skips.
const RESTORE_GAP: u32 = 1_000_000;
/// The most failovers that one gap accounts for. Their number is only an upper bound.
const MAX_FAILOVERS: u32 = 100;
/// The most ids that missing offsets skip. A restore may lose the record of that, so it skips more.
const MAX_OFFSET_GAP: u32 = RESTORE_GAP / 2;
/// The ids that are skipped beyond those that a node had replayed before they were lost.
const LOSS_MARGIN: u32 = 1_000;
/// Each context is in every checkpoint.
const MAX_CONTEXTS: usize = 1_000;

/// What is known outside `_schemas` about the ids that were assigned.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdEvidence {
    /// How often the cluster was restored from its bucket.
    pub restores: u32,
    /// Grows by at least one with each failover of `_schemas`, in any cluster.
    #[serde(default)]
    pub failovers: u32,
    /// The highest id of each context in a log that was truncated or deleted since.
    pub highest_ids: BTreeMap<String, u32>,
}

impl IdEvidence {
    /// Adds highest ids, by context.
    pub fn add<'a>(&mut self, ids: impl IntoIterator<Item = (&'a str, u32)>) {
        for (context, id) in ids {
            let known = self.highest_ids.entry(context.to_owned()).or_default();
            *known = id.max(*known);
        }
    }

    /// Whether it has ids that a registry does not know of.
    pub fn shows_loss(&self, registry: &Registry) -> bool {
        self.highest_ids.iter().any(|(context, id)| *id > registry.highest_id(context))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewRecord {
    pub key: Vec<u8>,
    /// `None` for a tombstone.
    pub value: Option<Vec<u8>>,
}

/// The response is valid once the records are committed.
#[derive(Clone, Debug)]
pub struct Decision {
    pub records: Vec<NewRecord>,
    pub response: Response,
}

pub(super) struct Batch<'a> {
    registry: &'a Registry,
    evidence: &'a IdEvidence,
    /// The number of ids above the highest known one that may have been assigned.
    gap: u32,
    records: Vec<NewRecord>,
    /// The context and the id of the version that it adds.
    added: Option<(String, u32)>,
    /// The subject and numbers of the versions that it removes, in order.
    removed: (String, Vec<i32>),
    /// Whether an earlier record has one of its keys.
    replaces_records: bool,
}

impl<'a> Batch<'a> {
    pub fn new(registry: &'a Registry, evidence: &'a IdEvidence) -> Self {
        let restores = evidence.restores.saturating_sub(registry.restores);
        let failovers = evidence.failovers.saturating_sub(registry.failovers).min(MAX_FAILOVERS);
        let unknown = u32::try_from(registry.unknown_offsets).unwrap_or(u32::MAX);
        let margin = if evidence.shows_loss(registry) { LOSS_MARGIN } else { 0 };
        Self {
            registry,
            evidence,
            gap: restores
                .saturating_add(failovers)
                .saturating_mul(RESTORE_GAP)
                .saturating_add(unknown.min(MAX_OFFSET_GAP) + margin),
            records: Vec::new(),
            added: None,
            removed: Default::default(),
            replaces_records: false,
        }
    }

    /// Returns an id that no schema of a context has had.
    pub fn next_id(&self, context: &str) -> Result<u32, RegistryError> {
        let id = Some(self.highest_possible_id(context) + 1).filter(|id| *id <= MAX_ID);
        let owner = id.and_then(|id| self.registry.with_id(id, context).next());
        assert!(owner.is_none(), "a new id is unused");
        id.ok_or_else(|| RegistryError::not_permitted("No ids are left. Use another context."))
    }

    fn highest_possible_id(&self, context: &str) -> u32 {
        let remembered = self.evidence.highest_ids.get(context).copied().unwrap_or(0);
        let known = self.registry.highest_id(context).max(self.registry.id_floor).max(remembered);
        known.saturating_add(self.gap).min(MAX_ID)
    }

    /// Sets the value of a key that may have one.
    pub fn put(&mut self, key: Vec<u8>, value: Vec<u8>) {
        self.replaces_records = true;
        self.records.push(NewRecord { key, value: Some(value) });
    }

    /// Writes a tombstone for each form of a key.
    pub fn delete(&mut self, key: Vec<u8>) {
        self.replaces_records = true;
        let forms = self.registry.key_forms.range(&|it| (*it.0).cmp(&key));
        let keys = forms.map(|(_, form)| form.to_vec()).chain([key]);
        self.records.extend(keys.map(|key| NewRecord { key, value: None }));
    }

    /// Adds or replaces a version.
    pub fn put_version(&mut self, version: &Version) -> Result<(), RegistryError> {
        let Version { subject, number, id, .. } = version;
        self.check_ids_are_undisputed(subject, &[*number])?;
        let (registry, context) = (self.registry, version.context());
        registry.assert_owns_id(version);
        let replaced = registry.version(subject, *number);
        assert!(replaced.is_none_or(|old| old.id == *id), "a version keeps its id");
        assert!(self.added.is_none(), "a batch has at most one new version");
        if context != crate::context::DEFAULT && registry.contexts.get(context).is_none() {
            if registry.contexts.len() >= MAX_CONTEXTS {
                let message = format!("The registry has {MAX_CONTEXTS} contexts. Use one of them.");
                return Err(RegistryError::not_permitted(message));
            }
            // Confluent's registry lists the contexts that have this record.
            let names = format!(r#""tenant":"default","context":{}"#, serde_json::json!(context));
            let key = format!(r#"{{"keytype":"CONTEXT",{names},"magic":0}}"#);
            self.put(key.into_bytes(), format!("{{{names}}}").into_bytes());
        }
        self.replaces_records |= *number <= registry.last_number(subject);
        self.added = Some((context.to_owned(), *id));
        self.records.push(version_record(&version.record()));
        Ok(())
    }

    /// Removes versions of one subject. The numbers must be in order.
    pub fn delete_versions(&mut self, subject: &str, numbers: &[i32]) -> Result<(), RegistryError> {
        assert!(numbers.is_sorted(), "removed versions are in order");
        self.check_ids_are_undisputed(subject, numbers)?;
        numbers.iter().for_each(|number| self.delete(key_bytes(SCHEMA, subject, Some(*number))));
        self.removed = (subject.to_owned(), numbers.to_vec());
        Ok(())
    }

    /// An id belongs to the first record that has it. Once compaction has removed the records of
    /// these versions, a later one with another schema would take their id.
    fn check_ids_are_undisputed(
        &self,
        subject: &str,
        numbers: &[i32],
    ) -> Result<(), RegistryError> {
        let is_changed =
            |key: (&str, i32)| key.0 == subject && numbers.binary_search(&key.1).is_ok();
        for damage in self.registry.damage.iter() {
            let (Some(id), Some((rival, number))) = (damage.duplicate_id, &damage.version) else {
                continue;
            };
            let mut owners = self.registry.with_id(id, crate::context::split(rival).0);
            if !is_changed((&**rival, *number)) && owners.any(|owner| is_changed(owner.key())) {
                return Err(RegistryError::not_permitted(format!(
                    "The record at offset {} of _schemas has another schema with the id {id}. \
                     Delete its version first.",
                    damage.offset
                )));
            }
        }
        Ok(())
    }

    /// Returns the records of a change; none if it changes nothing.
    pub fn finish(self, response: Response) -> Decision {
        // The restores of a mirror's source would hide as many of this cluster's.
        let has_foreign_restores = self.registry.restores > self.evidence.restores;
        let needs_checkpoint = has_foreign_restores
            || self.replaces_records
            || self.gap > 0
            || self.takes_reserved_id();
        match needs_checkpoint && !self.records.is_empty() {
            true => self.with_checkpoint(response),
            false => Decision { records: self.records, response },
        }
    }

    /// Whether it imports a schema with the id of the reserved subject, which must then move on.
    fn takes_reserved_id(&self) -> bool {
        let reserved = |context: &str| self.registry.contexts.get(context).map(|ids| ids.reserved);
        self.added.as_ref().is_some_and(|(context, id)| reserved(context) == Some(*id))
    }

    /// Returns the records, followed by a checkpoint.
    pub fn with_checkpoint(self, response: Response) -> Decision {
        let known = self.registry.highest_ids().map(|(context, _)| context);
        let remembered = self.evidence.highest_ids.keys().map(String::as_str);
        let added = self.added.iter().map(|(context, _)| context.as_str());
        let (mut records, mut highest_ids) = (Vec::new(), BTreeMap::new());
        for context in known.chain(remembered).chain(added) {
            if highest_ids.contains_key(context) {
                continue;
            }
            let added = self.added.as_ref().filter(|it| it.0 == context).map(|it| it.1);
            let mut highest = self.highest_possible_id(context).max(added.unwrap_or(0));
            let is_displaced = added.is_some() && self.takes_reserved_id();
            let is_held = added == Some(highest) || self.keeps_id(context, highest);
            if (is_displaced || !is_held) && highest < MAX_ID {
                highest += 1;
                records.push(reservation(context, highest));
            }
            assert!(highest >= self.registry.highest_id(context), "a checkpoint covers all ids");
            highest_ids.insert(context.to_owned(), highest);
        }
        let floor = self.registry.id_floor.saturating_add(self.gap).min(MAX_ID);
        let failovers = Some(self.evidence.failovers).filter(|count| *count > 0);
        let checkpoint =
            IdCheckpoint { highest_ids, floor, restores: self.evidence.restores, failovers };
        let key = key_bytes(NOOP, CHECKPOINT_SUBJECT, None);
        records.extend(self.records);
        records.push(NewRecord { key, value: Some(json_bytes(&checkpoint)) });
        Decision { records, response }
    }

    /// Whether an earlier record with this id outlasts the batch.
    fn keeps_id(&self, context: &str, id: u32) -> bool {
        let (subject, numbers) = &self.removed;
        let is_removed =
            |it: &Version| *it.subject == **subject && numbers.binary_search(&it.number).is_ok();
        self.registry.contexts.get(context).is_some_and(|ids| ids.reserved == id)
            || self.registry.with_id(id, context).any(|version| !is_removed(version))
    }
}

fn version_record(record: &SchemaRecord) -> NewRecord {
    let key = key_bytes(SCHEMA, &record.subject, Some(record.version));
    NewRecord { key, value: Some(json_bytes(record)) }
}

fn reservation(context: &str, id: u32) -> NewRecord {
    version_record(&SchemaRecord {
        subject: format!("{}{RESERVED_SUBJECT}", scope_of(context)),
        version: 1,
        id,
        schema: format!(r#"{{"type":"fixed","name":"ReservedId{id}","size":1}}"#),
        deleted: true,
        ..SchemaRecord::default()
    })
}
