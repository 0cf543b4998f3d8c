//! A leader and a follower whose data directory has failed while its broker keeps running.

use std::time::Duration;

use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::replica::{
    FollowerFetch, LeaderInput, LeaderOutput, LeaderSettings, LeadershipStart, PartitionEpochState,
    PartitionLeader,
};
use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid};
use milena_protocol::metadata_record::{
    MetadataRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
};

/// Each broker has one online directory. Broker 1 leads, and broker 2 is outside the ISR.
fn state_with_follower_in(directory: Uuid) -> PartitionEpochState {
    let topic_id = Uuid::from_u128(500);
    let broker = |id, online| {
        let (broker_id, log_dirs) = (NodeId(id), vec![Uuid::from_u128(online)]);
        RegisterBrokerRecord { broker_id, log_dirs, fenced: false, ..Default::default() }
    };
    let records = [
        MetadataRecord::RegisterBroker(broker(1, 1001)),
        MetadataRecord::RegisterBroker(broker(2, 1002)),
        MetadataRecord::Topic(TopicRecord { name: "orders".into(), topic_id }),
        MetadataRecord::Partition(PartitionRecord {
            topic_id,
            partition_id: PartitionIndex(0),
            replicas: vec![NodeId(1), NodeId(2)],
            directories: vec![Uuid::from_u128(1001), directory],
            isr: vec![NodeId(1)],
            leader: NodeId(1),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: 1,
            ..Default::default()
        }),
    ];
    let mut image = MetadataImage::default();
    for (offset, record) in (0..).zip(&records) {
        image.replay(Offset(offset), LeaderEpoch(1), record).unwrap();
    }
    PartitionEpochState::of(&image, topic_id, PartitionIndex(0)).unwrap()
}

/// The follower fetches at the log end, and then the leader appends a record.
fn fetch_and_append(directory: Uuid) -> Vec<LeaderOutput> {
    let (now, end, mut outputs) = (MonotonicTime(1_000_000), Offset(5), Vec::new());
    let start = LeadershipStart {
        node: NodeId(1),
        standing: state_with_follower_in(directory),
        log_end_offset: end,
        high_watermark: end,
        settings: LeaderSettings { min_insync_replicas: 1, max_lag: Duration::from_secs(30) },
    };
    let mut leader: PartitionLeader = PartitionLeader::begin(start, now, &mut outputs);
    let fetch = FollowerFetch {
        follower: NodeId(2),
        broker_epoch: None,
        leader_epoch: LeaderEpoch(1),
        followed_epoch: None,
        fetch_offset: end,
        log_start_offset: Offset::ZERO,
        leader_end_offset: end,
        is_full: false,
    };
    leader.step(now, LeaderInput::Fetched(fetch), &mut outputs);
    leader.step(now, LeaderInput::Appended(Offset(6)), &mut outputs);
    outputs
}

#[test]
fn an_offline_replica_is_neither_proposed_nor_waited_for() {
    for offline in [Uuid::from_u128(2002), Uuid::LOST_DIRECTORY] {
        assert_eq!(fetch_and_append(offline), [LeaderOutput::AdvanceHighWatermark(Offset(6))]);
    }
    for online in [Uuid::from_u128(1002), Uuid::UNASSIGNED_DIRECTORY] {
        assert!(matches!(fetch_and_append(online)[..], [LeaderOutput::Propose(_)]));
    }
}
