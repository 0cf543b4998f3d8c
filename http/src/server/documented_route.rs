//! A route together with its part of the OpenAPI document.
//!
//! `utoipa_axum::routes!` would compile the steps below for each route, and build the document
//! whenever it builds a router.

use std::sync::Arc;

use axum::Router;
use axum::routing::on;
use milena_broker::api::Broker;
use utoipa::__dev::{SchemaReferences, Tags};
use utoipa::Path;
use utoipa::openapi::path::{Operation, PathItem};
use utoipa::openapi::{HttpMethod, OpenApi, RefOr, Schema};
use utoipa_axum::PathItemExt;

use crate::context::handler::ErasedHandler;

type NamedSchemas = Vec<(String, RefOr<Schema>)>;

pub struct DocumentedRoute {
    handler: ErasedHandler,
    path: fn() -> String,
    methods: fn() -> Vec<HttpMethod>,
    operation: fn() -> Operation,
    tags: fn() -> Vec<&'static str>,
    add_schemas: fn(&mut NamedSchemas),
}

/// Lists handlers that have a `#[utoipa::path]`, by module.
macro_rules! routes {
    ($($module:ident: $($handler:ident),+;)*) => {
        utoipa_axum::paste! {
            &[$($(
                DocumentedRoute::new::<$module::[<__path_ $handler>]>(erased!($module::$handler)),
            )+)*]
        }
    };
}
pub(super) use routes;

impl DocumentedRoute {
    /// `P` is the type that `#[utoipa::path]` generates beside the handler.
    pub const fn new<P: Path + Tags<'static> + SchemaReferences>(handler: ErasedHandler) -> Self {
        let (path, methods, operation) = (P::path, P::methods, P::operation);
        Self { handler, path, methods, operation, tags: P::tags, add_schemas: P::schemas }
    }

    pub fn add_to_document(&self, document: &mut OpenApi) {
        // `Paths::add_path_operation` would compile `Clone` for every part of an operation.
        let item = document.paths.paths.entry((self.path)()).or_default();
        for method in (self.methods)() {
            let mut operation = (self.operation)();
            operation.tags = Some((self.tags)().into_iter().map(str::to_owned).collect());
            item.merge_operations(PathItem::new(method, operation));
        }
        let mut schemas = Vec::new();
        (self.add_schemas)(&mut schemas);
        document.components.get_or_insert_default().schemas.extend(schemas);
    }
}

pub fn router_of(routes: &[DocumentedRoute]) -> Router<Arc<Broker>> {
    let mut router = Router::new();
    for route in routes {
        for method in (route.methods)() {
            router = router.route(&(route.path)(), on(method.to_method_filter(), route.handler));
        }
    }
    router
}
