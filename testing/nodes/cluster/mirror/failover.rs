//! What the producers, the registry and the mirrors of a promoted topic meet.

use milena_cluster::mirror::commands::MirrorCommand;
use milena_cluster::mirror::ledger::FenceMethod;
use milena_cluster::mirror::settings::LinkSettings;
use milena_harness::command::assert_contains;
use milena_harness::group_client::init_producer;
use milena_harness::process::broker::{
    idempotent_options, list, produce_in_transaction, transactional_options, until, until_produced,
    until_some,
};
use milena_harness::process::cluster::Cluster;
use milena_harness::registry_client::{REGISTRY, call, register, schema};
use milena_protocol::api::end_txn::EndTxnRequest;
use milena_protocol::api::init_producer_id::InitProducerIdRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{ProducerEpoch, ProducerId};

use super::fixture::{committed, log, mirrored, record, start, texts, until_equal, write};
use super::link::{Link, NAME, from};

fn new_producer_id(cluster: &Cluster) -> i64 {
    until_some("a producer id", || {
        let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
        let response = cluster.connect().ask(&request, 5);
        response.error_code.is_none().then_some(response.producer_id.0)
    })
}

/// Writes the first batch of a producer, and returns its offset.
fn write_first(cluster: &Cluster, id: i64, text: &str) -> i64 {
    until_produced(&mut cluster.connect(), "t", record(idempotent_options(id, 0, 0), text)).0
}

#[test]
fn a_local_producer_with_a_mirrored_id_is_not_taken_for_a_duplicate() {
    let (source, mut destination) = (start(1, &[]), start(1, &[]));
    let id = new_producer_id(&destination);
    assert_eq!(new_producer_id(&source), id);
    source.create("t", 1, 1, &[]);
    write_first(&source, id, "mirrored=1");
    let link = Link::create(&destination, from(&source));
    link.until_copied("t", 1);
    assert!(new_producer_id(&destination) >= 1 << 40, "later ids are apart from the source's");
    link.fail_over("t");
    let offset = write_first(&destination, id, "local=1");
    // A new leader must not clear the local producer's state again.
    destination.node(1).restart();
    assert_eq!(write_first(&destination, id, "local=1"), offset);
    assert_eq!(texts(&log(&destination, "t")), ["mirrored=1", "local=1"]);
}

pub(super) fn write_in_transaction(
    cluster: &Cluster,
    (id, epoch): (ProducerId, ProducerEpoch),
    text: &str,
) {
    let batch = record(transactional_options(id.0, epoch.0, 0), text);
    until("an acknowledgement", || {
        produce_in_transaction(&mut cluster.connect(), ("tx", "t"), batch.clone(), 12).is_none()
    });
}

#[test]
fn a_local_transaction_with_a_mirrored_id_is_not_fenced_and_commits_only_its_own_records() {
    let (source, destination) = (start(1, &[]), start(1, &[]));
    let local = init_producer(&mut destination.connect(), "tx");
    let [_, _, mirrored] = [(); 3].map(|()| init_producer(&mut source.connect(), "tx"));
    assert!(mirrored.0 == local.0 && mirrored.1 > local.1);
    source.create("t", 1, 1, &[]);
    write_in_transaction(&source, mirrored, "open=1");
    let link = Link::create(&destination, from(&source));
    link.until_copied("t", 1);
    link.fail_over("t");
    write_in_transaction(&destination, local, "local=1");
    let (producer_id, producer_epoch) = local;
    let transactional_id = "tx".into();
    let commit = EndTxnRequest { transactional_id, producer_id, producer_epoch, committed: true };
    assert_eq!(destination.connect().ask(&commit, 5).error_code, ErrorCode::NONE);
    let read =
        until_some("the commit", || Some(committed(&destination, "t")).filter(|it| !it.is_empty()));
    assert_eq!(read, "local=1 ");
}

/// A log that grows would keep a promotion waiting.
#[test]
fn a_fenced_source_takes_only_the_markers_of_open_transactions() {
    let (source, _destination, link) = mirrored(&[]);
    write_in_transaction(&source, init_producer(&mut source.connect(), "tx"), "open=1");
    let (topics, fence) = (Vec::new(), FenceMethod::ReadOnly);
    link.execute(MirrorCommand::Promote { link: NAME.into(), topics, fence });
    link.until_coordinator("the fence", |it| {
        it.promotion_wait.as_ref().is_some_and(|wait| wait.contains("open transaction"))
    });
    let restart = || {
        let (transactional_id, transaction_timeout_ms) = (Some("tx".into()), 60_000);
        let request = InitProducerIdRequest {
            transactional_id,
            transaction_timeout_ms,
            ..Default::default()
        };
        until_some("the abort", || {
            Some(source.connect().ask(&request, 5)).filter(|it| it.error_code.is_none())
        })
    };
    let producer = restart();
    let options = transactional_options(producer.producer_id.0, producer.producer_epoch.0, 0);
    let (mut connection, late) = (source.connect(), record(options, "late=1"));
    let rejected = produce_in_transaction(&mut connection, ("tx", "t"), late, 12);
    assert_eq!(rejected, ErrorCode::POLICY_VIOLATION);
    restart();
    assert_eq!(list(&mut connection, "t", -1, 11).offset.0, 3, "two records and one marker");
}

