//! Restores a group whose two copies are damaged in different places.

use std::ops::Range;

/// The most places in which the copies may differ. Each doubles the checksums to compute.
const MAX_PLACES: usize = 6;
/// The distances below which differences count as one place, in bytes, in the order of the tries.
const PLACE_DISTANCES: [usize; 2] = [1, 64];

/// Returns the combination of the copies that `is_valid` accepts.
pub(super) fn combine_copies(
    [first, second]: [&[u8]; 2],
    is_valid: impl Fn(&[u8]) -> bool,
) -> Option<Vec<u8>> {
    let places = PLACE_DISTANCES.into_iter().find_map(|it| differences(first, second, it))?;
    let mut combined = first.to_vec();
    for choice in 0..1u32 << places.len() {
        for (index, place) in places.iter().enumerate() {
            let source = if choice & (1 << index) == 0 { first } else { second };
            combined.get_mut(place.clone())?.copy_from_slice(source.get(place.clone())?);
        }
        if is_valid(&combined) {
            return Some(combined);
        }
    }
    None
}

/// The places in which the copies differ, unless there are too many.
fn differences(first: &[u8], second: &[u8], distance: usize) -> Option<Vec<Range<usize>>> {
    let mut places: Vec<Range<usize>> = Vec::new();
    for (position, _) in first.iter().zip(second).enumerate().filter(|(_, (a, b))| a != b) {
        match places.last_mut() {
            Some(last) if position - last.end < distance => last.end = position + 1,
            _ => places.push(position..position + 1),
        }
        if places.len() > MAX_PLACES {
            return None;
        }
    }
    Some(places)
}
