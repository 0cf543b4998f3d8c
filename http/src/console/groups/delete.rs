//! Deletes a group after a confirmation.

use milena_broker::access::{AclOperation, AclResource};
use milena_protocol::api::ApiKey;

use super::header::{GroupTab, group_page, group_path};
use crate::console::fields::PathName;
use crate::console::ui::{Form, FormInput, PageResult, Section, command, redirect};
use crate::context::request_context::HttpRequestContext;

pub fn form<'a>(context: &HttpRequestContext, id: &str, input: &'a FormInput) -> Form<'a> {
    Form::new("delete", "Delete group", &format!("{}/delete", group_path(id)), input)
        .text(
            "This deletes the group and its committed offsets, and cannot be undone. Consumers \
             that join it later start where their offset reset policy says.",
        )
        .danger()
        .command(&[&command::line("milena group delete", id, &[])])
        .done("Group deleted.")
        .requires(context, (AclOperation::Delete, AclResource::Group(id)))
}

/// Deletes the group, unless it has members.
pub async fn submit(context: HttpRequestContext, id: PathName, input: FormInput) -> PageResult {
    let permission = (AclOperation::Delete, AclResource::Group(&id));
    context.check(ApiKey::DeleteGroups, permission)?;
    let Err(failure) = context.delete_group(&id).await else {
        return Ok(redirect(Section::Groups.path()));
    };
    let input = input.rejected(failure.into());
    Ok(form(&context, &id, &input).respond(&context, group_page(&id, GroupTab::Overview)))
}
