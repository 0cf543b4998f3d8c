//! Validates the keys and values of a produced batch, within the log's own walk of its records.
//!
//! An id that this node knows is accepted at once. One that it does not know is rejected only by a
//! snapshot that has caught up after the request arrived.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::record::Batch;
use milena_protocol::record::record::Record;
use milena_protocol::record::schema_validation::{RequiredSubject, SchemaRule, SchemaValidation};
use milena_protocol::record::validate::{
    Invalid, MAX_RECORD_ERRORS, Rules, Scratch, Validated, validate_contents,
};
use milena_schemas::payload::{self, KEY_HEADER, SchemaId, VALUE_HEADER};
use milena_schemas::registry::PreparedSchema;
use tokio::time::Instant;

use super::service::{RegistrySnapshot, SchemaRegistry};

/// The error of a batch that cannot be validated yet. Every client retries it, and knows that the
/// batch was not stored.
pub(crate) const UNDECIDED: ErrorCode = ErrorCode::NOT_ENOUGH_REPLICAS;
/// Five pipelined requests that each wait this long stay below clients' timeouts.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// What a produce request knows of the registry.
#[derive(Default)]
pub(crate) enum RegistryView {
    /// The node's snapshot, which may lack the latest schemas.
    #[default]
    Local,
    CaughtUp(Arc<RegistrySnapshot>),
    /// Why the node could not catch up.
    Unavailable(String),
}

impl SchemaRegistry {
    /// Returns a view that decides every batch, if only with [`UNDECIDED`].
    pub(crate) async fn final_view(&self) -> RegistryView {
        match Box::pin(self.catch_up(Instant::now() + CATCH_UP_TIMEOUT)).await {
            Ok(snapshot) => RegistryView::CaughtUp(snapshot),
            Err(error) => RegistryView::Unavailable(error.message),
        }
    }

    /// Validates a batch as a `milena_storage::ContentCheck` does. The rejection is INVALID_RECORD
    /// or [`UNDECIDED`].
    pub(crate) fn validate(
        &self,
        (validation, view): (&SchemaValidation, &RegistryView),
        batch: &Batch<'_>,
        rules: &Rules,
        scratch: &mut Scratch,
    ) -> Result<(Validated, Option<Invalid>), Invalid> {
        let (snapshot, is_latest) = match view {
            RegistryView::CaughtUp(snapshot) => (Some(snapshot.clone()), true),
            RegistryView::Local | RegistryView::Unavailable(_) => (self.snapshot(), false),
        };
        let (faults, is_undecided) = (Vec::new(), false);
        let mut check = BatchCheck { service: self, snapshot, is_latest, faults, is_undecided };
        let mut key = validation.key.as_ref().map(|rule| PartCheck::new("key", rule));
        let mut value = validation.value.as_ref().map(|rule| PartCheck::new("value", rule));
        let validated = validate_contents(batch, rules, scratch, |index, record: &Record<'_>| {
            if let (Some(part), Some(bytes)) = (&mut key, record.key) {
                check.part(part, index, bytes, record.last_header(KEY_HEADER));
            }
            if let (Some(part), Some(bytes)) = (&mut value, record.value) {
                check.part(part, index, bytes, record.last_header(VALUE_HEADER));
            }
        })?;
        if !check.is_undecided {
            return Ok((validated, Invalid::of_records(check.faults)));
        }
        let message = match view {
            RegistryView::Unavailable(cause) => format!("its schemas cannot be validated: {cause}"),
            RegistryView::Local | RegistryView::CaughtUp(_) => String::new(),
        };
        Ok((validated, Some(Invalid { code: UNDECIDED, message, record_errors: Vec::new() })))
    }

    pub(crate) fn count_rejected_batch(&self) {
        self.rejected_batches.fetch_add(1, Ordering::Relaxed);
    }
}

struct BatchCheck<'a> {
    service: &'a SchemaRegistry,
    snapshot: Option<Arc<RegistrySnapshot>>,
    is_latest: bool,
    /// The index of each bad record, and the reason, which contains none of its data.
    faults: Vec<(i32, String)>,
    is_undecided: bool,
}

