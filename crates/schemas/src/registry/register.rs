//! Registers a schema under a subject.

use std::sync::Arc;

use super::batch::Batch;
use super::config::{Config, Mode};
use super::error::{Outcome, RegistryError, code};
use super::matching::check_size;
use super::request::SchemaBody;
use super::response::{Response, SchemaView};
use super::state::{ALL_CONTEXTS, RESERVED_SUBJECT, Registry};
use super::version::{StoredSchema, Version};
use super::work::Work;
use crate::context;
use crate::definition::Definition;
use crate::schema::SchemaType;
use crate::sources::MAX_SUBJECT_BYTES;
use crate::stored::record::SchemaRecord;

const MAX_CONTEXT_BYTES: usize = 255;

impl Registry {
    /// Returns the response to a registration, if the subject has the schema. That needs neither a
    /// mode nor a check.
    pub(super) fn already_registered(
        &self,
        subject: &str,
        schema: &SchemaBody,
        work: &mut Work<'_>,
    ) -> Outcome<Option<(&Arc<Version>, Response)>> {
        let admits = |version: &Version| {
            !version.is_deleted
                && schema.id.is_none_or(|id| id == version.id)
                && schema.version.is_none_or(|number| number == version.number)
        };
        let found = self.find_registered(subject, schema, &admits, work)?;
        Ok(found.map(|version| (version, registration(version, schema, Vec::new()))))
    }

    pub(super) fn register(
        &self,
        (subject, schema): (&str, &SchemaBody),
        normalizes: bool,
        batch: &mut Batch<'_>,
        work: &mut Work<'_>,
    ) -> Outcome<Response> {
        if let Some((_, response)) = self.already_registered(subject, schema, work)? {
            return Ok(response);
        }
        check_subject(subject)?;
        let is_import = self.writable_mode(subject)? == Mode::Import;
        if is_import != schema.id.is_some() {
            return Err(self.misplaced_id(subject, schema, work)?.into());
        }
        let definition = self.parse(schema.text(subject), work)??;
        let config = self.config(subject);
        let normalizes = normalizes || config.normalize == Some(true);
        let version = match schema.id {
            Some(id) => {
                let text = if normalizes || is_descriptor(schema) {
                    stored_text(&definition, normalizes)
                } else {
                    // The text determines the GUID, which an import must keep.
                    schema.text.clone()
                };
                self.imported_version(subject, schema, (id, text), work)?
            }
            None => {
                let stored =
                    self.new_schema(subject, schema, &definition, (&config, normalizes))?;
                self.check_new_schema(subject, &stored, (&definition, &config), work)?;
                self.new_version(subject, (schema, stored), batch, work)?
            }
        };
        check_size(version.schema.bytes().saturating_sub(StoredSchema::EMPTY_BYTES))?;
        batch.put_version(&version)?;
        let warnings = definition.warnings().iter().map(ToString::to_string).collect();
        Ok(registration(&version, schema, warnings))
    }

    /// Explains an id outside the mode IMPORT, or its absence in that mode.
    fn misplaced_id(
        &self,
        subject: &str,
        schema: &SchemaBody,
        work: &mut Work<'_>,
    ) -> Outcome<RegistryError> {
        let Some(id) = schema.id else {
            let message = format!("Subject {subject} is in import mode, so a schema needs an id.");
            return Ok(RegistryError::not_permitted(message));
        };
        Ok(match self.find_registered(subject, schema, &|it| !it.is_deleted, work)? {
            Some(known) if known.id != id => {
                let message = format!("Schema already registered with id {}, not {id}.", known.id);
                RegistryError::new(code::ID_MISMATCH, message)
            }
            _ => RegistryError::not_permitted(format!(
                "Subject {subject} is not in import mode, so the registry chooses the id."
            )),
        })
    }

