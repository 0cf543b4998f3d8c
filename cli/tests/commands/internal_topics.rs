//! Admin APIs cannot damage internal topics.

use milena_client::admin::{Admin, HangingTransaction, PartitionProducer};
use milena_client::client::{Client, ClientOptions};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp};

use crate::shell::{Shell, assert_failed};
use crate::zookeeper_node::ZooKeeperNode;

#[test]
fn no_transaction_can_be_aborted_in_the_log_of_the_znodes() {
    let mut node = ZooKeeperNode::start();
    node.out("milena zk set /a kept");
    let producer = PartitionProducer {
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(0),
        last_sequence: Sequence(-1),
        last_timestamp: Timestamp::NONE,
        coordinator_epoch: 0,
        open_from: None,
    };
    let place = ("__milena_zookeeper".to_owned(), PartitionIndex(0));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let aborted = runtime.block_on(async {
        let client = Client::connect(ClientOptions::new(&node.process().address)).await.unwrap();
        Admin::new(client).abort_hanging(&HangingTransaction { place, producer }).await
    });
    assert_eq!(aborted.unwrap_err().code(), Some(ErrorCode::INVALID_TOPIC_EXCEPTION));
    node.restart();
    assert_eq!(node.out("milena zk get /a").trim(), "kept");
}

#[test]
fn groups_cannot_be_lost_by_adding_partitions_to_their_topic() {
    let shell = Shell::start();
    shell.out("topic create t");
    shell.out("group seek readers --topic t --to end");
    shell.out("group seek workers --share --topic t --to end");
    for topic in ["__consumer_offsets", "__share_group_state"] {
        assert_failed(&shell.run(&format!("topic alter {topic} -p 61")), 1, &["internal topic"]);
    }
    shell.out("group describe readers");
}
