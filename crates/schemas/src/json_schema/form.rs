//! Describes the properties of a schema, and makes up examples. An example may be invalid, such as
//! for a `pattern`.

use std::collections::{BTreeSet, HashSet};

use super::model::{Annotations, JsonSchema, Node, NodeId, ROOT, Types};
use crate::decode_failure::DecodeFailure;
use crate::form::{self, FieldKind, FormField, MAX_FIELDS, MAX_PART_BYTES, RecordForm};
use crate::json::{JsonWriter, Kind, Style, Value};

/// The maximum number of subschemas that are examined for one value.
const MAX_PARTS: usize = 32;
/// The maximum length of a string or an array that an example has to reach a minimum.
const MAX_PADDING: usize = 100;

impl JsonSchema {
    pub fn form(&self) -> RecordForm {
        let root = Shape::of(self, ROOT);
        let required = root.required(MAX_FIELDS);
        let fields = root.properties().into_iter().map(|(name, node)| {
            let shape = Shape::of(self, node);
            let default = shape.annotation(|it| it.default);
            FormField {
                name: name.to_owned(),
                kind: shape.kind(),
                is_required: required.contains(name),
                is_nullable: shape.is_nullable,
                default: default.map(|value| value.to_json(Style::AsGiven)),
                doc: shape.annotation(|it| it.description).map(|doc| doc.text().to_owned()),
                example: form::field_example(&|out, levels| shape.write(out, levels)),
            }
        });
        RecordForm::new(fields, &|out, levels| root.write(out, levels))
    }
}

/// The subschemas that apply to a value, with the first branch of each choice that is not null.
struct Shape<'a> {
    schema: &'a JsonSchema,
    nodes: Vec<&'a Node>,
    types: Types,
    is_nullable: bool,
    /// Whether a choice has several branches besides null.
    has_alternatives: bool,
}

impl<'a> Shape<'a> {
    fn of(schema: &'a JsonSchema, node: NodeId) -> Self {
        let mut ids = schema.conjuncts(&[node], MAX_PARTS);
        let (mut next, mut has_null_branch, mut has_alternatives) = (0, false, false);
        while let Some(id) = ids.get(next).filter(|_| next < MAX_PARTS) {
            let logic = schema.nodes[*id].logic.iter();
            for branches in logic.flat_map(|logic| [&logic.any_of, &logic.one_of]) {
                let is_null = |branch: &NodeId| schema.nodes[*branch].types == Types::NULL;
                let (nulls, others): (Vec<_>, Vec<_>) =
                    branches.iter().copied().take(MAX_PARTS).partition(is_null);
                has_null_branch |= !nulls.is_empty();
                has_alternatives |= others.len() > 1;
                ids.extend(others.first().or(nulls.first()));
                ids = schema.conjuncts(&ids, MAX_PARTS);
            }
            next += 1;
        }
        let nodes: Vec<&Node> = ids.into_iter().map(|id| &schema.nodes[id]).collect();
        let types = nodes.iter().fold(Types::ALL, |types, node| types & node.types);
        let is_nullable = has_null_branch || types != Types::ALL && types.overlaps(Types::NULL);
        Self { schema, nodes, types, is_nullable, has_alternatives }
    }

