use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use milena_protocol::acl::{AclOperation, AclPatternType, AclResourceType};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex, Uuid};
use milena_protocol::metadata_record::FeatureLevelRecord;
use milena_seeds::{Rng, quick_or_long};
use serde_json::{Value, json};

use super::*;
use crate::authorization::{Acl, AclFilter, AclSubject, PatternFilter, UserGroup};
use crate::configs::protection::InternalContent;
use crate::configs::{ConfigResolver, StaticValues};
use crate::controller::acls::AclCreation;
use crate::controller::alter_configs::{ConfigAlteration, ConfigOperation};
use crate::controller::fixture::broker_record;
use crate::controller::reassign::PartitionReassignment;
use crate::controller::topics::{MorePartitions, NewTopic};
use crate::controller::{Controller, ControllerDecision, ControllerError};
use crate::metadata::image::{ConfigResource, MILENA_VERSION, NEWEST_LEVEL};
use crate::metadata::snapshot::image_records;
use crate::metadata::topic_names::CLUSTER_TOPICS;
use crate::tier::SavedMetadata;

/// Three brokers, and the source of ids.
struct Company(Controller, u128);

type Outcome = Result<(), ControllerError>;

fn namespace(name: &str, mut fields: Value) -> Namespace {
    fields["name"] = json!(name);
    let given: Namespace = serde_json::from_value(fields).unwrap();
    let prefixes = Some(given.prefixes.clone()).filter(|it| !it.is_empty());
    Namespace { prefixes: prefixes.unwrap_or(Namespace::new(name).prefixes), ..given }
}

fn upgraded() -> Controller {
    let (mut controller, name) = (Controller::bootstrapped(), MILENA_VERSION.into());
    controller.replay_next(&[FeatureLevelRecord { name, feature_level: NEWEST_LEVEL }.into()]);
    controller
}

#[track_caller]
fn assert_violates(outcome: Outcome, text: &str) {
    let error = outcome.expect_err(text);
    assert_eq!(error.code, ErrorCode::POLICY_VIOLATION, "{error:?}");
    assert!(format!("{error:?}").contains(text), "{error:?}");
}

impl Company {
    fn with_pay(fields: Value) -> Self {
        let mut company = Self(upgraded(), 1 << 64);
        (1..=3).for_each(|id| company.0.replay_next(&[broker_record(id, id.into(), false)]));
        company.put("pay", fields).unwrap();
        company
    }

    fn commit<A>(&mut self, decide: impl FnOnce(&Controller, Uuid) -> ControllerDecision<A>) -> A {
        self.1 += 1 << 32;
        let ControllerDecision { records, response } = decide(&self.0, Uuid::from_u128(self.1));
        self.0.replay_next(&records);
        response
    }

    fn change(&mut self, changes: Vec<TeamChange>) -> Outcome {
        self.commit(|it, id| it.alter_teams(TeamChanges { changes, validate_only: false }, id))
    }

    fn put(&mut self, name: &str, fields: Value) -> Outcome {
        self.change(vec![TeamChange::PutNamespace(
            namespace(name, fields).into(),
            Precondition::Any,
        )])
    }

    fn create(&mut self, name: &str, counts: (i32, i16), settings: &[(&str, &str)]) -> Outcome {
        let configs =
            settings.iter().map(|(key, it)| ((*key).into(), Some((*it).into()))).collect();
        let topic = |id| NewTopic { configs, ..NewTopic::new(name.into(), id, counts.0, counts.1) };
        self.commit(|it, id| it.create_topics(&[topic(id)], false)).remove(0).map(drop)
    }

    fn grow(&mut self, name: &str, count: i32) -> Outcome {
        let more = MorePartitions { name: name.into(), count, assignments: None };
        self.commit(|it, _| it.create_partitions(&[more], false)).remove(0)
    }

