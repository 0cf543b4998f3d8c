//! The dimensions of the enumeration. A case's name has one part for each, as in
//! `3-replicas/kill/new-mount/plain-flushed/leader-epoch-checkpoint/deleted`.

use std::fmt;

use super::damage::Damage;
use crate::plan::{Mount, NODES};

/// How the nodes stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    Kill,
    Sigterm,
    /// Of all nodes if every log is flushed. Otherwise Milena tolerates it on one node of three,
    /// and the others are killed.
    PowerCut,
}

/// What happens to a cluster, apart from the damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scenario {
    /// The number of nodes, and of replicas.
    pub(super) nodes: usize,
    pub(super) stop: Stop,
    pub(super) mount: Mount,
}

impl Scenario {
    pub fn all() -> impl Iterator<Item = Self> {
        let mounts = [Mount::Same, Mount::New, Mount::Rebooted];
        let stops = [Stop::Kill, Stop::Sigterm].map(|stop| mounts.map(|mount| (stop, mount)));
        let stops = stops.into_iter().flatten().chain([(Stop::PowerCut, Mount::Rebooted)]);
        stops.flat_map(|(stop, mount)| [1, NODES].map(|nodes| Self { nodes, stop, mount }))
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stop = match self.stop {
            Stop::Kill => "kill",
            Stop::Sigterm => "sigterm",
            Stop::PowerCut => "power-cut",
        };
        let mount = match self.mount {
            Mount::Same => "same-mount",
            Mount::New => "new-mount",
            Mount::Remounted => "remount",
            Mount::Rebooted => "reboot",
        };
        write!(f, "{}-replica{}/{stop}/{mount}", self.nodes, if self.nodes == 1 { "" } else { "s" })
    }
}

/// The settings of a topic, which is named after them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LogKind {
    pub(super) is_compacted: bool,
    /// With `flush.messages=1` the newest records are in the sync journal, and else in the write
    /// buffer.
    pub(super) is_flushed: bool,
}

impl LogKind {
    pub(super) const ALL: [Self; 4] = [
        Self { is_compacted: false, is_flushed: false },
        Self { is_compacted: false, is_flushed: true },
        Self { is_compacted: true, is_flushed: false },
        Self { is_compacted: true, is_flushed: true },
    ];

    pub(super) fn topic(self) -> &'static str {
        match (self.is_compacted, self.is_flushed) {
            (false, false) => "plain-buffered",
            (false, true) => "plain-flushed",
            (true, false) => "compacted-buffered",
            (true, true) => "compacted-flushed",
        }
    }
}

/// The directory that holds the damaged file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    Log(LogKind),
    DataDirectory,
    MetadataLog,
}

impl Owner {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Log(kind) => kind.topic(),
            Self::DataDirectory => "directory",
            Self::MetadataLog => "metadata",
        }
    }
}

/// Stands for a log's whole directory in place of a file name.
pub(super) const ALL_FILES: &str = "all-files";

#[derive(Clone, Debug)]
pub(super) struct Case {
    pub(super) scenario: Scenario,
    pub(super) owner: Owner,
    pub(super) file: String,
    pub(super) damage: Damage,
}

impl Case {
    /// Returns the seed of the choices that are not enumerated, such as the bit within a field.
    pub(super) fn seed(&self) -> u64 {
        crc32fast::hash(self.to_string().as_bytes()).into()
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}/{}", self.scenario, self.owner.name(), self.file, self.damage)
    }
}

/// The cases to run.
#[derive(Clone, Debug)]
pub struct Selection {
    /// The first parts of their names. `*` matches any text within a part.
    pub pattern: String,
    /// The share of the matching cases.
    pub one_in: u64,
}

impl Selection {
    /// Returns whether a name that begins with these parts can match.
    pub(super) fn matches(&self, name: &str) -> bool {
        self.pattern.split('/').zip(name.split('/')).all(|(pattern, part)| is_match(pattern, part))
    }

    pub(super) fn includes(&self, case: &Case) -> bool {
        let is_sampled = milena_seeds::Rng::new(!case.seed()).one_in(self.one_in);
        is_sampled && self.matches(&case.to_string())
    }
}

fn is_match(pattern: &str, text: &str) -> bool {
    let Some((prefix, pattern)) = pattern.split_once('*') else { return pattern == text };
    let Some(text) = text.strip_prefix(prefix) else { return false };
    (0..=text.len()).filter_map(|start| text.get(start..)).any(|rest| is_match(pattern, rest))
}