    /// Returns the schema to store. It inherits the metadata and rules that the request lacks.
    fn new_schema(
        &self,
        subject: &str,
        schema: &SchemaBody,
        definition: &Definition,
        (config, normalizes): (&Config, bool),
    ) -> Result<StoredSchema, RegistryError> {
        let latest = self.latest(subject)?.map(|latest| &latest.schema);
        let metadata = schema.metadata.as_ref().or_else(|| latest?.metadata());
        let rule_set = schema.rule_set.as_ref().or_else(|| latest?.rule_set());
        let mut record = SchemaRecord {
            metadata: config.metadata(metadata),
            rule_set: config.rule_set(rule_set),
            ..record_of(schema, stored_text(definition, normalizes))
        };
        if normalizes {
            record.references.iter_mut().for_each(|references| references.sort());
        }
        Ok(self.with_own_guid(record))
    }

    /// Returns a record's schema with a GUID that no other schema has. The usual one omits the
    /// type and the boundaries between the parts, so different schemas easily share it.
    fn with_own_guid(&self, record: SchemaRecord) -> StoredSchema {
        let mut schema = StoredSchema::new(record);
        let is_own = |guid| self.all_with_guid(guid).any(|it| it.schema.is_identical(&schema));
        if !is_own(schema.guid) {
            let second = schema.second_guid();
            if is_own(second) || self.all_with_guid(schema.guid).next().is_some() {
                schema.set_guid(second);
            }
        }
        schema
    }

    fn check_new_schema(
        &self,
        subject: &str,
        schema: &StoredSchema,
        (definition, config): (&Definition, &Config),
        work: &mut Work<'_>,
    ) -> Outcome<()> {
        self.validate_new(subject, definition, config, work)??;
        for reference in schema.references() {
            let (target, number) =
                (context::resolve(&reference.subject, subject), reference.version);
            if self.version(&target, number).is_some_and(|version| version.is_deleted) {
                let reason =
                    format!("it refers to version {number} of {target:?}, which is deleted");
                return Err(RegistryError::invalid_schema(reason).into());
            }
        }
        let earlier = self.predecessors(subject, config, schema.metadata());
        let messages = self.incompatibilities(definition, &earlier, config, work)?;
        if messages.is_empty() {
            return Ok(());
        }
        let message = format!(
            "Schema being registered is incompatible with an earlier schema for subject \
             \"{subject}\", details: [{}]",
            messages.join(" ")
        );
        Err(RegistryError::new(code::INCOMPATIBLE, message).into())
    }

    /// Returns the next version, with the id that its schema already has in the context, if any.
    fn new_version(
        &self,
        subject: &str,
        (sent, stored): (&SchemaBody, StoredSchema),
        batch: &Batch<'_>,
        work: &mut Work<'_>,
    ) -> Outcome<Version> {
        let (context, number) = (context::split(subject).0, self.next_number(subject)?);
        if sent.version.is_some_and(|wanted| wanted != number) {
            let message = format!(
                "Subject {subject} is not in import mode, so its next version must be {number}."
            );
            return Err(RegistryError::not_permitted(message).into());
        }
        let has_details = |version: &Version| {
            version.schema.metadata() == stored.metadata()
                && version.schema.rule_set() == stored.rule_set()
        };
        let (text, is_former) =
            (sent.text(subject), |it: &Version| it.is_deleted && has_details(it));
        let identical =
            || self.with_guid(stored.guid, context).find(|it| it.schema.is_identical(&stored));
        let known = match self.find_equivalent(text, &is_former, work)?.or_else(identical) {
            // Another registry may have stored it in its own formatting.
            None => self.find_in_context((text, &stored.text), &has_details, work)?,
            known => known,
        };
        let (id, schema) = match known {
            Some(known) => (known.id, known.schema.clone()),
            None => (batch.next_id(context)?, Arc::new(stored)),
        };
        Ok(Version { subject: subject.into(), number, id, is_deleted: false, schema })
    }