    fn set(&mut self, topic: &str, key: &str, value: Option<&str>) -> Outcome {
        let operation = value.map_or(ConfigOperation::Delete, |_| ConfigOperation::Set);
        let changes = vec![(key.into(), Some(operation), value.map(Into::into))];
        let alteration =
            ConfigAlteration { resource: ConfigResource::topic(topic.into()), changes };
        self.commit(|it, _| it.incremental_alter_configs(&[alteration], false)).remove(0)
    }

    fn setting(&self, topic: &str, key: &str) -> Option<String> {
        Some(self.0.image().config(&ConfigResource::topic(topic.into()))?.get(key)?.to_string())
    }

    fn ownership(&self, name: &str, claimed: &[&str]) -> Ownership {
        let (claimed_groups, address) =
            (&UserGroup::sorted(claimed.to_vec()), Ipv4Addr::LOCALHOST.into());
        Ownership::of(self.0.image(), &AclSubject { kind: "User", name, claimed_groups, address })
    }

    fn acls(&self) -> Vec<Acl> {
        self.0.image().acls().select_counting(&ANY_ACL, &mut 0).into_iter().cloned().collect()
    }
}

const ANY_ACL: AclFilter = AclFilter {
    resource_type: None,
    resource_name: None,
    pattern: PatternFilter::Any,
    principal: None,
    host: None,
    operation: None,
    permission: None,
};

#[test]
fn prefixes_neither_overlap_nor_cover_longer_words() {
    let mut company = Company::with_pay(json!({}));
    for prefix in ["pay.", "pay.eu.", "pay_", "dlq.", "payroll", "pay*", "__", "milena-"] {
        let error = company.put("other", json!({"prefixes": [prefix]})).expect_err(prefix);
        assert_eq!(error.code, ErrorCode::INVALID_REQUEST, "{prefix}");
    }
    company.put("payroll", json!({})).unwrap();
    let all = company.0.image().namespaces();
    let of = |topic| all.of_topic(topic).map(|it| it.name.as_str());
    let found = ["pay.a", "dlq.pay.a", "payroll.a", "pay", "pay_a"].map(of);
    assert_eq!(found, [Some("pay"), Some("pay"), Some("payroll"), None, None]);
}

#[test]
fn a_command_with_an_invalid_change_makes_none() {
    let mut company = Company::with_pay(json!({}));
    let changes = ["pay", "none"].map(|name| TeamChange::DeleteNamespace(name.to_owned()));
    assert_eq!(company.change(changes.into()).unwrap_err().code, ErrorCode::RESOURCE_NOT_FOUND);
    assert!(company.0.image().namespaces().get("pay").is_some());
}

#[test]
fn a_new_topic_gets_what_it_omits_and_is_rejected_for_what_it_states() {
    let rules = json!({"partitions": {"min": 2, "max": 12}, "replication_factor": {"min": 3},
        "config": {"retention.ms": {"max": 3_600_000}, "min.insync.replicas": "2"}});
    let mut company = Company::with_pay(json!({"rules": rules, "topic_pattern": "[a-z.]+"}));
    assert_violates(company.create("pay.a", (900, 3), &[]), "from 2 to 12, not 900");
    assert_violates(company.create("pay.a", (2, 1), &[]), "replication factor must be at least 3");
    assert_violates(company.create("pay.a", (2, 3), &[("retention.ms", "-1")]), "retention.ms");
    assert_violates(company.create("pay.A", (2, 3), &[]), "must match");
    company.create("pay.a", (-1, -1), &[]).unwrap();
    assert_eq!(company.setting("pay.a", "retention.ms").as_deref(), Some("3600000"));
    assert_eq!(company.setting("pay.a", "min.insync.replicas").as_deref(), Some("2"));
    company.create("shop.A", (900, 1), &[("retention.ms", "-1")]).unwrap();
}

