//! A cursor over the bytes of a key or a value.

use crate::decode_failure::DecodeFailure;

const CUT_OFF: &str = "it is truncated";

/// The unread bytes.
#[derive(Clone, Copy, Debug)]
pub struct Input<'a>(pub &'a [u8]);

impl<'a> Input<'a> {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes `length` bytes. The length may come from untrusted input.
    pub fn take(&mut self, length: u64) -> Result<&'a [u8], DecodeFailure> {
        let length = usize::try_from(length).ok();
        let (taken, rest) = length.and_then(|at| self.0.split_at_checked(at)).ok_or(CUT_OFF)?;
        self.0 = rest;
        Ok(taken)
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeFailure> {
        let (taken, rest) = self.0.split_first_chunk::<N>().ok_or(CUT_OFF)?;
        self.0 = rest;
        Ok(*taken)
    }

    pub fn varint(&mut self) -> Result<u64, DecodeFailure> {
        let mut value = 0_u64;
        for shift in (0..64).step_by(7) {
            let [byte] = self.array()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err("a number has more than ten bytes".into())
    }

    pub fn zigzag(&mut self) -> Result<i64, DecodeFailure> {
        self.varint().map(unzigzag)
    }
}

pub fn unzigzag(value: u64) -> i64 {
    (value >> 1).cast_signed() ^ -((value & 1).cast_signed())
}
