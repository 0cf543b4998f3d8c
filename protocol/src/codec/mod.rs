//! The primitives of Kafka's wire format, bounds-checked.
//!
//! | type | encoding |
//! | --- | --- |
//! | integers | big-endian |
//! | string, bytes | `int16`/`int32` length (−1 null); compact: uvarint(length + 1) (0 null) |
//! | array | `int32` count (−1 null); compact: uvarint(count + 1) (0 null) |
//! | struct, nullable | `int8` −1 null, 1 present |
//! | tagged fields | uvarint count, then per field uvarint tag, uvarint size, bytes |
//!
//! Decoding borrows from the frame: strings, bytes and records are slices that share the frame's
//! memory. A declared length alone causes no allocation: a count may not exceed the remaining bytes
//! divided by the smallest encoding of an element, and the memory for all arrays of a frame is
//! limited to [`MEMORY_FACTOR`] × the frame size. For responses, which come from a broker that the
//! client has chosen, the limit is [`ANSWER_MEMORY_FACTOR`] × the frame size. No input causes a
//! panic.
//!
//! [`Reader::of_request`] also limits the number of array elements, because each one costs the
//! broker work and a part of the response, however small its encoding is.

mod error;
pub(crate) mod specialized;
mod text;

use std::fmt;

use bytes::{Buf, Bytes, BytesMut};

use crate::schema::Kind;
pub use error::{DecodeError, EncodeError};
use text::MAX_SHORT_LENGTH;
pub use text::Text;

/// The memory limit for the decoded arrays of a frame, as a multiple of its size, plus
/// [`MEMORY_SLACK_BYTES`].
pub const MEMORY_FACTOR: usize = 8;
/// [`MEMORY_FACTOR`] for responses. A list of thousands of groups with short names needs this much.
pub const ANSWER_MEMORY_FACTOR: usize = 64;
/// The memory that decoded arrays may always use, however small the frame is.
pub const MEMORY_SLACK_BYTES: usize = 64 * 1024;
/// The maximum number of tagged fields in one struct.
pub const MAX_TAGGED_FIELDS: u32 = 64;
/// The maximum number of elements in one array of a request, as in Apache Kafka.
pub const MAX_ARRAY_ELEMENTS: usize = 1_000_000;
/// The maximum number of elements across all arrays of a request.
pub const MAX_REQUEST_ELEMENTS: usize = 2_000_000;
/// The longest string, in bytes, that does not count towards [`MAX_REPEATED_NAME_BYTES`].
pub const LONGEST_PLAIN_NAME_BYTES: usize = 255;
/// The maximum total size of long names in a request. Each name counts once per nested element,
/// because a topic name is hashed, compared or copied for each of its partitions.
pub const MAX_REPEATED_NAME_BYTES: usize = 16 << 20;
/// Record bytes of at least this size are added to a frame without a copy. Smaller ones cost less
/// to copy than to reference-count and to send as buffers of their own.
pub const SPLICE_MIN_BYTES: usize = 2048;

/// Reads values from a frame. Every read is bounds-checked.
#[derive(Clone, Debug)]
pub struct Reader {
    frame: Bytes,
    memory_left: usize,
    elements: ElementBudget,
}

/// The remaining budget for the array elements of a frame.
#[derive(Clone, Copy, Debug)]
struct ElementBudget {
    max_per_array: usize,
    elements_left: usize,
    repeated_bytes_left: usize,
    /// The bytes of long strings in the enclosing array elements; `None` outside arrays.
    long_name_bytes: Option<usize>,
}

impl ElementBudget {
    const UNLIMITED: Self = Self {
        max_per_array: usize::MAX,
        elements_left: usize::MAX,
        repeated_bytes_left: usize::MAX,
        long_name_bytes: None,
    };

    const OF_REQUEST: Self = Self {
        max_per_array: MAX_ARRAY_ELEMENTS,
        elements_left: MAX_REQUEST_ELEMENTS,
        repeated_bytes_left: MAX_REPEATED_NAME_BYTES,
        long_name_bytes: None,
    };

