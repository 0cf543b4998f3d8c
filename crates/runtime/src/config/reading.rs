//! Reads settings into the structures of a node, and collects errors.

use std::borrow::Cow;

use milena_cluster::configs::{ConfigDeclaration, ConfigKey, ConfigValue, broker};

use super::error::ConfigProblem;
use super::settings::{ExplicitSettings, SettingSource, value_in};

/// Reads typed values, and collects all errors in them.
pub struct ConfigReader<'a> {
    settings: &'a ExplicitSettings,
    /// The errors so far.
    pub problems: Vec<ConfigProblem>,
}

impl<'a> ConfigReader<'a> {
    /// Creates a reader, starting with the errors found so far.
    pub fn new(settings: &'a ExplicitSettings, problems: Vec<ConfigProblem>) -> Self {
        Self { settings, problems }
    }

    pub fn is_set(&self, name: &str) -> bool {
        self.settings.contains_key(name)
    }

    /// Returns the keys that are set and start with `prefix`.
    pub fn keys_from(&self, prefix: &'static str) -> impl Iterator<Item = &'a str> + use<'a> {
        let keys = self.settings.keys().map(String::as_str);
        keys.filter(move |key| key.starts_with(prefix))
    }

    /// The value of a key, or its default.
    pub fn get<T: ConfigValue>(&self, key: ConfigKey<T>) -> T {
        value_in(self.settings, key)
    }

    /// Reads a key's value under another name, such as one with a listener prefix.
    pub fn get_as<T: ConfigValue>(&self, key: ConfigKey<T>, name: &str) -> T {
        key.read(|_| Some(Cow::Borrowed(self.settings.get(name)?.value.reveal())))
    }

    /// Returns the raw text of a key, if it is set.
    pub fn text(&self, name: &str) -> Option<String> {
        self.settings.get(name).map(|setting| setting.value.reveal().to_owned())
    }

    /// Reads a value with a custom parser. On error, returns the type's default.
    pub fn parsed<K, T: Default>(
        &mut self,
        key: ConfigKey<K>,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> T {
        let set = self.settings.get(key.name()).map(|setting| setting.value.reveal());
        match parse(set.or(key.declaration.default).unwrap_or_default()) {
            Ok(value) => value,
            Err(expected) => {
                self.reject(key.name(), expected);
                T::default()
            }
        }
    }

    /// Whether an error was already recorded for a key's value.
    pub fn is_refused(&self, name: &str) -> bool {
        self.problems.iter().any(|problem| match problem {
            ConfigProblem::Invalid { key, .. } => key == name,
            _ => false,
        })
    }

    /// Records that a key's value is invalid, with a description of the valid values.
    pub fn reject(&mut self, name: &str, valid: String) {
        // Several listeners may read the same setting.
        let is_same = |problem: &ConfigProblem| match problem {
            ConfigProblem::Invalid { key, valid: other, .. } => key == name && *other == valid,
            _ => false,
        };
        if self.problems.iter().any(is_same) {
            return;
        }
        let (shown, source) = match self.settings.get(name) {
            Some(setting) => (setting.value.display().to_owned(), setting.source.clone()),
            None => {
                let default = broker(name).and_then(ConfigDeclaration::default_value);
                (default.unwrap_or_default().into_owned(), SettingSource::Default)
            }
        };
        self.problems.push(ConfigProblem::Invalid { key: name.to_owned(), shown, source, valid });
    }
}
