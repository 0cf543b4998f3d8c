//! A broker that cannot start reports the reason in one line.

use std::fs::File;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Command;

use milena_harness::background::Background;
use milena_harness::command::{assert_contains, milena_unprivileged, stderr, stdout};
use milena_harness::files::{copy_directory, files_ending, simulate_reboot};
use milena_harness::milena;
use milena_harness::process::broker::{Broker, batch};
use milena_harness::process::{NodeProcess, Process, add_serve_arguments, failed_start, serve};
use rustix::fs::{FlockOperation, fcntl_lock};

/// Tries to start a broker. Returns its one line of output.
fn rejection_reason(mut command: Command, directory: &Path, settings: &[&str]) -> String {
    add_serve_arguments(&mut command, directory, settings);
    let output = command.args(["--log-level", "error"]).output().unwrap();
    let said = stderr(&output);
    assert!(!output.status.success(), "it started; {said}");
    assert!(output.stdout.is_empty(), "{}", stdout(&output));
    assert_eq!(said.trim_end().lines().count(), 1, "{said}");
    said
}

fn rejected(directory: &Path, settings: &[&str]) -> String {
    rejection_reason(Command::new(milena()), directory, settings)
}

/// Two processes must not write to the same directory.
#[test]
fn a_directory_in_use_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let _first = Process::start(directory.path(), &[]);
    let said = rejected(directory.path(), &[]);
    assert_contains(&said, &["in use", directory.path().to_str().unwrap(), "log.dirs"]);
}

/// Java locks files with `fcntl`.
#[test]
fn a_node_and_apache_kafka_exclude_each_other() {
    let directory = tempfile::tempdir().unwrap();
    let node = Process::start(directory.path(), &[]);
    let file = File::options().write(true).open(directory.path().join(".lock")).unwrap();
    let lock_as_kafka = || fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive);
    assert!(lock_as_kafka().is_err(), "Apache Kafka could lock the directory of a running node");
    node.kill();
    lock_as_kafka().unwrap();
    assert_contains(&rejected(directory.path(), &[]), &["in use"]);
}

#[test]
fn a_port_that_is_taken_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    let said = rejected(directory.path(), &[&format!("listeners=PLAINTEXT://{address}")]);
    assert_contains(&said, &["already in use", &address.to_string(), "listeners"]);
    let said = rejected(directory.path(), &[&format!("http.listeners=http://{address}")]);
    assert_contains(&said, &["already in use", &address.to_string(), "http.listeners"]);
    // A node that cannot listen does not touch its data.
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
}

/// A broker must not mix the records of two clusters or two nodes.
#[test]
fn a_directory_of_others_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    Process::start(directory.path(), &["node.id=3"]).kill();
    let before = std::fs::read_to_string(directory.path().join("meta.properties")).unwrap();
    let path = directory.path().to_str().unwrap();
    let said = rejected(directory.path(), &["cluster.id=AAAAAAAAAAAAAAAAAAAAAQ"]);
    assert_contains(&said, &["cluster", "AAAAAAAAAAAAAAAAAAAAAQ", path]);
    let said = rejected(directory.path(), &["node.id=4"]);
    assert_contains(&said, &["node.id", "3", "4", path]);
    let after = std::fs::read_to_string(directory.path().join("meta.properties")).unwrap();
    assert_eq!(before, after);
    drop(Process::start(directory.path(), &[]));
}

/// systemd must neither treat a recovering broker as ready nor wait for ever.
#[test]
fn a_service_manager_is_notified_that_the_broker_is_ready() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("notify");
    let manager = UnixDatagram::bind(&socket).unwrap();
    manager.set_nonblocking(true).unwrap();
    let mut command = Command::new(milena());
    command.env("NOTIFY_SOCKET", &socket);
    // Returns after the start screen, which is printed after the notification.
    let _broker = Process::launch(command, &directory.path().join("data"), &[]);
    let mut message = [0; 64];
    let length = manager.recv(&mut message).unwrap();
    assert_eq!(&message[..length], b"READY=1");
}

