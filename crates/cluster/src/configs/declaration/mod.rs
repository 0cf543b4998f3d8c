//! The declaration of a configuration key, and the parsing of its values.
//!
//! Every value is parsed by [`ConfigDeclaration::parse`], whatever its source, and kept in its
//! canonical form. Values that earlier releases or Apache Kafka stored in another form are
//! converted by [`ConfigDeclaration::normalised`].

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;

use milena_base::quotes::unquoted;

use super::constraint::{ValueConstraint, is_reset_strategy, is_throttled_replica};
use super::kind::ConfigType;
use super::values::{ConfigValue, HostLimit, elements, trimmed};

const MAX_VALUE_BYTES: usize = 32_767;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigUpdateMode {
    /// Only at start.
    ReadOnly,
    /// At runtime, for one broker at a time.
    PerBroker,
    /// At runtime, for one broker or all; or for a topic or a group.
    Cluster,
    /// Used by Kafka's own tests; hidden unless set.
    Internal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigEffect {
    Acts,
    /// It is accepted and has no effect, for this reason.
    None(&'static str),
    /// The key promises a protection that Milena does not provide, so any value but the default is
    /// rejected with this advice.
    Refused(&'static str),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigValueError {
    /// The value is invalid. Contains a description of the valid values.
    Value(String),
    /// The value promises a protection that Milena does not provide; advises what to do.
    Unprotected(&'static str),
}

#[derive(Clone, Copy)]
pub struct ConfigDeclaration {
    pub name: &'static str,
    pub kind: ConfigType,
    /// The default; none if there is none, or if it comes from a coarser key.
    pub default: Option<&'static str>,
    /// What applies while the key is not set, in words, if that is not always `default`.
    adaptive_default: Option<&'static str>,
    pub valid: ValueConstraint,
    /// Alternative spellings of its words, each with the canonical word.
    pub aliases: &'static [(&'static str, &'static str)],
    pub scope: ConfigUpdateMode,
    /// Broker keys for the same setting in a larger unit, in order of precedence. They apply if
    /// this key is not set.
    pub coarser: &'static [&'static Self],
    /// The broker key from which a topic or a group inherits the value.
    pub broker_synonym: Option<&'static Self>,
    pub effect: ConfigEffect,
    /// For [`ConfigEffect::Refused`]: the values besides the default that mean what Milena does.
    pub built_in: &'static [&'static str],
    /// Whether `listener.name.<listener>.` sets it for one listener.
    pub is_per_listener: bool,
    /// Whether Kafka does not list it. Except for a group, DescribeConfigs then lists it only if it
    /// is set.
    pub is_unlisted: bool,
    pub doc: &'static str,
}

impl fmt::Debug for ConfigDeclaration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

macro_rules! kinds {
    ($($name:ident $kind:ident),+) => {$(
        /// Declares a read-only key of this type that accepts any value.
        pub(super) const fn $name(name: &'static str) -> ConfigDeclaration {
            ConfigDeclaration::of(name, ConfigType::$kind)
        }
    )+};
}

kinds!(boolean Boolean, string String, int Int, short Short, long Long, double Double, list List,
    class Class, password Password);

impl ConfigDeclaration {
    const fn of(name: &'static str, kind: ConfigType) -> Self {
        Self {
            name,
            kind,
            default: None,
            adaptive_default: None,
            valid: ValueConstraint::Any,
            aliases: &[],
            scope: ConfigUpdateMode::ReadOnly,
            coarser: &[],
            broker_synonym: None,
            effect: ConfigEffect::Acts,
            built_in: &[],
            is_per_listener: false,
            is_unlisted: false,
            doc: "",
        }
    }

    /// Sets the default, in canonical form.
    pub(super) const fn default(self, default: &'static str) -> Self {
        Self { default: Some(default), ..self }
    }

    /// Says what applies instead of the default, which clients are still told, until it is set.
    pub(super) const fn adapts(self, description: &'static str) -> Self {
        Self { adaptive_default: Some(description), ..self }
    }

    pub(super) const fn at_least(self, least: i64) -> Self {
        self.between(least, i64::MAX)
    }

    /// Allows numbers in this range, both ends included.
    pub(super) const fn between(self, least: i64, most: i64) -> Self {
        Self { valid: ValueConstraint::Between { least, most, or_minus_one: false }, ..self }
    }

    /// Also allows −1, outside the range.
    pub(super) const fn or_minus_one(self) -> Self {
        match self.valid {
            ValueConstraint::Between { least, most, .. } => {
                Self { valid: ValueConstraint::Between { least, most, or_minus_one: true }, ..self }
            }
            _ => panic!("only a range can have an exception"),
        }
    }

    /// Allows real numbers in this range, both ends included.
    pub(super) const fn fraction(self, least: f64, most: f64) -> Self {
        Self { valid: ValueConstraint::Fraction(least, most), ..self }
    }

    /// Allows one of these words; in a list, each element must be one.
    pub(super) const fn one_of(self, words: &'static [&'static str]) -> Self {
        Self { valid: ValueConstraint::OneOf(words), ..self }
    }

    pub(super) const fn one_or_more_of(self, words: &'static [&'static str]) -> Self {
        Self { valid: ValueConstraint::OneOrMoreOf(words), ..self }
    }

    pub(super) const fn one_of_any_case(self, words: &'static [&'static str]) -> Self {
        Self { valid: ValueConstraint::OneOfAnyCase(words), ..self }
    }

    pub(super) const fn not_empty(self) -> Self {
        Self { valid: ValueConstraint::NotEmpty, ..self }
    }

    pub(super) const fn no_empty_element(self) -> Self {
        Self { valid: ValueConstraint::NoEmptyElement, ..self }
    }

    /// Allows `*`, or pairs `partition:broker`.
    pub(super) const fn throttled_replicas(self) -> Self {
        Self { valid: ValueConstraint::ThrottledReplicas, ..self }
    }

    /// Allows `latest`, `earliest`, or `by_duration:` with an ISO 8601 duration.
    pub(super) const fn reset_strategy(self) -> Self {
        Self { valid: ValueConstraint::ResetStrategy, ..self }
    }

    /// Allows pairs `host:number`.
    pub(super) const fn host_limits(self) -> Self {
        Self { valid: ValueConstraint::HostLimits, ..self }
    }

    /// Rejects names with the prefix of internal topics.
    pub(super) const fn not_internal(self) -> Self {
        Self { valid: ValueConstraint::NotInternal, ..self }
    }

    /// Adds alternative spellings, each with the canonical word.
    pub(super) const fn alias(self, aliases: &'static [(&'static str, &'static str)]) -> Self {
        Self { aliases, ..self }
    }

    /// Adds keys for the same setting in a larger unit, which apply if this key is not set.
    pub(super) const fn coarser(self, coarser: &'static [&'static Self]) -> Self {
        Self { coarser, ..self }
    }

    /// Makes topics or groups inherit the value of this broker key.
    pub(super) const fn inherits(self, key: &'static Self) -> Self {
        Self { broker_synonym: Some(key), ..self.at_run_time() }
    }

    /// Can be changed at runtime, for one broker or all, or for a topic or a group.
    pub(super) const fn at_run_time(self) -> Self {
        Self { scope: ConfigUpdateMode::Cluster, ..self }
    }

    pub(super) const fn per_broker(self) -> Self {
        Self { scope: ConfigUpdateMode::PerBroker, ..self }
    }

    /// Can be set for each listener with the prefix `listener.name.<listener>.`.
    pub(super) const fn per_listener(self) -> Self {
        Self { is_per_listener: true, ..self }
    }

    /// Marks the key as used only by Kafka's own tests.
    pub(super) const fn internal(self) -> Self {
        Self { scope: ConfigUpdateMode::Internal, is_unlisted: true, ..self }
    }

    /// Marks the key as absent from Kafka's list of broker keys.
    pub(super) const fn unlisted(self) -> Self {
        Self { is_unlisted: true, ..self }
    }

    /// Marks the key as accepted but ignored, for this reason.
    pub(super) const fn without_effect(self, reason: &'static str) -> Self {
        Self { effect: ConfigEffect::None(reason), ..self }
    }

    /// Marks the key as promising a protection that Milena does not provide yet. Any value but the
    /// default is rejected with this advice.
    pub(super) const fn protects(self, advice: &'static str) -> Self {
        Self { effect: ConfigEffect::Refused(advice), ..self }
    }

    /// Also accepts these values of a key that [protects](Self::protects), whose behaviour is
    /// built in.
    pub(super) const fn built_in(self, built_in: &'static [&'static str]) -> Self {
        Self { built_in, ..self }
    }

    pub(super) const fn documented(self, doc: &'static str) -> Self {
        Self { doc: doc.trim_ascii(), ..self }
    }
}

