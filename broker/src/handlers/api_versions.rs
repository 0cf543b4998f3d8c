//! ApiVersions (18), versions 0–5.
//!
//! An unknown version gets a version 0 response with UNSUPPORTED_VERSION and only this API's
//! versions, so that the client can retry (KIP-511). The response header is always version 0.
//!
//! From version 5 a client can name the cluster and node that it wants to reach (KIP-1242). Any
//! other node returns REBOOTSTRAP_REQUIRED, so that the client starts again from its bootstrap
//! servers. `milena.cluster.check.enable=false` disables this check, for networks where one address
//! leads to several nodes. Other brokers are always checked.

use milena_cluster::configs::broker_keys;
use milena_cluster::controller::features::{KRAFT_VERSION, SUPPORTED};
use milena_protocol::api::ApiKey;
use milena_protocol::api::api_versions::{
    ApiVersion, ApiVersionsRequest, ApiVersionsResponse, FinalizedFeature, SupportedFeature,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_protocol::message::Message;
use milena_replication::peers::PeerPurpose;
use milena_replication::replicas::fetcher::network::FETCH_INTERRUPTION;
use milena_runtime::request::{ClientSoftware, ListenerScope, RequestContext, api_table};

use crate::broker::Broker;

/// Builds the response to an unknown version, to be encoded as version 0.
pub fn unsupported_version() -> ApiVersionsResponse {
    let versions = ApiVersionsRequest::VERSIONS;
    ApiVersionsResponse {
        error_code: ErrorCode::UNSUPPORTED_VERSION,
        api_keys: vec![ApiVersion {
            api_key: ApiKey::ApiVersions.number(),
            min_version: versions.min,
            max_version: versions.max,
        }],
        ..Default::default()
    }
}

/// Lists the APIs that are served and the features that are in use.
pub fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: ApiVersionsRequest,
) -> ApiVersionsResponse {
    if let Err(error_code) = check(broker, context, &request) {
        return ApiVersionsResponse { error_code, ..Default::default() };
    }
    if &*context.client_id == PeerPurpose::REACHABILITY_CLIENT_ID {
        if names_this_node(broker, &request) {
            broker.readiness.mark_reached();
        }
    } else if context.peer.scope != ListenerScope::Controllers {
        // A request that names the node repeats the connection's first one, unless the client
        // starts with it.
        if request.node_id == NodeId::NONE || context.peer.named_software.get().is_none() {
            broker.diagnostics.clients.note(context, &request);
        }
    }
    if context.version >= 3 {
        let (name, version) = (&request.client_software_name, &request.client_software_version);
        let software = ClientSoftware { name: name.to_string(), version: version.to_string() };
        // A repeated request names the same library.
        let _ = context.peer.named_software.set(software);
    }
    let mut response = advertised(broker, context.peer.scope, context.version);
    // Even a request for an empty subscription can hold up the close of such a client.
    if context.peer.software().library().is_spared_from_metrics() {
        let keys = [ApiKey::GetTelemetrySubscriptions.number(), ApiKey::PushTelemetry.number()];
        response.api_keys.retain(|api| !keys.contains(&api.api_key));
    }
    // Tools would show it as a feature that can be upgraded.
    if PeerPurpose::is_fetcher_client_id(&context.client_id) {
        let name = FETCH_INTERRUPTION.into();
        response.supported_features.push(SupportedFeature { name, min_version: 1, max_version: 1 });
    }
    response
}

/// The APIs of a listener and the features of the cluster, for a response in this version.
pub fn advertised(broker: &Broker, scope: ListenerScope, version: i16) -> ApiVersionsResponse {
    let api_keys = api_table::served()
        .filter(|api| api.is_served_on(scope))
        .map(|api| ApiVersion {
            api_key: api.number,
            min_version: api.advertised.min,
            max_version: api.advertised.max,
        })
        .collect();
    let image = broker.metadata.image();
    // The level of `kraft.version` is in the quorum's records, not in the image.
    let of_quorum = (KRAFT_VERSION, broker.controllers.local.kraft_version());
    ApiVersionsResponse {
        api_keys,
        supported_features: SUPPORTED
            .iter()
            // A minimum of 0 means "may be switched off", which clients before version 4 misread.
            .filter(|feature| version >= 4 || feature.min_level > 0)
            .map(|feature| SupportedFeature {
                name: feature.name.into(),
                min_version: feature.min_level,
                max_version: feature.max_level,
            })
            .collect(),
        finalized_features_epoch: image.offset().0,
        finalized_features: image
            .features()
            .chain([of_quorum])
            .filter(|(_, level)| *level > 0)
            .map(|(name, level)| FinalizedFeature {
                name: name.into(),
                max_version_level: level,
                min_version_level: level,
            })
            .collect(),
        ..Default::default()
    }
}

/// Checks that the request is well formed, and that the client wants to reach this node.
fn check(
    broker: &Broker,
    context: &RequestContext,
    request: &ApiVersionsRequest,
) -> Result<(), ErrorCode> {
    let names_node = request.node_id != NodeId::NONE;
    let names_half = request.cluster_id.is_some() != names_node;
    if names_half || (context.version >= 3 && !is_valid_client(request)) {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    // Only brokers compare, as in Apache Kafka.
    let compares = (broker.config.get(broker_keys::MILENA_CLUSTER_CHECK_ENABLE)
        || PeerPurpose::is_broker_client_id(&context.client_id))
        && context.peer.scope != ListenerScope::Controllers;
    if names_node && compares && !names_this_node(broker, request) {
        return Err(ErrorCode::REBOOTSTRAP_REQUIRED);
    }
    Ok(())
}

fn names_this_node(broker: &Broker, request: &ApiVersionsRequest) -> bool {
    request.cluster_id.as_ref() == Some(&broker.cluster_id) && request.node_id == broker.node_id
}

fn is_valid_client(request: &ApiVersionsRequest) -> bool {
    is_valid_word(&request.client_software_name) && is_valid_word(&request.client_software_version)
}

/// Whether a word has only letters, digits, dots and dashes, and starts and ends with a letter or
/// digit (KIP-511).
fn is_valid_word(word: &str) -> bool {
    let inner = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-');
    let ends = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    let bytes = word.as_bytes();
    ends(bytes.first()) && ends(bytes.last()) && bytes.iter().all(inner)
}

#[cfg(test)]
mod tests {
    use super::is_valid_word;

    /// Unusual client names are accepted, but not ones that could forge log lines.
    #[test]
    fn client_words_follow_the_pattern() {
        for good in ["a", "librdkafka", "2.3.0", "apache-kafka-java", "4"] {
            assert!(is_valid_word(good), "{good}");
        }
        for bad in ["", "-a", "a-", "a b", "ä", "a\n", "."] {
            assert!(!is_valid_word(bad), "{bad}");
        }
    }
}
