//! Prints the value of a union. It stands alone if encoding it selects the same branch again, and
//! otherwise in Avro's own form, `{"shop.Cancelled": VALUE}`.

use std::collections::HashSet;

use milena_base::protobuf::Input;

use super::schema::{AvroSchema, Branch, Field, Naming, Type, sized};
use crate::decode_failure::DecodeFailure;
use crate::json::input::WorkBudget;
use crate::json::{Document, JsonWriter};

/// The maximum number of fields that are compared for a schema. Further records are all named.
const MAX_COMPARED_FIELDS: usize = 4_000_000;

/// The types whose values may have the same JSON.
#[derive(Clone, Copy)]
enum Family {
    Null,
    Scalar,
    Array,
    Object,
}

impl AvroSchema {
    /// Sets the [`Naming`] of all branches.
    pub(super) fn mark_ambiguous_branches(&mut self) {
        let mut compared = 0;
        for index in 0..self.types.len() {
            let Type::Union(branches) = &self.types[index] else { continue };
            let namings = self.namings(branches, &mut compared);
            if let Type::Union(branches) = &mut self.types[index] {
                branches.iter_mut().zip(namings).for_each(|(it, naming)| it.naming = naming);
            }
        }
    }

    fn namings(&self, branches: &[Branch], compared: &mut usize) -> Vec<Naming> {
        let names: HashSet<&str> = branches.iter().map(|it| &*it.name).collect();
        let mut sizes = [0_usize; 4];
        for branch in branches {
            sizes[family(&self.types[branch.kind]) as usize] += 1;
        }
        let naming = |branch: &Branch| {
            let kind = &self.types[branch.kind];
            match (kind, sizes[family(kind) as usize]) {
                (Type::Record(it), _) if it.len() == 1 && names.contains(&*it[0].name) => {
                    Naming::Always
                }
                (Type::Map(_), 1) => Naming::ByKey,
                (_, 1) => Naming::Never,
                (Type::Record(it), _) if self.is_distinct(it, branches, compared) => Naming::Never,
                _ if matches!(family(kind), Family::Scalar) => Naming::ByValue,
                _ => Naming::Always,
            }
        };
        branches.iter().map(naming).collect()
    }

    /// Returns whether only one branch accepts an object with the names of these fields.
    fn is_distinct(&self, fields: &[Field], branches: &[Branch], compared: &mut usize) -> bool {
        if *compared > MAX_COMPARED_FIELDS {
            return false;
        }
        *compared += fields.len() + branches.len();
        let names: HashSet<&str> = fields.iter().map(|it| &*it.name).collect();
        let is_given = |field: &Field| names.contains(&*field.name);
        let mut accepting = branches.iter().filter(|branch| match &self.types[branch.kind] {
            Type::Record(others) => {
                *compared += others.len();
                *compared > MAX_COMPARED_FIELDS
                    || others.iter().all(|it| is_given(it) || it.has_default())
                        && others.iter().filter(|it| is_given(it)).count() >= names.len()
            }
            other => matches!(other, Type::Map(_)),
        });
        accepting.nth(1).is_none()
    }

    pub(super) fn write_union(
        &self,
        branches: &[Branch],
        input: &mut Input<'_>,
        out: &mut JsonWriter,
    ) -> Result<(), DecodeFailure> {
        let number = input.zigzag()?;
        let position = usize::try_from(number).ok().filter(|it| *it < branches.len());
        let position = position.ok_or_else(|| format!("a union has no type {number}"))?;
        let branch = &branches[position];
        let is_named = match branch.naming {
            Naming::Never => false,
            Naming::Always => true,
            // A name is never wrong, so it replaces a test that would exceed the work limit.
            _ if out.spend(branches.len()).is_err() => true,
            Naming::ByKey => only_key(*input)
                .is_some_and(|key| branches.iter().any(|it| it.name.as_bytes() == key)),
            Naming::ByValue => {
                let (mut alone, mut ahead) = (JsonWriter::new(out.limit()), *input);
                self.write_type(branch.kind, &mut ahead, &mut alone)?;
                let (text, mut budget) = (alone.finish(), WorkBudget::default());
                let selected = self.select_branch(branches, &Document::parse(&text)?, &mut budget);
                out.spend(budget.spent()).is_err() || selected != Some(position)
            }
        };
        if !is_named {
            // This recursion ends, because a union cannot directly contain another union.
            return self.write_type(branch.kind, input, out);
        }
        out.nested(["{", "}"], |out| {
            out.name(&branch.name)?;
            self.write_type(branch.kind, input, out)
        })
    }
}

fn family(kind: &Type) -> Family {
    match kind {
        Type::Null => Family::Null,
        Type::Array(_) => Family::Array,
        Type::Map(_) | Type::Record(_) => Family::Object,
        _ => Family::Scalar,
    }
}

/// Returns the key of a map whose first block has one entry.
fn only_key(mut input: Input<'_>) -> Option<&[u8]> {
    let count = input.zigzag().ok().filter(|count| count.unsigned_abs() == 1)?;
    if count < 0 {
        input.zigzag().ok()?;
    }
    sized(&mut input).ok()
}
