//! The second half of a round, which goes on without the source: it reads this cluster, gets the
//! plan of `milena_cluster::mirror::plan`, and applies it.

use futures_util::future::join_all;
use milena_client::admin::Admin;
use milena_client::client::Topics;
use milena_cluster::mirror::commands::LinkChange;
use milena_cluster::mirror::plan::reading::{GroupListing, LocalReading, LogStarts};
use milena_cluster::mirror::plan::{ChangeOutcome, GroupChange, LinkPlanner};
use milena_cluster::mirror::view::LinkView;

use super::super::source::{self, EARLIEST, sentence};
use super::group_reading::{link_filter, read_local};
use super::letter_notes::{self, LetterNotes};
use super::round::Round;
use super::{groups, share_states};

const CHANGED_TOGETHER: usize = 64;

/// `deleted` is from [`share_states::read_deleted`].
pub(super) async fn plan_and_apply(
    planner: &mut LinkPlanner<LetterNotes>,
    round: Round<'_>,
    source: Result<&Admin, String>,
    deleted: &LogStarts,
) -> Result<(), String> {
    let progress = round.progress().await;
    if let Err(why) = round.sync_records(&planner.release(round.view, &progress)).await {
        planner.withdraw(why);
    }
    let (starts, source_starts) = read_starts(round, source).await;
    let is_cut = round.view.is_cut();
    let listing = match planner.needs_groups(round.view) {
        true if is_cut => read_local(round.local, &round.view.image, &|_| Ok(()), true).await,
        true => read_local(round.local, &round.view.image, &link_filter(round.view)?, false).await,
        false => GroupListing::default(),
    };
    let image = round.mirrors.metadata.image_owned();
    let view = &LinkView::of(&image, &round.view.name).ok_or("the link is deleted")?;
    let reading = LocalReading {
        progress: &progress,
        starts,
        source_starts,
        listing: &listing,
        has_all_groups: is_cut,
        view,
        resolver: round.mirrors.resolver(&image),
        cluster_id: &round.mirrors.cluster_id,
    };
    let (plan, round) = (planner.plan(&reading), Round { view, ..round });

    if !plan.cuts.is_empty() {
        round.submit(LinkChange::Cut(plan.cuts.clone())).await.map_err(sentence)?;
    }
    round.note(plan.notes.clone(), true).await?;
    let noted = letter_notes::write(round, plan.attached.iter().flatten(), &progress).await;
    let mut outcomes = Vec::new();
    for changes in plan.changes.chunks(CHANGED_TOGETHER) {
        let changes = changes.iter().map(|it| change(round, it, &listing, deleted));
        outcomes.extend(join_all(changes).await);
    }

    let conclusion = planner.conclude(&reading, plan, outcomes, noted.err());
    if !conclusion.steps.is_empty() {
        let unsynced = |why| format!("the copies have yet to reach the disks: {why}");
        round.sync_records(&conclusion.synced).await.map_err(unsynced)?;
        round.sync_groups().await.map_err(unsynced)?;
    }
    for step in conclusion.steps {
        round.submit(step).await.map_err(sentence)?;
    }
    conclusion.error.map_or(Ok(()), Err)
}

/// Reads the log starts of the topics that have pending cuts, here and at the source.
async fn read_starts(
    Round { view, local, .. }: Round<'_>,
    source: Result<&Admin, String>,
) -> (Result<LogStarts, String>, Result<LogStarts, String>) {
    let topics = view.topics.values().filter(|it| it.entry.is_cut());
    let (names, source_names): (Vec<&str>, Vec<&str>) =
        topics.map(|it| (it.image.name().as_str(), it.entry.source.name.as_str())).unzip();
    if names.is_empty() {
        return (Ok(LogStarts::new()), Ok(LogStarts::new()));
    }
    let here = async {
        let metadata = local.client().refresh(Topics::Named(&names), false).await;
        source::read_offsets(local.client(), &*metadata.map_err(sentence)?, &names, EARLIEST).await
    };
    let there = async {
        let client = source?.client();
        let metadata = source::refresh(client, &view.link, Topics::Named(&source_names)).await?;
        source::read_offsets(client, &metadata, &source_names, EARLIEST).await
    };
    (here.await, there.await)
}

async fn change(
    round: Round<'_>,
    change: &GroupChange,
    local: &GroupListing,
    deleted: &LogStarts,
) -> ChangeOutcome {
    let (link, group) = (&round.view.name, &change.id);
    let mut outcome = ChangeOutcome::Committed;
    if !change.deleted.is_empty() {
        info!(link, group, "deleting offsets that the source has deleted");
        outcome = groups::delete(round.local, change).await;
    }
    if !change.offsets.is_empty() && outcome == ChangeOutcome::Committed {
        outcome = match change.is_share {
            true => share_states::commit(round, change, local.groups.get(group), deleted)
                .await
                .unwrap_or_else(|code| ChangeOutcome::Failed(code.to_string())),
            false => groups::commit(round.local, group, false, &change.offsets).await,
        };
    }
    if let ChangeOutcome::Rejected(why) = &outcome
        && round.view.is_cut()
    {
        warn!(link, group, why, "cannot set a group back; retrying");
    }
    outcome
}
