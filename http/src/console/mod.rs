//! The web console: server-rendered pages about the cluster, built from the same data as the REST
//! resources. Every page shows its equivalent command.

mod access;
mod assets;
mod clients;
mod dead_letters;
mod fields;
mod form;
mod frame;
mod group;
mod group_list;
mod newest;
mod node;
mod nodes;
mod overview;
mod reassignments;
mod record_browser;
mod topic;
mod topic_list;
mod topics;
mod transactions;
mod ui;

use std::sync::Arc;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::response::Redirect;
use axum::routing::{get, post};
use milena_broker::api::Broker;

use self::ui::MAX_FORM_BYTES;
use crate::context::erased_handler::erased;

/// Returns the routes under `/console`. `/` redirects there.
pub fn router() -> Router<Arc<Broker>> {
    Router::new()
        .route("/", get(|| async { Redirect::to("/console") }))
        .route("/console", get(erased!(overview::show)))
        .route("/console/", get(|| async { Redirect::to("/console") }))
        .route("/console/topics", get(erased!(topic_list::show)).post(erased!(topic_list::create)))
        .route("/console/topics/{topic}", get(erased!(topic::show)))
        .route("/console/topics/{topic}/settings", post(erased!(topic::change_setting)))
        .route("/console/topics/{topic}/partitions", post(erased!(topic::add_partitions)))
        .route("/console/topics/{topic}/delete", post(erased!(topic::delete)))
        .route(
            "/console/topics/{topic}/records",
            get(erased!(record_browser::show)).post(erased!(record_browser::produce)),
        )
        .route(
            "/console/topics/{topic}/dead-letters",
            get(erased!(dead_letters::show)).post(erased!(dead_letters::send_back)),
        )
        .route("/console/groups", get(erased!(group_list::show)))
        .route("/console/groups/{group}", get(erased!(group::show)))
        .route("/console/groups/{group}/offsets", post(erased!(group::reset_offsets)))
        .route(
            "/console/transactions",
            get(erased!(transactions::show)).post(erased!(transactions::abort)),
        )
        .route("/console/nodes", get(erased!(nodes::show)))
        .route("/console/nodes/{id}", get(erased!(node::show)))
        .route("/console/nodes/{id}/drain", get(erased!(node::preview)).post(erased!(node::drain)))
        .route("/console/leaders", post(erased!(nodes::take_leadership_back)))
        .route(
            "/console/moves",
            get(erased!(reassignments::show)).post(erased!(reassignments::start)),
        )
        .route("/console/moves/cancel", post(erased!(reassignments::cancel)))
        .route("/console/moves/limit", post(erased!(reassignments::change_limit)))
        .route("/console/migrations/stop", post(erased!(reassignments::stop)))
        .route("/console/migrations/undo", post(erased!(reassignments::undo)))
        .route("/console/clients", get(erased!(clients::show)))
        .route("/console/access", get(erased!(access::show)))
        .route("/console/assets/{name}", get(erased!(assets::serve)))
        .layer(DefaultBodyLimit::max(MAX_FORM_BYTES))
}
