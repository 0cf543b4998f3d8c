//! Tests a single consumer group and its log with hand-written requests.

mod migration;
mod world;

use std::time::Duration;

use milena_coordinators::group::{MemberState, OffsetCommitter};
use milena_protocol::api::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;

use world::{ConsumerGroupFixture, assigned, code, heartbeat, join, of, owning, topic_id};

const SECOND: Duration = Duration::from_secs(1);

/// Builds a stable group of two members that share a topic with four partitions.
fn pair() -> (ConsumerGroupFixture, i32) {
    let mut world = ConsumerGroupFixture::new(&[("t", 4)]);
    world.send(&join("a", &["t"])).unwrap();
    world.wait(SECOND);
    world.send(&join("b", &["t"])).unwrap();
    world.send(&heartbeat("a", 2)).unwrap();
    let response = world.send(&owning("a", 2, &[("t", &[0, 1])])).unwrap();
    assert_eq!(response.member_epoch, 3);
    assert_eq!(assigned(&world.send(&heartbeat("b", 3)).unwrap()), of("t", &[2, 3]));
    assert_eq!(world.state(), "Stable");
    (world, 3)
}

/// Also checks that the same assignment is not sent repeatedly.
#[test]
fn the_first_member_gets_all_partitions_at_once() {
    let mut world = ConsumerGroupFixture::new(&[("t", 3), ("other", 2)]);
    assert_eq!(code(world.send(&heartbeat("a", 2))), ErrorCode::GROUP_ID_NOT_FOUND);
    let response = world.send(&join("a", &["t"])).unwrap();
    assert_eq!(response.member_id.as_deref(), Some("a"));
    assert_eq!(response.member_epoch, 2);
    assert_eq!(assigned(&response), of("t", &[0, 1, 2]));
    assert_eq!(world.state(), "Stable");
    let before = world.log.len();
    assert_eq!(assigned(&world.send(&heartbeat("a", 2)).unwrap()), None);
    assert_eq!(world.log.len(), before, "records without a change");
    // A full request gets a full response.
    let full = ConsumerGroupHeartbeatRequest {
        member_epoch: 2,
        topic_partitions: owning("a", 2, &[("t", &[0, 1, 2])]).topic_partitions,
        ..join("a", &["t"])
    };
    assert_eq!(assigned(&world.send(&full).unwrap()), of("t", &[0, 1, 2]));
    assert_eq!(world.log.len(), before);
}

#[test]
fn a_report_that_librdkafka_sends_before_it_takes_its_partitions_releases_none() {
    let mut world = ConsumerGroupFixture::new(&[("t", 4)]);
    world.is_librdkafka = true;
    assert_eq!(assigned(&world.send(&join("a", &["t"])).unwrap()), of("t", &[0, 1, 2, 3]));
    world.wait(SECOND);
    world.send(&join("b", &["t"])).unwrap();
    let repeated_join = ConsumerGroupHeartbeatRequest { member_epoch: 2, ..join("a", &["t"]) };
    assert_eq!(assigned(&world.send(&repeated_join).unwrap()), of("t", &[0, 1]));
    assert_eq!(assigned(&world.send(&heartbeat("b", 3)).unwrap()), None);
    // It has received the revocation by now.
    assert_eq!(world.send(&repeated_join).unwrap().member_epoch, 3);
    assert_eq!(assigned(&world.send(&heartbeat("b", 3)).unwrap()), of("t", &[2, 3]));
}

#[test]
fn librdkafka_gets_its_assignment_again_until_it_reports_it() {
    let (mut world, epoch) = pair();
    world.is_librdkafka = true;
    for (request, expected) in [
        (owning("b", epoch, &[("t", &[2])]), of("t", &[2, 3])),
        (owning("b", epoch, &[("t", &[1, 2])]), of("t", &[2, 3])),
        (heartbeat("b", epoch), of("t", &[2, 3])),
        (owning("b", epoch, &[("t", &[2, 3])]), None),
        (heartbeat("b", epoch), None),
    ] {
        assert_eq!(assigned(&world.send(&request).unwrap()), expected, "{request:?}");
    }
}

