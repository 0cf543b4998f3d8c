//! Random ids that only have to differ between clients. Not for secrets.

use milena_base::entropy::JitterSource;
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
