//! Stores the client that turns on copies to a schedule target or a dead-letter topic.

use milena_cluster::copy_grants::Grantor;
use milena_runtime::request::RequestContext;
use milena_runtime::security::Requester;

use crate::broker::Broker;

/// The client of a request as the grantor of copies; `None` if permissions are not enforced.
pub fn grantor(broker: &Broker, context: &RequestContext) -> Option<Grantor> {
    let Requester { principal, address } = &context.peer.requester;
    broker.security.authorizer.is_enforced().then(|| Grantor {
        kind: principal.kind.to_string(),
        name: principal.name.to_string(),
        address: *address,
    })
}
