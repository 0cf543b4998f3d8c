//! Cuts the power right after a durable step, and checks that what the step relied on is there.
//!
//! Each scenario begins just after the periodic sync, and ends in virtual time before the next one.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use milena_brokers::host::SimulatedHost;
use milena_client::admin::{
    Admin, ConfigChange, ConfigResource, LevelChange, NewTopic, OffsetSpec, Resource,
    TopicPartition,
};
use milena_client::client::{Client, ClientOptions};
use milena_client::consumer::{Consumer, ConsumerOptions, Isolation, Start};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_client::share::{Acknowledgement, ShareConsumer, ShareOptions};
use milena_cluster::configs::queues::SCHEDULE_GROUP;
use milena_cluster::metadata::image::{MILENA_VERSION, OWN_FORMATS_LEVEL};
use milena_cluster::mirror::commands::{MirrorCommand, StoppedPartition};
use milena_cluster::mirror::ledger::{FenceMethod, LINKAGE_SETTING};
use milena_cluster::mirror::settings::LinkSettings;
use milena_protocol::ids::{NodeId, Offset, PartitionIndex, Timestamp};
use milena_reports::command::{Command, execute};
use milena_reports::mirror::{MirrorsQuery, NodeTopic};
use milena_reports::status::query;
use turmoil::Sim;

use crate::machines::{Machines, POLL_PAUSE, connect, servers, until};

const TOPIC: &str = "orders";
const GROUP: &str = "workers";
const VALUE: &str = "record";
const LINK: &str = "link";

pub async fn create(admin: &Admin, topic: NewTopic) {
    let name = topic.name.clone();
    admin.create_topics(&[topic], false).await.unwrap().remove(0).1.unwrap();
    end_of(admin, &name).await;
}

pub async fn upgrade(admin: &Admin, feature: &str, level: i16) {
    let level = [(feature.to_owned(), level)];
    let update = async || admin.update_features(&level, LevelChange::Upgrade, false).await.ok();
    until(feature, update).await;
}

async fn sync_every_record(admin: &Admin, topic: &str) {
    let change = [ConfigChange::Set("flush.messages".to_owned(), "1".to_owned())];
    admin.alter_configs(&Resource::Topic(topic.to_owned()), &change, false).await.unwrap();
}

pub async fn produce(admin: &Admin, topic: &str) {
    send(admin, NewRecord::new(topic)).await;
}

async fn send(admin: &Admin, record: NewRecord) {
    let options = ProducerOptions { linger: Duration::ZERO, ..ProducerOptions::default() };
    let producer = Producer::new(admin.client().clone(), options);
    let record = record.partition(PartitionIndex(0)).value(VALUE);
    producer.send(record).await.unwrap().wait().await.unwrap();
}

async fn end_of(admin: &Admin, topic: &str) -> i64 {
    until("the topic has a leader", async || {
        let found = admin.list_offsets(topic, OffsetSpec::Latest, Isolation::ReadUncommitted).await;
        Some(found.ok()?.first()?.offset.0)
    })
    .await
}

/// The number of records, which the end offset exceeds after lost offsets were skipped.
pub async fn record_count(admin: &Admin, topic: &str) -> usize {
    end_of(admin, topic).await;
    let mut consumer = Consumer::new(admin.client(), ConsumerOptions::default());
    consumer.assign(topic, PartitionIndex(0), Start::Beginning);
    consumer.poll(Duration::from_secs(5)).await.unwrap().len()
}

/// The number of records in a replica's segments.
fn records_on_disk(host: &mut SimulatedHost, _: &mut Sim<'static>) -> usize {
    let files = std::fs::read_dir(host.root().join(format!("{TOPIC}-0"))).unwrap();
    let segments =
        files.map(|it| it.unwrap().path()).filter(|it| it.extension() == Some("log".as_ref()));
    let bytes: Vec<u8> = segments.flat_map(|path| std::fs::read(path).unwrap()).collect();
    bytes.windows(VALUE.len()).filter(|bytes| *bytes == VALUE.as_bytes()).count()
}

