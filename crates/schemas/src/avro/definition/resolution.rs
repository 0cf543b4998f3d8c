//! Decides whether one schema can read the data of another, as Java's `SchemaCompatibility` does.
//!
//! A pair of types that is being compared counts as compatible, which ends recursion. Java keeps
//! the results that rest on this assumption even if it turns out to be wrong, so the order of the
//! comparisons matters, and is the same here.
//!
//! Java accepts some changes after which old values are invalid, such as `bytes` to `string`. A
//! second pass rejects those, so that the reasons for all other changes remain Java's.

use std::collections::HashMap;

use crate::avro::schema::Type::{BigDecimal, Date, Decimal, Time, Timestamp};
use crate::avro::schema::logical_type;
use crate::avro::syntax::tree::{Enum, Field, Primitive, Record, Shape, Tree, Type, TypeIndex};
use crate::language::{TooComplex, WorkBudget};

/// The maximum number of pairs that are being compared at once.
const MAX_DEPTH: usize = 400;
/// The cost of remembering a pair or a cause, in steps. With it the budget also bounds memory.
const MEMORY_STEPS: usize = 8;

pub type MismatchIndex = usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Pair {
    pub reader: TypeIndex,
    pub writer: TypeIndex,
}

/// A pair of types that is not compatible.
#[derive(Debug)]
pub struct Mismatch {
    pub pair: Pair,
    pub causes: Vec<Cause>,
}

#[derive(Clone, Copy, Debug)]
pub enum Cause {
    Fault(Fault),
    /// An earlier mismatch, of parts of the two types.
    Within(Step, MismatchIndex),
}

#[derive(Clone, Copy, Debug)]
pub enum Fault {
    Type,
    Name,
    Size,
    Symbols,
    /// The reader's type has the same encoding, but does not hold all values of the writer's.
    Values,
    /// The reader is a union without a branch like the writer's type.
    Branch,
    /// The reader's field at this index has neither a counterpart nor a default.
    MissingField(usize),
    /// The name and the aliases of the reader's field at this index match more than once.
    AmbiguousField(usize),
}

#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// With the index of the field in each record.
    Field {
        reader: usize,
        writer: usize,
    },
    Items,
    Values,
    WriterBranch,
    /// No branch of the reader can read the writer's type, and this one is the most similar.
    ReaderBranch,
}

/// Returns the mismatches, of which that of the two roots is the last, or none if the schemas are
/// compatible.
pub fn resolve(
    reader: &Tree,
    writer: &Tree,
    budget: &mut WorkBudget,
) -> Result<Vec<Mismatch>, TooComplex> {
    let mut resolver = Resolver {
        reader: &reader.types,
        writer: &writer.types,
        budget,
        outcomes: HashMap::new(),
        mismatches: Vec::new(),
        depth: 0,
        is_second_pass: false,
        needs_second_pass: false,
    };
    let roots = Pair { reader: reader.root, writer: writer.root };
    let mut outcome = resolver.compare(roots);
    if matches!(outcome, Ok(None)) && resolver.needs_second_pass {
        resolver.outcomes.clear();
        resolver.is_second_pass = true;
        outcome = resolver.compare(roots);
    }
    match outcome {
        Ok(None) => Ok(Vec::new()),
        Ok(Some(_)) => Ok(resolver.mismatches),
        Err(Abort::TooComplex) => Err(TooComplex),
        Err(Abort::AmbiguousField(pair, field)) => {
            Ok(vec![Mismatch { pair, causes: vec![Cause::Fault(Fault::AmbiguousField(field))] }])
        }
    }
}

/// What ends the whole check.
enum Abort {
    TooComplex,
    /// Java throws an exception, even if another branch of a union is compatible.
    AmbiguousField(Pair, usize),
}

impl From<TooComplex> for Abort {
    fn from(_: TooComplex) -> Self {
        Self::TooComplex
    }
}

struct Resolver<'a> {
    reader: &'a [Type],
    writer: &'a [Type],
    budget: &'a mut WorkBudget,
    /// `None` for a pair that is compatible or is being compared.
    outcomes: HashMap<Pair, Option<MismatchIndex>>,
    mismatches: Vec<Mismatch>,
    depth: usize,
    is_second_pass: bool,
    needs_second_pass: bool,
}

