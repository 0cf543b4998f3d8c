//! Random messages, generated from their declarations: valid bytes with every variation that a
//! version allows.
//!
//! The same seed gives the same bytes. Numbers are often extreme, strings and arrays often empty.

use milena_protocol::message::Kind;
use milena_protocol::message::{Field, Schema, Shape};
use milena_seeds::Rng;

/// Tags from this one on are unknown to Apache Kafka.
const FIRST_OWN_TAG: u32 = 10_000;

/// Encodes a random message.
pub fn message(shape: &Shape, version: i16, random: &mut Rng) -> Vec<u8> {
    let flexible = shape.is_flexible(version);
    let mut sample = Sample { version, flexible, is_opaque: false, random };
    let mut bytes = Vec::new();
    sample.fields(shape.schema, &mut bytes);
    bytes
}

struct Sample<'a> {
    version: i16,
    flexible: bool,
    /// Whether this is inside one of Milena's own fields. Other implementations copy its bytes, so
    /// it must omit tagged fields that may have their default of −1, 0 or no elements, as every
    /// encoder does.
    is_opaque: bool,
    random: &'a mut Rng,
}

impl Sample<'_> {
    fn fields(&mut self, schema: &Schema, out: &mut Vec<u8>) {
        let mut tagged: Vec<(u32, Vec<u8>)> = Vec::new();
        let version = self.version;
        for field in schema.fields.iter().filter(|field| field.versions.contains(version)) {
            match field.tag {
                None => self.field(field, out),
                Some(_) if self.random.one_in(2) => {}
                Some(tag) => {
                    let mut body = Vec::new();
                    let was_opaque = self.is_opaque;
                    self.is_opaque |= tag >= FIRST_OWN_TAG;
                    self.field(field, &mut body);
                    let is_opaque = std::mem::replace(&mut self.is_opaque, was_opaque);
                    let is_default = match field.kind {
                        Kind::Array(..) | Kind::Bytes | Kind::String => body == [1],
                        _ => [0, 0xff].iter().any(|fill| body.iter().all(|byte| byte == fill)),
                    };
                    if is_opaque && is_default {
                        continue;
                    }
                    tagged.push((tag, body));
                }
            }
        }
        if self.flexible {
            tagged.sort_by_key(|(tag, _)| *tag);
            uvarint(tagged.len(), out);
            for (tag, body) in tagged {
                uvarint(tag as usize, out);
                uvarint(body.len(), out);
                out.extend(body);
            }
        }
    }

    fn field(&mut self, field: &Field, out: &mut Vec<u8>) {
        let nullable = field.nullable.contains(self.version);
        if matches!(field.kind, Kind::Struct(_)) && field.tag.is_some() && nullable {
            return self.tagged_struct(field.kind, out);
        }
        self.value(field.kind, nullable, out);
    }

    /// The presence of the struct is encoded as a varint.
    fn tagged_struct(&mut self, kind: Kind, out: &mut Vec<u8>) {
        if self.random.one_in(4) {
            return out.push(0);
        }
        out.push(1);
        self.value(kind, false, out);
    }

    fn value(&mut self, kind: Kind, nullable: bool, out: &mut Vec<u8>) {
        let is_null = nullable && self.random.one_in(4);
        match kind {
            Kind::Bool => out.push(self.random.index(2) as u8),
            Kind::Int8 => out.push(integer(self.random) as u8),
            Kind::Int16 | Kind::Uint16 => {
                out.extend((integer(self.random) as i16).to_be_bytes());
            }
            Kind::Int32 | Kind::Uint32 => {
                out.extend((integer(self.random) as i32).to_be_bytes());
            }
            Kind::Int64 => out.extend(integer(self.random).to_be_bytes()),
            Kind::Float64 => {
                // Whole numbers only, because NaN is not equal to itself.
                let value = self.random.index(1 << 40) as f64;
                out.extend(value.to_be_bytes());
            }
            Kind::Uuid => {
                out.extend(self.random.draw().to_be_bytes());
                out.extend(self.random.draw().to_be_bytes());
            }
            Kind::String => {
                let words = ["", "a", "topic-1", "größe", "0123456789", "値"];
                let mut text = words[self.random.index(words.len())].to_owned();
                if self.random.one_in(16) {
                    text = text.repeat(40);
                }
                self.counted(if is_null { None } else { Some(text.len()) }, true, out);
                if !is_null {
                    out.extend(text.bytes());
                }
            }
            Kind::Bytes | Kind::Records => {
                let length = if self.random.one_in(16) { 700 } else { 5 };
                let length = self.random.index(length);
                self.counted(if is_null { None } else { Some(length) }, false, out);
                if !is_null {
                    out.extend((0..length).map(|_| self.random.draw() as u8));
                }
            }
            Kind::Array(item) => {
                let count = self.random.index(4);
                self.counted(if is_null { None } else { Some(count) }, false, out);
                if !is_null {
                    (0..count).for_each(|_| self.value(*item, false, out));
                }
            }
            Kind::Struct(_) if is_null => out.push(0xff),
            Kind::Struct(schema) => {
                if nullable {
                    out.push(1);
                }
                self.fields(schema, out);
            }
        }
    }

    fn counted(&self, length: Option<usize>, short: bool, out: &mut Vec<u8>) {
        match (self.flexible, short) {
            (true, _) => uvarint(length.map_or(0, |length| length + 1), out),
            (false, true) => out.extend(length.map_or(-1, |length| length as i16).to_be_bytes()),
            (false, false) => out.extend(length.map_or(-1, |length| length as i32).to_be_bytes()),
        }
    }
}

fn uvarint(mut value: usize, out: &mut Vec<u8>) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

fn integer(random: &mut Rng) -> i64 {
    match random.index(6) {
        0 => 0,
        1 => -1,
        2 => i64::MAX,
        3 => i64::MIN,
        4 => random.below(1000) as i64,
        _ => random.draw() as i64,
    }
}