    fn note_string(&mut self, length: usize) {
        if length > LONGEST_PLAIN_NAME_BYTES
            && let Some(bytes) = &mut self.long_name_bytes
        {
            *bytes += length;
        }
    }

    fn charge_array(&mut self, count: usize) -> Result<(), DecodeError> {
        let repeated_bytes = count.saturating_mul(self.long_name_bytes.unwrap_or(0));
        if count > self.max_per_array.min(self.elements_left)
            || repeated_bytes > self.repeated_bytes_left
        {
            return Err(DecodeError::TooMuchMemory);
        }
        self.elements_left -= count;
        self.repeated_bytes_left -= repeated_bytes;
        Ok(())
    }
}

impl Reader {
    /// Creates a reader over a whole frame or message.
    pub fn new(frame: Bytes) -> Self {
        Self::with_factor(frame, MEMORY_FACTOR)
    }

    /// Creates a reader for a client request. Decoding fails with [`DecodeError::TooMuchMemory`] if
    /// the request exceeds [`MAX_ARRAY_ELEMENTS`], [`MAX_REQUEST_ELEMENTS`] or
    /// [`MAX_REPEATED_NAME_BYTES`].
    #[inline]
    pub fn of_request(frame: Bytes) -> Self {
        Self { elements: ElementBudget::OF_REQUEST, ..Self::new(frame) }
    }

    /// Creates a reader for a broker's response.
    #[inline]
    pub fn of_answer(frame: Bytes) -> Self {
        Self::with_factor(frame, ANSWER_MEMORY_FACTOR)
    }

    #[inline]
    fn with_factor(frame: Bytes, factor: usize) -> Self {
        let memory_left = frame.len().saturating_mul(factor).saturating_add(MEMORY_SLACK_BYTES);
        Self { frame, memory_left, elements: ElementBudget::UNLIMITED }
    }

    /// Returns the number of bytes left to read.
    pub fn remaining(&self) -> usize {
        self.frame.len()
    }

    /// Returns the remaining bytes as a slice that shares the frame.
    pub fn into_rest(self) -> Bytes {
        self.frame
    }

    /// Checks that everything was read.
    ///
    /// # Errors
    /// [`DecodeError::TrailingBytes`].
    pub fn finish(&self) -> Result<(), DecodeError> {
        if self.frame.is_empty() { Ok(()) } else { Err(DecodeError::TrailingBytes) }
    }

    fn need(&self, bytes: usize) -> Result<(), DecodeError> {
        if self.frame.len() < bytes { Err(DecodeError::Truncated) } else { Ok(()) }
    }

