//! Records that only a former leader has, after it has acknowledged them with `acks=1`.

use milena_harness::command::CommandLine;
use milena_harness::files::files_ending;
use milena_harness::process::broker::{batch, large, produce, until};
use milena_harness::process::cluster::{Cluster, FindBy};
use milena_harness::settings::STABLE_LEADERS;
use milena_protocol::error_code::ErrorCode;

const TOPIC: &str = "t";

/// Returns a cluster in which broker 2 leads, and has four records. Broker 3 is in the ISR, but is
/// frozen and lacks some.
fn with_unreplicated_record(brokers: &[i32]) -> Cluster {
    let settings = [STABLE_LEADERS, "broker.session.timeout.ms=60000"];
    let mut cluster = Cluster::split(1, brokers.len(), FindBy::Voters, &settings);
    cluster.until_live(brokers);
    cluster.until_created(
        TOPIC,
        1,
        brokers.len().try_into().unwrap(),
        &[("min.insync.replicas", "1")],
    );
    cluster.until_in_sync(TOPIC, brokers.len());
    // The leader must be the broker that the test's requests go to.
    cluster.until_success("cluster leaders move t --partition 0 --to 2");
    until("the leader", || cluster.leader(TOPIC).id == 2);
    cluster.write(TOPIC, batch(&[1]));
    cluster.node(3).process().pause();
    // A waiting fetch takes the first record along, but no more than its size limit.
    for records in [large(900_000), large(900_000), batch(&[1])] {
        let response = produce(&mut cluster.node(2).connect(), TOPIC, records, 1);
        assert_eq!(response.error_code, ErrorCode::NONE);
    }
    cluster
}

fn replace_killed_leader(cluster: &mut Cluster) {
    cluster.node(2).kill();
    cluster.node(3).process().resume();
    cluster.write(TOPIC, batch(&[1]));
}

#[test]
fn a_leader_that_restarts_reports_them() {
    let mut cluster = with_unreplicated_record(&[2, 3]);
    replace_killed_leader(&mut cluster);
    cluster.node(2).start();
    cluster.until_reported("acks=1 offsets");
}

#[test]
fn a_report_outlasts_the_reassignment_of_its_replica() {
    let mut cluster = with_unreplicated_record(&[2, 3]);
    replace_killed_leader(&mut cluster);
    cluster.node(2).start();
    cluster.until_reported("acks=1 offsets");
    cluster.reassign(TOPIC, &[3]);
    let disk = cluster.node(2).directory().to_owned();
    until("a stray log has the report", || {
        files_ending(&disk, "-stray").iter().any(|log| log.join("lost-records").exists())
    });
}

#[test]
fn a_leader_that_is_reassigned_while_it_is_down_keeps_its_log() {
    let mut cluster = with_unreplicated_record(&[2, 3]);
    replace_killed_leader(&mut cluster);
    cluster.reassign(TOPIC, &[3]);
    until("the reassignment", || cluster.replicas(TOPIC) == [[3]]);
    cluster.node(2).start();
    cluster.until_prints("cluster health --json", "stray logs");
}

#[test]
fn a_leader_that_is_reassigned_keeps_them() {
    let mut cluster = with_unreplicated_record(&[2, 3, 4]);
    cluster.reassign(TOPIC, &[4]);
    let log = cluster.node(2).directory().join("t-0");
    until("the log is deleted", || !log.exists());
    cluster.node(3).process().resume();
    // A start reviews the quarantined files at once.
    cluster.node(2).restart();
    cluster.until_prints("cluster health --json", "unreplicated acks=1 records");
    cluster.until_healthy();
}

#[test]
fn a_leader_that_stops_has_them_replicated_first() {
    let mut cluster = with_unreplicated_record(&[2, 3]);
    let (mut connection, leader) = (cluster.node(2).connect(), cluster.node(2).pause());
    leader.resume();
    let (stopping, mut end) = (std::thread::spawn(move || leader.stop()), 4);
    until("acks=1 is rejected", || {
        let is_accepted = produce(&mut connection, TOPIC, batch(&[1]), 1).error_code.is_none();
        end += i64::from(is_accepted);
        !is_accepted
    });
    cluster.node(3).process().resume();
    assert!(stopping.join().unwrap().success());
    assert_eq!(cluster.write(TOPIC, batch(&[1])), end);
}
