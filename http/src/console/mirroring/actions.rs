//! The actions on a whole link: pause, resume, promote and fail over.

use std::hash::Hash;

use axum::response::Response;
use milena_admin::mirror::failover::FailoverReport;
use milena_admin::mirror::read::Urgency;
use milena_admin::mirror::status::{LinkStatus, MirrorState};
use milena_admin::mirror::{control, failover, promote};
use milena_client::admin::Admin;
use milena_cluster::mirror::ledger::FenceMethod;

use super::display::{describe_loss, link_page, link_path, outcome};
use crate::console::fields::PathName;
use crate::console::ui::format::count;
use crate::console::ui::{
    ButtonStyle, Field, Form, FormError, FormInput, Page, PageResult, command, redirect,
};
use crate::context::error::Failure;
use crate::context::permissions::ALTER_CLUSTER;
use crate::context::request_context::HttpRequestContext;
use crate::rest::preview::Preview;

const FENCES: [(&str, &str); 3] = [
    ("read-only", "Make a Milena source read-only"),
    ("acl", "Deny them with an ACL"),
    ("none", "I have stopped the producers"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LinkAction {
    Pause,
    Resume,
    CancelPromotion,
    Promote,
    Failover,
}

impl LinkAction {
    const ALL: [Self; 5] =
        [Self::Pause, Self::Resume, Self::CancelPromotion, Self::Failover, Self::Promote];

    /// Its value in a form, and its label.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Pause => ("pause", "Pause"),
            Self::Resume => ("resume", "Resume"),
            Self::CancelPromotion => ("cancel", "Cancel promotion"),
            Self::Promote => ("promote", "Promote"),
            Self::Failover => ("failover", "Fail over"),
        }
    }

    /// Returns what must not change until the action is confirmed.
    fn facts(self, link: &LinkStatus) -> impl Hash {
        let is_switch = matches!(self, Self::Promote | Self::Failover);
        let mirrors = link.topics.iter().filter(|topic| is_switch && topic.switch.is_none());
        let mirrors: Vec<&String> = mirrors.map(|topic| &topic.name).collect();
        let groups = (self == Self::Promote).then_some(&link.group_offsets.active_groups);
        // A limit on the lag does not bound the loss if the lag is only a lower bound.
        let loss = (link.truncation_warning(), link.lag.is_lower_bound);
        (&link.source_cluster_id, mirrors, groups, (self == Self::Failover).then_some(loss))
    }

    fn applies_to(self, link: &LinkStatus) -> bool {
        let has = |state| link.topics.iter().any(|topic| topic.state == state);
        let has_mirrors = link.topics.iter().any(|topic| topic.switch.is_none());
        let is_promoting = link.promotion_wait.is_some() || has(MirrorState::Promoting);
        let is_active = has_mirrors || !link.is_switched;
        match self {
            Self::Pause => is_active && !is_promoting && !link.is_paused,
            Self::Resume => {
                is_active && !is_promoting && (link.is_paused || has(MirrorState::Paused))
            }
            Self::CancelPromotion => is_promoting,
            Self::Promote => has_mirrors && !is_promoting,
            Self::Failover => has_mirrors,
        }
    }
}

/// Adds the actions that the link's state allows to the header.
pub fn with_actions(context: &HttpRequestContext, page: Page, link: &LinkStatus) -> Page {
    let input = FormInput::default();
    let actions = LinkAction::ALL.into_iter().filter(|action| action.applies_to(link));
    actions.fold(page, |page, action| {
        let style = match action {
            LinkAction::Failover => ButtonStyle::Danger,
            LinkAction::Promote => ButtonStyle::Primary,
            _ => ButtonStyle::Secondary,
        };
        page.action(form(context, link, action, &input).dialog(action.names().1, style))
    })
}

