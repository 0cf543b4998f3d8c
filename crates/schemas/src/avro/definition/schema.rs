//! A parsed Avro schema with its references.

use super::normalize::normalize;
use super::printer::{References, print};
use super::report::find_incompatibilities;
use super::warnings::{find_invalid_defaults, find_warnings};
use crate::avro::syntax::name::validate_name;
use crate::avro::syntax::parser::Parser;
use crate::avro::syntax::tree::{Declaration, Shape, Tree};
use crate::decode_failure::DecodeFailure;
use crate::json::input::{MAX_VALUES, count_values};
use crate::language::{
    Direction, Incompatibility, InvalidSchema, SchemaWarning, TooComplex, WorkBudget,
};
use crate::sources::{MAX_BYTES, MAX_REFERENCES, Source, dependency_order};

#[derive(Debug)]
pub struct AvroDefinition {
    tree: Tree,
    text: String,
    /// Why the schema is valid only if it is stored already.
    strict_fault: Option<DecodeFailure>,
}

impl AvroDefinition {
    /// Parses the first of `sources`. Names and defaults are left to [`Self::validate_names`] and
    /// [`Self::validate_new`], since registries have long stored invalid ones.
    pub fn parse(sources: &[Source]) -> Result<Self, InvalidSchema> {
        Self::parse_storable(sources).map_err(|fault| InvalidSchema(fault.to_string()))
    }

    fn parse_storable(sources: &[Source]) -> Result<Self, DecodeFailure> {
        let source = sources.first().ok_or("there is no schema")?;
        let schema = Self::parse_text(&source.text, sources)?;
        // The printed text is what is stored. It can exceed a limit that the given text does not,
        // and it cannot name a type without a namespace from everywhere.
        if schema.text != source.text {
            let stored = Self::parse_text(&schema.text, sources)
                .map_err(|fault| format!("once it is printed in its standard form, {fault}"))?;
            if stored.text != schema.text {
                return Err("a name or an alias without a namespace is ambiguous".into());
            }
        }
        if sources.len() > 1 {
            print(&schema.tree, References::Inlined)?;
        }
        Ok(schema)
    }

    /// Parses `text` in place of the first of `sources`.
    fn parse_text(text: &str, sources: &[Source]) -> Result<Self, DecodeFailure> {
        check_size(text, &sources[1..])?;
        let mut parser = Parser::default();
        for index in dependency_order(sources).into_iter().filter(|index| *index != 0) {
            parser.add_reference(&sources[index].text).map_err(|fault| {
                let mut references = sources.iter().flat_map(|source| &source.references);
                let name = references.find(|it| it.1 == index).map_or("", |it| &it.0);
                format!("the reference {name:?} is not valid here: {fault}")
            })?;
        }
        let (tree, strict_fault) = parser.finish(text)?;
        Ok(Self { text: print(&tree, References::Named)?, tree, strict_fault })
    }

    /// Checks the names of types, fields and symbols.
    pub fn validate_names(&self) -> Result<(), InvalidSchema> {
        for kind in &self.tree.types {
            let Some(Declaration { name, .. }) = kind.declaration.as_deref() else { continue };
            let symbols = match &kind.shape {
                Shape::Enum(it) => it.symbols.as_slice(),
                _ => &[],
            };
            let fields = kind.shape.fields().iter().map(|it| (it.name.as_str(), "field name"));
            let mut names = [(name.simple(), "type name")]
                .into_iter()
                .chain(fields)
                .chain(symbols.iter().map(|it| (it.as_str(), "symbol")));
            names
                .try_for_each(|(text, what)| validate_name(text, what))
                .map_err(|fault| InvalidSchema(fault.within(name.full()).to_string()))?;
        }
        Ok(())
    }

    /// Checks that every default fits its type, and that namespaces and aliases consist of names.
    pub fn validate_new(&self) -> Result<(), InvalidSchema> {
        self.strict_fault.as_ref().map_or(Ok(()), |fault| Err(InvalidSchema(fault.to_string())))
    }

    pub fn warnings(&self) -> Vec<SchemaWarning> {
        [self.invalid_defaults(), find_warnings(&self.tree)].concat()
    }

    pub fn invalid_defaults(&self) -> Vec<SchemaWarning> {
        find_invalid_defaults(&self.tree)
    }

    pub fn text(&self) -> String {
        self.text.clone()
    }

    pub fn normalized_text(&self) -> String {
        // This fails only if longer numbers make the text exceed the size limit.
        print(&normalize(&self.tree), References::Named).unwrap_or_else(|_| self.text())
    }

    /// Returns the format `resolved`, which needs no references.
    pub fn formatted(&self, format: &str) -> Option<String> {
        if !format.eq_ignore_ascii_case("resolved") {
            return None;
        }
        print(&self.tree, References::Inlined).ok()
    }

    pub fn incompatibilities(
        &self,
        old: &Self,
        direction: Direction,
        budget: &mut WorkBudget,
    ) -> Result<Vec<Incompatibility>, TooComplex> {
        find_incompatibilities(&self.tree, &old.tree, direction, budget)
    }
}

fn check_size(text: &str, references: &[Source]) -> Result<(), DecodeFailure> {
    if references.len() > MAX_REFERENCES {
        return Err(format!("it refers to more than {MAX_REFERENCES} schemas").into());
    }
    let texts = || references.iter().map(|source| source.text.as_str()).chain([text]);
    if texts().map(str::len).sum::<usize>() > MAX_BYTES {
        return Err(format!("it has more than {MAX_BYTES} bytes with its references").into());
    }
    if texts().map(count_values).sum::<usize>() > MAX_VALUES {
        return Err(format!("it has more than {MAX_VALUES} values with its references").into());
    }
    Ok(())
}