#[test]
fn librdkafka_gets_a_revocation_again_after_its_response_timed_out() {
    let mut world = ConsumerGroupFixture::new(&[("t", 4)]);
    world.is_librdkafka = true;
    world.send(&join("a", &["t"])).unwrap();
    assert_eq!(assigned(&world.send(&owning("a", 2, &[("t", &[0, 1, 2, 3])])).unwrap()), None);
    world.wait(SECOND);
    world.send(&join("b", &["t"])).unwrap();
    for _ in 0..2 {
        assert_eq!(assigned(&world.send(&heartbeat("a", 2)).unwrap()), of("t", &[0, 1]));
    }
}

#[test]
fn librdkafka_is_not_fenced_after_a_response_with_a_new_epoch_timed_out() {
    let (mut world, epoch) = pair();
    world.is_librdkafka = true;
    world.wait(SECOND);
    world.send(&join("c", &["other"])).unwrap();
    for _ in 0..2 {
        assert_eq!(world.send(&heartbeat("b", epoch)).unwrap().member_epoch, epoch + 1);
    }
}

#[test]
fn librdkafka_gets_the_configured_interval_even_during_a_rebalance() {
    for (is_librdkafka, is_set, expected) in
        [(false, true, 20), (true, false, 5000), (true, true, 5000)]
    {
        let mut world = ConsumerGroupFixture::new(&[("t", 4)]);
        world.is_librdkafka = is_librdkafka;
        world.settings.membership.is_heartbeat_interval_set = is_set;
        world.send(&join("a", &["t"])).unwrap();
        world.wait(SECOND);
        assert_eq!(world.send(&join("b", &["t"])).unwrap().heartbeat_interval_ms, expected);
    }
}

#[test]
fn an_incomplete_join_is_not_fatal_for_librdkafka() {
    let mut world = ConsumerGroupFixture::new(&[("t", 4)]);
    let request = ConsumerGroupHeartbeatRequest { rebalance_timeout_ms: -1, ..join("a", &["t"]) };
    assert_eq!(code(world.send(&request)), ErrorCode::INVALID_REQUEST);
    world.is_librdkafka = true;
    assert_eq!(code(world.send(&request)), ErrorCode::UNKNOWN_MEMBER_ID);
}

/// Metadata that does not fit in a batch would stop all groups of the coordinator when written.
#[test]
fn members_with_too_much_metadata_are_rejected() {
    let mut world = ConsumerGroupFixture::new(&[("t", 1)]);
    world.settings.membership.max_bytes = 2_000;
    let topics: Vec<String> = (0..200).map(|number| format!("topic-{number}")).collect();
    let topics: Vec<&str> = topics.iter().map(String::as_str).collect();
    assert_eq!(code(world.send(&join("a", &topics))), ErrorCode::UNKNOWN_SERVER_ERROR);
    assert!(world.log.is_empty());
    world.send(&join("a", &topics[..100])).unwrap();
    let written = world.log.len();
    assert_eq!(code(world.send(&join("b", &topics[..100]))), ErrorCode::UNKNOWN_SERVER_ERROR);
    assert_eq!(world.log.len(), written);
    // Replaced metadata no longer counts towards the limit.
    world.send(&join("a", &topics[50..100])).unwrap();
    world.send(&join("b", &topics[..1])).unwrap();
}

/// Version 0 clients do not generate their own member id.
#[test]
fn version_0_is_given_an_id() {
    let mut world = ConsumerGroupFixture::new(&[("t", 1)]);
    assert_eq!(code(world.send(&join("", &["t"]))), ErrorCode::INVALID_REQUEST);
    let response = world.send_as(0, &join("", &["t"])).unwrap();
    let id = response.member_id.unwrap();
    assert_eq!(id.len(), 22);
    world.send_as(0, &heartbeat(&id, 2)).unwrap();
    assert_eq!(code(world.send_as(0, &heartbeat("", 1))), ErrorCode::INVALID_REQUEST);
}

