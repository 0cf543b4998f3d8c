//! Bugs that a simulation plants in storage, to show that its checks find them. Without debug
//! assertions none can be planted, and the compiler removes their code.

/// A rule about full disks that a simulation can break.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpaceBug {
    /// Replicated batches may use all free space, and the reserve files.
    FollowersUseReserve,
    /// So may the records of coordinators, such as committed offsets.
    OffsetsUseReserve,
    /// A full directory rejects transaction markers like other records.
    MarkersNeedSpace,
    /// A start frees no space.
    StartNeedsSpace,
}

thread_local! {
    static PLANTED: std::cell::Cell<Option<SpaceBug>> = const { std::cell::Cell::new(None) };
}

impl SpaceBug {
    /// Plants the bug in the simulated nodes of this thread.
    pub fn plant(self) {
        PLANTED.set(Some(self));
    }

    #[inline]
    pub(crate) fn is_planted(self) -> bool {
        cfg!(debug_assertions) && PLANTED.get() == Some(self)
    }
}