    fn annotation(&self, select: fn(&Annotations) -> Option<u32>) -> Option<Value<'a>> {
        let mut nodes = self.nodes.iter();
        let found = nodes.find_map(|it| Some(self.schema.value(it, select(&it.annotations)?)));
        found.filter(|value| value.is_smaller_than(MAX_PART_BYTES))
    }

    fn kind(&self) -> FieldKind {
        let symbols = self.annotation(|it| it.symbols).and_then(|list| {
            let symbols = list.items().filter(|item| item.kind() != Kind::Null);
            symbols.map(Value::string).collect::<Option<Vec<_>>>()
        });
        match (self.types - Types::NULL, symbols) {
            _ if self.has_alternatives => FieldKind::Json,
            (_, Some(symbols)) => FieldKind::from_symbols(symbols.into_iter()),
            (Types::BOOLEAN, _) => FieldKind::Boolean,
            (Types::INTEGER, _) => FieldKind::Integer,
            (Types::NUMBER, _) => FieldKind::Number,
            (Types::STRING, _) => FieldKind::Text,
            _ => FieldKind::Json,
        }
    }

    /// Returns the properties that are allowed, in the order of the schema.
    fn properties(&self) -> Vec<(&'a str, NodeId)> {
        let (mut properties, mut seen) = (Vec::new(), HashSet::new());
        for rules in self.nodes.iter().filter_map(|node| node.object.as_ref()) {
            let start = properties.len();
            let own = rules.properties.iter().take(MAX_FIELDS.saturating_sub(start));
            let own = own.filter(|(_, node)| self.schema.nodes[**node].types != Types::NONE);
            properties
                .extend(own.map(|(name, node)| (&**name, *node)).filter(|it| seen.insert(it.0)));
            properties[start..].sort_by_key(|(_, node)| self.schema.nodes[*node].value);
        }
        properties
    }

    fn required(&self, max_count: usize) -> BTreeSet<&'a str> {
        let rules = self.nodes.iter().filter_map(|node| node.object.as_ref());
        rules.flat_map(|rules| &rules.required).take(max_count).map(|name| &**name).collect()
    }

    fn write(&self, out: &mut JsonWriter, levels: usize) -> Result<(), DecodeFailure> {
        out.spend(self.nodes.len() * MAX_PARTS)?;
        let default = || self.annotation(|it| it.default).filter(|it| it.kind() != Kind::Null);
        let symbol = || self.annotation(|it| it.symbols)?.items().next();
        if let Some(given) = self.annotation(|it| it.example).or_else(default).or_else(symbol) {
            return out.raw(&given.to_json(Style::AsGiven));
        }
        let has_object_rules = self.nodes.iter().any(|node| node.object.is_some());
        match self.types {
            _ if self.is_nullable && levels == 0 => out.raw("null"),
            types if types.overlaps(Types::OBJECT) && has_object_rules => self.object(out, levels),
            types if types.overlaps(Types::STRING) => out.string(&self.string()),
            types if types.overlaps(Types::NUMBER) => out.raw(&self.number()),
            types if types.overlaps(Types::BOOLEAN) => out.raw("false"),
            types if types.overlaps(Types::ARRAY) => self.array(out, levels),
            types if types.overlaps(Types::OBJECT) => out.raw("{}"),
            _ => out.raw("null"),
        }
    }

    fn object(&self, out: &mut JsonWriter, levels: usize) -> Result<(), DecodeFailure> {
        let (properties, mut required) = (self.properties(), self.required(MAX_FIELDS));
        out.spend(MAX_PARTS * (properties.len() + required.len()))?;
        out.nested(["{", "}"], |out| {
            for (name, node) in properties {
                if required.remove(name) || levels > 0 {
                    out.name(name)?;
                    Shape::of(self.schema, node).write(out, levels.saturating_sub(1))?;
                }
            }
            required.into_iter().try_for_each(|name| out.name(name).and_then(|()| out.raw("null")))
        })
    }

    fn array(&self, out: &mut JsonWriter, levels: usize) -> Result<(), DecodeFailure> {
        let Some(rules) = self.nodes.iter().find_map(|node| node.array.as_ref()) else {
            return out.raw("[]");
        };
        let wanted = if levels > 0 { rules.prefix.len().max(1) } else { 0 };
        let items = rules.prefix.iter().copied().chain(rules.rest.into_iter().cycle());
        out.nested(["[", "]"], |out| {
            items.take(wanted.max(self.min_size(Types::ARRAY))).try_for_each(|node| {
                out.comma()?;
                Shape::of(self.schema, node).write(out, levels.saturating_sub(1))
            })
        })
    }

    fn string(&self) -> String {
        let text = match self.annotation(|it| it.format).map(Value::text) {
            Some("date-time") => "2026-05-04T13:30:00Z",
            Some("date") => "2026-05-04",
            Some("time") => "13:30:00Z",
            Some("email") => "user@example.com",
            Some("uri") => "https://example.com/",
            Some("uuid") => "00000000-0000-0000-0000-000000000000",
            _ => return "x".repeat(self.min_size(Types::STRING)),
        };
        text.to_owned()
    }

    /// Returns zero if the bounds allow it, and otherwise the nearest integer that they allow.
    fn number(&self) -> String {
        let bounds = self.nodes.iter().flat_map(|node| &node.bounds);
        let number =
            bounds.filter(|it| it.applies_to == Types::NUMBER).fold(0_i64, |number, bound| {
                let limit: f64 = bound.limit.to_string().parse().unwrap_or(0.0);
                match (bound.is_upper, bound.is_exclusive) {
                    (false, false) => number.max(limit.ceil() as i64),
                    (false, true) => number.max((limit.floor() + 1.0) as i64),
                    (true, false) => number.min(limit.floor() as i64),
                    (true, true) => number.min((limit.ceil() - 1.0) as i64),
                }
            });
        number.to_string()
    }

    fn min_size(&self, types: Types) -> usize {
        let bounds = self.nodes.iter().flat_map(|node| &node.bounds);
        let lower = bounds.filter(|bound| bound.applies_to == types && !bound.is_upper);
        lower.map(|bound| bound.count.min(MAX_PADDING)).max().unwrap_or(0)
    }
}