/// Two members must never read the same partition during a rebalance.
#[test]
fn a_partition_moves_after_it_is_revoked() {
    let mut world = ConsumerGroupFixture::new(&[("t", 4)]);
    world.send(&join("a", &["t"])).unwrap();
    world.wait(SECOND);
    let joined = world.send(&join("b", &["t"])).unwrap();
    assert_eq!(joined.member_epoch, 3, "a new member is in the new epoch at once");
    assert_eq!(assigned(&joined), Some(Vec::new()), "and owns nothing yet");
    assert_eq!(world.group.member("b").unwrap().state, MemberState::Unreleased);
    assert_eq!(world.state(), "Reconciling");

    let reported = world.send(&heartbeat("a", 2)).unwrap();
    assert_eq!(reported.member_epoch, 2, "it stays in its epoch until it has revoked");
    assert_eq!(assigned(&reported), of("t", &[0, 1]));
    assert_eq!(world.group.member("a").unwrap().state, MemberState::Unrevoked);
    // A heartbeat without a report does not revoke the partitions, nor does a report that still
    // contains them.
    assert_eq!(world.send(&heartbeat("a", 2)).unwrap().member_epoch, 2);
    assert_eq!(world.send(&owning("a", 2, &[("t", &[0, 1, 2, 3])])).unwrap().member_epoch, 2);
    assert_eq!(assigned(&world.send(&heartbeat("b", 3)).unwrap()), None);

    assert_eq!(world.send(&owning("a", 2, &[("t", &[0, 1])])).unwrap().member_epoch, 3);
    assert_eq!(assigned(&world.send(&heartbeat("b", 3)).unwrap()), of("t", &[2, 3]));
    assert_eq!(world.state(), "Stable");
}

/// A member's first request must contain all required fields.
#[test]
fn contradictory_requests_are_rejected() {
    let mut world = ConsumerGroupFixture::new(&[("t", 1)]);
    let full = join("a", &["t"]);
    let requests = [
        ConsumerGroupHeartbeatRequest { rebalance_timeout_ms: -1, ..full.clone() },
        ConsumerGroupHeartbeatRequest { subscribed_topic_names: None, ..full.clone() },
        ConsumerGroupHeartbeatRequest { topic_partitions: None, ..full.clone() },
        ConsumerGroupHeartbeatRequest {
            topic_partitions: owning("a", 0, &[("t", &[0])]).topic_partitions,
            ..full.clone()
        },
        ConsumerGroupHeartbeatRequest { group_id: "".into(), ..full.clone() },
        ConsumerGroupHeartbeatRequest { instance_id: Some("".into()), ..full.clone() },
        ConsumerGroupHeartbeatRequest { rack_id: Some("".into()), ..full.clone() },
        ConsumerGroupHeartbeatRequest { member_id: "m".repeat(40_000).into(), ..full.clone() },
        heartbeat("", 1),
        heartbeat("a", -2),
        heartbeat("a", -3),
    ];
    for request in requests {
        assert_eq!(code(world.send(&request)), ErrorCode::INVALID_REQUEST, "{request:?}");
    }
    let odd = ConsumerGroupHeartbeatRequest { server_assignor: Some("odd".into()), ..full.clone() };
    assert_eq!(code(world.send(&odd)), ErrorCode::UNSUPPORTED_ASSIGNOR);
    assert!(!world.group.is_recorded());
    world.send(&full).unwrap();
    let other = ConsumerGroupHeartbeatRequest { member_id: "x".into(), ..heartbeat("x", 2) };
    assert_eq!(code(world.send(&other)), ErrorCode::UNKNOWN_MEMBER_ID);
}

/// A member that missed a rebalance must not keep reading other members' partitions.
#[test]
fn another_epoch_is_fenced_unless_a_response_was_lost() {
    let (mut world, epoch) = pair();
    assert_eq!(code(world.send(&heartbeat("a", epoch + 1))), ErrorCode::FENCED_MEMBER_EPOCH);
    assert_eq!(code(world.send(&heartbeat("a", epoch - 1))), ErrorCode::FENCED_MEMBER_EPOCH);
    // It owns only partitions that were assigned to it, and has not received its new epoch.
    let response = world.send(&owning("a", epoch - 1, &[("t", &[0, 1])])).unwrap();
    assert_eq!(response.member_epoch, epoch);
    let more = owning("a", epoch - 1, &[("t", &[0, 1, 2])]);
    assert_eq!(code(world.send(&more)), ErrorCode::FENCED_MEMBER_EPOCH);
}

/// A member that misses several responses in a row is not fenced.
#[test]
fn several_responses_may_be_lost() {
    let mut world = ConsumerGroupFixture::new(&[("t", 4)]);
    world.send(&join("a", &["t"])).unwrap();
    world.wait(SECOND);
    world.send(&join("b", &["t"])).unwrap();
    world.send(&heartbeat("a", 2)).unwrap();
    world.wait(SECOND);
    world.send(&join("c", &["t"])).unwrap();
    // It revokes, moves to the next epoch and misses the response, three times.
    for _ in 0..3 {
        let response = world.send(&owning("a", 2, &[("t", &[0, 1])])).unwrap();
        assert_eq!(response.member_epoch, 4);
        world.wait(Duration::from_millis(10));
    }
    world.send(&heartbeat("a", 4)).unwrap();
}

