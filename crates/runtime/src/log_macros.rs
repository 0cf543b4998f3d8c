//! The log macros of the crates of a node: those of `tracing`, with stable targets.
//!
//! Logger names are a released interface. A line's target is `milena_broker::` and the path of its
//! module in its crate. A file that moves keeps its former path through a row of `MOVED`.

/// Modules that have moved, each with the path under which it logs.
const MOVED: &[(&str, &str)] = &[
    ("services::backup::metadata", "background::backup"),
    ("services::backup::restore", "background::backup"),
    ("request_steps::forward", "handlers::forward"),
    ("services::ca::certificates", "background::certificates"),
    ("services::ca::identity::shared_join", "authority::shared_join"),
    ("services::ca::node_gate", "network::node_gate"),
    ("services::ca::rotation", "background::node_identity"),
    ("controller::active_controller", "drivers::active_controller"),
    ("controller::copy_repair", "drivers::controller::lost_metadata"),
    ("controller::decisions", "drivers::controller::decisions"),
    ("controller::decoy_secret", "background::decoy_secret"),
    ("controller::directory_assignments", "background::log_directories"),
    ("controller::disk_status", "membership::degraded_disks"),
    ("controller::failure_detection", "background::failure_detection"),
    ("controller::full_disk", "drivers::controller::full_disk"),
    ("controller::known_voters", "drivers::controller::known_voters"),
    ("controller::leader_duties", "drivers::controller::leader_duties"),
    ("controller::lost_metadata", "drivers::controller::lost_metadata"),
    ("controller::lost_partitions", "drivers::controller::lost_metadata"),
    ("controller::metadata_log", "drivers::metadata_log"),
    ("controller::metadata_publisher", "drivers::metadata_publisher"),
    ("controller::metadata_scrubber", "background::scrubber"),
    ("controller::metadata_store", "drivers::controller::metadata_store"),
    ("controller::quorum_driver", "drivers::controller::quorum_driver"),
    ("controller::quorum_network", "quorum_network"),
    ("controller::quorum_network::peer_sender", "quorum_network::peer_sender"),
    ("controller::restore", "drivers::controller::restore"),
    ("controller::thread", "drivers::controller::thread"),
    ("coordinators::internal_topic", "drivers::coordinator::internal_topic"),
    ("coordinators::key_migration::copy", "drivers::coordinator::migration::copy"),
    ("coordinators::key_migration::follow_up", "drivers::coordinator::migration::follow_up"),
    ("coordinators::leadership", "background::coordinators"),
    ("coordinators::shard", "drivers::coordinator::shard"),
    ("coordinators::shards", "drivers::coordinator::shards"),
    ("coordinators::txn_markers", "background::txn_markers"),
    ("coordinators::txn_partition_batch", "inter_broker::txn_partitions"),
    ("diagnostics::stall_watch", "background::stall_watch"),
    ("membership::reachability", "background::reachability"),
    ("membership::registration", "registration"),
    ("network::disconnect", "network::connection"),
    ("network::truststores", "background::truststores"),
    ("network::zookeeper", "network::zookeeper::listener"),
    ("node::audit_topic", "background::audit_topic"),
    ("node::client_metrics_export", "background::client_metrics"),
    ("node::debug::socket", "debug::socket"),
    ("node::own_topic", "background::own_topic"),
    ("peers::batching_client", "inter_broker::batching_client"),
    ("peers::connection_pool", "inter_broker::connection_pool"),
    ("peers::former_leaders", "inter_broker::former_leaders"),
    ("replicas::disks::data_directories", "replicas::data_directories"),
    ("replicas::disks::directory_moves::replica_move", "replicas::directory_moves::replica_move"),
    (
        "replicas::disks::directory_moves::requested_moves",
        "replicas::directory_moves::requested_moves",
    ),
    ("replicas::disks::disk_failures", "replicas::disk_failures"),
    ("replicas::disks::full_disks", "replicas::full_disks"),
    ("replicas::disks::removed_logs", "replicas::removed_logs"),
    ("replicas::maintenance::directory_moves", "background::directory_moves"),
    ("replicas::maintenance::log_cleaner", "background::log_cleaner"),
    ("replicas::maintenance::log_directories", "background::log_directories"),
    ("replicas::maintenance::log_repair", "background::log_repair"),
    ("replicas::maintenance::retention", "background::retention"),
    ("replicas::maintenance::scrubber", "background::scrubber"),
    ("replicas::partition::lost_records", "replicas::partition::completeness"),
    ("replicas::partition::tier_cuts", "replicas::partition::remote_tier"),
    ("services::share::coordinators", "drivers::coordinator::share_states"),
    ("services::share::dead_letter_recovery", "background::left_letters"),
    ("services::share::state_changes", "background::share_states"),
    ("telemetry::broker_loggers", "handlers::broker_loggers"),
    ("telemetry::problems", "background::problems"),
];

