//! Decides whether one Protobuf schema can read the data of another.
//!
//! Messages are matched by name and fields by number. The messages of references are compared where
//! a field uses them. An extension counts as a field. Enums, services and options can change
//! freely. Every valid message of the writer must be valid for the reader, which is stricter than
//! other registries are.

use std::collections::{HashMap, HashSet, VecDeque};

use super::changes::{Change, Sides, TypeChange};
use crate::language::{Direction, Incompatibility, MAX_INCOMPATIBILITIES, TooComplex, WorkBudget};
use crate::protobuf::features::Presence;
use crate::protobuf::pool::{Origin, Pool, PooledExtension, Type};
use crate::protobuf::scalar::Scalar;
use crate::protobuf::scopes::Symbol;
use crate::protobuf::syntax::tree::{Field, Label, Message, MessageForm};

/// The steps for adding one declaration to a pool, and the least for resolving a type.
const LOOKUP_STEPS: usize = 4;

pub fn compare(
    new: &Pool<'_>,
    old: &Pool<'_>,
    direction: Direction,
    budget: &mut WorkBudget,
) -> Result<Vec<Incompatibility>, TooComplex> {
    for Pool { messages, enums, extensions, .. } in [new, old] {
        budget.spend(LOOKUP_STEPS * (messages.len() + enums.len() + extensions.len()))?;
    }
    let (writer, reader) = if direction == Direction::Backward { (old, new) } else { (new, old) };
    let mut comparison = Comparison {
        writer,
        reader,
        direction,
        extensions: Sides { writer: extensions_of(writer), reader: extensions_of(reader) },
        counterparts: Vec::new(),
        pending: VecDeque::new(),
        queued: HashSet::new(),
        found: Vec::new(),
    };
    comparison.match_messages();
    while let Some((writer, reader)) = comparison.pending.pop_front() {
        comparison.compare_messages(&Sides { writer, reader }, budget)?;
    }
    Ok(comparison.found)
}

struct Comparison<'a> {
    writer: &'a Pool<'a>,
    reader: &'a Pool<'a>,
    direction: Direction,
    extensions: Sides<Extensions<'a>>,
    /// For each message in the writer's own file, the one at the same place in the reader's.
    counterparts: Vec<Option<usize>>,
    /// The pairs of a writer's and a reader's message that are still to be compared.
    pending: VecDeque<(usize, usize)>,
    queued: HashSet<(usize, usize)>,
    found: Vec<Incompatibility>,
}

/// The extensions of a pool, by the message that they extend.
type Extensions<'a> = HashMap<usize, Vec<Located<'a>>>;

/// A field, and where it is declared.
#[derive(Clone, Copy)]
struct Located<'a> {
    pool: &'a Pool<'a>,
    origin: Origin,
    field: &'a Field,
}

