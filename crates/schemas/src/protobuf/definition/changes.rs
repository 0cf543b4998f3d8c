//! The incompatible changes between two Protobuf schemas, and how they are reported.

use crate::language::{Direction, Incompatibility};

/// The reason why two field types do not match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TypeChange {
    /// One is a scalar, a message, a group or a map, and the other is not.
    Kind,
    Scalar,
    MessageName,
}

/// A value in the schema that wrote the data, and in the schema that reads it.
pub struct Sides<T> {
    pub writer: T,
    pub reader: T,
}

/// A difference between the schema that wrote the data and the one that reads it.
pub enum Change<'a> {
    Package(Sides<&'a str>),
    /// The reader lacks a message.
    MessageMissing,
    /// With the number of the field, and its types.
    Type(TypeChange, i32, Sides<String>),
    NumericLabel(i32, Sides<&'a str>),
    /// Both have the field, and only the reader requires it.
    RequiredByReader(i32),
    /// Only the reader has this required field.
    RequiredUnwritten(i32),
    /// Only the writer has this required field.
    RequiredUnread(i32),
    /// The reader has the oneof, but not this field of it.
    OneofFieldMissing {
        number: i32,
        oneof: &'a str,
    },
    /// The reader has two fields in a oneof that the writer can set at once.
    OneofJoined {
        fields: [&'a str; 2],
        oneof: &'a str,
        has_writer_oneof: bool,
    },
}

impl Change<'_> {
    /// Words the change in terms of the old and the new schema.
    pub fn report(&self, path: String, direction: Direction) -> Incompatibility {
        let is_backward = direction == Direction::Backward;
        let (problem, remedy) = (self.problem(is_backward), self.remedy(is_backward));
        Incompatibility { kind: self.kind(), path, problem, remedy }
    }

    fn kind(&self) -> &'static str {
        match self {
            Self::Package(_) => "PACKAGE_CHANGED",
            Self::MessageMissing => "MESSAGE_REMOVED",
            Self::Type(TypeChange::Kind, ..) => "FIELD_KIND_CHANGED",
            Self::Type(TypeChange::Scalar, ..) => "FIELD_SCALAR_KIND_CHANGED",
            Self::Type(TypeChange::MessageName, ..) => "FIELD_NAMED_TYPE_CHANGED",
            Self::NumericLabel(..) => "FIELD_NUMERIC_LABEL_CHANGED",
            Self::RequiredUnwritten(_) | Self::RequiredByReader(_) => "REQUIRED_FIELD_ADDED",
            Self::RequiredUnread(_) => "REQUIRED_FIELD_REMOVED",
            Self::OneofFieldMissing { .. } => "ONEOF_FIELD_REMOVED",
            Self::OneofJoined { has_writer_oneof: true, .. } => "FIELD_MOVED_TO_EXISTING_ONEOF",
            Self::OneofJoined { .. } => "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
        }
    }

    fn problem(&self, is_backward: bool) -> String {
        let (writer, reader) = if is_backward { ("old", "new") } else { ("new", "old") };
        let differs = |subject: String, (old, new): (&str, &str)| {
            format!("{subject} {old} in the old schema and {new} in the new schema.")
        };
        let requires = |number, one, other| {
            format!("The {one} schema requires field {number}, which the {other} schema lacks.")
        };
        match self {
            Self::Package(names) => {
                let (old, new) = names.old_and_new(is_backward);
                differs("The package is".to_owned(), (&format!("{old:?}"), &format!("{new:?}")))
            }
            Self::MessageMissing => {
                format!("The {writer} schema has this message, and the {reader} schema does not.")
            }
            Self::Type(_, number, types) => {
                differs(format!("Field {number} has the type"), types.old_and_new(is_backward))
            }
            Self::NumericLabel(number, labels) => {
                differs(format!("Field {number} is"), labels.old_and_new(is_backward))
            }
            Self::RequiredByReader(number) => format!(
                "The {reader} schema requires field {number}, which records of the {writer} schema \
                 may lack."
            ),
            Self::RequiredUnwritten(number) => requires(number, reader, writer),
            Self::RequiredUnread(number) => requires(number, writer, reader),
            Self::OneofFieldMissing { number, oneof } => format!(
                "The oneof {oneof} has field {number} in the {writer} schema, but not in the \
                 {reader} schema."
            ),
            Self::OneofJoined { fields: [one, other], oneof, .. } => format!(
                "The {writer} schema can set both {one} and {other}, but the {reader} schema has \
                 them in the oneof {oneof}."
            ),
        }
    }

    fn remedy(&self, is_backward: bool) -> String {
        const OR_ADD: &str = "or reserve its number and add a field with another number";
        match (self, is_backward) {
            (Self::Package(names), _) => match names.old_and_new(is_backward).0 {
                "" => "Remove the package from the new schema.".to_owned(),
                old => format!("Keep the package {old} in the new schema."),
            },
            (Self::MessageMissing, true) => "Keep the message in the new schema.".to_owned(),
            (Self::MessageMissing, false) => {
                "Remove the message from the new schema, or move it to a reference.".to_owned()
            }
            (Self::Type(_, _, types), _) => {
                format!("Keep the type {}, {OR_ADD}.", types.old_and_new(is_backward).0)
            }
            (Self::NumericLabel(_, labels), _) => {
                format!("Keep the field {}, {OR_ADD}.", labels.old_and_new(is_backward).0)
            }
            (Self::RequiredByReader(_), false) => "Keep the field required.".to_owned(),
            (Self::RequiredUnwritten(_) | Self::RequiredByReader(_), true)
            | (Self::RequiredUnread(_), false) => {
                "Make the field optional in the new schema.".to_owned()
            }
            (Self::RequiredUnwritten(_), false) | (Self::RequiredUnread(_), true) => {
                "Keep the field in the new schema.".to_owned()
            }
            (Self::OneofFieldMissing { .. }, true) => {
                "Keep the field in the new schema, and mark it as deprecated.".to_owned()
            }
            (Self::OneofFieldMissing { .. }, false) => {
                "Declare the field outside of the oneof in the new schema.".to_owned()
            }
            (Self::OneofJoined { fields: [_, other], .. }, true) => {
                format!("Keep {other} out of this oneof in the new schema.")
            }
            (Self::OneofJoined { .. }, false) => {
                "Keep both fields in the oneof in the new schema.".to_owned()
            }
        }
    }
}

impl<T: AsRef<str>> Sides<T> {
    fn old_and_new(&self, is_backward: bool) -> (&str, &str) {
        let (writer, reader) = (self.writer.as_ref(), self.reader.as_ref());
        if is_backward { (writer, reader) } else { (reader, writer) }
    }
}
