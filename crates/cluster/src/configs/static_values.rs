//! The static configuration that a broker reads at start.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Deref;

use super::secret::HIDDEN;

/// Values by key, from the broker's file, environment and command line. Values from a config
/// provider are secret and never displayed.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StaticValues {
    values: BTreeMap<String, String>,
    secret: BTreeSet<String>,
    lowered_defaults: BTreeMap<String, String>,
}

impl StaticValues {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn insert(&mut self, name: String, value: String) {
        self.secret.remove(&name);
        self.values.insert(name, value);
    }

    pub fn insert_secret(&mut self, name: String, value: String) {
        self.secret.insert(name.clone());
        self.values.insert(name, value);
    }

    /// Notes that this node has lowered a key's default to fit its memory.
    pub fn lower_default(&mut self, name: String, value: String) {
        self.lowered_defaults.insert(name, value);
    }

    /// The default to display instead of the declared one. Settings are validated against the
    /// declared one, so that they are valid on every node.
    pub fn lowered_default(&self, name: &str) -> Option<&str> {
        self.lowered_defaults.get(name).map(String::as_str)
    }

    pub fn is_secret(&self, name: &str) -> bool {
        self.secret.contains(name)
    }
}

impl Deref for StaticValues {
    type Target = BTreeMap<String, String>;

    fn deref(&self) -> &Self::Target {
        &self.values
    }
}

impl FromIterator<(String, String)> for StaticValues {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(values: I) -> Self {
        Self { values: values.into_iter().collect(), ..Self::default() }
    }
}

impl<const N: usize> From<[(String, String); N]> for StaticValues {
    fn from(values: [(String, String); N]) -> Self {
        values.into_iter().collect()
    }
}

impl fmt::Debug for StaticValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let displayed = |name: &String, value| if self.is_secret(name) { HIDDEN } else { value };
        f.debug_map()
            .entries(
                self.values.iter().map(|(name, value)| (name, displayed(name, value.as_str()))),
            )
            .finish()
    }
}
