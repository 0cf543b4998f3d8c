//! The state that the records of `_schemas` yield, and its indexes.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::config::{Config, Mode};
use super::sorted_list::{Items, NameMap, SortedList};
use super::version::{SchemaText, Version};
use crate::context;
use crate::decode_failure::DecodeFailure;
use crate::definition::InvalidSchema;
use crate::payload::SchemaId;
use crate::sources::SchemaSources;
use crate::stored::record::{NOOP, key_bytes};

/// The subject, in each context, whose only version keeps other registries from reusing an id.
pub const RESERVED_SUBJECT: &str = "__milena_highest_id";
/// The subject in the key of the [`IdCheckpoint`].
pub(super) const CHECKPOINT_SUBJECT: &str = "__milena_ids";
/// The subject in the key of an operator's record, whose value is an offset. It accepts that the
/// records before that offset are deleted.
pub(super) const START_SUBJECT: &str = "__milena_start";
/// The scope whose settings all contexts inherit.
pub const ALL_CONTEXTS: &str = ":.__GLOBAL:";
/// Clients store an id in 32 bits with a sign.
pub(super) const MAX_ID: u32 = i32::MAX.unsigned_abs();

/// A schema registry as of an offset in `_schemas`. A clone is a cheap snapshot.
#[derive(Clone, Debug, Default)]
pub struct Registry {
    /// By subject and number.
    pub(super) versions: SortedList<Arc<Version>>,
    /// By id, context, subject and number.
    pub(super) by_id: SortedList<Arc<Version>>,
    /// By GUID, context, subject and number.
    pub(super) by_guid: SortedList<Arc<Version>>,
    /// By the hash of the words in the text, context, subject and number.
    pub(super) by_words: SortedList<(u64, Arc<Version>)>,
    /// Each referenced subject and number, with a version that has the reference.
    pub(super) referrers: SortedList<(Arc<str>, i32, Arc<Version>)>,
    /// By scope: a subject, `:.name:` for a context, or the empty name for the default context.
    /// Each has its size in bytes.
    pub(super) configs: NameMap<(Arc<Config>, usize)>,
    pub(super) modes: NameMap<Mode>,
    pub(super) key_forms: SortedList<KeyForm>,
    pub(super) damage: Arc<Vec<Damage>>,
    /// The offset of the first damaged record for which `damage` had no capacity.
    pub(super) unlisted_damage: Option<i64>,
    pub(super) contexts: NameMap<ContextIds>,
    pub(super) id_floor: u32,
    pub(super) restores: u32,
    pub(super) failovers: u32,
    /// The offsets since the last checkpoint that may have had an id which is not known.
    pub(super) unknown_offsets: u64,
    pub(super) missing_offsets: u64,
    /// The value of [`START_SUBJECT`].
    pub(super) accepted_start: i64,
    pub(super) next_offset: i64,
    /// The last `seq` in the key of a record with a value.
    pub(super) last_seq: Option<i64>,
    pub(super) bytes: usize,
}

/// A key in the usual form, and another form of it that is in the log.
pub(super) type KeyForm = (Arc<[u8]>, Arc<[u8]>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ContextIds {
    /// The highest id that any record has had.
    pub highest: u32,
    /// The id of [`RESERVED_SUBJECT`]; 0 if it has no version.
    pub reserved: u32,
}

/// The record that accounts for the ids of all records before it.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct IdCheckpoint {
    pub highest_ids: BTreeMap<String, u32>,
    /// The highest id of all other contexts, whose records may be lost.
    pub floor: u32,
    /// The number of restores from a bucket whose lost ids have been skipped.
    pub restores: u32,
    /// The same for failovers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failovers: Option<u32>,
}

/// The latest record of a key cannot be used.
#[derive(Clone, Debug)]
pub(super) struct Damage {
    pub key: Arc<[u8]>,
    pub offset: i64,
    /// The subject and number, if it is a version.
    pub version: Option<(Arc<str>, i32)>,
    /// Whether it would be a live version if it could be read.
    pub may_be_live: bool,
    /// Its id, if the fault is that another schema has it.
    pub duplicate_id: Option<u32>,
}

impl Registry {
    /// Returns the offset after the last replayed one.
    pub fn next_offset(&self) -> i64 {
        self.next_offset
    }

    /// Returns how many replayed offsets had no record, because of compaction or loss.
    pub fn missing_offsets(&self) -> u64 {
        self.missing_offsets
    }

