//! All routes. `routes!` takes a route and its documentation from the same handler, so that
//! `/openapi.json` always matches what is served.

use std::sync::Arc;

use axum::extract::DefaultBodyLimit;
use axum::{Extension, Json, Router, middleware};
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityScheme};
use utoipa::{Modify, OpenApi};
use utoipa_axum::router::OpenApiRouter;

use crate::console;
use crate::context::erased_handler::erased;
use crate::context::error::{self, ErrorBody};
use crate::context::known_nodes::KnownNodes;
use crate::context::schema_cache::SchemaCache;
use crate::context::{request_context, request_limits};
use crate::monitoring::{cluster_health, probes, stop_check};
use crate::records::{batch, page, stream, watch};
use crate::rest::configs::{all_brokers, broker, group as group_configs, topic};
use crate::rest::groups::{alter, assignments, consumers, group, lags, offsets, share};
use crate::rest::monitoring;
use crate::rest::{
    access, acls, balance, brokers, clients, clusters, partitions, quorum, quotas, reassignments,
    tier, topics, trim, users,
};
use crate::server::authentication::{self, Logins};
use crate::server::{host, misplaced_options};
use milena_broker::api::Broker;

/// `utoipa_axum::routes!` with erased handlers, which must all be of one module.
macro_rules! routes {
    ($module:ident::$first:ident $(, $same:ident::$other:ident)* $(,)?) => {{
        // Imports the documentation that `#[utoipa::path]` generates beside each handler.
        use $module::*;
        let $first = erased!($module::$first);
        $(let $other = erased!($same::$other);)*
        utoipa_axum::routes!($first $(, $other)*)
    }};
}

/// The parts of the OpenAPI document that do not come from the routes.
#[derive(OpenApi)]
#[openapi(
    info(
        title = "Milena",
        description = "Administration and records over HTTP, compatible with Confluent's REST API \
            v3. All paths under /v3 are also available under /kafka/v3.",
    ),
    components(schemas(ErrorBody)),
    modifiers(&SecuritySchemes),
    // The empty entry allows anonymous access, where `http.authentication` does not require
    // authentication.
    security(("password" = []), ("token" = []), ("certificate" = []), ())
)]
struct OpenApiDocument;

/// The security schemes of the OpenAPI document.
struct SecuritySchemes;

impl Modify for SecuritySchemes {
    fn modify(&self, document: &mut utoipa::openapi::OpenApi) {
        let description = "The credentials of a SASL PLAIN or SCRAM user.".to_owned();
        let password =
            HttpBuilder::new().scheme(HttpAuthScheme::Basic).description(Some(description));
        let description =
            "A bearer token from the identity provider that is configured for OAUTHBEARER."
                .to_owned();
        let token =
            HttpBuilder::new().scheme(HttpAuthScheme::Bearer).description(Some(description));
        let certificate = SecurityScheme::MutualTls {
            description: Some("A client certificate issued by a trusted CA (mTLS).".to_owned()),
            deprecated: None,
            extensions: None,
        };
        let components = document.components.get_or_insert_default();
        components.add_security_scheme("password", SecurityScheme::Http(password.build()));
        components.add_security_scheme("token", SecurityScheme::Http(token.build()));
        components.add_security_scheme("certificate", certificate);
    }
}

/// The state that all HTTP listeners of a node share.
#[derive(Default)]
pub struct SharedState {
    nodes: Arc<KnownNodes>,
    reassignments: Arc<console::Submissions>,
}

/// Builds the router of a node.
pub fn router(node: Arc<Broker>, logins: Arc<Logins>, shared: &SharedState) -> Router {
    let cloud = Router::from(resources());
    Router::from(all())
        .merge(console::router().layer(Extension(shared.reassignments.clone())))
        .nest(request_context::CLOUD_PREFIX, cloud)
        .fallback(error::no_such_route)
        .method_not_allowed_fallback(error::no_such_method)
        .layer(middleware::from_fn(misplaced_options::check))
        .layer(middleware::from_fn_with_state(node.clone(), request_limits::apply))
        .layer(Extension(shared.nodes.clone()))
        .layer(Extension(Arc::new(SchemaCache::default())))
        // Each handler has its own limit for the size of its body.
        .layer(DefaultBodyLimit::disable())
        .layer(middleware::from_fn_with_state(logins, authentication::check))
        .layer(middleware::from_fn_with_state(node.clone(), host::check))
        .with_state(node)
}

/// Returns this API as an OpenAPI 3.1 document.
#[utoipa::path(get, path = "/openapi.json", operation_id = "openapi", tag = "Node",
    responses((status = 200, description = "This document.", body = Object)))]