/// A read-only directory must be detected on startup, not with the first record.
#[test]
fn a_directory_that_cannot_be_written_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("file");
    std::fs::write(&file, "not a directory").unwrap();
    assert_contains(&rejected(&file, &[]), &["data directory", file.to_str().unwrap()]);
    let below = file.join("below");
    assert_contains(&rejected(&below, &[]), &["data directory", below.to_str().unwrap()]);
    let closed = directory.path().join("closed");
    std::fs::create_dir(&closed).unwrap();
    let mode = PermissionsExt::from_mode(0o555);
    std::fs::set_permissions(&closed, mode).unwrap();
    let said = rejection_reason(milena_unprivileged(), &closed, &[]);
    assert_contains(&said, &["data directory", closed.to_str().unwrap(), "ermission"]);
}

#[test]
fn an_invalid_value_is_named_with_the_valid_ones() {
    let directory = tempfile::tempdir().unwrap();
    let cases: [(&str, &[&str]); 6] = [
        ("num.partitions=many", &["num.partitions", "many", "integer"]),
        ("num.partitions=0", &["num.partitions", "0", "at least 1"]),
        ("log.cleanup.policy=shred", &["log.cleanup.policy", "shred", "compact, delete"]),
        ("compression.type=rar", &["compression.type", "rar", "zstd"]),
        ("auto.create.topics.enable=maybe", &["auto.create.topics.enable", "maybe", "true"]),
        ("listeners=PLAINTEXT//nowhere", &["listeners", "PLAINTEXT//nowhere"]),
    ];
    for (setting, parts) in cases {
        assert_contains(&rejected(directory.path(), &[setting]), parts);
    }
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
}

#[test]
fn a_misspelt_key_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let said = failed_start(directory.path(), &["log.retention.hour=-1"]);
    assert_contains(&said, &["did you mean log.retention.hours?"]);
}

#[test]
fn one_of_several_brokers_with_zookeeper_does_not_create_a_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let settings = ["broker.id=2", "zookeeper.connect=localhost:2181"];
    let said = failed_start(directory.path(), &settings);
    assert_contains(&said, &["broker.id", "controller.quorum.bootstrap.servers"]);
    // A cluster that exists keeps starting.
    Process::start(directory.path(), &settings[..1]).kill();
    drop(Process::start(directory.path(), &settings));
}

#[test]
fn a_file_of_kafka_does_not_create_a_cluster_in_place_of_its_data() {
    let root = tempfile::tempdir().unwrap();
    let file = root.path().join("server.properties");
    let settings = "process.roles=broker,controller\nnum.network.threads=3\nnum.io.threads=8\n";
    std::fs::write(&file, settings).unwrap();
    let mut command = serve(&root.path().join("data"), &[]);
    let said = Background::spawn(command.arg("--config").arg(file)).error();
    assert_contains(&said, &["has none of its data", "cluster.id=NAME"]);
}

#[test]
fn an_existing_data_directory_is_closed_to_other_users() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::set_permissions(directory.path(), PermissionsExt::from_mode(0o755)).unwrap();
    let _node = Process::start(directory.path(), &[]);
    assert_eq!(directory.path().metadata().unwrap().permissions().mode() & 0o777, 0o750);
}

/// After a kill, a log without a topic must not go unnoticed or be used for another topic.
#[test]
fn a_log_without_a_topic_is_put_aside() {
    let mut broker = Broker::start(&[]);
    broker.create("kept", &[]);
    broker.produce("kept", batch(&[1]));
    let root = broker.directory.path();
    copy_directory(&root.join("kept-0"), &root.join("stray-0"));
    let mut broker = broker.restart(&[]);
    assert_eq!(broker.list("kept", -1).offset.0, 1);
    let mut strays = files_ending(broker.directory.path(), "");
    strays.retain(|path| path.file_name().unwrap().to_string_lossy().starts_with("stray-0"));
    assert!(strays.len() == 1 && strays[0].to_string_lossy().ends_with("-stray"), "{strays:?}");
}

