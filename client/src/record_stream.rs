//! The consumers as a [`Stream`]. A stream holds no records itself, so dropping it skips none.

use futures_util::stream::{Stream, unfold};

use crate::consumer::{ConsumedRecord, Consumer};
use crate::error::ClientError;
use crate::group::GroupConsumer;

impl Consumer {
    /// Returns the results of [`Consumer::recv`] as a stream that never ends. After it is dropped,
    /// the consumer continues with the first record that the stream has not yielded.
    pub fn stream(
        &mut self,
    ) -> impl Stream<Item = Result<ConsumedRecord, ClientError>> + Send + Unpin {
        Box::pin(unfold(self, |consumer| async move { Some((consumer.recv().await, consumer)) }))
    }

    /// As [`Consumer::stream`], but the stream owns the consumer.
    pub fn into_stream(
        self,
    ) -> impl Stream<Item = Result<ConsumedRecord, ClientError>> + Send + Unpin {
        Box::pin(unfold(Box::new(self), |mut consumer| async move {
            Some((consumer.recv().await, consumer))
        }))
    }
}

impl GroupConsumer {
    /// Returns the results of [`GroupConsumer::recv`] as a stream. It ends with the membership,
    /// after the error that ended it. After it is dropped, the consumer continues with the first
    /// record that the stream has not yielded.
    ///
    /// A record counts as processed when the next one is requested. With an adapter that reads
    /// ahead, such as `buffered`, turn automatic commits off, or a crash skips records.
    pub fn stream(
        &mut self,
    ) -> impl Stream<Item = Result<ConsumedRecord, ClientError>> + Send + Unpin {
        Box::pin(unfold(self, |consumer| async move {
            match consumer.recv().await {
                Err(ClientError::Closed) => None,
                result => Some((result, consumer)),
            }
        }))
    }
}
