//! A cluster over HTTP: voters, missing nodes and reassignments, requested from any node.

use std::io::{BufRead, BufReader};
use std::time::{Duration, Instant};

use milena_harness::command::{CommandLine, milena_at};
use milena_harness::process::broker::until;
use milena_harness::process::cluster::{Cluster, Node, voters};
use milena_harness::rest_client::{call, cluster_path, send_http};
use milena_harness::settings::HTTP;
use serde_json::{Value, json};

use crate::rest::fixture::{assert_response, each, get, request, text};

/// The finding that names the brokers behind under-replicated partitions.
const OUT_OF_SYNC: &str = "brokers out of sync";

fn in_state(node: &Node, state: &str) -> usize {
    let list = get(node, &format!("/topics/-/partitions?state={state}"));
    list["data"].as_array().expect("a list").len()
}

fn kinds(health: &Value) -> Vec<Value> {
    each(&health["findings"], "kind")
}

fn metric(node: &Node, name: &str) -> i64 {
    let page = call(node, "GET", "/metrics", "").body;
    let line = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line.and_then(|value| value.parse().ok()).unwrap_or_else(|| panic!("{name}: {page}"))
}

/// Returns the output of `milena cluster health --json`, and whether the command succeeded.
fn health_by_command(node: &Node, options: &str) -> (Value, bool) {
    let output = node.process().output(&format!("cluster health --json{options}"));
    (serde_json::from_slice(&output.stdout).expect("JSON"), output.status.success())
}

/// Every node reports the leader and dead voters, and one whose peers have just died does not
/// report a healthy cluster.
#[test]
fn every_node_reports_the_quorum() {
    let mut cluster = Cluster::live(3, &[HTTP]);
    let leader = cluster.controller();
    for node in &cluster.nodes {
        let quorum = get(node, "/quorum");
        assert_eq!(quorum["leader_id"], leader, "node {}", node.id);
        assert_eq!(each(&quorum["voters"], "node_id"), [1, 2, 3]);
        assert_eq!(quorum["observers"], json!([]));
        for voter in quorum["voters"].as_array().expect("a list") {
            assert_eq!(voter["addresses"].as_array().map(Vec::len), Some(1), "{voter}");
            assert!(voter["lag"].as_i64().is_some_and(|lag| lag >= 0), "{voter}");
            assert!(voter["last_caught_up_timestamp"].as_i64().is_some_and(|at| at > 0), "{voter}");
        }
        let brokers = get(node, "/brokers");
        let controllers = each(&brokers["data"], "is_controller");
        assert_eq!(controllers, [1, 2, 3].map(|id| json!(id == leader)), "node {}", node.id);
    }
    until("the leader's figures tell of all voters", || {
        let node = cluster.nodes.iter().find(|node| node.id == leader).expect("a node");
        let page = call(node, "GET", "/metrics", "").body;
        let lags = page.lines().filter(|line| line.starts_with("milena_quorum_replica_lag{"));
        lags.filter(|line| line.contains("role=\"voter\"")).count() == 3
    });

    // No controller is left that could fence them.
    cluster.node(1).kill();
    cluster.node(2).kill();
    let node = cluster.node(3);
    for _ in 0..2 {
        let requested_at = Instant::now();
        let output = get(node, "/health");
        let silent = kinds(&output).contains(&json!("brokers that do not answer"));
        assert!(output["healthy"] == false && silent, "{output}");
        let (output, is_content) = health_by_command(node, "");
        assert!(!is_content && !kinds(&output).is_empty(), "{output}");
        assert!(requested_at.elapsed() < Duration::from_secs(15), "{:?}", requested_at.elapsed());
        until("the missing quorum is a finding", || {
            kinds(&get(node, "/health")).contains(&json!("the metadata quorum"))
        });
    }
}

