//! Corrects one flipped bit by the checksum that covers it.
//!
//! Other damage of `n` bits passes for one flipped bit with a probability of `n` in 2³².

use milena_protocol::record::batch::{
    ATTRIBUTES_POSITION, CRC_POSITION, LENGTH_POSITION, LOG_OVERHEAD_BYTES, crc32c,
};

/// The polynomials, reflected.
pub(crate) const CRC_32: u32 = 0xedb8_8320;
const CRC_32C: u32 = 0x82f6_3b78;
/// The largest batch that is corrected, which bounds the chance of a wrong correction.
const MAX_BATCH_BYTES: usize = 64 << 10;

/// Flips the bit that explains the `difference` between the stored and the computed checksum of
/// `bytes`. Returns the index of its byte, or `None` if no single bit does.
pub(crate) fn flip_back(bytes: &mut [u8], polynomial: u32, mut difference: u32) -> Option<usize> {
    // Running the checksum backwards turns the difference into the flipped bit, at its byte.
    let undo_bit =
        |crc: u32, _| if crc >> 31 == 1 { ((crc ^ polynomial) << 1) | 1 } else { crc << 1 };
    let undo_byte: [u32; 256] =
        std::array::from_fn(|top| (0..8).fold((top as u32) << 24, undo_bit));
    for (index, byte) in bytes.iter_mut().enumerate().rev() {
        difference = (difference << 8) ^ undo_byte.get((difference >> 24) as usize)?;
        if let Some(bit) = u8::try_from(difference).ok().filter(|it| it.is_power_of_two()) {
            *byte ^= bit;
            return Some(index);
        }
    }
    None
}

/// Returns the batches with which `damaged` begins, as long as at most one bit keeps each from
/// matching its checksum.
pub(super) fn correct_batches(damaged: &[u8]) -> Vec<u8> {
    let mut batches = Vec::new();
    while let Some(mut batch) = damaged.get(batches.len()..).and_then(correct_first_batch) {
        batches.append(&mut batch);
    }
    batches
}

fn correct_first_batch(damaged: &[u8]) -> Option<Vec<u8>> {
    let field = |at: usize| Some(u32::from_be_bytes(*damaged.get(at..)?.first_chunk()?));
    let len = (field(LENGTH_POSITION)? as usize).checked_add(LOG_OVERHEAD_BYTES)?;
    let mut batch = damaged.get(..len).filter(|_| len <= MAX_BATCH_BYTES)?.to_vec();
    let (header, checked) = batch.split_at_mut_checked(ATTRIBUTES_POSITION)?;
    let computed = crc32c(checked);
    let difference = computed ^ field(CRC_POSITION)?;
    if difference.count_ones() <= 1 {
        header.get_mut(CRC_POSITION..)?.copy_from_slice(&computed.to_be_bytes());
    } else {
        flip_back(checked, CRC_32C, difference)?;
    }
    Some(batch)
}
