//! A member of a classic group without a coordinator: the requests it sends and the notices it
//! gives.

use milena_protocol::api::heartbeat::HeartbeatResponse;
use milena_protocol::api::join_group::JoinGroupResponseMember;
use milena_protocol::ids::PartitionIndex;

use super::*;

/// A member, its clock and its outputs.
struct ClassicMemberHarness {
    member: ClassicMember,
    now: Instant,
    outputs: Vec<MemberAction>,
}

fn keys(partitions: &[i32]) -> BTreeSet<Key> {
    partitions.iter().map(|index| (Arc::from("t"), PartitionIndex(*index))).collect()
}

impl ClassicMemberHarness {
    fn new(assignors: &[ClassicAssignor]) -> Self {
        let options =
            GroupOptions { classic_assignors: assignors.to_vec(), ..GroupOptions::new("g") };
        let now = Instant::now();
        let wanted = Subscription::topics(["t"]);
        let member = ClassicMember::new(options, "", wanted, now).unwrap();
        Self { member, now, outputs: Vec::new() }
    }

    /// Creates a follower that consumes partitions in generation 1.
    fn reading(assignors: &[ClassicAssignor], partitions: &[i32]) -> Self {
        let mut play = Self::new(assignors);
        play.step(MemberInput::Tick);
        play.join(1, "other");
        play.sync(ErrorCode::NONE, partitions);
        play.outputs.clear();
        play
    }

    fn step(&mut self, input: MemberInput) {
        self.member.step(self.now, input, &mut self.outputs);
    }

    fn wait(&mut self) {
        self.now = self.member.deadline().expect("something is due");
        self.step(MemberInput::Tick);
    }

    fn join(&mut self, generation_id: i32, leader: &str) {
        let metadata =
            embedded::write_subscription(&BTreeSet::from(["t".into()]), &keys(&[]), -1, None);
        let member = |id: &str| JoinGroupResponseMember {
            member_id: id.into(),
            group_instance_id: None,
            metadata: metadata.clone(),
        };
        self.step(MemberInput::Answered(CoordinatorResponse::Join(JoinGroupResponse {
            generation_id,
            member_id: "me".into(),
            leader: leader.into(),
            protocol_name: Some("range".into()),
            members: vec![member("me"), member("other")],
            ..Default::default()
        })));
    }

    fn reject_join(&mut self, error_code: ErrorCode) {
        let response =
            JoinGroupResponse { error_code, member_id: "me".into(), ..Default::default() };
        self.step(MemberInput::Answered(CoordinatorResponse::Join(response)));
    }

    fn sync(&mut self, error_code: ErrorCode, partitions: &[i32]) {
        let assignment = embedded::write_assignment(&keys(partitions));
        let response = SyncGroupResponse { error_code, assignment, ..Default::default() };
        self.step(MemberInput::Answered(CoordinatorResponse::Sync(response)));
    }

    fn beat(&mut self, error_code: ErrorCode) {
        let response = HeartbeatResponse { error_code, ..Default::default() };
        self.step(MemberInput::Answered(CoordinatorResponse::Heartbeat(response)));
    }

    /// Returns the outputs since the last call, as text.
    fn said(&mut self) -> Vec<String> {
        let displayed = |keys: &BTreeSet<Key>| {
            keys.iter().map(|key| key.1.to_string()).collect::<Vec<_>>().join(",")
        };
        let word = |output: &MemberAction| match output {
            MemberAction::Notify(MembershipNotice::Assigned(keys)) => {
                Some(format!("assigned {}", displayed(keys)))
            }
            MemberAction::Notify(MembershipNotice::Revoking(number, keys)) => {
                Some(format!("revoking {} #{number}", displayed(keys)))
            }
            MemberAction::Notify(MembershipNotice::Lost(keys)) => {
                Some(format!("lost {}", displayed(keys)))
            }
            MemberAction::Notify(MembershipNotice::Failed(error)) => {
                Some(format!("failed {:?}", error.code()))
            }
            MemberAction::Notify(MembershipNotice::Troubled(_))
            | MemberAction::UpdateIdentity(_)
            | MemberAction::ResolveTopicNames(_) => None,
            MemberAction::Ask(CoordinatorRequest::Join(join)) => {
                Some(format!("join as {:?}", &*join.member_id))
            }
            MemberAction::Ask(CoordinatorRequest::Sync(sync)) => {
                // Kafka rejects a SyncGroup that does not repeat the agreed protocol.
                assert_eq!(sync.protocol_type.as_deref(), Some("consumer"));
                assert_eq!(sync.protocol_name.as_deref(), Some("range"));
                Some(format!("sync {}", sync.assignments.len()))
            }
            MemberAction::Ask(CoordinatorRequest::Heartbeat(beat)) => {
                Some(format!("beat {}", beat.generation_id))
            }
            MemberAction::Ask(CoordinatorRequest::Leave(_)) => Some("leave".to_owned()),
            MemberAction::Ask(CoordinatorRequest::Report(_)) => Some("report".to_owned()),
            MemberAction::CountPartitions(_) => Some("count".to_owned()),
            MemberAction::FindCoordinator => Some("seek".to_owned()),
            MemberAction::HangUp => Some("hang up".to_owned()),
            MemberAction::End => Some("end".to_owned()),
        };
        std::mem::take(&mut self.outputs).iter().filter_map(word).collect()
    }
}