impl Resolver<'_> {
    fn compare(&mut self, pair: Pair) -> Result<Option<MismatchIndex>, Abort> {
        self.budget.spend(1)?;
        if is_promotable(&self.reader[pair.reader], &self.writer[pair.writer])
            && !self.rejects_values(pair)?
        {
            return Ok(None);
        }
        if let Some(outcome) = self.outcomes.get(&pair) {
            return Ok(*outcome);
        }
        if self.depth == MAX_DEPTH {
            return Err(Abort::TooComplex);
        }
        self.budget.spend(MEMORY_STEPS)?;
        self.outcomes.insert(pair, None);
        let mut causes = Vec::new();
        self.depth += 1;
        self.find_causes(pair, &mut causes)?;
        self.depth -= 1;
        if causes.is_empty() {
            return Ok(None);
        }
        self.budget.spend(MEMORY_STEPS * causes.len())?;
        causes.shrink_to_fit();
        let outcome = Some(self.mismatches.len());
        self.mismatches.push(Mismatch { pair, causes });
        self.outcomes.insert(pair, outcome);
        Ok(outcome)
    }

    fn rejects_values(&mut self, pair: Pair) -> Result<bool, TooComplex> {
        let (reader, writer) = (&self.reader[pair.reader], &self.writer[pair.writer]);
        self.budget.spend(reader.properties.0.len() + writer.properties.0.len())?;
        let is_narrower = is_narrower(reader, writer);
        self.needs_second_pass |= is_narrower;
        Ok(is_narrower && self.is_second_pass)
    }

    fn compare_parts(&mut self, step: Step, pair: Pair) -> Result<Option<Cause>, Abort> {
        Ok(self.compare(pair)?.map(|mismatch| Cause::Within(step, mismatch)))
    }

    fn find_causes(&mut self, pair: Pair, causes: &mut Vec<Cause>) -> Result<(), Abort> {
        let (reader, writer) = (&self.reader[pair.reader], &self.writer[pair.writer]);
        if reader.shape.keyword() == writer.shape.keyword() && !self.names_match(reader, writer)? {
            causes.push(Cause::Fault(Fault::Name));
        }
        let cause = match (&reader.shape, &writer.shape) {
            (_, Shape::Union(branches)) => {
                for &writer in branches {
                    causes.extend(self.compare_parts(Step::WriterBranch, Pair { writer, ..pair })?);
                }
                None
            }
            (Shape::Union(branches), _) => self.compare_branches(branches, pair.writer)?,
            (&Shape::Array(reader), &Shape::Array(writer)) => {
                self.compare_parts(Step::Items, Pair { reader, writer })?
            }
            (&Shape::Map(reader), &Shape::Map(writer)) => {
                self.compare_parts(Step::Values, Pair { reader, writer })?
            }
            (Shape::Record(_), Shape::Record(writer)) => {
                return self.compare_fields(pair, writer, causes);
            }
            _ => self.compare_scalars(pair)?,
        };
        causes.extend(cause);
        Ok(())
    }

    /// This is separate to keep the stack frames of the recursion small.
    fn compare_scalars(&mut self, pair: Pair) -> Result<Option<Cause>, Abort> {
        Ok(match (&self.reader[pair.reader].shape, &self.writer[pair.writer].shape) {
            (Shape::Enum(reader), Shape::Enum(writer)) => self.compare_symbols(reader, writer)?,
            _ if self.rejects_values(pair)? => Some(Cause::Fault(Fault::Values)),
            (Shape::Fixed(reader), Shape::Fixed(writer)) => {
                (reader != writer).then_some(Cause::Fault(Fault::Size))
            }
            _ => Some(Cause::Fault(Fault::Type)),
        })
    }

    /// Namespaces may differ, but an alias must match the full name.
    fn names_match(&mut self, reader: &Type, writer: &Type) -> Result<bool, TooComplex> {
        let (Some(reader), Some(name)) = (&reader.declaration, writer.name()) else {
            return Ok(true);
        };
        self.budget.spend(reader.aliases.len())?;
        // In Java, no alias of a type with a namespace matches a name without one.
        let can_match = !name.namespace().is_empty() || reader.name.namespace().is_empty();
        Ok(reader.name.simple() == name.simple() || (can_match && reader.aliases.contains(name)))
    }

    fn compare_branches(
        &mut self,
        branches: &[TypeIndex],
        writer: TypeIndex,
    ) -> Result<Option<Cause>, Abort> {
        let (written, mut cause) = (&self.writer[writer], None);
        for &reader in branches {
            self.budget.spend(1)?;
            let branch = &self.reader[reader];
            if branch.shape.keyword() != written.shape.keyword() && !is_promotable(branch, written)
            {
                continue;
            }
            // Java also compares the fields of records with different names. Unless the record is
            // plain, that can affect the result.
            let is_similar = self.names_match(branch, written)?;
            if is_similar || !branch.is_plain {
                let found = self.compare_parts(Step::ReaderBranch, Pair { reader, writer })?;
                if found.is_none() {
                    return Ok(None);
                }
                cause = cause.or(found.filter(|_| is_similar));
            }
        }
        Ok(cause.or(Some(Cause::Fault(Fault::Branch))))
    }

    fn compare_symbols(&mut self, reader: &Enum, writer: &Enum) -> Result<Option<Cause>, Abort> {
        if reader.default.is_some() {
            return Ok(None);
        }
        self.budget.spend(reader.symbols.len() + writer.symbols.len())?;
        let is_missing = !writer.symbol_set.is_subset(&reader.symbol_set);
        Ok(is_missing.then_some(Cause::Fault(Fault::Symbols)))
    }

    fn compare_fields(
        &mut self,
        pair: Pair,
        writer: &Record,
        causes: &mut Vec<Cause>,
    ) -> Result<(), Abort> {
        for (index, field) in self.reader[pair.reader].shape.fields().iter().enumerate() {
            self.budget.spend(1 + field.aliases.len())?;
            match find_counterparts(field, writer) {
                (Some(_), Some(_)) => return Err(Abort::AmbiguousField(pair, index)),
                (Some(position), None) => {
                    let step = Step::Field { reader: index, writer: position };
                    let types = Pair { reader: field.kind, writer: writer.fields[position].kind };
                    causes.extend(self.compare_parts(step, types)?);
                }
                _ if field.default.is_some() => {}
                _ => causes.push(Cause::Fault(Fault::MissingField(index))),
            }
        }
        Ok(())
    }
}

