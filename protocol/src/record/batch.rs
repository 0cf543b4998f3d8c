//! The record batch, magic 2: reading its header, and changing it in place.
//!
//! | offset | size | field |
//! | --- | --- | --- |
//! | 0 | 8 | base offset |
//! | 8 | 4 | bytes after this field |
//! | 12 | 4 | partition leader epoch |
//! | 16 | 1 | magic, 2 |
//! | 17 | 4 | CRC-32C of everything from byte 21 on |
//! | 21 | 2 | attributes |
//! | 23 | 4 | last offset delta |
//! | 27 | 8 | base timestamp, or the delete horizon |
//! | 35 | 8 | largest timestamp |
//! | 43 | 8 | producer id |
//! | 51 | 2 | producer epoch |
//! | 53 | 4 | base sequence |
//! | 57 | 4 | record count |
//! | 61 | … | records, as one compressed stream if the attributes name a codec |
//!
//! The checksum does not cover base offset and leader epoch, so a leader can set them without
//! computing it again.

use bytes::Bytes;

use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use crate::record::compression::Compression;

/// The size of the header, in bytes.
pub const HEADER_BYTES: usize = 61;
/// The size of the base offset and length fields, which the length does not include.
pub const LOG_OVERHEAD_BYTES: usize = 12;
/// The position of the length.
pub const LENGTH_POSITION: usize = 8;
/// The position of the leader epoch.
pub const LEADER_EPOCH_POSITION: usize = 12;
/// The position of the magic byte.
pub const MAGIC_POSITION: usize = 16;
/// The position of the checksum.
pub const CRC_POSITION: usize = 17;
/// The position at which the checksum's range starts.
pub const ATTRIBUTES_POSITION: usize = 21;
/// The position of the largest timestamp.
pub const MAX_TIMESTAMP_POSITION: usize = 35;

/// An error from parsing or verifying a record batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The bytes end before the batch does.
    #[error("a record batch of {needed_bytes} bytes is truncated after {found_bytes}")]
    Truncated {
        /// The size of the batch in bytes, as far as known.
        needed_bytes: usize,
        /// The number of available bytes.
        found_bytes: usize,
    },
    /// The length field is smaller than a header.
    #[error("a record batch cannot have length {0}")]
    BadLength(i32),
    /// The magic byte is not 2.
    #[error("magic {0} is not supported, only 2")]
    BadMagic(i8),
    /// The checksum does not match.
    #[error("checksum {computed:08x} does not match the stored {stored:08x}")]
    BadCrc {
        /// The checksum in the header.
        stored: u32,
        /// The checksum of the bytes.
        computed: u32,
    },
}

/// The origin of a batch's timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampType {
    /// The producer set them.
    CreateTime,
    /// The leader set them on append.
    LogAppendTime,
}

/// The attributes of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attributes(pub i16);

impl Attributes {
    const CODEC: i16 = 0b111;
    const LOG_APPEND_TIME: i16 = 1 << 3;
    const TRANSACTIONAL: i16 = 1 << 4;
    const CONTROL: i16 = 1 << 5;
    const DELETE_HORIZON: i16 = 1 << 6;

    /// Returns the codec, or `None` if its id is invalid.
    #[inline]
    pub fn codec(self) -> Option<Compression> {
        Compression::from_id((self.0 & Self::CODEC) as i8)
    }

    /// Returns the timestamp type.
    #[inline]
    pub fn timestamp_type(self) -> TimestampType {
        if self.0 & Self::LOG_APPEND_TIME == 0 {
            TimestampType::CreateTime
        } else {
            TimestampType::LogAppendTime
        }
    }

    /// Whether the batch belongs to a transaction.
    pub fn is_transactional(self) -> bool {
        self.0 & Self::TRANSACTIONAL != 0
    }

    /// Whether it holds a control record, which consumers do not see.
    pub fn is_control(self) -> bool {
        self.0 & Self::CONTROL != 0
    }

    /// Whether the base timestamp holds the delete horizon instead (KIP-534).
    pub fn has_delete_horizon(self) -> bool {
        self.0 & Self::DELETE_HORIZON != 0
    }

    /// Returns the attributes with this codec.
    #[must_use]
    pub fn with_codec(self, codec: Compression) -> Self {
        Self((self.0 & !Self::CODEC) | i16::from(codec.id()))
    }

    /// Returns the attributes with this timestamp type.
    #[must_use]
    pub fn with_timestamp_type(self, kind: TimestampType) -> Self {
        self.with(Self::LOG_APPEND_TIME, kind == TimestampType::LogAppendTime)
    }

