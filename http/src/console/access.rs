//! The access page: ACLs, users and quotas.

use std::net::{IpAddr, Ipv4Addr};

use maud::{Markup, html};
use milena_broker::handlers::{
    describe_acls, describe_client_quotas, describe_user_scram_credentials,
};
use milena_cluster::authorization::{AclRequest, AclSubject, StandardAuthorizer};
use milena_protocol::acl::{
    ANY, AclOperation, AclPatternType, AclPermission, AclResourceType, CLUSTER_NAME,
};
use milena_protocol::api::describe_acls::{
    DescribeAclsAcl, DescribeAclsRequest, DescribeAclsResource,
};
use milena_protocol::api::describe_client_quotas::{
    DescribeClientQuotasEntry, DescribeClientQuotasRequest,
};
use milena_protocol::api::describe_user_scram_credentials::DescribeUserScramCredentialsRequest;
use milena_protocol::error_code::ErrorCode;
use serde::Deserialize;

use super::fields::ConsoleQuery;
use super::frame::{PageFrame, PageResult, cell, choice, number, text_field};
use super::ui::command;
use crate::context::request_context::HttpRequestContext;
use milena_broker::security::{self, AclResource};

/// The maximum number of rows in a table.
const ROWS: usize = 300;

/// Which ACLs to show.
#[derive(Debug, Default, Deserialize)]
pub struct AccessQuery {
    /// A substring of the principal or the resource name.
    #[serde(default)]
    search: String,
    /// The user whose permissions to explain.
    #[serde(default)]
    user: String,
    /// The type of the resource to check.
    #[serde(default)]
    kind: String,
    /// The name of the resource to check.
    #[serde(default)]
    name: String,
}

/// Shows ACLs, users and quotas.
pub async fn show(
    at: HttpRequestContext,
    ConsoleQuery(query): ConsoleQuery<AccessQuery>,
) -> PageResult {
    let request = DescribeAclsRequest {
        resource_type_filter: ANY,
        pattern_type_filter: ANY,
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    };
    let acls = describe_acls::handle(&at.broker, &at.context::<DescribeAclsRequest>(), request);
    let has_authorizer = acls.error_code != ErrorCode::SECURITY_DISABLED;
    if has_authorizer {
        let right = (security::AclOperation::Describe, AclResource::Cluster);
        at.check_answer(acls.error_code, acls.error_message.as_ref(), right)?;
    }
    let search = query.search.trim();
    let entries = acls.resources.iter().flat_map(|of| of.acls.iter().map(move |acl| (of, acl)));
    let found: Vec<_> = entries
        .filter(|(of, acl)| acl.principal.contains(search) || of.resource_name.contains(search))
        .collect();
    let frame = PageFrame {
        section: "/console/access",
        title: "Access".to_owned(),
        command: match has_authorizer {
            true => "milena acl list".to_owned(),
            false => "milena config explain authorizer.class.name".to_owned(),
        },
        is_live: false,
    };
    Ok(frame.with(&html! {
        h2 { "Rights" }
        @if has_authorizer {
            form.bar method="get" role="search" {
                (text_field("User or resource contains", "search", search, "User:alice"))
                button { "Show" }
            }
            (rights(&found))
            h2 { "Who may do what, and why" }
            (question(&query))
            @if !query.user.is_empty() {
                (decisions(&at, &query))
                p { "The same on the command line: " (command::shown(&check_command(&query))) }
            }
        } @else {
            p { "No authorizer is configured: every client may do everything. "
                "See " code { "authorizer.class.name" } "." }
        }
        h2 { "Users" }
        (users(&at).await)
        p { (command::shown("milena user list")) }
        h2 { "Quotas" }
        (quotas(&at).await)
        p { (command::shown("milena quota list")) }
    }))
}

fn rights(found: &[(&DescribeAclsResource, &DescribeAclsAcl)]) -> Markup {
    let operation = |code| AclOperation::from_code(code).map_or("?", AclOperation::name);
    let kind = |code| AclResourceType::from_code(code).map_or("?", AclResourceType::name);
    let is_prefix = |code| AclPatternType::from_code(code) == Some(AclPatternType::Prefixed);
    let is_denied = |code| AclPermission::from_code(code) == Some(AclPermission::Deny);
    html! {
        p { (number(found.len() as i64)) " entries" }
        table {
            thead { tr { th { "User" } th { "From" } th { "May" } th { "On" } } }
            tbody {
                @for (of, acl) in found.iter().take(ROWS) {
                    tr {
                        td { (cell(&acl.principal)) }
                        td { @if *acl.host == *"*" { "anywhere" } @else { (acl.host) } }
                        td { @if is_denied(acl.permission_type) { strong.problem { "not " } }
                            (operation(acl.operation)) }
                        td { (kind(of.resource_type).to_lowercase().replace('_', " ")) " "
                            (cell(&of.resource_name))
                            @if is_prefix(of.pattern_type) { " and all that begin so" } }
                    }
                }
            }
        }
    }
}