impl ConfigDeclaration {
    pub fn is_sensitive(&self) -> bool {
        self.kind == ConfigType::Password
    }

    /// Whether it applies with the prefix of a listener.
    pub fn applies_per_listener(&self) -> bool {
        self.is_per_listener
            || self.name.starts_with("sasl.oauthbearer.")
            || matches!(self.effect, ConfigEffect::Refused(_))
    }

    pub fn is_dynamic(&self) -> bool {
        matches!(self.scope, ConfigUpdateMode::PerBroker | ConfigUpdateMode::Cluster)
    }

    /// Describes for users whether and how it can be changed at runtime.
    pub fn changeable(&self) -> &'static str {
        match self.scope {
            ConfigUpdateMode::ReadOnly => "no, at start only",
            ConfigUpdateMode::PerBroker => "yes, per broker",
            ConfigUpdateMode::Cluster => "yes, per broker or for the whole cluster",
            ConfigUpdateMode::Internal => "no, internal",
        }
    }

    pub fn valid_values(&self) -> String {
        self.valid.reported(self.kind)
    }

    /// Checks a value and returns its canonical form.
    pub fn parse<'a>(&self, value: &'a str) -> Result<Cow<'a, str>, ConfigValueError> {
        if value.len() > MAX_VALUE_BYTES {
            return Err(ConfigValueError::Value(format!("at most {MAX_VALUE_BYTES} bytes")));
        }
        let canonical = self.normalised(value).filter(|value| self.valid.allows(value));
        let canonical = canonical.ok_or_else(|| ConfigValueError::Value(self.valid_values()))?;
        let is_harmless = canonical.is_empty()
            || self.default == Some(&*canonical)
            || self.built_in.iter().any(|value| *value == canonical);
        match self.effect {
            ConfigEffect::Refused(advice) if !is_harmless => {
                Err(ConfigValueError::Unprotected(advice))
            }
            _ => Ok(canonical),
        }
    }

    /// Checks a value from a request and returns its canonical form.
    ///
    /// # Errors
    /// A message with the key, the value and the valid values. Secret values are redacted.
    pub fn check_value<'a>(&self, value: &'a str) -> Result<Cow<'a, str>, String> {
        self.parse(value).map_err(|invalid| match invalid {
            ConfigValueError::Value(expected) => {
                let displayed = if self.is_sensitive() { "(hidden)" } else { value };
                let why =
                    self.valid.rejection_reason(self.kind, value).filter(|_| !self.is_sensitive());
                let why = why.unwrap_or_else(|| format!("must be {expected}"));
                format!("Invalid value {displayed} for configuration {}: {why}", self.name)
            }
            ConfigValueError::Unprotected(advice) => {
                format!("{} cannot be set: {advice}", self.name)
            }
        })
    }

    /// The canonical form of a value, without a check of its range: no surrounding blanks or
    /// quotes, plain digits, `true` and `false` in lower case, and no duplicates in lists. None if
    /// the value does not fit the type.
    pub fn normalised<'a>(&self, value: &'a str) -> Option<Cow<'a, str>> {
        if self.is_sensitive() {
            return Some(Cow::Borrowed(value));
        }
        let value = trimmed(unquoted(trimmed(value)));
        match self.kind {
            ConfigType::Boolean => {
                let words = ["true", "false"].into_iter();
                words.map(Cow::Borrowed).find(|word| word.eq_ignore_ascii_case(value))
            }
            ConfigType::Int => value.parse().ok().map(|number: i32| digits(value, number.into())),
            ConfigType::Short => value.parse().ok().map(|number: i16| digits(value, number.into())),
            ConfigType::Long => value.parse().ok().map(|number| digits(value, number)),
            ConfigType::Double => {
                value.parse::<f64>().ok()?.is_finite().then_some(Cow::Borrowed(value))
            }
            ConfigType::List => self.list(value),
            // A key without a default can be set to an empty value.
            ConfigType::String | ConfigType::Class
                if value.is_empty() && self.default.is_none() =>
            {
                Some(Cow::Borrowed(value))
            }
            ConfigType::String | ConfigType::Class => self.word(value).map(Cow::Borrowed),
            ConfigType::Password => None,
        }
    }

    fn list<'a>(&self, value: &'a str) -> Option<Cow<'a, str>> {
        if self.valid == ValueConstraint::NoEmptyElement
            && !value.is_empty()
            && value.split(',').any(|it| trimmed(unquoted(trimmed(it))).is_empty())
        {
            return None;
        }
        let (mut words, mut seen) = (Vec::new(), BTreeSet::new());
        for element in elements(value) {
            let word = self.word(trimmed(unquoted(element)))?;
            if seen.insert(word) {
                words.push(word);
            }
        }
        if self.valid == ValueConstraint::ThrottledReplicas
            && words.len() > 1
            && words.contains(&"*")
        {
            return None;
        }
        let list = words.join(",");
        Some(if list == value { Cow::Borrowed(value) } else { Cow::Owned(list) })
    }

    fn word<'a>(&self, word: &'a str) -> Option<&'a str> {
        let alias = self.aliases.iter().find(|(alias, _)| *alias == word);
        let word = alias.map_or(word, |(_, meant)| *meant);
        let is_valid = match self.valid {
            ValueConstraint::OneOf(words) | ValueConstraint::OneOrMoreOf(words) => {
                words.contains(&word)
            }
            ValueConstraint::OneOfAnyCase(words) => {
                words.iter().any(|it| it.eq_ignore_ascii_case(word))
            }
            ValueConstraint::ThrottledReplicas => word == "*" || is_throttled_replica(word),
            ValueConstraint::ResetStrategy => is_reset_strategy(word),
            ValueConstraint::HostLimits => {
                elements(word).all(|pair| HostLimit::read(pair, 1).is_some())
            }
            _ => true,
        };
        is_valid.then_some(word)
    }

    /// Returns the value of this key according to `set`, or else that of a coarser key, converted
    /// to this key's unit. Returns `None` if none of them is set.
    pub fn first_set<'a>(
        &'static self,
        set: impl Fn(&'static Self) -> Option<Cow<'a, str>>,
    ) -> Option<Cow<'a, str>> {
        set(self).or_else(|| {
            self.coarser.iter().find_map(|coarser| Some(self.converted(coarser, set(coarser)?)))
        })
    }

    /// Describes what applies while the key is not set, if that is not [`Self::default_value`].
    pub fn adaptive_default(&self) -> Option<&'static str> {
        self.adaptive_default.or_else(|| self.broker_synonym?.adaptive_default)
    }

    /// The default, or that of a coarser key, converted to this key's unit.
    pub fn default_value(&self) -> Option<Cow<'static, str>> {
        let own = self.default.map(Cow::Borrowed);
        own.or_else(|| {
            let of = |coarser: &&Self| Some(self.converted(coarser, coarser.default?.into()));
            self.coarser.iter().find_map(of)
        })
    }

    /// Converts a value of a coarser key to this key's unit. Negative values are sentinels and are
    /// left unchanged.
    fn converted<'a>(&self, coarser: &Self, value: Cow<'a, str>) -> Cow<'a, str> {
        let factor = i64::try_from(coarser.unit_ms() / self.unit_ms()).unwrap_or(i64::MAX);
        match value.parse::<i64>() {
            Ok(number) if number > 0 && factor > 1 => {
                Cow::Owned(number.saturating_mul(factor).to_string())
            }
            _ => value,
        }
    }

    /// The unit of a duration in milliseconds, derived from the end of the key's name.
    pub(super) fn unit_ms(&self) -> u64 {
        match self.name.rsplit('.').next() {
            Some("seconds" | "secs") => 1000,
            Some("minutes") => 60_000,
            Some("hours") => 3_600_000,
            _ => 1,
        }
    }
}

/// A number without a plus sign or leading zeros.
fn digits(written: &str, number: i64) -> Cow<'_, str> {
    let is_canonical = match written.strip_prefix('-').unwrap_or(written).as_bytes() {
        [b'1'..=b'9', ..] => true,
        _ => written == "0",
    };
    if is_canonical { Cow::Borrowed(written) } else { Cow::Owned(number.to_string()) }
}

#[cfg(test)]
mod tests;
