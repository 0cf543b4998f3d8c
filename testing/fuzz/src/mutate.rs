//! Mutates inputs: flips bits, writes extreme numbers and wrong lengths, and removes or repeats
//! chunks.

use milena_seeds::Rng;

/// The size of the largest input.
pub const MAX_BYTES: usize = 4096;
/// The encoded numbers at which length checks are most likely to fail.
const EXTREMES: &[&[u8]] = &[
    &[0xff],
    &[0x7f],
    &[0x80],
    &[0],
    &[0xff, 0xff],
    &[0x7f, 0xff],
    &[0x80, 0],
    &[0xff, 0xff, 0xff, 0xff],
    &[0x7f, 0xff, 0xff, 0xff],
    &[0x80, 0, 0, 0],
    &[0, 0, 0xff, 0xff],
    &[0xff, 0xff, 0xff, 0xff, 0x0f],
    &[0xff, 0xff, 0xff, 0xff, 0x07],
    &[0xff, 0xff, 0xff, 0xff, 0xff],
    &[0x80, 0x80, 0x80, 0x80, 0x80],
    &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff],
    &[0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff],
    &[0x80, 0, 0, 0, 0, 0, 0, 0],
];

/// Applies one to four mutations to `bytes`. Chunks of `other`, another input, may be spliced in.
pub fn mutate(bytes: &mut Vec<u8>, other: &[u8], random: &mut Rng) {
    for _ in 0..=random.index(4) {
        mutate_once(bytes, other, random);
    }
    bytes.truncate(MAX_BYTES);
}

fn mutate_once(bytes: &mut Vec<u8>, other: &[u8], random: &mut Rng) {
    let at = random.index(bytes.len());
    match random.index(9) {
        0 | 1 => {
            if let Some(byte) = bytes.get_mut(at) {
                *byte ^= 1 << random.index(8);
            }
        }
        2 => {
            if let Some(byte) = bytes.get_mut(at) {
                *byte = random.draw() as u8;
            }
        }
        3 => {
            if let Some(byte) = bytes.get_mut(at) {
                *byte = byte.wrapping_add(random.index(9) as u8).wrapping_sub(4);
            }
        }
        4 | 5 => overwrite(bytes, at, EXTREMES[random.index(EXTREMES.len())]),
        6 => bytes.truncate(at),
        7 => {
            let end = (at + 1 + random.index(8)).min(bytes.len());
            if random.one_in(2) {
                bytes.drain(at.min(end)..end);
            } else {
                let piece = bytes[at.min(end)..end].to_vec();
                bytes.splice(at..at, piece);
            }
        }
        _ => {
            let from = random.index(other.len());
            let end = (from + 1 + random.index(16)).min(other.len());
            overwrite(bytes, at, &other[from.min(end)..end]);
        }
    }
}

fn overwrite(bytes: &mut [u8], at: usize, with: &[u8]) {
    for (slot, byte) in bytes.iter_mut().skip(at).zip(with) {
        *slot = *byte;
    }
}