fn question(query: &AccessQuery) -> Markup {
    let kinds = [
        ("TOPIC", "topic"),
        ("GROUP", "group"),
        ("CLUSTER", "the cluster"),
        ("TRANSACTIONAL_ID", "transactional id"),
    ];
    html! {
        form.bar method="get" {
            (text_field("User", "user", &query.user, "alice"))
            (choice("On", "kind", &query.kind, &kinds))
            (text_field("Named", "name", &query.name, "orders"))
            button { "Ask" }
        }
    }
}

/// Returns the equivalent `milena acl check` command.
fn check_command(query: &AccessQuery) -> String {
    let name = query.name.trim();
    let (option, name) = match query.kind.as_str() {
        "CLUSTER" => return command::line("milena acl check --cluster", query.user.trim(), &[]),
        "GROUP" => ("--group", name),
        "TRANSACTIONAL_ID" => ("--txn", name),
        _ => ("--topic", name),
    };
    command::line("milena acl check", query.user.trim(), &[(option, name)])
}

/// Authorizes each operation as this broker would, and names the deciding ACL.
fn decisions(at: &HttpRequestContext, query: &AccessQuery) -> Markup {
    let rules = at.broker.config.authorizer_rules().unwrap_or_default();
    let image = at.broker.metadata.image_owned();
    let (kind, name) = query.user.trim().split_once(':').unwrap_or(("User", query.user.trim()));
    // An address that no client has, so that only ACLs for all addresses match.
    let address = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
    let subject = AclSubject { kind, name, address };
    let resource_type = AclResourceType::from_name(&query.kind).unwrap_or(AclResourceType::Topic);
    let resource_name = match resource_type {
        AclResourceType::Cluster => CLUSTER_NAME,
        _ => query.name.trim(),
    };
    let bits = StandardAuthorizer::all_operations(resource_type);
    let operations = AclOperation::ALL.iter().copied();
    html! {
        table {
            thead { tr { th { "Operation" } th { "Allowed" } th { "Because" } } }
            tbody {
                @for operation in operations.filter(|one| bits & 1 << one.code() != 0) {
                    @let request = AclRequest { subject, operation, resource_type, resource_name };
                    @let decision = rules.decide(image.acls(), &request);
                    tr {
                        td { (operation.name()) }
                        td { @if decision.is_allowed { "yes" } @else { "no" } }
                        td { (cell(&decision.reason.to_string())) }
                    }
                }
            }
        }
    }
}

async fn users(at: &HttpRequestContext) -> Markup {
    let context = at.context::<DescribeUserScramCredentialsRequest>();
    let request = DescribeUserScramCredentialsRequest { users: None };
    let broker = at.broker.clone();
    let answer = describe_user_scram_credentials::handle(broker, context, request).await;
    let names = || answer.results.iter().take(ROWS);
    html! {
        @if !answer.error_code.is_none() { p.quiet { "refused: " (answer.error_code) } }
        @else if answer.results.is_empty() { p { "There are no users with passwords." } }
        @else { ul { @for one in names() { li { (cell(&one.user)) } } } }
    }
}

async fn quotas(at: &HttpRequestContext) -> Markup {
    let context = at.context::<DescribeClientQuotasRequest>();
    let request = DescribeClientQuotasRequest::default();
    let answer = describe_client_quotas::handle(at.broker.clone(), context, request).await;
    let entries = answer.entries.unwrap_or_default();
    let owner = |entry: &DescribeClientQuotasEntry| {
        let parts = entry.entity.iter().map(|part| {
            format!("{} {}", part.entity_type, part.entity_name.as_deref().unwrap_or("(default)"))
        });
        parts.collect::<Vec<_>>().join(", ")
    };
    html! {
        @if !answer.error_code.is_none() { p.quiet { "refused: " (answer.error_code) } }
        @else if entries.is_empty() { p { "There are none." } }
        @else {
            table {
                thead { tr { th { "For" } th { "Limit" } th.number { "Value" } } }
                tbody {
                    @for entry in entries.iter().take(ROWS) { @for value in &entry.values {
                        tr {
                            td { (cell(&owner(entry))) }
                            td { code { (value.key) } }
                            td.number { (value.value) }
                        }
                    } }
                }
            }
        }
    }
}
