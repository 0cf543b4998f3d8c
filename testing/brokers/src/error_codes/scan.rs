//! Finds the error codes at every level of an encoded response.

use bytes::Buf as _;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::message::{Kind, Schema};
use milena_runtime::request::simulated_responses::EncodedResponse;

/// Returns the codes other than NONE, except those in tagged fields, which clients may ignore.
/// Each comes with its place, as `Struct.field`.
pub(super) fn error_codes(response: EncodedResponse<'_>) -> Vec<(String, ErrorCode)> {
    let EncodedResponse { version, is_flexible, schema, body, .. } = response;
    let mut scan = Scan { rest: body, version, is_flexible, codes: Vec::new() };
    scan.read_struct(schema);
    assert!(scan.rest.is_empty(), "{} is longer than its schema", schema.name);
    scan.codes
}

struct Scan<'a> {
    rest: &'a [u8],
    version: i16,
    is_flexible: bool,
    codes: Vec<(String, ErrorCode)>,
}

impl Scan<'_> {
    fn read_struct(&mut self, schema: &Schema) {
        let version = self.version;
        let untagged = schema.fields.iter().filter(|field| field.tag.is_none());
        for field in untagged.filter(|field| field.versions.contains(version)) {
            let has_presence_byte =
                matches!(field.kind, Kind::Struct(_)) && field.nullable.contains(version);
            if field.name.ends_with("error_code") {
                let code = ErrorCode(self.rest.get_i16());
                if !code.is_none() {
                    self.codes.push((format!("{}.{}", schema.name, field.name), code));
                }
            } else if !has_presence_byte || self.rest.get_i8() >= 0 {
                self.read_value(field.kind);
            }
        }
        if self.is_flexible {
            for _ in 0..self.read_varint() {
                let (_tag, bytes) = (self.read_varint(), self.read_varint());
                self.rest.advance(bytes);
            }
        }
    }

    fn read_value(&mut self, kind: Kind) {
        let bytes = match kind {
            Kind::Bool | Kind::Int8 => 1,
            Kind::Int16 | Kind::Uint16 => 2,
            Kind::Int32 | Kind::Uint32 => 4,
            Kind::Int64 | Kind::Float64 => 8,
            Kind::Uuid => 16,
            Kind::String if !self.is_flexible => usize::try_from(self.rest.get_i16()).unwrap_or(0),
            Kind::String | Kind::Bytes | Kind::Records => self.read_length(),
            Kind::Array(element) => {
                return (0..self.read_length()).for_each(|_| self.read_value(*element));
            }
            Kind::Struct(schema) => return self.read_struct(schema),
        };
        self.rest.advance(bytes);
    }

    /// Null counts as empty.
    fn read_length(&mut self) -> usize {
        if self.is_flexible {
            self.read_varint().saturating_sub(1)
        } else {
            usize::try_from(self.rest.get_i32()).unwrap_or(0)
        }
    }

    fn read_varint(&mut self) -> usize {
        let byte = usize::from(self.rest.get_u8());
        if byte < 0x80 { byte } else { (byte & 0x7f) | (self.read_varint() << 7) }
    }
}
