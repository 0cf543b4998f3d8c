//! The environment variables that select a cluster.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fmt;
use std::path::PathBuf;

use milena_auth::properties::key_of_variable;

use super::error::SettingsError;

/// The prefix of variables that set one client property each.
const PROPERTY: &str = "MILENA_CLIENT_";

/// A snapshot of environment variables.
#[derive(Clone, Default)]
pub struct Environment(BTreeMap<OsString, OsString>);

impl fmt::Debug for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The values may be secrets.
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl<K: Into<OsString>, V: Into<OsString>> FromIterator<(K, V)> for Environment {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(variables: I) -> Self {
        let variables = variables.into_iter();
        Self(variables.map(|(name, value)| (name.into(), value.into())).collect())
    }
}

impl Environment {
    /// Returns the environment of this process.
    pub fn of_process() -> Self {
        std::env::vars_os().collect()
    }

    /// Returns a variable as a path. An empty variable counts as unset.
    pub(super) fn path(&self, name: &str) -> Option<PathBuf> {
        self.0.get(OsStr::new(name)).filter(|value| !value.is_empty()).map(PathBuf::from)
    }

    /// Returns a variable as text. An empty variable counts as unset.
    pub(super) fn text(&self, name: &str) -> Result<Option<&str>, SettingsError> {
        let Some(value) = self.0.get(OsStr::new(name)) else { return Ok(None) };
        let text = value.to_str().ok_or_else(|| SettingsError::about(name, "is not UTF-8"))?;
        Ok(Some(text.trim()).filter(|text| !text.is_empty()))
    }

    /// Returns the client properties set by individual variables. Empty values are kept, because
    /// they are meaningful for some keys.
    pub(super) fn properties(&self) -> Result<BTreeMap<String, String>, SettingsError> {
        let mut found = BTreeMap::new();
        for (name, value) in &self.0 {
            let Some(name) = name.to_str() else { continue };
            let Some(key) = name.strip_prefix(PROPERTY).filter(|key| !key.is_empty()) else {
                continue;
            };
            let value = value.to_str().ok_or_else(|| SettingsError::about(name, "is not UTF-8"))?;
            found.insert(key_of_variable(key), value.to_owned());
        }
        Ok(found)
    }
}