    #[inline]
    fn fixed<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let bytes = *self.frame.first_chunk().ok_or(DecodeError::Truncated)?;
        self.frame.advance(N);
        Ok(bytes)
    }

    /// Reads the next `length` bytes as a slice that shares the frame.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`] when fewer are left.
    pub fn take(&mut self, length: usize) -> Result<Bytes, DecodeError> {
        self.need(length)?;
        Ok(self.frame.split_to(length))
    }

    /// Counts memory for a decoded array towards the limit of the frame.
    ///
    /// # Errors
    /// [`DecodeError::TooMuchMemory`].
    pub fn charge(&mut self, bytes: usize) -> Result<(), DecodeError> {
        match self.memory_left.checked_sub(bytes) {
            Some(left) => {
                self.memory_left = left;
                Ok(())
            }
            None => Err(DecodeError::TooMuchMemory),
        }
    }

    /// Reads an unsigned LEB128 of at most 32 bits.
    ///
    /// # Errors
    /// [`DecodeError::BadVarint`] or [`DecodeError::Truncated`].
    pub fn uvarint(&mut self) -> Result<u32, DecodeError> {
        let mut value = 0u32;
        for shift in 0..5 {
            let [byte] = self.fixed()?;
            let bits = u32::from(byte & 0x7f);
            if shift == 4 && bits > 0xf {
                return Err(DecodeError::BadVarint);
            }
            value |= bits << (7 * shift);
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::BadVarint)
    }

    /// Reads a length: compact (uvarint, one more than the value), or a plain integer.
    fn length(&mut self, flexible: bool, short: bool) -> Result<Option<usize>, DecodeError> {
        if flexible {
            let length = (self.uvarint()? as usize).checked_sub(1);
            // A string that is too long for an `int16` length is rejected in compact form too.
            if short && length.is_some_and(|length| length > MAX_SHORT_LENGTH) {
                return Err(DecodeError::BadLength);
            }
            return Ok(length);
        }
        let value = if short { i32::from(i16::read(self)?) } else { i32::read(self)? };
        match value {
            -1 => Ok(None),
            length => usize::try_from(length).map(Some).map_err(|_| DecodeError::BadLength),
        }
    }

    /// Reads the length of an array, and charges its elements to the limits of the frame.
    fn array_length(
        &mut self,
        context: Context,
        min_encoded_bytes: usize,
        decoded_bytes: usize,
    ) -> Result<Option<usize>, DecodeError> {
        let Some(count) = self.length(context.flexible, false)? else {
            return Ok(None);
        };
        if count > self.remaining() / min_encoded_bytes.max(1) {
            return Err(DecodeError::BadLength);
        }
        self.charge(count.saturating_mul(decoded_bytes))?;
        self.elements.charge_array(count)?;
        Ok(Some(count))
    }

    /// Calls `read` for each element of an array.
    fn array_elements(
        &mut self,
        count: usize,
        context: Context,
        read: &mut dyn FnMut(&mut Self, Context) -> Result<(), DecodeError>,
    ) -> Result<(), DecodeError> {
        let enclosing = self.elements.long_name_bytes;
        for _ in 0..count {
            self.elements.long_name_bytes = Some(enclosing.unwrap_or(0));
            read(self, Context { nullable: false, ..context })?;
        }
        self.elements.long_name_bytes = enclosing;
        Ok(())
    }

    /// Reads the tagged fields of a struct. Passes each to `known`, which returns whether it knows
    /// the field; others are skipped.
    ///
    /// # Errors
    /// [`DecodeError::BadTaggedField`] and the errors of `known`.
    pub fn tagged_fields(
        &mut self,
        mut known: impl FnMut(u32, &mut Reader) -> Result<bool, DecodeError>,
    ) -> Result<(), DecodeError> {
        let count = self.uvarint()?;
        if count > MAX_TAGGED_FIELDS {
            return Err(DecodeError::BadTaggedField);
        }
        let mut previous = None;
        for _ in 0..count {
            let tag = self.uvarint()?;
            if previous.is_some_and(|last| tag <= last) {
                return Err(DecodeError::BadTaggedField);
            }
            previous = Some(tag);
            let size = self.uvarint()? as usize;
            let body = self.take(size)?;
            let mut field = Reader { frame: body, ..*self };
            if known(tag, &mut field)? && field.remaining() != 0 {
                return Err(DecodeError::BadTaggedField);
            }
            (self.memory_left, self.elements) = (field.memory_left, field.elements);
        }
        Ok(())
    }
}

/// Writes values. Records are added without a copy.
///
/// The first error is kept until the end, so that encoding code needs no error handling in between.
#[derive(Debug, Default)]
pub struct Writer {
    plain: BytesMut,
    splices: Vec<(usize, Bytes)>,
    error: Option<EncodeError>,
}

impl Writer {
    /// Creates an empty writer.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty writer with a capacity of `bytes` bytes.
    #[inline]
    pub fn with_capacity(bytes: usize) -> Self {
        Self { plain: BytesMut::with_capacity(bytes), ..Self::default() }
    }

    /// Records an error. Only the first one is kept.
    #[cold]
    pub fn fail(&mut self, error: EncodeError) {
        self.error.get_or_insert(error);
    }

    /// Returns the buffer for bytes that are copied.
    pub fn plain(&mut self) -> &mut BytesMut {
        &mut self.plain
    }

    /// Whether [`Self::plain`] holds everything, and no error has occurred.
    #[inline]
    pub fn is_contiguous(&self) -> bool {
        self.splices.is_empty() && self.error.is_none()
    }

    /// Returns the number of bytes written so far, including those added without a copy.
    pub fn written(&self) -> usize {
        self.plain.len() + self.splices.iter().map(|(_, bytes)| bytes.len()).sum::<usize>()
    }

