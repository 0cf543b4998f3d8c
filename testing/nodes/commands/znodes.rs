//! `milena zookeeper`. The manual's examples cover the simple cases.

use std::io::{self, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Stdio;

use milena_harness::background::Background;
use milena_harness::command::{CommandLine, assert_exit, succeeded};
use milena_harness::process::read_frame;
use serde_json::Value;

use crate::commands::zookeeper_node::ZooKeeperNode;

fn stat(node: &ZooKeeperNode, path: &str) -> Value {
    node.json(&format!("milena zk get {path}"))
}

#[test]
fn binary_data_is_stored_unchanged_up_to_the_limit() {
    let node = ZooKeeperNode::start();
    let output = node.output(r"printf '\377\000\n' | milena zk set /a/b && milena zk get /a/b");
    assert_eq!(output.stdout, b"\xff\0\n");
    assert_eq!(stat(&node, "/a/b")["data_base64"], "/wAK");
    node.run("head -c 1048000 /dev/zero | milena zk set /large");
    assert_exit(&node.output("milena zk set /endless < /dev/zero"), 1, &["at most"]);
}

#[test]
fn errors_name_the_znode_or_the_next_step() {
    let node = ZooKeeperNode::start();
    node.run("milena zk set /a/b x");
    assert_exit(&node.output("milena zk get /missing"), 1, &["/missing", "does not exist"]);
    assert_exit(&node.output("milena zk set /missing x --if-version 0"), 1, &["does not exist"]);
    assert_exit(&node.output("milena zk delete /a"), 1, &["/a", "has children"]);
    assert_exit(&node.output("milena zk delete /a/b --if-version 7"), 3, &["different version"]);
    assert_exit(&node.output("milena zk get a/"), 2, &["starts with /"]);
    let kafka_port = node.output("milena zk list --timeout 1 --server $MILENA_BOOTSTRAP");
    assert_exit(&kafka_port, 1, &["milena.zookeeper.listeners"]);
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
    assert_exit(&ZooKeeperNode::start().output(&list), 1, &["security.protocol=SSL"]);
}

#[test]
fn a_watch_reports_changes_and_a_reconnect() {
    let mut node = ZooKeeperNode::start();
    let mut watch = node.command("exec milena zk watch /a --recursive --count 5 >events 2>log");
    let mut watch = Background::spawn(watch.stdin(Stdio::null()));
    node.until_file_has("log", "watching /a");
    node.run("milena zk set /a/b 1 && milena zk set /a/b 2");
    node.until_file_has("events", "changed");
    node.restart();
    node.until_file_has("events", "reconnected");
    node.run("milena zk delete /a/b");
    assert_eq!(watch.exit_code(), Some(0));
    let events = "created /a\ncreated /a/b\nchanged /a/b\nreconnected /a\ndeleted /a/b\n";
    assert_eq!(node.read("events"), events);
}

#[test]
fn an_import_keeps_metadata_and_counters_but_not_ephemeral_znodes() {
    let (source, target) = (ZooKeeperNode::start(), ZooKeeperNode::start());
    source.run("milena zk set /app/a/b 1 && milena zk set /app/a/b 2 && milena zk set /other x");
    let _holder = source.hold("/app/a", "echo $MILENA_LOCK_TOKEN > token; exec sleep 600");
    source.until_file_has("token", "\n");

    let import = format!("milena zk import /app --from {}", source.address);
    assert_exit(&target.output(&import), 1, &["superuser"]);
    target.run("echo zookeeper.digest=super:test > super.properties");
    let import = format!("{import} --command-config super.properties");
    succeeded(target.output(&import));
    assert_eq!(target.run("milena zk list /app -r"), "/app/a\n/app/a/b\n");
    assert_exit(&target.output("milena zk get /other"), 1, &["does not exist"]);
    assert_eq!(stat(&target, "/app/a/b"), stat(&source, "/app/a/b"));

    let held =
        target.run("milena lock /app/a -- sh -c 'echo $MILENA_LOCK_TOKEN $MILENA_LOCK_ZNODE'");
    let (token, znode) = held.trim().split_once(' ').unwrap();
    assert!(token.parse::<i64>().unwrap() > source.read("token").trim().parse().unwrap());
    assert!(znode.ends_with("-lock-0000000002"), "{znode}");
    assert_exit(&target.output(&import), 1, &["--overwrite"]);
    target.run(&format!("{import} --overwrite"));
}

/// Leaves everyone only READ and ADMIN on a znode.
fn protect(node: &ZooKeeperNode, path: &str) {
    let int = |number: usize| u32::try_from(number).unwrap().to_be_bytes().to_vec();
    let sized = |bytes: &[u8]| [int(bytes.len()), bytes.to_vec()].concat();
    let connect = [vec![0; 12], int(10_000), vec![0; 8], sized(&[0; 16])].concat();
    let acl = [int(1), int(1 | 16), sized(b"world"), sized(b"anyone")].concat();
    let set_acl = [int(1), int(7), sized(path.as_bytes()), acl, vec![0xff; 4]].concat();
    let mut stream = TcpStream::connect(&node.address).unwrap();
    for request in [connect, set_acl] {
        stream.write_all(&sized(&request)).unwrap();
        read_frame(&mut stream).unwrap();
    }
}

fn import_command(source: &ZooKeeperNode, target: &ZooKeeperNode, path: &str) -> String {
    target.write("super.properties", "zookeeper.digest=super:test");
    format!("milena zk import {path} --from {} --command-config super.properties", source.address)
}

#[test]
fn an_import_protects_a_subtree_with_the_acls_of_its_ancestors() {
    let (source, target) = (ZooKeeperNode::start(), ZooKeeperNode::start());
    source.run("milena zk set /prod/config secret && milena zk set /prod/other x");
    protect(&source, "/prod");
    assert_exit(&source.output("milena zk delete /prod/config"), 1, &[]);
    let output = target.output(&import_command(&source, &target, "/prod/typo"));
    assert_exit(&output, 1, &["/prod/typo"]);
    assert!(!target.run("milena zk list").contains("prod"));
    target.run(&import_command(&source, &target, "/prod/config"));
    assert_exit(&target.output("milena zk delete /prod/config"), 1, &[]);
    assert_eq!(target.run("milena zk list /prod"), "/prod/config\n");
}

#[test]
fn an_import_does_not_overwrite_a_single_znode_by_default() {
    let (source, target) = (ZooKeeperNode::start(), ZooKeeperNode::start());
    source.run("milena zk set /a old");
    target.run("milena zk set /a new");
    assert_exit(&target.output(&import_command(&source, &target, "/a")), 1, &["--overwrite"]);
}

#[test]
fn an_import_that_overwrites_deletes_no_znode() {
    let (source, target) = (ZooKeeperNode::start(), ZooKeeperNode::start());
    source.run("milena zk set /a/imported x");
    target.run("milena zk set /a/own y");
    target.run(&format!("{} --overwrite", import_command(&source, &target, "/a")));
    assert_eq!(target.run("milena zk list /a"), "/a/imported\n/a/own\n");
}

#[test]
fn the_largest_znodes_are_imported_with_their_version() {
    let (source, target) = (ZooKeeperNode::start(), ZooKeeperNode::start());
    // The first is the largest that fits into one request with its metadata.
    for (path, bytes) in [("/a", 1_048_462), ("/b", 1_048_463), ("/c", 1_048_500)] {
        source.run(&format!("head -c {bytes} /dev/zero | tr '\\0' x | milena zk set {path}"));
        target.run(&import_command(&source, &target, path));
        let (original, copy) = (stat(&source, path), stat(&target, path));
        assert_eq!(copy["version"], original["version"]);
        let get = format!("milena zk get {path}");
        assert!(target.run(&get) == source.run(&get), "{path}");
    }
}
