//! Reads `OTEL_*` variables by the general rules of the OpenTelemetry specification: an empty
//! variable is unset, names of choices ignore case, and an invalid value causes a warning and is
//! ignored. Warnings never quote a value, which may be a secret.

use std::time::Duration;

use percent_encoding::percent_decode_str;

/// Looks up an environment variable.
pub(super) type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// A variable that is set. It has no `Debug`, because its value may be a secret.
pub(super) struct Variable {
    pub name: String,
    pub value: String,
}

/// The environment, and the warnings about what has been read from it.
pub(super) struct OtelEnvironment<'a> {
    lookup: Lookup<'a>,
    pub warnings: Vec<String>,
}

impl<'a> OtelEnvironment<'a> {
    pub(super) fn new(lookup: Lookup<'a>) -> Self {
        Self { lookup, warnings: Vec::new() }
    }

    pub(super) fn get(&self, name: &str) -> Option<Variable> {
        let value = (self.lookup)(name)?.trim().to_owned();
        (!value.is_empty()).then(|| Variable { name: name.to_owned(), value })
    }

    /// Adds a warning, once. `problem` continues a sentence that begins with the variable's name.
    pub(super) fn warn(&mut self, variable: &Variable, problem: &str) {
        let warning = format!("{} {problem}", variable.name);
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    /// The meaning of a variable whose value is one of `choices`.
    pub(super) fn choice<T: Copy>(
        &mut self,
        variable: Option<Variable>,
        choices: &[(&str, T)],
    ) -> Option<T> {
        let variable = variable?;
        let found = choices.iter().find(|(name, _)| variable.value.eq_ignore_ascii_case(name));
        if found.is_none() {
            let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
            self.warn(&variable, &format!("is ignored: expected one of {}", names.join(", ")));
        }
        found.map(|(_, meaning)| *meaning)
    }

    /// A duration in milliseconds.
    pub(super) fn duration(&mut self, variable: Option<Variable>) -> Option<Duration> {
        let variable = variable?;
        let milliseconds = variable.value.parse::<u32>().ok();
        if milliseconds.is_none() {
            self.warn(&variable, "is ignored: expected a number of milliseconds");
        }
        Some(Duration::from_millis(milliseconds?.into()))
    }

    /// A list `key=value,key=value` with percent-encoded values, each pair converted by `convert`.
    /// One invalid pair invalidates the list, since it may be the tail of an unescaped value.
    pub(super) fn pairs<T>(
        &mut self,
        variable: Option<Variable>,
        convert: impl Fn(&str, &str) -> Option<T>,
    ) -> Vec<T> {
        let Some(variable) = variable else { return Vec::new() };
        let decode = |text: &str| {
            percent_decode_str(text.trim()).decode_utf8().ok().map(|text| text.into_owned())
        };
        let entries = variable.value.split(',').filter(|entry| !entry.trim().is_empty());
        let pairs = entries.map(|entry| {
            let (key, value) = entry.split_once('=').filter(|(key, _)| !key.trim().is_empty())?;
            convert(&decode(key)?, &decode(value)?)
        });
        let pairs: Option<Vec<T>> = pairs.collect();
        if pairs.is_none() {
            let expected = "key=value,key=value with percent-encoded values";
            self.warn(&variable, &format!("is ignored: expected {expected}"));
        }
        pairs.unwrap_or_default()
    }
}