    /// Returns the key of the record with which an operator accepts that the log starts at an
    /// offset, which is its value. `None` if nothing is left to accept.
    pub fn key_to_accept(&self, log_start: i64) -> Option<Vec<u8>> {
        (log_start > self.accepted_start).then(|| key_bytes(NOOP, START_SUBJECT, None))
    }

    /// Whether each schema of another registry has the same id in this one.
    pub fn has_schemas_of(&self, other: &Self) -> bool {
        other.versions.iter().all(|version| {
            self.with_guid(version.schema.guid, version.context()).any(|it| it.id == version.id)
        })
    }

    /// Returns the approximate memory use, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Counts the versions of all subjects, including soft-deleted ones.
    pub fn version_count(&self) -> usize {
        self.versions.len()
    }

    /// Returns the offsets of the records that cannot be used and have not been replaced.
    pub fn damaged_offsets(&self) -> impl Iterator<Item = i64> {
        self.damage.iter().map(|damage| damage.offset).chain(self.unlisted_damage)
    }

    /// Returns each context with the highest id that it is known to have had.
    pub fn highest_ids(&self) -> impl Iterator<Item = (&str, u32)> {
        self.contexts.iter().map(|(name, ids)| (name, ids.highest))
    }

    pub fn highest_id(&self, context: &str) -> u32 {
        self.contexts.get(context).map_or(0, |ids| ids.highest)
    }

