//! The file systems whose behaviour is known, by the type that `statfs` reports.

pub(super) const EXT4: u32 = 0xef53;
pub(super) const XFS: u32 = 0x5846_5342;
pub(super) const BTRFS: u32 = 0x9123_683e;
pub(super) const TMPFS: u32 = 0x0102_1994;
pub(super) const OVERLAY: u32 = 0x794c_7630;