#[test]
fn a_dead_broker_is_seen_everywhere() {
    let mut cluster = Cluster::live(3, &[HTTP]);
    cluster.until_created("all", 1, 3, &[("min.insync.replicas", "2")]);
    cluster.until_created("pair", 1, 2, &[("min.insync.replicas", "2")]);
    until("no finding is left", || {
        let mut reported = cluster.nodes.iter().map(|node| get(node, "/health"));
        reported.all(|it| it["healthy"] == true && each(&it["hints"], "which") == [json!(["pair"])])
    });
    let (reported, is_content) = health_by_command(&cluster.nodes[0], " --brokers 3 --voters 3");
    assert!(is_content && reported["brokers"] == 3 && reported["voters"] == 3, "{reported}");
    let (reported, is_content) = health_by_command(&cluster.nodes[0], " --voters 5");
    assert!(!is_content && kinds(&reported) == ["missing voters"], "{reported}");
    let pair = get(&cluster.nodes[0], "/topics/pair/partitions/0");
    let dead = pair["assigned_replicas"][1].as_i64().expect("a broker");
    cluster.node(dead as i32).kill();
    let wanted = [
        "fenced brokers",
        "partitions under min.insync.replicas",
        "under-replicated partitions",
        "voters behind",
    ];
    for node in cluster.up() {
        until("the findings are complete", || {
            let mut kinds = kinds(&get(node, "/health"));
            kinds.retain(|kind| kind != OUT_OF_SYNC);
            kinds == wanted
        });
        let reported = get(node, "/health");
        let (by_command, is_content) = health_by_command(node, "");
        let findings = by_command["findings"].as_array().expect("a list");
        let mut of_node = reported["findings"].as_array().expect("a list").iter();
        // How long the broker has been fenced changes between the two requests.
        let is_shared = |it: &Value| match it["kind"].as_str() {
            Some("fenced brokers") => findings.iter().any(|other| other["kind"] == it["kind"]),
            _ => findings.contains(it),
        };
        assert!(!is_content && of_node.all(is_shared), "{reported}: {by_command}");
        let missed = findings.iter().find(|it| it["kind"] == OUT_OF_SYNC);
        let which = missed.expect("a finding about the broker")["which"].clone();
        assert_eq!(which, json!([format!("{dead} in 2 partitions")]));
        assert_eq!(reported["findings"][1]["which"], json!(["pair-0"]));
        let states = ["offline", "under-replicated", "under-min-isr", "at-min-isr"];
        assert_eq!(states.map(|state| in_state(node, state)), [0, 2, 1, 1], "node {}", node.id);
        let pair = get(node, "/topics/pair/partitions/0");
        assert_eq!(pair["offline_replicas"], json!([dead]));
        assert_eq!(pair["eligible_leader_replicas"], json!([dead]), "{pair}");
        let replica = get(node, &format!("/topics/pair/partitions/0/replicas/{dead}"));
        let flags = ["is_in_sync", "is_eligible_leader", "is_offline"];
        assert_eq!(flags.map(|flag| replica[flag].clone()), [false, true, true].map(Value::from));
        assert_eq!(get(node, "/brokers")["data"].as_array().map(Vec::len), Some(2));
        let all = get(node, "/brokers?include_fenced_brokers=true");
        let fenced = [1, 2, 3].map(|id| json!(id == dead));
        assert_eq!(each(&all["data"], "is_fenced"), fenced);
        assert_eq!(
            get(node, &format!("/brokers/{dead}/partition-replicas"))["data"][0]["broker_id"],
            dead
        );
    }
    let low: i64 = cluster
        .up()
        .map(|node| metric(node, "kafka_server_replicamanager_underminisrpartitioncount"))
        .sum();
    assert_eq!(low, 1, "only its leader counts it");
    let live = cluster.up().next().expect("a node").id;
    let rejected = request(cluster.node(live), "DELETE", &format!("/brokers/{live}"), &Value::Null);
    assert_eq!(rejected.status, 400, "{}", rejected.body);

    // Without a majority, no metadata change is possible, and every node reports it.
    let last = cluster.up().last().expect("a node").id;
    cluster.node(last).kill();
    let node = cluster.up().next().expect("a node");
    until("the missing quorum is a finding", || {
        kinds(&get(node, "/health")).contains(&json!("the metadata quorum"))
    });
    // A leader that has lost its followers responds until it steps down.
    until("the quorum has no leader", || {
        let response = request(node, "GET", "/quorum", &Value::Null);
        (response.status, &response.json()["error_code"]) == (503, &json!(50302))
    });
    let requested_at = Instant::now();
    let (reported, _) = health_by_command(node, "");
    assert!(kinds(&reported).contains(&json!("the metadata quorum")), "{reported}");
    assert!(requested_at.elapsed() < Duration::from_secs(20), "{:?}", requested_at.elapsed());
}

