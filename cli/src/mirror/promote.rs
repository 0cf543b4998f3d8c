//! `milena mirror promote`.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use milena_admin::mirror::control::LinkUpdate;
use milena_admin::mirror::status::LinkStatus;
use milena_admin::mirror::{promote, read};
use milena_client::admin::Admin;
use milena_cluster::mirror::ledger::FenceMethod;
use milena_reports::format::duration::format_duration;
use serde::Serialize;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::sleep;

use super::arguments::{LinkTarget, TopicSelection};
use super::display::{
    ProgressNotice, losses, reasons, some_names, warn, warn_of_coverage, write_section,
};
use crate::confirmation::Confirmation;
use crate::outage::await_controller;
use crate::output::{CliError, CliResult, counted, print_stderr, write_json};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
const TIMEOUT_HELP: &str = "Cancels the promotion after this time, in seconds or as a duration \
                            such as 2m. By default one minute";

/// The arguments of `milena mirror promote`.
#[derive(Args, Clone, Debug)]
#[command(mut_arg("timeout", |option| option.help(TIMEOUT_HELP)))]
pub struct Promote {
    #[command(flatten)]
    selection: TopicSelection,
    /// How writes at the source are stopped.
    #[arg(long, value_enum, default_value_t)]
    fence: Fence,
    #[command(flatten)]
    link: LinkTarget,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum Fence {
    /// A Milena source makes the topics read-only. With any other, stop the producers first.
    #[default]
    ReadOnly,
    /// An ACL at the source denies writes to all but its super users.
    Acl,
    /// Stop the producers first.
    None,
}

#[derive(Serialize)]
struct Promotion {
    #[serde(flatten)]
    update: LinkUpdate,
    elapsed_ms: u128,
    /// The groups that had members at the source.
    active_groups: Vec<String>,
    /// The groups whose offsets differ from the source's, with the reason.
    differing_groups: BTreeMap<String, String>,
}

/// The signals that cancel a promotion.
struct Interrupts([Signal; 3]);

impl Interrupts {
    fn listen() -> CliResult<Self> {
        let interrupt = signal(SignalKind::interrupt())?;
        Ok(Self([interrupt, signal(SignalKind::terminate())?, signal(SignalKind::hangup())?]))
    }

