//! An unclean election for `__transaction_state`.

use milena_client::producer::NewRecord;
use milena_harness::client::{connect, transactional_producer};
use milena_harness::command::CommandLine;
use milena_harness::group_client::find;
use milena_harness::process::broker::until;
use milena_harness::process::cluster::{Cluster, FindBy};

const STATE: &str = "__transaction_state";

/// The new leader cannot know which transactions it has missed, so it must commit none of them.
#[tokio::test]
async fn an_unclean_election_fences_the_transactional_producers() {
    let settings = [
        "transaction.state.log.num.partitions=1",
        "transaction.state.log.replication.factor=2",
        "transaction.state.log.min.isr=1",
    ];
    let mut cluster = Cluster::split(1, 3, FindBy::Voters, &settings);
    cluster.until_live(&[2, 3, 4]);
    cluster.create("t", 1, 1, &[]);
    find(&mut cluster.connect(), "id", 1);
    for (topic, replicas) in [("t", &[2][..]), (STATE, &[3, 4][..])] {
        cluster.reassign(topic, replicas);
        until("the reassignment", || cluster.replicas(topic) == [replicas]);
    }
    let client = connect(&cluster.node(2).address()).await;
    let producer = transactional_producer(&client, "id").await;
    let transact = async || {
        producer.begin_transaction().unwrap();
        // A failure of the record also fails the commit.
        let _ = producer.send(NewRecord::new("t").value("v".to_owned())).await;
        producer.commit_transaction().await
    };
    transact().await.unwrap();
    cluster.until_prints("topic consume t --offset beginning --exit --format %s,", "v,");
    let behind = cluster.node(4).pause();
    until("node 4 is out of sync", || cluster.partition(STATE).isr_nodes.len() == 1);
    cluster.node(3).stop();
    behind.resume();
    // While no replica is live, the command would move the partition to an empty one.
    cluster.until_live(&[2, 4]);
    let elect = "--unclean --i-accept-that-records-may-be-lost";
    until("the election", || {
        cluster.output(&format!("cluster leaders elect {STATE} {elect}"));
        cluster.partition(STATE).leader_id.0 == 4
    });
    let error = transact().await.unwrap_err();
    assert!(error.to_string().contains("epoch"), "{error}");
}
