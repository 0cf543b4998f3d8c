//! How people, scripts and the user's command learn the cluster's addresses.

use std::fmt::Write as _;

use milena_reports::dev::cluster::DevCluster;

use super::proxy;
use super::security::{PASSWORD, USER};
use crate::output::counted;

/// Returns the environment variables with which a program finds the cluster.
pub fn variables(cluster: &DevCluster) -> Vec<(String, String)> {
    let mut named = vec![
        ("MILENA_BOOTSTRAP", &cluster.bootstrap_servers),
        ("KAFKA_BOOTSTRAP_SERVERS", &cluster.bootstrap_servers),
        ("SCHEMA_REGISTRY_URL", &cluster.schema_registry_url),
        ("MILENA_CONTROL_URL", &cluster.control_url),
    ];
    named.extend(cluster.client_config.iter().map(|file| ("MILENA_COMMAND_CONFIG", file)));
    if let Some(advertised) = &cluster.advertised {
        named.push(("MILENA_ADVERTISED_BOOTSTRAP", &advertised.bootstrap_servers));
        named.push(("MILENA_ADVERTISED_REGISTRY_URL", &advertised.schema_registry_url));
    }
    let named = named.into_iter().map(|(name, value)| (name.to_owned(), value.clone()));
    let security = cluster.client_properties.iter().map(|(key, value)| {
        let name = format!("KAFKA_{}", key.replace('.', "_").to_uppercase());
        (name, value.as_str().unwrap_or_default().to_owned())
    });
    named.chain(security).chain(proxy::exemptions()).collect()
}

/// Formats the text for a person who runs the cluster in a terminal.
pub fn banner(cluster: &DevCluster, is_kept: bool) -> String {
    let DevCluster { bootstrap_servers, control_url, .. } = cluster;
    let property = |key: &str| cluster.client_properties.get(key).and_then(|it| it.as_str());
    let fate = if is_kept { "kept" } else { "removed on exit" };
    let advertised = cluster
        .advertised
        .as_ref()
        .map(|it| format!("{}, and the HTTP ports above on {}", it.bootstrap_servers, it.host));
    let rows = [
        ("Kafka", Some(bootstrap_servers.clone())),
        ("Protocol", property("security.protocol").map(str::to_owned)),
        ("User", property("sasl.username").map(|_| format!("{USER}, password {PASSWORD}"))),
        ("CA certificate", property("ssl.ca.location").map(str::to_owned)),
        ("Schema registry", Some(cluster.schema_registry_url.clone())),
        ("Console", Some(cluster.console_url.clone())),
        ("Faults", Some(control_url.clone())),
        ("Other machines", advertised),
        ("Data", Some(format!("{} ({fate})", cluster.directory))),
    ];
    let nodes = counted(cluster.nodes.len(), "node");
    let mut text = format!("Milena is ready, with {nodes}. Press Ctrl-C to stop.\n\n");
    for (label, value) in rows.iter().filter_map(|(label, it)| Some((label, it.as_ref()?))) {
        let _ = writeln!(text, "  {label:<17}{value}");
    }
    let _ = writeln!(
        text,
        "\nFor commands in another terminal:\n  \
         export MILENA_BOOTSTRAP={bootstrap_servers} MILENA_CONTROL_URL={control_url}"
    );
    let config = cluster.client_config.clone().map(|it| ("MILENA_COMMAND_CONFIG".to_owned(), it));
    for (name, value) in config.into_iter().chain(proxy::exemptions()) {
        let _ = writeln!(text, "  export {name}='{}'", value.replace('\'', r"'\''"));
    }
    text
}