    #[inline]
    fn fixed<const N: usize>(&mut self, bytes: [u8; N]) {
        self.plain.extend_from_slice(&bytes);
    }

    /// Writes an unsigned LEB128.
    pub fn uvarint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.fixed([(value & 0x7f) as u8 | 0x80]);
            value >>= 7;
        }
        self.fixed([value as u8]);
    }

    fn length(&mut self, length: Option<usize>, flexible: bool, short: bool) {
        let limit = if flexible || !short { i32::MAX as usize - 1 } else { i16::MAX as usize };
        if length.is_some_and(|length| length > limit) {
            self.fail(EncodeError::TooLong);
        }
        match (flexible, short) {
            (true, _) => self.uvarint(length.map_or(0, |length| length as u32 + 1)),
            (false, true) => self.fixed(length.map_or(-1, |length| length as i16).to_be_bytes()),
            (false, false) => self.fixed(length.map_or(-1, |length| length as i32).to_be_bytes()),
        }
    }

    #[inline]
    fn bytes(&mut self, bytes: &Bytes) {
        if bytes.len() < SPLICE_MIN_BYTES {
            self.plain.extend_from_slice(bytes);
        } else {
            self.splice(bytes);
        }
    }

    #[inline(never)]
    fn splice(&mut self, bytes: &Bytes) {
        self.splices.push((self.plain.len(), bytes.clone()));
    }

    /// Appends the contents of another writer.
    pub fn append(&mut self, other: Writer) {
        let offset = self.plain.len();
        self.plain.extend_from_slice(&other.plain);
        self.splices.extend(other.splices.into_iter().map(|(at, bytes)| (offset + at, bytes)));
        if let Some(error) = other.error {
            self.fail(error);
        }
    }

    /// Returns everything as one contiguous buffer.
    ///
    /// # Errors
    /// The first error that occurred while writing.
    pub fn into_bytes(self) -> Result<Bytes, EncodeError> {
        if self.splices.is_empty() && self.error.is_none() {
            return Ok(self.plain.freeze());
        }
        let chunks = self.into_chunks()?;
        let mut whole = BytesMut::with_capacity(chunks.iter().map(Bytes::len).sum());
        chunks.iter().for_each(|chunk| whole.extend_from_slice(chunk));
        Ok(whole.freeze())
    }

    /// Returns everything as consecutive buffers for a vectored write.
    ///
    /// # Errors
    /// The first error that occurred while writing.
    pub fn into_chunks(self) -> Result<Vec<Bytes>, EncodeError> {
        if let Some(error) = self.error {
            return Err(error);
        }
        let mut plain = self.plain.freeze();
        if self.splices.is_empty() {
            return Ok(vec![plain]);
        }
        let mut chunks = Vec::with_capacity(2 * self.splices.len() + 1);
        let mut done = 0;
        for (at, bytes) in self.splices {
            if at > done {
                chunks.push(plain.split_to(at - done));
                done = at;
            }
            chunks.push(bytes);
        }
        if !plain.is_empty() {
            chunks.push(plain);
        }
        Ok(chunks)
    }

    /// Writes the length of the frame, an `int32`, into its first four bytes.
    ///
    /// The caller must have started with four placeholder bytes.
    #[inline]
    pub fn patch_frame_length(&mut self) {
        let length = self.written().saturating_sub(4);
        match (i32::try_from(length), self.plain.get_mut(..4)) {
            (Ok(length), Some(slot)) => slot.copy_from_slice(&length.to_be_bytes()),
            _ => self.fail(EncodeError::TooLong),
        }
    }
}

/// How to encode a field in a given version.
#[derive(Clone, Copy, Debug)]
pub struct Context {
    /// The message's version.
    pub version: i16,
    /// Whether this version is flexible (compact lengths, tagged fields).
    pub flexible: bool,
    /// Whether this field may be null in this version.
    pub nullable: bool,
    /// Whether this is a tagged field, where a null struct is encoded differently.
    pub tagged: bool,
    /// The field's name, for errors.
    pub field: &'static str,
}

