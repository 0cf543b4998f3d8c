//! A member of a consumer group without a coordinator: the requests it sends and the notices it
//! gives.

use milena_protocol::api::consumer_group_heartbeat::ConsumerGroupHeartbeatResponseTopicPartitions;
use milena_protocol::ids::PartitionIndex;

use super::*;

const TOPIC: Uuid = Uuid::from_u128(1000);
const INTERVAL: Duration = Duration::from_secs(5);

/// A member, its clock and its outputs.
struct ConsumerMemberHarness {
    member: ConsumerMember,
    now: Instant,
    outputs: Vec<MemberAction>,
}

impl ConsumerMemberHarness {
    fn new(options: GroupOptions) -> Self {
        let (wanted, now) = (Subscription::topics(["t"]), Instant::now());
        let member = ConsumerMember::new(options, "rack", wanted, "me".to_owned(), now);
        Self { member, now, outputs: Vec::new() }
    }

    /// Creates a member that owns partitions.
    fn owning(partitions: &[i32]) -> Self {
        let mut play = Self::new(GroupOptions::new("g"));
        play.report(MemberInput::Tick);
        play.respond(1, Some(partitions));
        play.step(MemberInput::Named(BTreeMap::from([(TOPIC, "t".into())])));
        play.respond(1, None);
        play.outputs.clear();
        play
    }

    fn step(&mut self, input: MemberInput) {
        self.member.step(self.now, input, &mut self.outputs);
    }

    /// Takes a step and returns the heartbeat that follows.
    fn report(&mut self, input: MemberInput) -> ConsumerGroupHeartbeatRequest {
        self.step(input);
        self.requested().expect("a report")
    }

    fn requested(&mut self) -> Option<ConsumerGroupHeartbeatRequest> {
        let is_question = |output: &MemberAction| matches!(output, MemberAction::Ask(_));
        let at = self.outputs.iter().position(is_question)?;
        match self.outputs.remove(at) {
            MemberAction::Ask(CoordinatorRequest::Report(request)) => Some(request),
            other => panic!("{other:?}"),
        }
    }

    fn respond(&mut self, epoch: i32, partitions: Option<&[i32]>) {
        let assignment = partitions.map(|partitions| ConsumerGroupHeartbeatAssignment {
            topic_partitions: vec![ConsumerGroupHeartbeatResponseTopicPartitions {
                topic_id: TOPIC,
                partitions: partitions.iter().copied().map(PartitionIndex).collect(),
            }],
        });
        self.step(MemberInput::Answered(CoordinatorResponse::Report(
            ConsumerGroupHeartbeatResponse {
                member_epoch: epoch,
                heartbeat_interval_ms: INTERVAL.as_millis() as i32,
                assignment,
                ..Default::default()
            },
        )));
    }

    fn reject(&mut self, error_code: ErrorCode) {
        let response = ConsumerGroupHeartbeatResponse { error_code, ..Default::default() };
        self.step(MemberInput::Answered(CoordinatorResponse::Report(response)));
    }

    /// Advances the clock to the next deadline.
    fn wait(&mut self) {
        self.now = self.member.deadline().expect("something is due");
        self.step(MemberInput::Tick);
    }

    /// Returns the notices to the application since the last call, as text.
    fn reported(&mut self) -> Vec<String> {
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
            MemberAction::FindCoordinator => Some("seek".to_owned()),
            MemberAction::End => Some("end".to_owned()),
            _ => None,
        };
        std::mem::take(&mut self.outputs).iter().filter_map(word).collect()
    }
}

fn owned(request: &ConsumerGroupHeartbeatRequest) -> Option<Vec<i32>> {
    let topics = request.topic_partitions.as_ref()?;
    Some(topics.iter().flat_map(|topic| topic.partitions.iter().map(|one| one.0)).collect())
}

#[test]
fn the_first_heartbeat_has_all_fields_and_later_ones_the_changed() {
    let mut play = ConsumerMemberHarness::new(GroupOptions::new("g"));
    let first = play.report(MemberInput::Tick);
    assert_eq!((first.member_epoch, &*first.member_id), (0, "me"));
    assert_eq!(first.rebalance_timeout_ms, 300_000);
    assert_eq!(first.rack_id.as_deref(), Some("rack"));
    assert_eq!(first.subscribed_topic_names.as_ref().unwrap().len(), 1);
    assert_eq!(owned(&first), Some(vec![]));
    play.respond(1, Some(&[]));
    assert!(play.requested().is_none(), "nothing is due");
    play.wait();
    let next = play.requested().unwrap();
    assert_eq!((next.member_epoch, next.rebalance_timeout_ms), (1, -1));
    assert!(next.subscribed_topic_names.is_none() && owned(&next).is_none());
}

/// Partitions are consumed only once their topic's name is known, and are then reported to the
/// coordinator.
#[test]
fn what_is_assigned_is_taken_and_reported() {
    let mut play = ConsumerMemberHarness::new(GroupOptions::new("g"));
    play.report(MemberInput::Tick);
    play.respond(1, Some(&[0, 1]));
    assert!(play.outputs.iter().any(|output| matches!(output, MemberAction::ResolveTopicNames(_))));
    assert!(play.reported().is_empty(), "the topic name is unknown");
    let report = play.report(MemberInput::Named(BTreeMap::from([(TOPIC, "t".into())])));
    assert_eq!(owned(&report), Some(vec![0, 1]));
    assert_eq!(play.reported(), ["assigned 0,1"]);
    play.respond(1, None);
    assert!(play.requested().is_none(), "the partitions are reported once");
}