    /// Returns the attributes with or without the transactional flag.
    #[must_use]
    pub fn with_transactional(self, on: bool) -> Self {
        self.with(Self::TRANSACTIONAL, on)
    }

    /// Returns the attributes with or without the control flag.
    #[must_use]
    pub fn with_control(self, on: bool) -> Self {
        self.with(Self::CONTROL, on)
    }

    /// Returns the attributes with or without the flag for a delete horizon.
    #[must_use]
    pub fn with_delete_horizon(self, on: bool) -> Self {
        self.with(Self::DELETE_HORIZON, on)
    }

    fn with(self, bit: i16, on: bool) -> Self {
        Self(if on { self.0 | bit } else { self.0 & !bit })
    }
}

/// One complete batch. Its length and magic byte are checked, its checksum is not.
#[derive(Clone, Copy, Debug)]
pub struct Batch<'a> {
    header: &'a [u8; HEADER_BYTES],
    bytes: &'a [u8],
}

impl<'a> Batch<'a> {
    /// Parses the batch at the start of `bytes`. Returns it and the remaining bytes.
    ///
    /// # Errors
    /// Fails if the bytes do not start with a complete batch of magic 2. Does not verify the
    /// checksum.
    #[inline]
    pub fn parse(bytes: &'a [u8]) -> Result<(Self, &'a [u8]), BatchError> {
        let found_bytes = bytes.len();
        let truncated = |needed_bytes| BatchError::Truncated { needed_bytes, found_bytes };
        let prefix =
            bytes.first_chunk::<{ MAGIC_POSITION + 1 }>().ok_or(truncated(HEADER_BYTES))?;
        let magic = prefix[MAGIC_POSITION] as i8;
        let length = i32::from_be_bytes([prefix[8], prefix[9], prefix[10], prefix[11]]);
        if magic != 2 {
            return Err(BatchError::BadMagic(magic));
        }
        let total = usize::try_from(length)
            .ok()
            .and_then(|length| length.checked_add(LOG_OVERHEAD_BYTES))
            .filter(|total| *total >= HEADER_BYTES)
            .ok_or(BatchError::BadLength(length))?;
        let (batch, rest) = bytes.split_at_checked(total).ok_or(truncated(total))?;
        let header = batch.first_chunk().ok_or(truncated(HEADER_BYTES))?;
        Ok((Self { header, bytes: batch }, rest))
    }

    #[inline]
    fn field<const N: usize>(&self, position: usize) -> [u8; N] {
        let mut value = [0; N];
        value.copy_from_slice(&self.header[position..position + N]);
        value
    }

    /// The offset of the first record.
    #[inline]
    pub fn base_offset(&self) -> Offset {
        Offset(i64::from_be_bytes(self.field(0)))
    }

