//! The list of ACLs.

use maud::{Html, html};
use milena_client::admin::{Acl, AclFilter, AclPatternType, AclPermission};
use milena_protocol::acl::WILDCARD;
use milena_protocol::error_code::ErrorCode;

use super::acl_entry::{self, Change};
use super::explain;
use super::grant::{self, Preset};
use super::header::{ACLS, page};
use crate::console::ui::{
    ButtonStyle, FormInput, PageResult, Table, TableQuery, Tone, badge, empty_state, unbroken_text,
    user_text,
};
use crate::context::permissions::DESCRIBE_CLUSTER;
use crate::context::request_context::HttpRequestContext;

/// Shows the ACLs or, if the query has a `user`, that user's permissions on a resource.
pub async fn show(context: HttpRequestContext, query: TableQuery) -> PageResult {
    let acls = match context.admin().describe_acls(&AclFilter::default()).await {
        Ok(acls) => acls,
        Err(error) if error.code() == Some(ErrorCode::SECURITY_DISABLED) => {
            let hint = "Without one, every client may do everything. Set `authorizer.class.name` \
                        to use ACLs.";
            return Ok(page(ACLS)
                .command("milena config explain authorizer.class.name")
                .render(&context, &empty_state("No authorizer is configured", hint)));
        }
        Err(error) => return Err(context.failure(error, DESCRIBE_CLUSTER).into()),
    };
    if !query.text("user").is_empty() {
        return explain::show(context, query).await;
    }
    let input = FormInput::default();
    let dialog = |preset: Preset, style: ButtonStyle| {
        grant::form(&context, preset, &input).dialog(preset.title(), style)
    };
    Ok(page(ACLS)
        .action(dialog(Preset::Producer, ButtonStyle::Secondary))
        .action(dialog(Preset::Consumer, ButtonStyle::Secondary))
        .action(dialog(Preset::Custom, ButtonStyle::Primary))
        .command("milena acl list")
        .live()
        .render(&context, &table(&context, &query, acls)))
}

fn table(context: &HttpRequestContext, query: &TableQuery, mut acls: Vec<Acl>) -> Html {
    acls.sort();
    let hint = "Allow a producer or a consumer to create the ACLs that it needs.";
    let input = FormInput::default();
    Table::new("ACLs", query, acls)
        .search("Filter by principal or resource", |acl| {
            vec![acl.principal.as_str(), acl.resource_name.as_str()]
        })
        .default_sort("principal")
        .wide("Principal")
        .sort("principal", |acl| acl.principal.as_str().into())
        .text("Permission")
        .sort("permission", |acl| acl.permission.name().into())
        .text("Operation")
        .sort("operation", |acl| acl.operation.name().into())
        .text("Resource type")
        .sort("type", |acl| acl.resource_type.name().into())
        .wide("Resource name")
        .sort("resource", |acl| acl.resource_name.as_str().into())
        .text("Host")
        .actions()
        .empty("No ACLs", hint)
        .render(|acl| {
            let is_prefixed = acl.pattern == AclPatternType::Prefixed;
            vec![
                user_text(&acl.principal),
                match acl.permission {
                    AclPermission::Allow => badge(Tone::Neutral, "Allow"),
                    AclPermission::Deny => badge(Tone::Danger, "Deny"),
                },
                html! { @for word in acl.operation.name().split_inclusive('_') { (word) wbr; } },
                html! { (acl.resource_type.name()) },
                html! {
                    (user_text(&acl.resource_name))
                    @if is_prefixed { " " (badge(Tone::Info, "Prefix")) }
                },
                unbroken_text(if acl.host == WILDCARD { "Any" } else { acl.host.as_str() }),
                acl_entry::form(context, Change::Remove, acl, &input)
                    .dialog("Remove", ButtonStyle::Small),
            ]
        })
}
