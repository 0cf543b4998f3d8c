//! Classic groups: joining, assignment, heartbeats and leaving.

use std::time::Duration;

use bytes::Bytes;
use milena_coordinators::group::{GroupRequest, GroupRequestContext, GroupSettings, Reply};
use milena_protocol::api::sync_group::SyncGroupRequest;
use milena_protocol::error_code::ErrorCode;

use super::world::{
    CoordinatorFixture, GROUP, JoiningMember, REBALANCE_MS, SESSION_MS, reads, undelayed_settings,
};

const NONE: ErrorCode = ErrorCode::NONE;

/// Otherwise, a client that rejoins after a lost response would become two members.
#[test]
fn a_new_member_gets_its_id_first() {
    let mut world = CoordinatorFixture::new();
    let mut member = JoiningMember::new();
    let reported = world.join(&member);
    assert_eq!(reported.error_code, ErrorCode::MEMBER_ID_REQUIRED);
    member.id = reported.member_id.to_string();
    assert!(member.id.starts_with("client-"), "{}", member.id);
    let joined = world.join(&member);
    assert_eq!((joined.error_code, joined.generation_id, joined.members.len()), (NONE, 1, 1));
    // Older clients do not support this.
    let old = JoiningMember { version: 3, ..JoiningMember::new() };
    let mut world = CoordinatorFixture::new();
    assert_eq!(world.join(&old).error_code, NONE);
}

/// A member id is longer than the client id that it starts with, and neither a response nor a
/// record can hold more than 32,767 bytes. Such a request must not crash the broker.
#[test]
fn an_id_that_is_too_long_is_rejected() {
    let uuid_bytes = 37;
    let name = |bytes: usize| "n".repeat(bytes - uuid_bytes);
    for version in [3, 9] {
        let mut world = CoordinatorFixture::new();
        let too_long = JoiningMember { client_id: name(0x8000), version, ..JoiningMember::new() };
        assert_eq!(world.join(&too_long).error_code, ErrorCode::INVALID_REQUEST);
        assert_eq!(world.written(), 0, "{GROUP} was never there");
        let longest = JoiningMember { client_id: name(0x7fff), ..too_long };
        assert_eq!(world.join(&longest).member_id.len(), 0x7fff);
    }
    let mut world = CoordinatorFixture::new();
    assert_eq!(
        world.join(&JoiningMember::named(name(0x8000).leak())).error_code,
        ErrorCode::INVALID_REQUEST
    );
}

/// Accepting an unknown member id would bring back members of a deleted group.
#[test]
fn an_unknown_id_is_rejected() {
    let mut world = CoordinatorFixture::new();
    let outsider = JoiningMember { id: "stranger".into(), ..JoiningMember::new() };
    assert_eq!(world.join(&outsider).error_code, ErrorCode::UNKNOWN_MEMBER_ID);
    world.stable(1);
    assert_eq!(world.join(&outsider).error_code, ErrorCode::UNKNOWN_MEMBER_ID);
}

/// The delay avoids one rebalance per member of a new group.
#[test]
fn the_first_generation_waits_for_more_members() {
    let mut world = CoordinatorFixture::with(GroupSettings {
        initial_rebalance_delay: Duration::from_secs(3),
        ..GroupSettings::default()
    });
    let old = || JoiningMember { version: 3, ..JoiningMember::new() };
    let first = world.send_join(&old());
    world.pass(2_900);
    let second = world.send_join(&old());
    world.pass(200);
    assert!(world.joined(first).is_none(), "another member has joined, so the delay is extended");
    world.pass(3_000);
    let (first, second) = (world.joined(first).unwrap(), world.joined(second).unwrap());
    assert_eq!((first.generation_id, second.generation_id), (1, 1));
    assert_eq!(
        first.members.len() + second.members.len(),
        2,
        "only the leader gets the list of members"
    );
}

#[test]
fn members_get_the_assignment_of_the_leader() {
    let mut world = CoordinatorFixture::new();
    let (members, generation) = world.stable(3);
    for member in &members {
        let part = world.sync(&member.id, generation, &[]);
        assert_eq!(part.assignment, format!("of {}", member.id).as_bytes());
        assert_eq!(world.heartbeat(&member.id, generation), NONE);
    }
}

