//! Writes the first file of a pool as the `FileDescriptorProto` that `protoc` would. The field
//! numbers are those of `proto/google/protobuf/descriptor.proto`.
//!
//! Libraries load a descriptor only if they have all its imports and these declare all its types.
//! So an import without a reference is left out, and a reference whose types it needs is added.

use std::collections::{BTreeSet, HashSet};

use super::members::{Members, Target};
use super::scalars;
use crate::protobuf::pool::{Origin, Pool, Type};
use crate::protobuf::scalar::{ENUM_TYPE, GROUP_TYPE, MESSAGE_TYPE, Scalar};
use crate::protobuf::syntax::literals::escape_byte;
use crate::protobuf::syntax::tree::{
    EDITIONS, Enum, Field, FieldForm, ImportKind, Label, Message, MessageForm, Name, Options,
    Range, Reserved, Service, Syntax, Types, Value, Visibility,
};
use crate::protobuf::wire::WireValue;

/// A schema has no path. Clients use this one, or replace it with the name of a reference.
const FILE_NAME: &str = "default";

pub fn serialize(pool: &Pool<'_>) -> Vec<u8> {
    let syntax = pool.files[0].tree.syntax;
    Serializer { members: Members::new(pool), syntax, needed_files: BTreeSet::new() }.file().0
}

/// The bytes of a message.
#[derive(Default)]
struct Encoded(Vec<u8>);

impl Encoded {
    fn named(name: &str) -> Self {
        let mut out = Self::default();
        out.bytes(1, name);
        out
    }

    fn bytes(&mut self, number: u32, bytes: impl Into<Vec<u8>>) {
        WireValue::Bytes(bytes.into()).put_field(number, &mut self.0);
    }

    fn number(&mut self, number: u32, value: impl Into<i64>) {
        WireValue::signed(value.into()).put_field(number, &mut self.0);
    }

    fn visibility(&mut self, number: u32, visibility: Visibility) {
        if visibility != Visibility::Unstated {
            self.number(number, visibility as i64);
        }
    }

    /// Writes ranges whose end is `excess` beyond their last number, and then names.
    fn reserved(&mut self, numbers: [u32; 2], reserved: &[Reserved], excess: i32, max: i32) {
        for reserved in reserved.iter().flat_map(Reserved::ranges) {
            self.bytes(numbers[0], range(*reserved, excess, max).0);
        }
        for name in reserved.iter().flat_map(Reserved::names) {
            self.bytes(numbers[1], name.as_str());
        }
    }
}

struct Serializer<'a> {
    members: Members<'a>,
    syntax: Syntax,
    /// The files whose types it uses without importing them.
    needed_files: BTreeSet<usize>,
}

