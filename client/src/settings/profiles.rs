//! Named profiles: one client properties file for each cluster that a user works with.
//!
//! They are stored in `$XDG_CONFIG_HOME/milena`, by default `~/.config/milena`:
//!
//! | File | Contents |
//! | --- | --- |
//! | `NAME.properties` | Kafka's client properties, with `bootstrap.servers` |
//! | `current-profile` | the name of the profile in use, if there is one |

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use super::environment::Environment;
use super::error::SettingsError;

/// The maximum length of a name, in bytes.
const MAX_NAME_BYTES: usize = 64;

/// The name of a profile: letters, digits, `-` and `_`. Names are case-insensitive.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProfileName(String);

impl FromStr for ProfileName {
    type Err = SettingsError;

    fn from_str(text: &str) -> Result<Self, SettingsError> {
        let name = text.trim().to_ascii_lowercase();
        let is_valid = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        let has_begin = name.starts_with(|c: char| c.is_ascii_alphanumeric());
        if has_begin && name.chars().all(is_valid) && name.len() <= MAX_NAME_BYTES {
            return Ok(Self(name));
        }
        Err(SettingsError::new(format!(
            "{text:?} is not a valid profile name; use up to {MAX_NAME_BYTES} letters, digits, - \
             and _, starting with a letter or a digit"
        )))
    }
}

impl fmt::Display for ProfileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The profiles of a user.
#[derive(Clone, Debug)]
pub struct Profiles {
    /// `None` if the user has no configuration directory.
    directory: Option<PathBuf>,
}

impl Profiles {
    /// Locates the profiles of the user with this environment.
    pub fn of(environment: &Environment) -> Self {
        // The XDG specification requires relative paths to be ignored.
        let absolute = |name: &str| environment.path(name).filter(|path| path.is_absolute());
        let configurations = absolute("XDG_CONFIG_HOME")
            .or_else(|| absolute("HOME").map(|home| home.join(".config")));
        Self { directory: configurations.map(|path| path.join("milena")) }
    }

    fn directory(&self) -> Result<&Path, SettingsError> {
        self.directory.as_deref().ok_or_else(|| {
            SettingsError::new(
                "cannot locate the profile directory: neither XDG_CONFIG_HOME nor HOME is set",
            )
        })
    }

    /// Returns the files of all profiles.
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub fn all(&self) -> Result<BTreeMap<ProfileName, PathBuf>, SettingsError> {
        let Some(directory) = &self.directory else { return Ok(BTreeMap::new()) };
        let wrong = |error: io::Error| SettingsError::about(directory.display(), error);
        let entries = match fs::read_dir(directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeMap::new()),
            entries => entries.map_err(wrong)?,
        };
        let mut paths = Vec::new();
        for entry in entries {
            paths.push(entry.map_err(wrong)?.path());
        }
        // Of two files that differ only in case, the lower-case one sorts last and wins.
        paths.sort();
        let named = paths.into_iter().filter_map(|path| {
            let name = path.file_name()?.to_str()?.strip_suffix(".properties")?;
            let profile: ProfileName = name.parse().ok()?;
            name.eq_ignore_ascii_case(&profile.0).then_some((profile, path))
        });
        Ok(named.collect())
    }

    /// Returns the file of a profile.
    ///
    /// # Errors
    /// When there is no such profile.
    pub fn find(&self, name: &ProfileName) -> Result<PathBuf, SettingsError> {
        let directory = self.directory()?;
        let mut all = self.all()?;
        all.remove(name).ok_or_else(|| {
            let names: Vec<String> = all.keys().map(ToString::to_string).collect();
            let known = match names.as_slice() {
                [] => "there are none".to_owned(),
                names => format!("existing profiles: {}", names.join(", ")),
            };
            SettingsError::new(format!("no profile {name} in {}; {known}", directory.display()))
        })
    }

    /// Returns the path for the file of a new profile.
    ///
    /// # Errors
    /// When the user has no configuration directory.
    pub fn place_of(&self, name: &ProfileName) -> Result<PathBuf, SettingsError> {
        Ok(self.directory()?.join(format!("{name}.properties")))
    }

    /// Returns the path of the file that names the profile in use.
    ///
    /// # Errors
    /// When the user has no configuration directory.
    pub fn current_file(&self) -> Result<PathBuf, SettingsError> {
        Ok(self.directory()?.join("current-profile"))
    }

    /// Returns the profile in use, if there is one.
    ///
    /// # Errors
    /// When its name cannot be read.
    pub fn current(&self) -> Result<Option<ProfileName>, SettingsError> {
        let Ok(path) = self.current_file() else { return Ok(None) };
        let wrong = |error: &dyn fmt::Display| SettingsError::about(path.display(), error);
        match milena_auth::text::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(wrong(&error)),
            Ok(text) if text.trim().is_empty() => Ok(None),
            Ok(text) => text.parse().map(Some).map_err(|error: SettingsError| wrong(&error)),
        }
    }
}
