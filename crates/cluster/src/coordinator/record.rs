//! Keys and values in the coordinators' topics: a big-endian `int16`, which is the type of a key or
//! the version of a value, followed by the message. Subscriptions and assignments of consumers have
//! the same form.

use bytes::{BufMut, Bytes};
use milena_protocol::codec::{EncodeError, Writer};
use milena_protocol::message::Message;

/// The version in which all keys are encoded.
const KEY_VERSION: i16 = 0;
/// Most keys and values fit into this many bytes.
const USUAL_BYTES: usize = 128;

/// Encodes a key.
///
/// # Errors
/// If a field is longer than its length prefix can express.
pub fn key<K: Message>(kind: i16, key: &K) -> Result<Bytes, EncodeError> {
    numbered(kind, key, KEY_VERSION)
}

/// Encodes a value.
///
/// # Errors
/// If a field is longer than its length prefix can express.
pub fn value<V: Message>(version: i16, value: &V) -> Result<Bytes, EncodeError> {
    numbered(version, value, version)
}

fn numbered<M: Message>(number: i16, message: &M, version: i16) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::with_capacity(USUAL_BYTES);
    writer.plain().put_i16(number);
    message.write(&mut writer, version);
    writer.into_bytes()
}

/// Splits a key or value into its leading number and the message.
pub fn split(bytes: &[u8]) -> Option<(i16, Bytes)> {
    let (number, rest) = bytes.split_first_chunk::<2>()?;
    Some((i16::from_be_bytes(*number), Bytes::copy_from_slice(rest)))
}

/// The group or transactional id in a key, which is the first field of every key type.
pub fn owner(key: &[u8]) -> Option<&str> {
    let (_, rest) = key.split_first_chunk::<2>()?;
    let (length, rest) = rest.split_first_chunk::<2>()?;
    let length = usize::try_from(i16::from_be_bytes(*length)).ok()?;
    std::str::from_utf8(rest.get(..length)?).ok()
}

/// Decodes a key without its type; none if it is malformed.
pub fn read_key<K: Message>(bytes: Bytes) -> Option<K> {
    K::from_bytes(bytes, KEY_VERSION).ok()
}

/// Decodes a value; none if it is malformed or of an unknown version.
pub fn read_value<V: Message>(bytes: &[u8]) -> Option<V> {
    let (version, rest) = split(bytes)?;
    V::from_bytes(rest, version).ok()
}

/// Decodes a value that may be a tombstone; the outer option is none if a value is malformed.
pub fn read_optional<V: Message>(value: Option<&[u8]>) -> Option<Option<V>> {
    match value {
        None => Some(None),
        Some(bytes) => read_value(bytes).map(Some),
    }
}