/// A fenced client rejoins with its old member id.
#[test]
fn a_member_may_join_again_with_its_id() {
    let (mut world, epoch) = pair();
    let response = world.send(&join("a", &["t"])).unwrap();
    assert_eq!(response.member_epoch, epoch);
    assert_eq!(assigned(&response), of("t", &[0, 1]));
    // Also while it has to revoke partitions.
    world.wait(SECOND);
    world.send(&join("c", &["t"])).unwrap();
    world.send(&heartbeat("b", epoch)).unwrap();
    assert_eq!(world.group.member("b").unwrap().state, MemberState::Unrevoked);
    let response = world.send(&join("b", &["t"])).unwrap();
    assert_eq!(response.member_epoch, epoch + 1, "a joining member owns nothing");
}

#[test]
fn partitions_of_a_leaving_member_are_free_at_once() {
    let (mut world, _) = pair();
    world.wait(SECOND);
    let response = world.send(&heartbeat("a", -1)).unwrap();
    assert_eq!((response.member_epoch, response.member_id.as_deref()), (-1, Some("a")));
    assert_eq!(code(world.send(&heartbeat("a", -1))), ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(code(world.send(&heartbeat("a", 3))), ErrorCode::UNKNOWN_MEMBER_ID);
    let response = world.send(&heartbeat("b", 3)).unwrap();
    assert_eq!(assigned(&response), of("t", &[0, 1, 2, 3]));
    assert_eq!(response.member_epoch, 4);
    world.send(&heartbeat("b", -1)).unwrap();
    assert_eq!(world.state(), "Empty");
    let tombstones = world.group.tombstones();
    world.append(tombstones);
    assert!(!world.group.is_recorded() && world.group.deadline().is_none());
}

#[test]
fn a_silent_member_is_removed_after_its_session() {
    let (mut world, _) = pair();
    world.wait(44 * SECOND);
    world.send(&heartbeat("b", 3)).unwrap();
    world.wait(2 * SECOND);
    assert_eq!(world.group.member_count(), 1);
    assert_eq!(code(world.send(&heartbeat("a", 3))), ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(assigned(&world.send(&heartbeat("b", 3)).unwrap()), of("t", &[0, 1, 2, 3]));
    // A coordinator failover restarts all session timeouts.
    world.restart();
    world.wait(44 * SECOND);
    assert_eq!(world.group.member_count(), 1);
    world.wait(2 * SECOND);
    assert_eq!(world.state(), "Empty");
}

/// A member that never revokes its partitions must not block the whole group.
#[test]
fn a_member_that_does_not_revoke_in_time_is_fenced() {
    for restarts in [false, true] {
        let (mut world, epoch) = pair();
        world.wait(SECOND);
        world.send(&join("c", &["t"])).unwrap();
        let reported = world.send(&heartbeat("b", epoch)).unwrap();
        let kept = assigned(&reported).unwrap_or_else(|| of("t", &[2, 3]).unwrap());
        assert_eq!(kept.len(), 1, "one of two moves to the new member");
        let late = if restarts { 11 } else { 5 };
        world.wait(Duration::from_secs(5));
        if restarts {
            world.restart();
        }
        for _ in 0..late {
            world.wait(SECOND);
            let _ = world.send(&heartbeat("b", epoch));
        }
        assert!(world.group.member("b").is_none(), "heartbeats alone do not help");
    }
}

/// Fields that a heartbeat omits keep their values.
#[test]
fn omitted_fields_stay() {
    let mut world = ConsumerGroupFixture::new(&[("t", 2), ("u", 2)]);
    let first = ConsumerGroupHeartbeatRequest {
        rack_id: Some("r".into()),
        server_assignor: Some("range".into()),
        ..join("a", &["t"])
    };
    world.send(&first).unwrap();
    world.send(&heartbeat("a", 2)).unwrap();
    let member = world.group.member("a").unwrap();
    assert_eq!(member.rack_id.as_deref(), Some("r"));
    assert_eq!(member.assignor.as_deref(), Some("range"));
    assert_eq!(member.rebalance_timeout_ms, 10_000);
    assert!(member.topics.contains("t"));
    world.wait(SECOND);
    // Another subscription increases the group epoch.
    let other = ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: Some(vec!["u".into()]),
        ..heartbeat("a", 2)
    };
    let response = world.send(&other).unwrap();
    assert_eq!((response.member_epoch, assigned(&response)), (2, Some(Vec::new())));
    let response = world.send(&owning("a", 2, &[])).unwrap();
    assert_eq!((response.member_epoch, assigned(&response)), (3, of("u", &[0, 1])));
}

/// New partitions are assigned without waiting for a member to join or leave.
#[test]
fn changes_of_topics_are_noticed() {
    let mut world = ConsumerGroupFixture::new(&[("t", 1)]);
    world.send(&join("a", &["t", "later"])).unwrap();
    world.wait(SECOND);
    world.topics.grow("t", 3);
    let response = world.send(&heartbeat("a", 2)).unwrap();
    assert_eq!((response.member_epoch, assigned(&response)), (3, of("t", &[0, 1, 2])));
    world.wait(SECOND);
    world.topics.grow("unrelated", 3);
    assert_eq!(world.send(&heartbeat("a", 3)).unwrap().member_epoch, 3);
    world.topics.grow("later", 1);
    let records = world.group.metadata_changed(world.now(), &world.topics.image, &world.settings);
    world.append(records);
    assert_eq!(world.group.epoch(), 4, "also without a heartbeat");
    let response = world.send(&heartbeat("a", 3)).unwrap();
    assert_eq!(assigned(&response).unwrap().len(), 4);
    world.wait(SECOND);
    world.topics.remove("t");
    let response = world.send(&heartbeat("a", 4)).unwrap();
    assert_eq!(assigned(&response), of("later", &[0]));
    assert_eq!(world.send(&owning("a", 4, &[("later", &[0])])).unwrap().member_epoch, 5);
}

/// A regex subscription picks up new topics and drops deleted ones.
#[test]
fn expressions_follow_the_topics() {
    let mut world = ConsumerGroupFixture::new(&[("orders-1", 1), ("my-orders-1", 1)]);
    let by = |expression: &str, epoch| ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: None,
        subscribed_topic_regex: Some(expression.into()),
        member_epoch: epoch,
        ..join("a", &[])
    };
    assert_eq!(code(world.send(&by("[", 0))), ErrorCode::INVALID_REGULAR_EXPRESSION);
    assert!(!world.group.is_recorded());
    let response = world.send(&by("orders-.*", 0)).unwrap();
    assert_eq!(assigned(&response), of("orders-1", &[0]));
    assert!(world.group.subscribes("orders-1") && !world.group.subscribes("my-orders-1"));
    world.wait(SECOND);
    world.topics.grow("orders-2", 2);
    assert_eq!(assigned(&world.send(&heartbeat("a", 2)).unwrap()).unwrap().len(), 3);
    world.restart();
    assert!(world.group.subscribes("orders-2"));
    // An empty expression ends the subscription.
    world.wait(SECOND);
    let other = ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: Some(vec!["my-orders-1".into()]),
        topic_partitions: Some(Vec::new()),
        ..by("", 2)
    };
    let response = world.send(&other).unwrap();
    assert_eq!(assigned(&response), of("my-orders-1", &[0]));
    assert!(!world.group.subscribes("orders-1"));
}

