//! `milena zookeeper`. The manual's examples cover the simple cases.

use std::io::{self, Write};
use std::net::TcpListener;
use std::process::Stdio;

use serde_json::Value;

use crate::shell::{assert_failed, succeeded};
use crate::zookeeper_node::{Background, ZooKeeperNode};

fn stat(node: &ZooKeeperNode, path: &str) -> Value {
    serde_json::from_str(&node.out(&format!("milena zk get {path} --json"))).unwrap()
}

#[test]
fn binary_data_is_stored_unchanged_up_to_the_limit() {
    let node = ZooKeeperNode::start();
    let output = node.run(r"printf '\377\000\n' | milena zk set /a/b && milena zk get /a/b");
    assert_eq!(output.stdout, b"\xff\0\n");
    assert_eq!(stat(&node, "/a/b")["data_base64"], "/wAK");
    node.out("head -c 1048000 /dev/zero | milena zk set /large");
    assert_failed(&node.run("milena zk set /endless < /dev/zero"), 1, &["at most"]);
}

#[test]
fn errors_name_the_znode_or_the_next_step() {
    let node = ZooKeeperNode::start();
    node.out("milena zk set /a/b x");
    assert_failed(&node.run("milena zk get /missing"), 1, &["/missing", "does not exist"]);
    assert_failed(&node.run("milena zk set /missing x --if-version 0"), 1, &["does not exist"]);
    assert_failed(&node.run("milena zk delete /a"), 1, &["/a", "has children"]);
    assert_failed(&node.run("milena zk delete /a/b --if-version 7"), 3, &["different version"]);
    assert_failed(&node.run("milena zk get a/"), 2, &["starts with /"]);
    let kafka_port = node.run("milena zk list --timeout 1 --server $MILENA_BOOTSTRAP");
    assert_failed(&kafka_port, 1, &["milena.zookeeper.listeners"]);
}

#[test]
fn a_plaintext_connection_to_a_tls_listener_names_the_setting() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let _ = client.write_all(&[0x15, 3, 3, 0, 2, 2, 50]);
            let _ = io::copy(&mut client, &mut io::sink());
        }
    });
    let list = format!("milena zk list --timeout 1 --server {address}");
    assert_failed(&ZooKeeperNode::start().run(&list), 1, &["security.protocol=SSL"]);
}

#[test]
fn a_watch_reports_changes_and_a_reconnect() {
    let mut node = ZooKeeperNode::start();
    let mut watch = node.command("exec milena zk watch /a --recursive --count 5 >events 2>log");
    let mut watch = Background(watch.stdin(Stdio::null()).spawn().unwrap());
    node.until_file_has("log", "watching /a");
    node.out("milena zk set /a/b 1 && milena zk set /a/b 2");
    node.until_file_has("events", "changed");
    node.restart();
    node.until_file_has("events", "reconnected");
    node.out("milena zk delete /a/b");
    assert_eq!(watch.exit_code(), Some(0));
    let events = "created /a\ncreated /a/b\nchanged /a/b\nreconnected /a\ndeleted /a/b\n";
    assert_eq!(node.read("events"), events);
}

#[test]
fn an_import_keeps_metadata_and_counters_but_not_ephemeral_znodes() {
    let (source, target) = (ZooKeeperNode::start(), ZooKeeperNode::start());
    source.out("milena zk set /app/a/b 1 && milena zk set /app/a/b 2 && milena zk set /other x");
    let _holder = source.hold("/app/a", "echo $MILENA_LOCK_TOKEN > token; exec sleep 600");
    source.until_file_has("token", "\n");

    let import = format!("milena zk import /app --from {}", source.address);
    assert_failed(&target.run(&import), 1, &["superuser"]);
    target.out("echo zookeeper.digest=super:test > super.properties");
    let import = format!("{import} --command-config super.properties");
    succeeded(target.run(&import));
    assert_eq!(target.out("milena zk list /app -r"), "/app/a\n/app/a/b\n");
    assert_failed(&target.run("milena zk get /other"), 1, &["does not exist"]);
    assert_eq!(stat(&target, "/app/a/b"), stat(&source, "/app/a/b"));

    let held =
        target.out("milena lock /app/a -- sh -c 'echo $MILENA_LOCK_TOKEN $MILENA_LOCK_ZNODE'");
    let (token, znode) = held.trim().split_once(' ').unwrap();
    assert!(token.parse::<i64>().unwrap() > source.read("token").trim().parse().unwrap());
    assert!(znode.ends_with("-lock-0000000002"), "{znode}");
    assert_failed(&target.run(&import), 1, &["--overwrite"]);
    target.out(&format!("{import} --overwrite"));
}