/// The check of either the keys or the values of a batch.
struct PartCheck<'a> {
    name: &'static str,
    rule: &'a SchemaRule,
    /// The last id that has passed, if the id is all that is checked.
    accepted: Option<SchemaId>,
    /// The schemas that this batch has needed, so that no record takes the cache's lock again.
    schemas: BTreeMap<SchemaId, Option<RegisteredSchema>>,
}

struct RegisteredSchema {
    id: u32,
    prepared: Arc<PreparedSchema>,
}

enum Fault {
    /// A later snapshot may accept the record.
    Unknown(String),
    Invalid(String),
}

impl<'a> PartCheck<'a> {
    fn new(name: &'static str, rule: &'a SchemaRule) -> Self {
        Self { name, rule, accepted: None, schemas: BTreeMap::new() }
    }
}

impl BatchCheck<'_> {
    #[inline(always)]
    fn part(&mut self, part: &mut PartCheck<'_>, index: i32, bytes: &[u8], header: Option<&[u8]>) {
        if !part.accepted.is_some_and(|id| id.starts(header.unwrap_or(bytes))) {
            self.examine(part, index, bytes, header);
        }
    }

    #[inline(never)]
    fn examine(
        &mut self,
        part: &mut PartCheck<'_>,
        index: i32,
        bytes: &[u8],
        header: Option<&[u8]>,
    ) {
        let is_listed = self.faults.last().is_some_and(|(last, _)| *last == index);
        if self.is_undecided || is_listed || self.faults.len() >= MAX_RECORD_ERRORS {
            return;
        }
        match self.check(part, bytes, header) {
            Ok(()) => {}
            Err(Fault::Unknown(_)) if !self.is_latest => self.is_undecided = true,
            Err(Fault::Unknown(why) | Fault::Invalid(why)) => {
                self.faults.push((index, format!("its {} {why}", part.name)));
            }
        }
    }

    fn check(
        &self,
        part: &mut PartCheck<'_>,
        bytes: &[u8],
        header: Option<&[u8]>,
    ) -> Result<(), Fault> {
        let id = payload::schema_id(bytes, header).ok_or_else(|| {
            Fault::Invalid("has no schema id; use a schema registry serializer".to_owned())
        })?;
        let rule = part.rule;
        let is_first = part.accepted.is_none();
        let schema = match part.schemas.get(&id) {
            Some(known) => known,
            None => match self.look_up(rule, id)? {
                // The usual batch has one id, and then allocates nothing.
                None if is_first => &None,
                found => &*part.schemas.entry(id).or_insert(found),
            },
        };
        let Some(RegisteredSchema { id: number, prepared }) = schema else {
            part.accepted = Some(id);
            return Ok(());
        };
        let codec = prepared.codec.as_ref().map_err(|why| {
            Fault::Unknown(format!("has the schema {number}, which cannot be used: {why}"))
        })?;
        let checked = codec.check(bytes, header);
        checked.map_err(|why| Fault::Invalid(format!("does not match the schema {number}: {why}")))
    }

    /// Checks that an id is registered. Returns its schema if the rule decodes records.
    fn look_up(&self, rule: &SchemaRule, id: SchemaId) -> Result<Option<RegisteredSchema>, Fault> {
        // The id is not quoted, because it may be data that only looks like one.
        let unregistered = || {
            let subject = match &rule.subject {
                RequiredSubject::Named(subject) => subject.clone(),
                RequiredSubject::RecordName { prefix } => format!("{prefix}<record name>"),
            };
            let why = format!("has a schema id that is not registered for the subject {subject}");
            Fault::Unknown(why)
        };
        let RegistrySnapshot { registry, revision, .. } =
            self.snapshot.as_deref().ok_or_else(unregistered)?;
        let prepare = |version| self.service.prepared.prepare(registry, *revision, version);
        let version = match &rule.subject {
            RequiredSubject::Named(subject) => registry.find_for_topic(id, subject),
            RequiredSubject::RecordName { prefix } => {
                let schema = prepare(registry.find(id, prefix).next().ok_or_else(unregistered)?);
                let find = |name| registry.find_in_subject(id, &format!("{prefix}{name}"));
                schema.record_names.iter().find_map(find)
            }
        };
        let version = version.ok_or_else(unregistered)?;
        Ok(rule.decodes.then(|| RegisteredSchema { id: version.id, prepared: prepare(version) }))
    }
}