/// Also checks that two members cannot share an instance id.
#[test]
fn a_static_member_gets_its_partitions_back() {
    let named = |id: &str, epoch| ConsumerGroupHeartbeatRequest {
        instance_id: Some("i".into()),
        ..if epoch == 0 { join(id, &["t"]) } else { heartbeat(id, epoch) }
    };
    let (mut world, _) = pair();
    world.wait(SECOND);
    world.send(&named("s", 0)).unwrap();
    for (id, owned) in [("a", vec![0, 1]), ("b", vec![2, 3])] {
        let response = world.send(&heartbeat(id, 3)).unwrap();
        let owned = assigned(&response).map_or(owned, |it| it.iter().map(|it| it.1).collect());
        world.send(&owning(id, 3, &[("t", &owned)])).unwrap();
    }
    let mine = assigned(&world.send(&named("s", 4)).unwrap()).unwrap();
    assert!(!mine.is_empty());
    assert_eq!(world.state(), "Stable");
    // No other member can use its instance id while it is live.
    assert_eq!(code(world.send(&named("s2", 0))), ErrorCode::UNRELEASED_INSTANCE_ID);
    assert_eq!(code(world.send(&named("s2", 4))), ErrorCode::FENCED_INSTANCE_ID);
    assert_eq!(code(world.send(&named("s2", -2))), ErrorCode::FENCED_INSTANCE_ID);
    // It missed the response to its join and is still the same process.
    assert_eq!(assigned(&world.send(&named("s", 0)).unwrap()), Some(mine.clone()));

    let epoch = world.group.epoch();
    assert_eq!(world.send(&named("s", -2)).unwrap().member_epoch, -2);
    assert_eq!(code(world.send(&named("s", 4))), ErrorCode::FENCED_MEMBER_EPOCH);
    assert!(world.group.owner(mine[0].0, PartitionIndex(mine[0].1)).is_some(), "it is kept");
    world.restart();
    let back = world.send(&named("s2", 0)).unwrap();
    assert_eq!((back.member_epoch, assigned(&back)), (4, Some(mine)));
    assert_eq!(world.group.epoch(), epoch, "no new assignment");
    assert!(world.group.member("s").is_none());
    assert_eq!(world.state(), "Stable");
    assert_eq!(code(world.send(&named("s", 4))), ErrorCode::FENCED_INSTANCE_ID);
    // It leaves temporarily and does not return in time.
    world.send(&named("s2", -2)).unwrap();
    world.wait(Duration::from_secs(40));
    for id in ["a", "b"] {
        world.send(&heartbeat(id, 4)).unwrap();
    }
    world.wait(Duration::from_secs(10));
    assert_eq!(world.group.member_count(), 2);
    assert_eq!(code(world.send(&named("s2", 4))), ErrorCode::UNKNOWN_MEMBER_ID);
}

