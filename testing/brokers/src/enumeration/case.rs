//! The dimensions of the enumeration. A case's name has one part for each, as in
//! `3-replicas/kill/new-mount/plain-flushed/leader-epoch-checkpoint/deleted`.

use std::fmt;

use super::damage::Damage;
use crate::plan::{Mount, NODES};

/// The node whose files are damaged.
pub(super) const VICTIM: usize = 0;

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
    /// Whether the periodic sync uses the sync journal. The nodes then have no write buffer, and
    /// flushed logs sync their segments.
    pub(super) is_journaled: bool,
}

impl Scenario {
    pub fn all() -> impl Iterator<Item = Self> {
        let mounts = [Mount::Same, Mount::New, Mount::Rebooted];
        let stops = [Stop::Kill, Stop::Sigterm].map(|stop| mounts.map(|mount| (stop, mount)));
        let stops = stops.into_iter().flatten().chain([(Stop::PowerCut, Mount::Rebooted)]);
        // SIGTERM removes the journal, and a reboot after a kill replays it as a power cut does.
        let journaled = [
            (Stop::Kill, Mount::Same),
            (Stop::Kill, Mount::New),
            (Stop::PowerCut, Mount::Rebooted),
        ];
        let stops = stops.map(|it| (it, false)).chain(journaled.map(|it| (it, true)));
        stops.flat_map(|((stop, mount), is_journaled)| {
            [1, NODES].map(|nodes| Self { nodes, stop, mount, is_journaled })
        })
    }

    pub(super) fn log_kinds(self) -> [LogKind; LogKind::COUNT] {
        let unflushed = if self.is_journaled { WritePath::Journaled } else { WritePath::Buffered };
        let flushed = WritePath::Flushed;
        [(false, unflushed), (false, flushed), (true, unflushed), (true, flushed)]
            .map(|(is_compacted, writes)| LogKind { is_compacted, writes })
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
        let plural = if self.nodes == 1 { "" } else { "s" };
        let journaled = if self.is_journaled { "-journaled" } else { "" };
        write!(f, "{}-replica{plural}{journaled}/{stop}/{mount}", self.nodes)
    }
}

/// How a log's newest records reach the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WritePath {
    /// Through the write buffer.
    Buffered,
    /// Before they are acknowledged, with `flush.messages=1`.
    Flushed,
    /// Through the background journal, at the next periodic sync.
    Journaled,
}

/// The settings of a topic, which is named after them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LogKind {
    pub(super) is_compacted: bool,
    pub(super) writes: WritePath,
}

impl LogKind {
    /// The number of kinds in a scenario.
    pub(super) const COUNT: usize = 4;

    pub(super) fn is_flushed(self) -> bool {
        self.writes == WritePath::Flushed
    }

    pub(super) fn topic(self) -> &'static str {
        match (self.is_compacted, self.writes) {
            (false, WritePath::Buffered) => "plain-buffered",
            (false, WritePath::Flushed) => "plain-flushed",
            (false, WritePath::Journaled) => "plain-journaled",
            (true, WritePath::Buffered) => "compacted-buffered",
            (true, WritePath::Flushed) => "compacted-flushed",
            (true, WritePath::Journaled) => "compacted-journaled",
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

    pub(super) fn damaged_nodes(&self) -> impl Iterator<Item = usize> {
        let is_everywhere = matches!(self.damage, Damage::FlippedOnEveryReplica(_));
        (0..self.scenario.nodes).filter(move |node| is_everywhere || *node == VICTIM)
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
    pub(crate) fn matches(&self, name: &str) -> bool {
        self.pattern.split('/').zip(name.split('/')).all(|(pattern, part)| is_match(pattern, part))
    }

    pub(crate) fn includes(&self, name: &str) -> bool {
        let seed = u64::from(crc32fast::hash(name.as_bytes()));
        milena_seeds::Rng::new(!seed).one_in(self.one_in) && self.matches(name)
    }
}

fn is_match(pattern: &str, text: &str) -> bool {
    let Some((prefix, pattern)) = pattern.split_once('*') else { return pattern == text };
    let Some(text) = text.strip_prefix(prefix) else { return false };
    (0..=text.len()).filter_map(|start| text.get(start..)).any(|rest| is_match(pattern, rest))
}
