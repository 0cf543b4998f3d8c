//! Lays out a schema's text for people, and compares two texts line by line.

use serde::de::IgnoredAny;

use crate::json::tokens::indent_up_to;
use crate::schema::SchemaType;

/// Deeper levels are indented like this one, so that a text grows by a bounded factor.
const MAX_INDENT_LEVELS: usize = 16;
/// The most added and removed lines for which the shortest difference is searched. The search
/// keeps half the square of this many numbers.
const MAX_EDITS: usize = 2_000;
/// The most bytes that the search compares.
const MAX_COMPARED_BYTES: usize = 256 << 20;

/// A line of the difference between two texts, without its line break.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiffLine<'a> {
    Same(&'a str),
    Removed(&'a str),
    Added(&'a str),
}

/// Returns a schema's text with one member on each line, and without a final line break. Names,
/// numbers and their order stay as they are. Protobuf, which registries store indented, and invalid
/// JSON keep their layout.
pub fn readable(kind: SchemaType, text: &str) -> String {
    let text = text.trim_start_matches('\u{feff}').trim();
    if kind != SchemaType::Protobuf && serde_json::from_str::<IgnoredAny>(text).is_ok() {
        return indent_up_to(text, MAX_INDENT_LEVELS);
    }
    text.replace("\r\n", "\n")
}

/// Returns all lines of both texts in order, with as few as possible removed and added. If that is
/// more than 2,000, or takes too long to find, everything from the first to the last change is
/// replaced.
pub fn compare<'a>(old: &'a str, new: &'a str) -> Vec<DiffLine<'a>> {
    let (old, new): (Vec<&str>, Vec<&str>) = (old.lines().collect(), new.lines().collect());
    let is_same = |(left, right): &(&&str, &&str)| left == right;
    let (start, old) = old.split_at(old.iter().zip(&new).take_while(is_same).count());
    let new = &new[start.len()..];
    let end_count = old.iter().rev().zip(new.iter().rev()).take_while(is_same).count();
    let (old, end) = old.split_at(old.len() - end_count);
    let new = &new[..new.len() - end_count];

    let mut lines: Vec<_> = start.iter().copied().map(DiffLine::Same).collect();
    if let Some(rounds) = search(old, new) {
        lines.extend(trace_back(&rounds, old, new).into_iter().rev());
    } else {
        lines.extend(old.iter().copied().map(DiffLine::Removed));
        lines.extend(new.iter().copied().map(DiffLine::Added));
    }
    lines.extend(end.iter().copied().map(DiffLine::Same));
    lines
}

/// Myers' algorithm. `rounds[edits][removed]` is the most old lines that are passed with that many
/// edits, of which `removed` remove a line. Returns the rounds before the one that ends both texts.
fn search(old: &[&str], new: &[&str]) -> Option<Vec<Vec<usize>>> {
    let (mut rounds, mut bytes) = (Vec::<Vec<usize>>::new(), 0);
    for edits in 0..=MAX_EDITS {
        let mut round = Vec::with_capacity(edits + 1);
        for removed in 0..=edits {
            let mut in_old = rounds.last().map_or(0, |previous| last_edit(previous, removed).1);
            let mut in_new = in_old + edits - 2 * removed;
            while let (Some(left), Some(right)) = (old.get(in_old), new.get(in_new)) {
                bytes += left.len().min(right.len()) + 1;
                if left != right {
                    break;
                }
                (in_old, in_new) = (in_old + 1, in_new + 1);
            }
            if (in_old, in_new) == (old.len(), new.len()) {
                return Some(rounds);
            }
            if bytes > MAX_COMPARED_BYTES {
                return None;
            }
            round.push(in_old);
        }
        rounds.push(round);
    }
    None
}

/// Returns whether the best path with so many removals ends with one, and the old lines that it
/// has passed after its last edit.
fn last_edit(previous: &[usize], removed: usize) -> (bool, usize) {
    let by_removal = removed.checked_sub(1).map_or(0, |index| previous[index] + 1);
    match previous.get(removed) {
        Some(&by_addition) if by_addition >= by_removal => (false, by_addition),
        _ => (true, by_removal),
    }
}

/// Returns the lines of the path that [`search`] has found, last first.
fn trace_back<'a>(rounds: &[Vec<usize>], old: &[&'a str], new: &[&'a str]) -> Vec<DiffLine<'a>> {
    let (mut lines, mut in_old) = (Vec::new(), old.len());
    let mut removed = (rounds.len() + old.len() - new.len()) / 2;
    for (edits, previous) in rounds.iter().enumerate().rev() {
        let (is_removal, after) = last_edit(previous, removed);
        lines.extend(old[after..in_old].iter().rev().copied().map(DiffLine::Same));
        in_old = after - usize::from(is_removal);
        removed -= usize::from(is_removal);
        lines.push(match is_removal {
            true => DiffLine::Removed(old[in_old]),
            false => DiffLine::Added(new[in_old + edits - 2 * removed]),
        });
    }
    lines.extend(old[..in_old].iter().rev().copied().map(DiffLine::Same));
    lines
}

#[cfg(test)]
mod tests {
    use super::DiffLine::{Added, Removed, Same};
    use super::*;

    /// Checks that the difference has both texts, and returns its number of edits.
    fn edits(old: &str, new: &str) -> usize {
        let (mut left, mut right, mut edits) = (Vec::new(), Vec::new(), 0);
        for line in compare(old, new) {
            left.extend(if let Same(text) | Removed(text) = line { Some(text) } else { None });
            right.extend(if let Same(text) | Added(text) = line { Some(text) } else { None });
            edits += usize::from(!matches!(line, Same(_)));
        }
        assert!(old.lines().eq(left) && new.lines().eq(right), "{old:?} to {new:?}");
        edits
    }

    fn fewest_edits(old: &[&str], new: &[&str]) -> usize {
        match (old, new) {
            ([], rest) | (rest, []) => rest.len(),
            ([left, old @ ..], [right, new @ ..]) if left == right => fewest_edits(old, new),
            _ => 1 + fewest_edits(&old[1..], new).min(fewest_edits(old, &new[1..])),
        }
    }

    #[test]
    fn json_is_indented_and_its_strings_and_numbers_stay() {
        let text = "\u{feff}{\"z\":[1.10, {}],\r\n\"a\":\"\\\"{, \\\\\"}";
        let expected = "{\n  \"z\": [\n    1.10,\n    {}\n  ],\n  \"a\": \"\\\"{, \\\\\"\n}";
        assert_eq!(readable(SchemaType::Avro, text), expected);
        assert_eq!(readable(SchemaType::Json, "{a,\r\nb"), "{a,\nb");
    }

    #[test]
    fn deep_nesting_grows_by_a_bounded_factor() {
        let text = "[".repeat(10_000) + &"]".repeat(10_000);
        assert!(readable(SchemaType::Json, &text).len() < text.len() * 35);
    }

    #[test]
    fn a_changed_line_is_removed_and_then_added() {
        let expected = [Same("a"), Removed("b"), Added("x"), Same("c")];
        assert_eq!(compare("a\nb\nc", "a\r\nx\r\nc\r\n"), expected);
    }

    #[test]
    fn all_short_texts_get_their_shortest_difference() {
        let lines = |bits: u32| -> Vec<&str> {
            (0..bits.ilog2()).map(|bit| if bits & (1 << bit) == 0 { "a" } else { "b" }).collect()
        };
        for (old, new) in (1..64).flat_map(|old| (1..64).map(move |new| (old, new))) {
            let (old, new) = (lines(old), lines(new));
            assert_eq!(edits(&old.join("\n"), &new.join("\n")), fewest_edits(&old, &new));
        }
    }

    #[test]
    fn texts_with_too_many_changes_are_replaced() {
        assert_eq!(edits(&"a\n".repeat(50_000), &"b\n".repeat(50_000)), 100_000);
    }
}