#[test]
fn a_full_group_rejects_new_members() {
    let (mut world, epoch) = pair();
    world.settings.membership.max_size = 2;
    assert_eq!(code(world.send(&join("c", &["t"]))), ErrorCode::GROUP_MAX_SIZE_REACHED);
    world.send(&heartbeat("a", epoch)).unwrap();
    world.send(&join("a", &["t"])).unwrap();
}

/// A former owner's offsets must not overwrite those of the current owner.
#[test]
fn commits_with_an_older_epoch_need_continuous_ownership() {
    let (mut world, _) = pair();
    let by = |member_id, epoch| OffsetCommitter {
        member_id,
        instance_id: None,
        epoch,
        in_transaction: false,
        version: 9,
    };
    let of_t = |world: &ConsumerGroupFixture, committer: &OffsetCommitter<'_>, index| {
        world.group.check_commit_of(committer, topic_id("t"), PartitionIndex(index))
    };
    let stale = Err(ErrorCode::STALE_MEMBER_EPOCH);
    let (current, older) = (by("a", 3), by("a", 2));
    for committer in [&current, &older] {
        assert_eq!(world.group.check_commit(committer), Ok(()));
        assert_eq!(of_t(&world, committer, 1), Ok(()));
    }
    assert_eq!(
        of_t(&world, &current, 3),
        Ok(()),
        "its current epoch may commit for all partitions"
    );
    assert_eq!(of_t(&world, &older, 3), stale, "another member owns it now");
    assert_eq!(of_t(&world, &by("b", 2), 3), stale, "it was assigned in epoch 3");
    assert_eq!(code(world.group.check_commit(&by("a", 4))), ErrorCode::STALE_MEMBER_EPOCH);
    assert_eq!(code(world.group.check_commit(&by("x", 3))), ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(code(world.group.check_commit(&by("", -1))), ErrorCode::UNKNOWN_MEMBER_ID);
    let old_client = OffsetCommitter { version: 8, ..by("a", 3) };
    assert_eq!(code(world.group.check_commit(&old_client)), ErrorCode::UNSUPPORTED_VERSION);
    let in_transaction = OffsetCommitter { in_transaction: true, version: 3, ..by("", -1) };
    assert_eq!(world.group.check_commit(&in_transaction), Ok(()));
    assert_eq!(of_t(&world, &in_transaction, 0), Ok(()));

    assert_eq!(world.group.check_fetch(None, -1), Ok(()));
    assert_eq!(world.group.check_fetch(Some("a"), 3), Ok(()));
    assert_eq!(world.group.check_fetch(Some("a"), 2), stale);
    assert_eq!(world.group.check_fetch(Some("x"), 1), Err(ErrorCode::UNKNOWN_MEMBER_ID));
    // Tools may set the offsets of an empty group.
    world.send(&heartbeat("a", -1)).unwrap();
    world.send(&heartbeat("b", -1)).unwrap();
    assert_eq!(world.group.check_commit(&by("", -1)), Ok(()));
}

