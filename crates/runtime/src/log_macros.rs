//! The log macros of the crates of a node: those of `tracing`, with one prefix for all targets.
//!
//! A line's target is `milena_broker::` and the path of its module in its crate.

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
        let path = without_services(module_path.split_at(colon + 2).1);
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

const fn without_services(module: &str) -> &str {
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
    use super::*;

    #[test]
    fn a_module_logs_under_its_path_without_its_crate() {
        assert_eq!(logger!(), "milena_broker::log_macros::tests");
        let service = LoggerName::of("milena_broker::services::mirror::driver");
        assert_eq!(service.as_str(), "milena_broker::mirror::driver");
    }
}
