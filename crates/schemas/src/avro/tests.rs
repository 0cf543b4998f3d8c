//! Properties of generated schemas and records. The records are written here, not by the encoder.

use milena_seeds::{Rng, quick_or_long};
use serde_json::{Value, json};

use super::definition::AvroDefinition;
use super::schema::AvroSchema;
use crate::json::JsonWriter;
use crate::language::{Direction, WorkBudget};
use crate::scalars::output::{put_long, put_sized};
use crate::sources::Source;

/// Texts that are also symbols, names of branches or fields, or the JSON of other types.
const TEXTS: [&str; 10] =
    ["", "A", "NaN", "1250", "AAA=", "1970-01-01", "00:00:00", "a", "int", "map"];

/// Generates a schema. Two with the same seeds differ only where `changes` intervenes.
struct Generator {
    changes: Option<Rng>,
}

impl Generator {
    fn pick<T: Copy>(&mut self, rng: &mut Rng, options: &[T]) -> T {
        let usual = rng.index(options.len());
        let changed =
            self.changes.as_mut().and_then(|it| it.one_in(8).then(|| it.index(options.len())));
        options[changed.unwrap_or(usual)]
    }

    /// The length of `name` is the depth.
    fn schema(&mut self, rng: &mut Rng, name: &str) -> Value {
        let mut branches: Vec<Value> = Vec::new();
        for position in 0..self.pick(rng, &[1, 1, 2, 3, 5]) {
            let branch = self.branch(&mut rng.fork(), &format!("{name}{position}"));
            if branches.iter().all(|other| !is_namesake(other, &branch)) {
                branches.push(branch);
            }
        }
        if branches.len() == 1 { branches.remove(0) } else { branches.into() }
    }

    fn branch(&mut self, rng: &mut Rng, name: &str) -> Value {
        let (precision, scale) = (self.pick(rng, &[2, 4]), self.pick(rng, &[0, 2]));
        let (kind, logical) = match rng.below(if name.len() < 5 { 11 } else { 7 }) {
            0 => (self.pick(rng, &["null", "null", "boolean"]), ""),
            1 => (self.pick(rng, &["int", "long", "float", "double"]), ""),
            2 => (self.pick(rng, &["string", "string", "bytes"]), ""),
            3 => ("bytes", self.pick(rng, &["", "decimal", "decimal", "big-decimal"])),
            4 => self.pick(
                rng,
                &[
                    ("int", "date"),
                    ("int", "time-millis"),
                    ("long", "time-micros"),
                    ("long", "timestamp-millis"),
                    ("long", "local-timestamp-nanos"),
                ],
            ),
            5 => {
                let (size, logical) =
                    self.pick(rng, &[(2, ""), (2, "decimal"), (12, "duration"), (16, "uuid")]);
                return json!({"type": "fixed", "name": name, "size": size, "logicalType": logical,
                    "precision": precision, "scale": scale});
            }
            6 => {
                let symbols = &["NaN", "a", "A"][self.pick(rng, &[0, 1, 2])..];
                return json!({"type": "enum", "name": name, "symbols": symbols});
            }
            7 if rng.one_in(2) => return json!({"type": "array", "items": self.schema(rng, name)}),
            7 => return json!({"type": "map", "values": self.schema(rng, name)}),
            _ => return self.record(rng, name),
        };
        json!({"type": kind, "logicalType": logical, "precision": precision, "scale": scale})
    }

    fn record(&mut self, rng: &mut Rng, name: &str) -> Value {
        let fields = ["a", "b", "int"].into_iter().filter_map(|field| {
            let rng = &mut rng.fork();
            Some(match self.pick(rng, &[0, 1, 2, 3, 4]) {
                0 => json!({"name": field, "type": {"type": "int"}, "default": 0}),
                1 => json!({"name": field, "type": {"type": "int"}}),
                2 => json!({"name": field, "type": self.schema(rng, &format!("{name}{field}"))}),
                _ => return None,
            })
        });
        json!({"type": "record", "name": name, "fields": fields.collect::<Vec<_>>()})
    }
}

fn generate(seed: u64, changes: Option<Rng>) -> Value {
    let kind = Generator { changes }.schema(&mut Rng::new(seed), "T");
    json!({"type": "record", "name": "Root", "fields": [{"name": "f", "type": kind}]})
}

fn is_namesake(one: &Value, other: &Value) -> bool {
    one["type"] == other["type"] && one["name"] == other["name"]
}

fn is_promoted(writer: &Value, reader: &Value) -> bool {
    matches!(
        [writer, reader].map(|kind| kind["type"].as_str().unwrap()),
        ["int", "long"]
            | ["int" | "long", "float"]
            | ["int" | "long" | "float", "double"]
            | ["string", "bytes"]
            | ["bytes", "string"]
    )
}

