//! A JSON Schema with the schemas that it references.

use super::comparison::Comparison;
use crate::json::Style;
use crate::json_schema::JsonSchema;
use crate::language::{
    CompatibilityPolicy, Direction, Incompatibility, InvalidSchema, SchemaWarning, TooComplex,
    WorkBudget,
};
use crate::sources::Source;

#[derive(Debug)]
pub struct JsonDefinition(JsonSchema);

impl JsonDefinition {
    pub fn parse(sources: &[Source]) -> Result<Self, InvalidSchema> {
        JsonSchema::parse(sources).map(Self).map_err(|error| InvalidSchema(error.to_string()))
    }

    pub fn validate_new(&self) -> Result<(), InvalidSchema> {
        self.0.annotation_fault.as_ref().map_or(Ok(()), |it| Err(InvalidSchema(it.to_string())))
    }

    pub fn warnings(&self) -> Vec<SchemaWarning> {
        self.0.warnings()
    }

    pub fn text(&self) -> String {
        self.0.document().text().to_owned()
    }

    pub fn normalized_text(&self) -> String {
        self.0.document().root().to_json(Style::Sorted)
    }

    pub fn incompatibilities(
        &self,
        old: &Self,
        direction: Direction,
        policy: CompatibilityPolicy,
        budget: &mut WorkBudget,
    ) -> Result<Vec<Incompatibility>, TooComplex> {
        let (reader, writer) = match direction {
            Direction::Backward => (&self.0, &old.0),
            Direction::Forward => (&old.0, &self.0),
        };
        Comparison::new(reader, writer, direction, policy, budget).run()
    }
}
