//! Calls a handler with the arguments that it declares.
//!
//! axum's own `Handler` compiles an async function that runs the extractors, and a stack of
//! services, for each of some 170 handlers. Here they all have one type. What waits is compiled
//! once, and only a short function that takes the arguments is compiled for each.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{FromRequestParts, Query, RawPathParams, Request};
use axum::handler::Handler;
use axum::http::HeaderMap;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use milena_broker::admission::MemoryReservation;
use milena_broker::api::Broker;
use serde::de::DeserializeOwned;

use crate::context::body::{self, JsonBody};
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;

/// A request whose handler has not been called yet.
pub struct IncomingRequest {
    pub head: Parts,
    pub broker: Arc<Broker>,
    path: Result<RawPathParams, Failure>,
    unread_body: Body,
    body: Option<Result<Bytes, Failure>>,
}

pub enum ArgumentError {
    Rejected(Box<Response>),
    /// All arguments are taken again once the body has been received.
    NeedsBody {
        max_bytes: usize,
    },
}

impl<R: IntoResponse> From<R> for ArgumentError {
    fn from(rejection: R) -> Self {
        Self::Rejected(Box::new(rejection.into_response()))
    }
}

/// An argument of a handler. Arguments are taken in order, so a body is received only for a request
/// whose earlier arguments are valid.
pub trait Argument: Sized {
    fn take(request: &mut IncomingRequest) -> Result<Self, ArgumentError>;
}

impl IncomingRequest {
    /// Returns the names and the decoded values of the path parameters.
    pub fn path_parameters(&self) -> Result<&RawPathParams, Failure> {
        self.path.as_ref().map_err(Failure::clone)
    }

    /// Returns the whole body, or why it could not be received.
    pub fn body(&self, max_bytes: usize) -> Result<Result<Bytes, Failure>, ArgumentError> {
        self.body.clone().ok_or(ArgumentError::NeedsBody { max_bytes })
    }

    fn json_body(&self, max_bytes: usize) -> Result<Bytes, ArgumentError> {
        body::check_media_type(&self.head.headers)?;
        Ok(self.body(max_bytes)??)
    }
}

impl Argument for HttpRequestContext {
    fn take(request: &mut IncomingRequest) -> Result<Self, ArgumentError> {
        Ok(Self::of(&request.head, &request.broker)?)
    }
}

impl Argument for HeaderMap {
    fn take(request: &mut IncomingRequest) -> Result<Self, ArgumentError> {
        Ok(request.head.headers.clone())
    }
}

/// The body as a stream.
impl Argument for Body {
    fn take(request: &mut IncomingRequest) -> Result<Self, ArgumentError> {
        Ok(std::mem::take(&mut request.unread_body))
    }
}

impl<T: DeserializeOwned> Argument for Query<T> {
    fn take(request: &mut IncomingRequest) -> Result<Self, ArgumentError> {
        Ok(Self::try_from_uri(&request.head.uri).map_err(Failure::bad_query)?)
    }
}

impl<T: DeserializeOwned, const MAX: usize> Argument for JsonBody<T, MAX> {
    fn take(request: &mut IncomingRequest) -> Result<Self, ArgumentError> {
        Ok(Self(body::parse(&request.json_body(MAX)?)?))
    }
}

type StartedHandler = Result<BoxFuture<'static, Response>, ArgumentError>;

/// An async function whose parameters are [`Argument`]s, of the types in the tuple `A`.
pub trait HandlerFunction<A> {
    fn start(self, request: &mut IncomingRequest) -> StartedHandler;
}

macro_rules! handler_function {
    ($($argument:ident),*) => {
        impl<H, F, $($argument: Argument),*> HandlerFunction<($($argument,)*)> for H
        where
            H: FnOnce($($argument),*) -> F,
            F: Future<Output: IntoResponse + 'static> + Send + 'static,
        {
            fn start(self, _request: &mut IncomingRequest) -> StartedHandler {
                Ok(into_response(Box::pin(self($($argument::take(_request)?),*))))
            }
        }
    };
}
handler_function!();
handler_function!(A);
handler_function!(A, B);
handler_function!(A, B, C);
handler_function!(A, B, C, D);

/// Takes a boxed future, so that it is compiled once per type of result.
fn into_response<R: IntoResponse + 'static>(
    result: BoxFuture<'static, R>,
) -> BoxFuture<'static, Response> {
    Box::pin(async move { result.await.into_response() })
}

/// A [`HandlerFunction`] behind a function pointer. [`erased!`] creates one.
#[derive(Clone, Copy)]
pub struct ErasedHandler(pub fn(&mut IncomingRequest) -> StartedHandler);

macro_rules! erased {
    ($handler:path) => {
        $crate::context::handler::ErasedHandler(|request| {
            $crate::context::handler::HandlerFunction::start($handler, request)
        })
    };
}
pub(crate) use erased;

impl ErasedHandler {
    /// The body counts towards the memory budget until it has been parsed.
    async fn start(self, request: Request, broker: Arc<Broker>) -> BoxFuture<'static, Response> {
        let (mut head, unread_body) = request.into_parts();
        let path = RawPathParams::from_request_parts(&mut head, &()).await;
        let path = path.map_err(|rejection| Failure::not_found(rejection.body_text()));
        let mut reservation = MemoryReservation::new(broker.limits.requests());
        let broker = broker.clone();
        let mut request = IncomingRequest { head, broker, path, unread_body, body: None };
        loop {
            let max_bytes = match (self.0)(&mut request) {
                Ok(response) => return response,
                Err(ArgumentError::Rejected(response)) => return Box::pin(async { *response }),
                Err(ArgumentError::NeedsBody { max_bytes }) => max_bytes,
            };
            let unread = std::mem::take(&mut request.unread_body);
            let received = body::collect(unread, max_bytes, &mut reservation).await;
            request.body = Some(received.map(BytesMut::freeze));
        }
    }
}

impl Handler<(), Arc<Broker>> for ErasedHandler {
    type Future = BoxFuture<'static, Response>;

    fn call(self, request: Request, broker: Arc<Broker>) -> Self::Future {
        Box::pin(async move { self.start(request, broker).await.await })
    }
}
