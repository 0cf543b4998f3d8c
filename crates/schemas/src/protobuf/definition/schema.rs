//! A valid Protobuf schema with the files that it imports.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::lines::Layout;
use super::{compatibility, printer, rewriting, serialization, validation};
use crate::language::{Direction, Incompatibility, InvalidSchema, TooComplex, WorkBudget};
use crate::protobuf::built_in::OPTION_FILES;
use crate::protobuf::files::{self, ParsedFile};
use crate::protobuf::pool::Pool;
use crate::protobuf::syntax::{Fault, is_descriptor};
use crate::sources::Source;

#[derive(Debug)]
pub struct ProtobufDefinition {
    /// The schema itself comes first, and was parsed from text.
    files: Vec<ParsedFile>,
}

impl ProtobufDefinition {
    pub fn parse(sources: &[Source]) -> Result<Self, InvalidSchema> {
        let text = sources.first().map_or("", |source| &source.text);
        if text.trim().is_empty() {
            return Err(InvalidSchema("it is empty".to_owned()));
        }
        let parsed = if is_descriptor(text) {
            // Whatever is stored has then been read the way it will be read again.
            descriptor_text(text, sources).and_then(|text| Self::from_text(&text, sources))
        } else {
            Self::from_text(text, sources)
        };
        parsed.map_err(|fault| explain(&fault, sources))
    }

    fn from_text(text: &str, sources: &[Source]) -> Result<Self, Fault> {
        let files = files::parse(text, sources, &OPTION_FILES)?;
        validation::validate(&Pool::new(&files)?)?;
        Ok(Self { files })
    }

    fn pool(&self) -> Pool<'_> {
        Pool::new(&self.files).expect("parsing has built a pool from the same files")
    }

    pub fn text(&self) -> String {
        printer::print(&self.files[0].tree, Layout::AsDeclared)
    }

    pub fn normalized_text(&self) -> String {
        printer::print(&rewriting::normalize(&self.pool()), Layout::Normalized)
    }

    pub fn formatted(&self, format: &str) -> Option<String> {
        match format {
            "serialized" => Some(STANDARD.encode(serialization::serialize(&self.pool()))),
            "ignore_extensions" => {
                let file = rewriting::remove_extensions(&self.pool());
                Some(printer::print(&file, Layout::AsDeclared))
            }
            _ => None,
        }
    }

    pub fn incompatibilities(
        &self,
        old: &Self,
        direction: Direction,
        budget: &mut WorkBudget,
    ) -> Result<Vec<Incompatibility>, TooComplex> {
        compatibility::compare(&self.pool(), &old.pool(), direction, budget)
    }
}

/// Prints a descriptor in base64 as text.
fn descriptor_text(descriptor: &str, sources: &[Source]) -> Result<String, Fault> {
    let files = files::parse(descriptor, sources, &OPTION_FILES)?;
    let file = rewriting::decode_options(&Pool::new(&files)?);
    Ok(printer::print(&file.map_err(|reason| Fault::at(0, reason))?, Layout::AsDeclared))
}

fn explain(fault: &Fault, sources: &[Source]) -> InvalidSchema {
    let mut message = fault.reason.clone();
    if let Some(source) = sources.get(fault.file).filter(|it| !is_descriptor(&it.text)) {
        let (line, column) = fault.line_and_column(&source.text);
        message = format!("line {line}, column {column}: {message}");
    }
    if fault.file != 0 {
        message = format!("in the reference {:?}, {message}", files::path_of(sources, fault.file));
    }
    InvalidSchema(message)
}
