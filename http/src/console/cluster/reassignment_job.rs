//! A reassignment that was started from this node's console: its status, stopping it and reverting
//! it.

use std::sync::Arc;

use axum::Extension;
use maud::{Markup, html};
use milena_admin::format::duration::format_duration;
use milena_broker::access::{AclResource, RequestedApi};
use milena_protocol::api::ApiKey;

use super::header::REASSIGNMENTS;
use crate::console::ui::format::count;
use crate::console::ui::{
    ButtonStyle, Form, FormInput, PageResult, Tone, alert, redirect, sentence,
};
use crate::context::error::Failure;
use crate::context::permissions::ALTER_CLUSTER;
use crate::context::request_context::HttpRequestContext;
use crate::monitoring::reassignment_jobs::{Migration, Migrations};

/// Renders a job's status, with a button to stop or revert it.
pub fn job_status(context: &HttpRequestContext, job: &Migration) -> Markup {
    let mut visibility = context.visibility();
    let progress = job.progress();
    let (tone, status) = match &progress.outcome {
        None if progress.line.is_empty() => (Tone::Info, "starting".to_owned()),
        None => {
            let (line, elapsed) = (visibility.redact(&progress.line), job.began_at.elapsed());
            (Tone::Info, format!("running for {} ({line})", format_duration(elapsed)))
        }
        Some(Ok(moved)) => {
            (Tone::Neutral, format!("finished: {} reassigned", count(*moved, "partition")))
        }
        Some(Err(why)) => (Tone::Warning, format!("ended early: {}", visibility.redact(why))),
    };
    let (input, number) = (FormInput::default(), job.number.to_string());
    let form = |verb: &str, title: &str| {
        Form::new(
            &format!("{verb}-{number}"),
            title,
            &format!("/console/migrations/{verb}"),
            &input,
        )
        .hidden("number", &number)
        .requires(context, ALTER_CLUSTER)
    };
    let button = if progress.outcome.is_none() {
        let form = form("stop", "Stop reassignment").danger().done("Reassignment stopped.");
        let form = form.text("Partitions that are still being copied keep their old replicas.");
        Some(form.dialog("Stop", ButtonStyle::Danger))
    } else if progress.begun() > 0 && !job.is_way_back {
        let partitions = count(progress.begun(), "partition");
        let form = form("undo", "Revert reassignment").done("Revert started.");
        let form = form.text(&format!("This moves {partitions} back to the previous replicas."));
        Some(form.dialog("Revert", ButtonStyle::Secondary))
    } else {
        None
    };
    let body = html! {
        p { (sentence(&status)) }
        @for warning in &progress.warnings {
            p.error.warning { (sentence(&visibility.redact(warning))) }
        }
        @if let Some(button) = button { div { (button) } }
    };
    alert(tone, &visibility.redact(&job.title), &body)
}

fn unknown_job() -> Failure {
    Failure::not_found("this node does not know the reassignment, or it is still running")
}

/// Stops a job and cancels its reassignments.
pub async fn stop(
    context: HttpRequestContext,
    Extension(jobs): Extension<Arc<Migrations>>,
    input: FormInput,
) -> PageResult {
    context.check(ApiKey::AlterPartitionReassignments, ALTER_CLUSTER)?;
    let number = input.text("number").parse().map_err(|_| unknown_job())?;
    if let Some(title) = jobs.stop(number) {
        let api = RequestedApi::Http("/console/migrations/stop");
        context.audit(api, AclResource::Cluster, format!("reassignment stopped: {title}"));
    }
    Ok(redirect(REASSIGNMENTS))
}

/// Moves the partitions of a job back to their previous replicas.
pub async fn revert(
    context: HttpRequestContext,
    Extension(jobs): Extension<Arc<Migrations>>,
    input: FormInput,
) -> PageResult {
    context.check(ApiKey::AlterPartitionReassignments, ALTER_CLUSTER)?;
    let number = input.text("number").parse().map_err(|_| unknown_job())?;
    let job = jobs.way_back(number).ok_or_else(unknown_job)?;
    jobs.start(&context, job).map_err(Failure::unprocessable)?;
    Ok(redirect(REASSIGNMENTS))
}
