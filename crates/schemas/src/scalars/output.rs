//! Writes the integers that Avro and Protobuf have in common.

use milena_base::protobuf::{put_varint, zigzag};

/// Writes a `long` of Avro, or a message index of Protobuf.
pub fn put_long(out: &mut Vec<u8>, value: i64) {
    put_varint(out, zigzag(value));
}

/// Writes Avro's `bytes`.
pub fn put_sized(out: &mut Vec<u8>, bytes: &[u8]) {
    put_long(out, bytes.len() as i64);
    out.extend_from_slice(bytes);
}
