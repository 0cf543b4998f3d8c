//! Mutates text: exchanges words and numbers, inserts punctuation, and repeats chunks. Flipped bits
//! alone rarely get past a tokenizer.

use std::ops::Range;

use milena_seeds::Rng;

use crate::mutate::{MAX_BYTES, mutate};

/// The numbers at which conversions and arithmetic are most likely to fail, separated by spaces.
const NUMBERS: &str = "0 -1 00 255 65536 999999999 2147483647 2147483648 -2147483648 4294967295 \
                       9223372036854775807 -9223372036854775808 18446744073709551615 \
                       340282366920938463463374607431768211455 1e400 1e-400 0.000000000001 \
                       1e9223372036854775807";
/// Punctuation, escapes, and characters whose length changes with their case or encoding.
const TOKENS: &[&str] = &[
    "\"", "'", "\\", "(", ")", "[", "]", "{", "}", "<", ">", ",", ".", ":", ";", "/", "=", "-",
    "+", "*", "?", "|", "^", "$", "#", "%", "&", "@", " ", "\n", "\r", "\0", "ä", "値", "😀", "İ",
    "\u{feff}", "\u{2003}", "\\ud800", "\\u0000", "\\x", "%ff", "%C3%A4",
];

/// Applies one to three mutations to `text`. Words and chunks of `other`, another input, may be
/// spliced in.
pub fn mutate_text(text: &mut Vec<u8>, other: &[u8], random: &mut Rng) {
    if random.one_in(4) {
        return mutate(text, other, random);
    }
    let count = if random.one_in(2) { 1 } else { 1 + random.index(3) };
    for _ in 0..count {
        mutate_once(text, other, random);
    }
    text.truncate(MAX_BYTES);
}

fn mutate_once(text: &mut Vec<u8>, other: &[u8], random: &mut Rng) {
    let at = random.index(text.len() + 1);
    let (replaced, with) = match random.index(8) {
        0 | 1 => {
            let word = next_run(other, random.index(other.len()), u8::is_ascii_alphanumeric);
            (next_run(text, at, u8::is_ascii_alphanumeric), other[word].to_vec())
        }
        2 | 3 => {
            let numbers: Vec<&str> = NUMBERS.split(' ').collect();
            let number = numbers[random.index(numbers.len())];
            (next_run(text, at, u8::is_ascii_digit), number.as_bytes().to_vec())
        }
        4 => (at..at, TOKENS[random.index(TOKENS.len())].as_bytes().to_vec()),
        5 => (chunk(text, at, random), Vec::new()),
        6 => (at..at, other[chunk(other, random.index(other.len()), random)].to_vec()),
        // Many repetitions of an opening bracket make a parser recurse.
        _ => {
            let times = if random.one_in(4) { random.index(1000) } else { 1 };
            (at..at, text[chunk(text, at, random)].repeat(times))
        }
    };
    text.splice(replaced, with);
}

/// Returns the run of matching bytes at or after `at`, which is empty if there is none.
fn next_run(text: &[u8], at: usize, matches: fn(&u8) -> bool) -> Range<usize> {
    let Some(skipped) = text[at..].iter().position(matches) else { return at..at };
    let (before, after) = text.split_at(at + skipped);
    let length_before = before.iter().rev().take_while(|byte| matches(byte)).count();
    let length_after = after.iter().take_while(|byte| matches(byte)).count();
    before.len() - length_before..before.len() + length_after
}

fn chunk(text: &[u8], at: usize, random: &mut Rng) -> Range<usize> {
    let longest = if random.one_in(2) { 4 } else { 48 };
    at..(at + 1 + random.index(longest)).min(text.len())
}
