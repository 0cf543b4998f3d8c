//! The rules that make recovery safe.
//!
//! [`SafeRecoveryRules`] uses them unchanged. The tests override one at a time to plant a bug that
//! they must find; the released code contains no such switch.

/// What recovery concludes from a log's marks.
pub trait RecoveryRules {
    /// Whether damage stays in the log, instead of ending it.
    const KEEPS_DAMAGE: bool = true;
    /// Whether the marks confirm headers and the end of damage, besides the end of the log.
    const CHECKS_BATCHES_AGAINST_MARKS: bool = true;
    /// Whether the producer state is in doubt if it was derived around damage.
    const DOUBTS_PRODUCERS: bool = true;
    /// Whether anything above the durable mark may be torn after a restart of the machine.
    const EXPECTS_TORN_WRITES: bool = true;
    /// Whether a tail mark of another kernel counts only as far as it is proven.
    const PROVES_FOREIGN_TAILS: bool = true;
}

/// The rules, unchanged.
#[derive(Clone, Copy, Debug)]
pub enum SafeRecoveryRules {}

impl RecoveryRules for SafeRecoveryRules {}