pub async fn document() -> Json<utoipa::openapi::OpenApi> {
    Json(all().into_openapi())
}

fn all() -> OpenApiRouter<Arc<Broker>> {
    OpenApiRouter::with_openapi(OpenApiDocument::openapi())
        .routes(utoipa_axum::routes!(document))
        .routes(routes!(probes::healthz))
        .routes(routes!(probes::readyz))
        .routes(routes!(probes::in_sync))
        .routes(routes!(probes::status_ready))
        .routes(routes!(probes::metrics))
        .routes(routes!(probes::public_metrics))
        .merge(resources())
}

fn resources() -> OpenApiRouter<Arc<Broker>> {
    OpenApiRouter::default()
        .routes(routes!(clusters::list))
        .routes(routes!(clusters::one))
        .routes(routes!(cluster_health::health))
        .routes(routes!(stop_check::can_stop))
        .routes(routes!(monitoring::cluster_history))
        .routes(routes!(monitoring::broker_history))
        .routes(routes!(monitoring::topic_history))
        .routes(routes!(monitoring::group_history))
        .routes(routes!(monitoring::storage))
        .routes(routes!(tier::status))
        .routes(routes!(monitoring::reassignment_progress))
        .routes(routes!(balance::show, balance::alter))
        .routes(routes!(balance::drain, balance::cancel_drain))
        .routes(routes!(balance::pin))
        .routes(routes!(quorum::one))
        .routes(routes!(quorum::add))
        .routes(routes!(quorum::remove))
        .routes(routes!(acls::list, acls::create, acls::delete))
        .routes(routes!(acls::create_many))
        .routes(routes!(access::grant))
        .routes(routes!(access::explain))
        .routes(routes!(users::list, users::create))
        .routes(routes!(users::one, users::delete))
        .routes(routes!(users::set_password))
        .routes(routes!(quotas::list))
        .routes(routes!(quotas::alter))
        .routes(routes!(brokers::list))
        .routes(routes!(brokers::one, brokers::unregister))
        .routes(routes!(partitions::replicas_of_broker))
        .routes(routes!(clients::list))
        .routes(routes!(clients::one))
        .routes(routes!(topics::list, topics::create))
        .routes(routes!(topics::one, topics::delete, topics::grow))
        .routes(routes!(trim::trim_records))
        .routes(routes!(partitions::list))
        .routes(routes!(partitions::list_all))
        .routes(routes!(partitions::one))
        .routes(routes!(partitions::offset))
        .routes(routes!(partitions::replicas))
        .routes(routes!(partitions::replica))
        .routes(routes!(reassignments::list))
        .routes(routes!(reassignments::of_topic))
        .routes(routes!(reassignments::of_partition, reassignments::alter, reassignments::cancel))
        .routes(routes!(stream::produce))
        .routes(routes!(batch::produce))
        .routes(routes!(page::read))
        .routes(routes!(watch::watch))
        .merge(configs())
        .merge(groups())
}

fn groups() -> OpenApiRouter<Arc<Broker>> {
    OpenApiRouter::default()
        .routes(routes!(group::list))
        .routes(routes!(group::one, group::delete))
        .routes(routes!(consumers::list))
        .routes(routes!(consumers::one))
        .routes(routes!(assignments::list))
        .routes(routes!(assignments::one))
        .routes(routes!(lags::summary))
        .routes(routes!(lags::list))
        .routes(routes!(lags::one))
        .routes(routes!(alter::alter))
        .routes(routes!(offsets::delete_topic))
        .routes(routes!(offsets::delete_partition))
        .routes(routes!(share::list))
        .routes(routes!(share::one, share::delete))
        .routes(routes!(share::lags))
        .routes(routes!(alter::alter_share))
}

fn configs() -> OpenApiRouter<Arc<Broker>> {
    OpenApiRouter::default()
        .routes(routes!(topic::list))
        .routes(routes!(topic::list_all))
        .routes(routes!(topic::list_defaults))
        .routes(routes!(topic::alter))
        .routes(routes!(topic::one, topic::set, topic::reset))
        .routes(routes!(group_configs::list))
        .routes(routes!(group_configs::alter))
        .routes(routes!(group_configs::one, group_configs::set, group_configs::reset))
        .routes(routes!(broker::list))
        .routes(routes!(broker::list_all))
        .routes(routes!(broker::alter))
        .routes(routes!(broker::one, broker::set, broker::reset))
        .routes(routes!(all_brokers::list))
        .routes(routes!(all_brokers::alter))
        .routes(routes!(all_brokers::one, all_brokers::set, all_brokers::reset))
}
