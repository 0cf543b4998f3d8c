//! The monitoring commands that a client sends instead of its first frame, in the text formats that
//! tools for ZooKeeper parse. Commands that would list sessions or paths are not served.

use std::sync::atomic::Ordering::Relaxed;

use milena_runtime::config::Config;
use milena_zookeeper::ServerCounters;

use super::service::ZooKeeperService;

/// Clients choose features by the leading number. Some require a build date, which Milena lacks.
const VERSION: &str = concat!(
    "3.9.0-milena-",
    milena_protocol::release_version!(),
    ", built on 01/01/1970 00:00 UTC"
);
const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests\n";

/// Returns the text with which the server responds to a word.
pub async fn respond(service: &ZooKeeperService, config: &Config, word: [u8; 4]) -> String {
    let report = match &word {
        b"ruok" => return "imok".to_owned(),
        b"envi" => return format!("Environment:\nzookeeper.version={VERSION}\n"),
        b"conf" => return configuration(service, config),
        b"isro" => {
            let is_serving = service.leader_counters().await.is_some();
            return if is_serving { "rw" } else { "null" }.to_owned();
        }
        b"srvr" | b"stat" => summary,
        b"mntr" => metrics,
        _ => {
            let word = String::from_utf8_lossy(&word);
            return format!("{word} is not executed because it is not in the whitelist.\n");
        }
    };
    let Some((counters, is_leader)) = service.leader_counters().await else {
        return NOT_SERVING.to_owned();
    };
    let mode = match is_leader {
        true if service.resources.metadata.image().brokers().count() == 1 => "standalone",
        true => "leader",
        false => "follower",
    };
    report(service, &counters, mode)
}

fn summary(service: &ZooKeeperService, counters: &ServerCounters, mode: &str) -> String {
    let traffic = &service.traffic;
    let [min, mean, max] = traffic.latencies();
    format!(
        "Zookeeper version: {VERSION}\nLatency min/avg/max: {}/{:.4}/{}\nReceived: {}\nSent: {}\n\
         Connections: {}\nOutstanding: {}\nZxid: {:#x}\nMode: {mode}\nNode count: {}\n",
        min.as_millis(),
        mean.as_secs_f64() * 1000.0,
        max.as_millis(),
        traffic.received.load(Relaxed),
        traffic.sent.load(Relaxed),
        traffic.connections.load(Relaxed),
        traffic.outstanding.load(Relaxed),
        counters.zxid.max(0),
        counters.nodes,
    )
}

fn metrics(service: &ZooKeeperService, counters: &ServerCounters, mode: &str) -> String {
    let traffic = &service.traffic;
    let [min, mean, max] = traffic.latencies();
    let mean_ms = mean.as_secs_f64() * 1000.0;
    let mut text =
        format!("zk_version\t{VERSION}\nzk_server_state\t{mode}\nzk_avg_latency\t{mean_ms:.4}\n");
    for (name, value) in [
        ("min_latency", min.as_millis() as u64),
        ("max_latency", max.as_millis() as u64),
        ("packets_received", traffic.received.load(Relaxed)),
        ("packets_sent", traffic.sent.load(Relaxed)),
        ("num_alive_connections", traffic.connections.load(Relaxed)),
        ("outstanding_requests", traffic.outstanding.load(Relaxed)),
        ("znode_count", counters.nodes),
        ("watch_count", counters.watches),
        ("ephemerals_count", counters.ephemeral_nodes),
        ("approximate_data_size", counters.tree_bytes),
        ("global_sessions", counters.sessions),
    ] {
        text.push_str(&format!("zk_{name}\t{value}\n"));
    }
    text
}

fn configuration(service: &ZooKeeperService, config: &Config) -> String {
    let settings = config.zookeeper_settings();
    let port = |is_encrypted: bool| {
        let mut listeners = config.zookeeper_listeners.iter();
        let found = listeners.find(|listener| listener.is_encrypted == is_encrypted);
        found.map_or(-1, |listener| i32::from(listener.endpoint.port))
    };
    format!(
        "clientPort={}\nsecureClientPort={}\nminSessionTimeout={}\nmaxSessionTimeout={}\n\
         serverId={}\n",
        port(false),
        port(true),
        settings.min_session_timeout_ms,
        settings.max_session_timeout_ms,
        service.node_id,
    )
}
