//! Configuration errors and warnings, with advice on fixing them.

use std::fmt;
use std::path::PathBuf;

use milena_auth::properties::PropertyError;
use milena_auth::redact;
use milena_cluster::configs::{self, ConfigEffect};
use milena_cluster::metadata::image::ConfigResource;

use super::secure::SecureConflict;
use super::settings::{ExplicitSettings, SettingSource, SettingValue};

/// A configuration error that prevents the node from starting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigProblem {
    /// The properties file cannot be read.
    Unreadable {
        path: PathBuf,
        /// The underlying I/O error.
        reason: String,
    },
    /// The properties file is malformed.
    Malformed {
        path: PathBuf,
        /// The error and its line.
        error: PropertyError,
    },
    /// A `--set` argument that is not of the form `key=value`. Its text is not displayed, because
    /// it may be a secret.
    NotAssignment {
        /// The 1-based position of the `--set` argument.
        nth: usize,
    },
    /// A variable of a container image that cannot be used.
    Variable {
        /// Which one, and why.
        message: String,
    },
    /// A value that is not valid for its key.
    Invalid {
        key: String,
        /// The value in a form that is safe to display.
        shown: String,
        /// Where it was set.
        source: SettingSource,
        /// A description of the valid values.
        valid: String,
    },
    /// A value that contradicts another one.
    BrokenRule {
        key: String,
        /// The value in a form that is safe to display.
        shown: String,
        /// Where it was set.
        source: SettingSource,
        /// The rule that the value violates.
        why: String,
    },
    /// A value that requests a security feature that Milena does not support yet.
    Unprotected {
        key: String,
        /// Where it was set.
        source: SettingSource,
        /// The reason, and how to fix it.
        advice: &'static str,
    },
    /// An unknown key that looks like a security setting, which must not be ignored.
    UnknownSecurityKey {
        key: String,
        /// Where it was set.
        source: SettingSource,
        /// The existing key with the most similar name, if one is similar.
        similar: Option<&'static str>,
    },
    /// An unknown key that is a misspelling of a known one, whose default would apply instead.
    Misspelt {
        key: String,
        /// Where it was set.
        source: SettingSource,
        /// The known key.
        meant: &'static str,
    },
    /// A secure node whose CA key is missing. It would otherwise start unsecured.
    NoAuthority {
        /// The directory with the files of a secure node.
        directory: PathBuf,
    },
    /// A value that conflicts with `--secure`, which configures security itself.
    Insecure {
        key: String,
        /// Where it was set.
        source: SettingSource,
        /// The directory with the files of a secure node.
        directory: PathBuf,
        /// The reason, and how to fix it.
        conflict: SecureConflict,
    },
}

impl fmt::Display for ConfigProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable { path, reason } => {
                write!(f, "cannot read the configuration file {}: {reason}", path.display())
            }
            Self::Malformed { path, error } => {
                write!(f, "malformed configuration file {}, {error}", path.display())
            }
            Self::Variable { message } => f.write_str(message),
            Self::NotAssignment { nth } => {
                write!(f, "--set option number {nth} does not have the form key=value")
            }
            Self::Invalid { key, shown, source, valid } => {
                write!(f, "{key}={shown} (from {source}) is not valid; expected {valid}")
            }
            Self::BrokenRule { key, shown, source, why } => {
                write!(f, "{key}={shown} (from {source}) is not valid: {why}")
            }
            Self::Unprotected { key, source, advice } => {
                write!(f, "{key} (from {source}) cannot be set: {advice}")
            }
            Self::UnknownSecurityKey { key, source, similar } => {
                write!(
                    f,
                    "unknown security setting {key} (from {source}) would not be enforced; "
                )?;
                match similar {
                    Some(similar) => write!(f, "did you mean {similar}?"),
                    None => {
                        f.write_str("correct or remove it (`milena config explain` lists all keys)")
                    }
                }
            }
            Self::Misspelt { key, source, meant } => write!(
                f,
                "unknown setting {key} (from {source}) would be ignored; did you mean {meant}? \
                 Correct or remove it"
            ),
            Self::NoAuthority { directory } => write!(
                f,
                "this node was secure, but {0}/authority.key is missing: restore the file, start \
                 the node with --secure or --join TOKEN to get a new CA, or delete \
                 {0}/authority.pem too to disable security",
                directory.display()
            ),
            Self::Insecure { key, source, directory, conflict } => write!(
                f,
                "{key} (from {source}) conflicts with --secure, which protects this node with the \
                 files in {}: {conflict}",
                directory.display()
            ),
        }
    }
}

/// All errors in a configuration, so that they can be corrected at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigError {
    /// At least one problem.
    pub problems: Vec<ConfigProblem>,
}

