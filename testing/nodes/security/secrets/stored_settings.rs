//! Security settings that Apache Kafka or an earlier release has stored as dynamic configuration.

use milena_cluster::metadata::image::ConfigResource;
use milena_cluster::metadata::snapshot;
use milena_cluster::quorum::QuorumMembership;
use milena_harness::process::{Process, failed_start};
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};

const FORMATTED: &[u8] =
    include_bytes!("../../../../broker/tests/fixtures/formatted-by-kafka-4.3.checkpoint");

/// A data directory whose cluster begins with a setting for one broker, or for all.
fn directory_with(broker: &str, key: &str, value: &str) -> tempfile::TempDir {
    let image = snapshot::read(FORMATTED, Offset::ZERO, LeaderEpoch(0)).unwrap().image;
    let resource = ConfigResource { kind: ConfigResource::BROKER, name: broker.into() };
    let image = image.with_config(&resource, [(key.into(), value.into())].into());
    let file = snapshot::write(&image, &QuorumMembership::default(), Timestamp(0)).unwrap();
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("bootstrap.checkpoint"), file).unwrap();
    directory
}

#[test]
fn a_stored_custom_class_stops_the_start_until_it_is_removed_as_the_error_says() {
    let directory = directory_with("1", "principal.builder.class", "com.example.Builder");
    let setting = "milena.ignored.dynamic.keys=principal.builder.class";
    let unset = "cluster config unset principal.builder.class --broker 1";
    // The first start receives the setting from the quorum, and the second finds it on its disk.
    for _ in 0..2 {
        let error = failed_start(directory.path(), &[]);
        assert!(error.contains(setting) && error.contains(unset), "{error}");
    }
    let process = Process::start(directory.path(), &[setting]);
    process.run(unset);
    assert!(process.stop().success());
    Process::start(directory.path(), &[]);
}

#[test]
fn a_stored_tls_setting_stops_the_start_unless_the_node_has_the_same_value() {
    let directory = directory_with("", "ssl.enabled.protocols", "TLSv1.3");
    let error = failed_start(directory.path(), &[]);
    assert!(error.contains("`milena cluster config unset ssl.enabled.protocols`"), "{error}");
    Process::start(directory.path(), &["ssl.enabled.protocols=TLSv1.3"]);
}

#[test]
fn a_custom_class_of_another_broker_does_not_stop_the_start() {
    let directory = directory_with("2", "principal.builder.class", "com.example.Builder");
    Process::start(directory.path(), &[]);
}
