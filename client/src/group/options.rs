//! Options of a group member. Names and defaults follow Kafka's consumer where it has them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The topics that a member subscribes to.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Subscription {
    /// Topics by name, including ones that do not exist yet.
    Topics(BTreeSet<Arc<str>>),
    /// Every topic, now or later, whose whole name matches an RE2 expression. The broker evaluates
    /// it, so it needs the consumer protocol.
    Pattern(Arc<str>),
}

impl Subscription {
    /// Subscribes to topics by name.
    pub fn topics<T: Into<Arc<str>>>(names: impl IntoIterator<Item = T>) -> Self {
        Self::Topics(names.into_iter().map(Into::into).collect())
    }

    /// Subscribes to every topic whose name matches an RE2 expression.
    pub fn pattern(expression: impl Into<Arc<str>>) -> Self {
        Self::Pattern(expression.into())
    }
}

/// The protocol that assigns partitions to members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum GroupProtocol {
    /// The consumer protocol if the broker supports it, otherwise the classic one.
    #[default]
    Auto,
    /// The consumer protocol (KIP-848): the coordinator assigns partitions.
    Consumer,
    /// The classic protocol: one of the members assigns partitions.
    Classic,
}

/// The assignor of a classic group, run by its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClassicAssignor {
    /// Kafka's `range`: a range of each topic per member. Members give up all partitions before
    /// each rebalance.
    Range,
    /// Kafka's `cooperative-sticky`: a balanced assignment with as few moves as possible.
    CooperativeSticky,
}

impl ClassicAssignor {
    /// Returns the name by which members agree on the assignor.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::CooperativeSticky => "cooperative-sticky",
        }
    }
}

/// Options of a group member.
#[derive(Clone, Debug)]
pub struct GroupOptions {
    /// The group id.
    pub group: String,
    /// The instance id of a static member, which gets its partitions back if it returns in time.
    pub instance_id: Option<String>,
    /// The group protocol.
    pub protocol: GroupProtocol,
    /// The coordinator's assignor, such as `uniform` or `range`; with `None` the coordinator
    /// chooses. Consumer protocol only.
    pub server_assignor: Option<String>,
    /// The assignors that this member supports, in order of preference. With
    /// [`ClassicAssignor::CooperativeSticky`] alone, it keeps reading during a rebalance. Classic
    /// protocol only.
    pub classic_assignors: Vec<ClassicAssignor>,
    /// The time without a heartbeat after which the coordinator removes the member. Classic
    /// protocol only; in the consumer protocol the broker sets it.
    pub session_timeout: Duration,
    /// The time between heartbeats. Classic protocol only.
    pub heartbeat_interval: Duration,
    /// The longest time between polls before the member leaves the group. Also the time limit for
    /// giving up revoked partitions.
    pub max_poll_interval: Duration,
    /// The interval of automatic commits; with `None` the caller commits.
    pub auto_commit: Option<Duration>,
}

impl GroupOptions {
    /// Creates the options of a dynamic member, with Kafka's defaults.
    pub fn new(group: impl Into<String>) -> Self {
        Self {
            group: group.into(),
            instance_id: None,
            protocol: GroupProtocol::default(),
            server_assignor: None,
            classic_assignors: vec![ClassicAssignor::Range, ClassicAssignor::CooperativeSticky],
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(3),
            max_poll_interval: Duration::from_secs(300),
            auto_commit: Some(Duration::from_secs(5)),
        }
    }
}
