//! The declarations of one Protobuf file, as they were written, without comments.
//!
//! As in a descriptor, a map or a group is a field and a generated message beside it.

use std::collections::HashMap;

use crate::protobuf::scalar::Scalar;

/// The highest number of a field.
pub const MAX_FIELD_NUMBER: i32 = (1 << 29) - 1;
/// The year of each edition, and its number in a descriptor.
pub const EDITIONS: [(u16, i64); 3] = [(2023, 1000), (2024, 1001), (2026, 1002)];

#[derive(Clone, Debug, Default)]
pub struct File {
    pub syntax: Syntax,
    /// Empty if there is none.
    pub package: Name,
    pub imports: Vec<Import>,
    pub options: Options,
    pub types: Types,
    pub services: Vec<Service>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Syntax {
    /// The file does not say, which means proto2.
    #[default]
    Unstated,
    Proto2,
    Proto3,
    /// An edition, by its year.
    Edition(u16),
}

/// A name, and its byte position in the text.
#[derive(Clone, Debug, Default)]
pub struct Name {
    pub text: String,
    pub position: usize,
}

#[derive(Clone, Debug)]
pub struct Import {
    pub kind: ImportKind,
    pub path: Name,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ImportKind {
    Plain,
    Public,
    Weak,
    /// It provides only options.
    Option,
}

/// What both a file and a message can contain.
#[derive(Clone, Debug, Default)]
pub struct Types {
    /// In the order of the text. Records name their message by its index here.
    pub messages: Vec<Message>,
    pub enums: Vec<Enum>,
    pub extends: Vec<Extend>,
}

/// The modifier of a type, with its number in a descriptor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Visibility {
    #[default]
    Unstated = 0,
    Local = 1,
    Export = 2,
}

#[derive(Clone, Debug, Default)]
pub struct Message {
    pub name: Name,
    pub visibility: Visibility,
    pub form: MessageForm,
    pub options: Options,
    pub reserved: Vec<Reserved>,
    /// All fields, including those of oneofs.
    pub fields: Vec<Field>,
    pub oneofs: Vec<Oneof>,
    pub extension_ranges: Vec<ExtensionRanges>,
    pub types: Types,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MessageForm {
    #[default]
    Written,
    /// Generated for a map. Its fields are the key and the value, in that order.
    MapEntry,
    Group,
}

#[derive(Clone, Debug, Default)]
pub struct Field {
    pub label: Label,
    /// The keyword of a scalar, or the name of a message or an enum.
    pub type_name: Name,
    pub name: Name,
    pub number: i32,
    pub form: FieldForm,
    /// The index of its oneof.
    pub oneof: Option<usize>,
    pub default: Option<Value>,
    pub json_name: Option<String>,
    pub options: Options,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Label {
    #[default]
    Unstated,
    Optional,
    Required,
    /// Also the label of a map.
    Repeated,
}

/// A map or a group has the index of its generated message in the enclosing [`Types`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FieldForm {
    #[default]
    Plain,
    Map(usize),
    Group(usize),
}

#[derive(Clone, Debug)]
pub struct Oneof {
    pub name: Name,
    pub options: Options,
}

/// One `reserved` statement.
#[derive(Clone, Debug)]
pub enum Reserved {
    Numbers(Vec<Range>),
    Names(Vec<String>),
}

/// One `extensions` statement.
#[derive(Clone, Debug)]
pub struct ExtensionRanges {
    pub ranges: Vec<Range>,
    pub options: Options,
}

#[derive(Clone, Copy, Debug)]
pub struct Range {
    pub first: i32,
    /// `None` stands for `max`.
    pub last: Option<i32>,
    pub position: usize,
}

#[derive(Clone, Debug)]
pub struct Extend {
    pub extendee: Name,
    pub fields: Vec<Field>,
}

#[derive(Clone, Debug, Default)]
pub struct Enum {
    pub name: Name,
    pub visibility: Visibility,
    pub options: Options,
    pub reserved: Vec<Reserved>,
    pub values: Vec<EnumValue>,
}

#[derive(Clone, Debug)]
pub struct EnumValue {
    pub name: Name,
    pub number: i32,
    pub options: Options,
}

#[derive(Clone, Debug, Default)]
pub struct Service {
    pub name: Name,
    pub options: Options,
    pub methods: Vec<Method>,
}

#[derive(Clone, Debug)]
pub struct Method {
    pub name: Name,
    pub request: MethodMessage,
    pub response: MethodMessage,
    pub options: Options,
}

#[derive(Clone, Debug)]
pub struct MethodMessage {
    pub type_name: Name,
    pub is_stream: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Options {
    pub settings: Vec<Setting>,
    /// The options of a descriptor. Only the declarations of its imports can turn them into names.
    pub encoded: Vec<u8>,
}

/// An option with its value. The value is never a list.
#[derive(Clone, Debug)]
pub struct Setting {
    pub name: Vec<NamePart>,
    pub value: Value,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NamePart {
    pub text: String,
    /// Whether it is written in parentheses or brackets.
    pub is_extension: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Value {
    /// A number or an identifier.
    Word(String),
    Text(Vec<u8>),
    Message(Vec<(NamePart, Value)>),
    List(Vec<Value>),
}

impl Syntax {
    pub fn is_proto2(self) -> bool {
        matches!(self, Self::Unstated | Self::Proto2)
    }

    pub fn is_edition(self) -> bool {
        matches!(self, Self::Edition(_))
    }
}

impl Types {
    /// Adds an extension, to the last block if possible. A group starts a block, so that messages
    /// can stay between groups.
    pub fn add_extension(&mut self, extendee: &Name, field: Field) {
        match self.extends.last_mut() {
            Some(last) if last.extendee.text == extendee.text && field.form == FieldForm::Plain => {
                last.fields.push(field);
            }
            _ => self.extends.push(Extend { extendee: extendee.clone(), fields: vec![field] }),
        }
    }
}

impl Message {
    /// Returns the key and the value, if these are its only fields.
    pub fn key_and_value(&self) -> Option<[&Field; 2]> {
        let [first, second] = self.fields.as_slice() else { return None };
        let [key, value] = if first.number == 1 { [first, second] } else { [second, first] };
        let is = |field: &Field, name: &str, number| {
            (field.name.text == name && field.number == number)
                && (field.label != Label::Repeated && field.form == FieldForm::Plain)
        };
        let is_key = key.scalar().is_some_and(Scalar::is_key);
        (is_key && is(key, "key", 1) && is(value, "value", 2)).then_some([key, value])
    }

    /// Whether it is the entry of a map, generated or spelled out.
    pub fn is_map_entry(&self) -> bool {
        (self.form == MessageForm::MapEntry || self.options.is_true("map_entry"))
            && self.key_and_value().is_some()
    }

    /// Returns the number that `max` stands for in its ranges.
    pub fn max_number(&self) -> i32 {
        let is_set = self.options.is_true("message_set_wire_format");
        if is_set { i32::MAX - 1 } else { MAX_FIELD_NUMBER }
    }

    /// Turns lists of entries that are spelled out, as in a descriptor, into `map<>` fields.
    pub fn collapse_maps(&mut self) {
        let mut entries = HashMap::new();
        for (index, nested) in self.types.messages.iter().enumerate() {
            let Types { messages, enums, extends } = &nested.types;
            let is_leaf = messages.is_empty() && enums.is_empty() && extends.is_empty();
            if nested.form == MessageForm::Written && is_leaf && nested.is_map_entry() {
                entries.insert(nested.name.text.clone(), index);
            }
        }
        for field in &mut self.fields {
            if entries.is_empty() || field.label != Label::Repeated {
                continue;
            }
            let name = entry_name(&field.name.text);
            let mut path = field.type_name.text.rsplit('.');
            let is_nested =
                path.next() == Some(&name) && path.next().is_none_or(|it| it == self.name.text);
            if is_nested && let Some(index) = entries.remove(&name) {
                field.form = FieldForm::Map(index);
                let entry = &mut self.types.messages[index];
                entry.form = MessageForm::MapEntry;
                entry.options = Options::default();
                entry.fields.sort_by_key(|field| field.number);
            }
        }
    }
}

impl Field {
    pub fn scalar(&self) -> Option<Scalar> {
        Scalar::from_keyword(&self.type_name.text)
    }

    /// Returns the name in JSON that it has without the option `json_name`.
    pub fn default_json_name(&self) -> String {
        camel_case(&self.name.text, false)
    }
}

/// Returns the name of the message that is generated for a map field.
pub fn entry_name(field: &str) -> String {
    camel_case(field, true) + "Entry"
}

fn camel_case(name: &str, mut is_upper: bool) -> String {
    let mut out = String::with_capacity(name.len());
    for letter in name.chars() {
        if letter != '_' {
            out.push(if is_upper { letter.to_ascii_uppercase() } else { letter });
        }
        is_upper = letter == '_';
    }
    out
}

impl Reserved {
    pub fn ranges(&self) -> &[Range] {
        if let Self::Numbers(ranges) = self { ranges } else { &[] }
    }

    pub fn names(&self) -> &[String] {
        if let Self::Names(names) = self { names } else { &[] }
    }
}

impl Options {
    /// Whether a standard option is set to `true`.
    pub fn is_true(&self, name: &str) -> bool {
        self.settings.iter().any(|setting| setting.is(name) && setting.value.word() == Some("true"))
    }
}

impl Setting {
    /// Whether it sets a standard option as a whole.
    pub fn is(&self, name: &str) -> bool {
        matches!(self.name.as_slice(), [only] if only.is(name))
    }

    pub fn is_feature(&self) -> bool {
        self.name.first().is_some_and(|first| first.is("features"))
    }
}

impl NamePart {
    pub fn plain(text: &str) -> Self {
        Self { text: text.to_owned(), is_extension: false }
    }

    pub fn is(&self, name: &str) -> bool {
        !self.is_extension && self.text == name
    }
}

impl Value {
    pub fn word(&self) -> Option<&str> {
        if let Self::Word(word) = self { Some(word) } else { None }
    }
}