/// A partition must be given up before that is reported, or two members would consume it.
#[test]
fn what_is_revoked_is_reported_when_it_is_given_up() {
    let mut play = ConsumerMemberHarness::owning(&[0, 1]);
    play.wait();
    play.requested().unwrap();
    play.respond(1, Some(&[1, 2]));
    assert_eq!(play.reported(), ["revoking 0 #1"]);
    play.wait();
    let report = play.requested().unwrap();
    assert_eq!(owned(&report), None, "the owned partitions have not changed");
    play.respond(1, None);
    play.step(MemberInput::Released(7));
    assert!(
        play.requested().is_none() && play.reported().is_empty(),
        "the confirmation is for another notice"
    );
    let report = play.report(MemberInput::Released(1));
    assert_eq!(owned(&report), Some(vec![1, 2]));
    assert_eq!(play.reported(), ["assigned 2"]);
}

#[test]
fn a_fenced_member_gives_up_its_partitions_and_rejoins() {
    for code in [ErrorCode::FENCED_MEMBER_EPOCH, ErrorCode::UNKNOWN_MEMBER_ID] {
        let mut play = ConsumerMemberHarness::owning(&[0, 1]);
        play.wait();
        play.requested().unwrap();
        play.respond(2, Some(&[1]));
        play.wait();
        play.requested().unwrap();
        play.reported();
        play.reject(code);
        assert_eq!(play.reported(), ["lost 0,1"]);
        play.wait();
        let again = play.requested().unwrap();
        assert_eq!((again.member_epoch, &*again.member_id), (0, "me"));
        assert_eq!(owned(&again), Some(vec![]));
        play.respond(3, Some(&[0]));
        play.step(MemberInput::Released(1));
        assert_eq!(play.reported(), ["assigned 0"], "the old notice no longer counts");
    }
}

#[test]
fn after_a_request_without_a_response_everything_is_resent() {
    let mut play = ConsumerMemberHarness::owning(&[0]);
    play.wait();
    play.requested().unwrap();
    play.step(MemberInput::Unanswered);
    assert!(play.requested().is_none(), "not at once");
    play.wait();
    let again = play.requested().unwrap();
    assert_eq!((again.member_epoch, owned(&again)), (1, Some(vec![0])));
    assert!(again.subscribed_topic_names.is_some() && again.rebalance_timeout_ms > 0);
    play.reject(ErrorCode::NOT_COORDINATOR);
    assert_eq!(play.reported(), ["seek"], "and nothing is lost");
}

#[test]
fn a_new_subscription_is_sent_at_once_and_replaces_a_pattern() {
    let mut play = ConsumerMemberHarness::owning(&[0]);
    let report = play.report(MemberInput::Subscribed(Subscription::pattern("t.*")));
    assert_eq!(report.subscribed_topic_regex.as_deref(), Some("t.*"));
    assert_eq!(report.subscribed_topic_names.unwrap().len(), 0);
    play.respond(1, None);
    let report = play.report(MemberInput::Subscribed(Subscription::topics(["u"])));
    assert_eq!(report.subscribed_topic_regex.as_deref(), Some(""));
    assert_eq!(report.subscribed_topic_names.unwrap().len(), 1);
}

/// A member whose application hangs must not keep its partitions forever.
#[test]
fn a_member_that_stops_polling_leaves_and_rejoins() {
    let mut play = ConsumerMemberHarness::owning(&[0]);
    while play.reported() != ["lost 0"] {
        play.wait();
        if play.requested().is_some_and(|request| request.member_epoch > 0) {
            play.respond(1, None);
        }
    }
    assert_eq!(play.member.deadline(), None);
    play.respond(-1, None);
    let again = play.report(MemberInput::Polled);
    assert_eq!(again.member_epoch, 0);
}

/// The group need not wait for a session to expire, and a static member keeps its partitions.
#[test]
fn a_leaving_member_reports_it() {
    for (instance_id, epoch) in [(None, -1), (Some("one".to_owned()), -2)] {
        let mut play =
            ConsumerMemberHarness::new(GroupOptions { instance_id, ..GroupOptions::new("g") });
        play.report(MemberInput::Tick);
        play.step(MemberInput::Leave);
        assert!(play.reported().is_empty(), "the join is not confirmed yet");
        play.respond(1, None);
        assert_eq!(play.requested().unwrap().member_epoch, epoch);
        play.respond(epoch, None);
        assert_eq!(play.reported(), ["end"]);
    }
    let mut play = ConsumerMemberHarness::new(GroupOptions::new("g"));
    play.step(MemberInput::Leave);
    assert_eq!(play.reported(), ["end"], "it never joined");
}

#[test]
fn a_non_retriable_error_is_reported() {
    let mut play = ConsumerMemberHarness::owning(&[0]);
    play.wait();
    play.requested().unwrap();
    play.reject(ErrorCode::UNRELEASED_INSTANCE_ID);
    assert_eq!(play.reported(), ["lost 0", "failed Some(UNRELEASED_INSTANCE_ID)", "end"]);
}
