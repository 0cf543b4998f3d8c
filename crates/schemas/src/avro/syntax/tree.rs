//! The types of a schema and of its references. They refer to each other by index, so that a type
//! can contain itself.

use std::collections::{BTreeMap, BTreeSet};

use super::name::Name;
use super::value::{Members, Value};

pub type TypeIndex = usize;

#[derive(Clone, Debug)]
pub struct Tree {
    pub types: Vec<Type>,
    pub root: TypeIndex,
    /// The top-level type of each reference.
    pub references: Vec<TypeIndex>,
}

#[derive(Clone, Debug)]
pub struct Type {
    pub shape: Shape,
    /// Set for records, enums and fixed types.
    pub declaration: Option<Box<Declaration>>,
    /// The attributes that are not Avro's own, including those of logical types.
    pub properties: Members,
    /// If true, nothing in the type is recursive, and no field in it has an alias.
    pub is_plain: bool,
}

#[derive(Clone, Debug)]
pub enum Shape {
    Primitive(Primitive),
    Array(TypeIndex),
    Map(TypeIndex),
    Union(Vec<TypeIndex>),
    Record(Record),
    Enum(Enum),
    /// With its size in bytes.
    Fixed(u64),
    /// A full name that is used before its definition is complete. No other type of a finished
    /// tree contains one.
    Unresolved(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Primitive {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
}

/// What the named types have in common.
#[derive(Clone, Debug)]
pub struct Declaration {
    pub name: Name,
    pub doc: Option<String>,
    pub aliases: Vec<Name>,
    /// Whether a reference defines this name.
    pub is_imported: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Record {
    pub fields: Vec<Field>,
    /// The index of each field, by name.
    pub positions: BTreeMap<String, usize>,
    /// Whether its type is written as `error`.
    pub is_error: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Field {
    pub name: String,
    pub kind: TypeIndex,
    pub doc: Option<String>,
    pub default: Option<Value>,
    /// `None` means ascending.
    pub order: Option<&'static str>,
    pub aliases: Vec<String>,
    pub properties: Members,
}

#[derive(Clone, Debug, Default)]
pub struct Enum {
    pub symbols: Vec<String>,
    pub symbol_set: BTreeSet<String>,
    pub default: Option<String>,
}

impl Type {
    pub fn name(&self) -> Option<&Name> {
        self.declaration.as_ref().map(|declaration| &declaration.name)
    }

    /// Returns what must differ between the branches of a union.
    pub fn full_name(&self) -> &str {
        self.name().map_or(self.shape.keyword(), Name::full)
    }

    /// Returns the type as messages call it, such as `int` or `record shop.Order`.
    pub fn describe(&self) -> String {
        let keyword = self.shape.keyword();
        self.name().map_or_else(|| keyword.to_owned(), |name| format!("{keyword} {}", name.full()))
    }
}

impl Shape {
    pub fn keyword(&self) -> &'static str {
        match self {
            Self::Primitive(primitive) => primitive.keyword(),
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record(_) | Self::Unresolved(_) => "record",
            Self::Enum(_) => "enum",
            Self::Fixed(_) => "fixed",
        }
    }

    /// Returns the fields of a record, and none for any other type.
    pub fn fields(&self) -> &[Field] {
        if let Self::Record(record) = self { &record.fields } else { &[] }
    }

    /// Visits the types that this one contains directly.
    pub fn for_each_part(&mut self, mut visit: impl FnMut(&mut TypeIndex)) {
        match self {
            Self::Array(part) | Self::Map(part) => visit(part),
            Self::Union(branches) => branches.iter_mut().for_each(visit),
            Self::Record(record) => record.fields.iter_mut().for_each(|it| visit(&mut it.kind)),
            Self::Primitive(_) | Self::Enum(_) | Self::Fixed(_) | Self::Unresolved(_) => {}
        }
    }
}

impl Primitive {
    pub fn from_keyword(keyword: &str) -> Option<Self> {
        use Primitive::{Boolean, Bytes, Double, Float, Int, Long, Null, String};
        let all = [Null, Boolean, Int, Long, Float, Double, Bytes, String];
        all.into_iter().find(|primitive| primitive.keyword() == keyword)
    }

    pub fn keyword(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
        }
    }
}

/// Returns whether a type repeats the definition of another. Docs, aliases and the default of an
/// enum may differ.
pub fn is_same_definition(types: &[Type], left: &Type, right: &Type) -> bool {
    // The definitions of the named types in the two have been compared already.
    let is_same = |left: &TypeIndex, right: &TypeIndex| {
        let (left, right) = (&types[*left], &types[*right]);
        match left.name() {
            Some(name) => right.name() == Some(name),
            None => is_same_definition(types, left, right),
        }
    };
    let is_same_field = |(left, right): (&Field, &Field)| {
        (&left.name, &left.default, left.order) == (&right.name, &right.default, right.order)
            && left.properties == right.properties
            && is_same(&left.kind, &right.kind)
    };
    left.properties == right.properties
        && match (&left.shape, &right.shape) {
            (Shape::Primitive(left), Shape::Primitive(right)) => left == right,
            (Shape::Array(left), Shape::Array(right)) | (Shape::Map(left), Shape::Map(right)) => {
                is_same(left, right)
            }
            (Shape::Union(left), Shape::Union(right)) => {
                left.len() == right.len() && left.iter().zip(right).all(|it| is_same(it.0, it.1))
            }
            (Shape::Record(left), Shape::Record(right)) => {
                left.fields.len() == right.fields.len()
                    && left.fields.iter().zip(&right.fields).all(is_same_field)
            }
            (Shape::Enum(left), Shape::Enum(right)) => left.symbols == right.symbols,
            (Shape::Fixed(left), Shape::Fixed(right)) => left == right,
            _ => false,
        }
}
