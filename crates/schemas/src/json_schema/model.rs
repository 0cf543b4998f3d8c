//! A compiled schema: a graph with a node for each subschema, in one form for all drafts.

use std::collections::{BTreeMap, HashSet};
use std::fmt::{self, Display, Formatter};
use std::ops::{BitAnd, BitOr, Sub};

use super::pattern::{PatternId, Patterns};
use crate::decode_failure::DecodeFailure;
use crate::json::{Document, Kind, Number, Value, abbreviate, pointer};

/// The approximate memory use of a node with its rules, without names and values, in bytes.
const NODE_BYTES: usize = 400;

pub type NodeId = usize;
pub const ROOT: NodeId = 0;

/// A schema, with the schemas that it references.
#[derive(Debug)]
pub struct JsonSchema {
    pub(super) files: Vec<SchemaFile>,
    pub nodes: Vec<Node>,
    pub patterns: Patterns,
    /// The first annotation that has the wrong type. It does not affect validation.
    pub annotation_fault: Option<DecodeFailure>,
    pub(super) ignored: Vec<(NodeId, Ignored)>,
    /// For each resource, the nodes with a `$dynamicAnchor`. A `$recursiveAnchor` has no name.
    pub(super) dynamic_anchors: Vec<BTreeMap<Box<str>, NodeId>>,
    pub(super) has_dynamic_anchors: bool,
    /// Whether validation must remember which children it has evaluated.
    pub(super) has_unevaluated: bool,
}

/// A rule of a node that was not compiled. `draft` is the name of the draft that applies.
#[derive(Debug)]
pub enum Ignored {
    OtherDraft { keyword: &'static str, draft: &'static str },
    BesideReference { keyword: &'static str, draft: &'static str },
    UnknownDraft { draft: &'static str },
    MetaSchema,
    Content,
}

#[derive(Debug)]
pub(super) struct SchemaFile {
    /// The name of the reference; empty for the schema itself.
    pub name: String,
    /// Without spaces and repeated names.
    pub document: Document<'static>,
}

impl SchemaFile {
    /// Formats the position of a value, such as `address.json#/properties/zip`.
    pub fn path(&self, value: u32) -> String {
        format!("{}#{}", abbreviate(&self.name), pointer(self.document.path(value)))
    }
}

impl JsonSchema {
    /// Returns the schema itself, without spaces.
    pub fn document(&self) -> &Document<'static> {
        &self.files[0].document
    }

    /// Returns a value in the file of a node.
    pub(super) fn value(&self, node: &Node, index: u32) -> Value<'_> {
        self.files[node.file].document.value(index)
    }

    /// Formats the position of a node, such as `#/properties/name`.
    pub fn path(&self, node: NodeId) -> String {
        let Node { file, value, .. } = self.nodes[node];
        self.files[file].path(value)
    }

    /// Returns the approximate memory use, in bytes.
    pub fn memory_bytes(&self) -> usize {
        // The nodes have copies of names and of the values of enums.
        let files: usize = self.files.iter().map(|file| 3 * file.document.memory_bytes()).sum();
        files + self.nodes.len() * NODE_BYTES + self.patterns.memory_bytes()
    }

    /// Returns whether the target of a dynamic reference may depend on the way to it.
    pub fn has_overridden_anchors(&self) -> bool {
        let mut seen = HashSet::new();
        self.dynamic_anchors.iter().flat_map(|it| it.keys()).any(|name| !seen.insert(name))
    }

    /// Returns `roots` and what they include with `$ref` and `allOf`, at most `max_count` nodes.
    pub fn conjuncts(&self, roots: &[NodeId], max_count: usize) -> Vec<NodeId> {
        let mut seen = HashSet::new();
        let mut found: Vec<NodeId> = roots.iter().copied().filter(|it| seen.insert(*it)).collect();
        let mut next = 0;
        while let Some(node) = found.get(next) {
            let included = self.nodes[*node].included().take(max_count.saturating_sub(found.len()));
            found.extend(included.filter(|it| seen.insert(*it)));
            next += 1;
        }
        found
    }
}

#[derive(Debug, Default)]
pub struct Node {
    pub(super) file: usize,
    /// The index of its JSON in the file.
    pub(super) value: u32,
    /// The index of the innermost schema with an `$id` that it is part of.
    pub(super) resource: usize,
    /// The schema `false` allows none.
    pub types: Types,
    /// What `enum` and `const` allow, as sorted canonical JSON.
    pub values: Option<Vec<Box<str>>>,
    pub bounds: Vec<Bound>,
    pub multiple_of: Option<Box<Number<'static>>>,
    pub pattern: Option<PatternId>,
    pub array: Option<Box<ArrayRules>>,
    pub object: Option<Box<ObjectRules>>,
    pub reference: Option<NodeId>,
    pub logic: Option<Box<Logic>>,
    pub annotations: Annotations,
}

impl Node {
    pub fn has_unevaluated(&self) -> bool {
        self.array.as_ref().is_some_and(|rules| rules.unevaluated.is_some())
            || self.object.as_ref().is_some_and(|rules| rules.unevaluated.is_some())
    }

