//! The sources of settings.

use std::path::PathBuf;

use milena_cluster::configs::Secret;

/// The sources of a configuration.
#[derive(Clone, Debug, Default)]
pub struct ConfigSources {
    /// The properties file, if any.
    pub file: Option<PathBuf>,
    pub environment: Vec<(String, Secret<String>)>,
    /// The arguments of `--set`, in their order.
    pub set: Vec<Secret<String>>,
}

impl ConfigSources {
    /// Combines this process's environment with its command-line arguments.
    pub fn of_process(file: Option<PathBuf>, set: Vec<String>) -> Self {
        // Settings are text, so variables that are not valid Unicode are ignored.
        let environment = std::env::vars_os()
            .filter_map(|(name, value)| {
                Some((name.into_string().ok()?, Secret::new(value.into_string().ok()?)))
            })
            .collect();
        Self { file, environment, set: set.into_iter().map(Secret::new).collect() }
    }

    /// Returns the value of an environment variable, unless it is empty.
    pub(super) fn variable(&self, name: &str) -> Option<&str> {
        let (_, value) = self.environment.iter().find(|(other, _)| other == name)?;
        Some(value.reveal().as_str()).filter(|value| !value.is_empty())
    }
}
