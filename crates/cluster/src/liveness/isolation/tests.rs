//! Checks the verdict of broker 1 in every state of small clusters.

use milena_protocol::api::metadata::{MetadataBroker, MetadataPartition, MetadataTopic};
use milena_protocol::ids::{LeaderEpoch, PartitionIndex};
use milena_protocol::metadata_record::{MetadataRecord, TopicRecord};

use super::*;
use crate::controller::fixture::healthy_partition;

const OWN: NodeId = NodeId(1);
const TOPIC: &str = "__consumer_offsets";
const APPLIED: Offset = Offset(1);

/// The true state of a node. Broker 1 cannot tell the last two apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NodeState {
    Reachable,
    Exited,
    PoweredOff,
    BehindFault,
}

use NodeState::{BehindFault, Exited, PoweredOff, Reachable};

/// The states of the nodes other than broker 1, whose ids start at 2.
#[derive(Debug)]
struct World<'a> {
    brokers: &'a [NodeState],
    followers: &'a [NodeState],
    voters: &'a [NodeState],
    voter_count: usize,
}

impl World<'_> {
    fn survey(&self) -> PeerSurvey {
        let contacts = self.brokers.iter().map(|state| match state {
            Reachable => PeerContact::Responsive(APPLIED),
            Exited => PeerContact::Exited,
            PoweredOff | BehindFault => PeerContact::Silent,
        });
        PeerSurvey {
            brokers: (2..).map(NodeId).zip(contacts).collect(),
            voter_count: self.voter_count,
            possible_voter_count: self.voters.len() - count(self.voters, Exited),
            ..PeerSurvey::default()
        }
    }

    fn is_served(&self) -> bool {
        self.survey().served_topics(OWN, &image(self.followers.len() + 1)).is_none()
    }
}

fn count(states: &[NodeState], wanted: NodeState) -> usize {
    states.iter().filter(|state| **state == wanted).count()
}

fn topic_id() -> Uuid {
    Uuid::from_u128(9 << 64)
}

fn replicas(count: usize) -> Vec<NodeId> {
    (1..).map(NodeId).take(count).collect()
}

fn image(replica_count: usize) -> MetadataImage {
    let records: [MetadataRecord; 2] = [
        TopicRecord { name: TOPIC.into(), topic_id: topic_id() }.into(),
        healthy_partition(topic_id(), &replicas(replica_count)).into(),
    ];
    let mut image = MetadataImage::default();
    for (offset, record) in (0..).zip(&records) {
        image.replay(Offset(offset), LeaderEpoch(1), record).unwrap();
    }
    image
}

/// Checks the verdict in all selected clusters of up to five nodes, with combined nodes or
/// dedicated controllers, and any replication factor.
fn check_worlds(is_served: bool, is_selected: impl Fn(&World<'_>) -> bool) {
    let mut checked = 0;
    for bits in 0..256usize {
        let state = |node: usize| [Reachable, Exited, PoweredOff, BehindFault][(bits >> node) & 3];
        let states = [0, 2, 4, 6].map(state);
        for (brokers, others) in (0..=4).map(|at| states.split_at(at)) {
            let combined = (0..=brokers.len()).map(|count| (&brokers[..count], count + 1));
            let dedicated = (1..=others.len()).map(|count| (&others[..count], count));
            for (voters, voter_count) in combined.chain(dedicated) {
                for followers in (0..=brokers.len()).map(|count| &brokers[..count]) {
                    let world = World { brokers, followers, voters, voter_count };
                    if is_selected(&world) {
                        assert_eq!(world.is_served(), is_served, "{world:?}");
                        checked += 1;
                    }
                }
            }
        }
    }
    assert!(checked > 0);
}

#[test]
fn a_leader_gives_up_what_the_other_side_can_take_over() {
    check_worlds(false, |world| {
        count(world.voters, BehindFault) * 2 > world.voter_count
            && world.followers.contains(&BehindFault)
    });
}

#[test]
fn a_leader_with_all_its_running_followers_keeps_serving() {
    check_worlds(true, |world| world.followers.iter().all(|it| matches!(it, Reachable | Exited)));
}

#[test]
fn a_leader_keeps_serving_if_the_quorum_has_exited() {
    check_worlds(true, |world| count(world.voters, Exited) * 2 >= world.voter_count);
}

#[test]
fn only_a_majority_keeps_a_topic_of_which_a_part_can_commit() {
    let (mut image, mut intact) = (image(3), healthy_partition(topic_id(), &replicas(2)));
    intact.partition_id = PartitionIndex(1);
    image.replay(Offset(2), LeaderEpoch(1), &intact.into()).unwrap();
    for (fourth, is_served) in [(Reachable, true), (PoweredOff, false)] {
        let brokers = &[Reachable, PoweredOff, fourth];
        let world = World { brokers, followers: &[], voters: &[PoweredOff], voter_count: 1 };
        assert_eq!(world.survey().served_topics(OWN, &image).is_none(), is_served);
    }
}

#[test]
fn silence_counts_only_after_a_configured_timeout() {
    let others = &[BehindFault; 2];
    let world = World { brokers: others, followers: others, voters: others, voter_count: 3 };
    let survey = PeerSurvey { time_to_failover: Duration::from_millis(1), ..world.survey() };
    assert_eq!(survey.served_topics(OWN, &image(3)), None);
}

#[test]
fn silence_changes_no_verdict_while_the_broker_itself_is_starved() {
    let mut survey = PeerSurvey { voter_count: 3, possible_voter_count: 2, ..Default::default() };
    for (paused_seconds, is_served) in [(1, true), (0, false), (1, false)] {
        let contacts = (2..4).map(|id| (NodeId(id), PeerContact::Silent));
        survey.record_contacts(contacts, Duration::from_secs(paused_seconds));
        assert_eq!(survey.served_topics(OWN, &image(3)).is_none(), is_served);
    }
}

#[test]
fn only_newer_metadata_proves_a_replacement() {
    // The peer's offset, its unfenced broker, and the partition's leader, epoch and replica count.
    for (what, (offset, live, leader, epoch, replica_count), is_served) in [
        ("another leader", (2, 1, 2, 1, 3), false),
        ("fenced", (2, 2, 1, 0, 3), false),
        ("fenced earlier", (1, 2, 1, 0, 3), true),
        ("an unrelated change", (2, 1, 1, 0, 3), true),
        ("a new epoch of the same leader", (2, 1, 1, 1, 3), true),
        ("the peer cannot reach the leader", (2, 1, -1, 0, 3), true),
        ("the only replica", (2, 2, -1, 1, 1), true),
    ] {
        let image = image(replica_count);
        let own = image.partition(topic_id(), PartitionIndex(0)).unwrap();
        let partitions = vec![MetadataPartition {
            partition_index: PartitionIndex(0),
            leader_id: NodeId(leader),
            leader_epoch: LeaderEpoch(own.leader_epoch.0 + epoch),
            replica_nodes: replicas(replica_count),
            ..Default::default()
        }];
        let metadata = MetadataResponse {
            brokers: vec![MetadataBroker { node_id: NodeId(live), ..Default::default() }],
            topics: vec![MetadataTopic { topic_id: topic_id(), partitions, ..Default::default() }],
            ..Default::default()
        };
        let survey = PeerSurvey { newest: Some((Offset(offset), metadata)), ..Default::default() };
        let expected = (!is_served).then(ServedTopics::default);
        assert_eq!(survey.served_topics(OWN, &image), expected, "{what}");
    }
}