    async fn next(&mut self) {
        let [interrupt, terminate, hangup] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    }
}

pub fn run(arguments: &Promote, out: &mut impl Write) -> CliResult {
    let Promote { selection, fence, link, confirmation } = arguments;
    let name = &link.name;
    let (promotion, before) = link.connect.run(async |admin| {
        let before = read::link_status(&admin, name, &selection.topics).await?;
        if before.topics.iter().any(|topic| topic.switch.is_none()) {
            warn_of_omissions(&before);
            let question = format!("Promote {}", selection.describe(name));
            confirmation.confirm(&link.connect, &question)?;
        } else if before.hidden_topics > 0 && !before.is_switched && selection.topics.is_empty() {
            let problem = "waiting for a promotion needs DESCRIBE on the link's topics";
            return Err(CliError::Cannot(format!("{problem}; grant it with `milena acl add`")));
        }
        let started_at = Instant::now();
        let update = switch(&admin, arguments).await?;
        let active_groups = before.group_offsets.active_groups.clone();
        let elapsed_ms = started_at.elapsed().as_millis();
        let mut differing_groups = BTreeMap::new();
        if !update.topics.is_empty() {
            match read::link_status(&admin, name, &[]).await {
                Ok(after) => differing_groups = after.group_offsets.differing_groups,
                Err(error) => warn(&format!("cannot read which group offsets differ: {error}")),
            }
        }
        Ok((Promotion { update, elapsed_ms, active_groups, differing_groups }, before))
    })?;
    if link.json {
        return Ok(write_json(&promotion, out)?);
    }
    if !promotion.update.is_changed {
        let subject = selection.describe(name);
        writeln!(out, "writable already, so there is nothing to do: {subject}")?;
        return Ok(write_section("Only at the source", losses(&before.topics), out)?);
    }
    let elapsed = Duration::from_millis(u64::try_from(promotion.elapsed_ms).unwrap_or(u64::MAX));
    let mut topics = counted(promotion.update.topics.len(), "topic");
    if before.hidden_topics > 0 {
        topics = format!("{topics}, and {} that you may not describe,", before.hidden_topics);
    }
    writeln!(out, "promoted {topics} of link {name} in {}", format_duration(elapsed))?;
    let differing = reasons(&promotion.differing_groups);
    write_section("Groups that differ (`milena group seek` moves them)", differing, out)?;
    writeln!(out, "\nPoint the producers and consumers at this cluster.")?;
    let source = match fence {
        Fence::ReadOnly => {
            "A Milena source with a milena.version above 0 rejects writes to these topics. Any \
             other source still accepts them: keep producers away from it."
        }
        Fence::Acl => "The source denies writes to all but its super users.",
        Fence::None => "The source was not made read-only: keep producers away from it.",
    };
    writeln!(out, "{source}")?;
    Ok(writeln!(out, "`milena mirror status {name}` shows any later writes at the source.")?)
}

fn warn_of_omissions(status: &LinkStatus) {
    let offsets = &status.group_offsets;
    if !offsets.active_groups.is_empty() {
        warn(&format!(
            "groups have members at the source: {}. Stop those before they start here, or they \
             process records twice",
            some_names(&offsets.active_groups)
        ));
    }
    warn_of_coverage(status);
}

/// Begins the promotion and waits for it. Cancels it if it does not complete.
async fn switch(admin: &Admin, arguments: &Promote) -> CliResult<LinkUpdate> {
    let Promote { selection, fence, link, .. } = arguments;
    let fence = match fence {
        Fence::ReadOnly => FenceMethod::ReadOnly,
        Fence::Acl => FenceMethod::Acl,
        Fence::None => FenceMethod::None,
    };
    let mut interrupts = Interrupts::listen()?;
    let beginning = promote::begin(admin, &link.name, &selection.topics, fence);
    let update = await_controller(admin, beginning).await?;
    if update.topics.is_empty() {
        return Ok(update);
    }
    let mut notice = ProgressNotice::new();
    let limit = link.connect.limit().unwrap_or(DEFAULT_TIMEOUT);
    let mut progress = |text: &str| notice.update(text);
    let cause = tokio::select! {
        waited = promote::wait(admin, &link.name, &update.topics, &mut progress) => {
            return waited.map(|()| update.clone()).map_err(CliError::from);
        }
        () = sleep(limit) => format!("did not complete within {}", format_duration(limit)),
        () = interrupts.next() => "was interrupted".to_owned(),
    };
    let failure = CliError::Cannot(format!("the promotion {cause}: {}", notice.last));
    print_stderr("cancelling the promotion");
    let outcome = tokio::select! {
        outcome = cancel(admin, arguments) => outcome,
        () = interrupts.next() => Err(CliError::Cannot("interrupted again".to_owned())),
    };
    let (name, topics) = (&link.name, selection.arguments());
    match outcome {
        Ok(None) => Ok(update),
        Ok(Some(state)) => Err(failure.with_left_behind(state)),
        Err(error) => Err(failure.with_left_behind(format!(
            "it may continue, because cancelling it failed ({error}); `milena mirror resume \
             {name}{topics}` cancels it"
        ))),
    }
}

/// Returns the state that is left; `None` if the promotion has completed first.
async fn cancel(admin: &Admin, arguments: &Promote) -> CliResult<Option<String>> {
    let (name, topics) = (&arguments.link.name, &arguments.selection.topics);
    let cancelled = await_controller(admin, promote::cancel(admin, name, topics)).await?;
    if !cancelled.is_changed {
        let status = read::link_status(admin, name, topics).await?;
        let is_promoted = status.topics.iter().all(|topic| topic.switch.is_some());
        return Ok((!is_promoted).then(|| "another command has paused the link".to_owned()));
    }
    let is_lifted = promote::await_fences_lifted(admin, name, topics).await;
    let source = match arguments.fence {
        Fence::None => "it has set no fence at the source",
        _ if is_lifted => "the source accepts writes",
        Fence::Acl => {
            "the source may deny writes until the link, or you, remove the DENY ACLs for Write \
             on these topics there"
        }
        Fence::ReadOnly => {
            "the source may reject writes until the link reaches it; on a Milena source, `milena \
             mirror release` ends that"
        }
    };
    Ok(Some(format!("it is cancelled for {}, and {source}", some_names(&cancelled.topics))))
}
