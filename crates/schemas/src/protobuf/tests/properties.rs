//! Properties of generated schemas and records. The records are written here, not by the encoder.

use milena_seeds::{Rng, quick_or_long};

use crate::language::{Direction, WorkBudget};
use crate::protobuf::definition::ProtobufDefinition;
use crate::protobuf::types::ProtobufSchema;
use crate::protobuf::wire::{WireValue, put_tag};
use crate::sources::Source;

/// Neighbours have similar encodings. `M` stands for the next message.
const TYPES: [&str; 18] = [
    "bool", "E", "int32", "int64", "uint32", "uint64", "sint32", "sint64", "fixed32", "sfixed32",
    "float", "double", "fixed64", "sfixed64", "string", "bytes", "M", "M",
];
const ROLES: [Role; 8] = [
    Role::Absent,
    Role::Optional,
    Role::Required,
    Role::Repeated,
    Role::Map,
    Role::Oneof,
    Role::Extension,
    Role::Delimited,
];

#[derive(Clone, Copy, PartialEq)]
enum Role {
    Absent,
    Optional,
    Required,
    Repeated,
    Map,
    Oneof,
    Extension,
    Delimited,
}

#[derive(Clone, Copy)]
struct Model {
    is_edition: bool,
    /// The role of each field, and the index of its type. An empty message follows these.
    messages: [[(Role, usize); 4]; 2],
}

impl Model {
    fn generate(rng: &mut Rng) -> Self {
        let mut field = |()| (ROLES[rng.index(ROLES.len())], rng.index(TYPES.len()));
        let messages = [[(); 4]; 2].map(|fields| fields.map(&mut field));
        Self { is_edition: rng.one_in(2), messages }
    }

    fn change(mut self, rng: &mut Rng) -> Self {
        self.is_edition ^= rng.one_in(8);
        let (role, kind) = &mut self.messages[usize::from(rng.one_in(4))][rng.index(4)];
        if rng.one_in(2) {
            *role = ROLES[rng.index(ROLES.len())];
        } else {
            *kind = (*kind + [1, TYPES.len() - 1][rng.index(2)]) % TYPES.len();
        }
        self
    }

    fn is_group(&self, (role, kind): (Role, usize)) -> bool {
        self.is_edition && role == Role::Delimited && TYPES[kind] == "M"
    }

    fn sources(&self) -> [Source; 1] {
        let (header, label) =
            if self.is_edition { ("edition = '2023';", "") } else { ("", "optional") };
        let mut text = header.to_owned();
        for (level, fields) in self.messages.into_iter().enumerate() {
            let (mut body, mut oneof) = (String::new(), String::new());
            for (number, (role, kind)) in (1..).zip(fields) {
                let type_name = TYPES[kind].replace('M', &format!("M{}", level + 1));
                let field = format!("{type_name} f_{number} = {number}");
                *(if role == Role::Oneof { &mut oneof } else { &mut body }) += &match role {
                    Role::Absent => continue,
                    Role::Required if self.is_edition => {
                        format!("{field} [features.field_presence = LEGACY_REQUIRED];")
                    }
                    Role::Required => format!("required {field};"),
                    Role::Repeated => format!("repeated {field};"),
                    Role::Map => format!("map<sint64, {type_name}> f_{number} = {number};"),
                    Role::Oneof => format!("{field};"),
                    Role::Extension => {
                        format!("extensions {number}; extend M{level} {{ {label} {field}; }}")
                    }
                    _ if self.is_group((role, kind)) => {
                        format!("{field} [features.message_encoding = DELIMITED];")
                    }
                    Role::Optional | Role::Delimited => format!("{label} {field};"),
                };
            }
            if !oneof.is_empty() {
                body += &format!("oneof o {{ {oneof} }}");
            }
            text += &format!("message M{level} {{ {body} }}");
        }
        [Source { text: text + "message M2 {} enum E { A = 0; B = 1; }", references: Vec::new() }]
    }

