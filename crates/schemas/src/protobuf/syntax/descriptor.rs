//! Reads a `FileDescriptorProto` in base64, as the serializers for Python, .NET and JavaScript
//! register it. The field numbers are those of `proto/google/protobuf/descriptor.proto`.
//!
//! Every name is checked, so that the declarations can be printed as text.

use std::collections::HashMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use milena_base::protobuf::Input;

use super::budget::{Budget, MAX_DEPTH};
use super::fault::Fault;
use super::literals::{self, is_dotted_name, is_identifier, is_word};
use super::tree::{
    EDITIONS, Enum, EnumValue, ExtensionRanges, Field, FieldForm, File, Import, ImportKind, Label,
    Message, MessageForm, Method, MethodMessage, Name, NamePart, Oneof, Options, Range, Reserved,
    Service, Setting, Syntax, Types, Value, Visibility,
};
use crate::decode_failure::DecodeFailure;
use crate::names::check_length;
use crate::protobuf::scalar::{GROUP_TYPE, Scalar};
use crate::protobuf::wire::{self, OTHER_TYPE, Raw, last_bytes, last_number};

type Result<T, E = DecodeFailure> = std::result::Result<T, E>;

/// Whether a schema is base64. A text with a declaration never is, and `/` starts a comment.
pub fn is_descriptor(text: &str) -> bool {
    let text = trim(text);
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=\r\n".contains(&byte);
    text.starts_with(|first| first != '/') && text.bytes().all(is_base64)
}

fn trim(text: &str) -> &str {
    text.trim_start_matches('\u{feff}').trim()
}

/// Parses a schema for which [`is_descriptor`] holds. Its options stay encoded.
pub fn parse_descriptor(text: &str, budget: &mut Budget) -> Result<File, Fault> {
    let digits = trim(text).trim_end_matches('=').replace(['\r', '\n'], "");
    let bytes = STANDARD_NO_PAD.decode(digits).unwrap_or_default();
    let has = |number| wire::last(&bytes, number).is_ok_and(|value| value.is_some());
    let is_message = wire::fields(&bytes).all(|field| field.is_ok());
    if !is_message || !(has(1) || has(4) || has(5)) {
        return Err(Fault::at(
            0,
            "it is neither Protobuf text nor a FileDescriptorProto in base64",
        ));
    }
    let mut reader = Reader { budget, syntax: Syntax::Unstated, depth: 0 };
    reader.file(&bytes).map_err(|reason| Fault::at(0, reason))
}

struct Reader<'a> {
    budget: &'a mut Budget,
    syntax: Syntax,
    /// The number of enclosing messages.
    depth: usize,
}

/// The messages of one scope that no group has claimed yet, by name.
type Unclaimed = HashMap<String, usize>;

