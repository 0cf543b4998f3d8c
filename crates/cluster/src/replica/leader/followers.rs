//! A leader's followers, with all that a fetch or an append needs to know about them.

use std::ops::{Deref, DerefMut};

use milena_protocol::ids::{BrokerEpoch, NodeId};

use crate::replica::progress::FollowerProgress;

/// A follower's progress. The other fields are derived from the leader's membership.
#[derive(Clone, Debug)]
pub(super) struct Follower {
    pub(super) id: NodeId,
    /// Whether it is in the committed ISR.
    pub(super) is_in_sync: bool,
    /// Whether it is in the maximal ISR.
    pub(super) is_counted: bool,
    /// The epoch of its broker's registration.
    pub(super) registered: Option<BrokerEpoch>,
    pub(super) progress: FollowerProgress,
}

/// Followers in the order of their ids. Those of the usual replication factors are inline, which
/// saves each visit a cache miss.
#[derive(Clone, Debug)]
#[repr(u8)]
pub(super) enum FollowerList {
    One([Follower; 1]),
    Two([Follower; 2]),
    Other(Vec<Follower>),
}

impl FollowerList {
    /// Lists the replicas except for the leader.
    pub(super) fn new(
        replicas: &[NodeId],
        leader: NodeId,
        progress_of: &dyn Fn(NodeId) -> FollowerProgress,
    ) -> Self {
        let mut all: Vec<Follower> = Vec::new();
        for &id in replicas.iter().filter(|id| **id != leader) {
            if let Err(at) = all.binary_search_by_key(&id, |it| it.id) {
                let (is_in_sync, is_counted, registered) = Default::default();
                let progress = progress_of(id);
                all.insert(at, Follower { id, is_in_sync, is_counted, registered, progress });
            }
        }
        match &all[..] {
            [only] => Self::One([only.clone()]),
            [first, second] => Self::Two([first.clone(), second.clone()]),
            _ => Self::Other(all),
        }
    }

    #[inline]
    pub(super) fn find(&self, id: NodeId) -> Option<&Follower> {
        self.iter().find(|it| it.id == id)
    }
}

impl Deref for FollowerList {
    type Target = [Follower];

    #[inline]
    fn deref(&self) -> &[Follower] {
        match self {
            Self::One(all) => all,
            Self::Two(all) => all,
            Self::Other(all) => all,
        }
    }
}

impl DerefMut for FollowerList {
    #[inline]
    fn deref_mut(&mut self) -> &mut [Follower] {
        match self {
            Self::One(all) => all,
            Self::Two(all) => all,
            Self::Other(all) => all,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replicas are proposed for the ISR in this order.
    #[test]
    fn any_number_of_followers_is_ordered_by_id() {
        for count in 0..5 {
            let replicas: Vec<_> = (0..=count).rev().map(NodeId).collect();
            let list = FollowerList::new(&replicas, NodeId(0), &|_| FollowerProgress::default());
            assert!(list.iter().map(|it| it.id.0).eq(1..=count), "{list:?}");
        }
    }
}
