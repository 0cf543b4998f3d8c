//! Schemas as a registry sees them: parsed completely, printed in a standard form, and compared.

use crate::avro::definition::AvroDefinition;
use crate::inspection::stray_text;
use crate::json_schema::definition::JsonDefinition;
pub use crate::language::{
    CompatibilityPolicy, Direction, Incompatibility, InvalidSchema, MAX_INCOMPATIBILITIES,
    MAX_WARNINGS, SchemaWarning, TooComplex, WorkBudget,
};
use crate::protobuf::definition::ProtobufDefinition;
use crate::schema::SchemaType;
use crate::sources::Source;

/// A parsed schema with everything that it references.
#[derive(Debug)]
pub struct Definition(Language);

#[derive(Debug)]
enum Language {
    Avro(AvroDefinition),
    Protobuf(ProtobufDefinition),
    Json(JsonDefinition),
}

impl Definition {
    /// Parses the first of `sources`. The others are the schemas that it references, directly or
    /// transitively. A Protobuf schema is text, or a `FileDescriptorProto` in base64.
    ///
    /// # Errors
    /// If the schema is not valid, exceeds a limit, or needs a schema that is not among `sources`.
    pub fn parse(kind: SchemaType, sources: &[Source]) -> Result<Self, InvalidSchema> {
        Self::parse_language(kind, sources).map_err(|error| {
            let is_json = kind == SchemaType::Json;
            sources
                .first()
                .and_then(|it| stray_text(&it.text, is_json))
                .map_or(error, InvalidSchema)
        })
    }

    fn parse_language(kind: SchemaType, sources: &[Source]) -> Result<Self, InvalidSchema> {
        Ok(Self(match kind {
            SchemaType::Avro => Language::Avro(AvroDefinition::parse(sources)?),
            SchemaType::Protobuf => Language::Protobuf(ProtobufDefinition::parse(sources)?),
            SchemaType::Json => Language::Json(JsonDefinition::parse(sources)?),
            SchemaType::Other => return Err(InvalidSchema("its type is unknown".to_owned())),
        }))
    }

    /// Checks the names of Avro's types, fields and symbols, which some registries do not.
    ///
    /// # Errors
    /// If the schema or one of its references has a name that Avro's Java library rejects.
    pub fn validate_names(&self) -> Result<(), InvalidSchema> {
        match &self.0 {
            Language::Avro(schema) => schema.validate_names(),
            Language::Protobuf(_) | Language::Json(_) => Ok(()),
        }
    }

    /// Applies the rules that only a new version must meet, since registries have long stored
    /// schemas that break them: in Avro, defaults fit their types, and namespaces consist of names.
    /// In JSON Schema, annotations such as `title` have the right type.
    ///
    /// # Errors
    /// If the schema or one of its references breaks such a rule.
    pub fn validate_new(&self) -> Result<(), InvalidSchema> {
        match &self.0 {
            Language::Avro(schema) => schema.validate_new(),
            Language::Protobuf(_) => Ok(()),
            Language::Json(schema) => schema.validate_new(),
        }
    }

    /// Returns the rules of the schema and its references that are ignored or cannot be enforced.
    pub fn warnings(&self) -> Vec<SchemaWarning> {
        let mut warnings = match &self.0 {
            Language::Avro(schema) => schema.warnings(),
            Language::Protobuf(_) => Vec::new(),
            Language::Json(schema) => schema.warnings(),
        };
        warnings.truncate(MAX_WARNINGS + 1);
        if let Some(last) = warnings.get_mut(MAX_WARNINGS) {
            last.problem = "This and any further warnings are not listed.".to_owned();
            last.remedy = "Fix the others first.".to_owned();
        }
        warnings
    }

    /// Returns those of the [`Self::warnings`] that make readers fail: the Avro defaults that are
    /// not values of their fields' types.
    pub fn invalid_defaults(&self) -> Vec<SchemaWarning> {
        match &self.0 {
            Language::Avro(schema) => schema.invalid_defaults(),
            Language::Protobuf(_) | Language::Json(_) => Vec::new(),
        }
    }

    /// Returns the text that a registry stores. It is the same for texts that differ only in
    /// layout, and parsing and printing it again does not change it.
    pub fn text(&self) -> String {
        match &self.0 {
            Language::Avro(schema) => schema.text(),
            Language::Protobuf(schema) => schema.text(),
            Language::Json(schema) => schema.text(),
        }
    }

    /// Returns [`Self::text`] with everything sorted whose order has no meaning.
    pub fn normalized_text(&self) -> String {
        match &self.0 {
            Language::Avro(schema) => schema.normalized_text(),
            Language::Protobuf(schema) => schema.normalized_text(),
            Language::Json(schema) => schema.normalized_text(),
        }
    }

    /// Returns the schema in the form that the API's parameter `format` names, or `None` if its
    /// language has no such form.
    pub fn formatted(&self, format: &str) -> Option<String> {
        match &self.0 {
            Language::Avro(schema) => schema.formatted(format),
            Language::Protobuf(schema) => schema.formatted(format),
            Language::Json(_) => None,
        }
    }

    /// Returns why this schema cannot follow `old` in a direction. The list is empty if it can.
    ///
    /// # Errors
    /// If the check exceeds `budget`.
    pub fn incompatibilities(
        &self,
        old: &Self,
        direction: Direction,
        policy: CompatibilityPolicy,
        budget: &mut WorkBudget,
    ) -> Result<Vec<Incompatibility>, TooComplex> {
        match (&self.0, &old.0) {
            (Language::Avro(new), Language::Avro(old)) => {
                new.incompatibilities(old, direction, budget)
            }
            (Language::Protobuf(new), Language::Protobuf(old)) => {
                new.incompatibilities(old, direction, budget)
            }
            (Language::Json(new), Language::Json(old)) => {
                new.incompatibilities(old, direction, policy, budget)
            }
            _ => {
                let (new, old) = (self.kind().name(), old.kind().name());
                Ok(vec![Incompatibility {
                    kind: "SCHEMA_TYPE_CHANGED",
                    path: "/".to_owned(),
                    problem: format!("The new schema is {new}, and the old schema is {old}."),
                    remedy: "Use another subject, or the compatibility level NONE.".to_owned(),
                }])
            }
        }
    }

    pub fn kind(&self) -> SchemaType {
        match &self.0 {
            Language::Avro(_) => SchemaType::Avro,
            Language::Protobuf(_) => SchemaType::Protobuf,
            Language::Json(_) => SchemaType::Json,
        }
    }
}
