//! What a request must provide so that a rule can fail it, or some of its partitions.

use bytes::Bytes;
use milena_protocol::api::header::ResponseHeader;
use milena_protocol::api::{Request, response_header_version};
use milena_protocol::codec::Reader;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::message::Message;
use milena_reports::dev::node_channel::{PartitionSelector, RequestSummary};
use milena_runtime::request::{RequestContext, RequestRejection, ResponseAction};

use crate::broker::Broker;

pub struct InjectedError<'a> {
    pub code: ErrorCode,
    /// The partitions that fail.
    pub partitions: PartitionSelector,
    pub broker: &'a Broker,
}

impl InjectedError<'_> {
    pub fn hits(&self, topic: TopicKey<'_>, index: PartitionIndex) -> bool {
        self.partitions.overlaps(&selector(self.broker, topic, index))
    }
}

/// The name and the id of a topic, of which a message has one.
pub type TopicKey<'a> = (&'a str, Uuid);
/// The body of a request for the partitions that an error spares, if there are any.
pub type Remainder = Result<Option<Reader>, RequestRejection>;
/// The frame of the response to that request.
pub type Served = Option<Bytes>;
pub type Response = Result<ResponseAction, RequestRejection>;

pub trait FailableRequest: Send {
    /// Returns the properties that the body has.
    fn summarize(&self, broker: &Broker) -> RequestSummary;

    /// Removes the partitions that an error spares.
    fn split_off(&mut self, _: &RequestContext, _: &InjectedError<'_>) -> Remainder {
        Ok(None)
    }

    /// Fails all that is left of the request, and adds that to the response for the remainder.
    fn respond(
        &self,
        context: &RequestContext,
        error: &InjectedError<'_>,
        served: Served,
    ) -> Response;
}

/// Encodes the body of a changed request.
pub fn encode<R: Request>(
    context: &RequestContext,
    request: &R,
) -> Result<Reader, RequestRejection> {
    let body = request.to_bytes(context.version);
    body.map(Reader::of_request).map_err(|error| RequestRejection::Unwritable(R::KEY, error))
}

pub fn decode_response<R: Request>(
    context: &RequestContext,
    served: Served,
) -> Result<R::Response, RequestRejection> {
    let Some(frame) = served else { return Ok(R::Response::default()) };
    let mut reader = Reader::new(frame.slice(size_of::<i32>()..));
    ResponseHeader::read(&mut reader, response_header_version::<R>(context.version))
        .and_then(|_| R::Response::read(&mut reader, context.version))
        .map_err(RequestRejection::Malformed)
}

pub fn topic_name(broker: &Broker, (name, id): TopicKey<'_>) -> String {
    let image = broker.metadata.image();
    image.topic_by_id(id).map_or_else(|| name.to_owned(), |topic| topic.name().to_string())
}

pub fn selector(broker: &Broker, topic: TopicKey<'_>, index: PartitionIndex) -> PartitionSelector {
    PartitionSelector { topic: Some(topic_name(broker, topic)), index: Some(index.0) }
}

/// Finds or adds an entry of a response. Clients do not expect a topic or a partition twice.
pub fn entry<T: Default>(entries: &mut Vec<T>, is_wanted: impl Fn(&T) -> bool) -> &mut T {
    match entries.iter().position(is_wanted) {
        Some(position) => &mut entries[position],
        None => entries.push_mut(T::default()),
    }
}

/// The partitions that a request lists by topic.
pub trait ListsPartitions: Clone {
    /// Removes the partitions that `keeps` rejects, and the topics that have none left.
    fn retain(&mut self, keeps: &mut dyn FnMut(TopicKey<'_>, PartitionIndex) -> bool);

    fn selectors(&self, broker: &Broker) -> Vec<PartitionSelector> {
        let mut selectors = Vec::new();
        self.clone().retain(&mut |topic, index| {
            selectors.push(selector(broker, topic, index));
            true
        });
        selectors
    }

    /// Keeps the partitions that an error hits. Returns a request for the others, and their count.
    fn split(&mut self, error: &InjectedError<'_>) -> (Self, usize) {
        let (mut spared, mut count) = (self.clone(), 0);
        spared.retain(&mut |topic, index| !error.hits(topic, index));
        self.retain(&mut |topic, index| {
            let is_hit = error.hits(topic, index);
            count += usize::from(!is_hit);
            is_hit
        });
        (spared, count)
    }
}

/// Implements [`ListsPartitions`], given the fields of the topics, their partitions and the index.
macro_rules! lists_partitions {
    ($request:ty, $topics:ident, $partitions:ident, $index:ident, |$topic:ident| $key:expr) => {
        impl ListsPartitions for $request {
            fn retain(&mut self, keeps: &mut dyn FnMut(TopicKey<'_>, PartitionIndex) -> bool) {
                self.$topics.retain_mut(|$topic| {
                    let key: TopicKey<'_> = $key;
                    $topic.$partitions.retain(|it| keeps(key, it.$index));
                    !$topic.$partitions.is_empty()
                });
            }
        }
    };
}
pub(super) use lists_partitions;
