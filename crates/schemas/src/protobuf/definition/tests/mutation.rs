//! Damaged texts and descriptors never cause a panic, and those that are still valid have all the
//! properties of a valid schema.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use milena_seeds::{Rng, quick_or_long};

use super::samples::{ALL, parse, serialized, sources, try_parse};
use crate::language::{Direction, WorkBudget};
use crate::protobuf::ProtobufSchema;
use crate::protobuf::definition::ProtobufDefinition;

const PIECES: [&str; 16] = [
    "{",
    "}",
    "\"",
    "\\",
    "-",
    ".",
    "é",
    "/*",
    "0",
    "1e999",
    "2147483647",
    "max ",
    "group ",
    "map",
    "repeated ",
    "features.",
];

/// Deletes, repeats, moves or inserts a line, a word or a character.
fn mutate_text(text: &str, rng: &mut Rng) -> String {
    let separator: fn(char) -> bool = match rng.below(4) {
        0 => |_| true,
        1 => |letter| letter == ' ',
        _ => |letter| letter == '\n',
    };
    let mut pieces: Vec<&str> = text.split_inclusive(separator).collect();
    let (one, other) = (rng.index(pieces.len()), rng.index(pieces.len()));
    match rng.below(4) {
        0 => _ = pieces.remove(one),
        1 => pieces[one] = pieces[other],
        2 => pieces.swap(one, other),
        _ => pieces.insert(one, rng.pick(&PIECES).unwrap()),
    }
    pieces.concat()
}

fn check(text: &str, original: &ProtobufDefinition) -> bool {
    let for_records = ProtobufSchema::parse(&sources(&[text]));
    let Ok(definition) = try_parse(&[text]) else { return false };
    assert!(for_records.is_ok(), "{text}");
    let (printed, normalized) = (definition.text(), definition.normalized_text());
    assert_eq!(parse(&printed).text(), printed, "{text}");
    assert_eq!(parse(&printed).normalized_text(), normalized, "{text}");
    assert_eq!(parse(&normalized).normalized_text(), normalized, "{text}");
    let from_descriptor = parse(&serialized(&definition)).normalized_text();
    // A descriptor has no import that lacks a file.
    let declarations = |text: &str| -> String {
        text.lines().filter(|line| !line.starts_with("import ")).collect()
    };
    assert_eq!(declarations(&from_descriptor), declarations(&normalized), "{text}");
    let compare = |old, direction| {
        definition.incompatibilities(old, direction, &mut WorkBudget::default()).unwrap()
    };
    let same = parse(&normalized);
    assert_eq!(compare(&same, Direction::Backward), [], "{text}");
    compare(original, Direction::Forward);
    true
}

#[test]
fn mutated_texts_are_rejected_or_stable() {
    let (originals, mut valid) = (ALL.map(parse), 0);
    for seed in 0..quick_or_long(600, 20_000) {
        let mut rng = Rng::new(seed);
        let index = rng.index(ALL.len());
        let rounds = 0..rng.within(1, 3);
        let text = rounds.fold(ALL[index].to_owned(), |text, _| mutate_text(&text, &mut rng));
        valid += usize::from(check(&text, &originals[index]));
    }
    assert!(valid > 30, "only {valid} texts were valid");
}

#[test]
fn mutated_descriptors_are_rejected_or_stable() {
    let (originals, mut valid) = (ALL.map(parse), 0);
    let descriptors = originals.each_ref().map(|it| STANDARD.decode(serialized(it)).unwrap());
    for seed in 0..quick_or_long(300, 20_000) {
        let mut rng = Rng::new(seed);
        let index = rng.index(ALL.len());
        let mut bytes = descriptors[index].clone();
        for _ in 0..rng.within(1, 2) {
            let position = rng.index(bytes.len());
            bytes[position] ^= 1 << rng.below(8);
        }
        valid += usize::from(check(&STANDARD.encode(bytes), &originals[index]));
    }
    assert!(valid > 30, "only {valid} descriptors were valid");
}