/// A user who gives the HTTP port must not get an error about a response of a billion bytes.
#[test]
fn the_port_of_http_is_recognised() {
    let cluster = Cluster::alone(&[HTTP]);
    let address = cluster.nodes[0].process().http.as_deref().expect("it serves HTTP");
    let output = milena_at(address, "cluster info").output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("HTTP port"), "{error}");
}

/// Also checks that a stuck reassignment can be cancelled.
#[test]
fn replicas_are_moved_over_http() {
    let mut cluster = Cluster::live(3, &[HTTP]);
    cluster.until_created("moved", 1, 2, &[]);
    let path = "/topics/moved/partitions/0";
    let reassignment = format!("{path}/reassignment");
    let assigned = |node: &Node| get(node, path)["assigned_replicas"].clone();
    let node = &cluster.nodes[0];
    let before: Vec<i32> = serde_json::from_value(assigned(node)).expect("broker ids");
    let third = (1..=3).find(|id| !before.contains(id)).expect("another broker");
    let target = json!([before[0], third]);
    let response = request(node, "PUT", &reassignment, &json!({ "replicas": target }));
    assert_eq!(response.status, 204, "{}", response.body);
    until("the reassignment is complete", || {
        cluster.nodes.iter().all(|node| assigned(node) == target)
    });
    until("no reassignment is left", || {
        cluster.nodes.iter().all(|node| in_state(node, "reassigning") == 0)
    });
    assert_eq!(request(node, "DELETE", &reassignment, &Value::Null).status, 404);

    // A reassignment to a dead broker does not end until it is cancelled.
    let gone = before[1];
    cluster.node(gone).kill();
    let up: Vec<i32> = cluster.up().map(|node| node.id).collect();
    cluster.until_live(&up);
    let node = cluster.up().next().expect("a node");
    let back = json!({ "replicas": [before[0], gone] });
    until("it begins", || request(node, "PUT", &reassignment, &back).status == 204);
    for node in cluster.up() {
        until("the state is reported", || in_state(node, "reassigning") == 1);
        assert_eq!(
            in_state(node, "under-replicated"),
            0,
            "a new replica does not count as missing"
        );
        assert_eq!(get(node, "/health")["reassignments"], 1);
        let progress = &get(node, "/reassignment-progress")["data"][0];
        assert_eq!(progress["adding_replicas"], json!([gone]), "{progress}");
        assert!(progress["copied_bytes"].is_null(), "a dead broker has no progress: {progress}");
        let replica = get(node, &format!("{path}/replicas/{gone}"));
        assert_eq!((&replica["is_adding"], &replica["is_offline"]), (&json!(true), &json!(true)));
    }
    // A new controller first needs a heartbeat of a replica.
    until("it is cancelled", || request(node, "DELETE", &reassignment, &Value::Null).status == 204);
    until("the replicas are back", || cluster.up().all(|node| assigned(node) == target));
}

