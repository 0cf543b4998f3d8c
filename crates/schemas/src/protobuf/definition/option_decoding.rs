//! Decodes the options of a descriptor. Equal options decode alike however they were encoded, so
//! this also yields their normalized form. An option without a declaration has no name, and is
//! dropped.

use milena_base::protobuf::Input;

use super::members::{Member, Members, Target, UNINTERPRETED};
use super::scalars;
use crate::decode_failure::DecodeFailure;
use crate::protobuf::features::Presence;
use crate::protobuf::pool::{Origin, Type};
use crate::protobuf::scalar::Scalar;
use crate::protobuf::syntax::literals::{is_dotted_name, is_identifier, is_word};
use crate::protobuf::syntax::tree::{NamePart, Setting, Value};
use crate::protobuf::syntax::{Budget, MAX_DEPTH, parse_aggregate};
use crate::protobuf::wire::{self, Raw};

const MALFORMED: &str = "an option in the descriptor is malformed";

pub struct OptionDecoder<'a, 'b> {
    members: &'b Members<'a>,
    budget: Budget,
}

impl<'a, 'b> OptionDecoder<'a, 'b> {
    pub fn new(members: &'b Members<'a>) -> Self {
        Self { members, budget: Budget::default() }
    }

    /// Returns the settings, with names that resolve from `origin`.
    pub fn decode(
        &mut self,
        bytes: &[u8],
        target: Target,
        origin: Origin,
    ) -> Result<Vec<Setting>, DecodeFailure> {
        let mut settings = Vec::new();
        let message = if bytes.is_empty() { None } else { self.members.options_of(target) };
        let Some(message) = message else { return Ok(settings) };
        for (mut name, value) in self.entries(message, &[bytes], 0)? {
            if name.is_extension && self.members.pool.scopes.is_shadowed(origin.scope, &name.text) {
                name.text.insert(0, '.');
            }
            match value {
                Value::Message(features) if name.is("features") => {
                    for (feature, value) in features {
                        self.add_settings(&[name.clone(), feature], value, &mut settings)?;
                    }
                }
                value => self.add_settings(&[name], value, &mut settings)?,
            }
        }
        for option in wire::values(bytes, UNINTERPRETED) {
            settings.push(self.uninterpreted(option?.message()?)?);
        }
        Ok(settings)
    }

    /// Adds a setting, or one for each item of a list.
    fn add_settings(
        &mut self,
        name: &[NamePart],
        value: Value,
        settings: &mut Vec<Setting>,
    ) -> Result<(), DecodeFailure> {
        for value in if let Value::List(items) = value { items } else { vec![value] } {
            name.iter().try_for_each(|part| self.budget.count_name(&part.text))?;
            settings.push(Setting { name: name.to_vec(), value });
        }
        Ok(())
    }

    /// Decodes a message that consists of these parts, in the order of its field numbers.
    fn entries(
        &mut self,
        message: usize,
        parts: &[&[u8]],
        depth: usize,
    ) -> Result<Vec<(NamePart, Value)>, DecodeFailure> {
        if depth > MAX_DEPTH {
            return Err(format!("an option is nested more than {MAX_DEPTH} levels deep").into());
        }
        let mut fields = Vec::new();
        for field in parts.iter().flat_map(|part| wire::fields(part)) {
            self.budget.count_parts(1)?;
            fields.push(field.map_err(|_| MALFORMED)?);
        }
        fields.retain(|(number, _)| depth > 0 || *number != UNINTERPRETED);
        fields.sort_by_key(|(number, _)| *number);
        let (members, mut entries) = (self.members, Vec::new());
        let is_map_entry = members.pool.messages[message].is_map_entry;
        for same in fields.chunk_by(|one, other| one.0 == other.0) {
            let member = members.by_number(message, same[0].0);
            let Some(member) = member.filter(|member| !member.is_source_only) else { continue };
            let raws: Vec<Raw<'_>> = same.iter().map(|(_, raw)| *raw).collect();
            let is_scalar = !matches!(member.kind, Type::Message(_));
            let omits_zero = is_map_entry || is_scalar && member.presence == Presence::Implicit;
            if omits_zero && raws.last().is_some_and(is_zero) {
                continue;
            }
            let (text, is_extension) = (self.word(member.name)?, member.extension.is_some());
            entries.push((NamePart { text, is_extension }, self.member(member, &raws, depth)?));
        }
        Ok(entries)
    }