/// The type of a field, as far as the wire distinguishes it.
enum Shape<'a> {
    /// An enum is an `int32`.
    Scalar(Scalar),
    Message(usize),
    Group(usize),
    Map([Located<'a>; 2]),
    /// A type that a reference lacks.
    Unknown,
}

impl<'a> Comparison<'a> {
    fn match_messages(&mut self) {
        let (writer, reader) = (self.writer, self.reader);
        let packages = [writer, reader].map(|pool| pool.full_name(pool.root));
        if packages[0] != packages[1] {
            let change = Change::Package(Sides { writer: packages[0], reader: packages[1] });
            self.report(&change, || "package".to_owned());
        }
        let own = writer.messages.iter().take_while(|message| message.origin.file == 0);
        for (index, message) in own.enumerate() {
            let outer = message.parent.map_or(Some(reader.root), |parent| {
                self.counterparts[parent].map(|parent| reader.messages[parent].origin)
            });
            let counterpart = outer.and_then(|it| own_message(reader, it, &message.tree.name.text));
            self.counterparts.push(counterpart);
            // A generated message comes and goes with its field.
            if message.is_map_entry || message.tree.form == MessageForm::Group {
                continue;
            }
            if let Some(counterpart) = counterpart {
                self.enqueue(index, counterpart);
            } else if outer.is_some() {
                self.report(&Change::MessageMissing, || {
                    writer.full_name(message.origin).to_owned()
                });
            }
        }
    }

    fn enqueue(&mut self, writer: usize, reader: usize) {
        if self.queued.insert((writer, reader)) {
            self.pending.push_back((writer, reader));
        }
    }

    fn compare_messages(
        &mut self,
        indexes: &Sides<usize>,
        budget: &mut WorkBudget,
    ) -> Result<(), TooComplex> {
        let written = fields_of(self.writer, indexes.writer, &self.extensions.writer, budget)?;
        let read = fields_of(self.reader, indexes.reader, &self.extensions.reader, budget)?;
        let by_number = |fields: &[Located<'a>]| -> HashMap<i32, Located<'a>> {
            fields.iter().map(|it| (it.field.number, *it)).collect()
        };
        let numbers = Sides { writer: by_number(&written), reader: by_number(&read) };
        let messages = Sides {
            writer: self.writer.messages[indexes.writer].tree,
            reader: self.reader.messages[indexes.reader].tree,
        };
        let oneofs: HashSet<&str> =
            messages.reader.oneofs.iter().map(|it| &*it.name.text).collect();
        for writer in written {
            let number = writer.field.number;
            let oneof = writer.field.oneof.map(|index| &*messages.writer.oneofs[index].name.text);
            if let Some(reader) = numbers.reader.get(&number) {
                self.compare_fields(writer, *reader);
            } else if writer.is_required() {
                self.report(&Change::RequiredUnread(number), || writer.path());
            } else if let Some(oneof) = oneof.filter(|oneof| oneofs.contains(oneof)) {
                self.report(&Change::OneofFieldMissing { number, oneof }, || writer.path());
            }
        }
        for reader in read.iter().filter(|it| !numbers.writer.contains_key(&it.field.number)) {
            if reader.is_required() {
                self.report(&Change::RequiredUnwritten(reader.field.number), || reader.path());
            }
        }
        self.compare_oneofs(&messages, &read, &numbers.writer);
        Ok(())
    }

    /// Finds fields that exclude each other for the reader, but not for the writer.
    fn compare_oneofs(
        &mut self,
        messages: &Sides<&Message>,
        read: &[Located<'a>],
        written: &HashMap<i32, Located<'a>>,
    ) {
        let writer_oneofs: HashMap<&str, usize> =
            messages.writer.oneofs.iter().map(|oneof| &*oneof.name.text).zip(0..).collect();
        let members: Vec<_> = read
            .iter()
            .filter_map(|it| {
                Some((it.field.oneof?, written.get(&it.field.number)?.field.oneof, it))
            })
            .collect();
        // The fields of a oneof are adjacent.
        for members in members.chunk_by(|one, other| one.0 == other.0) {
            let oneof = &*messages.reader.oneofs[members[0].0].name.text;
            let namesake = writer_oneofs.get(oneof).copied();
            let resident = members.iter().find(|it| it.1.is_some() && it.1 == namesake);
            let (_, home, first) = resident.unwrap_or(&members[0]);
            for (_, origin, moved) in
                members.iter().filter(|it| it.2.field.number != first.field.number)
            {
                if origin.is_none() || origin != home {
                    let fields = [&*first.field.name.text, &*moved.field.name.text];
                    let has_writer_oneof = namesake.is_some();
                    let change = Change::OneofJoined { fields, oneof, has_writer_oneof };
                    self.report(&change, || moved.path());
                }
            }
        }
    }

    fn compare_fields(&mut self, writer: Located<'a>, reader: Located<'a>) {
        let new = if self.direction == Direction::Backward { reader } else { writer };
        let number = new.field.number;
        // A field without a label cannot read packed numbers either.
        let singular = (writer.field.label == Label::Repeated).then_some("singular");
        if let Some(change) = self.type_change(writer, reader) {
            let types = Sides { writer: writer.type_name(), reader: reader.type_name() };
            self.report(&Change::Type(change, number, types), || new.path());
        } else if let (Some(written), Some(read)) = (writer.label(), reader.label().or(singular))
            && written != read
            && matches!(new.shape(), Shape::Scalar(scalar) if scalar.is_numeric())
        {
            let labels = Sides { writer: written, reader: read };
            self.report(&Change::NumericLabel(number, labels), || new.path());
        } else if reader.is_required() && !writer.is_required() {
            self.report(&Change::RequiredByReader(number), || new.path());
        }
    }

    /// Compares two types. Messages that match are queued to compare their fields.
    fn type_change(&mut self, writer: Located<'a>, reader: Located<'a>) -> Option<TypeChange> {
        match (writer.shape(), reader.shape()) {
            (Shape::Unknown, _) | (_, Shape::Unknown) => None,
            // A string must be UTF-8.
            (Shape::Scalar(Scalar::Bytes), Shape::Scalar(Scalar::String)) => {
                Some(TypeChange::Scalar)
            }
            (Shape::Scalar(written), Shape::Scalar(read)) => {
                let is_truncated = has_64_bits(written) && !has_64_bits(read);
                (is_truncated || family(written) != family(read)).then_some(TypeChange::Scalar)
            }
            // A key or a value is never repeated, and so no map.
            (Shape::Map(written), Shape::Map(read)) => self
                .type_change(written[0], read[0])
                .or_else(|| self.type_change(written[1], read[1])),
            (Shape::Message(written), Shape::Message(read))
            | (Shape::Group(written), Shape::Group(read)) => {
                let name =
                    |pool: &'a Pool<'a>, index: usize| pool.full_name(pool.messages[index].origin);
                let is_same = self.counterparts.get(written) == Some(&Some(read))
                    || name(self.writer, written) == name(self.reader, read);
                if is_same {
                    self.enqueue(written, read);
                }
                (!is_same).then_some(TypeChange::MessageName)
            }
            _ => Some(TypeChange::Kind),
        }
    }

    fn report(&mut self, change: &Change<'_>, path: impl FnOnce() -> String) {
        if self.found.len() < MAX_INCOMPATIBILITIES {
            self.found.push(change.report(path(), self.direction));
        }
    }
}

/// Returns the message that the first file declares with this name at `outer`.
fn own_message(pool: &Pool<'_>, outer: Origin, name: &str) -> Option<usize> {
    match pool.scopes.symbols(pool.scopes.child(outer.scope, name)?).first()? {
        (0, Symbol::Message(index)) => Some(*index),
        _ => None,
    }
}

fn extensions_of<'a>(pool: &'a Pool<'a>) -> Extensions<'a> {
    let mut found = Extensions::new();
    for &PooledExtension { field, extendee, origin, .. } in &pool.extensions {
        if let Some(message) = pool.find_message(&extendee.text, origin) {
            found.entry(message).or_default().push(Located { pool, origin, field });
        }
    }
    found
}

fn fields_of<'a>(
    pool: &'a Pool<'a>,
    message: usize,
    extensions: &Extensions<'a>,
    budget: &mut WorkBudget,
) -> Result<Vec<Located<'a>>, TooComplex> {
    let (tree, origin) = (pool.messages[message].tree, pool.messages[message].origin);
    budget.spend(1 + tree.oneofs.len())?;
    let mut fields: Vec<_> =
        tree.fields.iter().map(|field| Located { pool, origin, field }).collect();
    fields.extend(extensions.get(&message).into_iter().flatten().copied());
    for field in &fields {
        budget.spend(field.steps())?;
        if let Shape::Map([_, value]) = field.shape() {
            budget.spend(value.steps())?;
        }
    }
    Ok(fields)
}

/// Whether it is a variable-length integer whose values a smaller one of its family truncates.
fn has_64_bits(scalar: Scalar) -> bool {
    matches!(scalar, Scalar::Int64 | Scalar::Uint64 | Scalar::Sint64)
}

/// Returns one of the types that can read each other's values.
fn family(scalar: Scalar) -> Scalar {
    match scalar {
        Scalar::Int64 | Scalar::Uint32 | Scalar::Uint64 | Scalar::Bool => Scalar::Int32,
        Scalar::Sint64 => Scalar::Sint32,
        Scalar::Sfixed32 => Scalar::Fixed32,
        Scalar::Sfixed64 => Scalar::Fixed64,
        Scalar::Bytes => Scalar::String,
        other => other,
    }
}

impl<'a> Located<'a> {
    /// Returns the work to find its shape. A relative name is tried in each enclosing scope.
    fn steps(self) -> usize {
        let (name, scope) = (&self.field.type_name.text, self.pool.full_name(self.origin));
        let is_relative = self.field.scalar().is_none() && !name.starts_with('.');
        let scopes = if is_relative { scope.split('.').count() } else { 1 };
        LOOKUP_STEPS + scopes * name.split('.').count() + self.field.options.settings.len()
    }

    fn shape(self) -> Shape<'a> {
        let Self { pool, origin, field } = self;
        let index = match pool.field_type(field, origin) {
            None => return Shape::Unknown,
            Some(Type::Scalar(scalar)) => return Shape::Scalar(scalar),
            Some(Type::Enum(_)) => return Shape::Scalar(Scalar::Int32),
            Some(Type::Message(index)) => index,
        };
        let message = &pool.messages[index];
        if message.is_map_entry
            && field.label == Label::Repeated
            && let Some(fields) = message.tree.key_and_value()
        {
            return Shape::Map(fields.map(|field| Self { pool, origin: message.origin, field }));
        }
        let is_delimited = pool.field_features(field, origin).is_delimited;
        if is_delimited { Shape::Group(index) } else { Shape::Message(index) }
    }

    fn type_name(self) -> String {
        let named =
            self.pool.field_type(self.field, self.origin).and_then(|it| self.pool.origin_of(it));
        let name = named.map_or(&*self.field.type_name.text, |origin| self.pool.full_name(origin));
        match self.shape() {
            Shape::Map([key, value]) => format!("map<{}, {}>", key.type_name(), value.type_name()),
            Shape::Group(_) => format!("group {name}"),
            _ => name.to_owned(),
        }
    }

    fn is_required(self) -> bool {
        self.pool.field_features(self.field, self.origin).presence == Presence::Required
    }

    /// Returns the label, if the schema states one.
    fn label(self) -> Option<&'static str> {
        match self.field.label {
            _ if self.is_required() => Some("required"),
            Label::Optional => Some("optional"),
            Label::Repeated => Some("repeated"),
            Label::Unstated | Label::Required => None,
        }
    }

    fn path(self) -> String {
        format!("{}.{}", self.pool.full_name(self.origin), self.field.name.text)
    }
}