#[test]
fn the_balancer_is_inspected_and_commanded_over_http() {
    let settings = [HTTP, "milena.balance.disk.limit.percent=100", "milena.initial.version=0"];
    let mut cluster = Cluster::alone(&settings);
    cluster.until_created("orders", 4, 1, &[]);
    cluster.grow(1, &settings);
    let node = &cluster.nodes[1];
    let plan = get(node, "/balance");
    assert_eq!(each(&plan["moves"], "reason"), ["replica count"; 2], "{plan}");
    let page = call(node, "GET", "/console/cluster/balance", "").body;
    assert!(page.contains("Balance now") && page.contains("replica count"), "{page}");
    let rejected = request(node, "PUT", "/balance", &json!({"is_running": true}));
    assert!(rejected.body.contains("milena.version=6"), "{}", rejected.body);

    assert!(node.process().succeeds("cluster features upgrade milena.version=6"));
    cluster.until_propagated();
    let succeeds =
        |method, path, body: Value| assert_eq!(request(node, method, path, &body).status, 204);
    let replicas =
        |index: usize| get(node, "/balance")["brokers"][index]["now"]["replicas"].clone();
    succeeds("PUT", "/topics/orders/pin", json!({"is_pinned": true}));
    until("the topic is pinned", || get(node, "/balance")["planned_moves"] == 0);
    succeeds("PUT", "/topics/orders/pin", json!({"is_pinned": false}));
    succeeds("PUT", "/balance", json!({"is_running": true}));
    until("the cluster is balanced", || replicas(1) == 2);
    succeeds("PUT", "/brokers/2/drain", json!({}));
    until("the broker is empty", || replicas(1) == 0);
    assert_eq!(request(node, "PUT", "/brokers/9/drain", &json!({})).status, 404);
}

#[test]
fn voters_and_brokers_go_over_http() {
    let mut cluster = Cluster::alone(&[HTTP]);
    cluster.grow(1, &[HTTP]);
    cluster.grow(1, &[HTTP]);
    cluster.until_voters(&[1, 2, 3]);
    let node = &cluster.nodes[1];
    let third = json!({ "node_id": 3 });
    let response = request(node, "POST", "/quorum/voters:remove", &third);
    assert_eq!(response.status, 200, "{}", response.body);
    assert_eq!(each(&response.json()["voters"], "node_id"), [1, 2]);
    let mut connection = cluster.connect();
    until("it observes", || each(&get(node, "/quorum")["observers"], "node_id") == [3]);
    // Like a client that retries because the first response was lost.
    assert_eq!(request(node, "POST", "/quorum/voters:remove", &third).status, 200);
    until("it votes again", || {
        let response = request(node, "POST", "/quorum/voters:add", &third);
        response.status == 200 && voters(&mut connection) == [1, 2, 3]
    });
    let elsewhere = json!({ "node_id": 3, "address": "127.0.0.1:1" });
    assert_eq!(request(node, "POST", "/quorum/voters:add", &elsewhere).status, 400);
    let unknown = json!({ "node_id": 9 });
    assert_eq!(request(node, "POST", "/quorum/voters:remove", &unknown).status, 404);
    assert_eq!(request(node, "POST", "/quorum/voters:remove", &third).status, 200);
    cluster.node(3).kill();
    cluster.until_live(&[1, 2]);
    let node = &cluster.nodes[1];
    until("the broker is removed", || {
        let response = request(node, "DELETE", "/brokers/3", &Value::Null);
        [204, 404].contains(&response.status)
    });
    for node in cluster.up() {
        until("no finding is left", || kinds(&get(node, "/health")).is_empty());
    }
}

/// Produces records, and returns the result of each by the code in its report.
fn produce(node: &Node, topic: &str, records: &[Value]) -> Vec<Value> {
    let body: String = records.iter().map(Value::to_string).collect();
    let path = format!("{}/topics/{topic}/records", cluster_path(node));
    let response = call(node, "POST", &path, &body);
    assert_eq!(response.status, 200, "{}", response.body);
    response.lines()
}