    /// The size of the whole batch in bytes.
    pub fn total_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The epoch of the leader that appended it.
    #[inline]
    pub fn leader_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(i32::from_be_bytes(self.field(LEADER_EPOCH_POSITION)))
    }

    /// The stored checksum.
    #[inline]
    pub fn crc(&self) -> u32 {
        u32::from_be_bytes(self.field(CRC_POSITION))
    }

    /// Returns the codec, timestamp type and flags.
    #[inline]
    pub fn attributes(&self) -> Attributes {
        Attributes(i16::from_be_bytes(self.field(ATTRIBUTES_POSITION)))
    }

    /// The offset of the last record, relative to the base offset. Compaction keeps it when it
    /// drops records.
    #[inline]
    pub fn last_offset_delta(&self) -> i32 {
        i32::from_be_bytes(self.field(23))
    }

    /// The last record's offset.
    #[inline]
    pub fn last_offset(&self) -> Offset {
        Offset(self.base_offset().0.wrapping_add(i64::from(self.last_offset_delta())))
    }

    /// The offset after the last record's.
    #[inline]
    pub fn next_offset(&self) -> Offset {
        Offset(self.last_offset().0.wrapping_add(1))
    }

    /// The first record's timestamp, or the delete horizon.
    #[inline]
    pub fn base_timestamp(&self) -> Timestamp {
        Timestamp(i64::from_be_bytes(self.field(27)))
    }

    /// The largest timestamp.
    #[inline]
    pub fn max_timestamp(&self) -> Timestamp {
        Timestamp(i64::from_be_bytes(self.field(MAX_TIMESTAMP_POSITION)))
    }

    /// The producer id; −1 if none.
    #[inline]
    pub fn producer_id(&self) -> ProducerId {
        ProducerId(i64::from_be_bytes(self.field(43)))
    }

    /// The producer's epoch; −1 if none.
    #[inline]
    pub fn producer_epoch(&self) -> ProducerEpoch {
        ProducerEpoch(i16::from_be_bytes(self.field(51)))
    }

    /// The first record's sequence; −1 if none.
    #[inline]
    pub fn base_sequence(&self) -> Sequence {
        Sequence(i32::from_be_bytes(self.field(53)))
    }

    /// The last record's sequence; −1 if none.
    #[inline]
    pub fn last_sequence(&self) -> Sequence {
        let base = self.base_sequence();
        if base == Sequence::NONE { base } else { base.plus(self.last_offset_delta()) }
    }

    /// The number of records according to the header.
    #[inline]
    pub fn record_count(&self) -> i32 {
        i32::from_be_bytes(self.field(57))
    }

    /// The bytes of the records, possibly compressed.
    #[inline]
    pub fn records_bytes(&self) -> &'a [u8] {
        self.bytes.get(HEADER_BYTES..).unwrap_or_default()
    }

    /// The bytes of the whole batch.
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Computes the checksum of the bytes.
    #[inline]
    pub fn compute_crc(&self) -> u32 {
        crc32c(self.bytes.get(ATTRIBUTES_POSITION..).unwrap_or_default())
    }

    /// Compares the stored checksum with the computed one.
    ///
    /// # Errors
    /// [`BatchError::BadCrc`].
    #[inline]
    pub fn verify_crc(&self) -> Result<(), BatchError> {
        let (stored, computed) = (self.crc(), self.compute_crc());
        if stored == computed { Ok(()) } else { Err(BatchError::BadCrc { stored, computed }) }
    }
}

/// A complete batch that shares its bytes with their source, such as a request frame.
///
/// It is parsed once, on creation; [`SharedBatch::view`] does not parse it again.
#[derive(Clone, Debug)]
pub struct SharedBatch(Bytes);

impl SharedBatch {
    /// Parses the batch at the start of `bytes`. Returns it and the remaining bytes.
    ///
    /// # Errors
    /// As [`Batch::parse`].
    #[inline]
    pub fn parse(mut bytes: Bytes) -> Result<(Self, Bytes), BatchError> {
        let (batch, rest) = Batch::parse(&bytes)?;
        let rest =
            if rest.is_empty() { Bytes::new() } else { bytes.split_off(batch.total_bytes()) };
        Ok((Self(bytes), rest))
    }

    /// Borrows the batch.
    #[inline]
    pub fn view(&self) -> Batch<'_> {
        let header = self.0.first_chunk().expect("a batch that was parsed has a whole header");
        Batch { header, bytes: &self.0 }
    }
}

/// Computes CRC-32C (Castagnoli), the checksum of record batches.
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// Changes that a leader makes to the header of a batch before storing it.
pub mod patch {
    use super::{
        ATTRIBUTES_POSITION, Attributes, CRC_POSITION, LEADER_EPOCH_POSITION,
        MAX_TIMESTAMP_POSITION, crc32c,
    };
    use crate::ids::{LeaderEpoch, Offset, Timestamp};

    #[inline]
    fn put<const N: usize>(bytes: &mut [u8], position: usize, value: [u8; N]) {
        if let Some(slot) = bytes.get_mut(position..position + N) {
            slot.copy_from_slice(&value);
        }
    }

    /// Sets the base offset and the leader epoch, which the checksum does not cover.
    #[inline]
    pub fn place(batch: &mut [u8], base_offset: Offset, leader_epoch: LeaderEpoch) {
        put(batch, 0, base_offset.0.to_be_bytes());
        put(batch, LEADER_EPOCH_POSITION, leader_epoch.0.to_be_bytes());
    }

    /// Sets the attributes and the largest timestamp, and updates the checksum.
    pub fn stamp(batch: &mut [u8], attributes: Attributes, max_timestamp: Timestamp) {
        put(batch, ATTRIBUTES_POSITION, attributes.0.to_be_bytes());
        put(batch, MAX_TIMESTAMP_POSITION, max_timestamp.0.to_be_bytes());
        let crc = crc32c(batch.get(ATTRIBUTES_POSITION..).unwrap_or_default());
        put(batch, CRC_POSITION, crc.to_be_bytes());
    }
}
