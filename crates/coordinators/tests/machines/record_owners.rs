//! The partition to which a coordinator's record belongs.

use milena_cluster::coordinator::{CoordinatorMachine, belongs, partition_for};
use milena_coordinators::group::GroupCoordinator;
use milena_coordinators::share::coordinator::ShareCoordinator;
use milena_coordinators::share::coordinator::record::tombstone;
use milena_coordinators::share::state::SharePartitionKey;
use milena_protocol::ids::{PartitionIndex, Uuid};

/// Otherwise two partitions could serve the same group and expire it twice, or a share
/// partition could be lost on restart.
#[test]
fn records_belong_where_their_owner_does() {
    fn is_at<M: CoordinatorMachine>(key: &[u8], index: i32) -> bool {
        belongs::<M>(key, PartitionIndex(index), 50)
    }
    // The key of an offset: its type, the group, the topic, the partition.
    let key = b"\0\x01\0\x07billing\0\x01t\0\0\0\0";
    assert!(is_at::<GroupCoordinator>(key, 9));
    assert!(!is_at::<GroupCoordinator>(key, 39));
    assert!(is_at::<GroupCoordinator>(b"?", 39));
    let group = "billing".into();
    let (topic_id, partition) = (Uuid::from_u128(1 << 70), PartitionIndex(3));
    let key = SharePartitionKey { group, topic_id, partition };
    let index = partition_for("billing:AAAAAAAAAEAAAAAAAAAAAA:3", 50);
    assert_eq!(partition_for(&key.to_string(), 50), index);
    let record = tombstone(&key).key;
    assert!(is_at::<ShareCoordinator>(&record, index.0));
    assert!(!is_at::<ShareCoordinator>(&record, 9));
}
