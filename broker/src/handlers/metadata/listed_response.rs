//! A Metadata response whose topics may be encoded already.

use milena_protocol::api::metadata::{MetadataResponse, MetadataTopic};
use milena_protocol::codec::{Context, DecodeError, Reader, Wire, Writer};
use milena_protocol::message::{Kind, Message, encode_struct};

use crate::broker::topic_listing::{TopicSelection, encoding_context};

/// Space for the length of the array and the fields after it, so that the buffer grows only once.
const SPARE_BYTES: usize = 16;

/// A Metadata response.
#[derive(Debug)]
pub struct ListedResponse {
    /// All fields but the topics.
    pub envelope: MetadataResponse,
    topics: ResponseTopics,
}

#[derive(Debug)]
enum ResponseTopics {
    Described(Vec<MetadataTopic>),
    /// In the version of the request.
    Encoded(TopicSelection),
}

impl ListedResponse {
    pub(super) fn new(envelope: MetadataResponse, topics: TopicSelection) -> Self {
        Self { envelope, topics: ResponseTopics::Encoded(topics) }
    }

    /// Appends the response in the version of its request.
    pub fn write(&self, writer: &mut Writer, version: i16) {
        let MetadataResponse {
            throttle_time_ms,
            brokers,
            cluster_id,
            controller_id,
            topics: _,
            cluster_authorized_operations,
            error_code,
        } = &self.envelope;
        encode_struct(
            writer,
            encoding_context(version),
            MetadataResponse::SCHEMA.fields,
            &[
                Some(throttle_time_ms),
                Some(brokers),
                Some(cluster_id),
                Some(controller_id),
                Some(&self.topics),
                Some(cluster_authorized_operations),
                Some(error_code),
            ],
        );
    }
}

impl From<MetadataResponse> for ListedResponse {
    fn from(mut envelope: MetadataResponse) -> Self {
        let topics = ResponseTopics::Described(std::mem::take(&mut envelope.topics));
        Self { envelope, topics }
    }
}

impl Wire for ResponseTopics {
    const KIND: Kind = Vec::<MetadataTopic>::KIND;
    const MIN_BYTES: usize = Vec::<MetadataTopic>::MIN_BYTES;

    fn encode(&self, writer: &mut Writer, context: Context) {
        let TopicSelection { count, parts } = match self {
            Self::Described(topics) => return topics.encode(writer, context),
            Self::Encoded(selection) => selection,
        };
        writer.plain().reserve(parts.iter().map(|part| part.len()).sum::<usize>() + SPARE_BYTES);
        // A count that overflows makes the frame too long, which is detected.
        match context.flexible {
            true => writer.uvarint(*count as u32 + 1),
            false => (*count as i32).encode(writer, context),
        }
        parts.iter().for_each(|part| writer.plain().extend_from_slice(part));
    }

    fn decode(reader: &mut Reader, context: Context) -> Result<Self, DecodeError> {
        Vec::decode(reader, context).map(Self::Described)
    }
}
