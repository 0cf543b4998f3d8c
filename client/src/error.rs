//! The errors of a client.

use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use milena_protocol::api::ApiKey;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;
use milena_protocol::message::Versions;

/// How the description of a failed TLS handshake begins.
pub(crate) const HANDSHAKE_FAILED: &str = "the TLS handshake failed";

/// Describes a connection with a client certificate that ends before its first response. Brokers
/// send no reason.
pub(crate) const CLOSED_AFTER_HANDSHAKE: &str = "the broker closed it after the TLS handshake, as \
    it does if the client certificate matches none of its ssl.principal.mapping.rules; its log \
    has the reason";

/// A future that is compiled in this crate. That of an `async fn` is compiled again in every crate
/// that awaits it.
pub(crate) type BoxedFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
pub(crate) type BoxedResult<'a, T> = BoxedFuture<'a, Result<T, ClientError>>;

/// An error from a client operation.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ClientError {
    /// An address that is not `HOST:PORT`.
    BadAddress {
        /// The invalid address.
        given: String,
    },
    /// No broker can be reached.
    Unreachable {
        /// Each address that was tried, with its error.
        tried: Vec<(String, String)>,
    },
    /// A connection was lost, or was closed because an earlier request on it timed out. The broker
    /// may or may not have carried out the request.
    Disconnected {
        /// The broker's address.
        address: String,
        /// The cause of the disconnection.
        why: String,
    },
    /// A broker did not respond in time.
    TimedOut {
        /// The broker's address.
        address: String,
        /// The API of the request.
        api: ApiKey,
        /// How long the client waited.
        after: Duration,
    },
    /// Client and broker have no version of an API in common.
    Unsupported {
        /// The broker's address.
        address: String,
        /// The API without a common version.
        api: ApiKey,
        /// The versions that this client supports.
        ours: Versions,
        /// The versions that the broker supports; `None` if it does not support the API at all.
        theirs: Option<Versions>,
    },
    /// A response violates the protocol.
    Garbled {
        /// The broker's address.
        address: String,
        /// A description of the violation.
        why: String,
    },
    /// The bytes of a partition cannot be decoded as records.
    Unreadable {
        /// The topic name.
        topic: String,
        /// The partition index.
        partition: PartitionIndex,
        /// The offset and a description of the problem.
        why: String,
    },
    /// A request cannot be encoded in the version that the broker supports.
    Unwritable {
        /// The API of the request.
        api: ApiKey,
        /// Why encoding failed.
        why: String,
    },
    /// The broker rejected the request.
    Refused {
        /// The operation that was rejected.
        what: String,
        /// The error that the broker returned.
        refused: Refused,
    },
    /// The topic has no such partition.
    NoSuchPartition {
        /// The topic name.
        topic: String,
        /// The partition index.
        partition: PartitionIndex,
        /// The number of partitions of the topic.
        count: usize,
    },
    /// An operation did not succeed within its time limit.
    GaveUp {
        /// A description of what the client was waiting for.
        what: String,
        /// The time limit.
        after: Duration,
        /// The error of the last attempt, if any.
        last: Option<String>,
    },
    /// A group has no committed offset for a partition, and its consumer has no reset policy for
    /// that.
    NoOffset {
        /// The group id.
        group: String,
        /// The topic name.
        topic: String,
        /// The partition index.
        partition: PartitionIndex,
    },
    /// A method was called in a state that does not allow it.
    Misused {
        /// A description of the misuse.
        what: &'static str,
    },
    /// The transaction was aborted before this record was sent.
    Aborted,
    /// The producer was closed, or the member has left its group.
    Closed,
}

impl milena_base::backoff::RetryCause for ClientError {
    fn speedup(&self) -> u32 {
        // Transaction markers are written within milliseconds.
        if self.code() == Some(ErrorCode::CONCURRENT_TRANSACTIONS) { 8 } else { 1 }
    }
}

