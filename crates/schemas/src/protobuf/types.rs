//! The messages and enums of a Protobuf schema.

use std::collections::{BTreeMap, HashMap};

use super::scalar::Scalar;
use super::well_known::Shape;
use crate::decode_failure::DecodeFailure;

/// The approximate memory use of a message, a field or an enum value without its name, in bytes.
const ITEM_BYTES: usize = 200;

/// A schema, with the messages of the schemas that it imports.
#[derive(Debug, Default)]
pub struct ProtobufSchema {
    pub(super) messages: Vec<MessageType>,
    /// The value names of each enum, by number.
    pub(super) enums: Vec<BTreeMap<i32, Box<str>>>,
    /// The numbers of each enum, by name or alias.
    pub(super) enum_numbers: Vec<HashMap<String, i32>>,
    /// The index of each message, by full name.
    pub(super) names: HashMap<String, usize>,
    /// The top-level messages of the schema itself.
    pub(super) top: Vec<usize>,
}

#[derive(Debug, Default)]
pub struct MessageType {
    pub shape: Shape,
    /// The fields in schema order, then the extensions.
    pub fields: Vec<Field>,
    /// The index of each field, by field number.
    pub indexes: HashMap<u32, u32>,
    /// The indexes of the fields that are written even when they are missing.
    pub defaults: Vec<u32>,
    /// The indexes of the required fields.
    pub required: Vec<u32>,
    /// The nested messages, in order.
    pub nested: Vec<usize>,
    /// Whether it is declared to be the entry of a map.
    pub is_map_entry: bool,
    /// Whether it stands for a `map<>` field, and does not appear in the text of the schema.
    pub is_generated: bool,
    /// Why it cannot be decoded. The other messages of the schema still can.
    pub problem: Option<DecodeFailure>,
}

#[derive(Debug)]
pub struct Field {
    pub name: Box<str>,
    /// Its name in ProtoJSON, if that differs.
    pub json_name: Option<Box<str>>,
    pub number: u32,
    pub kind: Kind,
    pub is_repeated: bool,
    pub is_required: bool,
    pub is_group: bool,
    /// The index of its oneof within the message.
    pub oneof: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Scalar(Scalar),
    Message(usize),
    Enum(usize),
    /// The enum `google.protobuf.NullValue`.
    Null,
    /// A map, with the type of its keys and the message of its entries.
    Map(Scalar, usize),
}

impl MessageType {
    pub fn field(&self, number: u32) -> Option<&Field> {
        // Most fields are numbered from 1 in order, which saves hashing.
        let in_order = self.fields.get((number as usize).wrapping_sub(1));
        let in_order = in_order.filter(|field| field.number == number);
        in_order.or_else(|| self.fields.get(*self.indexes.get(&number)? as usize))
    }
}

impl ProtobufSchema {
    /// Returns the approximate memory use, in bytes.
    pub fn bytes(&self) -> usize {
        let fields = self.messages.iter().flat_map(|message| &message.fields);
        let fields = fields.map(|it| it.name.len() + it.json_name.as_deref().map_or(0, str::len));
        let values = self.enum_numbers.iter().flat_map(HashMap::keys).map(|name| 2 * name.len());
        let names = fields.chain(values).chain(self.names.keys().map(String::len));
        names.map(|bytes| bytes + ITEM_BYTES).sum()
    }

    /// Resolves a path of indexes: the first among the top-level messages, each further one among
    /// the nested messages of the previous. An empty path means the first message. Most clients
    /// count the generated entries of maps, but Java's does not.
    pub(super) fn message_at(&self, path: &[i64], counts_maps: bool) -> Option<usize> {
        let is_written = |index: &usize| !self.messages[*index].is_generated;
        let (mut level, mut found) = (&self.top, None);
        for position in if path.is_empty() { &[0] } else { path } {
            let mut counted = level.iter().copied().filter(|it| counts_maps || is_written(it));
            let index = counted.nth(usize::try_from(*position).ok()?)?;
            (level, found) = (&self.messages[index].nested, Some(index));
        }
        found.filter(is_written)
    }
}
