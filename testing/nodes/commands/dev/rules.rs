//! The effects of fault rules on requests.

use milena_harness::command::{CommandLine, assert_contains};
use milena_harness::process::broker::{
    batch, fetch_request, idempotent, list, produce, produce_request, records_of, until,
};
use milena_protocol::api::fetch::FetchRequest;
use milena_protocol::api::find_coordinator::FindCoordinatorRequest;
use milena_protocol::api::heartbeat::HeartbeatRequest;
use milena_protocol::api::metadata::{MetadataRequest, MetadataRequestTopic};
use milena_protocol::api::offset_fetch::OffsetFetchRequest;
use milena_protocol::api::produce::ProduceRequest;
use milena_protocol::api::{self, Request};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex};
use serde_json::json;

use super::fixture::Dev;

fn end_offset(dev: &Dev, topic: &str) -> i64 {
    list(&mut dev.connect(1), topic, -1, 7).offset.0
}

#[test]
fn a_dropped_response_applies_the_request_and_a_disconnect_does_not() {
    let dev = Dev::start("--topic t");
    for (action, stored) in [("disconnect", 0), ("drop-response", 1)] {
        dev.run(&format!("fault add {action} --api Produce --count 1"));
        let mut connection = dev.connect(1);
        connection.send(&produce_request("t", batch(&[1]), -1), 12);
        assert_eq!((connection.frame(), end_offset(&dev, "t")), (None, stored), "{action}");
    }
    assert_contains(&dev.run("fault list"), &["drop-response", "1 of 1"]);
}

#[test]
fn a_delay_holds_only_its_own_connection() {
    let dev = Dev::start("--topic t");
    dev.run("fault add delay --api Produce --delay-ms 600000 --count 1");
    dev.run("fault add delay --api Produce --delay-ms 1");
    let mut held = dev.connect(1);
    held.send(&produce_request("t", batch(&[1]), -1), 12);
    until("the hit", || dev.hits(1) == 1);
    assert_eq!(produce(&mut dev.connect(1), "t", batch(&[1]), -1).base_offset.0, 0);
    assert!(held.is_silent());
}

#[test]
fn an_error_for_one_topic_spares_the_others_in_the_request() {
    let dev = Dev::start("--topic a --topic b");
    dev.run("fault add error --api Produce --topic b --error NOT_ENOUGH_REPLICAS");
    let mut request = produce_request("a", batch(&[1]), -1);
    request.topic_data.extend(produce_request("b", batch(&[1]), -1).topic_data);
    let topics = dev.connect(1).ask(&request, 12).responses;
    let errors =
        Vec::from_iter(topics.iter().map(|it| (&*it.name, it.partition_responses[0].error_code)));
    assert_eq!(errors, [("a", ErrorCode::NONE), ("b", ErrorCode::NOT_ENOUGH_REPLICAS)]);
    assert_eq!((end_offset(&dev, "a"), end_offset(&dev, "b")), (1, 0));
}

#[test]
fn an_idempotent_batch_does_not_overtake_one_that_a_rule_has_failed() {
    let dev = Dev::start("--topic t");
    let mut connection = dev.connect(1);
    produce(&mut connection, "t", batch(&[1]), -1);
    dev.run("fault add error --api Produce --error NOT_ENOUGH_REPLICAS --count 1");
    let mut send =
        |sequence| produce(&mut connection, "t", idempotent(7, 0, sequence), -1).error_code;
    assert_eq!([0, 1].map(&mut send), [ErrorCode::NOT_ENOUGH_REPLICAS; 2]);
    assert_eq!([0, 1].map(&mut send), [ErrorCode::NONE; 2]);
}

