//! Encodes the options of a declaration as a descriptor holds them.
//!
//! Registries accept options whose declaration they do not have. Such an option, and one whose
//! value does not fit, becomes an `UninterpretedOption`, which libraries ignore.

use super::members::{Member, Members, Target, UNINTERPRETED};
use super::{lines, scalars};
use crate::protobuf::pool::{Origin, Type};
use crate::protobuf::scalar::Scalar;
use crate::protobuf::syntax::literals::{float, integer};
use crate::protobuf::syntax::tree::{NamePart, Options, Setting, Value};
use crate::protobuf::wire::{WireValue, put_tag};

/// The number of a field, and its bytes with their tags.
type EncodedField = (u32, Vec<u8>);

impl Members<'_> {
    /// Encodes options whose names are resolved from `origin`.
    pub fn encode_options(&self, options: &Options, target: Target, origin: Origin) -> Vec<u8> {
        if options.settings.is_empty() {
            return Vec::new();
        }
        let is_edition = self.pool.files[0].tree.syntax.is_edition();
        let message = self.options_of(target);
        let encode = |setting: &Setting| {
            let message = message.filter(|_| is_edition || !setting.is_feature());
            let field =
                message.and_then(|it| self.setting(it, &setting.name, &setting.value, origin));
            let field = field.filter(|(number, _)| *number != UNINTERPRETED);
            field.unwrap_or_else(|| uninterpreted(setting))
        };
        concatenate(options.settings.iter().map(encode).collect())
    }

    fn setting(
        &self,
        message: usize,
        name: &[NamePart],
        value: &Value,
        origin: Origin,
    ) -> Option<EncodedField> {
        let (first, rest) = name.split_first()?;
        let member = self.by_name(message, first, origin)?;
        let mut out = Vec::new();
        match (member.kind, value) {
            _ if member.is_source_only => {}
            (Type::Message(inner), _) if !rest.is_empty() && !member.is_repeated => {
                put_message(member, self.setting(inner, rest, value, origin)?.1, &mut out);
            }
            _ if !rest.is_empty() => return None,
            (_, Value::List(items)) if member.is_repeated => {
                items.iter().try_for_each(|item| self.put_value(member, item, &mut out))?;
            }
            _ => self.put_value(member, value, &mut out)?,
        }
        Some((member.number, out))
    }

    fn put_value(&self, member: &Member<'_>, value: &Value, out: &mut Vec<u8>) -> Option<()> {
        match (member.kind, value) {
            (Type::Scalar(scalar), _) => {
                scalars::encode(scalar, value)?.put_field(member.number, out)
            }
            (Type::Enum(index), _) => {
                let number = self.enumeration(index).numbers.get(value.word()?);
                let number = number.map(|number| WireValue::signed((*number).into()));
                let number = number.or_else(|| scalars::encode(Scalar::Int32, value))?;
                number.put_field(member.number, out);
            }
            (Type::Message(index), Value::Message(entries)) => {
                put_message(member, self.entries(index, entries)?, out);
            }
            (Type::Message(_), _) => return None,
        }
        Some(())
    }

    fn entries(&self, message: usize, entries: &[(NamePart, Value)]) -> Option<Vec<u8>> {
        let origin = Origin { file: 0, ..self.pool.messages[message].origin };
        if let [(url, Value::Message(held))] = entries
            && let Some((_, name)) = url.text.split_once('/')
            && self.pool.full_name(origin) == "google.protobuf.Any"
        {
            let held = self.entries(self.pool.find_message(&format!(".{name}"), origin)?, held)?;
            let mut out = Vec::new();
            WireValue::Bytes(url.text.clone().into()).put_field(1, &mut out);
            WireValue::Bytes(held).put_field(2, &mut out);
            return Some(out);
        }
        let encode = |(name, value): &(NamePart, Value)| {
            self.setting(message, std::slice::from_ref(name), value, origin)
        };
        entries.iter().map(encode).collect::<Option<_>>().map(concatenate)
    }
}

fn put_message(member: &Member<'_>, bytes: Vec<u8>, out: &mut Vec<u8>) {
    if member.is_delimited {
        put_tag(member.number, 3, out);
        out.extend(bytes);
        put_tag(member.number, 4, out);
    } else {
        WireValue::Bytes(bytes).put_field(member.number, out);
    }
}

/// Joins fields in the order of their numbers. Those with one number keep their order.
fn concatenate(mut fields: Vec<EncodedField>) -> Vec<u8> {
    fields.sort_by_key(|(number, _)| *number);
    fields.into_iter().flat_map(|(_, bytes)| bytes).collect()
}

fn uninterpreted(setting: &Setting) -> EncodedField {
    let mut option = Vec::new();
    for NamePart { text, is_extension } in &setting.name {
        let mut part = Vec::new();
        WireValue::Bytes(text.clone().into()).put_field(1, &mut part);
        WireValue::Varint((*is_extension).into()).put_field(2, &mut part);
        WireValue::Bytes(part).put_field(2, &mut option);
    }
    let (number, value) = match &setting.value {
        Value::Word(word) => uninterpreted_word(word),
        Value::Text(bytes) => (7, WireValue::Bytes(bytes.clone())),
        Value::Message(entries) => (8, WireValue::Bytes(lines::print_aggregate(entries).into())),
        // The value of a setting is never a list.
        Value::List(_) => (8, WireValue::Bytes(Vec::new())),
    };
    value.put_field(number, &mut option);
    let mut out = Vec::new();
    WireValue::Bytes(option).put_field(UNINTERPRETED, &mut out);
    (UNINTERPRETED, out)
}

fn uninterpreted_word(word: &str) -> (u32, WireValue) {
    if let Some(number) = integer(word).and_then(|number| number.try_into().ok()) {
        (4, WireValue::Varint(number))
    } else if let Some(number) = integer(word).and_then(|number| number.try_into().ok()) {
        (5, WireValue::signed(number))
    } else if let Some(number) = float(word).filter(|number| number.is_finite()) {
        (6, WireValue::Bits64(number.to_bits()))
    } else {
        (3, WireValue::Bytes(word.into()))
    }
}
