//! Config providers, which resolve references of the form `${name:path:key}` in values (KIP-297,
//! KIP-421, KIP-887).
//!
//! `config.providers` names the providers, and `config.providers.NAME.class` is one of Kafka's
//! three classes. Resolved values are never displayed.

use std::path::{Component, Path, PathBuf};

use milena_auth::{properties, text};
use milena_cluster::configs::provider_reference::{
    EXPECTED_INSTEAD, names_provider, next_reference,
};
use milena_cluster::configs::{Secret, broker_keys, elements};
use regex::Regex;

use super::error::ConfigProblem;
use super::settings::{ExplicitSettings, Setting, SettingSource, SettingValue};

const PREFIX: &str = "config.providers";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// Whether a key belongs to the providers themselves.
pub fn is_of_providers(key: &str) -> bool {
    key.strip_prefix(PREFIX).is_some_and(|rest| rest.starts_with('.'))
}

/// Replaces all references in the values of settings, and returns the errors.
pub fn resolve(
    settings: &mut ExplicitSettings,
    environment: &[(String, Secret<String>)],
) -> Vec<ConfigProblem> {
    let Some(names) = settings.get(PREFIX).map(|setting| setting.value.reveal().to_owned()) else {
        return Vec::new();
    };
    let mut problems = Vec::new();
    let mut providers = Vec::new();
    for name in elements(&names) {
        match ConfigProvider::configured(settings, name, environment) {
            Ok(provider) => providers.push((name, provider)),
            Err(problem) => problems.push(problem),
        }
    }
    for (key, setting) in settings.iter_mut().filter(|(key, _)| !key.starts_with(PREFIX)) {
        match replaced(setting.value.reveal(), &providers) {
            Ok(None) => {}
            Ok(Some(mut text)) => {
                // Editors end a file with a line end, which Kafka drops too. Existing delegation
                // tokens depend on every byte of their key.
                if key != broker_keys::DELEGATION_TOKEN_SECRET_KEY.name() {
                    text.truncate(text.trim_end_matches(['\r', '\n']).len());
                }
                setting.value = SettingValue::Hidden(Secret::new(text));
            }
            Err(expected) => problems.push(invalid(key, setting, expected)),
        }
    }
    problems
}

/// Rejects the references in dynamic settings, which Apache Kafka may have stored.
pub fn reject_dynamic(settings: &ExplicitSettings) -> impl Iterator<Item = ConfigProblem> {
    let rejected = settings.iter().filter(|(_, setting)| {
        matches!(setting.source, SettingSource::Dynamic { .. })
            && names_provider(setting.value.reveal())
    });
    rejected.map(|(key, setting)| invalid(key, setting, EXPECTED_INSTEAD.to_owned()))
}

fn invalid(key: &str, setting: &Setting, valid: String) -> ConfigProblem {
    let (shown, source) = (setting.value.display().to_owned(), setting.source.clone());
    ConfigProblem::Invalid { key: key.to_owned(), shown, source, valid }
}

