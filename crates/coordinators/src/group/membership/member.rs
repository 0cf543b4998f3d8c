//! The reconciliation state of a member.

/// The size of a string's length prefix in a member's records.
pub const LENGTH_BYTES: usize = 5;

/// The progress of a member towards its target partitions or tasks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MemberState {
    /// It has its assignment for its epoch.
    #[default]
    Stable,
    /// It still has to revoke a part of its assignment.
    Unrevoked,
    /// It waits for what other members still have to revoke.
    Unreleased,
    /// A state written by a later release.
    Unknown(i8),
}

impl MemberState {
    /// Decodes the state in the records of a protocol that numbers its states from `first`.
    pub(crate) const fn of_code(code: i8, first: i8) -> Self {
        match code.wrapping_sub(first) {
            0 => Self::Stable,
            1 => Self::Unrevoked,
            2 => Self::Unreleased,
            _ => Self::Unknown(code),
        }
    }

    /// The inverse of [`of_code`](Self::of_code).
    pub(crate) const fn code(self, first: i8) -> i8 {
        match self {
            Self::Stable => first,
            Self::Unrevoked => first + 1,
            Self::Unreleased => first + 2,
            Self::Unknown(code) => code,
        }
    }
}
