//! Compares the subjects of a manifest with a registry.
//!
//! A registry can check a schema only against what it has now, so the new ones are parsed and
//! compared here, with each other too. An id is kept only if no other schema can have had it.

use std::collections::BTreeMap;

use milena_schemas::context;
use milena_schemas::definition::{Definition, WorkBudget};
use milena_schemas::registry::{ALL_CONTEXTS, CompatibilityLevel, Config, Mode, SchemaView};
use serde_json::Value;

use super::change::{Registration, SchemaChange};
use super::declaration::{DeclaredScope, DeclaredScopes, DeclaredVersion};
use super::order::registration_order;
use crate::manifest::problem::Problem;
use crate::output::{CliResult, counted};
use crate::schema::registry::{LEVEL, Pending, Registry, Settings, kind, scope_name, text};

/// The differences between the declared subjects and a registry.
#[derive(Default)]
pub struct SchemaPlan {
    /// The changes in the order in which to make them, each with its line.
    pub changes: Vec<(usize, SchemaChange)>,
    pub problems: Vec<Problem>,
    pub warnings: Vec<Problem>,
}

/// A subject, a context or the registry, after the changes that are planned so far.
struct ScopeState {
    settings: Settings,
    mode: Option<Mode>,
    /// The version numbers, each with whether it is soft-deleted.
    numbers: BTreeMap<i32, bool>,
    /// Whether it had no live version before the first change.
    was_empty: bool,
}

struct Planner<'a> {
    registry: &'a Registry,
    keeps_ids: bool,
    plan: SchemaPlan,
    scopes: BTreeMap<String, ScopeState>,
    pending: Pending,
    /// A pending version for each id that is imported, by context and id.
    imported: BTreeMap<(String, u32), (String, i32)>,
    /// By context, the highest id that may have been assigned when the next change is made.
    highest_ids: BTreeMap<String, u32>,
    /// The lines of the versions that do not get, or do not have, their declared ids.
    other_ids: Vec<usize>,
}

/// What is wrong with an entry, if anything.
type Checked<T = ()> = CliResult<Result<T, String>>;

impl SchemaPlan {
    /// Modes that permit changes are set first, and the others last.
    pub async fn new(
        registry: &Registry,
        declared: &DeclaredScopes,
        keeps_ids: bool,
    ) -> CliResult<Self> {
        let mut planner = Planner {
            registry,
            keeps_ids,
            plan: Self::default(),
            scopes: BTreeMap::new(),
            pending: Pending::new(),
            imported: BTreeMap::new(),
            highest_ids: BTreeMap::new(),
            other_ids: Vec::new(),
        };
        for (scope, wanted) in declared {
            for layer in layers(scope) {
                planner.read_scope(layer).await?;
            }
            planner.compare_mode(scope, wanted, true);
        }
        let mut versions = declared.values().flat_map(|scope| &scope.versions);
        let imports = keeps_ids && versions.any(|version| version.id.is_some());
        // It would change the text of an imported schema, and so its GUID.
        let is_late = |key: &str| imports && key == "normalize";
        for scope in declared.keys() {
            planner.compare_settings(scope, declared, &|key| !is_late(key));
        }
        let order = registration_order(declared).map_err(|it| planner.plan.problems.push(it));
        for (subject, version) in order.unwrap_or_default() {
            if let Err(message) = planner.compare_version(subject, version).await? {
                planner.plan.problems.push(Problem::at(version.line, message));
            }
        }
        for scope in declared.keys() {
            planner.compare_settings(scope, declared, &is_late);
        }
        for (scope, wanted) in declared {
            planner.compare_mode(scope, wanted, false);
        }
        if let Some(line) = planner.other_ids.iter().min() {
            let message = format!(
                "the registry has assigned ids to other schemas, so {} cannot keep the id in the \
                 file, this one first; add --new-ids, and copy their records only with --decode \
                 and --encode",
                counted(planner.other_ids.len(), "version")
            );
            planner.plan.problems.push(Problem::at(*line, message));
        }
        Ok(planner.plan)
    }
}