#[test]
fn a_description_shows_all_assignments() {
    let (mut world, _) = pair();
    world.wait(SECOND);
    world.send(&join("c", &["t"])).unwrap();
    let group = world.group.describe(&world.topics.image, &world.settings);
    assert_eq!((group.group_id.as_str(), group.group_state.as_str()), ("g", "Reconciling"));
    assert_eq!((group.group_epoch, group.assignment_epoch), (4, 4));
    assert_eq!(group.assignor_name.as_str(), "uniform");
    let ids: Vec<&str> = group.members.iter().map(|member| member.member_id.as_str()).collect();
    assert_eq!(ids, ["a", "b", "c"]);
    let member = &group.members[0];
    assert_eq!((member.client_id.as_str(), member.client_host.as_str()), ("client", "/127.0.0.1"));
    assert_eq!(member.assignment.topic_partitions[0].topic_name.as_str(), "t");
    assert_eq!(member.assignment.topic_partitions[0].partitions.len(), 2);
    assert_eq!((member.member_type, member.member_epoch), (1, 3));
    assert!(group.members[2].assignment.topic_partitions.is_empty());
    assert_eq!(group.members[2].target_assignment.topic_partitions.len(), 1);
    // The change has not led to a new assignment yet.
    world.send(&join("d", &["t"])).unwrap();
    assert_eq!(world.state(), "Assigning");
}

#[test]
fn a_description_includes_the_partitions_that_are_being_revoked() {
    let mut world = ConsumerGroupFixture::new(&[("t", 4)]);
    world.send(&join("a", &["t"])).unwrap();
    world.wait(SECOND);
    world.send(&join("b", &["t"])).unwrap();
    assert_eq!(assigned(&world.send(&heartbeat("a", 2)).unwrap()), of("t", &[0, 1]));
    let group = world.group.describe(&world.topics.image, &world.settings);
    assert_eq!(group.members[0].assignment.topic_partitions[0].partitions.len(), 4);
    assert_eq!(group.members[0].subscribed_topic_regex.as_deref(), Some(""));
}

#[test]
fn most_members_choose_the_assignor() {
    let mut world = ConsumerGroupFixture::new(&[("t", 4)]);
    let with = |id: &str, name: &str| ConsumerGroupHeartbeatRequest {
        server_assignor: Some(name.into()),
        ..join(id, &["t"])
    };
    for (id, name) in [("a", "range"), ("b", "uniform"), ("c", "range")] {
        world.send(&with(id, name)).unwrap();
    }
    assert_eq!(world.group.assignor(&world.settings).name(), "range");
    world.send(&with("d", "uniform")).unwrap();
    assert_eq!(world.group.assignor(&world.settings).name(), "uniform", "the first configured");
}

#[test]
fn the_group_is_assigned_again_when_its_assignor_changes() {
    let (mut world, epoch) = pair();
    for (name, expected) in [("uniform", epoch), ("range", epoch + 1)] {
        world.wait(SECOND);
        let request = ConsumerGroupHeartbeatRequest {
            server_assignor: Some(name.into()),
            ..heartbeat("a", epoch)
        };
        assert_eq!(world.send(&request).unwrap().member_epoch, expected, "{name}");
    }
}

/// A decision whose records were not written must have no effect. Otherwise a new partition could
/// be missed, or the group could wait for a member that never joined.
#[test]
fn a_rejected_append_leaves_nothing_behind() {
    let mut world = ConsumerGroupFixture::new(&[("t", 2)]);
    world.reject(&join("a", &["t"]));
    assert!(!world.group.is_recorded());
    world.wait(60 * SECOND);
    assert_eq!(world.group.deadline(), None);

    world.send(&join("a", &["t"])).unwrap();
    world.wait(SECOND);
    world.topics.grow("t", 3);
    world.reject(&heartbeat("a", 2));
    world.reject(&join("b", &["t"]));
    assert_eq!((world.group.epoch(), world.group.member_count()), (2, 1));
    world.wait(SECOND);
    let response = world.send(&heartbeat("a", 2)).unwrap();
    assert_eq!((response.member_epoch, assigned(&response)), (3, of("t", &[0, 1, 2])));
    world.wait(60 * SECOND);
    assert_eq!((world.state(), world.group.deadline()), ("Empty", None));
}

