//! Settings from environment variables, as in the container images of Kafka.
//!
//! `KAFKA_LOG_DIRS` and `KAFKA_CFG_LOG_DIRS` set `log.dirs`: the part after the prefix is the key
//! in upper case, with `___` for `-`, `__` for `_`, and `_` for `.`. `CLUSTER_ID` and
//! `KAFKA_KRAFT_CLUSTER_ID` set `cluster.id`. If several variables set one key, `KAFKA_CFG_…`
//! overrides `KAFKA_…`, which overrides those two.

use milena_auth::properties::key_of_variable;

/// The variables for the cluster's id.
const CLUSTER_ID: &[&str] = &["CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];

/// Variables that configure the JVM, the start scripts or the image, and not the broker.
const NOT_SETTINGS: &[&str] = &[
    "KAFKA_CLASSPATH",
    "KAFKA_CLUSTERS",
    "KAFKA_CONF_DIR",
    "KAFKA_DEBUG",
    "KAFKA_ENABLE_KRAFT",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_GROUP",
    "KAFKA_HEAP_OPTS",
    "KAFKA_HOME",
    "KAFKA_JMX_HOSTNAME",
    "KAFKA_JMX_OPTS",
    "KAFKA_JMX_PORT",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_LOG4J_CMD_OPTS",
    "KAFKA_LOG4J_LOGGERS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_LOG4J_ROOT_LOGLEVEL",
    "KAFKA_MODE",
    "KAFKA_OPTS",
    "KAFKA_PORT",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_USER",
    "KAFKA_VERSION",
];

/// Prefixes of variables that Kubernetes sets for a service named `kafka`, or that debuggers,
/// command-line tools and a REST proxy use.
const NOT_SETTINGS_PREFIXES: &[&str] =
    &["KAFKA_SERVICE_", "KAFKA_PORT_", "KAFKA_DEBUG_", "KAFKA_JMX_", "KAFKA_REST_"];

/// Returns the key, value and variable name of each setting, in increasing order of precedence.
pub fn settings_of(variables: &[(String, String)]) -> Vec<(String, String, String)> {
    let mut found: Vec<_> = variables
        .iter()
        .filter_map(|(name, value)| {
            let (rank, key) = key_of(name)?;
            Some((rank, key, value.clone(), name.clone()))
        })
        .collect();
    // The environment has no defined order.
    found.sort_by(|a, b| (a.0, &a.3).cmp(&(b.0, &b.3)));
    found.into_iter().map(|(_, key, value, name)| (key, value, name)).collect()
}

/// Returns a variable's precedence and the key that it sets.
fn key_of(name: &str) -> Option<(u8, String)> {
    if CLUSTER_ID.contains(&name) {
        return Some((0, "cluster.id".to_owned()));
    }
    let rest = name.strip_prefix("KAFKA_")?;
    // Bitnami's name for a protection, which must not be ignored.
    if let Some(listener) = rest.strip_prefix("TLS_").and_then(|it| it.strip_suffix("_CLIENT_AUTH"))
    {
        return Some((0, format!("listener.name.{}.ssl.client.auth", listener.to_lowercase())));
    }
    if NOT_SETTINGS.contains(&name)
        || NOT_SETTINGS_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
    {
        return None;
    }
    let (rank, rest) = match rest.strip_prefix("CFG_") {
        Some(rest) => (2, rest),
        None => (1, rest),
    };
    (!rest.is_empty()).then(|| (rank, key_of_variable(rest)))
}

/// Derives `listeners` for a container that sets only `advertised.listeners`: the same ports on all
/// interfaces.
pub fn listeners_of(advertised: &str) -> String {
    let listener = |element: &str| {
        let (name, endpoint) = element.split_once("://")?;
        let (_, port) = endpoint.rsplit_once(':')?;
        Some(format!("{name}://0.0.0.0:{port}"))
    };
    // Malformed elements are reported when `advertised.listeners` is read.
    advertised.split(',').filter_map(listener).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(names: &[&str]) -> Vec<String> {
        let variables: Vec<_> =
            names.iter().map(|name| ((*name).to_owned(), "1".to_owned())).collect();
        settings_of(&variables).into_iter().map(|(key, _, _)| key).collect()
    }

    /// Variables written for Kafka's container images must work unchanged.
    #[test]
    fn names_become_keys() {
        assert_eq!(keys(&["KAFKA_LOG_DIRS"]), ["log.dirs"]);
        assert_eq!(keys(&["KAFKA_CFG_NODE_ID"]), ["node.id"]);
        assert_eq!(keys(&["KAFKA_A__B_C___D"]), ["a_b.c-d"]);
        assert_eq!(keys(&["KAFKA_TLS_A_B_CLIENT_AUTH"]), ["listener.name.a_b.ssl.client.auth"]);
        assert_eq!(keys(&["CLUSTER_ID"]), ["cluster.id"]);
        assert_eq!(keys(&["KAFKA_KRAFT_CLUSTER_ID"]), ["cluster.id"]);
    }

    /// JVM options such as the heap size must not cause unknown-key warnings.
    #[test]
    fn variables_that_are_no_settings_are_ignored() {
        let none = ["KAFKA_HEAP_OPTS", "KAFKA_OPTS", "KAFKA_LOG4J_OPTS", "KAFKA_", "PATH"];
        assert_eq!(keys(&none), [""; 0]);
        assert_eq!(keys(&["KAFKA_SERVICE_HOST", "KAFKA_PORT_9092_TCP", "KAFKA_PORT"]), [""; 0]);
        assert_eq!(keys(&["KAFKA_JVM_PERFORMANCE_OPTS", "KAFKA_CFG_"]), [""; 0]);
    }

    /// Precedence between two variables for the same key is deterministic.
    #[test]
    fn the_special_prefix_wins() {
        let variables = [
            ("KAFKA_CFG_CLUSTER_ID".to_owned(), "c".to_owned()),
            ("KAFKA_CLUSTER_ID".to_owned(), "b".to_owned()),
            ("CLUSTER_ID".to_owned(), "a".to_owned()),
        ];
        let values: Vec<_> = settings_of(&variables).into_iter().map(|(_, v, _)| v).collect();
        assert_eq!(values, ["a", "b", "c"]);
    }
}
