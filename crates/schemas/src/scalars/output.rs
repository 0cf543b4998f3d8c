//! Writes the integers that Avro and Protobuf have in common.

pub fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Maps a signed integer to an unsigned one that is small if its magnitude is.
pub fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)).cast_unsigned()
}

/// Writes a `long` of Avro, or a message index of Protobuf.
pub fn put_long(out: &mut Vec<u8>, value: i64) {
    put_varint(out, zigzag(value));
}

/// Writes Avro's `bytes`.
pub fn put_sized(out: &mut Vec<u8>, bytes: &[u8]) {
    put_long(out, bytes.len() as i64);
    out.extend_from_slice(bytes);
}