const EAGER: &[ClassicAssignor] = &[ClassicAssignor::Range, ClassicAssignor::CooperativeSticky];
const COOPERATIVE: &[ClassicAssignor] = &[ClassicAssignor::CooperativeSticky];

#[test]
fn the_leader_computes_all_assignments_and_receives_its_own() {
    let mut play = ClassicMemberHarness::new(EAGER);
    play.step(MemberInput::Tick);
    assert_eq!(play.said(), ["join as \"\""]);
    play.reject_join(ErrorCode::MEMBER_ID_REQUIRED);
    assert_eq!(play.said(), ["join as \"me\""]);
    play.join(1, "me");
    assert_eq!(play.said(), ["count"]);
    play.step(MemberInput::Counted(BTreeMap::from([("t".into(), 3)])));
    assert_eq!(play.said(), ["sync 2"]);
    play.sync(ErrorCode::NONE, &[0, 1]);
    assert_eq!(play.said(), ["assigned 0,1"]);
    play.wait();
    assert_eq!(play.said(), ["beat 1"]);
    // A topic that grows is noticed at the next check.
    play.beat(ErrorCode::NONE);
    play.step(MemberInput::Counted(BTreeMap::from([("t".into(), 4)])));
    assert_eq!(play.said(), ["revoking 0,1 #1"]);
}

/// With `range`, two members must not consume the same partition during a rebalance.
#[test]
fn an_eager_member_gives_all_up_before_it_joins_again() {
    let mut play = ClassicMemberHarness::reading(EAGER, &[0, 1]);
    play.wait();
    play.beat(ErrorCode::REBALANCE_IN_PROGRESS);
    assert_eq!(play.said(), ["beat 1", "revoking 0,1 #1"]);
    play.wait();
    assert_eq!(play.said(), ["beat 1"], "it sends heartbeats while the application is busy");
    play.beat(ErrorCode::REBALANCE_IN_PROGRESS);
    play.step(MemberInput::Released(1));
    assert_eq!(play.said(), ["join as \"me\""]);
    play.join(2, "other");
    play.sync(ErrorCode::NONE, &[1]);
    assert_eq!(play.said(), ["sync 0", "assigned 1"]);
}

/// A cooperative member keeps consuming during a rebalance, and gives up the partitions that others
/// get.
#[test]
fn a_cooperative_member_reads_on() {
    let mut play = ClassicMemberHarness::reading(COOPERATIVE, &[0, 1]);
    play.wait();
    play.beat(ErrorCode::REBALANCE_IN_PROGRESS);
    assert_eq!(play.said(), ["beat 1", "join as \"me\""]);
    play.join(2, "other");
    play.sync(ErrorCode::NONE, &[1, 2]);
    assert_eq!(play.said(), ["sync 0", "assigned 2", "revoking 0 #1"]);
    play.step(MemberInput::Released(1));
    assert_eq!(play.said(), ["join as \"me\""], "it joins again so that others get the partitions");
    play.join(3, "other");
    play.sync(ErrorCode::NONE, &[1, 2]);
    assert_eq!(play.said(), ["sync 0"]);
}