impl Reader<'_> {
    fn file(&mut self, bytes: &[u8]) -> Result<File> {
        self.syntax = match last_bytes(bytes, 12)? {
            b"" => Syntax::Unstated,
            b"proto2" => Syntax::Proto2,
            b"proto3" => Syntax::Proto3,
            b"editions" => {
                let wanted = last_number(bytes, 14)?;
                let edition = EDITIONS.iter().find(|(_, number)| *number == wanted);
                Syntax::Edition(edition.ok_or("the descriptor has an unknown edition")?.0)
            }
            _ => return Err("the descriptor has an unknown syntax".into()),
        };
        let is_package = |it: &str| it.is_empty() || it.split('.').all(is_identifier);
        Ok(File {
            syntax: self.syntax,
            package: name(last_bytes(bytes, 2)?, is_package)?,
            imports: self.imports(bytes)?,
            options: options(bytes, 8)?,
            types: self.types(bytes, [4, 5, 7])?.0,
            services: self.declarations(bytes, 6, Self::service)?,
        })
    }

    /// Reads every value of a repeated field.
    fn declarations<T>(
        &mut self,
        bytes: &[u8],
        number: u32,
        mut read: impl FnMut(&mut Self, &[u8]) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut items = Vec::new();
        for value in wire::values(bytes, number) {
            self.budget.count_declaration()?;
            items.push(read(self, value?.message()?)?);
        }
        Ok(items)
    }

    fn imports(&mut self, bytes: &[u8]) -> Result<Vec<Import>> {
        let import = |kind, path: &[u8]| name(path, |_| true).map(|path| Import { kind, path });
        let mut imports = self.declarations(bytes, 3, |_, path| import(ImportKind::Plain, path))?;
        for (number, kind) in [(10, ImportKind::Public), (11, ImportKind::Weak)] {
            let mut mark = |index: u64| {
                let import = usize::try_from(index).ok().and_then(|it| imports.get_mut(it));
                import.map(|it| it.kind = kind).ok_or("the index of an import is out of range")
            };
            for value in wire::values(bytes, number) {
                match value? {
                    Raw::Varint(index) => mark(index)?,
                    packed => {
                        let mut input = Input(packed.message()?);
                        while !input.is_empty() {
                            mark(input.varint()?)?;
                        }
                    }
                }
            }
        }
        imports.extend(self.declarations(bytes, 15, |_, path| import(ImportKind::Option, path))?);
        Ok(imports)
    }

    /// Reads the messages, enums and extensions that have these field numbers.
    fn types(&mut self, bytes: &[u8], numbers: [u32; 3]) -> Result<(Types, Unclaimed)> {
        let mut types = Types {
            messages: self.declarations(bytes, numbers[0], Self::message)?,
            enums: self.declarations(bytes, numbers[1], Self::enumeration)?,
            extends: Vec::new(),
        };
        let mut unclaimed = types.messages.iter().map(|it| it.name.text.clone()).zip(0..).collect();
        self.declarations(bytes, numbers[2], |reader, bytes| {
            let field = reader.field(bytes, &mut types, &mut unclaimed)?;
            types.add_extension(&reader.type_name(bytes, 2)?, Field { oneof: None, ..field });
            Ok(())
        })?;
        Ok((types, unclaimed))
    }

    fn message(&mut self, bytes: &[u8]) -> Result<Message> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(format!("messages are nested more than {MAX_DEPTH} levels deep").into());
        }
        let (types, mut unclaimed) = self.types(bytes, [3, 4, 6])?;
        self.depth -= 1;
        let (name, options) = (identifier(bytes)?, message_options(bytes)?);
        let mut message = Message { name, options, types, ..Message::default() };
        message.visibility = visibility(bytes, 11)?;
        message.fields = self.declarations(bytes, 2, |reader, bytes| {
            reader.field(bytes, &mut message.types, &mut unclaimed)
        })?;
        self.oneofs(bytes, &mut message)?;
        self.ranges(bytes, &mut message)?;
        message.collapse_maps();
        Ok(message)
    }

    fn ranges(&mut self, bytes: &[u8], message: &mut Message) -> Result<()> {
        let max = message.max_number();
        message.reserved = self.reserved(bytes, [9, 10], |bytes| range(bytes, 1, max))?;
        for value in wire::values(bytes, 5) {
            self.budget.count_parts(1)?;
            let bytes = value?.message()?;
            let (ranges, options) = (vec![range(bytes, 1, max)?], options(bytes, 3)?);
            message.extension_ranges.push(ExtensionRanges { ranges, options });
        }
        Ok(())
    }

    /// Reads the oneofs, except those that only stand for `optional` in proto3.
    fn oneofs(&mut self, bytes: &[u8], message: &mut Message) -> Result<()> {
        let mut declared = self.declarations(bytes, 8, |_, bytes| {
            Ok((Some(Oneof { name: identifier(bytes)?, options: options(bytes, 2)? }), 0))
        })?;
        for field in &mut message.fields {
            let Some(index) = field.oneof else { continue };
            let (oneof, new_index) =
                declared.get_mut(index).ok_or("the index of a oneof is out of range")?;
            if let Some(oneof) = oneof.take() {
                *new_index = message.oneofs.len();
                message.oneofs.push(oneof);
            }
            field.oneof = Some(*new_index);
        }
        Ok(())
    }

    fn field(&mut self, bytes: &[u8], types: &mut Types, groups: &mut Unclaimed) -> Result<Field> {
        let mut field = Field { name: identifier(bytes)?, ..Field::default() };
        let (kind, is_optional) = (last_number(bytes, 5)?, last_number(bytes, 17)? != 0);
        field.number = last_number(bytes, 3)? as i32;
        field.options = options(bytes, 8)?;
        if !is_optional && wire::last(bytes, 9)?.is_some() {
            field.oneof = Some(usize::try_from(last_number(bytes, 9)?).unwrap_or(usize::MAX));
        }
        field.label = match last_number(bytes, 4)? {
            2 => Label::Required,
            3 => Label::Repeated,
            _ if is_optional || self.syntax.is_proto2() && field.oneof.is_none() => Label::Optional,
            _ => Label::Unstated,
        };
        field.type_name = match Scalar::from_number(kind) {
            Some(scalar) => Name { text: scalar.keyword().to_owned(), position: 0 },
            None => self.type_name(bytes, 6)?,
        };
        if kind == GROUP_TYPE && !self.syntax.is_edition() {
            let name = field.type_name.text.rsplit('.').next().unwrap_or_default();
            let index = groups.remove(name).filter(|_| name.eq_ignore_ascii_case(&field.name.text));
            let index = index.ok_or_else(|| format!("the group {name:?} is not declared"))?;
            types.messages[index].form = MessageForm::Group;
            field.form = FieldForm::Group(index);
        }
        if let Some(text) = wire::last(bytes, 7)? {
            field.default = Some(default_value(text.message()?, field.scalar())?);
        }
        // Some compilers write the name that the field has anyway.
        if let Some(text) = wire::last(bytes, 10)? {
            let name = utf8(text.message()?)?;
            field.json_name = (name != field.default_json_name()).then(|| name.to_owned());
        }
        Ok(field)
    }

    fn type_name(&mut self, bytes: &[u8], number: u32) -> Result<Name> {
        let name = name(last_bytes(bytes, number)?, is_dotted_name)?;
        self.budget.count_name(&name.text)?;
        Ok(name)
    }

    /// Reads the reserved ranges and names that have these field numbers.
    fn reserved(
        &mut self,
        bytes: &[u8],
        numbers: [u32; 2],
        range: impl Fn(&[u8]) -> Result<Range>,
    ) -> Result<Vec<Reserved>> {
        let mut reserved = Vec::new();
        for value in wire::values(bytes, numbers[0]) {
            self.budget.count_parts(1)?;
            reserved.push(Reserved::Numbers(vec![range(value?.message()?)?]));
        }
        for value in wire::values(bytes, numbers[1]) {
            self.budget.count_parts(1)?;
            reserved.push(Reserved::Names(vec![name(value?.message()?, |_| true)?.text]));
        }
        Ok(reserved)
    }

    fn enumeration(&mut self, bytes: &[u8]) -> Result<Enum> {
        Ok(Enum {
            name: identifier(bytes)?,
            visibility: visibility(bytes, 6)?,
            options: options(bytes, 3)?,
            reserved: self.reserved(bytes, [4, 5], |bytes| range(bytes, 0, i32::MAX))?,
            values: self.declarations(bytes, 2, |_, bytes| {
                let (name, number) = (identifier(bytes)?, last_number(bytes, 2)? as i32);
                Ok(EnumValue { name, number, options: options(bytes, 3)? })
            })?,
        })
    }

    fn service(&mut self, bytes: &[u8]) -> Result<Service> {
        let methods = self.declarations(bytes, 2, |reader, bytes| {
            let mut message = |name, stream| -> Result<_> {
                let is_stream = last_number(bytes, stream)? != 0;
                Ok(MethodMessage { type_name: reader.type_name(bytes, name)?, is_stream })
            };
            let (request, response) = (message(2, 5)?, message(3, 6)?);
            Ok(Method { name: identifier(bytes)?, request, response, options: options(bytes, 4)? })
        })?;
        Ok(Service { name: identifier(bytes)?, options: options(bytes, 3)?, methods })
    }
}