/// Substitutes the references in a text. Returns `None` if it has none.
fn replaced(
    text: &str,
    providers: &[(&str, ConfigProvider<'_>)],
) -> Result<Option<String>, String> {
    let mut result = String::new();
    let mut rest = text;
    while let Some((before, reference, behind)) = next_reference(rest) {
        let mut parts = reference.splitn(3, ':');
        let name = parts.next().unwrap_or_default();
        let provider = providers.iter().find(|(other, _)| *other == name);
        result.push_str(before);
        match (provider, parts.next(), parts.next()) {
            (Some((_, provider)), Some(place), Some(key)) => {
                result.push_str(&provider.find(place, key)?);
            }
            (Some((_, provider)), Some(key), None) => result.push_str(&provider.find("", key)?),
            // Text of this form may have another meaning.
            _ => result.push_str(&format!("${{{reference}}}")),
        }
        rest = behind;
    }
    if result.is_empty() && rest.len() == text.len() {
        return Ok(None);
    }
    result.push_str(rest);
    Ok(Some(result).filter(|result| result != text))
}

/// A source of values.
enum ConfigProvider<'a> {
    /// Properties files.
    File { allowed: AllowedPaths },
    /// Directories that have one file for each value.
    Directory { allowed: AllowedPaths },
    /// Environment variables whose names match.
    Environment { allowed: Regex, variables: &'a [(String, Secret<String>)] },
}

impl<'a> ConfigProvider<'a> {
    /// Creates the provider configured under this name.
    fn configured(
        settings: &ExplicitSettings,
        name: &str,
        variables: &'a [(String, Secret<String>)],
    ) -> Result<Self, ConfigProblem> {
        let key = format!("{PREFIX}.{name}.class");
        let class = settings.get(&key);
        let reject = |valid: String| {
            let source = class.map_or(SettingSource::Default, |setting| setting.source.clone());
            let shown = class.map_or("", |setting| setting.value.reveal()).to_owned();
            ConfigProblem::Invalid { key: key.clone(), shown, source, valid }
        };
        let parameter = |parameter: &str| {
            let setting = settings.get(&format!("{PREFIX}.{name}.param.{parameter}"))?;
            Some(setting.value.reveal().trim())
        };
        let allowed = || AllowedPaths::new(parameter("allowed.paths").unwrap_or_default());
        let class = class.map_or("", |setting| setting.value.reveal().trim());
        match class.strip_prefix(PACKAGE) {
            Some("FileConfigProvider") => Ok(Self::File { allowed: allowed() }),
            Some("DirectoryConfigProvider") => Ok(Self::Directory { allowed: allowed() }),
            Some("EnvVarConfigProvider") => {
                let pattern = parameter("allowlist.pattern").unwrap_or(".*");
                let allowed = Regex::new(&format!("^(?:{pattern})$"));
                let allowed = allowed.map_err(|error| {
                    reject(format!("an allowlist.pattern that is a regular expression: {error}"))
                })?;
                Ok(Self::Environment { allowed, variables })
            }
            _ => Err(reject(format!(
                "{PACKAGE}FileConfigProvider, DirectoryConfigProvider or EnvVarConfigProvider of \
                 the same package"
            ))),
        }
    }

    /// Looks up a key at a path.
    ///
    /// # Errors
    /// A description of what is missing, worded as the expected value.
    fn find(&self, place: &str, key: &str) -> Result<String, String> {
        match self {
            Self::File { allowed } => {
                let path = allowed.path(place)?;
                let bytes = text::read_bytes(&path)
                    .map_err(|error| format!("a readable file {place}: {error}"))?;
                let properties =
                    properties::parse(&bytes).map_err(|error| format!("{place}: {error}"))?;
                let found = properties.into_iter().rev().find(|property| property.key == key);
                let found = found.map(|property| property.value);
                found.ok_or_else(|| format!("a key that exists in {place}; {key} does not"))
            }
            Self::Directory { allowed } => {
                let path = allowed.path(place)?;
                let is_name = Path::new(key).components().count() == 1
                    && matches!(Path::new(key).components().next(), Some(Component::Normal(_)));
                if !is_name {
                    return Err(format!("the name of a file in {place}, not {key}"));
                }
                text::read_bytes(path.join(key))
                    .and_then(|bytes| Ok(text::decode_keeping_line_ends(&bytes)?))
                    .map_err(|error| format!("a readable file {key} in {place}: {error}"))
            }
            Self::Environment { allowed, variables } => {
                let is_it = |(name, _): &&(String, Secret<String>)| name == key;
                let found = variables.iter().find(is_it).filter(|_| allowed.is_match(key));
                if !place.is_empty() {
                    return Err(format!("${{NAME:VARIABLE}} without a path, not {place}"));
                }
                let found = found.map(|(_, value)| value.reveal().clone());
                found.ok_or_else(|| format!("an environment variable that is set; {key} is not"))
            }
        }
    }
}

/// The paths that a provider may read. An empty list allows all paths.
struct AllowedPaths(Vec<PathBuf>);

impl AllowedPaths {
    fn new(paths: &str) -> Self {
        Self(elements(paths).map(|path| normal(Path::new(path))).collect())
    }

    fn path(&self, path: &str) -> Result<PathBuf, String> {
        let path = normal(Path::new(path));
        if self.0.is_empty() || self.0.iter().any(|allowed| path.starts_with(allowed)) {
            return Ok(path);
        }
        Err(format!("a path within allowed.paths; {} is not", path.display()))
    }
}

/// Normalises a path by resolving `.` and `..`.
fn normal(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for component in path.components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir if normal.file_name().is_some() => {
                normal.pop();
            }
            Component::ParentDir if normal.has_root() => {}
            other => normal.push(other),
        }
    }
    normal
}