impl ClientError {
    /// Returns whether the same request may succeed later.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Unreachable { .. } | Self::Disconnected { .. } | Self::TimedOut { .. } => true,
            Self::Refused { refused, .. } => refused.code.is_retriable(),
            Self::BadAddress { .. }
            | Self::Unsupported { .. }
            | Self::Garbled { .. }
            | Self::Unreadable { .. }
            | Self::Unwritable { .. }
            | Self::NoSuchPartition { .. }
            | Self::GaveUp { .. }
            | Self::NoOffset { .. }
            | Self::Misused { .. }
            | Self::Aborted
            | Self::Closed => false,
        }
    }

    /// Returns whether a commit was rejected because the group rebalanced without this member. The
    /// uncommitted records go to the partition's new owner, and the next poll reports the lost
    /// partitions.
    pub fn is_of_the_past(&self) -> bool {
        matches!(
            self.code(),
            Some(
                ErrorCode::UNKNOWN_MEMBER_ID
                    | ErrorCode::FENCED_MEMBER_EPOCH
                    | ErrorCode::STALE_MEMBER_EPOCH
                    | ErrorCode::ILLEGAL_GENERATION
                    | ErrorCode::REBALANCE_IN_PROGRESS
                    | ErrorCode::FENCED_INSTANCE_ID
            )
        )
    }

    /// Returns whether this error is fatal for a transactional producer: another producer has
    /// fenced it, or it is not authorized to write. After other errors it can still abort.
    pub fn ends_producer(&self) -> bool {
        match self {
            Self::Unsupported { .. } => true,
            Self::Refused { refused, .. } => matches!(
                refused.code,
                ErrorCode::PRODUCER_FENCED
                    | ErrorCode::INVALID_PRODUCER_ID_MAPPING
                    | ErrorCode::INVALID_TXN_STATE
                    | ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
                    | ErrorCode::CLUSTER_AUTHORIZATION_FAILED
                    | ErrorCode::UNSUPPORTED_VERSION
            ),
            _ => false,
        }
    }

    /// Returns whether the broker rejected a batch for the size or the content of its records, so
    /// that it may accept others.
    pub fn is_about_records(&self) -> bool {
        matches!(
            self.code(),
            Some(
                ErrorCode::INVALID_RECORD
                    | ErrorCode::MESSAGE_TOO_LARGE
                    | ErrorCode::RECORD_LIST_TOO_LARGE
            )
        )
    }

    /// Returns the broker's error code, if the broker rejected the request.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused { refused, .. } => Some(refused.code),
            _ => None,
        }
    }

    /// Returns whether every address accepted the connection, and then failed the TLS handshake or
    /// dropped the client after it.
    #[must_use]
    pub fn is_tls_failure(&self) -> bool {
        let Self::Unreachable { tried } = self else { return false };
        !tried.is_empty()
            && tried.iter().all(|(_, why)| {
                why.contains(HANDSHAKE_FAILED) || why.contains(CLOSED_AFTER_HANDSHAKE)
            })
    }
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BadAddress { given } => {
                write!(f, "{given:?} is not an address; use HOST:PORT, such as 127.0.0.1:9092")
            }
            Self::Unreachable { tried } => {
                let is_rejected = tried.iter().any(|(_, why)| why.contains(CLOSED_AFTER_HANDSHAKE));
                let failure = if is_rejected {
                    "no broker accepts this client"
                } else {
                    "no broker can be reached"
                };
                f.write_str(failure)?;
                for (address, why) in tried {
                    write!(f, "; {address}: {why}")?;
                }
                if self.is_tls_failure() {
                    return Ok(());
                }
                write!(f, "; is a broker running there?")
            }
            Self::Disconnected { address, why } => {
                write!(f, "the connection to {address} was lost: {why}")
            }
            Self::TimedOut { address, api, after } => {
                write!(f, "{address} did not respond to {api:?} within {after:?}")
            }
            Self::Unsupported { address, api, theirs: None, .. } => {
                write!(f, "the broker at {address} does not support {api:?}")
            }
            Self::Unsupported { address, api, ours, theirs: Some(theirs) } => write!(
                f,
                "the broker at {address} supports {api:?} versions {} to {}, but this client \
                 supports {} to {}",
                theirs.min, theirs.max, ours.min, ours.max
            ),
            Self::Garbled { address, why } => {
                write!(f, "the response from {address} is not valid Kafka protocol: {why}")
            }
            Self::Unreadable { topic, partition, why } => {
                write!(f, "partition {partition} of topic {topic} cannot be read: {why}")
            }
            Self::Unwritable { api, why } => write!(f, "{api:?} cannot be sent: {why}"),
            Self::Refused { what, refused } => write!(f, "{what}: {refused}"),
            Self::NoSuchPartition { topic, partition, count } => {
                let noun = if *count == 1 { "partition" } else { "partitions" };
                write!(f, "topic {topic} has {count} {noun}, so there is no partition {partition}")
            }
            Self::GaveUp { what, after, last } => {
                write!(f, "{what} within {after:?}")?;
                last.as_ref().map_or(Ok(()), |last| write!(f, "; last error: {last}"))
            }
            Self::NoOffset { group, topic, partition } => {
                write!(f, "group {group} has no offset for partition {partition} of topic {topic}")
            }
            Self::Misused { what } => f.write_str(what),
            Self::Aborted => write!(f, "the transaction was aborted"),
            Self::Closed => write!(f, "the producer or consumer was closed"),
        }
    }
}

impl std::error::Error for ClientError {}

/// An error returned by a broker: the error code and, if the API carries one, a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    /// The Kafka error code.
    pub code: ErrorCode,
    /// The broker's message.
    pub message: Option<String>,
}

impl Refused {
    /// Converts an error code to a result.
    ///
    /// # Errors
    /// When the code is an error.
    pub fn check(code: ErrorCode, message: Option<&str>) -> Result<(), Self> {
        if code.is_none() {
            return Ok(());
        }
        let message = message.filter(|message| !message.is_empty()).map(str::to_owned);
        Err(Self { code, message })
    }

    /// Converts this into the [`ClientError`] of the operation named by `what`.
    pub fn of(self, what: impl Into<String>) -> ClientError {
        ClientError::Refused { what: what.into(), refused: self }
    }
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.message {
            Some(message) => write!(f, "{message} ({})", self.code),
            None => fmt::Display::fmt(&self.code, f),
        }
    }
}

impl std::error::Error for Refused {}