impl ConfigError {
    /// Removes the hidden values of ordinary keys from the explanations, which come from parsers
    /// that quote their input. The parsers of passwords and keys quote nothing.
    pub(super) fn without_secrets(
        mut problems: Vec<ConfigProblem>,
        settings: &ExplicitSettings,
    ) -> Self {
        for (key, setting) in settings {
            let SettingValue::Hidden(value) = &setting.value else { continue };
            if configs::broker(key).is_none_or(|declaration| declaration.is_sensitive()) {
                continue;
            }
            for problem in &mut problems {
                if let ConfigProblem::Invalid { valid: text, .. }
                | ConfigProblem::BrokenRule { why: text, .. } = problem
                {
                    *text = redact::scrub(text, value.reveal());
                }
            }
        }
        Self { problems }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, problem) in self.problems.iter().enumerate() {
            if index > 0 {
                f.write_str("\n")?;
            }
            fmt::Display::fmt(problem, f)?;
        }
        Ok(())
    }
}

impl std::error::Error for ConfigError {}

/// A questionable setting that does not prevent the node from starting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigWarning {
    /// A key that does not exist.
    Unknown {
        key: String,
        /// Where it was set.
        source: SettingSource,
        /// The existing key with the most similar name, if one is similar.
        nearest: Option<&'static str>,
    },
    /// Text that does not look like a key. It is not displayed: it may be part of a secret.
    NotASetting {
        /// Where it is.
        source: SettingSource,
    },
    /// A security setting that protects less than it seems to.
    Weak {
        key: &'static str,
        /// Where it was set.
        source: SettingSource,
        /// The reason, and how to fix it.
        advice: &'static str,
    },
    /// A key that Kafka 4 removed.
    Removed {
        key: String,
        /// Where it was set.
        source: SettingSource,
    },
    /// A properties file without settings, for example after a failed copy.
    NothingSet { path: PathBuf },
    /// A variable or an OTLP setting that is ignored.
    Variable {
        /// Which one, and why.
        message: String,
    },
    /// Kafka keys that were set but have no effect in Milena.
    WithoutEffect { keys: Vec<String> },
}

impl ConfigWarning {
    /// Returns a warning about the keys that have no effect, or `None` if there are none. `kind` is
    /// the config resource type.
    pub fn without_effect<'a>(kind: i8, keys: impl Iterator<Item = &'a str>) -> Option<Self> {
        let declared = match kind {
            ConfigResource::TOPIC => configs::topic,
            ConfigResource::GROUP => configs::group,
            ConfigResource::CLIENT_METRICS => configs::client_metrics,
            _ => configs::broker,
        };
        let is_idle =
            |key: &&str| declared(key).is_some_and(|it| matches!(it.effect, ConfigEffect::None(_)));
        let keys: Vec<String> = keys.filter(is_idle).map(str::to_owned).collect();
        (!keys.is_empty()).then_some(Self::WithoutEffect { keys })
    }

    /// Logs at warning level if the setting is likely a mistake, and at info level otherwise.
    pub fn log(&self) {
        match self {
            Self::Unknown { key, source, nearest: Some(nearest) } => {
                warn!(key, %source, nearest, "unknown configuration key is ignored");
            }
            Self::Unknown { key, source, nearest: None } => {
                warn!(key, %source, "unknown configuration key is ignored");
            }
            Self::Removed { key, source } => {
                warn!(
                    key, %source,
                    "configuration key was removed in Kafka 4 and is ignored"
                );
            }
            Self::NothingSet { .. }
            | Self::NotASetting { .. }
            | Self::Weak { .. }
            | Self::Variable { .. } => {
                warn!("{self}");
            }
            Self::WithoutEffect { .. } => info!("{self}"),
        }
    }
}

impl fmt::Display for ConfigWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown { key, source, nearest } => {
                write!(f, "unknown configuration key {key} (from {source}) is ignored")?;
                match nearest {
                    Some(nearest) => write!(f, "; did you mean {nearest}?"),
                    None => Ok(()),
                }
            }
            Self::Removed { key, source } => {
                write!(f, "{key} (from {source}) was removed in Kafka 4 and is ignored")
            }
            Self::NotASetting { source } => write!(
                f,
                "text that is not a setting (from {source}) is ignored; to continue a value on \
                 the next line, end its line with a backslash"
            ),
            Self::Weak { key, source, advice } => {
                write!(f, "{key} (from {source}) is not safe: {advice}")
            }
            Self::NothingSet { path } => {
                write!(f, "the configuration file {} sets nothing", path.display())
            }
            Self::Variable { message } => f.write_str(message),
            Self::WithoutEffect { keys } => write!(
                f,
                "these configuration keys have no effect in Milena: {}; `milena config explain \
                 KEY` gives the reason",
                keys.join(", ")
            ),
        }
    }
}