#[test]
fn heartbeats_announce_a_rebalance() {
    let mut world = CoordinatorFixture::new();
    assert_eq!(world.heartbeat("anyone", 1), ErrorCode::UNKNOWN_MEMBER_ID);
    let (members, generation) = world.stable(2);
    let id = &members[1].id;
    assert_eq!(world.heartbeat(id, generation - 1), ErrorCode::ILLEGAL_GENERATION);
    assert_eq!(world.heartbeat("anyone", generation), ErrorCode::UNKNOWN_MEMBER_ID);
    let ticket = world.send_join(&members[0]);
    assert!(world.joined(ticket).is_none());
    assert_eq!(world.heartbeat(id, generation), ErrorCode::REBALANCE_IN_PROGRESS);
    let rejected = world.sync(id, generation, &[]).error_code;
    assert_eq!(rejected, ErrorCode::REBALANCE_IN_PROGRESS);
}

#[test]
fn a_silent_member_is_removed() {
    let mut world = CoordinatorFixture::new();
    let (members, generation) = world.stable(2);
    world.pass(SESSION_MS as u64 - 1);
    assert_eq!(world.heartbeat(&members[0].id, generation), NONE);
    world.pass(1);
    let stays = &members[0];
    assert_eq!(world.heartbeat(&stays.id, generation), ErrorCode::REBALANCE_IN_PROGRESS);
    let joined = world.join(stays);
    assert_eq!((joined.generation_id, joined.members.len()), (generation + 1, 1));
    assert_eq!(world.heartbeat(&members[1].id, generation), ErrorCode::UNKNOWN_MEMBER_ID);
}

/// One hanging member must not block the others.
#[test]
fn a_rebalance_does_not_wait_for_ever() {
    let mut world = CoordinatorFixture::new();
    let (members, generation) = world.stable(2);
    let ticket = world.send_join(&members[0]);
    for _ in 0..REBALANCE_MS / 5_000 {
        world.pass(5_000);
        // It sends heartbeats, but does not join.
        world.heartbeat(&members[1].id, generation);
    }
    let joined = world.joined(ticket).unwrap();
    assert_eq!((joined.generation_id, joined.members.len()), (generation + 1, 1));
    // The leader does not assign, and is removed after its timeout.
    let leader = &members[0].id;
    for _ in 0..REBALANCE_MS / 5_000 {
        assert_eq!(world.heartbeat(leader, generation + 1), NONE);
        world.pass(5_000);
    }
    assert_eq!(world.heartbeat(leader, generation + 1), ErrorCode::UNKNOWN_MEMBER_ID);
}

/// A lost JoinGroup response must not cause a rebalance.
#[test]
fn a_follower_that_joins_again_causes_no_rebalance() {
    let mut world = CoordinatorFixture::new();
    let (members, generation) = world.stable(2);
    assert_eq!(world.join(&members[1]).generation_id, generation);
    // Its subscription has changed, so the leader must assign again.
    let changed = JoiningMember { metadata: reads(&["other"]), ..members[1].clone() };
    let follower = world.send_join(&changed);
    assert!(world.joined(follower).is_none());
    assert_eq!(world.join(&members[0]).generation_id, generation + 1);
    assert_eq!(world.joined(follower).unwrap().generation_id, generation + 1);
}

/// The partitions of a closed consumer are reassigned without waiting for its session to expire.
#[test]
fn leaving_starts_a_rebalance_at_once() {
    let mut world = CoordinatorFixture::new();
    let (members, generation) = world.stable(2);
    assert_eq!(world.leave(&members[0].id), NONE);
    let left = &members[1];
    assert_eq!(world.heartbeat(&left.id, generation), ErrorCode::REBALANCE_IN_PROGRESS);
    let joined = world.join(left);
    assert_eq!((joined.leader.as_str(), joined.members.len()), (left.id.as_str(), 1));
    assert_eq!(world.leave(&left.id), NONE);
    assert_eq!(world.leave(&left.id), ErrorCode::UNKNOWN_MEMBER_ID);
}

