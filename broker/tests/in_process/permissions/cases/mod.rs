//! The permissions that each API requires, and the result without them: the table of
//! `docs/reference/protocol-support.md` as Apache Kafka enforces it.

mod cluster;
mod commands;
mod groups;
pub mod records;
pub mod share_groups;
mod share_states;
mod streams_groups;
mod topics;
mod transactions;
mod users;

use std::fmt::Debug;

use milena_broker::access::AclOperation::{ClusterAction, Describe, Read};
use milena_broker::access::AclResourceType::{Cluster, Group, Topic};
use milena_broker::api::api_table::ServedApi;
use milena_protocol::api::call_schema_registry::CallSchemaRegistryRequest;
use milena_protocol::api::describe_node_status::DescribeNodeStatusRequest;
use milena_protocol::api::execute_command::ExecuteCommandRequest;
use milena_protocol::api::{ApiKey, Request};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, Uuid};

use crate::permissions::node::{Client, Permission};
use crate::permissions::response::{error, text};

const TOPIC: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
const GROUP: ErrorCode = ErrorCode::GROUP_AUTHORIZATION_FAILED;
const CLUSTER: ErrorCode = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
const TRANSACTION: ErrorCode = ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED;

const PARTITION: PartitionIndex = PartitionIndex(0);

/// The names in a request. All exist, or none of them.
#[derive(Clone, Debug)]
pub struct Names {
    /// Of a topic, a group and a transactional id.
    pub name: Text,
    /// The topic's id. It exists in any case: ids are no secret.
    pub topic_id: Uuid,
    /// A consumer group with a member that reads the topic.
    pub readers: Text,
    /// A share group with a member that reads the topic.
    pub sharers: Text,
}

/// Sends a user's request about these names, and returns the response as text.
type Question = dyn Fn(&Client<'_>, &Names) -> String;

pub struct Case {
    /// Which requests of the API this applies to; empty for all.
    pub when: &'static str,
    pub ask: Box<Question>,
    /// In the order in which Apache Kafka checks them.
    pub needs: Vec<Need>,
    /// Whether it would destroy what it names if it were allowed.
    pub is_destructive: bool,
}

/// A requirement for one of these permissions, and the result without it.
pub struct Need {
    pub any_of: Vec<Permission>,
    pub rejection: Rejection,
}

pub enum Rejection {
    /// These errors, whether the names exist or not.
    Errors(Vec<String>),
    /// This error if the names exist. Earlier permissions have already revealed whether they do.
    IfExists(String),
    /// This error if the names do not exist.
    IfMissing(String),
    /// No error: the response omits the existing name.
    Hidden(fn(&Names) -> &str),
    /// No error for this request. The text says what other requests get.
    Other(&'static str),
}

impl Case {
    fn new<R: Request<Response: Debug> + 'static>(
        version: i16,
        request: impl Fn(&Names) -> R + 'static,
    ) -> Self {
        let ask = move |user: &Client<'_>, names: &Names| {
            let response = user.try_ask(version, &request(names));
            response.map_or_else(|| "closed".to_owned(), |response| text(&response))
        };
        Self { when: "", ask: Box::new(ask), needs: Vec::new(), is_destructive: false }
    }

    /// Requires any of these permissions, or else expects this error at these space-separated
    /// paths.
    fn needs(self, any_of: &[Permission], places: &str, code: ErrorCode) -> Self {
        let errors = places.split(' ').map(|place| error(place, code)).collect();
        self.or(any_of, Rejection::Errors(errors))
    }

    fn or(mut self, any_of: &[Permission], rejection: Rejection) -> Self {
        self.needs.push(Need { any_of: any_of.to_vec(), rejection });
        self
    }

    fn when(self, when: &'static str) -> Self {
        Self { when, ..self }
    }

    fn destroys(self) -> Self {
        Self { is_destructive: true, ..self }
    }
}

/// The heartbeat of a member that subscribes to the topic.
fn heartbeat<R: Request<Response: Debug> + 'static>(
    request: impl Fn(&Names) -> R + 'static,
) -> Case {
    let case = Case::new(1, request).needs(&[(Read, Group)], "error_code", GROUP);
    case.needs(&[(Describe, Topic)], "error_code", TOPIC)
}

/// A request between nodes. It is malformed or from another cluster, so that it changes nothing.
fn node<R: Request<Response: Debug> + 'static>() -> Vec<Case> {
    let needs = [(ClusterAction, Cluster)];
    vec![Case::new(R::VERSIONS.max, |_| R::default()).needs(&needs, "error_code", CLUSTER)]
}

/// A request of an administrator that is about the whole cluster.
fn administration<R: Request<Response: Debug> + 'static>(
    permission: Permission,
    request: impl Fn(&Names) -> R + 'static,
) -> Vec<Case> {
    vec![Case::new(R::VERSIONS.max, request).needs(&[permission], "error_code", CLUSTER)]
}

/// The topic of the committed offsets and of the open transaction.
pub const OFFSET_TOPIC: &str = "written";

/// Returns the name of a served API, and the requests that test its permissions.
pub fn named_cases(api: &ServedApi) -> (String, Vec<Case>) {
    let cases = match api.number {
        DescribeNodeStatusRequest::NUMBER => {
            administration((Describe, Cluster), |_| DescribeNodeStatusRequest::default())
        }
        ExecuteCommandRequest::NUMBER => commands::cases(),
        // The registry is off here. Its own tests cover the permissions of its routes.
        CallSchemaRegistryRequest::NUMBER => {
            vec![Case::new(0, |_| CallSchemaRegistryRequest::default())]
        }
        _ => cases(api.key),
    };
    (api.name().to_owned(), cases)
}

/// Returns the requests that test an API's permissions; none for an API that is not served.
pub fn cases(api: ApiKey) -> Vec<Case> {
    let areas = [
        cluster::cases,
        groups::cases,
        records::cases,
        share_groups::cases,
        share_states::cases,
        streams_groups::cases,
        topics::cases,
        transactions::cases,
        users::cases,
    ];
    areas.into_iter().flat_map(|cases| cases(api)).collect()
}
