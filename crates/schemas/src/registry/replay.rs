//! Applies the records of `_schemas`, whichever registry has written them. Schemas are not parsed,
//! unless two texts claim the same id.

use std::cmp::Ordering;
use std::sync::Arc;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::config::{Config, ModeValue};
use super::state::{
    CHECKPOINT_SUBJECT, ContextIds, Damage, IdCheckpoint, KeyForm, MAX_ID, RESERVED_SUBJECT,
    Registry, START_SUBJECT, is_in_scope,
};
use super::version::{StoredSchema, Version, word_hash};
use super::work::{TextMemo, Work};
use crate::context;
use crate::stored::record::{
    CLEAR_SUBJECT, CONFIG, DELETE_SUBJECT, MODE, NOOP, RecordKey, SCHEMA, SchemaRecord,
    SubjectDeletion, key_bytes,
};

/// The maximum number of damaged records that are remembered individually.
pub(super) const MAX_DAMAGED: usize = 1_000;
/// The approximate memory use of a setting or of a key's form without its texts, in bytes.
pub(super) const ENTRY_BYTES: usize = 100;
/// The most ids that one range of missing offsets is assumed to have had. A log whose end is lost
/// skips far more offsets than it had records.
const MAX_IDS_IN_GAP: u64 = 100_000;

/// Why a record cannot be used.
#[derive(PartialEq, Eq)]
enum Fault {
    Unreadable,
    /// Its id belongs to another schema.
    DuplicateId(u32),
}

/// What may be left of a damaged version.
#[derive(Deserialize)]
struct BareId {
    id: u32,
}

impl Registry {
    /// Applies a committed record. One below [`Self::next_offset`] is ignored.
    pub fn replay(&mut self, offset: i64, key: &[u8], value: Option<&[u8]>) {
        if offset < self.next_offset {
            return;
        }
        self.pass(offset);
        // Karapace has written these as tombstones.
        let value = value.filter(|value| !matches!(*value, b"" | b"null"));
        let Ok(RecordKey { keytype, subject, version, seq }) = serde_json::from_slice(key) else {
            self.forget_damage(key);
            if value.is_some() {
                self.note_damage(offset, key, None, &Fault::Unreadable);
            }
            return;
        };
        let subject = subject.unwrap_or_default();
        let version = version.filter(|_| keytype == SCHEMA);
        let usual_key = key_bytes(&keytype, &subject, version);
        if [SCHEMA, CONFIG, MODE].contains(&&*keytype) {
            self.note_key_form(&usual_key, key, value.is_some());
        }
        // Of two Redpanda nodes that write for the same offset, only the first counts.
        if seq.filter(|_| value.is_some()).is_some_and(|it| self.last_seq.replace(it) == seq) {
            return;
        }
        self.forget_damage(&usual_key);
        let applied = match &*keytype {
            SCHEMA => self.apply_version(&subject, version, value),
            DELETE_SUBJECT => read(value).map(|it| self.apply_subject_deletion(&subject, it)),
            CONFIG => self.apply_config(&subject, value),
            MODE => self.apply_mode(&subject, value),
            NOOP if subject == CHECKPOINT_SUBJECT => {
                read(value).map(|it| self.apply_checkpoint(it))
            }
            // A copy of the record in a new topic must not accept what is deleted there later.
            NOOP if subject == START_SUBJECT => read::<i64>(value).map(|start| {
                self.accepted_start = start.filter(|start| *start <= offset).unwrap_or(0);
            }),
            CLEAR_SUBJECT if value.is_some() => {
                self.clear_deleted(&subject);
                Ok(())
            }
            _ => Ok(()),
        };
        if let Err(fault) = applied {
            let version = version.map(|number| (subject.into(), number));
            self.note_damage(offset, &usual_key, version, &fault);
        }
    }

    /// Passes over a transaction marker or an aborted record.
    pub fn pass(&mut self, offset: i64) {
        self.skip_to(offset);
        self.next_offset = self.next_offset.max(offset.saturating_add(1));
    }

    /// Notes that there are no further records before `end`.
    pub fn skip_to(&mut self, end: i64) {
        let count = u64::try_from(end.saturating_sub(self.next_offset)).unwrap_or(0);
        self.missing_offsets += count;
        self.unknown_offsets += count.min(MAX_IDS_IN_GAP);
        self.next_offset = self.next_offset.max(end);
    }