fn first_segment(host: &SimulatedHost) -> PathBuf {
    host.root().join(format!("{TOPIC}-0/{:020}.log", 0))
}

fn partition() -> TopicPartition {
    (TOPIC.to_owned(), PartitionIndex(0))
}

async fn commit(admin: &Admin, offset: i64) {
    let offsets = BTreeMap::from([(partition(), Offset(offset))]);
    admin.set_group_offsets(GROUP, &offsets).await.unwrap().remove(0).1.unwrap();
}

async fn committed(admin: &Admin) -> Option<i64> {
    let offsets = until("a coordinator", async || admin.group_offsets(GROUP).await.ok()).await;
    offsets.get(&partition()).map(|offset| offset.0)
}

const SOURCE: Range<usize> = 0..1;
const DESTINATION: Range<usize> = 1..4;

/// Returns clients of the source and of a destination that mirrors one record and a group.
async fn link() -> (Admin, Admin) {
    let (source, destination) = (connect(SOURCE).await, connect(DESTINATION).await);
    upgrade(&source, MILENA_VERSION, OWN_FORMATS_LEVEL).await;
    upgrade(&destination, MILENA_VERSION, OWN_FORMATS_LEVEL).await;
    create(&source, NewTopic::new(TOPIC)).await;
    produce(&source, TOPIC).await;
    commit(&source, 1).await;
    let settings = LinkSettings { bootstrap: servers(SOURCE), ..LinkSettings::default() };
    let source_cluster_id = source.client().metadata().cluster_id.clone().unwrap();
    let creation = MirrorCommand::Create {
        link: LINK.to_owned(),
        settings,
        source_cluster_id,
        access_rank: None,
    };
    execute(&destination, &Command::Mirror(creation)).await.unwrap();
    until("the group is copied", async || committed(&destination).await).await;
    (source, destination)
}

#[test]
fn a_promotion_survives_a_power_cut_with_its_records_and_offsets() {
    Machines::simulate(&[SOURCE, DESTINATION], async |machines| {
        let (source, destination) = link().await;
        machines.await_periodic_sync(DESTINATION.start).await;
        produce(&source, TOPIC).await;
        commit(&source, 2).await;
        let (link, fence) = (LINK.to_owned(), FenceMethod::ReadOnly);
        let promotion = MirrorCommand::Promote { link, topics: Vec::new(), fence };
        execute(&destination, &Command::Mirror(promotion)).await.unwrap();
        until("the promotion", async || {
            let topic = ConfigResource::from(&Resource::Topic(TOPIC.to_owned()));
            let found = destination.config_details(&topic, Some(LINKAGE_SETTING)).await.ok()?;
            format!("{found:?}").contains("promoted").then_some(())
        })
        .await;
        machines.cut_power(SOURCE.start..DESTINATION.end).await;
        assert_eq!(machines.with_each(DESTINATION, records_on_disk).await, [2, 2, 2]);
        machines.start(DESTINATION).await;
        let destination = connect(DESTINATION).await;
        assert_eq!(record_count(&destination, TOPIC).await, 2);
        assert_eq!(committed(&destination).await, Some(2));
    });
}

#[test]
fn a_power_cut_leaves_no_mirrored_group_ahead_of_its_records() {
    Machines::simulate(&[SOURCE, DESTINATION], async |machines| {
        let (source, destination) = link().await;
        sync_every_record(&destination, "__consumer_offsets").await;
        machines.await_periodic_sync(DESTINATION.start).await;
        produce(&source, TOPIC).await;
        commit(&source, 2).await;
        until("the copy", async || committed(&destination).await.filter(|it| *it == 2)).await;
        machines.cut_power(SOURCE).await;
        let destination = machines.power_cycle(DESTINATION).await;
        assert_eq!(committed(&destination).await, Some(2));
        assert_eq!(record_count(&destination, TOPIC).await, 2);
    });
}

