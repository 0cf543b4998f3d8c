//! Every cluster matches its own export, whatever the Kafka API has accepted.

use milena_client::admin::{
    Acl, AclOperation, AclPatternType, AclPermission, AclResourceType, Admin, NewTopic,
    QuotaEntity, QuotaSubject,
};
use milena_harness::client::{block_on, connect};
use milena_harness::command::{CommandLine, stderr, succeeded};
use milena_harness::process::broker::until;
use milena_harness::process::shell::Shell;
use milena_seeds::{Rng, quick_or_long};

const NAMES: &[&str] = &[
    "a",
    "a.b",
    "*",
    "pii.*",
    "a, b",
    " a",
    "grün",
    "\"\\",
    "a\nb\r\u{7f}",
    "\u{feff}",
    "User:a",
    "<default>",
    "kafka-cluster",
];
const PRINCIPAL_TYPES: &[&str] = &["User", "User", "User", "user", "Group", ""];
const HOSTS: &[&str] = &["*", "*", "*", "10.0.0.7", "2001:DB8:0::1", "kafka1", "10.0.0.0/8"];
const SETTINGS: &[(&str, &[&str])] = &[
    ("retention.ms", &["-1", "0", "7", "90001", "9223372036854775807"]),
    ("retention.bytes", &["-1", "500", "1073741824"]),
    ("cleanup.policy", &["", "compact", "delete, compact"]),
    ("min.cleanable.dirty.ratio", &["1", "0.00001", "5e-1"]),
    ("preallocate", &["TRUE", "false"]),
    ("flush.messages", &["+9", " 1"]),
    ("compression.type", &["zstd", "producer"]),
];
const LIMITS: &[(&str, &[f64])] = &[
    ("producer_byte_rate", &[1.0, 1_048_576.0, 9e18]),
    ("request_percentage", &[1e-9, 12.5, 1e300]),
    ("connection_creation_rate", &[1_000.0]),
];

fn pick<T: Copy>(rng: &mut Rng, list: &[T]) -> T {
    *rng.pick(list).unwrap()
}

fn random_topic(rng: &mut Rng, number: usize) -> NewTopic {
    let mut topic = NewTopic::new(format!("{}{number}", pick(rng, &["t", "_t", "T.-"])));
    topic.partitions = pick(rng, &[1, 2]);
    for (name, values) in SETTINGS {
        if rng.one_in(2) {
            topic.configs.push(((*name).to_owned(), pick(rng, values).to_owned()));
        }
    }
    topic
}

fn random_acl(rng: &mut Rng) -> Acl {
    let user = if rng.one_in(20) { "" } else { pick(rng, NAMES) };
    Acl {
        resource_type: pick(rng, AclResourceType::ALL),
        resource_name: pick(rng, NAMES).to_owned(),
        pattern: pick(rng, &[AclPatternType::Literal, AclPatternType::Prefixed]),
        principal: format!("{}:{user}", pick(rng, PRINCIPAL_TYPES)),
        host: pick(rng, HOSTS).to_owned(),
        operation: pick(rng, AclOperation::ALL),
        permission: pick(rng, &[AclPermission::Allow, AclPermission::Deny]),
    }
}

fn random_entity(rng: &mut Rng) -> QuotaEntity {
    let mut entity = QuotaEntity::default();
    if rng.one_in(4) {
        let address = pick(rng, &["10.0.0.7", "2001:DB8:0::1", "::ffff:10.0.0.8"]);
        entity.0.insert(QuotaSubject::Ip, Some(address.to_owned()));
        return entity;
    }
    // One name is never the default, so that no quota throttles this test.
    let mut subjects = [QuotaSubject::User, QuotaSubject::ClientId];
    subjects.rotate_left(rng.index(2));
    let [named, other] = subjects;
    entity.0.insert(named, Some(pick(rng, NAMES).to_owned()));
    if rng.one_in(2) {
        entity.0.insert(other, rng.one_in(2).then(|| pick(rng, NAMES).to_owned()));
    }
    entity
}

/// Sends random changes. The cluster rejects some of them.
async fn fill(address: &str, rng: &mut Rng) {
    let admin = Admin::new(connect(address).await);
    let topics: Vec<NewTopic> = (0..8).map(|number| random_topic(rng, number)).collect();
    admin.create_topics(&topics, false).await.unwrap();
    let acls: Vec<Acl> = (0..600).map(|_| random_acl(rng)).collect();
    admin.create_acls(&acls).await.unwrap();
    for _ in 0..30 {
        let (name, values) = pick(rng, LIMITS);
        let limits = [(name.to_owned(), Some(pick(rng, values)))];
        let _ = admin.alter_quotas(&random_entity(rng), &limits, false).await;
    }
    admin.create_topics(&[NewTopic::new("last")], false).await.unwrap();
}

#[test]
fn a_random_cluster_matches_its_export_and_is_recreated_from_it() {
    for seed in 0..quick_or_long(1, 50) {
        println!("seed {seed}");
        let (source, copy) = (Shell::start(), Shell::start());
        block_on(fill(&source.node.address, &mut Rng::new(seed)));
        until("the last change is visible", || source.run("topic list").contains("last"));
        let exported = source.run("export");
        let apply = "apply -f - --prune topics,configs,acls,quotas";
        let output = source.output_with_input(apply, &exported);
        assert_eq!(stderr(&output), "");
        assert_eq!(succeeded(output), "the cluster already matches the file\n");
        copy.run_with_input(apply, &exported);
        until("the exports are equal", || copy.run("export") == exported);
    }
}