/// A static member that leaves during a revocation must not time out repeatedly.
#[test]
fn a_member_that_leaves_temporarily_has_nothing_to_revoke() {
    let mut world = ConsumerGroupFixture::new(&[("t", 2)]);
    let named = |request: ConsumerGroupHeartbeatRequest| ConsumerGroupHeartbeatRequest {
        instance_id: Some("i".into()),
        ..request
    };
    world.send(&named(join("b", &["t"]))).unwrap();
    world.wait(SECOND);
    world.send(&join("c", &["t"])).unwrap();
    world.send(&named(heartbeat("b", 2))).unwrap();
    assert_eq!(world.group.member("b").unwrap().state, MemberState::Unrevoked);
    world.send(&named(heartbeat("b", -2))).unwrap();
    assert_eq!(assigned(&world.send(&heartbeat("c", 3)).unwrap()), of("t", &[1]));
    world.wait(20 * SECOND);
    assert!(world.group.member("b").is_some(), "its session has not ended");
    world.wait(30 * SECOND);
    assert!(world.group.member("b").is_none());
}

/// A group of fifty must converge faster than it does in Apache Kafka.
#[test]
fn fifty_members_and_one_more_are_assigned_within_half_a_second() {
    let mut world = ConsumerGroupFixture::new(&[("t", 100)]);
    let mut consumers: Vec<TestConsumer> = Vec::new();
    // They join within a tenth of a second.
    for at in 0..50 {
        world.wait(Duration::from_millis(2));
        consumers.push(TestConsumer::join(&mut world, &format!("m{at:02}")));
    }
    let began = world.now - 100;
    let took = converge(&mut world, &mut consumers) - began;
    assert!(took <= 500, "fifty members took {took} ms");
    world.wait(Duration::from_secs(1));
    for consumer in &mut consumers {
        // Their heartbeats are spread over the interval, as in practice.
        consumer.next_at = world.now + consumer.number * 6;
    }
    let began = world.now;
    consumers.push(TestConsumer::join(&mut world, "one-more"));
    let took = converge(&mut world, &mut consumers) - began;
    assert!(took <= 500, "one more took {took} ms");
    let counts: Vec<usize> = consumers.iter().map(|it| it.owned.len()).collect();
    assert!(counts.iter().all(|count| (1..=2).contains(count)), "{counts:?}");
}

/// A client that follows its assignment, and reports as soon as it has revoked partitions.
struct TestConsumer {
    id: String,
    number: u64,
    epoch: i32,
    owned: Vec<i32>,
    has_news: bool,
    next_at: u64,
}

impl TestConsumer {
    fn join(world: &mut ConsumerGroupFixture, id: &str) -> Self {
        let response = world.send(&join(id, &["t"])).unwrap();
        let number = world.group.member_count() as u64;
        let mut consumer = Self {
            id: id.into(),
            number,
            epoch: 0,
            owned: Vec::new(),
            has_news: false,
            next_at: 0,
        };
        consumer.receive(world.now, &response);
        consumer
    }

    fn receive(
        &mut self,
        now: u64,
        response: &milena_protocol::api::consumer_group_heartbeat::ConsumerGroupHeartbeatResponse,
    ) {
        self.epoch = response.member_epoch;
        self.next_at = now + response.heartbeat_interval_ms as u64;
        self.has_news = false;
        if let Some(assigned) = assigned(response) {
            self.owned = assigned.iter().map(|(_, index)| *index).collect();
            self.has_news = true;
            // Revoking partitions and committing takes a moment.
            self.next_at = now + 5;
        }
    }

    fn beat(&mut self, world: &mut ConsumerGroupFixture) {
        let request = if self.has_news {
            owning(&self.id, self.epoch, &[("t", &self.owned)])
        } else {
            heartbeat(&self.id, self.epoch)
        };
        let response = world.send(&request).unwrap();
        self.receive(world.now, &response);
    }
}

/// Sends heartbeats when they are due until the group has converged, and returns the time of that.
fn converge(world: &mut ConsumerGroupFixture, consumers: &mut [TestConsumer]) -> u64 {
    while world.state() != "Stable" || consumers.iter().any(|it| it.has_news) {
        let next = consumers.iter_mut().min_by_key(|it| it.next_at).unwrap();
        let wait = next.next_at.saturating_sub(world.now);
        world.wait(Duration::from_millis(wait));
        next.beat(world);
    }
    world.now
}