/// The first mirror of which a broker reports something that `is_wanted`.
async fn find_mirror(admin: &Admin, is_wanted: impl Fn(&NodeTopic) -> bool) -> Option<NodeTopic> {
    for node in (1..=DESTINATION.len() as i32).map(NodeId) {
        let links = query(admin, node, &MirrorsQuery(LINK)).await.ok()??.links;
        let mut topics = links.into_values().flat_map(|link| link.topics.into_values());
        if let Some(topic) = topics.find(&is_wanted) {
            return Some(topic);
        }
    }
    None
}

#[test]
fn a_group_that_a_cut_has_set_back_stays_there_in_a_power_cut() {
    Machines::simulate(&[SOURCE, DESTINATION], async |machines| {
        let (source, destination) = link().await;
        machines.await_periodic_sync(SOURCE.start).await;
        produce(&source, TOPIC).await;
        until("the copy", async || (end_of(&destination, TOPIC).await == 2).then_some(())).await;
        machines.power_cycle(SOURCE).await;
        commit(&destination, 2).await;
        let is_stopped = |it: &NodeTopic| it.partitions.iter().any(|it| it.stop.is_some());
        let topic = until("the stop", async || find_mirror(&destination, is_stopped).await).await;

        machines.await_periodic_sync(DESTINATION.start).await;
        let (topic_id, leader_epoch) = (topic.topic_id, topic.partitions[0].leader_epoch);
        let tail =
            StoppedPartition { topic_id, partition: 0, leader_epoch, offset: 1, end_offset: 2 };
        let cut = MirrorCommand::Truncate { link: LINK.to_owned(), partitions: vec![tail] };
        execute(&destination, &Command::Mirror(cut)).await.unwrap();
        let is_cut = |it: &NodeTopic| it.entry.cuts.values().any(|cut| !cut.is_pending);
        until("the cut", async || find_mirror(&destination, is_cut).await).await;
        assert_eq!(committed(&machines.power_cycle(DESTINATION).await).await, Some(1));
    });
}

#[test]
fn a_power_cut_leaves_no_consumer_group_ahead_of_its_records() {
    Machines::simulate(&[SOURCE], async |machines| {
        let admin = connect(0..1).await;
        upgrade(&admin, MILENA_VERSION, OWN_FORMATS_LEVEL).await;
        create(&admin, NewTopic::new(TOPIC)).await;
        produce(&admin, TOPIC).await;
        commit(&admin, 1).await;
        sync_every_record(&admin, "__consumer_offsets").await;
        machines.await_periodic_sync(0).await;
        produce(&admin, TOPIC).await;
        commit(&admin, 2).await;
        let admin = machines.power_cycle(0..1).await;
        assert_eq!(end_of(&admin, TOPIC).await, 1, "the power cut has taken no record");
        produce(&admin, TOPIC).await;
        assert_eq!(committed(&admin).await, Some(1));
    });
}

async fn share_start(admin: &Admin, group: &str) -> Option<i64> {
    let positions = admin.share_group_offsets(group).await.ok()?;
    positions.get(&partition()).map(|position| position.start.0)
}

/// Has a share group whose state is synced finish a second record, and cuts the power.
async fn cut_power_after_delivery(
    machines: &Machines,
    admin: &Admin,
    fate: Acknowledgement,
) -> Admin {
    let start = async || share_start(admin, GROUP).await;
    let mut consumer = ShareConsumer::join(admin.client(), [TOPIC], ShareOptions::new(GROUP));
    until("the group starts", async || {
        consumer.poll(POLL_PAUSE).await.unwrap();
        start().await
    })
    .await;
    sync_every_record(admin, "__share_group_state").await;
    // The first delivery makes all connections.
    for end in 1..=2 {
        machines.await_periodic_sync(0).await;
        produce(admin, TOPIC).await;
        let record =
            until("a record", async || consumer.poll(POLL_PAUSE).await.unwrap().pop()).await;
        consumer.acknowledge(&record, fate);
        consumer.flush().await.unwrap();
        until("the group passes it", async || start().await.filter(|it| *it == end)).await;
    }
    drop(consumer);
    machines.power_cycle(0..1).await
}