    fn apply_version(
        &mut self,
        subject: &str,
        number: Option<i32>,
        value: Option<&[u8]>,
    ) -> Result<(), Fault> {
        let number = number.filter(|number| *number > 0 || value.is_none());
        let number = number.ok_or(Fault::Unreadable)?;
        let (context, name) = context::split(subject);
        let replaced = self.remove_version(subject, number);
        let record = read::<SchemaRecord>(value).inspect_err(|_| {
            if let Ok(Some(BareId { id: id @ ..=MAX_ID })) = read(value) {
                self.note_id(context, id, false);
            }
        })?;
        let Some(record) = record else {
            // Compaction has removed the version, and with it the id.
            self.unknown_offsets += u64::from(replaced.is_none());
            return Ok(());
        };
        let (id, is_deleted) = (record.id, record.deleted);
        if id > MAX_ID {
            return Err(Fault::Unreadable);
        }
        self.note_id(context, id, name == RESERVED_SUBJECT);
        if name == RESERVED_SUBJECT {
            return Ok(());
        }
        let sibling = self.versions.first(&|version| (*version.subject).cmp(subject));
        let subject = sibling.map_or_else(|| subject.into(), |it| it.subject.clone());
        let schema = Arc::new(StoredSchema::new(record));
        let mut version = Version { subject, number, id, is_deleted, schema };
        match self.with_id(id, context).next() {
            Some(owner) if self.is_same_schema(owner, &version) => {
                version.schema = owner.schema.clone();
            }
            Some(_) => return Err(Fault::DuplicateId(id)),
            None => {}
        }
        self.insert_version(version);
        Ok(())
    }

    /// Karapace writes a known id again in its own formatting.
    fn is_same_schema(&self, first: &Version, second: &Version) -> bool {
        let json = |version: &Version| serde_json::from_str::<Value>(&version.schema.text).ok();
        let digest = |version| {
            let digests = self.stored_digests(version, &mut Work::blocking(&TextMemo::default()));
            digests.ok().flatten().map(|digests| digests.normalized)
        };
        first.schema.kind == second.schema.kind
            && (first.schema.text == second.schema.text
                || json(first).is_some_and(|own| Some(own) == json(second))
                || digest(first).is_some_and(|own| Some(own) == digest(second)))
    }

    fn insert_version(&mut self, mut version: Version) {
        // A schema caches its digests, which depend on what its references mean in a context.
        if let Some(twin) = self.all_with_guid(version.schema.guid).next()
            && twin.schema.references().is_empty()
            && twin.schema.is_identical(&version.schema)
        {
            version.schema = twin.schema.clone();
        }
        self.assert_valid(&version);
        let count = self.versions.len();
        self.bytes += self.own_bytes(&version);
        let new = Arc::new(version);
        self.versions.insert(new.clone(), &|it| it.key().cmp(&new.key()));
        self.by_id.insert(new.clone(), &|it| id_order(it, &new));
        self.by_guid.insert(new.clone(), &|it| guid_order(it, &new));
        let words = word_hash(&new.schema.text);
        self.by_words.insert((words, new.clone()), &|it| word_order(it, words, &new));
        self.assert_indexed(count + 1);
        for reference in new.schema.references() {
            let target = context::resolve(&reference.subject, &new.subject);
            let wanted = (&*target, reference.version, new.key());
            let entry = (target.as_str().into(), reference.version, new.clone());
            self.referrers.insert(entry, &|it| (&*it.0, it.1, it.2.key()).cmp(&wanted));
        }
    }

    fn remove_version(&mut self, subject: &str, number: i32) -> Option<Arc<Version>> {
        let old = self.versions.remove(&|version| version.key().cmp(&(subject, number)))?;
        self.by_id.remove(&|it| id_order(it, &old));
        self.by_guid.remove(&|it| guid_order(it, &old));
        let words = word_hash(&old.schema.text);
        self.by_words.remove(&|it| word_order(it, words, &old));
        self.assert_indexed(self.versions.len());
        self.assert_valid(&old);
        for reference in old.schema.references() {
            let target = context::resolve(&reference.subject, subject);
            let wanted = (&*target, reference.version, old.key());
            self.referrers.remove(&|it| (&*it.0, it.1, it.2.key()).cmp(&wanted));
        }
        self.resize(self.own_bytes(&old), 0);
        Some(old)
    }

    /// Returns the memory that a version outside the indexes shares with none in them, in bytes.
    fn own_bytes(&self, version: &Version) -> usize {
        let mut others = self.all_with_guid(version.schema.guid);
        let is_shared = others.any(|other| Arc::ptr_eq(&other.schema, &version.schema));
        version.bytes() + if is_shared { 0 } else { version.schema.bytes() }
    }

    fn resize(&mut self, old_bytes: usize, new_bytes: usize) {
        assert!(old_bytes <= self.bytes, "only memory that was counted is released");
        self.bytes = self.bytes - old_bytes + new_bytes;
    }

    fn note_id(&mut self, context: &str, id: u32, is_reserved: bool) {
        let old = self.contexts.get(context).copied().unwrap_or_default();
        let reserved = if is_reserved { id } else { old.reserved };
        let new = ContextIds { highest: old.highest.max(id), reserved };
        if new != old {
            self.contexts.set(context, Some(new));
        }
    }

