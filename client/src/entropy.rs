//! Random numbers for jitter and ids that only have to differ between clients. Not for secrets.

use std::hash::{BuildHasher, RandomState};

use milena_protocol::ids::Uuid;

/// Generates an id that a client assigns to itself (KIP-1082).
pub(crate) fn fresh_id() -> String {
    loop {
        let mut bytes = [0; 16];
        for (place, half) in (0..).zip(bytes.chunks_mut(8)) {
            half.copy_from_slice(&JitterSource::default().draw(place).to_be_bytes());
        }
        if let Some(id) = Uuid::from_random(bytes) {
            return id.to_string();
        }
    }
}

/// A randomly seeded source of random numbers.
#[derive(Clone, Debug, Default)]
pub(crate) struct JitterSource(RandomState);

impl JitterSource {
    /// Returns the random number for index `place`. Different sources return different numbers.
    pub fn draw(&self, place: u64) -> u64 {
        #[cfg(feature = "simulation")]
        if let Some(seeded) = crate::simulation::draw() {
            return seeded;
        }
        self.0.hash_one(place)
    }
}