#[test]
fn a_power_cut_leaves_no_share_group_ahead_of_its_records() {
    Machines::simulate(&[SOURCE], async |machines| {
        let admin = connect(0..1).await;
        create(&admin, NewTopic::new(TOPIC)).await;
        let admin = cut_power_after_delivery(&machines, &admin, Acknowledgement::Accept).await;
        assert_eq!(record_count(&admin, TOPIC).await, 2);
    });
}

#[test]
fn an_archived_record_keeps_its_dead_letter_in_a_power_cut() {
    const LETTERS: &str = "dlq.orders";
    Machines::simulate(&[SOURCE], async |machines| {
        let admin = connect(0..1).await;
        upgrade(&admin, "share.version", 2).await;
        create(&admin, NewTopic::new(TOPIC)).await;
        let enable = "errors.deadletterqueue.group.enable";
        create(&admin, NewTopic::new(LETTERS).config(enable, "true")).await;
        let route = ConfigChange::Set("errors.deadletterqueue.topic.name".into(), LETTERS.into());
        admin.alter_group_configs(GROUP, &[route]).await.unwrap();
        let admin = cut_power_after_delivery(&machines, &admin, Acknowledgement::Reject).await;
        assert_eq!(record_count(&admin, LETTERS).await, 2);
    });
}

#[test]
fn a_due_record_keeps_its_copy_in_a_power_cut() {
    Machines::simulate(&[SOURCE], async |machines| {
        let admin = connect(0..1).await;
        upgrade(&admin, MILENA_VERSION, OWN_FORMATS_LEVEL).await;
        create(&admin, NewTopic::new("due")).await;
        let source = NewTopic::new(TOPIC).config("milena.schedule.max.ms", "1000");
        create(&admin, source.config("milena.schedule.target", "due")).await;
        let start = async || share_start(&admin, SCHEDULE_GROUP).await;
        until("the group starts", async || start().await).await;
        sync_every_record(&admin, "__share_group_state").await;
        for end in 1..=2 {
            machines.await_periodic_sync(0).await;
            produce(&admin, TOPIC).await;
            until("the group passes it", async || start().await.filter(|it| *it == end)).await;
        }
        assert_eq!(record_count(&machines.power_cycle(0..1).await, "due").await, 2);
    });
}

async fn seek_to_start(admin: &Admin, group: &str) {
    let offsets = BTreeMap::from([(partition(), Offset::ZERO)]);
    admin.set_share_group_offsets(group, &offsets).await.unwrap().remove(0).1.unwrap();
}

#[test]
fn a_new_share_group_keeps_its_state_in_a_power_cut() {
    Machines::simulate(&[SOURCE], async |machines| {
        let admin = connect(0..1).await;
        create(&admin, NewTopic::new(TOPIC)).await;
        seek_to_start(&admin, "creates-internal-topics").await;
        sync_every_record(&admin, "__consumer_offsets").await;
        machines.await_periodic_sync(0).await;
        seek_to_start(&admin, GROUP).await;
        let admin = machines.power_cycle(0..1).await;
        until("the group has its state", async || share_start(&admin, GROUP).await).await;
    });
}

#[test]
fn finished_ranges_do_not_cover_the_offsets_that_an_unclean_election_reuses() {
    deliver_across_an_unclean_election(Acknowledgement::Release);
}

#[test]
fn a_caught_up_queue_receives_the_offsets_that_an_unclean_election_reuses() {
    deliver_across_an_unclean_election(Acknowledgement::Accept);
}

