//! The variants of the protocol.

/// The correct rules, and designs that break one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TierDesign {
    /// The rules of `cluster::tier`.
    Correct,
    /// A commit replaces the manifest whatever its version is.
    UnconditionalCommit,
    /// A leader deletes local records once they are uploaded, before the commit.
    LocalDeletionBeforeCommit,
    /// A leader uploads records above the last stable offset.
    UnstableUpload,
    /// An expired object is deleted before the commit that removes its entry.
    ObjectDeletedBeforeEntry,
    /// A sweep also deletes the unlisted objects of the current generation.
    OwnGenerationSwept,
    /// An uncleanly elected leader accepts records without looking at the bucket.
    BucketIgnored,
    /// An uncleanly elected leader reads the manifest, but claims it only after its first append.
    ReadWithoutClaim,
    /// The local cleaner compacts the log of a tiered topic.
    TombstoneDroppedLocally,
}
