//! How fields and enums behave on the wire. Editions set this with features, and proto2 and proto3
//! with their syntax.

use super::syntax::tree::{Field, FieldForm, File, Label, NamePart, Options, Syntax, Value};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    Explicit,
    /// A missing field is the same as one that is zero.
    Implicit,
    Required,
}

#[derive(Clone, Copy, Debug)]
pub struct Features {
    pub presence: Presence,
    /// Whether a message is written between two tags, as a group is.
    pub is_delimited: bool,
    /// Whether an enum has only the values that it declares.
    pub is_closed: bool,
}

impl Features {
    pub fn of_file(file: &File) -> Self {
        let is_proto3 = file.syntax == Syntax::Proto3;
        let presence = if is_proto3 { Presence::Implicit } else { Presence::Explicit };
        let inherited = Self { presence, is_delimited: false, is_closed: file.syntax.is_proto2() };
        inherited.with_options(&file.options)
    }

    /// Returns the features of a field in a file that has these.
    pub fn of_field(self, field: &Field) -> Self {
        let mut features = self.with_options(&field.options);
        features.is_delimited |= matches!(field.form, FieldForm::Group(_));
        if field.label == Label::Required {
            features.presence = Presence::Required;
        } else if field.label != Label::Unstated || field.oneof.is_some() {
            features.presence = Presence::Explicit;
        }
        features
    }

    pub fn with_options(mut self, options: &Options) -> Self {
        for setting in options.settings.iter().filter(|setting| setting.is_feature()) {
            match (setting.name.as_slice(), &setting.value) {
                ([_, name], value) => self.set(name, value),
                ([_], Value::Message(entries)) => {
                    for (name, value) in entries {
                        self.set(name, value);
                    }
                }
                _ => {}
            }
        }
        self
    }

    fn set(&mut self, name: &NamePart, value: &Value) {
        match (name.text.as_str(), value.word().unwrap_or_default()) {
            ("field_presence", "IMPLICIT") => self.presence = Presence::Implicit,
            ("field_presence", "LEGACY_REQUIRED") => self.presence = Presence::Required,
            ("field_presence", "EXPLICIT") => self.presence = Presence::Explicit,
            ("message_encoding", value) => self.is_delimited = value == "DELIMITED",
            ("enum_type", value) => self.is_closed = value == "CLOSED",
            _ => {}
        }
    }
}
