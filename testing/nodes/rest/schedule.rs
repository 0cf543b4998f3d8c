//! Delivery times on the routes that change settings and produce records.

use milena_harness::command::assert_contains;
use milena_harness::process::cluster::Cluster;
use milena_harness::rest_client::{call_as, cluster_path};
use milena_harness::settings::HTTP;

#[test]
fn delivery_times_can_be_enabled_and_are_then_checked() {
    let cluster = Cluster::start(1, &[HTTP]);
    cluster.until_created("t", 1, 1, &[]);
    let node = cluster.up().next().unwrap();
    let call = |method: &str, path: &str, body: &str| {
        call_as("", node, method, &format!("{}/topics/t/{path}", cluster_path(node)), body)
    };
    let set = call("PUT", "configs/milena.schedule.max.ms", r#"{"value":"60000"}"#);
    assert_eq!(set.status, 204, "{}", set.body);
    let soon = r#"{"headers":[{"name":"milena.deliver.at","value":"c29vbg=="}]}"#;
    assert_contains(&call("POST", "records", soon).body, &["milliseconds since 1970"]);
}
