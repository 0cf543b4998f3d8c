//! Acknowledgements of acquired records.

use std::ops::Range;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;

use super::ranges::count;

/// The type of an acknowledgement, numbered as on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// There is no record at this offset.
    Gap = 0,
    Accept = 1,
    /// It should be delivered again.
    Release = 2,
    /// It cannot be processed and should not be delivered again.
    Reject = 3,
    /// The member needs more time (KIP-1222).
    Renew = 4,
}

impl AcknowledgeType {
    pub fn from_number(number: i8) -> Option<Self> {
        match number {
            0 => Some(Self::Gap),
            1 => Some(Self::Accept),
            2 => Some(Self::Release),
            3 => Some(Self::Reject),
            4 => Some(Self::Renew),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    pub span: Range<Offset>,
    pub kind: AcknowledgeType,
}

/// Decodes the acknowledgements of one partition: first offset, last offset, and either one type
/// for the whole range or one per offset. Renewals are allowed only if `may_renew` is set.
///
/// # Errors
/// INVALID_REQUEST if a range is empty or does not come after the previous one, if the number of
/// types is wrong, or if a type is unknown or not allowed.
pub fn acknowledgements<'a>(
    ranges: impl Iterator<Item = (Offset, Offset, &'a [i8])>,
    may_renew: bool,
) -> Result<Vec<Acknowledgement>, ErrorCode> {
    let mut found: Vec<Acknowledgement> = Vec::new();
    let mut end = Offset::ZERO;
    for (first, last, types) in ranges {
        if first < end || last < first || last.0 == i64::MAX {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        end = last.plus(1);
        let is_for_all = types.len() == 1;
        if !is_for_all && i64::try_from(types.len()) != Ok(count(&(first..end))) {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let mut at = first;
        for same in types.chunk_by(|one, next| one == next) {
            let kind = AcknowledgeType::from_number(same.first().copied().unwrap_or(-1))
                .filter(|kind| may_renew || *kind != AcknowledgeType::Renew)
                .ok_or(ErrorCode::INVALID_REQUEST)?;
            let next = if is_for_all { end } else { at.plus(same.len() as i64) };
            found.push(Acknowledgement { span: at..next, kind });
            at = next;
        }
    }
    Ok(found)
}
