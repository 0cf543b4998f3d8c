//! Lets a program handle some or all requests of a [`Client`](crate::client::Client) itself.

use std::fmt::Debug;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use bytes::Bytes;
use milena_protocol::api::ApiKey;
use milena_protocol::api::api_versions::ApiVersionsResponse;
use milena_protocol::ids::NodeId;
use tokio::sync::oneshot;

use crate::error::ClientError;

/// Handles requests in place of the broker that they are addressed to. A node uses it to execute
/// requests as the user for whom it makes them.
pub trait RequestInterceptor: Debug + Send + Sync {
    /// Whether requests of this API go to [`RequestInterceptor::submit`].
    fn intercepts(&self, api: ApiKey) -> bool;

    /// The versions and features that a client without sockets works with.
    fn api_versions(&self) -> ApiVersionsResponse;

    /// Starts a request without waiting. `broker` is `None` if any broker will do. Request and
    /// response have a header and no length prefix.
    fn submit(
        &self,
        broker: Option<NodeId>,
        request: Bytes,
    ) -> oneshot::Receiver<Result<Bytes, ClientError>>;
}

#[derive(Clone, Debug)]
pub(crate) struct SharedInterceptor(pub Arc<dyn RequestInterceptor>);

// Programs pass connections to `catch_unwind`, and a trait object would forbid that.
impl RefUnwindSafe for SharedInterceptor {}
impl UnwindSafe for SharedInterceptor {}
