//! The access page: ACLs, users and quotas.

use maud::{Markup, html};
use milena_admin::acls::operations_of;
use milena_admin::users;
use milena_client::admin::{Acl, AclFilter, AclPatternType, AclPermission, AclResourceType};
use milena_protocol::acl::CLUSTER_NAME;
use milena_protocol::error_code::ErrorCode;
use serde::Deserialize;

use super::fields::ConsoleQuery;
use super::frame::{PageFrame, PageResult, cell, choice, number, text_field};
use super::ui::command;
use crate::context::error::Failure;
use crate::context::permissions::DESCRIBE_CLUSTER;
use crate::context::request_context::HttpRequestContext;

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
    let (mut found, has_authorizer) = match at.admin().describe_acls(&AclFilter::default()).await {
        Ok(acls) => (acls, true),
        Err(error) if error.code() == Some(ErrorCode::SECURITY_DISABLED) => (Vec::new(), false),
        Err(error) => return Err(at.failure(error, DESCRIBE_CLUSTER).into()),
    };
    let search = query.search.trim();
    found.retain(|acl| acl.principal.contains(search) || acl.resource_name.contains(search));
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
                (decisions(&at, &query).await?)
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

fn rights(found: &[Acl]) -> Markup {
    html! {
        p { (number(found.len() as i64)) " entries" }
        table {
            thead { tr { th { "User" } th { "From" } th { "May" } th { "On" } } }
            tbody {
                @for acl in found.iter().take(ROWS) {
                    tr {
                        td { (cell(&acl.principal)) }
                        td { @if acl.host == "*" { "anywhere" } @else { (acl.host) } }
                        td { @if acl.permission == AclPermission::Deny { strong.problem { "not " } }
                            (acl.operation.name()) }
                        td { (acl.resource_type.name().to_lowercase().replace('_', " ")) " "
                            (cell(&acl.resource_name))
                            @if acl.pattern == AclPatternType::Prefixed {
                                " and all that begin so"
                            } }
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
async fn decisions(at: &HttpRequestContext, query: &AccessQuery) -> Result<Markup, Failure> {
    let resource_type = AclResourceType::from_name(&query.kind).unwrap_or(AclResourceType::Topic);
    let resource_name = match resource_type {
        AclResourceType::Cluster => CLUSTER_NAME,
        _ => query.name.trim(),
    };
    let rules = at.access_rules((resource_type, resource_name)).await?;
    Ok(html! {
        table {
            thead { tr { th { "Operation" } th { "Allowed" } th { "Because" } } }
            tbody {
                @for operation in operations_of(resource_type) {
                    @let decision = rules.explain(query.user.trim(), None, operation);
                    tr {
                        td { (operation.name()) }
                        td { @if decision.is_allowed { "yes" } @else { "no" } }
                        td { (cell(&decision.rule)) }
                    }
                }
            }
        }
    })
}

async fn users(at: &HttpRequestContext) -> Markup {
    let users = users::list(&at.admin()).await;
    html! {
        @match users {
            Err(error) => p.quiet { (error) },
            Ok(users) if users.is_empty() => p { "There are no users with passwords." },
            Ok(users) => ul { @for (name, _) in users.iter().take(ROWS) { li { (cell(name)) } } },
        }
    }
}

async fn quotas(at: &HttpRequestContext) -> Markup {
    let quotas = at.admin().quotas().await;
    html! {
        @match quotas {
            Err(error) => p.quiet { (error) },
            Ok(quotas) if quotas.is_empty() => p { "There are none." },
            Ok(quotas) => table {
                thead { tr { th { "For" } th { "Limit" } th.number { "Value" } } }
                tbody {
                    @for (entity, limits) in quotas.iter().take(ROWS) {
                        @for (key, value) in limits {
                            tr {
                                td { (cell(&entity.to_string())) }
                                td { code { (key) } }
                                td.number { (value) }
                            }
                        }
                    }
                }
            },
        }
    }
}