#[test]
fn a_share_group_without_workers_is_set_back_after_an_unclean_election() {
    Machines::simulate(&[Range { start: 0, end: 3 }], async |machines| {
        let admin = connect(0..3).await;
        upgrade(&admin, MILENA_VERSION, OWN_FORMATS_LEVEL).await;
        let topic = NewTopic::new(TOPIC).config("unclean.leader.election.enable", "true");
        let topic = topic.config("min.insync.replicas", "1");
        create(&admin, NewTopic { assignment: vec![vec![NodeId(1), NodeId(2)]], ..topic }).await;
        produce(&admin, TOPIC).await;
        seek_to_start(&admin, GROUP).await;
        machines.with_each(1..2, SimulatedHost::kill).await;
        let admin = connect_without(2).await;
        produce(&admin, TOPIC).await;
        for (group, start) in [(GROUP, 2), ("beyond", 3)] {
            let offsets = BTreeMap::from([(partition(), Offset(start))]);
            admin.set_share_group_offsets(group, &offsets).await.unwrap().remove(0).1.unwrap();
        }
        // In virtual time, two lag samples, after which the leader has loaded the seek.
        let samples = Duration::from_secs(65);
        tokio::time::sleep(samples).await;
        machines.with_each(0..1, SimulatedHost::kill).await;
        machines.start(1..2).await;
        let admin = connect_without(1).await;
        until("the setback", async || share_start(&admin, GROUP).await.filter(|it| *it == 1)).await;
        assert_eq!(until("its start", async || share_start(&admin, "beyond").await).await, 3);
    });
}

/// Connects to the third node, once only the node with this id is fenced.
async fn connect_without(node: i32) -> Admin {
    until("the node is fenced", async || {
        let client = Client::connect(ClientOptions::new(&servers(2..3))).await.ok()?;
        let others = [1, 2, 3].into_iter().filter(|it| *it != node);
        client.metadata().brokers.keys().map(|it| it.0).eq(others).then(|| Admin::new(client))
    })
    .await
}

/// `first` is the outcome of the first record, which decides whether the start offset advances.
fn deliver_across_an_unclean_election(first: Acknowledgement) {
    Machines::simulate(&[Range { start: 0, end: 3 }], async move |machines| {
        let admin = connect(0..3).await;
        upgrade(&admin, MILENA_VERSION, OWN_FORMATS_LEVEL).await;
        let topic = NewTopic::new(TOPIC).config("unclean.leader.election.enable", "true");
        let topic = topic.config("min.insync.replicas", "1");
        create(&admin, NewTopic { assignment: vec![vec![NodeId(1), NodeId(2)]], ..topic }).await;
        let settings =
            [("milena.share.ordering", "key"), ("milena.share.retry.backoff.ms", "3600000")];
        let settings = settings.map(|(key, value)| ConfigChange::Set(key.into(), value.into()));
        admin.alter_group_configs(GROUP, &settings).await.unwrap();
        seek_to_start(&admin, GROUP).await;
        let deliver = async |admin: &Admin, fate| {
            produce(admin, TOPIC).await;
            let mut consumer =
                ShareConsumer::join(admin.client(), [TOPIC], ShareOptions::new(GROUP));
            let record =
                until("a record", async || consumer.poll(POLL_PAUSE).await.ok()?.pop()).await;
            consumer.acknowledge(&record, fate);
            consumer.flush().await.unwrap();
            consumer.close().await.unwrap();
            record.record.offset.0
        };
        deliver(&admin, first).await;
        deliver(&admin, Acknowledgement::Accept).await;
        machines.with_each(1..2, SimulatedHost::kill).await;
        assert_eq!(deliver(&connect_without(2).await, Acknowledgement::Accept).await, 2);
        machines.with_each(0..1, SimulatedHost::kill).await;
        machines.start(1..2).await;
        assert_eq!(deliver(&connect_without(1).await, Acknowledgement::Accept).await, 2);
    });
}

#[test]
fn a_schema_topic_that_another_registry_has_created_is_synced() {
    Machines::simulate(&[SOURCE], async |machines| {
        let admin = connect(0..1).await;
        create(&admin, NewTopic::new("_schemas")).await;
        machines.await_periodic_sync(0).await;
        send(&admin, NewRecord::new("_schemas").key("key")).await;
        assert_eq!(record_count(&machines.power_cycle(0..1).await, "_schemas").await, 1);
    });
}