/// Returns the indexes of the first two fields of the writer that the name or an alias matches.
fn find_counterparts(field: &Field, writer: &Record) -> (Option<usize>, Option<usize>) {
    let names = [&field.name].into_iter().chain(&field.aliases);
    let mut positions = names.filter_map(|name| writer.positions.get(name).copied());
    (positions.next(), positions.next())
}

/// Returns whether bytes of the writer may be invalid for the reader, or another decimal or time.
fn is_narrower(reader: &Type, writer: &Type) -> bool {
    match (logical_type(reader), logical_type(writer)) {
        (
            Some(Decimal { scale, precision, .. }),
            Some(Decimal { scale: written_scale, precision: written_precision, .. }),
        ) => scale != written_scale || precision < written_precision,
        (Some(Time { units_a_second: read }), Some(Time { units_a_second: written }))
        | (
            Some(Timestamp { units_a_second: read, .. }),
            Some(Timestamp { units_a_second: written, .. }),
        ) => read != written,
        (Some(Date), Some(Date)) | (Some(BigDecimal), Some(BigDecimal)) => false,
        (
            Some(Date | Time { .. } | Timestamp { .. }),
            Some(Date | Time { .. } | Timestamp { .. }),
        )
        | (Some(BigDecimal), _)
        | (Some(Decimal { .. }), Some(BigDecimal)) => true,
        _ => (writer.shape.keyword(), reader.shape.keyword()) == ("bytes", "string"),
    }
}

/// Returns whether both types are primitive, and the reader's can hold the writer's values.
fn is_promotable(reader: &Type, writer: &Type) -> bool {
    use Primitive::{Bytes, Double, Float, Int, Long, String};
    let (Shape::Primitive(reader), Shape::Primitive(writer)) = (&reader.shape, &writer.shape)
    else {
        return false;
    };
    reader == writer
        || matches!(
            (writer, reader),
            (Int, Long | Float | Double)
                | (Long, Float | Double)
                | (Float, Double)
                | (String, Bytes)
                | (Bytes, String)
        )
}
