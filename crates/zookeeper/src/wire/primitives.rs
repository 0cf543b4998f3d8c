//! Frames and the primitive types inside them. Buffers, strings and lists start with an `i32`
//! length, and -1 stands for null.

use bytes::{Buf, BufMut, BytesMut};

/// The largest body of a request frame, as with ZooKeeper's default `jute.maxbuffer`.
pub const MAX_FRAME_BYTES: usize = 0xf_ffff;

/// Why bytes are not a valid frame or message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("the message is truncated")]
    Truncated,
    /// A frame's length is negative or above the limit.
    #[error("a frame of {length} bytes is outside the limit of {limit} bytes")]
    FrameLength { length: i32, limit: usize },
    /// The opcode is unknown, or not valid at the top level of a request.
    #[error("opcode {0} is not supported")]
    UnknownOpcode(i32),
    /// The named field has a value that the protocol does not define.
    #[error("the message has an invalid {0}")]
    Invalid(&'static str),
}

/// Returns the body length of the frame at the start of `buffer`, or `None` before its fourth byte.
///
/// # Errors
/// When the length is negative or above `limit`.
pub fn frame_length(buffer: &[u8], limit: usize) -> Result<Option<usize>, DecodeError> {
    let Some(prefix) = buffer.first_chunk() else { return Ok(None) };
    let length = i32::from_be_bytes(*prefix);
    match usize::try_from(length) {
        Ok(length) if length <= limit => Ok(Some(length)),
        _ => Err(DecodeError::FrameLength { length, limit }),
    }
}

/// Removes the first frame from `buffer` and returns its body, or `None` if it is incomplete.
///
/// # Errors
/// When the length is negative or above `limit`.
pub fn split_frame(buffer: &mut BytesMut, limit: usize) -> Result<Option<BytesMut>, DecodeError> {
    match frame_length(buffer, limit)? {
        Some(length) if buffer.len() >= 4 + length => {
            buffer.advance(4);
            Ok(Some(buffer.split_to(length)))
        }
        _ => Ok(None),
    }
}

/// Reads fields from the front of a frame. Every method fails with [`DecodeError::Truncated`] if
/// too few bytes are left.
#[derive(Clone, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Reads `N` bytes without a length.
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (first, rest) = self.rest.split_first_chunk().ok_or(DecodeError::Truncated)?;
        self.rest = rest;
        Ok(*first)
    }

    /// Reads one byte; anything but 0 is true.
    pub fn bool(&mut self) -> Result<bool, DecodeError> {
        Ok(self.array()? != [0])
    }

    /// Reads four bytes.
    pub fn int(&mut self) -> Result<i32, DecodeError> {
        self.array().map(i32::from_be_bytes)
    }

    /// Reads eight bytes.
    pub fn long(&mut self) -> Result<i64, DecodeError> {
        self.array().map(i64::from_be_bytes)
    }

    /// Reads a buffer, which may be null.
    pub fn buffer(&mut self) -> Result<Option<&'a [u8]>, DecodeError> {
        let Some(length) = self.length()? else { return Ok(None) };
        let (first, rest) = self.rest.split_at_checked(length).ok_or(DecodeError::Truncated)?;
        self.rest = rest;
        Ok(Some(first))
    }

    /// Reads UTF-8 text. Null reads as empty, because some clients send an empty string as null.
    pub fn string(&mut self) -> Result<&'a str, DecodeError> {
        let bytes = self.buffer()?.unwrap_or_default();
        str::from_utf8(bytes).map_err(|_| DecodeError::Invalid("string"))
    }

    /// Reads a list; null reads as empty. The declared count reserves no memory.
    pub fn list<T>(
        &mut self,
        read_item: fn(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        let mut items = Vec::new();
        for _ in 0..self.length()?.unwrap_or(0) {
            items.push(read_item(self)?);
        }
        Ok(items)
    }

    fn length(&mut self) -> Result<Option<usize>, DecodeError> {
        match self.int()? {
            -1 => Ok(None),
            length => usize::try_from(length).map(Some).map_err(|_| DecodeError::Invalid("length")),
        }
    }
}

#[derive(Debug)]
pub struct Writer<'a> {
    out: &'a mut BytesMut,
}

impl<'a> Writer<'a> {
    pub fn new(out: &'a mut BytesMut) -> Self {
        Self { out }
    }

    pub fn frame(out: &mut BytesMut, write_body: impl FnOnce(&mut Writer<'_>)) {
        let start = out.len();
        out.put_i32(0);
        write_body(&mut Writer::new(out));
        let length = i32::try_from(out.len() - start - 4).unwrap_or(i32::MAX);
        out[start..start + 4].copy_from_slice(&length.to_be_bytes());
    }

    /// Writes bytes without a length.
    pub fn raw(&mut self, bytes: &[u8]) -> &mut Self {
        self.out.extend_from_slice(bytes);
        self
    }

    /// Writes one byte.
    pub fn bool(&mut self, value: bool) -> &mut Self {
        self.raw(&[u8::from(value)])
    }

    /// Writes four bytes.
    pub fn int(&mut self, value: i32) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    /// Writes eight bytes.
    pub fn long(&mut self, value: i64) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    /// Writes the length of a buffer or the count of a list.
    pub fn length(&mut self, length: usize) -> &mut Self {
        self.int(i32::try_from(length).unwrap_or(i32::MAX))
    }

    /// Writes a buffer, which may be null.
    pub fn buffer(&mut self, value: Option<&[u8]>) -> &mut Self {
        match value {
            Some(bytes) => self.length(bytes.len()).raw(bytes),
            None => self.int(-1),
        }
    }

    pub fn string(&mut self, value: &str) -> &mut Self {
        self.buffer(Some(value.as_bytes()))
    }

    pub fn strings(&mut self, values: &[&str]) -> &mut Self {
        self.length(values.len());
        for value in values {
            self.string(value);
        }
        self
    }
}
