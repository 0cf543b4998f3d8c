//! What a form for a new record needs to know about a schema.

use crate::decode_failure::DecodeFailure;
use crate::json::JsonWriter;

/// The maximum number of fields in a form.
pub const MAX_FIELDS: usize = 1_000;
/// The maximum size of the example, the default, the documentation or the symbols of one field.
pub const MAX_PART_BYTES: usize = 8 << 10;
const MAX_EXAMPLE_BYTES: usize = 256 << 10;
/// The number of levels on which an example has the optional values too.
const FULL_LEVELS: usize = 4;

/// Writes an example that has optional values on the given number of levels.
pub type ExampleWriter<'a> = &'a dyn Fn(&mut JsonWriter, usize) -> Result<(), DecodeFailure>;

/// The top-level fields of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordForm {
    /// At most 1,000, in the order of the schema. Empty if the record is not an object.
    pub fields: Vec<FormField>,
    /// A whole record, as JSON without spaces; `null` if none could be made up. With JSON Schema it
    /// may violate a constraint such as `pattern`.
    pub example: String,
}

/// A field of a record. Symbols, defaults, documentation and examples beyond 8 KiB are left out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormField {
    pub name: String,
    pub kind: FieldKind,
    /// Whether encoding fails if the field is left out.
    pub is_required: bool,
    /// Whether its type includes `null`.
    pub is_nullable: bool,
    /// The default, as JSON.
    pub default: Option<String>,
    pub doc: Option<String>,
    /// A value, as JSON. It shows the form of dates, decimals and nested values.
    pub example: String,
}

/// The kind of JSON value that a field takes, apart from `null`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FieldKind {
    Boolean,
    Integer,
    Number,
    /// A string. Dates, decimals and bytes in base64 are strings too.
    Text,
    /// One of these strings.
    Enum(Vec<String>),
    /// An object, an array, or one of several types.
    Json,
}

impl RecordForm {
    pub(crate) fn new(fields: impl Iterator<Item = FormField>, write: ExampleWriter<'_>) -> Self {
        Self {
            fields: fields.take(MAX_FIELDS).collect(),
            example: example(write, MAX_EXAMPLE_BYTES),
        }
    }
}

impl FieldKind {
    pub(crate) fn from_symbols<'a>(symbols: impl Iterator<Item = &'a str>) -> Self {
        let mut bytes = 0;
        let symbols = symbols.map(|symbol| {
            bytes += symbol.len() + 1;
            (bytes <= MAX_PART_BYTES).then(|| symbol.to_owned())
        });
        symbols.collect::<Option<_>>().map_or(Self::Text, Self::Enum)
    }
}

pub fn field_example(write: ExampleWriter<'_>) -> String {
    example(write, MAX_PART_BYTES)
}

fn example(write: ExampleWriter<'_>, limit: usize) -> String {
    let found = [FULL_LEVELS, 1, 0].into_iter().find_map(|levels| {
        let mut out = JsonWriter::new(limit);
        write(&mut out, levels).ok().map(|()| out.finish())
    });
    found.unwrap_or_else(|| "null".to_owned())
}