fn form<'a>(
    context: &HttpRequestContext,
    link: &LinkStatus,
    action: LinkAction,
    input: &'a FormInput,
) -> Form<'a> {
    let ((id, label), accepted_lag) = (action.names(), failover::accepted_lag(&link.lag));
    let line = |verb: &str| command::line(&format!("milena mirror {verb}"), &link.name, &[]);
    let confirmation = Field::text("name", "Type the link's name to confirm").required();
    let form = Form::new(id, label, &link_path(&link.name), input).hidden("command", id);
    let form = match action {
        LinkAction::Pause => form
            .text("Nothing is copied until you resume. Do so before the source's retention ends.")
            .command(&[&line("pause")])
            .done("Link paused."),
        LinkAction::Resume => form
            .text("All paused mirrors continue where they stopped.")
            .command(&[&line("resume")])
            .done("Link resumed."),
        LinkAction::CancelPromotion => form
            .text("The topics stay mirrors, and the source accepts writes again.")
            .command(&[&line("resume")])
            .done("Promotion cancelled."),
        LinkAction::Promote => form
            .text(&promotion_advice(link))
            .field(Field::select("fence", "Writes at the source", &FENCES))
            .field(confirmation)
            .command(&[&line("promote"), "--fence={fence}"])
            .done("The promotion has begun."),
        LinkAction::Failover => form
            .text(&failover_loss(link))
            .text(&format!(
                "By confirming, you accept a known lag of up to {}. If it is higher by then, \
                 nothing changes and you see the new number.",
                count(accepted_lag, "record")
            ))
            .text(
                "All mirrors become writable at once, and their open transactions are aborted. \
                 This cannot be undone. It does not stop writes at the source, and later ones are \
                 not copied.",
            )
            .field(confirmation)
            .danger()
            .command(&[&line("failover")])
            .done("The topics are writable."),
    };
    let preview = Preview::of(action.facts(link)).at_most(accepted_lag);
    form.preview(&preview).requires(context, ALTER_CLUSTER)
}

fn promotion_advice(link: &LinkStatus) -> String {
    let advice = "This stops writes at the source, waits for its last records and group offsets, \
                  and makes all mirrors writable. Stop the consumers first. Unless the source is \
                  Milena or you choose an ACL, stop the producers too.";
    match link.group_offsets.active_groups.as_slice() {
        [] => advice.to_owned(),
        groups => format!("{advice} These groups have members there: {}.", groups.join(", ")),
    }
}

fn failover_loss(link: &LinkStatus) -> String {
    let loss = describe_loss(link.lag);
    match link.truncation_warning() {
        Some(warning) => format!("{loss} {warning}"),
        None => loss,
    }
}

pub async fn submit(context: HttpRequestContext, name: PathName, input: FormInput) -> PageResult {
    let admin = context.link_admin()?;
    let action = LinkAction::ALL.into_iter().find(|it| it.names().0 == input.text("command"));
    let action =
        action.ok_or_else(|| Failure::unprocessable("the form is incomplete; reload the page"))?;
    let link = context.link_status(&name, Urgency::Patient).await?;
    Ok(match execute(&context, &admin, &link, action, &input).await {
        Ok(None) => redirect(&link_path(&name)),
        Ok(Some(report)) => failover_outcome(&context, report),
        Err(error) => form(&context, &link, action, &input.rejected(error))
            .respond(&context, link_page(&name)),
    })
}

fn failover_outcome(context: &HttpRequestContext, report: FailoverReport) -> Response {
    let transactions = |is_torn: bool| {
        let selected = report.aborted_transactions.iter().filter(|it| it.is_torn() == is_torn);
        selected.map(|it| it.describe(|partitions| partitions.join(", "))).collect()
    };
    let sections = [
        ("Torn transactions, which consumers see in part", transactions(true)),
        ("Aborted transactions", transactions(false)),
        ("Warnings of `milena mirror failover`", report.warnings),
    ];
    outcome(context, &report.link, "The link has failed over", &sections)
}

/// Returns the report of a failover.
async fn execute(
    context: &HttpRequestContext,
    admin: &Admin,
    status: &LinkStatus,
    action: LinkAction,
    input: &FormInput,
) -> Result<Option<FailoverReport>, FormError> {
    let (link, preview) = (status.name.as_str(), input.confirm(action.facts(status))?);
    if action == LinkAction::Failover {
        preview.check_count(status.lag.records)?;
    }
    if matches!(action, LinkAction::Promote | LinkAction::Failover) && input.text("name") != link {
        return Err(FormError::invalid("name", format!("type `{link}` to switch this link")));
    }
    let mut report = None;
    let result = match action {
        LinkAction::Pause => control::pause(admin, link, &[]).await.map(drop),
        LinkAction::Resume => control::resume(admin, link, &[]).await.map(drop),
        LinkAction::CancelPromotion => promote::cancel(admin, link, &[]).await.map(drop),
        LinkAction::Promote => promote::begin(admin, link, &[], fence(input)?).await.map(drop),
        LinkAction::Failover => {
            failover::fail_over(admin, link, &[], false).await.map(|it| report = Some(it))
        }
    };
    result.map(|()| report).map_err(|error| context.link_failure(error).into())
}

fn fence(input: &FormInput) -> Result<FenceMethod, FormError> {
    match input.text("fence") {
        "read-only" => Ok(FenceMethod::ReadOnly),
        "acl" => Ok(FenceMethod::Acl),
        "none" => Ok(FenceMethod::None),
        _ => Err(FormError::invalid("fence", "choose how writes at the source stop")),
    }
}