    fn message(&self, level: usize, rng: &mut Rng) -> Vec<u8> {
        let (mut out, mut has_oneof) = (Vec::new(), false);
        for (number, &(role, kind)) in (1..).zip(self.messages.get(level).into_iter().flatten()) {
            if role == Role::Absent || role != Role::Required && rng.one_in(3) {
                continue;
            }
            let mut inner = Vec::new();
            match (role, self.value(TYPES[kind], level, rng)) {
                (Role::Oneof, _) if std::mem::replace(&mut has_oneof, true) => {}
                (_, WireValue::Bytes(fields)) if self.is_group((role, kind)) => {
                    put_tag(number, 3, &mut out);
                    out.extend(fields);
                    put_tag(number, 4, &mut out);
                }
                (Role::Repeated, value @ WireValue::Bytes(_)) => {
                    (0..2).for_each(|_| value.put_field(number, &mut out))
                }
                (Role::Repeated, value) => (0..2).for_each(|_| value.put(&mut inner)),
                (Role::Map, value) => {
                    WireValue::Varint(rng.draw()).put_field(1, &mut inner);
                    value.put_field(2, &mut inner);
                }
                (_, value) => value.put_field(number, &mut out),
            }
            if !inner.is_empty() {
                WireValue::Bytes(inner).put_field(number, &mut out);
            }
        }
        out
    }

    fn value(&self, kind: &str, level: usize, rng: &mut Rng) -> WireValue {
        let bits = [0, 1, 1 << 31, 1 << 63, u64::MAX, rng.draw()][rng.index(6)];
        match kind {
            "bool" => WireValue::Varint(bits & 1),
            "E" | "int32" => WireValue::signed((bits as i32).into()),
            "uint32" | "sint32" => WireValue::Varint(bits >> 32),
            // JSON has only one NaN.
            "float" if f32::from_bits(bits as u32).is_nan() => {
                WireValue::Bits32(f32::NAN.to_bits())
            }
            "double" if f64::from_bits(bits).is_nan() => WireValue::Bits64(f64::NAN.to_bits()),
            "fixed32" | "sfixed32" | "float" => WireValue::Bits32(bits as u32),
            "fixed64" | "sfixed64" | "double" => WireValue::Bits64(bits),
            "string" => WireValue::Bytes(["", "7", "é\"\n"][rng.index(3)].into()),
            "bytes" => WireValue::Bytes(bits.to_le_bytes()[..rng.index(5)].into()),
            "M" => WireValue::Bytes(self.message(level + 1, rng)),
            _ => WireValue::Varint(bits),
        }
    }
}

#[test]
fn decoding_and_encoding_restore_the_bytes() {
    for seed in 0..quick_or_long(1_000, 30_000) {
        let rng = &mut Rng::new(seed);
        let model = Model::generate(rng);
        let sources = model.sources();
        let (schema, text) = (ProtobufSchema::parse(&sources).unwrap(), &sources[0].text);
        for _ in 0..10 {
            let bytes = model.message(0, rng);
            let json = schema.json(&[], &bytes, 1 << 20).unwrap();
            assert_eq!(schema.encode(&[], &json), Ok(bytes), "seed {seed}: {json} of {text}");
        }
    }
}

#[test]
fn after_a_compatible_change_old_records_are_valid() {
    let (seeds, mut compatible) = (quick_or_long(1_000, 30_000), 0);
    for seed in 0..seeds {
        let rng = &mut Rng::new(seed);
        let model = Model::generate(rng);
        let (old, new) = (model.sources(), model.change(rng).sources());
        let [writer, reader] = [&old, &new].map(|it| ProtobufDefinition::parse(it).unwrap());
        let found =
            reader.incompatibilities(&writer, Direction::Backward, &mut WorkBudget::default());
        if old[0].text == new[0].text || !found.unwrap().is_empty() {
            continue;
        }
        compatible += 1;
        let schema = ProtobufSchema::parse(&new).unwrap();
        for _ in 0..20 {
            let outcome = schema.check(&[], &model.message(0, rng));
            assert_eq!(outcome, Ok(()), "seed {seed}: from {} to {}", old[0].text, new[0].text);
        }
    }
    assert!(compatible > seeds / 10, "only {compatible} changes were compatible");
}