#[test]
fn a_rule_for_a_topic_reaches_a_consumer_with_a_fetch_session() {
    let dev = Dev::start("--topic a --topic b");
    let mut connection = dev.connect(1);
    produce(&mut connection, "a", batch(&[1]), -1);
    let mut full = FetchRequest { session_epoch: 0, ..fetch_request("a", 0, 0) };
    full.topics.extend(fetch_request("b", 0, 0).topics);
    let session_id = connection.ask(&full, 12).session_id;
    assert_ne!(session_id, 0);
    dev.run("fault add error --api Fetch --topic b --error OFFSET_OUT_OF_RANGE --count 1");
    let incremental = FetchRequest { session_id, session_epoch: 1, ..Default::default() };
    assert_eq!(connection.ask(&incremental, 12).error_code, ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
    let response = connection.ask(&full, 12);
    assert_eq!(response.session_id, 0);
    assert!(!records_of(&response.responses[0].partitions[0]).is_empty());
    assert_eq!(response.responses[1].partitions[0].error_code, ErrorCode::OFFSET_OUT_OF_RANGE);
}

#[test]
fn each_documented_api_returns_an_error_in_all_versions() {
    fn check<R: Request<Response: std::fmt::Debug>>(
        dev: &Dev,
        group: Option<&str>,
        fill: fn(&mut R),
    ) {
        let api = format!("{:?}", R::KEY);
        let rule =
            json!({ "api": api, "group": group, "action": "error", "error": "POLICY_VIOLATION" });
        assert_eq!(dev.call("POST /faults", &rule.to_string()).status, 201);
        let (mut connection, mut request) = (dev.connect(1), R::default());
        fill(&mut request);
        let served = milena_broker::api::api_table::find(R::KEY).unwrap().versions;
        for version in (0..30).filter(|it| served.contains(*it) && R::VERSIONS.contains(*it)) {
            let response = format!("{:?}", connection.ask(&request, version));
            assert!(response.contains("POLICY_VIOLATION"), "{api} {version}: {response}");
        }
    }
    let dev = &Dev::start("");
    check::<ProduceRequest>(dev, None, |it| *it = produce_request("t", batch(&[1]), 1));
    check::<FetchRequest>(dev, None, |it| *it = fetch_request("t", 0, 0));
    check::<api::list_offsets::ListOffsetsRequest>(dev, None, |it| {
        it.topics.push_mut(Default::default()).partitions.push(Default::default());
    });
    check::<api::offset_commit::OffsetCommitRequest>(dev, Some("g"), |it| {
        it.group_id = "g".into();
        it.topics.push_mut(Default::default()).partitions.push(Default::default());
    });
    check::<api::txn_offset_commit::TxnOffsetCommitRequest>(dev, Some("g"), |it| {
        it.group_id = "g".into();
        it.topics.push_mut(Default::default()).partitions.push(Default::default());
    });
    check::<api::join_group::JoinGroupRequest>(dev, Some("g"), |it| {
        it.group_id = "g".into();
    });
    check::<api::sync_group::SyncGroupRequest>(dev, Some("g"), |it| {
        it.group_id = "g".into();
    });
    check::<api::heartbeat::HeartbeatRequest>(dev, Some("g"), |it| {
        it.group_id = "g".into();
    });
    check::<api::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest>(dev, Some("g"), |it| {
        it.group_id = "g".into();
    });
    check::<api::add_offsets_to_txn::AddOffsetsToTxnRequest>(dev, Some("g"), |it| {
        it.group_id = "g".into();
    });
    check::<MetadataRequest>(dev, None, |it| {
        it.topics =
            Some(vec![MetadataRequestTopic { name: Some("t".into()), ..Default::default() }]);
    });
    check::<api::leave_group::LeaveGroupRequest>(dev, Some("g"), |it| it.group_id = "g".into());
    check::<api::share_group_heartbeat::ShareGroupHeartbeatRequest>(dev, Some("g"), |it| {
        it.group_id = "g".into();
    });
    check::<api::streams_group_heartbeat::StreamsGroupHeartbeatRequest>(dev, Some("g"), |it| {
        it.group_id = "g".into();
    });
    check::<api::init_producer_id::InitProducerIdRequest>(dev, None, |_| {});
    check::<api::end_txn::EndTxnRequest>(dev, None, |_| {});
}

#[test]
fn selectors_and_counts_hold_for_the_whole_cluster() {
    let dev = Dev::start("--nodes 2");
    let fails = |node, client, group: &str| {
        let request = HeartbeatRequest { group_id: group.into(), ..Default::default() };
        dev.connect(node).ask_as(client, &request, 4).error_code == ErrorCode::POLICY_VIOLATION
    };
    let add = "fault add error --api Heartbeat --error POLICY_VIOLATION";
    dev.run(&format!("{add} --node 2 --client-id c --group g"));
    assert_eq!([fails(1, "c", "g"), fails(2, "x", "g"), fails(2, "c", "x")], [false; 3]);
    assert!(fails(2, "c", "g"));
    dev.run("fault remove --all");
    dev.run(&format!("{add} --count 2"));
    assert_eq!([1, 2, 1, 2].map(|node| fails(node, "c", "g")), [true, true, false, false]);
}

#[test]
fn replication_is_exempt() {
    let dev = Dev::start("--nodes 3 --topic t --set min.insync.replicas=3");
    dev.run("fault add disconnect --api Fetch");
    dev.run_with_input("topic produce t", "replicated\n");
    assert_eq!(dev.hits(1), 0);
}

#[test]
fn lookups_of_a_group_fail_in_their_old_and_new_layouts() {
    let dev = Dev::start("");
    let (mut connection, code) = (dev.connect(1), ErrorCode::COORDINATOR_NOT_AVAILABLE);
    for api in ["FindCoordinator", "OffsetFetch"] {
        dev.run(&format!(
            "fault add error --api {api} --group g --error COORDINATOR_NOT_AVAILABLE"
        ));
    }
    let old = FindCoordinatorRequest { key: "g".into(), ..Default::default() };
    assert_eq!(connection.ask(&old, 3).error_code, code);
    let new = FindCoordinatorRequest { coordinator_keys: vec!["g".into()], ..Default::default() };
    assert_eq!(connection.ask(&new, 4).coordinators[0].error_code, code);
    let old = OffsetFetchRequest { group_id: "g".into(), ..Default::default() };
    assert_eq!(connection.ask(&old, 7).error_code, code);
    let mut new = OffsetFetchRequest::default();
    new.groups.push_mut(Default::default()).group_id = "g".into();
    assert_eq!(connection.ask(&new, 8).groups[0].error_code, code);
    assert_eq!([dev.hits(1), dev.hits(2)], [2, 2]);
}

#[test]
fn an_error_for_one_partition_spares_the_others_of_its_topic() {
    let dev = Dev::start("--topic t:2");
    dev.run("fault add error --api Produce --topic t --partition 1 --error NOT_ENOUGH_REPLICAS");
    assert_eq!(produce(&mut dev.connect(1), "t", batch(&[1]), -1).error_code, ErrorCode::NONE);
    let mut request = produce_request("t", batch(&[1]), -1);
    let partitions = &mut request.topic_data[0].partition_data;
    partitions.push(partitions[0].clone());
    partitions[1].index = PartitionIndex(1);
    let topics = dev.connect(1).ask(&request, 12).responses;
    let errors = Vec::from_iter(topics[0].partition_responses.iter().map(|it| it.error_code));
    assert_eq!(errors, [ErrorCode::NONE, ErrorCode::NOT_ENOUGH_REPLICAS]);
    assert_eq!((topics.len(), dev.hits(1), end_offset(&dev, "t")), (1, 1, 2));
}

#[test]
fn metadata_reports_one_partition_without_a_leader() {
    let dev = Dev::start("--topic t:2");
    dev.run("fault add error --api Metadata --topic t --partition 1 --error LEADER_NOT_AVAILABLE");
    let all = MetadataRequest { topics: None, ..Default::default() };
    let topics = dev.connect(1).ask(&all, 12).topics;
    let topic = topics.iter().find(|it| it.name.as_deref() == Some("t")).unwrap();
    let states = Vec::from_iter(topic.partitions.iter().map(|it| (it.error_code, it.leader_id)));
    let failed = (ErrorCode::LEADER_NOT_AVAILABLE, NodeId::NONE);
    assert_eq!(states, [(ErrorCode::NONE, NodeId(1)), failed]);
}

#[test]
fn removing_a_rule_releases_the_requests_that_it_delays() {
    let dev = Dev::start("--topic t");
    for (rule, removal) in [(1, "fault remove 1"), (2, "fault remove --all")] {
        dev.run("fault add delay --api Produce --delay-ms 600000");
        let mut held = dev.connect(1);
        held.send(&produce_request("t", batch(&[1]), -1), 12);
        until("the hit", || dev.hits(rule) == 1);
        dev.run(removal);
        assert!(held.frame().is_some(), "{removal}");
    }
}

#[test]
fn a_delay_is_not_reported_as_a_stall() {
    let dev = Dev::start("--topic t");
    dev.run("fault add delay --api Produce --delay-ms 5000");
    assert_eq!(produce(&mut dev.connect(1), "t", batch(&[1]), -1).error_code, ErrorCode::NONE);
    let log = dev.process.stderr();
    assert!(!log.contains("without a response"), "{log}");
}
