//! Random ids. The state machines of `milena_cluster` have no entropy and receive such ids with
//! their requests.

use std::fs::File;
use std::io::Read;

use milena_protocol::ids::Uuid;

use super::platform;

/// Derives an id from a text: its 128-bit FNV-1a hash as a version 8 UUID (RFC 9562).
pub fn uuid_of(text: &str) -> Uuid {
    const BASIS: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    const PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;
    let hash = text.bytes().fold(BASIS, |hash, byte| (hash ^ u128::from(byte)).wrapping_mul(PRIME));
    let (version, variant) = (0xf << 76, 0b11 << 62);
    Uuid::from_u128((hash & !version & !variant) | (8 << 76) | (0b10 << 62))
}

/// Generates a random id.
///
/// # Panics
/// When the system has no entropy, which can only be before it has booted.
pub fn new_uuid() -> Uuid {
    loop {
        let mut bytes = [0; 16];
        let filled = fill(&mut bytes);
        if let (16, Some(id)) = (filled, Uuid::from_random(bytes)) {
            return id;
        }
    }
}

/// Generates 64 random bits.
pub fn random_u64() -> u64 {
    // The fixed bits of a UUID are at different positions in its two halves.
    let bits = u128::from_be_bytes(new_uuid().0);
    (bits >> 64) as u64 ^ bits as u64
}

/// Fills bytes with entropy, and returns how many were filled.
fn fill(bytes: &mut [u8; 16]) -> usize {
    if let (Some(high), Some(low)) =
        (milena_client::simulation::draw(), milena_client::simulation::draw())
    {
        *bytes = ((u128::from(high) << 64) | u128::from(low)).to_be_bytes();
        return bytes.len();
    }
    platform::fill_random(bytes)
        // A sandbox may forbid the call and allow the file.
        .map_or_else(|| File::open("/dev/urandom")?.read(&mut bytes[..]), Ok)
        .expect("the system gives entropy once it has booted")
}
