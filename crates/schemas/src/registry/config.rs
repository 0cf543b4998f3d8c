//! The settings of a subject, a context or the whole registry.

use serde::{Deserialize, Serialize};

use crate::definition::{CompatibilityPolicy, Direction};
use crate::stored::document::Document;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum CompatibilityLevel {
    None,
    #[default]
    Backward,
    BackwardTransitive,
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

impl CompatibilityLevel {
    pub const ALL: [Self; 7] = [
        Self::None,
        Self::Backward,
        Self::BackwardTransitive,
        Self::Forward,
        Self::ForwardTransitive,
        Self::Full,
        Self::FullTransitive,
    ];

    /// Reads a name in either case.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|level| level.name().eq_ignore_ascii_case(name))
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::None => "NONE",
            Self::Backward => "BACKWARD",
            Self::BackwardTransitive => "BACKWARD_TRANSITIVE",
            Self::Forward => "FORWARD",
            Self::ForwardTransitive => "FORWARD_TRANSITIVE",
            Self::Full => "FULL",
            Self::FullTransitive => "FULL_TRANSITIVE",
        }
    }

    /// Returns which of two versions must read the records of the other.
    pub fn directions(self) -> &'static [Direction] {
        match self {
            Self::None => &[],
            Self::Backward | Self::BackwardTransitive => &[Direction::Backward],
            Self::Forward | Self::ForwardTransitive => &[Direction::Forward],
            Self::Full | Self::FullTransitive => &[Direction::Backward, Direction::Forward],
        }
    }

    /// Returns whether all earlier versions count, and not only the latest.
    pub fn is_transitive(self) -> bool {
        matches!(self, Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Mode {
    #[default]
    ReadWrite,
    ReadOnly,
    /// Read-only, whatever the modes of the subjects in its scope are.
    #[serde(rename = "READONLY_OVERRIDE")]
    ReadOnlyOverride,
    /// Schemas bring their ids and versions, and are not checked for compatibility.
    Import,
}

impl Mode {
    pub const ALL: [Self; 4] =
        [Self::ReadWrite, Self::ReadOnly, Self::ReadOnlyOverride, Self::Import];

    /// Reads a name in either case.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mode| mode.name().eq_ignore_ascii_case(name))
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::ReadWrite => "READWRITE",
            Self::ReadOnly => "READONLY",
            Self::ReadOnlyOverride => "READONLY_OVERRIDE",
            Self::Import => "IMPORT",
        }
    }
}

/// The JSON of a mode, in records and responses.
#[derive(Serialize, Deserialize)]
pub(super) struct ModeValue {
    pub mode: Mode,
}

macro_rules! config {
    ($($(#[$doc:meta])* $field:ident: $type:ty,)*) => {
        /// Settings. Those that are unset are inherited.
        #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
        #[serde(rename_all = "camelCase")]
        pub struct Config {$(
            $(#[$doc])*
            #[serde(skip_serializing_if = "Option::is_none")]
            pub $field: Option<$type>,
        )*}

        impl Config {
            /// Takes the settings that are unset from `other`.
            pub(super) fn or(self, other: &Self) -> Self {
                Self { $($field: self.$field.or_else(|| other.$field.clone()),)* }
            }
        }
    };
}

config! {
    /// The subject that requests for this one are about. It is not inherited.
    alias: String,
    normalize: bool,
    /// Whether new versions must pass `Definition::validate_new`. It is off by default, since
    /// applications register schemas that do not, and their serializers work with them.
    validate_new_schemas: bool,
    /// Kept for other registries.
    validate_fields: bool,
    /// Kept for other registries.
    validate_rules: bool,
    compatibility_level: CompatibilityLevel,
    /// `STRICT` or `LENIENT`.
    compatibility_policy: String,
    /// A property of the metadata. Only versions with the same value must be compatible.
    compatibility_group: String,
    default_metadata: Document,
    override_metadata: Document,
    default_rule_set: Document,
    override_rule_set: Document,
}

impl Config {
    pub fn level(&self) -> CompatibilityLevel {
        self.compatibility_level.unwrap_or_default()
    }

    pub fn policy(&self) -> CompatibilityPolicy {
        match self.compatibility_policy.as_deref() {
            Some(name) if name.eq_ignore_ascii_case("LENIENT") => CompatibilityPolicy::Lenient,
            _ => CompatibilityPolicy::Strict,
        }
    }

    /// Returns the metadata of a new version that has or inherits `own`.
    pub(super) fn metadata(&self, own: Option<&Document>) -> Option<Document> {
        Document::merged([self.default_metadata.as_ref(), own, self.override_metadata.as_ref()])
    }

    /// As [`Self::metadata`], for rules.
    pub(super) fn rule_set(&self, own: Option<&Document>) -> Option<Document> {
        Document::merged([self.default_rule_set.as_ref(), own, self.override_rule_set.as_ref()])
    }
}