const PREFIX: &str = "milena_broker::";
/// A service logs under its own name, without this folder.
const SERVICES: &str = "services::";
const MAX_NAME_BYTES: usize = 96;

/// The target of a module's log lines, computed at compile time.
#[derive(Debug)]
pub struct LoggerName {
    bytes: [u8; MAX_NAME_BYTES],
    length: usize,
}

impl LoggerName {
    /// The name for a `module_path!()` below a crate's root.
    pub const fn of(module_path: &str) -> Self {
        let mut colon = 0;
        while module_path.as_bytes()[colon] != b':' {
            colon += 1;
        }
        let path = former_path(module_path.split_at(colon + 2).1);
        let mut bytes = [0; MAX_NAME_BYTES];
        let (prefix, rest) = bytes.split_at_mut(PREFIX.len());
        prefix.copy_from_slice(PREFIX.as_bytes());
        rest.split_at_mut(path.len()).0.copy_from_slice(path.as_bytes());
        Self { bytes, length: PREFIX.len() + path.len() }
    }

    pub const fn as_str(&self) -> &str {
        match std::str::from_utf8(self.bytes.split_at(self.length).0) {
            Ok(name) => name,
            Err(_) => panic!("two strings in a row are UTF-8"),
        }
    }
}

const fn former_path(module: &str) -> &str {
    let mut rows = MOVED;
    while let [(current, former), rest @ ..] = rows {
        // `==` is not available at compile time.
        if current.eq_ignore_ascii_case(module) {
            return former;
        }
        rows = rest;
    }
    match module.split_at_checked(SERVICES.len()) {
        Some((start, service)) if start.eq_ignore_ascii_case(SERVICES) => service,
        _ => module,
    }
}

/// The target of the calling module's log lines.
#[macro_export]
macro_rules! logger {
    () => {{
        const NAME: &str = $crate::log_macros::LoggerName::of(module_path!()).as_str();
        NAME
    }};
}

/// Logs an event on which an operator must act.
#[macro_export]
macro_rules! error {
    ($($line:tt)*) => {{
        const LOGGER: &str = $crate::logger!();
        tracing::error!(target: LOGGER, $($line)*)
    }};
}

/// Logs a restriction from which the node recovers by itself.
#[macro_export]
macro_rules! warn {
    ($($line:tt)*) => {{
        const LOGGER: &str = $crate::logger!();
        tracing::warn!(target: LOGGER, $($line)*)
    }};
}

/// Logs an event of the life cycle.
#[macro_export]
macro_rules! info {
    ($($line:tt)*) => {{
        const LOGGER: &str = $crate::logger!();
        tracing::info!(target: LOGGER, $($line)*)
    }};
}

/// Logs an event of a request.
#[macro_export]
macro_rules! debug {
    ($($line:tt)*) => {{
        const LOGGER: &str = $crate::logger!();
        tracing::debug!(target: LOGGER, $($line)*)
    }};
}

/// Logs a detail.
#[macro_export]
macro_rules! trace {
    ($($line:tt)*) => {{
        const LOGGER: &str = $crate::logger!();
        tracing::trace!(target: LOGGER, $($line)*)
    }};
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn a_module_logs_under_its_released_name() {
        assert_eq!(logger!(), "milena_broker::log_macros::tests");
        let moved = LoggerName::of("milena_replication::replicas::maintenance::retention");
        assert_eq!(moved.as_str(), "milena_broker::background::retention");
    }

    /// A file that moves again would silently get another logger.
    #[test]
    fn every_row_names_a_module() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        for (module, _) in MOVED {
            let paths = ["src", "../replication/src", "../../broker/src"]
                .map(|it| root.join(it).join(module.replace("::", "/")));
            let exists = paths.iter().any(|it| it.is_dir() || it.with_extension("rs").exists());
            assert!(exists, "{module} has moved");
        }
    }
}
