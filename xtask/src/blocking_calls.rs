//! The rule of `tidy` for blocking calls that bypass the watched disk: in the crates of a node,
//! their function must first leave the runtime's worker, or let the tests check that it has.

const NODE_CRATES: [&str; 4] =
    ["broker/src/", "http/src/", "crates/replication/src/", "crates/runtime/src/"];

/// Paths within these crates that need no guard.
const EXEMPT: [&str; 17] = [
    // They run before or beside the runtime's tasks.
    "config/",
    "controller/",
    "diagnostics/stall_watch/",
    "embedded.rs",
    "node/debug/",
    "node/directory_check.rs",
    "node/downtime.rs",
    "node/initial_levels.rs",
    "node/metadata_location.rs",
    "node/resources.rs",
    "security/initial_users.rs",
    "services/backup/restore.rs",
    "telemetry/otlp/settings/",
    // They read only the kernel's own files.
    "system/entropy.rs",
    "system/platform/",
    // They implement the guards.
    "system/blocking.rs",
    "system/blocking_calls.rs",
];

const FUNCTIONS: [&str; 7] =
    ["fs::", "File::", "OpenOptions::", "text::read", "&RealDisk", "println!", "eprintln!"];
const METHODS: [&str; 7] = [
    ".canonicalize()",
    ".exists()",
    ".is_dir()",
    ".is_file()",
    ".read_dir()",
    ".to_socket_addrs()",
    ".try_exists()",
];
const GUARDS: [&str; 4] =
    ["check_may_block(", "off_worker(", "run_blocking_in_place(", "blocking::spawn("];

/// Follows the lines of one file.
#[derive(Debug)]
pub struct BlockingCallRule {
    applies: bool,
    /// Whether the current function has had a guard.
    is_guarded: bool,
}

impl BlockingCallRule {
    pub fn for_file(name: &str) -> Self {
        let path = NODE_CRATES.iter().find_map(|folder| name.strip_prefix(folder));
        let applies = path.is_some_and(|path| !EXEMPT.iter().any(|it| path.starts_with(it)));
        Self { applies, is_guarded: false }
    }

    /// Returns what is wrong with the next line of code.
    pub fn violation(&mut self, code: &str) -> Option<&'static str> {
        if !self.applies || code.trim_start().starts_with("use ") {
            return None;
        }
        if code.contains("spawn_blocking(") || code.contains("block_in_place(") {
            return Some("use `system::blocking`, which marks the thread as one that may block");
        }
        self.is_guarded &= !code.contains("fn ");
        self.is_guarded |= GUARDS.iter().any(|guard| code.contains(guard));
        let is_named = |name: &&str| {
            let is_part = |it: char| it.is_alphanumeric() || it == '_';
            code.match_indices(name).any(|(at, _)| !code[..at].ends_with(is_part))
        };
        let blocks = FUNCTIONS.iter().any(is_named) || METHODS.iter().any(|it| code.contains(it));
        (blocks && !self.is_guarded)
            .then_some("this may block a worker: use `off_worker`, or call `check_may_block` first")
    }
}
