//! The ZooKeeper service on three nodes, with kills and freezes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicUsize};
use std::time::Duration;

use milena_harness::process::broker::{POLL_PAUSE, until, until_some, work_until};
use milena_harness::process::cluster::{Cluster, topic};
use milena_harness::rest_client::metric;
use milena_harness::settings::HTTP;
use milena_harness::zookeeper_client::{
    LISTENER, ZooKeeperConnection, address, four_letter_word, socket,
};
use milena_seeds::{Rng, quick_or_long};
use milena_zookeeper::wire::{CreateMode, ErrorCode, EventType, Request, SetWatches};
use parking_lot::Mutex;

const LOG: &str = "__milena_zookeeper";
const REGISTER: &str = "/register";

fn start() -> Cluster {
    let mut cluster = Cluster::live(3, &[LISTENER, HTTP]);
    let mut client = ZooKeeperConnection::open(cluster.node(1).process());
    client.create(REGISTER, b"", CreateMode::Persistent).unwrap();
    cluster
}

/// Waits until all replicas are in sync, and returns the leader and a follower.
fn roles(cluster: &Cluster) -> (i32, i32) {
    let mut leader = 0;
    until("all replicas are in sync", || {
        let views = cluster.up().map(|node| topic(&mut node.connect(), LOG).partitions.pop());
        let in_sync = views.map(|view| view.filter(|it| it.isr_nodes.len() == 3));
        let leaders: Vec<_> = in_sync.map(|view| view.map(|it| it.leader_id.0)).collect();
        leader = leaders[0].unwrap_or(0);
        leaders.iter().all(|other| *other == Some(leader))
    });
    (leader, leader % 3 + 1)
}

#[test]
fn a_relayed_session_keeps_its_lock_and_its_watch_across_a_failover() {
    let mut cluster = start();
    let (leader, follower) = roles(&cluster);
    let mut holder = ZooKeeperConnection::open(cluster.node(follower).process());
    let lock = holder.create("/lock", &[1; 900_000], CreateMode::Ephemeral).unwrap();
    holder.exists(REGISTER, true).unwrap();
    assert!(four_letter_word(cluster.node(follower).process(), "srvr").contains("Mode: follower"));
    cluster.node(leader).kill();
    assert_eq!(holder.call(&Request::Sync { path: "/" }), Err(ErrorCode::ConnectionLoss));
    let node = cluster.node(follower).process();
    let mut rival = ZooKeeperConnection::open(node);
    assert_eq!(rival.create("/lock", b"", CreateMode::Ephemeral), Err(ErrorCode::NodeExists));
    rival.set(REGISTER, b"", 0).unwrap();
    let mut holder = holder.resume(node);
    let watches =
        SetWatches { relative_zxid: holder.last_zxid, data: vec![REGISTER], ..Default::default() };
    holder.call(&Request::SetWatches(watches)).unwrap();
    assert_eq!(holder.events, [(EventType::DataChanged, REGISTER.to_owned())]);
    holder.call(&Request::CloseSession).unwrap();
    assert!(rival.create("/lock", b"", CreateMode::Ephemeral).unwrap().czxid > lock.czxid);
}

#[test]
fn a_follower_serves_reads_that_reflect_every_acknowledged_write_after_its_event() {
    let mut cluster = start();
    let (leader, follower) = roles(&cluster);
    let mut writer = ZooKeeperConnection::open(cluster.node(leader).process());
    let node = cluster.node(follower).process();
    let mut reader = ZooKeeperConnection::open(node);
    work_until("the follower has served reads", || {
        reader.exists(REGISTER, true).unwrap();
        let written = writer.set(REGISTER, b"", -1).unwrap();
        for _ in 0..10 {
            assert_eq!(reader.exists(REGISTER, false), Ok(written));
            assert_eq!(reader.events.len(), 1);
        }
        reader.events.clear();
        metric(node, "milena_zookeeper_follower_reads_total") >= 200.0
    });
}

#[test]
fn a_deposed_leader_responds_to_no_request_that_waited_in_its_socket() {
    let mut cluster = start();
    let (leader, follower) = roles(&cluster);
    let mut stale = ZooKeeperConnection::open(cluster.node(leader).process());
    let frozen = cluster.node(leader).pause();
    ZooKeeperConnection::open(cluster.node(follower).process()).set(REGISTER, b"", 0).unwrap();
    let read = Request::Exists { path: REGISTER, watch: false };
    stale.send(&read);
    frozen.resume();
    assert_eq!(stale.receive(read.opcode()), Err(ErrorCode::ConnectionLoss));
}

#[test]
fn a_leader_without_followers_reports_an_outage_until_one_returns() {
    let mut cluster = start();
    let (leader, follower) = roles(&cluster);
    let mut client = ZooKeeperConnection::open(cluster.node(leader).process());
    (1..=3).filter(|id| *id != leader).for_each(|id| cluster.node(id).kill());
    client.send(&Request::SetData { path: REGISTER, data: None, version: 0 });
    let node = cluster.node(leader).process();
    until("it reports the outage", || four_letter_word(node, "isro") == "null");
    cluster.node(follower).start();
    let mut client = client.resume(cluster.node(follower).process());
    client.set(REGISTER, b"", -1).unwrap();
}

#[test]
fn a_log_that_is_created_while_a_broker_is_down_gets_all_its_replicas() {
    let mut cluster = Cluster::live(3, &[LISTENER]);
    cluster.node(3).kill();
    cluster.until_live(&[1, 2]);
    ZooKeeperConnection::open(cluster.node(1).process());
    let log = topic(&mut cluster.node(1).connect(), LOG);
    assert_eq!(log.partitions[0].replica_nodes.len(), 3);
}

