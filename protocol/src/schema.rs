//! Message declarations as data: the fields of each struct and their versions.

/// Versions from `min` to `max`, both inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    /// The lowest version.
    pub min: i16,
    /// The highest version.
    pub max: i16,
}

impl Versions {
    /// An empty range.
    pub const NONE: Self = Self { min: i16::MAX, max: i16::MIN };

    /// Returns whether the range contains a version.
    pub const fn contains(self, version: i16) -> bool {
        self.min <= version && version <= self.max
    }
}

/// A field of a struct, as data.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Field {
    /// The name, in snake case.
    pub name: &'static str,
    /// The type of its value.
    pub kind: Kind,
    /// The versions in which the field is present.
    pub versions: Versions,
    /// The versions in which it may be null.
    pub nullable: Versions,
    /// Its tag, if it is a tagged field.
    pub tag: Option<u32>,
}

/// A struct, as data.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Schema {
    /// The struct's name.
    pub name: &'static str,
    /// Its fields in the order of encoding.
    pub fields: &'static [Field],
}

/// The type of a value, as data for generators, documentation and differential tests.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    /// One byte, 0 or 1.
    Bool,
    /// One byte.
    Int8,
    /// Two bytes.
    Int16,
    /// Two bytes, unsigned.
    Uint16,
    /// Four bytes.
    Int32,
    /// Four bytes, unsigned.
    Uint32,
    /// Eight bytes.
    Int64,
    /// Eight bytes, IEEE 754.
    Float64,
    /// Sixteen bytes.
    Uuid,
    String,
    /// A byte string.
    Bytes,
    /// Record batches.
    Records,
    /// An array with elements of one type.
    Array(&'static Kind),
    Struct(&'static Schema),
}