/// Returns the first event of a record stream.
fn first_event(node: &Node, path: &str) -> Vec<String> {
    let path = format!("{}{path}", cluster_path(node));
    let stream = send_http(node.process(), "", ("GET", &path), "");
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    lines.skip_while(|line| !line.starts_with("event: ")).take(3).collect()
}

#[test]
fn every_node_writes_and_reads_every_partition() {
    let mut cluster = Cluster::live(3, &[HTTP]);
    cluster.until_created("spread", 3, 1, &[]);
    let record =
        |partition: i32, data: &str| json!({ "partition_id": partition, "value": text(data) });
    let mut expected = Vec::new();
    for node in &cluster.nodes {
        let data: Vec<String> = (0..4).map(|count| format!("{}-{count}", node.id)).collect();
        let in_all = data.iter().flat_map(|data| (0..3).map(|index| record(index, data)));
        let reports = produce(node, "spread", &in_all.collect::<Vec<_>>());
        assert!(reports.len() == 12 && reports.iter().all(|it| it["error_code"] == 200));
        expected.extend(data);
        let entry = |index: i32| {
            let mut entry = record(index, "batch");
            entry["id"] = json!(index.to_string());
            entry
        };
        let batch = json!({ "entries": (0..3).map(entry).collect::<Vec<_>>() });
        let report = request(node, "POST", "/topics/spread/records:batch", &batch).json();
        assert_eq!(each(&report["successes"], "partition_id"), [0, 1, 2], "{report}");
        expected.push("batch".to_owned());
    }
    for (node, index) in cluster.nodes.iter().flat_map(|node| (0..3).map(move |it| (node, it))) {
        let path = format!("/topics/spread/partitions/{index}/records");
        let page = get(node, &path);
        let data = page["data"].as_array().expect("a list").iter();
        let data: Vec<&str> = data.filter_map(|it| it["value"]["data"].as_str()).collect();
        assert_eq!(data, expected, "{path} at node {}", node.id);
        let event = first_event(node, &format!("{path}:stream?offset=14"));
        assert!(event.iter().any(|line| line.contains("\"offset\":14")), "{event:?}");
    }

    // If a partition is lost with its broker, the error names the broker.
    let lost =
        get(&cluster.nodes[0], "/topics/spread/partitions/0")["assigned_replicas"][0].clone();
    cluster.node(lost.as_i64().expect("a broker") as i32).kill();
    for node in cluster.up() {
        let report = produce(node, "spread", &[record(0, "late"), record(1, "late")]);
        assert_eq!(each(&json!(report), "error_code"), [50302, 200], "{report:?}");
        let said = report[0]["message"].as_str().expect("why");
        assert!(said.contains(&format!("broker {lost}")), "{said}");
        let path = "/topics/spread/partitions/0/records";
        let response = request(node, "GET", path, &Value::Null);
        assert_response(&response, 503, &format!("broker {lost}"));
    }
}

#[test]
fn every_node_shows_and_changes_the_settings_of_every_broker() {
    const KEY: &str = "log.retention.ms";
    let cluster = Cluster::live(3, &[HTTP]);
    for node in &cluster.nodes {
        for id in 1..=3 {
            let own = get(node, &format!("/brokers/{id}/configs/node.id"));
            assert_eq!(own["value"], id.to_string(), "at node {}", node.id);
        }
        let all = get(node, "/brokers/-/configs");
        let mut ids = each(&all["data"], "broker_id");
        ids.dedup();
        assert_eq!(ids, [1, 2, 3]);
        let (other, value) = (node.id % 3 + 1, (node.id * 1_000_000).to_string());
        let path = format!("/brokers/{other}/configs/{KEY}");
        let response = request(node, "PUT", &path, &json!({ "value": value }));
        assert_eq!(response.status, 204, "{}", response.body);
        for node in &cluster.nodes {
            until("the setting holds", || get(node, &path)["value"] == value);
        }
    }
}
