//! The payload of a record: eight bytes for its value, then padding.

use crate::history::operation::RecordValue;

/// Encodes a value as a payload of at least eight bytes.
pub fn bytes(value: RecordValue, size: usize) -> Vec<u8> {
    let mut bytes = value.0.to_be_bytes().to_vec();
    bytes.resize(size.max(bytes.len()), b'.');
    bytes
}

/// Decodes a payload. A corrupt one yields the maximum value, which is never sent.
pub fn value(payload: Option<&[u8]>) -> RecordValue {
    let named = payload.and_then(|payload| payload.split_first_chunk());
    let named = named.filter(|(_, padding)| *padding == b".".repeat(padding.len()));
    RecordValue(named.map_or(u64::MAX, |(named, _)| u64::from_be_bytes(*named)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_comes_back_from_its_bytes() {
        for size in [0, 8, 100] {
            let bytes = bytes(RecordValue(77 << 32), size);
            assert_eq!((value(Some(&bytes)), bytes.len()), (RecordValue(77 << 32), size.max(8)));
        }
        assert_eq!(value(Some(b"short")), RecordValue(u64::MAX));
        assert_eq!(value(Some(b"12345678.x.")), RecordValue(u64::MAX));
    }
}