#[test]
fn a_tree_that_has_lost_writes_is_served_only_once_the_loss_is_acknowledged() {
    let mut cluster = Cluster::alone(&[LISTENER]);
    let mut client = ZooKeeperConnection::open(cluster.node(1).process());
    let token = client.create("/lock", b"", CreateMode::Ephemeral).unwrap().czxid;
    cluster.node(1).stop();
    let log = cluster.node(1).directory().join(format!("{LOG}-0"));
    std::fs::remove_file(log.join("00000000000000000000.log")).unwrap();
    cluster.start_all();
    until("the loss is reported", || log.join("lost-records").exists());
    assert_eq!(four_letter_word(cluster.node(1).process(), "isro"), "null");
    std::fs::remove_file(log.join("lost-records")).unwrap();
    let mut client = ZooKeeperConnection::open(cluster.node(1).process());
    assert!(client.create("/lock", b"", CreateMode::Ephemeral).unwrap().czxid > token);
}

/// What the clients of the fault test share.
#[derive(Default)]
struct Race {
    addresses: Mutex<Vec<String>>,
    is_over: AtomicBool,
    acknowledged_version: AtomicI32,
    written_versions: Mutex<BTreeSet<i32>>,
    finished_clients: AtomicUsize,
}

impl Race {
    /// Keeps one session, and increments the register with compare-and-set on any node.
    fn run_client(&self, seed: u64, mut client: ZooKeeperConnection) {
        let (mut random, mut watched) = (Rng::new(seed), None);
        while !self.is_over.load(SeqCst) {
            std::thread::sleep(POLL_PAUSE);
            if self.increment(&mut client, &mut watched).is_ok() {
                continue;
            }
            let address = self.addresses.lock()[random.index(3)].clone();
            let socket = socket(&address, Duration::from_secs(2));
            let resumed =
                socket.and_then(|it| ZooKeeperConnection::handshake(Box::new(it), Some(&client)));
            watched = watched.filter(|_| client.events.is_empty());
            // A connection with a request in flight must not be used again.
            client.stream = Box::new(std::io::empty());
            let Some(resumed) = resumed else { continue };
            assert!(!resumed.session.is_expired(), "the session of a live client has expired");
            client = resumed;
            let (relative_zxid, data) =
                (client.last_zxid, watched.map(|_| REGISTER).into_iter().collect());
            let watches = SetWatches { relative_zxid, data, ..Default::default() };
            if client.call(&Request::SetWatches(watches)).is_err() {
                client.stream = Box::new(std::io::empty());
            }
        }
        self.finished_clients.fetch_add(1, SeqCst);
    }

    /// `watched` is the register's version when this client last set its watch.
    fn increment(
        &self,
        client: &mut ZooKeeperConnection,
        watched: &mut Option<i32>,
    ) -> Result<(), ErrorCode> {
        let acknowledged = self.acknowledged_version.load(SeqCst);
        client.call(&Request::Sync { path: "/" })?;
        let unwatched = client.exists(REGISTER, false)?.version;
        assert!(unwatched >= acknowledged, "a follower misses an acknowledged write");
        let is_event_due = watched.is_some_and(|watched| watched != unwatched);
        assert!(!is_event_due || !client.events.is_empty(), "a follower overtakes an event");
        let version = client.exists(REGISTER, true)?.version;
        assert!(version >= acknowledged, "a read after sync misses an acknowledged write");
        let has_changed = watched.replace(version).is_some_and(|watched| watched != version);
        assert!(client.events.drain(..).count() > 0 || !has_changed, "an event is missing");
        match client.set(REGISTER, b"", version) {
            Ok(stat) => {
                assert!(self.written_versions.lock().insert(stat.version), "two writes won");
                self.acknowledged_version.fetch_max(stat.version, SeqCst);
                Ok(())
            }
            Err(ErrorCode::BadVersion) => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn await_writes(&self) {
        let target = self.acknowledged_version.load(SeqCst) + 10;
        until("writes continue", || self.acknowledged_version.load(SeqCst) >= target);
    }
}

#[test]
fn compare_and_set_sessions_and_watches_are_sound_under_kills_and_freezes() {
    let (mut cluster, race) = (start(), Arc::new(Race::default()));
    let addresses = |cluster: &Cluster| -> Vec<String> {
        cluster.up().map(|it| address(it.process()).to_owned()).collect()
    };
    *race.addresses.lock() = addresses(&cluster);
    for id in 1..=3 {
        let socket = || socket(&race.addresses.lock()[id - 1], Duration::from_secs(2));
        let client = until_some("a session is opened", || {
            socket().and_then(|it| ZooKeeperConnection::handshake(Box::new(it), None))
        });
        let race = race.clone();
        std::thread::spawn(move || race.run_client(id as u64, client));
    }
    for fault in 0..quick_or_long(4, 100) {
        let (leader, follower) = roles(&cluster);
        let node = cluster.node(if fault % 4 < 2 { leader } else { follower });
        if fault % 2 == 0 {
            node.kill();
            race.await_writes();
            node.start();
        } else {
            node.process().pause();
            race.await_writes();
            node.process().resume();
        }
        *race.addresses.lock() = addresses(&cluster);
    }
    race.is_over.store(true, SeqCst);
    until("no client has failed", || race.finished_clients.load(SeqCst) == 3);
}