    fn imported_version(
        &self,
        subject: &str,
        sent: &SchemaBody,
        (id, text): (u32, String),
        work: &mut Work<'_>,
    ) -> Outcome<Version> {
        let mut schema = Arc::new(self.with_own_guid(record_of(sent, text)));
        if let Some(owner) = self.with_id(id, context::split(subject).0).next() {
            let is_owner = |version: &Version| {
                version.number == owner.number
                    && version.schema.metadata() == schema.metadata()
                    && version.schema.rule_set() == schema.rule_set()
            };
            if self.find_equivalent(sent.text(&owner.subject), &is_owner, work)?.is_none() {
                let message = format!("Overwrite new schema with id {id} is not permitted.");
                return Err(RegistryError::not_permitted(message).into());
            }
            schema = owner.schema.clone();
        }
        let number = sent.version.map_or_else(|| self.next_number(subject), Ok)?;
        if let Some(other) = self.version(subject, number).filter(|other| other.id != id) {
            let message = format!(
                "Version {number} of subject '{subject}' has the id {}. Delete it permanently \
                 first.",
                other.id
            );
            return Err(RegistryError::not_permitted(message).into());
        }
        Ok(Version { subject: subject.into(), number, id, is_deleted: false, schema })
    }

    fn next_number(&self, subject: &str) -> Result<i32, RegistryError> {
        let exhausted = || RegistryError::not_permitted("No versions are left in this subject.");
        // A damaged record may have a negative number.
        self.last_number(subject).max(0).checked_add(1).ok_or_else(exhausted)
    }

    /// Returns the mode of a scope, unless it is read-only.
    pub(super) fn writable_mode(&self, scope: &str) -> Result<Mode, RegistryError> {
        match self.mode(scope) {
            Mode::ReadOnly | Mode::ReadOnlyOverride if scope.is_empty() => {
                Err(RegistryError::not_permitted("The registry is in read-only mode."))
            }
            Mode::ReadOnly | Mode::ReadOnlyOverride => {
                Err(RegistryError::not_permitted(format!("Subject {scope} is in read-only mode.")))
            }
            mode => Ok(mode),
        }
    }
}

/// The schema is returned only if the client has not sent all of it.
fn registration(version: &Version, sent: &SchemaBody, warnings: Vec<String>) -> Response {
    let is_as_sent = version.schema.metadata() == sent.metadata.as_ref()
        && version.schema.rule_set() == sent.rule_set.as_ref();
    Response::Schema(Box::new(match is_as_sent {
        true => SchemaView { warnings, ..SchemaView::of_ids(version) },
        false => SchemaView { subject: None, warnings, ..SchemaView::of_version(version) },
    }))
}

fn record_of(schema: &SchemaBody, text: String) -> SchemaRecord {
    SchemaRecord {
        kind: Some(schema.kind.api_name().to_owned()),
        references: Some(schema.references.clone()),
        metadata: schema.metadata.clone(),
        rule_set: schema.rule_set.clone(),
        schema: text,
        ..SchemaRecord::default()
    }
}

fn stored_text(definition: &Definition, normalizes: bool) -> String {
    if normalizes { definition.normalized_text() } else { definition.text() }
}

/// Whether it is in base64, which has none of the characters that end a Protobuf statement.
fn is_descriptor(schema: &SchemaBody) -> bool {
    schema.kind == SchemaType::Protobuf && !schema.text.contains([';', '}'])
}

fn check_subject(subject: &str) -> Result<(), RegistryError> {
    let name = context::split(subject).1;
    if ["", "__GLOBAL", "__EMPTY", RESERVED_SUBJECT].contains(&name)
        || subject.starts_with(ALL_CONTEXTS)
        || subject.starts_with(":.:")
    {
        let message = format!("The specified subject '{subject}' is not valid: it is reserved.");
        return Err(RegistryError::new(code::INVALID_SUBJECT, message));
    }
    check_scope(subject)
}

pub(super) fn check_scope(scope: &str) -> Result<(), RegistryError> {
    let (context, name) = context::split(scope);
    let is_valid = scope.len() <= MAX_SUBJECT_BYTES
        && context.len() <= MAX_CONTEXT_BYTES
        && !scope.contains(char::is_control)
        && !name.starts_with(":*:")
        && !name.starts_with(":.");
    if is_valid {
        return Ok(());
    }
    let message = format!(
        "The specified subject is not valid. It may have {MAX_SUBJECT_BYTES} bytes, no control \
         characters, and one context of {MAX_CONTEXT_BYTES} bytes."
    );
    Err(RegistryError::new(code::INVALID_SUBJECT, message))
}
