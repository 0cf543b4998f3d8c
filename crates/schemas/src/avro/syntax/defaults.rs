//! Checks that the default of a field fits its type.

use super::tree::{Field, Primitive, Shape, Type, TypeIndex};
use super::value::Value;
use crate::decode_failure::DecodeFailure;
use crate::language::{TooComplex, WorkBudget};

/// The maximum nesting of types in a default. The default of a record includes those of the fields
/// that it leaves out, and so may never end.
const MAX_DEPTH: usize = 256;

/// Applies the rules of Avro's Java library.
pub fn validate_default(
    types: &[Type],
    field: &Field,
    budget: &mut WorkBudget,
) -> Result<(), DecodeFailure> {
    let Some(default) = &field.default else { return Ok(()) };
    match (DefaultCheck { types, budget, is_exact: false }).fits(field.kind, default, 0) {
        Ok(true) => Ok(()),
        Ok(false) => {
            let kind = types[field.kind].describe();
            Err(format!("the default is not a value of the field's type, {kind}").into())
        }
        Err(TooComplex) => Err("the default contains itself or is too complex to check".into()),
    }
}

/// Returns whether a reader can use a field's default, if it has one. Beyond [`validate_default`],
/// symbols must exist, and the characters of a binary value must be bytes, as many as it holds.
pub fn has_usable_default(
    types: &[Type],
    field: &Field,
    budget: &mut WorkBudget,
) -> Result<bool, TooComplex> {
    let Some(default) = &field.default else { return Ok(true) };
    DefaultCheck { types, budget, is_exact: true }.fits(field.kind, default, 0)
}

/// Returns whether a field's default fits a branch of its union, but not the first.
pub fn has_default_of_later_branch(types: &[Type], field: &Field, budget: &mut WorkBudget) -> bool {
    let (Shape::Union(branches), Some(default)) = (&types[field.kind].shape, &field.default) else {
        return false;
    };
    let mut check = DefaultCheck { types, budget, is_exact: true };
    let found = branches.iter().position(|it| matches!(check.fits(*it, default, 0), Ok(true)));
    found.is_some_and(|index| index > 0)
}

struct DefaultCheck<'a> {
    types: &'a [Type],
    is_exact: bool,
    budget: &'a mut WorkBudget,
}

impl DefaultCheck<'_> {
    fn fits(&mut self, index: TypeIndex, value: &Value, depth: usize) -> Result<bool, TooComplex> {
        self.budget.spend(1)?;
        if depth == MAX_DEPTH {
            return Err(TooComplex);
        }
        let depth = depth + 1;
        Ok(match (&self.types[index].shape, value) {
            (Shape::Enum(it), Value::Text(text)) if self.is_exact => it.symbol_set.contains(text),
            (Shape::Fixed(size), Value::Text(text)) if self.is_exact => {
                self.byte_count(text)? == Some(*size)
            }
            (Shape::Primitive(Primitive::Bytes), Value::Text(text)) if self.is_exact => {
                self.byte_count(text)?.is_some()
            }
            (Shape::Primitive(primitive), _) => fits_primitive(*primitive, value),
            // Java checks neither symbols nor sizes, and takes an unresolved name for a record.
            (Shape::Enum(_) | Shape::Fixed(_), Value::Text(_))
            | (Shape::Unresolved(_), Value::Object(_)) => true,
            (Shape::Array(kind), Value::Array(items)) => {
                self.all_fit(items.iter().map(|item| (*kind, Some(item))), depth)?
            }
            (Shape::Map(kind), Value::Object(members)) => {
                self.all_fit(members.0.iter().map(|member| (*kind, Some(&member.1))), depth)?
            }
            (Shape::Record(record), Value::Object(members)) => {
                self.budget.spend(record.fields.len().saturating_mul(members.0.len()))?;
                let fields = record.fields.iter();
                let values =
                    fields.map(|it| (it.kind, members.find(&it.name).or(it.default.as_ref())));
                self.all_fit(values, depth)?
            }
            (Shape::Union(branches), _) => {
                for branch in branches {
                    if self.fits(*branch, value, depth)? {
                        return Ok(true);
                    }
                }
                false
            }
            _ => false,
        })
    }

    /// Returns `None` if a character is not a byte.
    fn byte_count(&mut self, text: &str) -> Result<Option<u64>, TooComplex> {
        self.budget.spend(text.len() / 16)?;
        Ok(text.chars().try_fold(0, |count, it| (it <= '\u{ff}').then_some(count + 1)))
    }

    fn all_fit<'v>(
        &mut self,
        values: impl Iterator<Item = (TypeIndex, Option<&'v Value>)>,
        depth: usize,
    ) -> Result<bool, TooComplex> {
        for (index, value) in values {
            let Some(value) = value else { return Ok(false) };
            if !self.fits(index, value, depth)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn fits_primitive(primitive: Primitive, value: &Value) -> bool {
    match primitive {
        Primitive::Null => matches!(value, Value::Null),
        Primitive::Boolean => matches!(value, Value::Bool(_)),
        Primitive::Int => value.as_int().is_some(),
        Primitive::Long => matches!(value, Value::Integer(_)),
        Primitive::Float | Primitive::Double => {
            matches!(value, Value::Integer(_) | Value::BigInteger(_) | Value::Double(_))
        }
        Primitive::Bytes | Primitive::String => matches!(value, Value::Text(_)),
    }
}