/// Cuts the power of the second of two replicas, after both have acknowledged two records.
/// Then the topic gets `flush.messages=1`, the first replica is killed, and the second returns.
async fn fail_both_replicas(machines: &Machines, topic: NewTopic) -> Admin {
    let admin = connect(0..3).await;
    upgrade(&admin, "eligible.leader.replicas.version", 1).await;
    create(&admin, NewTopic { assignment: vec![vec![NodeId(1), NodeId(2)]], ..topic }).await;
    // A log whose directory is lost would be noticed anyway.
    produce(&admin, TOPIC).await;
    machines.await_periodic_sync(1).await;
    produce(&admin, TOPIC).await;
    machines.cut_power(1..2).await;
    let admin = connect_without(2).await;
    sync_every_record(&admin, TOPIC).await;
    machines.with_each(0..1, SimulatedHost::kill).await;
    machines.start(1..2).await;
    connect_without(1).await
}

#[test]
fn a_replica_that_lost_power_before_its_topic_was_synced_does_not_lead() {
    Machines::simulate(&[Range { start: 0, end: 3 }], async |machines| {
        fail_both_replicas(&machines, NewTopic::new(TOPIC)).await;
        machines.start(0..1).await;
        assert_eq!(record_count(&connect(0..3).await, TOPIC).await, 2);
    });
}

#[test]
fn a_replica_of_a_synced_topic_leads_after_a_power_cut() {
    Machines::simulate(&[Range { start: 0, end: 3 }], async |machines| {
        let topic = NewTopic::new(TOPIC).config("flush.messages", "1");
        let admin = fail_both_replicas(&machines, topic).await;
        // Without a second replica in sync, its high watermark may not move.
        until("the second leads", async || {
            let topic = admin.describe_topic(TOPIC).await.ok()?;
            let start = admin.list_offsets(TOPIC, OffsetSpec::Earliest, Isolation::ReadUncommitted);
            start.await.ok().filter(|_| topic.partitions[0].leader == Some(NodeId(2)))
        })
        .await;
    });
}

#[test]
fn a_follower_empties_its_log_only_once_the_leader_has_synced() {
    Machines::simulate(&[Range { start: 0, end: 3 }], async |machines| {
        let admin = connect(0..3).await;
        let topic = NewTopic::new(TOPIC).config("segment.ms", "1").config("retention.ms", "-1");
        let topic = topic.config("min.insync.replicas", "1");
        create(&admin, NewTopic { assignment: vec![vec![NodeId(1), NodeId(2)]], ..topic }).await;
        for hour in 1..=2 {
            // Segments roll by the timestamps of their records.
            let record = NewRecord::new(TOPIC).timestamp(Timestamp(hour * 3_600_000));
            send(&admin, record).await;
            machines.await_periodic_sync(1).await;
        }
        machines.with_each(1..2, |host, _| host.stop()).await;
        until("the stop", async || {
            machines.with_each(1..2, |host, _| host.take_exit()).await.remove(0)
        })
        .await;
        machines.with_each(1..2, SimulatedHost::kill).await;
        machines.with_each(1..2, lose_first_segment).await;

        machines.await_periodic_sync(0).await;
        produce(&admin, TOPIC).await;
        machines.start(1..2).await;
        until("the first segment is back", async || {
            let exists = machines.with_each(1..2, |host, _| first_segment(host).exists()).await;
            exists[0].then_some(())
        })
        .await;
        machines.cut_power(0..1).await;
        assert_eq!(machines.with_each(0..1, records_on_disk).await, [3]);
    });
}

/// With its entry in the manifest, a segment would be repaired in place.
fn lose_first_segment(host: &mut SimulatedHost, _: &mut Sim<'static>) {
    let segment = first_segment(host);
    for file in std::fs::read_dir(segment.parent().unwrap()).unwrap() {
        let path = file.unwrap().path();
        if path.file_stem() == segment.file_stem() || path.ends_with("milena-segments") {
            std::fs::remove_file(path).unwrap();
        }
    }
}