    /// Returns the targets of `$ref`, `allOf` and, as far as it is static, `$dynamicRef`.
    pub fn included(&self) -> impl Iterator<Item = NodeId> {
        let of_logic = self.logic.iter().flat_map(|logic| {
            logic.all_of.iter().copied().chain(logic.dynamic_reference.as_ref().map(|it| it.0))
        });
        self.reference.into_iter().chain(of_logic)
    }
}

/// Indexes of values in the file of a node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Annotations {
    pub default: Option<u32>,
    /// The description, or else the title.
    pub(super) description: Option<u32>,
    pub(super) format: Option<u32>,
    /// The array of `enum`, which has the order that the author chose.
    pub(super) symbols: Option<u32>,
    /// The value of `const`, or else the first of `examples`.
    pub(super) example: Option<u32>,
}

#[derive(Debug, Default)]
pub struct ArrayRules {
    /// The schemas of the first items.
    pub prefix: Vec<NodeId>,
    /// The schema of the other items.
    pub rest: Option<NodeId>,
    pub unevaluated: Option<NodeId>,
    pub is_unique: bool,
    pub contains: Option<NodeId>,
    pub min_contains: Option<usize>,
    pub max_contains: Option<usize>,
    /// Whether the items that match `contains` count as evaluated, as they do from 2020-12.
    pub(super) does_contains_evaluate: bool,
}

#[derive(Debug, Default)]
pub struct ObjectRules {
    pub properties: BTreeMap<Box<str>, NodeId>,
    pub patterns: Vec<(PatternId, NodeId)>,
    pub additional: Option<NodeId>,
    pub unevaluated: Option<NodeId>,
    pub names: Option<NodeId>,
    /// Sorted.
    pub required: Vec<Box<str>>,
    /// For a property, the sorted names that it requires.
    pub dependent_required: BTreeMap<Box<str>, Vec<Box<str>>>,
    pub dependent_schemas: BTreeMap<Box<str>, NodeId>,
}

/// The keywords that apply other schemas to the same value.
#[derive(Debug, Default)]
pub struct Logic {
    pub all_of: Vec<NodeId>,
    pub any_of: Vec<NodeId>,
    pub one_of: Vec<NodeId>,
    pub not: Option<NodeId>,
    pub condition: Option<NodeId>,
    pub then: Option<NodeId>,
    pub otherwise: Option<NodeId>,
    /// The static target, and the name of its dynamic anchor if it has one.
    pub(super) dynamic_reference: Option<(NodeId, Option<Box<str>>)>,
}

/// A limit for a number, or for the size of a string, an array or an object.
#[derive(Debug)]
pub struct Bound {
    /// As it is called from draft 6 on.
    pub keyword: &'static str,
    pub applies_to: Types,
    pub is_upper: bool,
    pub is_exclusive: bool,
    pub limit: Number<'static>,
    /// The limit of a size.
    pub count: usize,
}

/// A set of the types of JSON values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Types(u8);

impl Types {
    pub const NONE: Self = Self(0);
    pub const NULL: Self = Self(1);
    pub const BOOLEAN: Self = Self(2);
    pub const INTEGER: Self = Self(4);
    /// The numbers that are not integers.
    pub const FRACTION: Self = Self(8);
    pub const NUMBER: Self = Self(12);
    pub const STRING: Self = Self(16);
    pub const ARRAY: Self = Self(32);
    pub const OBJECT: Self = Self(64);
    pub const ALL: Self = Self(127);
    const NAMES: [(Self, &str); 7] = [
        (Self::NULL, "null"),
        (Self::BOOLEAN, "boolean"),
        (Self::INTEGER, "integer"),
        (Self::NUMBER, "number"),
        (Self::STRING, "string"),
        (Self::ARRAY, "array"),
        (Self::OBJECT, "object"),
    ];

    pub fn of(value: Value<'_>) -> Self {
        match value.kind() {
            Kind::Null => Self::NULL,
            Kind::Boolean => Self::BOOLEAN,
            Kind::Number if Number::parse(value.text()).is_integer() => Self::INTEGER,
            Kind::Number => Self::FRACTION,
            Kind::String => Self::STRING,
            Kind::Array => Self::ARRAY,
            Kind::Object => Self::OBJECT,
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::NAMES.iter().find(|(_, known)| *known == name).map(|(types, _)| *types)
    }

    pub fn overlaps(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}

impl Default for Types {
    fn default() -> Self {
        Self::ALL
    }
}

impl BitAnd for Types {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl BitOr for Types {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl Sub for Types {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

impl Display for Types {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        // The name `number` includes the integers.
        let hidden = if self.overlaps(Self::FRACTION) { Self::INTEGER } else { Self::NUMBER };
        let named = Self::NAMES.iter().filter(|(it, _)| *it != hidden && self.overlaps(*it));
        formatter.write_str(&named.map(|(_, name)| *name).collect::<Vec<_>>().join(" or "))
    }
}