#[test]
fn each_change_of_a_topic_is_held_to_the_rules() {
    let rules = json!({"partitions": {"max": 4}, "replication_factor": {"min": 3},
        "config": {"retention.ms": {"max": 3_600_000}}});
    let mut company = Company::with_pay(json!({"rules": rules}));
    company.create("pay.a", (1, 3), &[]).unwrap();
    assert_violates(company.grow("pay.a", 5), "at most 4");
    assert_violates(company.set("pay.a", "retention.ms", Some("3600001")), "retention.ms");
    assert_violates(company.set("pay.a", "retention.ms", None), "retention.ms");
    let (topic, replicas) = ("pay.a".into(), Some(vec![NodeId(1)]));
    let fewer = PartitionReassignment { topic, partition: PartitionIndex(0), replicas };
    assert_violates(company.commit(|it, _| it.reassign(&[fewer], true)).remove(0), "at least 3");
    let none = [(ConfigResource::topic("pay.a".into()), Vec::new())];
    company.commit(|it, _| it.replace_configs(&none, false)).remove(0).unwrap();
    assert_eq!(company.setting("pay.a", "retention.ms").as_deref(), Some("3600000"));
}

#[test]
fn new_rules_leave_existing_topics_as_they_are_and_usable() {
    let mut company = Company::with_pay(json!({}));
    company.create("pay.a", (8, 1), &[("retention.ms", "-1")]).unwrap();
    let rules = json!({"config": {"retention.ms": {"max": 3_600_000}}});
    company.put("pay", json!({"rules": rules, "limits": {"partitions": 2}})).unwrap();
    company.set("pay.a", "max.message.bytes", Some("2000000")).unwrap();
    assert_eq!(company.setting("pay.a", "retention.ms").as_deref(), Some("-1"));
    assert_violates(company.grow("pay.a", 9), "limit of 2 partitions");
}

#[test]
fn the_partition_limit_counts_the_topics_of_one_request() {
    let mut company = Company::with_pay(json!({"limits": {"partitions": 5}}));
    let topic =
        |(name, id): (&str, u128)| NewTopic::new(name.into(), Uuid::from_u128(id << 70), 2, 1);
    let topics = [("pay.a", 1), ("dlq.pay.a", 2), ("pay.b", 3), ("shop.a", 4)].map(topic);
    let results = company.commit(|it, _| it.create_topics(&topics, false));
    assert_eq!(Vec::from_iter(results.iter().map(Result::is_ok)), [true, true, false, true]);
    company.grow("pay.a", 3).unwrap();
    assert_violates(company.grow("pay.a", 4), "of which 5 are in use");
}

#[test]
fn the_namespace_for_other_topics_rules_neither_internal_topics_nor_those_of_teams() {
    let mut company = Company::with_pay(json!({}));
    company.put("other", json!({"prefixes": ["*"], "rules": {"partitions": {"max": 1}}})).unwrap();
    assert_violates(company.create("any", (2, 1), &[]), "namespace other");
    company.create("pay.a", (2, 1), &[]).unwrap();
    for topic in CLUSTER_TOPICS {
        assert!(InternalContent::of(topic).is_some(), "{topic}");
        assert_eq!(company.0.image().namespaces().of_topic(topic), None);
    }
}

#[test]
fn a_namespace_is_full_from_its_limit_until_a_complete_measurement_is_below_95_percent() {
    let (limits, mut fill) = (Limits { disk: Some(100), ..Limits::default() }, Fill::default());
    for (disk, is_complete, level) in [
        (80, true, FillLevel::High),
        (100, false, FillLevel::Full),
        (95, true, FillLevel::Full),
        (0, false, FillLevel::Full),
        (94, true, FillLevel::High),
        (74, true, FillLevel::Normal),
    ] {
        fill = fill.next(limits, StoredBytes { disk, bucket: u64::MAX, is_complete });
        assert_eq!(fill, Fill { disk: level, bucket: FillLevel::Normal }, "{disk}");
    }
}

#[test]
fn the_reserve_of_a_full_namespace_is_a_tenth_of_its_limit_and_at_least_a_mebibyte() {
    let exceeded = Fill { disk: FillLevel::Exceeded, ..Fill::default() };
    for (limit, end) in [(100, 100 + (1 << 20)), (1_000_000_000, 1_100_000_000)] {
        let limits = Limits { disk: Some(limit), ..Limits::default() };
        let stored = |disk| StoredBytes { disk, bucket: 0, is_complete: true };
        assert_eq!(Fill::default().next(limits, stored(end)), exceeded);
        assert_eq!(exceeded.next(limits, stored(end - 1)).disk, FillLevel::Full);
    }
    assert!(exceeded.is_full());
}

