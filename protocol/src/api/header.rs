//! The headers of requests and responses.
//!
//! Frame: `int32` length, header, body. In header version 2 the client id is still a non-compact
//! string, so the header is decoded by hand instead of being declared as a flexible message.

use super::acknowledge_receipts::AcknowledgeReceiptsRequest;
use super::acquire_records::AcquireRecordsRequest;
use super::describe_node_status::DescribeNodeStatusRequest;
use super::execute_command::ExecuteCommandRequest;
use super::resolve_transactions::ResolveTransactionsRequest;
use super::{ApiKey, Request};
use crate::codec::{Context, DecodeError, Nullable, Reader, Text, Wire, Writer};

/// The header of a request, version 1, or 2 with tagged fields.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RequestHeader {
    /// The API key as sent; the API may not exist.
    pub api_key: i16,
    pub api_version: i16,
    /// An id that the response echoes.
    pub correlation_id: i32,
    /// The client id; null counts as empty.
    pub client_id: Option<Text>,
}

const PLAIN: Context =
    Context { version: 1, flexible: false, nullable: true, tagged: false, field: "client_id" };

impl RequestHeader {
    /// Appends the header.
    pub fn write(&self, writer: &mut Writer, header_version: i16) {
        self.api_key.encode(writer, PLAIN);
        self.api_version.encode(writer, PLAIN);
        self.correlation_id.encode(writer, PLAIN);
        self.client_id.encode(writer, PLAIN);
        if header_version >= 2 {
            writer.uvarint(0);
        }
    }

    /// Reads a header. Its version depends on the API and its version, which come first.
    ///
    /// An unknown API is read with header version 1, and an unknown version of an API like its
    /// newest one, so that the caller can still report what was requested.
    ///
    /// # Errors
    /// Fails if the bytes are not a request header.
    #[inline]
    pub fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        let api_key = i16::decode(reader, PLAIN)?;
        let api_version = i16::decode(reader, PLAIN)?;
        let correlation_id = i32::decode(reader, PLAIN)?;
        let client_id = Text::decode_nullable(reader, PLAIN)?;
        let header_version = match api_key {
            DescribeNodeStatusRequest::NUMBER
            | AcknowledgeReceiptsRequest::NUMBER
            | AcquireRecordsRequest::NUMBER
            | ExecuteCommandRequest::NUMBER
            | ResolveTransactionsRequest::NUMBER => 2,
            _ => {
                ApiKey::from_number(api_key).map_or(1, |it| it.request_header_version(api_version))
            }
        };
        if header_version >= 2 {
            reader.tagged_fields(|_, _| Ok(false))?;
        }
        Ok(Self { api_key, api_version, correlation_id, client_id })
    }
}

/// The header of a response, version 0, or 1 with tagged fields.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ResponseHeader {
    /// The correlation id of the request.
    pub correlation_id: i32,
}

impl ResponseHeader {
    /// Appends the header.
    #[inline]
    pub fn write(self, writer: &mut Writer, header_version: i16) {
        self.correlation_id.encode(writer, PLAIN);
        if header_version >= 1 {
            writer.uvarint(0);
        }
    }

    /// Reads a header.
    ///
    /// # Errors
    /// Fails if the bytes are not a response header.
    #[inline]
    pub fn read(reader: &mut Reader, header_version: i16) -> Result<Self, DecodeError> {
        let correlation_id = i32::decode(reader, PLAIN)?;
        if header_version >= 1 {
            reader.tagged_fields(|_, _| Ok(false))?;
        }
        Ok(Self { correlation_id })
    }
}
