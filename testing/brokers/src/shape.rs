//! The shape of a simulated cluster: its roles, directories, network and clocks.

use std::fmt;

use milena_seeds::Rng;

/// Separates these random numbers from the others of a seed. With this value, seed 0 is plain, and
/// the first 20 seeds have every shape.
const STREAM: u64 = 979_639;
/// The names of the parts, in the order of the fields.
const PARTS: [&str; 4] = ["controllers", "directories", "links", "clocks"];

/// The default is `plain`: combined nodes with one data directory each, and one clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterShape {
    /// Whether as many dedicated controllers follow the brokers.
    pub has_dedicated_controllers: bool,
    /// Whether each broker has a second data directory, on a disk of its own.
    pub has_two_directories: bool,
    /// Whether nodes become partly reachable, and connections go silent.
    pub has_link_faults: bool,
    /// Whether the wall clocks of the nodes are skewed, and jump.
    pub has_own_clocks: bool,
}

impl ClusterShape {
    /// Parses `drawn` (from the seed), `plain`, `production`, or a list of parts with commas.
    ///
    /// # Errors
    /// If a part is unknown.
    pub fn parse(text: &str, seed: u64) -> Result<Self, String> {
        let mut rng = Rng::new(seed ^ STREAM);
        let parts = match text {
            "drawn" => PARTS.map(|_| rng.one_in(2)),
            "plain" | "production" => PARTS.map(|_| text == "production"),
            _ if text.split(',').all(|part| PARTS.contains(&part)) => {
                PARTS.map(|part| text.contains(part))
            }
            _ => return Err(format!("a shape is drawn, plain, production, or some of {PARTS:?}")),
        };
        let [has_dedicated_controllers, has_two_directories, has_link_faults, has_own_clocks] =
            parts;
        Ok(Self { has_dedicated_controllers, has_two_directories, has_link_faults, has_own_clocks })
    }

    /// Returns the number of nodes in a cluster with this many brokers.
    pub fn node_count(self, brokers: usize) -> usize {
        if self.has_dedicated_controllers { 2 * brokers } else { brokers }
    }
}

impl fmt::Display for ClusterShape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = PARTS.into_iter().zip([
            self.has_dedicated_controllers,
            self.has_two_directories,
            self.has_link_faults,
            self.has_own_clocks,
        ]);
        let names: Vec<_> = parts.filter_map(|(name, is_set)| is_set.then_some(name)).collect();
        let names = if names.is_empty() { "plain".to_owned() } else { names.join(",") };
        write!(f, "BROKERS_SHAPE={names}")
    }
}