#[test]
fn a_full_namespace_opens_without_its_limit_and_ignores_a_late_measurement() {
    let mut company = Company::with_pay(json!({"limits": {"disk": 100}}));
    let limits = Limits { disk: Some(100), ..Limits::default() };
    let fill = Fill { disk: FillLevel::Full, ..Fill::default() };
    let reports = [FillReport { namespace: "pay".to_owned(), limits, fill }];
    let is_full = |it: &Company, topic| it.0.image().namespaces().full_one_of(topic).is_some();
    company.commit(|it, _| it.note_fills(&reports));
    assert_eq!(
        ["pay.a", "payroll.a", "pb.a"].map(|it| is_full(&company, it)),
        [true, false, false]
    );
    company.put("pay", json!({})).unwrap();
    company.commit(|it, _| it.note_fills(&reports));
    assert!(!is_full(&company, "pay.a"));
}

#[test]
fn the_acls_of_owners_come_and_go_only_with_the_namespace() {
    let mut company = Company::with_pay(json!({"owners": ["User:ann", "User:bob"]}));
    company.put("shop", json!({"owners": ["User:ann"]})).unwrap();
    let before = company.acls();
    assert_violates(company.commit(|it, _| it.delete_acls(&[ANY_ACL])).map(drop), "--remove-owner");
    assert_eq!(company.acls(), before);
    company.change(vec![TeamChange::ForgetUser("bob".to_owned())]).unwrap();
    company.change(vec![TeamChange::DeleteNamespace("pay".to_owned())]).unwrap();
    let shop = company.0.image().namespaces().get("shop").unwrap();
    assert_eq!(company.acls().len(), shop.owner_acls().len(), "{:?}", company.acls());
    assert!(
        company.acls().iter().all(|acl| company.0.image().namespaces().granting(acl).is_some())
    );
}

#[test]
fn a_user_owns_through_a_defined_or_a_claimed_group() {
    let mut company = Company::with_pay(json!({"owners": ["Group:devs"]}));
    let (name, members) = ("devs".to_owned(), ["ann".to_owned()].into());
    company.change(vec![TeamChange::PutGroup { name, members }]).unwrap();
    assert!(company.ownership("ann", &[]).contains("pay.a"));
    assert!(company.ownership("bob", &["devs"]).contains("dlq.pay.a"));
    assert!(!company.ownership("ann", &[]).contains("payroll.a"));
    assert!(company.ownership("devs", &["other"]).is_empty());
    company.change(vec![TeamChange::DeleteGroup("devs".to_owned())]).unwrap();
    assert!(company.ownership("ann", &[]).is_empty());
}

#[test]
fn an_owner_grants_nothing_to_the_owners_of_its_namespace() {
    let mut company = Company::with_pay(json!({"owners": ["Group:devs", "User:ci"]}));
    company.put("shop", json!({"owners": ["Group:shop"]})).unwrap();
    let (name, members) = ("devs".to_owned(), ["ann".to_owned()].into());
    company.change(vec![TeamChange::PutGroup { name, members }]).unwrap();
    let bob = company.ownership("bob", &["devs", "shop"]);
    let mut grant = |principal: &str, owner| {
        let acl = OwnerAcl {
            principal: principal.to_owned(),
            resource_type: AclResourceType::Topic,
            pattern: AclPatternType::Literal,
            resource_name: "pay.a".to_owned(),
            operation: AclOperation::Read,
        };
        company.commit(|it, id| it.create_acls_within(vec![acl.with_id(id)], owner)).remove(0)
    };
    for principal in ["User:bob", "User:ann", "User:ci", "Group:devs"] {
        assert_violates(grant(principal, Some(&bob)).map(drop), "as an owner of namespace pay");
    }
    for (principal, owner) in [("Group:shop", Some(&bob)), ("User:bob", None)] {
        assert_eq!(grant(principal, owner), Ok(AclCreation::Added), "{principal}");
    }
    assert_eq!(grant("User:bob", Some(&bob)), Ok(AclCreation::Existed));
}