    /// The record outlives a hard delete, so it concerns only the versions before it.
    fn apply_subject_deletion(&mut self, subject: &str, deletion: Option<SubjectDeletion>) {
        let Some(SubjectDeletion { version: last, .. }) = deletion else { return };
        let live = self.versions(subject).filter(|it| it.number <= last && !it.is_deleted);
        for version in live.cloned().collect::<Vec<_>>() {
            self.remove_version(subject, version.number);
            self.insert_version(Version { is_deleted: true, ..(*version).clone() });
        }
        if self.damaged_versions(subject).next().is_some() {
            for damage in Arc::make_mut(&mut self.damage) {
                let version = damage.version.as_ref();
                damage.may_be_live &= !version.is_some_and(|it| *it.0 == *subject && it.1 <= last);
            }
        }
    }

    fn clear_deleted(&mut self, scope: &str) {
        let all = self.versions.iter();
        let deleted = all.filter(|it| it.is_deleted && is_in_scope(&it.subject, scope));
        for version in deleted.cloned().collect::<Vec<_>>() {
            self.remove_version(&version.subject, version.number);
        }
    }

    fn apply_config(&mut self, scope: &str, value: Option<&[u8]>) -> Result<(), Fault> {
        let config = read::<Config>(value);
        let bytes = ENTRY_BYTES + size_of::<Config>() + scope.len() + value.map_or(0, <[u8]>::len);
        let new = config.as_ref().ok().cloned().flatten().map(|config| (Arc::new(config), bytes));
        let size = |entry: Option<&(Arc<Config>, usize)>| entry.map_or(0, |entry| entry.1);
        self.resize(size(self.configs.get(scope)), size(new.as_ref()));
        self.configs.set(scope, new);
        config.map(drop)
    }

    fn apply_mode(&mut self, scope: &str, value: Option<&[u8]>) -> Result<(), Fault> {
        let value = read::<ModeValue>(value);
        let new = value.as_ref().ok().and_then(|value| Some(value.as_ref()?.mode));
        let size = |is_set: bool| usize::from(is_set) * (ENTRY_BYTES + scope.len());
        self.resize(size(self.modes.get(scope).is_some()), size(new.is_some()));
        self.modes.set(scope, new);
        value.map(drop)
    }

    fn apply_checkpoint(&mut self, checkpoint: Option<IdCheckpoint>) {
        let Some(IdCheckpoint { highest_ids, floor, restores, failovers }) = checkpoint else {
            return;
        };
        for (context, id) in highest_ids {
            self.note_id(&context, id.min(MAX_ID), false);
        }
        (self.id_floor, self.restores) = (self.id_floor.max(floor), restores);
        self.failovers = failovers.unwrap_or(0);
        self.unknown_offsets = 0;
    }

    /// Compaction compares bytes, so each form of a key needs a tombstone of its own.
    fn note_key_form(&mut self, usual: &[u8], form: &[u8], is_set: bool) {
        if form == usual {
            return;
        }
        let order = |it: &KeyForm| (&*it.0, &*it.1).cmp(&(usual, form));
        let bytes = ENTRY_BYTES + usual.len() + form.len();
        if self.key_forms.remove(&order).is_some() {
            self.resize(bytes, 0);
        }
        if is_set {
            self.key_forms.insert((usual.into(), form.into()), &order);
            self.bytes += bytes;
        }
    }

    fn forget_damage(&mut self, key: &[u8]) {
        if let Some(index) = self.damage.iter().position(|damage| *damage.key == *key) {
            Arc::make_mut(&mut self.damage).remove(index);
        }
    }

    fn note_damage(
        &mut self,
        offset: i64,
        key: &[u8],
        version: Option<(Arc<str>, i32)>,
        fault: &Fault,
    ) {
        let is_unreadable = *fault == Fault::Unreadable;
        self.unknown_offsets += u64::from(is_unreadable);
        if self.damage.len() < MAX_DAMAGED {
            let duplicate_id = if let Fault::DuplicateId(id) = fault { Some(*id) } else { None };
            let (key, may_be_live) = (key.into(), is_unreadable);
            let damage = Damage { key, offset, version, may_be_live, duplicate_id };
            Arc::make_mut(&mut self.damage).push(damage);
        } else {
            self.unlisted_damage.get_or_insert(offset);
        }
    }
}

/// Reads a value; `None` for a tombstone.
fn read<T: DeserializeOwned>(value: Option<&[u8]>) -> Result<Option<T>, Fault> {
    value.map(serde_json::from_slice).transpose().map_err(|_| Fault::Unreadable)
}

fn id_order(left: &Version, right: &Version) -> Ordering {
    left.id.cmp(&right.id).then_with(|| context_order(left, right))
}

fn guid_order(left: &Version, right: &Version) -> Ordering {
    left.schema.guid.cmp(&right.schema.guid).then_with(|| context_order(left, right))
}

fn word_order(left: &(u64, Arc<Version>), words: u64, right: &Version) -> Ordering {
    left.0.cmp(&words).then_with(|| context_order(&left.1, right))
}

fn context_order(left: &Version, right: &Version) -> Ordering {
    (left.context(), left.key()).cmp(&(right.context(), right.key()))
}