/// Restarting a static member causes no rebalance, and its hanging old process can no longer commit
/// offsets.
#[test]
fn a_returning_static_member_keeps_its_place() {
    let mut world = CoordinatorFixture::new();
    let first = world.join(&JoiningMember::named("one"));
    assert_eq!((first.error_code, first.generation_id), (NONE, 1));
    let old = first.member_id.to_string();
    assert_eq!(world.sync(&old, 1, &[(&old, "all")]).assignment, "all");

    let again = world.join(&JoiningMember::named("one"));
    assert_eq!((again.generation_id, again.skip_assignment), (1, true));
    let new = again.member_id.to_string();
    assert_ne!(new, old);
    assert_eq!(world.sync(&new, 1, &[]).assignment, "all");
    let stale = JoiningMember { id: old, ..JoiningMember::named("one") };
    assert_eq!(world.join(&stale).error_code, ErrorCode::FENCED_INSTANCE_ID);
    // An older client must not believe that it is the leader, because its assignment would be
    // ignored.
    let older = JoiningMember { version: 8, ..JoiningMember::named("one") };
    let reported = world.join(&older);
    assert_eq!(reported.leader.as_str(), new);
    assert!(reported.members.is_empty());
}

/// Java clients include their generation in the metadata, which must not cause a rebalance on each
/// restart.
#[test]
fn a_static_member_may_change_its_metadata() {
    let mut world = CoordinatorFixture::new();
    let old = world.join(&JoiningMember::named("one")).member_id.to_string();
    assert_eq!(world.sync(&old, 1, &[(&old, "all")]).error_code, NONE);
    let other = || JoiningMember { metadata: reads(&["other"]), ..JoiningMember::named("one") };
    let again = world.join(&other());
    assert_eq!((again.generation_id, again.skip_assignment), (1, true));
    // With another protocol the group rebalances.
    let response = world.join(&JoiningMember { protocols: vec!["sticky".into()], ..other() });
    assert_eq!(response.error_code, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
    let both = vec!["sticky".into(), "range".into()];
    let joined = world.join(&JoiningMember { protocols: both, ..other() });
    assert_eq!((joined.generation_id, joined.protocol_name.as_deref()), (2, Some("sticky")));
}

/// A member must not use the assignment of another protocol (KIP-559).
#[test]
fn a_sync_names_its_protocol() {
    let mut world = CoordinatorFixture::new();
    let (members, generation) = world.stable(1);
    let mut sync = |names: [Option<&str>; 2], version| {
        let caller = GroupRequestContext { version, ..GroupRequestContext::default() };
        let request = SyncGroupRequest {
            group_id: GROUP.into(),
            generation_id: generation,
            member_id: members[0].id.as_str().into(),
            protocol_type: names[0].map(Into::into),
            protocol_name: names[1].map(Into::into),
            ..Default::default()
        };
        match world.ask(GroupRequest::Sync(caller, request)) {
            Reply::Sync(response) => response.error_code,
            other => panic!("{other:?}"),
        }
    };
    let inconsistent = ErrorCode::INCONSISTENT_GROUP_PROTOCOL;
    assert_eq!(sync([None, None], 4), NONE);
    assert_eq!(sync([None, None], 5), inconsistent);
    assert_eq!(sync([Some("consumer"), None], 5), inconsistent);
    assert_eq!(sync([Some("consumer"), Some("sticky")], 5), inconsistent);
    assert_eq!(sync([Some("consumer"), Some("range")], 5), NONE);
}

/// A broker restart must not make its groups rebalance.
#[test]
fn a_group_survives_its_coordinator() {
    let mut world = CoordinatorFixture::new();
    let (members, generation) = world.stable(3);
    world.pass(SESSION_MS as u64 - 1);
    world.crash();
    // All session timeouts restart, because no member could send a heartbeat.
    world.pass(SESSION_MS as u64 - 1);
    for member in &members {
        assert_eq!(world.heartbeat(&member.id, generation), NONE);
        let part = world.sync(&member.id, generation, &[]);
        assert_eq!(part.assignment, format!("of {}", member.id).as_bytes());
    }
    let ticket = world.send_join(&members[0]);
    assert!(world.joined(ticket).is_none(), "the leader causes a rebalance");
}

/// Checks the maximum group size and the minimum and maximum session timeouts.
#[test]
fn groups_and_sessions_have_bounds() {
    let settings = GroupSettings { max_size: 1, ..undelayed_settings() };
    let mut world = CoordinatorFixture::with(settings);
    world.stable(1);
    let response = world.join(&JoiningMember { version: 3, ..JoiningMember::new() });
    assert_eq!(response.error_code, ErrorCode::GROUP_MAX_SIZE_REACHED);
    let mut world = CoordinatorFixture::with(GroupSettings {
        min_session_timeout: Duration::from_millis(SESSION_MS as u64 + 1),
        ..GroupSettings::default()
    });
    assert_eq!(world.join(&JoiningMember::new()).error_code, ErrorCode::INVALID_SESSION_TIMEOUT);
    assert_eq!(world.written(), 0, "{GROUP} was never there");
}

/// Comparing long protocol lists would block the coordinator, and a protocol that is listed twice
/// must not count for two members.
#[test]
fn protocols_are_few_and_count_once() {
    let mut world = CoordinatorFixture::new();
    let old = || JoiningMember { version: 3, ..JoiningMember::new() };
    let many = |count: usize| (0..count).map(|number| format!("p{number}")).collect();
    let response = world.join(&JoiningMember { protocols: many(1_001), ..old() });
    assert_eq!(response.error_code, ErrorCode::INVALID_REQUEST);
    let first = world.join(&JoiningMember { protocols: many(1_000), ..old() });
    assert_eq!(first.error_code, NONE);
    let twice = || vec!["other".into(), "other".into(), "p7".into()];
    let second = world.send_join(&JoiningMember { protocols: twice(), ..old() });
    let response = world.join(&JoiningMember {
        id: first.member_id.to_string(),
        protocols: many(1_000),
        ..old()
    });
    assert_eq!(response.protocol_name.as_deref(), Some("p7"));
    assert_eq!(world.joined(second).unwrap().protocol_name.as_deref(), Some("p7"));
    // A member without a common protocol is rejected, however often it lists one.
    let ticket = world.send_join(&JoiningMember { protocols: vec!["other".into(); 2], ..old() });
    let rejected = world.joined(ticket).unwrap().error_code;
    assert_eq!(rejected, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
}

/// A group that does not fit in a record must not stop the coordinator's other groups.
#[test]
fn a_group_that_is_too_large_is_rejected_alone() {
    let mut world =
        CoordinatorFixture::with(GroupSettings { max_group_bytes: 10_000, ..undelayed_settings() });
    let large = |bytes: usize| Bytes::from(vec![0; bytes]);
    let old = |metadata| JoiningMember { metadata, version: 3, ..JoiningMember::new() };
    assert_eq!(world.join(&old(large(10_000))).error_code, ErrorCode::UNKNOWN_SERVER_ERROR);
    assert_eq!(world.written(), 0, "{GROUP} was never there");
    let leader = world.join(&old(large(6_000)));
    assert_eq!(leader.error_code, NONE);
    assert_eq!(world.join(&old(large(6_000))).error_code, ErrorCode::UNKNOWN_SERVER_ERROR);
    // Assignments count too, but only those for members of the group.
    let (id, generation) = (leader.member_id.as_str(), leader.generation_id);
    let written = world.written();
    let ticket = world.send_parts(id, generation, vec![(id, large(6_000))]);
    assert_eq!(world.synced(ticket).unwrap().error_code, ErrorCode::UNKNOWN_SERVER_ERROR);
    assert_eq!(world.written(), written);
    assert_eq!(world.heartbeat(id, generation), ErrorCode::REBALANCE_IN_PROGRESS);
    let generation =
        world.join(&JoiningMember { id: id.to_owned(), ..old(large(6_000)) }).generation_id;
    let parts = vec![(id, large(3_000)), ("nobody", large(6_000))];
    let ticket = world.send_parts(id, generation, parts);
    assert_eq!(world.synced(ticket).unwrap().error_code, NONE);
}

/// A client resends its request after a broken connection. The first request must not wait for
/// ever.
#[test]
fn an_older_request_of_a_member_gets_a_response() {
    let mut world = CoordinatorFixture::new();
    let (members, _) = world.stable(2);
    let first = world.send_join(&members[0]);
    let second = world.send_join(&members[0]);
    let older = world.joined(first).unwrap();
    assert_eq!(older.error_code, ErrorCode::REBALANCE_IN_PROGRESS);
    assert!(world.joined(second).is_none());
}

/// A new member that joins while another dies must not be removed with it. It is still waiting for
/// its first response, does not know its id, and cannot send heartbeats.
#[test]
fn a_new_member_outlives_the_members_it_waits_for() {
    let mut world = CoordinatorFixture::new();
    assert_eq!(world.join(&JoiningMember::named("dies")).error_code, NONE);
    // The first member never sends SyncGroup, so the group still waits for that.
    let ticket = world.send_join(&JoiningMember::named("comes"));
    assert!(world.joined(ticket).is_none());
    world.pass(SESSION_MS as u64);
    let joined = world.joined(ticket).unwrap();
    assert_eq!((joined.error_code, joined.generation_id, joined.members.len()), (NONE, 2, 1));
}