/// A value that can be encoded in a message.
pub trait Wire: Sized {
    /// The type of the value, for tools and tests.
    const KIND: Kind;
    /// The smallest encoding of a value in any version, in bytes.
    const MIN_BYTES: usize;
    /// Appends the value.
    fn encode(&self, writer: &mut Writer, context: Context);
    /// Reads a value.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid value in this version.
    fn decode(reader: &mut Reader, context: Context) -> Result<Self, DecodeError>;
}

/// A value that may be null in some versions.
pub trait Nullable: Wire {
    /// Appends null.
    fn encode_null(writer: &mut Writer, context: Context);
    /// Reads a value or null.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid value in this version.
    fn decode_nullable(reader: &mut Reader, context: Context) -> Result<Option<Self>, DecodeError>;
    /// Appends a non-null value to a nullable field.
    fn encode_present(&self, writer: &mut Writer, context: Context) {
        self.encode(writer, context);
    }
}

/// Types such as integers, whose encoding is the same in every version.
trait Plain: Sized {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError>;
}

macro_rules! plain {
    ($($type:ty, $kind:ident, $bytes:literal;)*) => {$(
        impl Plain for $type {
            fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
                reader.fixed().map(Self::from_be_bytes)
            }
        }
        impl Wire for $type {
            const KIND: Kind = Kind::$kind;
            const MIN_BYTES: usize = $bytes;
            fn encode(&self, writer: &mut Writer, _: Context) {
                writer.fixed(self.to_be_bytes());
            }
            fn decode(reader: &mut Reader, _: Context) -> Result<Self, DecodeError> {
                Self::read(reader)
            }
        }
    )*};
}

plain! {
    i8, Int8, 1;
    i16, Int16, 2;
    u16, Uint16, 2;
    i32, Int32, 4;
    u32, Uint32, 4;
    i64, Int64, 8;
    f64, Float64, 8;
}

macro_rules! wrapped {
    ($($type:ty, $inner:ty;)*) => {$(
        impl Wire for $type {
            const KIND: Kind = <$inner as Wire>::KIND;
            const MIN_BYTES: usize = <$inner as Wire>::MIN_BYTES;
            fn encode(&self, writer: &mut Writer, context: Context) {
                self.0.encode(writer, context);
            }
            fn decode(reader: &mut Reader, context: Context) -> Result<Self, DecodeError> {
                <$inner as Wire>::decode(reader, context).map(Self)
            }
        }
    )*};
}

wrapped! {
    crate::ids::NodeId, i32;
    crate::ids::PartitionIndex, i32;
    crate::ids::Offset, i64;
    crate::ids::LeaderEpoch, i32;
    crate::ids::BrokerEpoch, i64;
    crate::ids::ProducerId, i64;
    crate::ids::ProducerEpoch, i16;
    crate::ids::Sequence, i32;
    crate::ids::Timestamp, i64;
    crate::error_code::ErrorCode, i16;
}

impl Wire for bool {
    const KIND: Kind = Kind::Bool;
    const MIN_BYTES: usize = 1;
    fn encode(&self, writer: &mut Writer, _: Context) {
        writer.fixed([u8::from(*self)]);
    }
    fn decode(reader: &mut Reader, _: Context) -> Result<Self, DecodeError> {
        i8::read(reader).map(|byte| byte != 0)
    }
}

impl Wire for crate::ids::Uuid {
    const KIND: Kind = Kind::Uuid;
    const MIN_BYTES: usize = 16;
    fn encode(&self, writer: &mut Writer, _: Context) {
        writer.plain.extend_from_slice(&self.0);
    }
    fn decode(reader: &mut Reader, _: Context) -> Result<Self, DecodeError> {
        reader.fixed().map(Self)
    }
}