#[test]
fn a_backup_has_the_namespaces_and_the_groups_of_users() {
    let mut company = Company::with_pay(json!({"owners": ["Group:devs"], "limits": {"disk": 9}}));
    let (name, members) = ("devs".to_owned(), ["ann".to_owned()].into());
    company.change(vec![TeamChange::PutGroup { name, members }]).unwrap();
    let mut restored = Company(upgraded(), 0);
    restored.0.replay_next(
        &SavedMetadata::of(&ConfigResolver {
            node: NodeId(1),
            static_values: &StaticValues::new(),
            image: company.0.image(),
        })
        .records,
    );
    assert_eq!(restored.0.image().namespaces(), company.0.image().namespaces());
    assert!(restored.ownership("ann", &[]).contains("pay.a"));
}

impl Company {
    /// Makes a random change, which may be rejected.
    fn act(&mut self, random: &mut Rng) {
        const PREFIXES: [&str; 6] = ["a.", "a_", "a.b.", "b-", "c.", "*"];
        let mut one_of = |all: &[&'static str]| all[random.index(all.len())];
        let (name, prefix) = (one_of(&["pay", "shop", "data"]), one_of(&PREFIXES));
        let (owner, user) = (one_of(&["User:ann", "User:bob", "Group:g"]), one_of(&["ann", "bob"]));
        let topic = format!("{}{}", one_of(&PREFIXES[..5]), random.index(4));
        let count = 1 + random.index(6) as i32;
        let (outcome, adds_partitions) = match random.index(8) {
            0 | 1 => {
                let owners = Vec::from_iter((prefix != OTHER_TOPICS).then_some(owner));
                let limits = json!({"partitions": 2 * count});
                (
                    self.put(
                        name,
                        json!({"prefixes": [prefix], "owners": owners, "limits": limits}),
                    ),
                    false,
                )
            }
            2 => (self.change(vec![TeamChange::DeleteNamespace(name.to_owned())]), false),
            3 => (self.change(vec![TeamChange::ForgetUser(user.to_owned())]), false),
            4 => {
                let (name, members) = ("g".to_owned(), [user.to_owned()].into());
                (self.change(vec![TeamChange::PutGroup { name, members }]), false)
            }
            5 => (self.grow(&topic, count), true),
            _ => (self.create(&topic, (count, 1), &[]), true),
        };
        let image = self.0.image();
        let all = image.namespaces();
        let holders = Vec::from_iter(all.all().filter(|it| it.contains(&topic)));
        let other = all.all().find(|it| it.is_for_other_topics());
        assert!(holders.len() <= 1, "{topic} is in {holders:?}");
        assert_eq!(all.of_topic(&topic), holders.first().copied().or(other));
        if let (Ok(()), true, Some(namespace)) = (outcome, adds_partitions, all.of_topic(&topic)) {
            assert!(Some(namespace.partition_count(image)) <= namespace.limits.partitions);
        }
        let granted = BTreeSet::from_iter(all.all().flat_map(|it| it.owner_acls()));
        assert_eq!(self.acls().len(), granted.len());
        assert!(self.acls().iter().all(|acl| all.granting(acl).is_some()));
    }
}

#[test]
fn random_changes_keep_the_limits_the_acls_and_the_indexes_in_step() {
    for seed in 0..quick_or_long(20, 2000) {
        let (mut company, mut random) = (Company::with_pay(json!({})), Rng::new(seed));
        (0..60).for_each(|_| company.act(&mut random));
        let mut successor = Controller::empty();
        successor.replay_next(&Vec::from_iter(image_records(company.0.image())));
        let (image, loaded) = (company.0.image(), successor.image());
        assert_eq!(loaded.namespaces(), image.namespaces(), "seed {seed}");
        assert_eq!(loaded.acls().members(), image.acls().members(), "seed {seed}");
    }
}
