//! One cluster: a real metadata image and ACL index, its quotas and its groups.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use milena_cluster::authorization::{self, AclIndex, AclRequest, AclSubject, StandardAuthorizer};
use milena_cluster::configs::StaticValues;
use milena_cluster::controller::Controller;
use milena_cluster::controller::mirror::CommandContext;
use milena_cluster::metadata::image::{
    ConfigResource, MILENA_VERSION, MetadataImage, OWN_FORMATS_LEVEL,
};
use milena_cluster::mirror::commands::MirrorCommand;
use milena_cluster::mirror::ledger::{self, MirroredTopic};
use milena_cluster::mirror::selection::SourceSetting;
use milena_cluster::mirror::sync::{Acl, GroupTopics, QuotaKey, Quotas, ResourcePattern};
use milena_protocol::acl::{AclOperation, AclPatternType, AclPermission, AclResourceType};
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, Timestamp, Uuid};
use milena_protocol::metadata_record::{
    AccessControlEntryRecord, FeatureLevelRecord, MetadataRecord, TopicRecord,
};

/// Parses `+USER:NAME` and `-USER:NAME`, for reading. A name is a topic, unless it starts with `g/`
/// or `x/`. A final `~` makes it a prefix.
pub fn acl(text: &str) -> Acl {
    let (user, name) = text[1..].split_once(':').unwrap();
    Acl {
        resources: resource(name),
        principal: format!("User:{user}"),
        host: "*".into(),
        operation: AclOperation::Read,
        permission: if text.starts_with('-') { AclPermission::Deny } else { AclPermission::Allow },
    }
}

pub fn resource(text: &str) -> ResourcePattern {
    let (kind, name) = match text.split_once('/') {
        Some(("g", name)) => (AclResourceType::Group, name),
        Some((_, name)) => (AclResourceType::TransactionalId, name),
        None => (AclResourceType::Topic, text),
    };
    let pattern_type =
        if name.ends_with('~') { AclPatternType::Prefixed } else { AclPatternType::Literal };
    ResourcePattern { kind, name: name.trim_end_matches('~').into(), pattern_type }
}

/// Parses `user=NAME`, `client-id=NAME`, or a default such as `user`.
pub fn quota(text: &'static str) -> QuotaKey {
    let (kind, name) = text.split_once('=').map_or((text, None), |it| (it.0, Some(it.1.into())));
    QuotaKey { entity: vec![(kind, name)], name: "producer_byte_rate".into() }
}

/// ACLs, with the index that brokers authorize by.
#[derive(Clone, Default)]
pub struct Acls {
    pub all: BTreeSet<Acl>,
    ids: BTreeMap<Acl, Uuid>,
    index: AclIndex,
    count: u128,
}

impl Acls {
    pub fn of<'a>(acls: impl IntoIterator<Item = &'a Acl>) -> Self {
        let mut this = Self::default();
        acls.into_iter().for_each(|acl| this.set(acl, true));
        this
    }

    pub fn set(&mut self, acl: &Acl, exists: bool) {
        if !exists && let Some(id) = self.ids.remove(acl) {
            self.index.remove(id);
            self.all.remove(acl);
        } else if exists && self.all.insert(acl.clone()) {
            self.count += 1;
            let id = Uuid::from_u128(self.count);
            self.ids.insert(acl.clone(), id);
            self.index.insert(authorization::Acl::from(&AccessControlEntryRecord {
                id,
                resource_type: acl.resources.kind.code(),
                resource_name: acl.resources.name.as_str().into(),
                pattern_type: acl.resources.pattern_type.code(),
                principal: acl.principal.as_str().into(),
                host: acl.host.as_str().into(),
                operation: acl.operation.code(),
                permission_type: acl.permission.code(),
            }));
        }
    }

    /// Whether an ACL allows or denies a user to read; `None` if none applies.
    pub fn decide(&self, user: &str, resource: &ResourcePattern) -> Option<bool> {
        let subject = AclSubject {
            kind: "User",
            name: user,
            claimed_groups: &[],
            address: Ipv4Addr::LOCALHOST.into(),
        };
        let (resource_type, resource_name) = (resource.kind, resource.name.as_str());
        let request =
            AclRequest { subject, operation: AclOperation::Read, resource_type, resource_name };
        let decision = StandardAuthorizer::default().decide(&self.index, &request);
        let has_acl = matches!(decision.reason, authorization::AuthorizationReason::MatchingAcl(_));
        has_acl.then_some(decision.is_allowed)
    }

    pub fn allows(&self, user: &str, resource: &ResourcePattern) -> bool {
        self.decide(user, resource) == Some(true)
    }
}