/// Strings and byte strings: a length, then the bytes.
macro_rules! counted {
    ($type:ty, $kind:ident, $short:literal, $make:expr, $bytes:expr) => {
        impl Wire for $type {
            const KIND: Kind = Kind::$kind;
            const MIN_BYTES: usize = 1;
            fn encode(&self, writer: &mut Writer, context: Context) {
                let bytes: &Bytes = $bytes(self);
                writer.length(Some(bytes.len()), context.flexible, $short);
                writer.bytes(bytes);
            }
            fn decode(reader: &mut Reader, context: Context) -> Result<Self, DecodeError> {
                Self::decode_nullable(reader, context)?.ok_or(DecodeError::UnexpectedNull)
            }
        }
        impl Nullable for $type {
            fn encode_null(writer: &mut Writer, context: Context) {
                writer.length(None, context.flexible, $short);
            }
            fn decode_nullable(
                reader: &mut Reader,
                context: Context,
            ) -> Result<Option<Self>, DecodeError> {
                match reader.length(context.flexible, $short)? {
                    None => Ok(None),
                    Some(length) => {
                        if $short {
                            reader.elements.note_string(length);
                        }
                        reader.take(length).and_then($make).map(Some)
                    }
                }
            }
        }
    };
}

counted!(Text, String, true, Text::from_bytes, Text::as_bytes);
counted!(Bytes, Bytes, false, Ok, identity);
counted!(Records, Records, false, |bytes| Ok(Records(bytes)), Records::as_bytes);
counted!(SecretBytes, Bytes, false, |bytes| Ok(SecretBytes(bytes)), SecretBytes::as_bytes);

fn identity(bytes: &Bytes) -> &Bytes {
    bytes
}

/// Record batches inside a Produce or Fetch message, as raw bytes.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Records(pub Bytes);

impl Records {
    fn as_bytes(&self) -> &Bytes {
        &self.0
    }
}

impl fmt::Debug for Records {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Records({} bytes)", self.0.len())
    }
}

/// Sensitive bytes, such as keys derived from passwords. `Debug` redacts them.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SecretBytes(pub Bytes);

impl SecretBytes {
    fn as_bytes(&self) -> &Bytes {
        &self.0
    }
}

impl std::ops::Deref for SecretBytes {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl From<Vec<u8>> for SecretBytes {
    fn from(bytes: Vec<u8>) -> Self {
        Self(Bytes::from(bytes))
    }
}

impl fmt::Debug for SecretBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

impl<T: Wire> Wire for Vec<T> {
    const KIND: Kind = Kind::Array(&T::KIND);
    const MIN_BYTES: usize = 1;
    fn encode(&self, writer: &mut Writer, context: Context) {
        writer.length(Some(self.len()), context.flexible, false);
        let element = Context { nullable: false, ..context };
        for item in self {
            item.encode(writer, element);
        }
    }
    fn decode(reader: &mut Reader, context: Context) -> Result<Self, DecodeError> {
        Self::decode_nullable(reader, context)?.ok_or(DecodeError::UnexpectedNull)
    }
}

impl<T: Wire> Nullable for Vec<T> {
    fn encode_null(writer: &mut Writer, context: Context) {
        writer.length(None, context.flexible, false);
    }
    fn decode_nullable(reader: &mut Reader, context: Context) -> Result<Option<Self>, DecodeError> {
        let Some(count) = reader.array_length(context, T::MIN_BYTES, size_of::<T>())? else {
            return Ok(None);
        };
        let mut items = Vec::with_capacity(count);
        reader.array_elements(count, context, &mut |reader, element| {
            items.push(T::decode(reader, element)?);
            Ok(())
        })?;
        Ok(Some(items))
    }
}

impl<T: Nullable> Wire for Option<T> {
    const KIND: Kind = T::KIND;
    const MIN_BYTES: usize = if T::MIN_BYTES < 1 { T::MIN_BYTES } else { 1 };
    fn encode(&self, writer: &mut Writer, context: Context) {
        match self {
            Some(value) if context.nullable => value.encode_present(writer, context),
            Some(value) => value.encode(writer, context),
            None if context.nullable => T::encode_null(writer, context),
            None => writer.fail(EncodeError::NullField(context.field)),
        }
    }
    fn decode(reader: &mut Reader, context: Context) -> Result<Self, DecodeError> {
        if context.nullable {
            T::decode_nullable(reader, context)
        } else {
            T::decode(reader, context).map(Some)
        }
    }
}
