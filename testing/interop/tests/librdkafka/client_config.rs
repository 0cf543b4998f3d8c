//! The settings file that `milena user add` writes for librdkafka.

use std::fs;
use std::process::Command;
use std::time::Duration;

use milena_harness::milena;
use milena_harness::process::broker::until;
use rdkafka::consumer::{BaseConsumer, Consumer as _};

#[test]
fn librdkafka_accepts_the_file_that_is_written_for_it() {
    let home = tempfile::tempdir().unwrap();
    let node = milena_harness::process::Process::start(&home.path().join("data"), &[]);
    let mut add = Command::new(milena());
    add.args(["user", "add", "app", "--client-config", "-b", &node.address]);
    assert!(add.current_dir(home.path()).output().unwrap().status.success());
    let file = fs::read_to_string(home.path().join("app.librdkafka.conf")).unwrap();
    let mut config = rdkafka::ClientConfig::new();
    for (key, value) in file.lines().map(|line| line.split_once('=').unwrap()) {
        config.set(key, value);
    }
    assert_eq!(config.get("sasl.username"), Some("app"));
    // The library of the tests is built without TLS and SCRAM, but it checks every key.
    let consumer: BaseConsumer = config.set("security.protocol", "PLAINTEXT").create().unwrap();
    until("metadata", || consumer.fetch_metadata(None, Duration::from_secs(5)).is_ok());
}