impl Planner<'_> {
    async fn read_scope(&mut self, scope: String) -> CliResult {
        if self.scopes.contains_key(&scope) {
            return Ok(());
        }
        let mut numbers = BTreeMap::new();
        if !context::split(&scope).1.is_empty() {
            numbers.extend(self.registry.numbers(&scope).await?);
        }
        let state = ScopeState {
            settings: self.registry.settings(&scope, false).await?,
            mode: self.registry.mode(&scope, false).await?,
            was_empty: numbers.values().all(|is_deleted| *is_deleted),
            numbers,
        };
        self.scopes.insert(scope, state);
        Ok(())
    }

    fn state(&mut self, scope: &str) -> &mut ScopeState {
        self.scopes.get_mut(scope).expect("the declared scopes have been read")
    }

    fn mode(&self, scope: &str) -> Mode {
        layers(scope).iter().find_map(|layer| self.scopes[layer].mode).unwrap_or_default()
    }

    fn check_writable(&self, scope: &str) -> Result<(), String> {
        match self.mode(scope) {
            Mode::ReadWrite | Mode::Import => Ok(()),
            _ => Err(format!("{} is read-only; set mode = \"READWRITE\"", scope_name(scope))),
        }
    }

    fn compare_mode(&mut self, scope: &str, wanted: &DeclaredScope, is_before_changes: bool) {
        let old = self.scopes[scope].mode;
        match wanted.mode {
            Some(new) if old != Some(new) && (new == Mode::ReadWrite) == is_before_changes => {
                self.state(scope).mode = Some(new);
                let change = SchemaChange::SetMode { scope: scope.to_owned(), old, new };
                self.plan.changes.push((wanted.line, change));
            }
            // An interrupted import leaves this behind.
            None if old == Some(Mode::Import) && !is_before_changes => {
                let message = format!(
                    "{} is in the mode IMPORT, in which clients cannot register schemas; `milena \
                     schema mode` changes that",
                    scope_name(scope)
                );
                self.plan.warnings.push(Problem::at(wanted.line, message));
            }
            _ => {}
        }
    }

    fn compare_settings(
        &mut self,
        scope: &str,
        all: &DeclaredScopes,
        is_due: &dyn Fn(&str) -> bool,
    ) {
        let wanted = &all[scope];
        let (old, mut new) = (self.scopes[scope].settings.clone(), wanted.settings.clone());
        // The registry's settings include inherited ones, which may be about to change.
        let stays_inherited = |key: &str| {
            let wanted = all.get(ALL_CONTEXTS).and_then(|it| it.settings.get(key));
            wanted.is_none_or(|it| self.scopes[ALL_CONTEXTS].settings.get(key) == Some(it))
        };
        new.retain(|key, value| {
            is_due(key)
                && (old.get(key) != Some(&*value) || scope.is_empty() && !stays_inherited(key))
        });
        if new.is_empty() {
            return;
        }
        if let Err(message) = self.check_writable(scope) {
            self.plan.problems.push(Problem::at(wanted.line, message));
        }
        self.state(scope).settings.extend(new.clone());
        let change = SchemaChange::Configure { scope: scope.to_owned(), old, new };
        self.plan.changes.push((wanted.line, change));
    }

    async fn compare_version(&mut self, subject: &str, wanted: &DeclaredVersion) -> Checked {
        let numbers = &self.scopes[subject].numbers;
        let next = numbers.last_key_value().map_or(1, |(last, _)| last.saturating_add(1));
        let known = wanted.number.and_then(|number| Some((number, *numbers.get(&number)?)));
        if let Some((number, is_deleted)) = known {
            return self.compare_existing(subject, wanted, number, is_deleted).await;
        }
        let definition = match self.registry.parse(subject, &wanted.schema, &self.pending).await? {
            Ok(definition) => definition,
            Err(why) => return Ok(Err(format!("the schema of {subject} is not valid: {why}"))),
        };
        let id = match wanted.id.filter(|_| self.keeps_ids) {
            Some(id) => self.is_available(subject, id, &wanted.schema).await?.then_some(id),
            None => None,
        };
        let number = wanted.number.unwrap_or(next);
        if id.is_none() {
            match self.registered_as(subject, &wanted.schema).await? {
                Some(_) if wanted.number.is_none() => return Ok(Ok(())),
                Some(other) => return Ok(Err(format!("this is version {other} of {subject}"))),
                None if number != next => {
                    return Ok(Err(format!(
                        "the next version of {subject} is {next}, and only an import with an \
                         unused id can make it {number}; change or remove the number"
                    )));
                }
                None => {}
            }
            self.highest_ids.insert(context::split(subject).0.to_owned(), u32::MAX);
            self.other_ids.extend(wanted.id.filter(|_| self.keeps_ids).map(|_| wanted.line));
        }
        // The history of a subject was checked at the levels that it had at the time.
        let is_history = id.is_some() && (self.scopes[subject].was_empty || wanted.is_deleted);
        let mut checked = Ok(());
        if !is_history && self.mode(subject) != Mode::Import {
            checked = self.check_compatibility(subject, number, &definition).await?;
        }
        // Added in any case, so that the versions which need it get no misleading errors.
        Ok(checked.and(self.add(subject, wanted, number, id)))
    }

    async fn compare_existing(
        &mut self,
        subject: &str,
        wanted: &DeclaredVersion,
        number: i32,
        is_deleted: bool,
    ) -> Checked {
        let changed = format!(
            "version {number} of {subject} has another schema; a version cannot change, so add one"
        );
        if self.pending.contains_key(&(subject.to_owned(), number)) {
            return Ok(Err(changed));
        }
        let stored = self.registry.version(subject, Some(number)).await?;
        if !self.is_same(subject, &wanted.schema, &stored.schema, false).await? {
            return Ok(Err(changed));
        }
        if self.keeps_ids && wanted.id.is_some_and(|id| id != stored.id) {
            self.other_ids.push(wanted.line);
        }
        Ok(match (is_deleted, wanted.is_deleted) {
            // Only an import brings a version back under its number.
            (true, false) => {
                let restored = DeclaredVersion { schema: stored.schema, ..*wanted };
                self.add(subject, &restored, number, Some(stored.id))
            }
            (false, true) => {
                self.state(subject).numbers.insert(number, true);
                let change = SchemaChange::Delete { subject: subject.to_owned(), number };
                self.plan.changes.push((wanted.line, change));
                self.check_writable(subject)
            }
            _ => Ok(()),
        })
    }

    fn add(
        &mut self,
        subject: &str,
        wanted: &DeclaredVersion,
        number: i32,
        id: Option<u32>,
    ) -> Result<(), String> {
        let (key, is_deleted) = ((subject.to_owned(), number), wanted.is_deleted);
        self.state(subject).numbers.insert(number, is_deleted);
        self.pending.insert(key.clone(), wanted.schema.clone());
        self.imported.extend(id.map(|id| ((context::split(subject).0.to_owned(), id), key)));
        let (schema, own_mode) = (wanted.schema.clone(), self.scopes[subject].mode);
        let change =
            Registration { subject: subject.to_owned(), schema, number, id, own_mode, is_deleted };
        self.plan.changes.push((wanted.line, SchemaChange::Register(Box::new(change))));
        if id.is_none() && self.mode(subject) == Mode::Import {
            return Err(format!(
                "{subject} is in the mode IMPORT, so a version needs an unused id"
            ));
        }
        self.check_writable(subject)
    }

    /// Returns the number of a live or pending version with a schema.
    async fn registered_as(&self, subject: &str, schema: &SchemaView) -> CliResult<Option<i32>> {
        let state = &self.scopes[subject];
        for (number, _) in state.numbers.iter().filter(|(_, is_deleted)| !**is_deleted) {
            if let Some(pending) = self.pending.get(&(subject.to_owned(), *number))
                && self.is_same(subject, schema, pending, false).await?
            {
                return Ok(Some(*number));
            }
        }
        let needs_pending = schema.references.iter().any(|reference| {
            let target = context::resolve(&reference.subject, subject);
            self.pending.contains_key(&(target, reference.version))
        });
        if state.was_empty || needs_pending {
            return Ok(None);
        }
        let found = self.registry.look_up(subject, schema).await?.map(|version| version.number);
        Ok(found.filter(|number| state.numbers.get(number) != Some(&true)))
    }

    /// Returns whether an id has this schema, or has never had one. After a hard delete, clients
    /// may still know the id, so only the mode IMPORT permits one below the highest.
    async fn is_available(
        &mut self,
        subject: &str,
        id: u32,
        schema: &SchemaView,
    ) -> CliResult<bool> {
        let context = context::split(subject).0;
        if let Some(owner) = self.imported.get(&(context.to_owned(), id)) {
            return self.is_same(subject, schema, &self.pending[owner], true).await;
        }
        if !self.highest_ids.contains_key(context) {
            let highest = self.read_highest_id(context).await?;
            self.highest_ids.insert(context.to_owned(), highest);
        }
        if id > self.highest_ids[context] {
            return Ok(true);
        }
        let Some(usage) = self.registry.usages(id, subject).await?.pop() else {
            return Ok(self.mode(subject) == Mode::Import);
        };
        let owner = self.registry.version(&usage.subject, Some(usage.version)).await?;
        self.is_same(subject, schema, &owner.schema, true).await
    }

    async fn read_highest_id(&self, context: &str) -> CliResult<u32> {
        let subjects = self.registry.subjects(true).await?;
        for subject in subjects.iter().filter(|subject| context::split(subject).0 == context) {
            if let Some((number, _)) = self.registry.numbers(subject).await?.pop() {
                return self.registry.highest_id(subject, number).await;
            }
        }
        Ok(0)
    }

    /// Unless `is_exact`, the metadata and rules that `wanted` omits may be inherited.
    async fn is_same(
        &self,
        subject: &str,
        wanted: &SchemaView,
        stored: &SchemaView,
        is_exact: bool,
    ) -> CliResult<bool> {
        let identity = |schema: &SchemaView| {
            let mut references = schema.references.clone();
            references.sort();
            (kind(schema), references)
        };
        let documents =
            [(&wanted.metadata, &stored.metadata), (&wanted.rule_set, &stored.rule_set)];
        if identity(wanted) != identity(stored)
            || documents.iter().any(|(own, other)| own != other && (is_exact || own.is_some()))
        {
            return Ok(false);
        }
        if text(wanted) == text(stored) {
            return Ok(true);
        }
        let wanted = self.registry.parse(subject, wanted, &self.pending).await?;
        let stored = self.registry.parse(subject, stored, &self.pending).await?;
        Ok(wanted
            .is_ok_and(|it| stored.is_ok_and(|old| old.normalized_text() == it.normalized_text())))
    }

    async fn check_compatibility(&self, subject: &str, number: i32, new: &Definition) -> Checked {
        let layers = layers(subject);
        let setting = |key: &str| {
            layers.iter().find_map(|it| self.scopes[it].settings.get(key).and_then(Value::as_str))
        };
        // Which versions belong to a group is left to the registry.
        if setting("compatibilityGroup").is_some() {
            return Ok(Ok(()));
        }
        let level = setting(LEVEL).and_then(CompatibilityLevel::from_name).unwrap_or_default();
        let compatibility_policy = setting("compatibilityPolicy").map(str::to_owned);
        let policy = Config { compatibility_policy, ..Config::default() }.policy();
        let live = self.scopes[subject].numbers.range(..number).rev().filter(|it| !*it.1);
        let mut budget = WorkBudget::default();
        for (&earlier, _) in live.take(if level.is_transitive() { usize::MAX } else { 1 }) {
            let old = match self.pending.get(&(subject.to_owned(), earlier)) {
                Some(pending) => pending.clone(),
                None => self.registry.version(subject, Some(earlier)).await?.schema,
            };
            let Ok(old) = self.registry.parse(subject, &old, &self.pending).await? else {
                continue;
            };
            let mut reasons = Vec::new();
            for direction in level.directions() {
                match new.incompatibilities(&old, *direction, policy, &mut budget) {
                    Ok(found) => reasons.extend(found.iter().map(ToString::to_string)),
                    Err(error) => reasons.push(error.to_string()),
                }
            }
            if !reasons.is_empty() {
                return Ok(Err(format!(
                    "the schema is not {} compatible with version {earlier} of {subject}{}",
                    level.name(),
                    reasons.iter().flat_map(|it| ["\n        ", it.as_str()]).collect::<String>()
                )));
            }
        }
        Ok(Ok(()))
    }
}

/// Returns a scope, and those from which it inherits.
fn layers(scope: &str) -> [String; 3] {
    [scope.to_owned(), context::resolve("", scope), ALL_CONTEXTS.to_owned()]
}