fn utf8(bytes: &[u8]) -> Result<&str> {
    std::str::from_utf8(bytes).map_err(|_| "a name is not UTF-8".into())
}

fn name(bytes: &[u8], is_valid: impl Fn(&str) -> bool) -> Result<Name> {
    check_length(bytes.len())?;
    let text = utf8(bytes)?;
    if !is_valid(text) {
        return Err(format!("{text:?} is not a valid name").into());
    }
    Ok(Name { text: text.to_owned(), position: 0 })
}

/// Reads the name of a declaration.
fn identifier(bytes: &[u8]) -> Result<Name> {
    name(last_bytes(bytes, 1)?, is_identifier)
}

fn options(bytes: &[u8], number: u32) -> Result<Options> {
    let mut options = Options::default();
    for value in wire::values(bytes, number) {
        options.encoded.extend(value?.message()?);
    }
    Ok(options)
}

/// Reads the options of a message, and decodes those on which its other declarations depend.
fn message_options(bytes: &[u8]) -> Result<Options> {
    let mut options = options(bytes, 7)?;
    for (number, name) in [(1, "message_set_wire_format"), (7, "map_entry")] {
        if last_number(&options.encoded, number)? != 0 {
            let (name, value) = (vec![NamePart::plain(name)], Value::Word("true".to_owned()));
            options.settings.push(Setting { name, value });
        }
    }
    Ok(options)
}

fn visibility(bytes: &[u8], number: u32) -> Result<Visibility> {
    match last_number(bytes, number)? {
        0 => Ok(Visibility::Unstated),
        1 => Ok(Visibility::Local),
        2 => Ok(Visibility::Export),
        _ => Err(OTHER_TYPE.into()),
    }
}

/// Reads a range whose end is `excess` beyond its last number.
fn range(bytes: &[u8], excess: i32, max: i32) -> Result<Range> {
    let first = last_number(bytes, 1)? as i32;
    let last = (last_number(bytes, 2)? as i32).saturating_sub(excess);
    Ok(Range { first, last: (last < max).then_some(last), position: 0 })
}

fn default_value(text: &[u8], scalar: Option<Scalar>) -> Result<Value> {
    Ok(match scalar {
        Some(Scalar::String) => Value::Text(text.to_vec()),
        Some(Scalar::Bytes) => {
            let mut bytes = Vec::new();
            literals::unescape(utf8(text)?, &mut bytes);
            Value::Text(bytes)
        }
        _ => Value::Word(name(text, is_word)?.text),
    })
}