#[test]
fn a_removed_member_gives_up_its_partitions_and_rejoins() {
    for (code, id) in [(ErrorCode::UNKNOWN_MEMBER_ID, ""), (ErrorCode::ILLEGAL_GENERATION, "me")] {
        let mut play = ClassicMemberHarness::reading(EAGER, &[0]);
        play.wait();
        play.beat(code);
        play.wait();
        assert_eq!(play.said(), ["beat 1", "lost 0", format!("join as {id:?}").as_str()]);
    }
    let mut play = ClassicMemberHarness::reading(EAGER, &[0]);
    play.wait();
    play.beat(ErrorCode::FENCED_INSTANCE_ID);
    let failed = "failed Some(FENCED_INSTANCE_ID)";
    assert_eq!(play.said(), ["beat 1", "lost 0", failed, "end"]);
}

/// The member must not wait for the assignment of a generation that has already ended.
#[test]
fn an_assignment_that_was_not_received_is_requested_again() {
    let mut play = ClassicMemberHarness::new(EAGER);
    play.step(MemberInput::Tick);
    play.join(1, "other");
    play.sync(ErrorCode::REBALANCE_IN_PROGRESS, &[]);
    assert_eq!(play.said(), ["join as \"\"", "sync 0", "join as \"me\""]);
    play.join(2, "other");
    play.step(MemberInput::Unanswered);
    play.wait();
    assert_eq!(play.said(), ["sync 0", "join as \"me\""]);
    play.reject_join(ErrorCode::NOT_COORDINATOR);
    play.wait();
    assert_eq!(play.said(), ["seek", "join as \"me\""]);
}

#[test]
fn a_subscription_that_changes_during_a_rebalance_is_not_lost() {
    let mut play = ClassicMemberHarness::new(EAGER);
    play.step(MemberInput::Tick);
    play.step(MemberInput::Subscribed(Subscription::topics(["t", "u"])));
    play.join(1, "other");
    play.sync(ErrorCode::NONE, &[]);
    assert_eq!(play.said(), ["join as \"\"", "sync 0", "join as \"me\""]);
}

/// The group need not wait for a session to expire, and a static member keeps its partitions.
#[test]
fn a_leaving_member_sends_leave_group_unless_it_is_static() {
    let mut play = ClassicMemberHarness::reading(EAGER, &[0]);
    play.step(MemberInput::Leave);
    assert_eq!(play.said(), ["leave"]);
    play.step(MemberInput::Answered(CoordinatorResponse::Left));
    assert_eq!(play.said(), ["lost 0", "end"]);
    let mut play = ClassicMemberHarness::reading(EAGER, &[0]);
    play.member.options.instance_id = Some("one".to_owned());
    play.step(MemberInput::Leave);
    assert_eq!(play.said(), ["end"]);
}

#[test]
fn a_leaving_member_does_not_wait_for_a_join() {
    let mut play = ClassicMemberHarness::reading(EAGER, &[0]);
    play.wait();
    play.beat(ErrorCode::REBALANCE_IN_PROGRESS);
    play.step(MemberInput::Released(1));
    play.said();
    play.step(MemberInput::Leave);
    assert_eq!(play.said(), ["hang up", "leave"]);
    play.step(MemberInput::Answered(CoordinatorResponse::Left));
    assert_eq!(play.said(), ["end"]);
    let mut play = ClassicMemberHarness::new(EAGER);
    play.step(MemberInput::Tick);
    play.step(MemberInput::Leave);
    assert_eq!(
        play.said(),
        ["join as \"\"", "hang up", "end"],
        "it has no member id to leave with"
    );
}

/// A member whose application hangs must not keep its partitions forever.
#[test]
fn a_member_that_stops_polling_leaves_and_rejoins() {
    let mut play = ClassicMemberHarness::reading(EAGER, &[0]);
    let mut said = Vec::new();
    while !said.iter().any(|word| word == "lost 0") {
        play.wait();
        said = play.said();
        if said == ["beat 1"] {
            play.beat(ErrorCode::NONE);
        }
    }
    assert_eq!(said, ["lost 0", "leave"]);
    play.step(MemberInput::Answered(CoordinatorResponse::Left));
    play.step(MemberInput::Polled);
    assert_eq!(play.said(), ["join as \"\""]);
}