    fn member(
        &mut self,
        member: &Member<'_>,
        raws: &[Raw<'_>],
        depth: usize,
    ) -> Result<Value, DecodeFailure> {
        let mut items = Vec::new();
        if let Type::Message(message) = member.kind {
            let parts: Result<Vec<_>, _> = raws.iter().map(|raw| raw.message()).collect();
            let parts = parts.map_err(|_| MALFORMED)?;
            if !member.is_repeated {
                return self.entries(message, &parts, depth + 1).map(Value::Message);
            }
            for part in parts {
                items.push(Value::Message(self.entries(message, &[part], depth + 1)?));
            }
            if self.members.pool.messages[message].is_map_entry {
                items.sort();
            }
            return Ok(Value::List(items));
        }
        for raw in raws {
            self.add_scalars(member.kind, *raw, &mut items)?;
        }
        if member.is_repeated {
            Ok(Value::List(items))
        } else {
            items.pop().ok_or(MALFORMED.into())
        }
    }

    /// Adds one scalar or enum value, or all that are packed into `raw`.
    fn add_scalars(
        &mut self,
        kind: Type,
        raw: Raw<'_>,
        items: &mut Vec<Value>,
    ) -> Result<(), DecodeFailure> {
        let scalar = if let Type::Scalar(scalar) = kind { scalar } else { Scalar::Int32 };
        if let (Raw::Bytes(packed), true) = (raw, scalar.is_numeric()) {
            let mut input = Input(packed);
            while !input.is_empty() {
                self.budget.count_parts(1)?;
                self.add_scalars(kind, scalar.read(&mut input).map_err(|_| MALFORMED)?, items)?;
            }
            return Ok(());
        }
        let name = match (kind, raw) {
            (Type::Enum(index), Raw::Varint(number)) => {
                self.members.enumeration(index).names.get(&(number as i32)).copied()
            }
            _ => None,
        };
        items.push(match name {
            Some(name) => Value::Word(self.word(name)?),
            None => scalars::decode(scalar, raw).ok_or(MALFORMED)?,
        });
        Ok(())
    }

    fn word(&mut self, name: &str) -> Result<String, DecodeFailure> {
        self.budget.count_name(name)?;
        Ok(name.to_owned())
    }

    fn uninterpreted(&mut self, option: &[u8]) -> Result<Setting, DecodeFailure> {
        let utf8 = |bytes| std::str::from_utf8(bytes).map_err(|_| MALFORMED);
        let (mut name, mut value) = (Vec::new(), None);
        for field in wire::fields(option) {
            self.budget.count_parts(1)?;
            value = Some(match field? {
                (2, Raw::Bytes(part)) => {
                    let text = utf8(wire::last_bytes(part, 1)?)?;
                    let is_extension = wire::last_number(part, 2)? != 0;
                    if !(is_identifier(text) || is_extension && is_dotted_name(text)) {
                        return Err(MALFORMED.into());
                    }
                    name.push(NamePart { text: text.to_owned(), is_extension });
                    continue;
                }
                (3, Raw::Bytes(word)) if is_word(utf8(word)?) => Value::Word(utf8(word)?.into()),
                (4, Raw::Varint(number)) => Value::Word(number.to_string()),
                (5, Raw::Varint(number)) => Value::Word(number.cast_signed().to_string()),
                (6, Raw::Bits64(bits)) => Value::Word(format!("{:?}", f64::from_bits(bits))),
                (7, Raw::Bytes(bytes)) => Value::Text(bytes.to_vec()),
                (8, Raw::Bytes(text)) => {
                    parse_aggregate(utf8(text)?, &mut self.budget).map_err(|fault| fault.reason)?
                }
                _ => return Err(MALFORMED.into()),
            });
        }
        let value = value.filter(|_| !name.is_empty()).ok_or(MALFORMED)?;
        Ok(Setting { name, value })
    }
}

fn is_zero(raw: &Raw<'_>) -> bool {
    matches!(raw, Raw::Varint(0) | Raw::Bits32(0) | Raw::Bits64(0) | Raw::Bytes([]))
}
