//! Gives all handlers one type.
//!
//! For each handler type axum instantiates a stack of services, and for each of those the compiler
//! proves again that the handler's future is `Send`. With one type it does both once.

use std::pin::Pin;
use std::sync::Arc;

use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use milena_broker::api::Broker;

type ResponseFuture = Pin<Box<dyn Future<Output = Response> + Send>>;

/// A handler behind a function pointer. [`erased!`] creates one.
#[derive(Clone, Copy)]
pub(crate) struct ErasedHandler(pub(crate) fn(Request, Arc<Broker>) -> ResponseFuture);

impl Handler<(), Arc<Broker>> for ErasedHandler {
    type Future = ResponseFuture;

    fn call(self, request: Request, broker: Arc<Broker>) -> ResponseFuture {
        (self.0)(request, broker)
    }
}

/// Turns an async function that axum accepts as a handler into an [`ErasedHandler`].
macro_rules! erased {
    ($handler:path) => {
        $crate::context::erased_handler::ErasedHandler(|request, broker| {
            axum::handler::Handler::call($handler, request, broker)
        })
    };
}
pub(crate) use erased;
