//! The settings with which a node may create a cluster by itself.

use super::TestConfig;

const ZOOKEEPER: &str = "KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181";

fn check(variables: &[&str]) -> Result<(), String> {
    let pairs = variables.iter().map(|it| it.split_once('=').unwrap());
    let config =
        pairs.fold(TestConfig::default(), |it, (name, value)| it.and_variable(name, value));
    config.load().unwrap().check_new_cluster()
}

#[test]
fn one_of_several_brokers_does_not_create_a_cluster() {
    for variables in [
        &["KAFKA_BROKER_ID=2", ZOOKEEPER][..],
        &["KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=3", "KAFKA_BROKER_ID=1", ZOOKEEPER],
        &["KAFKA_CFG_MIN_INSYNC_REPLICAS=2", "KAFKA_CFG_ZOOKEEPER_CONNECT=zookeeper:2181"],
        &["KAFKA_NODE_ID=2", "CLUSTER_ID=shared"],
        &["KAFKA_NODE_ID=3", "KAFKA_DEFAULT_REPLICATION_FACTOR=3"],
        &["KAFKA_INITIAL_CONTROLLERS=0@a:9093:x,1@b:9093:y"],
    ] {
        let (variable, _) = variables[0].split_once('=').unwrap();
        let error = check(variables).unwrap_err();
        assert!(error.contains(variable), "{error}");
    }
}

#[test]
fn a_single_broker_or_a_node_that_knows_the_others_starts() {
    for variables in [
        &[ZOOKEEPER][..],
        &[ZOOKEEPER, "KAFKA_BROKER_ID=1", "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1"],
        &[ZOOKEEPER, "KAFKA_BROKER_ID=2", "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=a:1,b:1"],
        &["KAFKA_NODE_ID=1", "CLUSTER_ID=own", "KAFKA_MIN_INSYNC_REPLICAS=2"],
        &["KAFKA_NODE_ID=7"],
        &["KAFKA_NODE_ID=7", "CLUSTER_ID=own", "KAFKA_CONTROLLER_QUORUM_VOTERS=7@localhost:9092"],
    ] {
        assert_eq!(check(variables), Ok(()), "{variables:?}");
    }
}

#[test]
fn a_file_of_kafka_needs_data_or_a_cluster_id() {
    let own = "process.roles=broker,controller\n";
    let of_kafka = format!("{own}num.network.threads=3\nnum.io.threads=8\n");
    let check = |file: &str, set: &[&str]| {
        TestConfig::set(set).and_file(file).load().unwrap().check_new_cluster()
    };
    assert!(check(&of_kafka, &[]).unwrap_err().contains("cluster.id=NAME"));
    assert_eq!((check(&of_kafka, &["cluster.id=new"]), check(own, &[])), (Ok(()), Ok(())));
}