/// Draws a value of `writer`, resolves it as the specification says, and appends it as a value of
/// `reader`. Returns `None` where resolution fails.
fn put_value(writer: &Value, reader: &Value, rng: &mut Rng, out: &mut Vec<u8>) -> Option<()> {
    if let Some(branches) = writer.as_array() {
        return put_value(rng.pick(branches)?, reader, rng, out);
    }
    if let Some(branches) = reader.as_array() {
        let exact = branches.iter().position(|it| is_namesake(writer, it));
        let position = exact.or_else(|| branches.iter().position(|it| is_promoted(writer, it)))?;
        put_long(out, position as i64);
        return put_value(writer, &branches[position], rng, out);
    }
    let is_match = is_namesake(writer, reader) || is_promoted(writer, reader);
    let float = *rng.pick(&[-0.0, 7.0, 0.1, 1e30, 0.123_456_789_1, f64::INFINITY, f64::NAN])?;
    match reader["type"].as_str().filter(|_| is_match && writer["size"] == reader["size"])? {
        "null" => {}
        "boolean" => out.push(rng.below(2) as u8),
        "long" if writer["type"] == "long" => {
            put_long(out, *rng.pick(&[0, 7, i64::MIN, i64::MAX])?)
        }
        "int" | "long" => put_long(out, (*rng.pick(&[0, 7, i32::MIN, i32::MAX])?).into()),
        "float" => out.extend((float as f32).to_le_bytes()),
        "double" => out.extend(float.to_le_bytes()),
        "string" | "bytes" => put_sized(out, &draw_bytes(writer, rng)),
        "fixed" => out.extend(draw_bytes(writer, rng)),
        "enum" => {
            let symbol = rng.pick(writer["symbols"].as_array()?)?;
            put_long(out, reader["symbols"].as_array()?.iter().position(|it| it == symbol)? as i64);
        }
        "record" => {
            for field in reader["fields"].as_array()? {
                match writer["fields"].as_array()?.iter().find(|it| it["name"] == field["name"]) {
                    Some(written) => put_value(&written["type"], &field["type"], rng, out)?,
                    None => put_long(out, field["default"].as_i64()?),
                }
            }
        }
        kind => {
            let (count, part) =
                (rng.below(3) as u8, if kind == "map" { "values" } else { "items" });
            out.extend((count > 0).then_some(2 * count));
            for _ in 0..count {
                if kind == "map" {
                    put_sized(out, rng.pick(&TEXTS)?.as_bytes());
                }
                put_value(&writer[part], &reader[part], rng, out)?;
            }
            out.push(0);
        }
    }
    Some(())
}

fn draw_bytes(kind: &Value, rng: &mut Rng) -> Vec<u8> {
    match (kind["logicalType"].as_str(), kind["size"].as_u64()) {
        (Some("decimal"), _) if kind["precision"] == 4 => 1250_i16.to_be_bytes().into(),
        (Some("decimal"), size) => vec![0xff; size.unwrap_or(1) as usize],
        (Some("big-decimal"), _) => vec![2, rng.draw() as u8, rng.below(9) as u8],
        _ if kind["type"] == "string" => TEXTS[rng.index(TEXTS.len())].into(),
        (_, size) => vec![[0, 0xd7][rng.index(2)]; size.unwrap_or(rng.below(4)) as usize],
    }
}

#[test]
fn decoding_and_encoding_restore_the_bytes() {
    for seed in 0..quick_or_long(1_000, 30_000) {
        let (model, rng) = (generate(seed, None), &mut Rng::new(!seed));
        let schema = AvroSchema::parse(&[&model.to_string()]).unwrap();
        let example = schema.form().example;
        assert_eq!(schema.encode(&example).err(), None, "seed {seed}: {example} of {model}");
        for _ in 0..10 {
            let (mut bytes, mut json) = (Vec::new(), JsonWriter::new(1 << 20));
            put_value(&model, &model, rng, &mut bytes).unwrap();
            schema.write(&bytes, &mut json).unwrap();
            let json = json.finish();
            assert_eq!(schema.encode(&json), Ok(bytes), "seed {seed}: {json} of {model}");
        }
    }
}

#[test]
fn after_a_compatible_change_old_records_resolve_to_valid_ones() {
    let (seeds, mut compatible) = (quick_or_long(1_000, 30_000), 0);
    for seed in 0..seeds {
        let rng = &mut Rng::new(!seed);
        let (old, new) = (generate(seed, None), generate(seed, Some(rng.fork())));
        let [writer, reader] = [&old, &new].map(|model| {
            let source = Source { text: model.to_string(), references: Vec::new() };
            AvroDefinition::parse(&[source]).unwrap()
        });
        let found =
            reader.incompatibilities(&writer, Direction::Backward, &mut WorkBudget::default());
        if old == new || !found.unwrap().is_empty() {
            continue;
        }
        compatible += 1;
        let schema = AvroSchema::parse(&[&new.to_string()]).unwrap();
        for _ in 0..20 {
            let mut bytes = Vec::new();
            let outcome = put_value(&old, &new, rng, &mut bytes).map(|()| schema.check(&bytes));
            assert_eq!(outcome, Some(Ok(())), "seed {seed}: from {old} to {new}");
        }
    }
    assert!(compatible > seeds / 10, "only {compatible} changes were compatible");
}