impl Serializer<'_> {
    fn file(&mut self) -> Encoded {
        let (file, root) = (&self.members.pool.files[0].tree, self.members.pool.root);
        let mut out = Encoded::named(FILE_NAME);
        if !file.package.text.is_empty() {
            out.bytes(2, &*file.package.text);
        }
        self.types(&mut out, [4, 5, 7], &file.types, root);
        for service in &file.services {
            out.bytes(6, self.service(service, root).0);
        }
        self.imports(&mut out);
        self.options(&mut out, 8, (&file.options, Target::File), root);
        if file.syntax == Syntax::Proto3 {
            out.bytes(12, "proto3");
        }
        if let Some((_, number)) = EDITIONS.iter().find(|it| Syntax::Edition(it.0) == file.syntax) {
            out.bytes(12, "editions");
            out.number(14, *number);
        }
        out
    }

    fn imports(&self, out: &mut Encoded) {
        let (files, mut index) = (self.members.pool.files, 0);
        for (import, file) in files[0].tree.imports.iter().zip(&files[0].imports) {
            match import.kind {
                ImportKind::Option => {
                    out.bytes(15, &*import.path.text);
                    continue;
                }
                _ if file.is_none() => continue,
                ImportKind::Plain => {}
                ImportKind::Public => out.number(10, index),
                ImportKind::Weak => out.number(11, index),
            }
            out.bytes(3, &*import.path.text);
            index += 1;
        }
        for file in &self.needed_files {
            out.bytes(3, &*files[*file].path);
        }
    }

    /// Writes messages, enums and extensions with these field numbers.
    fn types(&mut self, out: &mut Encoded, numbers: [u32; 3], types: &Types, origin: Origin) {
        for message in &types.messages {
            out.bytes(numbers[0], self.message(message, origin).0);
        }
        for declared in &types.enums {
            out.bytes(numbers[1], self.enumeration(declared, origin).0);
        }
        for extend in &types.extends {
            for field in &extend.fields {
                let mut extension = self.field(field, origin);
                self.type_name(&mut extension, 2, &extend.extendee, origin);
                out.bytes(numbers[2], extension.0);
            }
        }
    }

    fn message(&mut self, message: &Message, outer: Origin) -> Encoded {
        let (origin, max) = (self.members.pool.origin_within(outer, message), message.max_number());
        let mut out = Encoded::named(&message.name.text);
        self.fields(&mut out, message, origin);
        self.types(&mut out, [3, 4, 6], &message.types, origin);
        for statement in &message.extension_ranges {
            for extensions in &statement.ranges {
                let mut range = range(*extensions, 1, max);
                self.options(&mut range, 3, (&statement.options, Target::ExtensionRange), outer);
                out.bytes(5, range.0);
            }
        }
        self.options(&mut out, 7, (&message.options, Target::Message), outer);
        if message.form == MessageForm::MapEntry {
            let mut options = Encoded::default();
            options.number(7, true);
            out.bytes(7, options.0);
        }
        out.reserved([9, 10], &message.reserved, 1, max);
        out.visibility(11, message.visibility);
        out
    }

    /// Writes the fields and the oneofs. In proto3, each optional field has a oneof of its own.
    fn fields(&mut self, out: &mut Encoded, message: &Message, origin: Origin) {
        for oneof in &message.oneofs {
            let mut encoded = Encoded::named(&oneof.name.text);
            self.options(&mut encoded, 2, (&oneof.options, Target::Oneof), origin);
            out.bytes(8, encoded.0);
        }
        let names = message.fields.iter().map(|field| &field.name);
        let names = names.chain(message.oneofs.iter().map(|oneof| &oneof.name));
        let mut names: HashSet<String> = names.map(|name| name.text.clone()).collect();
        let mut free_indexes = message.oneofs.len()..;
        for field in &message.fields {
            let (mut encoded, mut oneof) = (self.field(field, origin), field.oneof);
            if self.is_proto3_optional(field) {
                let name = &field.name.text;
                let mut name = format!("_{}", name.strip_prefix('_').unwrap_or(name));
                while !names.insert(name.clone()) {
                    name.insert(0, 'X');
                }
                out.bytes(8, Encoded::named(&name).0);
                oneof = free_indexes.next();
            }
            if let Some(index) = oneof {
                encoded.number(9, index as i64);
            }
            out.bytes(2, encoded.0);
        }
    }

    fn is_proto3_optional(&self, field: &Field) -> bool {
        self.syntax == Syntax::Proto3 && field.label == Label::Optional
    }

    fn field(&mut self, field: &Field, origin: Origin) -> Encoded {
        let mut out = Encoded::named(&field.name.text);
        out.number(3, field.number);
        let label = match field.label {
            Label::Unstated | Label::Optional => 1,
            Label::Required => 2,
            Label::Repeated => 3,
        };
        out.number(4, label);
        let kind = match self.type_name(&mut out, 6, &field.type_name, origin) {
            Some(Type::Scalar(scalar)) => scalar as i64,
            Some(Type::Enum(_)) => ENUM_TYPE,
            _ if matches!(field.form, FieldForm::Group(_)) => GROUP_TYPE,
            _ => MESSAGE_TYPE,
        };
        out.number(5, kind);
        if let Some(text) = default_text(field) {
            out.bytes(7, text);
        }
        self.options(&mut out, 8, (&field.options, Target::Field), origin);
        out.bytes(10, field.json_name.clone().unwrap_or_else(|| field.default_json_name()));
        if self.is_proto3_optional(field) {
            out.number(17, true);
        }
        out
    }

    /// Resolves a type, and writes its full name unless it is a scalar.
    fn type_name(
        &mut self,
        out: &mut Encoded,
        number: u32,
        name: &Name,
        origin: Origin,
    ) -> Option<Type> {
        let pool = self.members.pool;
        let kind = pool.find_type(&name.text, origin)?;
        if let Some(found) = pool.origin_of(kind) {
            out.bytes(number, format!(".{}", pool.full_name(found)));
            if !pool.files[0].is_visible[found.file] {
                self.needed_files.insert(found.file);
            }
        }
        Some(kind)
    }

    fn enumeration(&self, declared: &Enum, origin: Origin) -> Encoded {
        let mut out = Encoded::named(&declared.name.text);
        for value in &declared.values {
            let mut encoded = Encoded::named(&value.name.text);
            encoded.number(2, value.number);
            self.options(&mut encoded, 3, (&value.options, Target::EnumValue), origin);
            out.bytes(2, encoded.0);
        }
        self.options(&mut out, 3, (&declared.options, Target::Enum), origin);
        out.reserved([4, 5], &declared.reserved, 0, i32::MAX);
        out.visibility(6, declared.visibility);
        out
    }

    fn service(&mut self, service: &Service, origin: Origin) -> Encoded {
        let mut out = Encoded::named(&service.name.text);
        for method in &service.methods {
            let mut encoded = Encoded::named(&method.name.text);
            for (message, name, stream) in [(&method.request, 2, 5), (&method.response, 3, 6)] {
                self.type_name(&mut encoded, name, &message.type_name, origin);
                if message.is_stream {
                    encoded.number(stream, true);
                }
            }
            self.options(&mut encoded, 4, (&method.options, Target::Method), origin);
            out.bytes(2, encoded.0);
        }
        self.options(&mut out, 3, (&service.options, Target::Service), origin);
        out
    }

    fn options(
        &self,
        out: &mut Encoded,
        number: u32,
        (options, target): (&Options, Target),
        origin: Origin,
    ) {
        let bytes = self.members.encode_options(options, target, origin);
        if !bytes.is_empty() {
            out.bytes(number, bytes);
        }
    }
}

fn range(range: Range, excess: i32, max: i32) -> Encoded {
    let mut out = Encoded::default();
    out.number(1, range.first);
    out.number(2, range.last.map_or(max, |last| last.min(max)) + excess);
    out
}

fn default_text(field: &Field) -> Option<Vec<u8>> {
    let value = field.default.as_ref()?;
    let Some(scalar) = field.scalar() else { return value.word().map(Vec::from) };
    match scalars::canonical(scalar, value)? {
        Value::Text(bytes) if scalar == Scalar::Bytes => {
            let mut text = String::new();
            for byte in bytes {
                escape_byte(byte, &mut text);
            }
            Some(text.into())
        }
        Value::Text(bytes) => Some(bytes),
        other => other.word().map(Vec::from),
    }
}