/// After a power failure, offsets may be assigned again. Consumers can only detect this through a
/// new leader epoch.
#[test]
fn a_restart_of_the_machine_begins_a_new_leader_epoch() {
    let mut broker = Broker::start(&[]);
    broker.create("topic", &[]);
    broker.produce("topic", batch(&[1]));
    let epoch = |broker: &mut Broker| broker.list("topic", -1).leader_epoch.0;
    assert_eq!(epoch(&mut broker), 0);
    let mut broker = broker.restart(&[]);
    assert_eq!(epoch(&mut broker), 0, "the kernel kept what was written");
    simulate_reboot(broker.directory.path());
    let mut broker = broker.restart(&[]);
    assert_eq!(epoch(&mut broker), 1);
}

/// The controller listener accepts no records, but may come first, as in the compose file of
/// Kafka's image.
#[test]
fn the_screen_names_a_listener_for_clients_first() {
    let directory = tempfile::tempdir().unwrap();
    let names = ["CONTROLLER", "INTERNAL", "OUTSIDE"];
    let listeners = names.map(|name| format!("{name}://127.0.0.1:0")).join(",");
    let map = names.map(|name| format!("{name}:PLAINTEXT")).join(",");
    let (listeners, map) =
        (format!("listeners={listeners}"), format!("listener.security.protocol.map={map}"));
    let roles = ["controller.listener.names=CONTROLLER", "inter.broker.listener.name=INTERNAL"];
    let mut command = serve(directory.path(), &[&listeners, &map, roles[0], roles[1]]);
    let (screen, output) = std::io::pipe().unwrap();
    let _node = NodeProcess::spawn_with_output(command.arg("--log-level=error"), output).unwrap();
    // It holds the pipe open.
    drop(command);
    let mut lines = std::io::BufRead::lines(std::io::BufReader::new(screen)).map_while(Result::ok);
    assert_contains(&lines.find(|line| line.contains("  kafka ")).unwrap(), &["OUTSIDE://"]);
}

/// Starts a node, and counts the arenas of its allocator.
fn count_arenas(command: Command) -> usize {
    const HEAP_BYTES: u64 = 64 << 20;
    let directory = tempfile::tempdir().unwrap();
    let node = Process::launch(command, directory.path(), &[]);
    let maps = std::fs::read_to_string(format!("/proc/{}/maps", node.id())).unwrap();
    // Each arena but the first reserves an aligned heap, whose unused end is inaccessible.
    let is_unused_heap = |line: &&str| {
        let [range, "---p", _, _, _] = line.split_whitespace().collect::<Vec<_>>()[..] else {
            return false;
        };
        let address = |text| u64::from_str_radix(text, 16).unwrap();
        let (start, end) = range.split_once('-').unwrap();
        address(end) % HEAP_BYTES == 0 && address(end) - address(start) > HEAP_BYTES / 2
    };
    1 + maps.lines().filter(is_unused_heap).count()
}

/// Every arena keeps the memory of its largest demand, so their number decides how a node grows.
#[test]
fn a_node_has_at_most_one_arena_per_core() {
    let arenas = count_arenas(Command::new(milena()));
    let cores = std::thread::available_parallelism().unwrap().get();
    assert!(arenas <= cores, "{arenas} arenas on {cores} cores");
}

#[test]
fn the_environment_overrides_the_number_of_arenas() {
    for (name, value) in [("MALLOC_ARENA_MAX", "1"), ("GLIBC_TUNABLES", "glibc.malloc.arena_max=1")]
    {
        let mut command = Command::new(milena());
        command.env(name, value);
        assert_eq!(count_arenas(command), 1, "with {name}");
    }
}
