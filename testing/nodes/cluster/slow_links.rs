//! A response that takes longer than its timeouts is transferred once, if its bytes keep arriving.

use std::io::{self, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::spawn;
use std::time::Duration;

use milena_harness::process::broker::{large, until};
use milena_harness::process::cluster::{Cluster, NodeLayout, topic};
use milena_harness::process::{Process, moment, read_frame};

/// Smaller responses pass at once.
const LARGE_BYTES: usize = 200_000;
/// A large response arrives in this many parts, with a pause before each.
const PARTS: usize = 45;
const PAUSE: Duration = Duration::from_millis(100);

/// A proxy that slows down large responses.
struct SlowLink {
    address: String,
    large_responses: Arc<AtomicUsize>,
}

impl SlowLink {
    fn to(target: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let link = Self { address, large_responses: Arc::default() };
        let (target, count) = (target.to_owned(), Arc::clone(&link.large_responses));
        spawn(move || {
            for client in listener.incoming().flatten() {
                let Ok(node) = TcpStream::connect(&target) else { continue };
                let [mut from, mut to] = [&client, &node].map(|it| it.try_clone().unwrap());
                spawn(move || {
                    let _closed = io::copy(&mut from, &mut to);
                    to.shutdown(Shutdown::Both).ok()
                });
                let count = Arc::clone(&count);
                spawn(move || {
                    let _closed = forward_responses(node, &client, &count);
                    client.shutdown(Shutdown::Both).ok()
                });
            }
        });
        link
    }

    fn large_responses(&self) -> usize {
        self.large_responses.load(Ordering::Relaxed)
    }
}

fn forward_responses(
    mut node: TcpStream,
    mut client: &TcpStream,
    large_responses: &AtomicUsize,
) -> io::Result<()> {
    loop {
        let body = read_frame(&mut node)?;
        let frame = [&(body.len() as u32).to_be_bytes()[..], &body[..]].concat();
        if frame.len() < LARGE_BYTES {
            client.write_all(&frame)?;
            continue;
        }
        large_responses.fetch_add(1, Ordering::Relaxed);
        for part in frame.chunks(frame.len().div_ceil(PARTS)) {
            moment(PAUSE);
            client.write_all(part)?;
        }
    }
}

/// The addresses of the listeners for brokers and for controllers of the first node.
fn listeners(cluster: &Cluster) -> (String, String) {
    let both = cluster.nodes[0].address();
    let (broker, controller) = both.split_once(",CONTROLLER://").unwrap();
    (broker.to_owned(), controller.to_owned())
}

fn check_replica_is_copied_once(settings: &[&str]) {
    let mut cluster = Cluster::stopped(&std::env::temp_dir(), 2, settings);
    let link = SlowLink::to(&listeners(&cluster).0);
    cluster.node(1).set(format!("advertised.listeners=PLAINTEXT://{}", link.address));
    cluster.start_all();
    cluster.until_live(&[1, 2]);
    cluster.until_created("t", 1, 1, &[]);
    cluster.reassign("t", &[1]);
    until("the reassignment", || cluster.replicas("t") == [[1]]);
    cluster.write("t", large(900_000));
    cluster.reassign("t", &[1, 2]);
    until("the copy", || {
        assert!(link.large_responses() <= 1, "the response was given up");
        cluster.partition("t").isr_nodes.len() == 2
    });
    assert_eq!(link.large_responses(), 1);
}

#[test]
fn fault_detection_lets_a_slow_fetch_finish() {
    check_replica_is_copied_once(&["replica.fetch.wait.max.ms=100"]);
}

#[test]
fn a_slow_fetch_outlasts_the_socket_timeout() {
    let settings = ["milena.fault.detection.enable=false", "replica.socket.timeout.ms=3000"];
    check_replica_is_copied_once(&settings);
}

#[test]
fn a_broker_gets_the_metadata_over_a_slow_link() {
    let mut cluster = Cluster::stopped(&std::env::temp_dir(), 1, &[]);
    let (direct, controller) = listeners(&cluster);
    let link = SlowLink::to(&controller);
    let voters = format!("controller.quorum.voters=1@{}", link.address);
    let advertised = format!("PLAINTEXT://{direct},CONTROLLER://{}", link.address);
    cluster.node(1).set(voters.clone());
    cluster.node(1).set(format!("advertised.listeners={advertised}"));
    cluster.start_all();
    let replicas = format!("0:{:027000}", 1);
    let configs = [("leader.replication.throttled.replicas", replicas.as_str())];
    for number in 0..16 {
        cluster.create(&format!("t{number}"), 1, 1, &configs);
    }
    let layout = NodeLayout::on_loopback(2..=2, 1..=1).unwrap().remove(1);
    let (settings, directory) = (layout.settings(&[&voters]), tempfile::tempdir().unwrap());
    let settings = Vec::from_iter(settings.iter().map(String::as_str));
    let broker = Process::start(directory.path(), &settings);
    assert!(topic(&mut broker.connect(), "t15").error_code.is_none());
    assert_eq!(link.large_responses(), 1);
}
