//! Bugs that a simulation plants in mirroring, to show that its checks find them. Without the
//! feature `simulation` none can be planted, and the compiler removes their code.

/// A rule of mirroring that a simulation can break.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorBug {
    /// A mirror's leader epoch is not kept above the source's.
    EpochNotRaised,
    /// A mirror's leader begins its own epoch in the log.
    BeginsEpoch,
    /// Group offsets are committed without waiting for the data.
    NoBarrier,
    /// A failover leaves the source's transactions open.
    NoAbort,
    /// Local producers get the ids of mirrored ones, and meet their state.
    IdsFromZero,
    /// A leader keeps copying after the promotion.
    AppendsAfterPromotion,
    /// A recreated topic passes for the source.
    TopicIdIgnored,
}

#[cfg(feature = "simulation")]
thread_local! {
    static PLANTED: std::cell::Cell<Option<MirrorBug>> = const { std::cell::Cell::new(None) };
}

impl MirrorBug {
    /// Plants the bug in the simulated nodes of this thread.
    #[cfg(feature = "simulation")]
    pub fn plant(self) {
        PLANTED.set(Some(self));
    }

    pub fn is_planted(self) -> bool {
        #[cfg(feature = "simulation")]
        if PLANTED.get() == Some(self) {
            return true;
        }
        false
    }
}
