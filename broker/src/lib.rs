//! The runtime of a node: sockets, request handlers and the drivers of the state machines.
//!
//! This crate has all the I/O and none of the rules: `milena_cluster` decides what may happen,
//! `milena_storage` what a log keeps, and `milena_protocol` what bytes mean.
//!
//! Applications use [`embedded`], the only stable module. The other public modules re-export, by
//! purpose, what Milena's HTTP server, command line and tests need, and may change in any release.

#![forbid(unsafe_code)]

#[macro_use]
extern crate milena_runtime;

mod broker;
mod client_stream;
mod controller;
mod coordinators;
mod diagnostics;
mod handlers;
mod in_process;
mod membership;
mod network;
mod node;
mod reports;
mod request_steps;
mod services;
mod status;

#[warn(missing_docs)]
pub mod embedded;

/// Starting and running a node: [`server::Node`], its errors, and the setup of a secure node.
pub mod server {
    pub use crate::broker::fault_channel::FaultChannel;
    pub use crate::node::{
        BoundHttpListener, Node, SecureError, ServeError, StartError, StartupBanner, check_secure,
        make_secure, make_secure_by_token, restore_secure_files,
    };
    pub use crate::services::tiering::TieringBug;
    pub use milena_replication::replicas::planted::{DurabilityBug, MirrorBug, QueueBug};
    pub use milena_runtime::system::environment::{NodeEnvironment, ThreadingMode};
}

/// Serving requests inside the process: the state of a broker, the context of a request, the
/// handlers of Kafka's APIs, and in-process clients.
pub mod api {
    pub use crate::broker::Broker;
    pub use crate::handlers::{acknowledge_receipts, acquire_records, fetch, metadata, produce};
    pub use crate::in_process::{Reach, client, with_caller};
    pub use crate::network::dispatch;
    pub use crate::request_steps::throttle::HandlingTime;
    pub use crate::services::registry::{RegistrySnapshot, SchemaRegistry};
    pub use milena_replication::peers::{BrokerConnectionPool, BrokerConnector, PeerPurpose};
    pub use milena_replication::replicas::partition::Partition;
    pub use milena_runtime::request::{
        ConnectionPeer, ListenerScope, RequestContext, ResponseAction, StartedRequest, api_table,
    };
}

/// Authentication, authorization and auditing, for servers that run beside the Kafka listeners.
pub mod access {
    pub use crate::request_steps::sign_out::store_sign_out;
    pub use milena_runtime::security::authentication_guard::{
        AuthenticationGuard, THROTTLED, UNKNOWN_MECHANISM,
    };
    pub use milena_runtime::security::decoys::user_decoy;
    pub use milena_runtime::security::password_throttle::PasswordAttempt;
    pub use milena_runtime::security::sasl::{previous_credential, scram_credential};
    pub use milena_runtime::security::single_sign_on::{CALLBACK_PATH, SingleSignOn};
    pub use milena_runtime::security::token_verifier::TokenVerifier;
    pub use milena_runtime::security::{
        AclOperation, AclResource, AclResourceType, Credential, Principal, RequestOrigin,
        RequestedApi, Requester, Session, SessionEnd, Sessions, Visibility, audit,
    };
}

/// The connection limits, quotas and memory budgets that such servers share with the listeners.
pub mod admission {
    pub use crate::client_stream::ClientProtocol;
    pub use crate::network::admission::is_disconnect;
    pub use crate::network::rejected_clients::RejectedClients;
    pub use milena_runtime::limits::connection_quotas::{
        ConnectionCap, ConnectionLimits, ConnectionPermit, ConnectionPriority, ConnectionQuotas,
    };
    pub use milena_runtime::limits::memory_budget::{MEMORY_WAIT_TIMEOUT, MemoryReservation};
    pub use milena_runtime::limits::quota_meters::ClientQuota;
    pub use milena_runtime::limits::response_budget::{EVICTED, HeldResponse, MIN_COUNTED_BYTES};
}

/// Logging, metrics, and what a node observes about itself and its clients.
pub mod monitoring {
    pub use crate::reports::query_status;
    pub use crate::services::backup::undo_report;
    pub use crate::services::balancer::{balance_report, hide_in_balance};
    pub use crate::status::group_lag::{local_range, read_age};
    pub use crate::status::marker_lag::clear_marker_lags;
    pub use crate::status::offset_ranges::OffsetRanges;
    pub use crate::status::visibility::{hide_in_client, hide_in_client_details};
    pub use crate::status::{
        check_readiness, controller_problems, directories, health_report, node_state,
        request_health_report,
    };
    pub use milena_runtime::telemetry::client_metrics::{
        ClientDetails, ClientQuery, ClientSummary, ClientsQuery, ReportedValue, connected_clients,
        merge_details,
    };
    pub use milena_runtime::telemetry::logging;
    pub use milena_runtime::telemetry::metrics::Metrics;
    pub use milena_runtime::telemetry::scrape::state::{NodeState, ThrottledClient};
    pub use milena_runtime::telemetry::scrape::{ExpositionFormat, LabelFilter};
    pub use milena_runtime::telemetry::topic_rates::{TopicRate, TopicRatesQuery, TopicSizesQuery};
}

/// What the command line needs beyond the Kafka protocol: a node's files, its debug socket, and
/// the built-in CA.
pub mod tools {
    pub use crate::controller::metadata_log::DIRECTORY;
    pub use crate::controller::{FatalError, OfflineMetadata};
    pub use crate::membership::BootstrapRecord;
    pub use crate::node::debug::{NodeReport, Section, socket};
    pub use crate::services::ca::identity::protocol::{CA_PROTOCOL, CaRequest, CertificateRequest};
    pub use crate::services::ca::identity::{NewAdministrator, admit_key, issue_token};
    pub use crate::services::ca::{CaStatus, CaStatusQuery};
    pub use crate::services::tiering::mark_as_copy;
}

/// Private parsers, for the fuzzer.
#[doc(hidden)]
pub mod parsers {
    pub use crate::controller::known_voters::KnownVoters;
    pub use crate::membership::FormationBallot;
    pub use crate::services::zookeeper::messages::{
        ClientInput, read_inputs, read_outputs, write_counters, write_input, write_output,
    };
}
