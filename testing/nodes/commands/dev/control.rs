//! The control server: faults of whole nodes, invalid requests, and the console's page.

use milena_harness::command::{CommandLine, assert_contains, assert_exit};
use milena_harness::process::broker::{batch, until, until_produced};
use milena_harness::rest_client::Rest;
use milena_protocol::api::api_versions::ApiVersionsRequest;
use milena_protocol::ids::Offset;
use rustix::process::{Pid, Signal, kill_process};

use super::fixture::{Dev, http};

#[test]
fn a_killed_node_restarts_with_its_port_and_records() {
    let dev = Dev::start("--topic t");
    until_produced(&mut dev.connect(1), "t", batch(&[1]));
    assert_eq!(dev.run("fault kill 1"), "node 1 is stopped\n");
    assert!(dev.try_connect(1).is_none());
    assert_exit(&dev.output("fault freeze 1"), 1, &["restart it first"]);
    assert_eq!(dev.run("fault restart 1"), "node 1 is running\n");
    assert_eq!(until_produced(&mut dev.connect(1), "t", batch(&[1])), Offset(1));
    dev.until_success("cluster health");
}

#[test]
fn a_frozen_node_responds_once_it_is_resumed() {
    let dev = Dev::start("");
    assert_eq!(dev.json("fault freeze 1")["state"], "frozen");
    let mut connection = dev.connect(1);
    connection.send(&ApiVersionsRequest::default(), 0);
    assert!(connection.is_silent());
    dev.run("fault resume 1");
    assert!(connection.frame().is_some());
}

#[test]
fn a_restart_does_not_wait_for_a_missing_quorum() {
    let dev = Dev::start("--nodes 3");
    let act =
        |node, action| dev.call(&format!("POST /nodes/{node}/{action}"), "").json()["state"].take();
    assert_eq!([1, 2, 3].map(|node| act(node, "kill")), ["stopped"; 3]);
    assert_eq!([1, 2, 3].map(|node| act(node, "restart")), ["starting", "running", "running"]);
}

#[test]
fn a_node_that_dies_is_reported() {
    let dev = Dev::start("");
    let pid = dev.ready["nodes"][0]["pid"].as_i64().unwrap();
    kill_process(Pid::from_raw(pid as i32).unwrap(), Signal::KILL).unwrap();
    until("the report", || dev.process.stderr().contains("node 1 has stopped: signal: 9"));
    assert_eq!(dev.json("fault list")["nodes"][0]["state"], "stopped");
}

#[test]
fn an_invalid_rule_is_rejected_with_its_reason() {
    let dev = Dev::start("");
    for (api, action, more, reason) in [
        ("Fetsh", "disconnect", "", "such as Fetch"),
        ("Fetch", "drop", "", "drop-response"),
        ("Fetch", "error", "", "needs an error"),
        ("Fetch", "error", r#","error":"NONE""#, "unknown error"),
        ("Fetch", "delay", r#","delay_ms":600001"#, "1 to 600000 ms"),
        ("Fetch", "disconnect", r#","delay_ms":1"#, "takes no delay"),
        ("Fetch", "disconnect", r#","group":"g""#, "takes no group"),
        ("Fetch", "disconnect", r#","node":2"#, "no node 2"),
        ("Fetch", "disconnect", r#","count":0"#, "at least 1"),
        ("Fetch", "disconnect", r#","topics":"t""#, "unknown field"),
        ("EndTxn", "disconnect", r#","topic":"t""#, "takes no topic"),
        ("Fetch", "disconnect", r#","partition":0"#, "needs a topic"),
        ("ListGroups", "error", r#","error":"REQUEST_TIMED_OUT""#, "takes no error"),
    ] {
        let reply =
            dev.call("POST /faults", &format!(r#"{{"api":"{api}","action":"{action}"{more}}}"#));
        assert_contains(&reply.body, &[reason]);
        assert_eq!(reply.status, 400);
    }
    assert_contains(&dev.run("fault list"), &["no rules"]);
    assert_exit(&dev.output("fault remove 1"), 1, &["no rule 1"]);
    assert_exit(&dev.output("fault kill 2"), 1, &["no node 2"]);
}

#[test]
fn pages_of_other_sites_cannot_inject_faults() {
    let dev = Dev::start("");
    let kill = |headers| http(dev.text("control_url"), "POST /nodes/1/kill", headers, "").status;
    assert_eq!(kill("Host: localhost\r\nOrigin: http://site.invalid"), 403);
    assert_eq!(kill("Host: site.invalid\r\nOrigin: http://site.invalid"), 421);
    assert!(dev.connect(1).is_served());
}

#[test]
fn the_console_edits_rules_and_works_without_a_node() {
    let dev = Dev::start("");
    let from_node = |request| http(dev.text("console_url"), request, "Host: localhost", "");
    assert_contains(&from_node("GET /console/topics").body, &["/console/faults"]);
    assert_contains(&from_node("GET /console/faults").head, &[dev.text("control_url")]);
    let submit = |path: &str, fields| {
        let headers = "Host: localhost\r\nContent-Type: application/x-www-form-urlencoded";
        http(dev.text("control_url"), &format!("POST /console/faults{path}"), headers, fields)
    };
    assert_eq!(submit("/nodes/1/kill", "").status, 303);
    assert_contains(&submit("", "api=Heartbeat&action=delay").body, &["needs a delay"]);
    assert_eq!(submit("", "api=Heartbeat&action=disconnect&group=%3Cb%3E&count=2").status, 303);
    let page = || dev.call("GET /console/faults", "").body;
    assert_contains(&page(), &["Stopped", "Restart node 1", "group &lt;b&gt;", "0 of 2"]);
    submit("/1/remove", "");
    assert_contains(&page(), &["No rules"]);
}

#[test]
fn serve_has_no_faults() {
    let rest = Rest::start();
    for (method, path) in
        [("POST", "/faults"), ("POST", "/nodes/1/kill"), ("GET", "/console/faults")]
    {
        assert_eq!(rest.call(method, path, "").status, 404, "{path}");
    }
    assert!(!rest.page("/console/topics").contains("/console/faults"));
}

#[test]
fn the_restart_that_restores_the_quorum_waits_for_the_earlier_one() {
    let dev = Dev::start("--nodes 2");
    for action in ["kill 2", "restart 1", "restart 2"] {
        dev.run(&format!("fault {action}"));
    }
    assert_eq!(dev.call("GET /cluster", "").json()["nodes"][0]["state"], "running");
}

#[test]
fn the_url_of_another_server_is_recognized() {
    let dev = Dev::start("");
    let error = dev.error(&format!("fault kill 1 --url {}", dev.text("schema_registry_url")));
    assert!(error.contains("is not `milena dev`"), "{error}");
}
