//! The items that applications rely on, and the values that they may have.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use milena_client::admin::{Acl, AclOperation, AclPatternType, AclPermission, AclResourceType};

/// How the names of the applications' topics begin. Each has one partition.
pub(super) const SELECTED: &str = "app-";
/// The topic whose oldest records are deleted.
pub(super) const PAYMENTS: &str = "app-payments";
/// The topic that is switched on its own.
pub(super) const CLICKS: &str = "app-clicks";
/// The topic whose records are deleted before they are copied. The model leaves it out.
pub(super) const REPARTITION: &str = "app-repartition";
/// The prefix of the topics of queues, which are not in the model.
pub(super) const QUEUES: &str = "app-queue-";
pub(super) const SCHEMAS: &str = "_schemas";
/// The name of a topic, a group and a user that belong to one cluster. No link selects them.
pub(super) const OWN: [&str; 2] = ["own-a", "own-b"];
pub(super) const GROUPS: [&str; 2] = ["billing", "search"];
pub(super) const QUOTA_USERS: [&str; 2] = ["dora", "erin"];
pub(super) const RETENTION: &str = "retention.ms";
/// Topic settings, each with its name at a broker and its default in both clusters.
pub(super) const SETTINGS: [(&str, &str, [i64; 2]); 4] = [
    ("message.timestamp.after.max.ms", "log.message.timestamp.after.max.ms", [i64::MAX, 3_600_000]),
    ("max.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms", [86_400_000, i64::MAX]),
    ("max.message.bytes", "message.max.bytes", [2_000_000, 1_000_000]),
    (RETENTION, "log.retention.ms", [1_209_600_000, 604_800_000]),
];
/// The value of an item that only exists or not.
pub(super) const PRESENT: i64 = 1;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Item {
    Topic(String),
    /// The number in the committed record at an offset of a topic.
    Record(String, i64),
    /// A group's offset in a topic.
    Offset(&'static str, String),
    Acl(Acl),
    /// A user's produce quota.
    Quota(&'static str),
    /// The effective value of a topic's setting.
    Setting(String, &'static str),
    /// The number in the schema with this id.
    Schema(u32),
}

/// Begins with the name of the invariant.
impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(topic) => write!(f, "coverage: topic {topic}"),
            Self::Record(topic, offset) => write!(f, "records: offset {offset} of {topic}"),
            Self::Offset(group, topic) => write!(f, "offsets: {group} in {topic}"),
            Self::Acl(acl) => write!(f, "permissions: {acl}"),
            Self::Quota(user) => write!(f, "permissions: the quota of {user}"),
            Self::Setting(topic, key) => write!(f, "settings: {key} of {topic}"),
            Self::Schema(id) => write!(f, "schemas: id {id}"),
        }
    }
}

pub(super) type Items = BTreeMap<Item, i64>;

#[derive(Default)]
pub(super) struct Model {
    /// What the home cluster has acknowledged.
    pub(super) items: Items,
    /// The other values that the standby may still have, which a failover can bring back.
    pub(super) stale: BTreeSet<(Item, Option<i64>)>,
    /// The offsets that were reset at the standby. It keeps them until they are deleted there.
    pub(super) own_offsets: Items,
    /// Every schema that either cluster has acknowledged, lost or not.
    pub(super) schemas: BTreeMap<u32, i64>,
    /// The offset below which each cluster may have deleted records of [`PAYMENTS`].
    pub(super) trimmed: [i64; 2],
    pub(super) keeps_history: bool,
}

impl Model {
    pub(super) fn set(&mut self, item: Item, value: Option<i64>) {
        let before = match value {
            Some(value) => self.items.insert(item.clone(), value),
            None => self.items.remove(&item),
        };
        self.stale.insert((item, before));
    }

    /// What the standby has once the link has caught up.
    pub(super) fn standby_items(&self) -> Items {
        self.items.clone().into_iter().chain(self.own_offsets.clone()).collect()
    }

    /// The standby becomes the home cluster. Not even a failover changes its own offsets.
    pub(super) fn adopt_own_offsets(&mut self) {
        self.stale.retain(|(item, _)| !self.own_offsets.contains_key(item));
        self.items.append(&mut self.own_offsets);
    }

    /// The items that have other values in `found`, with those values.
    pub(super) fn differences(&self, found: &Items) -> BTreeSet<(Item, Option<i64>)> {
        differences(&self.items, found)
    }

    /// The offsets of a topic's committed records, in order.
    pub(super) fn offsets(&self, topic: &str) -> Vec<i64> {
        let offset = |item: &Item| match item {
            Item::Record(name, offset) if name == topic => Some(*offset),
            _ => None,
        };
        self.items.keys().filter_map(offset).collect()
    }

    /// The topics that were created since the clusters were last equal.
    pub(super) fn new_topics(&self) -> Vec<String> {
        let name = |(item, _): &(Item, Option<i64>)| match item {
            Item::Topic(name) if self.items.contains_key(item) => Some(name.clone()),
            _ => None,
        };
        self.stale.iter().filter_map(name).collect()
    }

    /// The first offset of a topic that both clusters must keep.
    pub(super) fn start(&self, topic: &str) -> i64 {
        if topic == PAYMENTS { self.trimmed[0].max(self.trimmed[1]) } else { 0 }
    }

    /// The settings that must be equal in both clusters, each with its defaults.
    pub(super) fn settings(&self) -> Vec<(&'static str, [i64; 2])> {
        let shared = SETTINGS.into_iter().filter(|it| it.0 != RETENTION || !self.keeps_history);
        shared.map(|(key, _, defaults)| (key, defaults)).collect()
    }
}

/// The items whose values in `found` are not the expected ones, with those values.
pub(super) fn differences(expected: &Items, found: &Items) -> BTreeSet<(Item, Option<i64>)> {
    let all = expected.keys().chain(found.keys());
    let different = all.filter(|item| expected.get(item) != found.get(item));
    different.map(|item| (item.clone(), found.get(item).copied())).collect()
}

pub(super) fn may_read(user: &str, topic: &str) -> Acl {
    Acl::allow(format!("User:{user}"), AclOperation::Read, AclResourceType::Topic, topic)
}

/// The permissions on all selected topics, which denials narrow. They never change, so their users
/// are always the link's.
pub(super) fn wide_acls() -> [Acl; 4] {
    let denial = Acl { permission: AclPermission::Deny, ..may_read("erin", "app-secret") };
    let all = |user| Acl { pattern: AclPatternType::Prefixed, ..may_read(user, SELECTED) };
    // A fence with an ACL needs each topic to have one.
    [all("dora"), all("erin"), may_read("dora", SCHEMAS), denial]
}

pub(super) fn changing_acls() -> [Acl; 5] {
    [
        may_read("alice", PAYMENTS),
        may_read("bruno", CLICKS),
        Acl { pattern: AclPatternType::Prefixed, ..may_read("carol", SELECTED) },
        Acl { permission: AclPermission::Deny, ..may_read("dora", "app-future") },
        Acl { resource_type: AclResourceType::Group, ..may_read("erin", GROUPS[0]) },
    ]
}

/// The settings of a cluster's nodes, as `name=value`.
pub(in crate::mirror) fn broker_settings(cluster: usize) -> Vec<String> {
    let defaults = SETTINGS.map(|(_, key, defaults)| format!("{key}={}", defaults[cluster]));
    let authorization = [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
    ];
    defaults.into_iter().chain(authorization.map(str::to_owned)).collect()
}