    /// Returns the versions of all subjects in order, including soft-deleted ones.
    pub fn all_versions(&self) -> Items<'_, Arc<Version>> {
        self.versions.iter()
    }

    /// Returns the versions of a subject in order, including soft-deleted ones. It is not resolved
    /// as an alias.
    pub fn versions(&self, subject: &str) -> Items<'_, Arc<Version>> {
        self.versions.range(&|version| (*version.subject).cmp(subject))
    }

    pub fn version(&self, subject: &str, number: i32) -> Option<&Arc<Version>> {
        self.versions.first(&|version| version.key().cmp(&(subject, number)))
    }

    /// Returns a version of a subject, live or soft-deleted, that has an id or a GUID. It allocates
    /// nothing, and takes logarithmic time.
    pub fn find_in_subject(&self, id: SchemaId, subject: &str) -> Option<&Arc<Version>> {
        let place = (context::split(subject).0, subject);
        let order = |version: &Version| (version.context(), &*version.subject).cmp(&place);
        match id {
            SchemaId::Number(id) => self.by_id.first(&|it| it.id.cmp(&id).then_with(|| order(it))),
            SchemaId::Guid(guid) => {
                self.by_guid.first(&|it| it.schema.guid.cmp(&guid).then_with(|| order(it)))
            }
        }
    }

    /// Returns all versions with an id. `subject` selects the context: its own, or for a plain
    /// subject the first one in which it has this id, or else the default one.
    pub fn find(&self, id: SchemaId, subject: &str) -> Items<'_, Arc<Version>> {
        let number = match id {
            SchemaId::Number(number) => number,
            SchemaId::Guid(guid) => return self.all_with_guid(guid),
        };
        let (named, name) = context::split(subject);
        let is_open = !name.is_empty() && name.len() == subject.len();
        if is_open && self.contexts.iter().any(|(other, _)| other != context::DEFAULT) {
            let mut all = self.by_id.range(&|version| version.id.cmp(&number));
            let elsewhere = || all.find(|version| context::split(&version.subject).1 == name);
            if let Some(version) = self.find_in_subject(id, subject).or_else(elsewhere) {
                return self.with_id(number, version.context());
            }
        }
        self.with_id(number, named)
    }

    pub(super) fn with_id(&self, id: u32, context: &str) -> Items<'_, Arc<Version>> {
        self.by_id.range(&|it| it.id.cmp(&id).then_with(|| it.context().cmp(context)))
    }

    pub(super) fn all_with_guid(&self, guid: u128) -> Items<'_, Arc<Version>> {
        self.by_guid.range(&|it| it.schema.guid.cmp(&guid))
    }

    pub(super) fn with_guid(&self, guid: u128, context: &str) -> Items<'_, Arc<Version>> {
        self.by_guid.range(&|it| it.schema.guid.cmp(&guid).then_with(|| it.context().cmp(context)))
    }

    /// Returns the versions that reference a version directly, including soft-deleted ones.
    pub fn referrers<'a>(
        &'a self,
        version: &Version,
    ) -> impl Iterator<Item = &'a Arc<Version>> + use<'a> {
        let referrers = self.referrers.range(&|it| (&*it.0, it.1).cmp(&version.key()));
        referrers.map(|(.., referrer)| referrer)
    }

    /// Returns the text of a version, and of all that it references.
    ///
    /// # Errors
    /// If a reference is missing, or they exceed the limits.
    pub fn sources(&self, version: &Version) -> Result<SchemaSources, InvalidSchema> {
        self.sources_of(version.text())
    }

    pub(super) fn sources_of(&self, root: SchemaText<'_>) -> Result<SchemaSources, InvalidSchema> {
        // No version has the number 0, so a reference never means the root.
        let mut sources = SchemaSources::of(root.subject, 0);
        let added = self.add_sources(root, &mut sources);
        added.map(|()| sources).map_err(|error| InvalidSchema(error.to_string()))
    }

    pub(super) fn add_sources(
        &self,
        root: SchemaText<'_>,
        sources: &mut SchemaSources,
    ) -> Result<(), DecodeFailure> {
        let mut added = sources.add_text(root.kind.api_name(), root.text, root.references);
        while let Some((subject, number)) = sources.missing().filter(|_| added.is_ok()) {
            added = match self.version(&subject, number).map(|version| version.text()) {
                Some(it) => sources.add_text(it.kind.api_name(), it.text, it.references),
                None => Err(sources.absence()),
            };
        }
        added
    }

    /// Returns the subject that a name stands for: its alias, if it has one.
    pub fn resolve_subject(&self, name: &str) -> String {
        let subject = context::resolve(name, "");
        let alias = self.own_config(&subject).and_then(|config| config.alias.as_deref());
        match alias.filter(|alias| !alias.is_empty()) {
            Some(alias) => context::resolve(alias, &subject),
            None => subject,
        }
    }

    pub fn own_config(&self, scope: &str) -> Option<&Config> {
        self.configs.get(scope).map(|(config, _)| &**config)
    }

    pub fn own_mode(&self, scope: &str) -> Option<Mode> {
        self.modes.get(scope).copied()
    }

    /// Returns the settings in effect for a subject or a context.
    pub fn config(&self, scope: &str) -> Config {
        let scopes = enclosing_scopes(scope);
        let layers = scopes.iter().filter_map(|scope| self.own_config(scope));
        let config = layers.fold(Config::default(), Config::or);
        let alias = self.own_config(scope).and_then(|own| own.alias.clone());
        Config { alias, compatibility_level: Some(config.level()), ..config }
    }

    /// Returns the mode in effect for a subject or a context.
    pub fn mode(&self, scope: &str) -> Mode {
        let modes = enclosing_scopes(scope).map(|scope| self.own_mode(&scope));
        if modes.contains(&Some(Mode::ReadOnlyOverride)) {
            return Mode::ReadOnlyOverride;
        }
        modes.into_iter().flatten().next().unwrap_or_default()
    }

    /// Returns the number and the damage of each version of a subject that cannot be used.
    pub(super) fn damaged_versions(&self, subject: &str) -> impl Iterator<Item = (i32, &Damage)> {
        self.damage.iter().filter_map(move |damage| {
            let (own, number) = damage.version.as_ref()?;
            (**own == *subject).then_some((*number, damage))
        })
    }

    /// Returns the highest number that a subject's versions have, or 0.
    pub(super) fn last_number(&self, subject: &str) -> i32 {
        let last = self.versions(subject).next_back().map(|version| version.number);
        self.damaged_versions(subject).map(|(number, _)| number).chain(last).max().unwrap_or(0)
    }
}

/// Returns the scope of a context's settings.
pub(super) fn scope_of(context: &str) -> String {
    if context == context::DEFAULT { String::new() } else { format!(":{context}:") }
}

/// Whether a scope is a subject, or has it in its context.
pub(super) fn is_in_scope(subject: &str, scope: &str) -> bool {
    match context::split(scope) {
        _ if scope == ALL_CONTEXTS => true,
        (context, "") => context::split(subject).0 == context,
        _ => subject == scope,
    }
}

fn enclosing_scopes(scope: &str) -> [String; 3] {
    [scope.to_owned(), scope_of(context::split(scope).0), ALL_CONTEXTS.to_owned()]
}