#[test]
fn mirrored_schemas_are_read_only_and_their_ids_go_on_after_a_promotion() {
    let [source, destination] = [(); 2].map(|()| start(1, &[REGISTRY]));
    let [old, new] = [&source, &destination].map(|cluster| cluster.nodes[0].process());
    assert_eq!(register(old, "a", 1), 1);
    let link = Link::create(&destination, from(&source));
    until("the first schema", || call(new, "GET /schemas/ids/1") == schema(1));
    assert_eq!(register(old, "a", 2), 2);
    until("the second schema", || call(new, "GET /schemas/ids/2") == schema(2));
    assert_contains(&register(new, "a", 3).to_string(), &["read-only"]);
    let (topics, fence) = (Vec::new(), FenceMethod::ReadOnly);
    link.execute(MirrorCommand::Promote { link: NAME.into(), topics, fence });
    assert_eq!(until_some("the promotion", || register(new, "a", 3).as_u64()), 3);
    assert_eq!(call(new, "GET /subjects/a/versions/3")["id"], 3);
    assert_contains(&register(old, "a", 4).to_string(), &["read-only"]);
}

fn register_id(cluster: &Cluster, index: usize) -> u64 {
    until_some("a schema id", || register(cluster.nodes[0].process(), "a", index).as_u64())
}

/// Two registries after a failover, and the id of the schema that only the first has.
fn lose_schema(copied: usize) -> (Cluster, Cluster, u64) {
    let [old, new] = [(); 2].map(|()| start(1, &[REGISTRY]));
    old.create("t", 1, 1, &[]);
    let link = Link::create(&new, from(&old));
    link.until_copied("t", write(&old, "t", "a=1") + 1);
    for index in 0..copied {
        register_id(&old, index);
        link.until_progress("_schemas", "a schema", |it| it.committed_offset > 0);
    }
    link.pause(if copied > 0 { "_schemas" } else { "t" });
    let lost = register_id(&old, 10);
    link.fail_over("t");
    (old, new, lost)
}

#[test]
fn a_failover_skips_the_ids_of_lost_schemas_once() {
    for copied in [0, 1] {
        let (_old, mut new, lost) = lose_schema(copied);
        let next = register_id(&new, 11);
        assert!(next > lost, "id {next} is assigned again, with {copied} schemas copied");
        new.node(1).restart();
        assert_eq!(register_id(&new, 12), next + 1);
    }
}

#[test]
fn a_second_failover_skips_the_ids_that_the_first_has_skipped_to() {
    let (mut old, new, _) = lose_schema(1);
    let back = Link::reverse(&old, &new);
    until_equal(&new, &old, "_schemas");
    back.pause("_schemas");
    let lost = register_id(&new, 11);
    back.fail_over("_schemas");
    old.node(1).restart();
    assert!(register_id(&old, 12) > lost);
}

#[test]
fn a_former_source_skips_the_ids_that_its_reversal_has_removed() {
    let (mut old, new, lost) = lose_schema(1);
    Link::reverse(&old, &new);
    until_equal(&new, &old, "_schemas");
    old.node(1).restart();
    let (topics, fence) = (Vec::new(), FenceMethod::ReadOnly);
    let back = Link::at(&old.nodes[0].process().address);
    back.execute(MirrorCommand::Promote { link: NAME.into(), topics, fence });
    assert!(register_id(&old, 11) > lost);
}

#[test]
fn the_end_of_a_chain_follows_a_failover_in_the_middle_and_a_circle_is_skipped() {
    let ((first, middle, link), last) = (mirrored(&[]), start(1, &[]));
    let chained = Link::create(&last, from(&middle));
    chained.until_copied("t", write(&first, "t", "b=1") + 1);
    let circle = Link::create(&first, LinkSettings { prefix: "back.".into(), ..from(&last) });
    let report = circle.until_coordinator("the topics are listed", |it| it.has_listed_topics);
    assert!(report.skipped_topics.contains_key("t"), "{report:?}");
    link.fail_over("t");
    write(&first, "t", "late=1");
    write(&middle, "t", "c=1");
    until_equal(&middle, &last, "t");
    assert_eq!(texts(&log(&last, "t")), ["a=1", "b=1", "c=1"]);
}