#[derive(Default)]
pub struct Cluster {
    pub id: &'static str,
    pub clock_ahead_ms: i64,
    pub image: MetadataImage,
    pub acls: Acls,
    /// The ACLs that no link has created, or that the applications have taken over.
    pub operators_acls: Acls,
    pub quotas: Quotas,
    /// The ledger's keys for what the operator has created, and the other cluster has never had.
    pub private: BTreeSet<String>,
    /// What the operator has removed of a link's copies.
    pub revoked: BTreeSet<Acl>,
    pub groups: GroupTopics,
}

impl Cluster {
    pub fn replay(&mut self, record: &MetadataRecord) {
        self.image.replay(Offset(self.image.offset().0 + 1), LeaderEpoch(1), record).unwrap();
    }

    /// The rank that the controller gives a link for a command. Nothing changes.
    pub fn decide_rank(&self, link: &str, command: &MirrorCommand, now: i64) -> i64 {
        let mut controller =
            Controller::new(NodeId(1), StaticValues::default(), self.image.clone());
        let commit = |controller: &mut Controller, records: &[MetadataRecord]| {
            controller
                .replay(controller.image().offset().plus(1), LeaderEpoch(1), records)
                .unwrap();
        };
        let level =
            FeatureLevelRecord { name: MILENA_VERSION.into(), feature_level: OWN_FORMATS_LEVEL };
        commit(&mut controller, &[level.into()]);
        let now = Timestamp(now + self.clock_ahead_ms);
        let decision = controller
            .command_mirror(command, CommandContext { cluster_id: self.id, now, random: 1 });
        decision.response.unwrap();
        if !decision.records.is_empty() {
            commit(&mut controller, &decision.records);
        }
        ledger::link(controller.image(), link).unwrap().access_rank
    }

    pub fn topics(&self) -> Vec<String> {
        self.image.topics().map(|it| it.name().to_string()).collect()
    }

    pub fn create_topic(&mut self, name: &str) {
        if self.image.topic(name).is_none() {
            let topic_id = Uuid::from_u128(1000 + self.image.topic_count() as u128);
            self.replay(&MetadataRecord::Topic(TopicRecord { name: name.into(), topic_id }));
        }
    }

    pub fn entry(&self, topic: &str) -> Option<MirroredTopic> {
        ledger::topic(&self.image, self.image.topic(topic)?.id())
    }

    /// The topics that are or were mirrors.
    pub fn entries(&self) -> BTreeMap<String, MirroredTopic> {
        let name = |id| self.image.topic_by_id(id).unwrap().name().to_string();
        ledger::topics(&self.image).map(|(id, entry)| (name(id), entry)).collect()
    }

    pub fn set_entry(&mut self, topic: &str, entry: &MirroredTopic) {
        self.replay(&ledger::topic_record(self.image.topic(topic).unwrap().id(), Some(entry)));
    }

    pub fn setting(&self, topic: &str, key: &str) -> Option<&str> {
        self.image.config_entry(ConfigResource::TOPIC, topic, key)
    }

    pub fn configure(&mut self, topic: &str, key: &str, value: Option<&str>) {
        self.replay(&ConfigResource::topic(topic.into()).record(key.into(), value.map(Into::into)));
    }

    /// A topic's overrides, as a link reads them.
    pub fn settings(&self, topic: &str) -> Vec<SourceSetting> {
        let overrides = self.image.config(&ConfigResource::topic(topic.into()));
        let entries = overrides.into_iter().flat_map(|it| it.iter());
        entries
            .map(|(key, value)| SourceSetting {
                key: key.to_string(),
                value: value.to_string(),
                is_override: true,
            })
            .collect()
    }

    /// The operator creates or removes an ACL.
    pub fn set_acl(&mut self, acl: &Acl, exists: bool) {
        let is_noted = self.notes().contains(&acl.key());
        if exists && !is_noted && !self.acls.all.contains(acl) {
            self.private.insert(acl.key());
        }
        match exists {
            true => self.revoked.remove(acl),
            false => is_noted && self.revoked.insert(acl.clone()),
        };
        self.private.retain(|key| exists || *key != acl.key());
        self.acls.set(acl, exists);
        self.operators_acls.set(acl, exists);
    }

    /// The operator sets or removes a quota.
    pub fn set_quota(&mut self, quota: &QuotaKey, value: Option<f64>) {
        self.private.remove(&quota.key());
        if value.is_some() && !self.notes().contains(&quota.key()) {
            self.private.insert(quota.key());
        }
        self.quotas.remove(quota);
        self.quotas.extend(value.map(|it| (quota.clone(), it)));
    }

    pub fn notes(&self) -> BTreeSet<String> {
        let links = ledger::links(&self.image).into_keys();
        links.flat_map(|link| ledger::copied_entries(&self.image, &link)).collect()
    }
}
