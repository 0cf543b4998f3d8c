//! The coordinator's loop, and the first half of a round, which reads the source. The order of a
//! round is that of `milena_cluster::mirror::plan::LinkPlanner`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_client::admin::Admin;
use milena_client::client::Topics;
use milena_client::metadata::Metadata;
use milena_cluster::mirror::ledger::LedgerRevision;
use milena_cluster::mirror::plan::reading::{LinkageReading, LogStarts, SourceReading};
use milena_cluster::mirror::plan::{IDLE_PAUSE, LinkPlanner};
use milena_cluster::mirror::settings::LinkSettings;
use milena_cluster::mirror::view::{LinkView, LinkedTopic};
use milena_protocol::api::metadata::MetadataRequest;
use milena_reports::mirror::CoordinatorReport;
use milena_runtime::system::clock::WallClock;
use tokio::time::{Instant, timeout};

use super::super::candidate::select_topics;
use super::super::source::{self, STARTUP_GRACE, sentence};
use super::super::state::{LinkState, Mirrors};
use super::group_reading::{GroupReading, KnownRanges};
use super::letter_notes::{LetterNotes, NoteCopier};
use super::round::{OFFSETS_TOPIC, Round, Schedule};
use super::share_settings::ShareSettingsCopier;
use super::topics::TopicKeeper;
use super::{access, apply, fence, share_states, watch};

const MAX_RETRY_PAUSE: Duration = Duration::from_secs(5);
const WATCH_INTERVAL: Duration = Duration::from_secs(2);
const ACCESS_INTERVAL: Duration = Duration::from_secs(10);
const CIRCLE_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
struct Coordinator {
    /// A client of this cluster.
    local: Option<Admin>,
    /// A client of the source, and the settings that it has connected with.
    source: Option<(Admin, LinkSettings)>,
    /// Whether the last attempt to connect to the source has failed.
    was_unreachable: bool,
    /// Until then the source may be starting.
    starts_until: Option<Instant>,
    report: CoordinatorReport,
    /// The error for topics that mirror each other. It does not fail a round.
    circle: Option<String>,
    topics: TopicKeeper,
    planner: LinkPlanner<LetterNotes>,
    known_ranges: KnownRanges,
    /// From the source, and not older than any of its groups in the planner.
    deleted: LogStarts,
    share_settings: ShareSettingsCopier,
    letter_notes: NoteCopier,
    read_source: Schedule,
    watched: Schedule,
    sought_circle: Schedule,
    copied_access: Schedule,
    mirror_count: Option<usize>,
}

/// Runs until it is dropped, or the link is deleted.
pub async fn run(mirrors: Arc<Mirrors>, state: Arc<LinkState>, name: String) {
    let mut coordinator = Coordinator::default();
    let mut retries = Backoff::new(IDLE_PAUSE, MAX_RETRY_PAUSE);
    loop {
        let (image, began_at) = (mirrors.metadata.image_owned(), Instant::now());
        let revision = LedgerRevision::of(&image);
        let mut pause = IDLE_PAUSE;
        if let Some(view) = LinkView::of(&image, &name) {
            let error = Box::pin(coordinator.round(&mirrors, &view)).await.err();
            if let Some(error) = error.as_ref().filter(|_| coordinator.report.error.is_none()) {
                warn!(
                    link = name,
                    error, "the link cannot copy topics and group offsets; retrying"
                );
            }
            coordinator.report.error = error;
            if let Some(report) = state.coordination.lock().as_mut() {
                report.clone_from(&coordinator.report);
                report.error = report.error.take().or_else(|| coordinator.circle.clone());
            }
            pause = coordinator.planner.pause(&view).max(began_at.elapsed().min(IDLE_PAUSE) / 2);
            // A source that is down suffers no load, and writers wait for a promotion.
            let is_rejected = coordinator.report.error.is_some() && !coordinator.was_unreachable;
            match is_rejected && !view.is_promoting() {
                true => pause = retries.next_delay(),
                false => retries.reset(),
            }
            if coordinator.report.error.is_some() {
                pause = pause.max(IDLE_PAUSE);
            }
        }
        drop(image);
        let changed = mirrors.metadata.until(|image| !revision.is_current(image));
        if timeout(pause, changed).await.is_ok() {
            coordinator.read_source.make_due();
        }
    }
}

impl Coordinator {
    async fn round(&mut self, mirrors: &Mirrors, view: &LinkView) -> Result<(), String> {
        self.planner.begin_round(view);
        let local = self.local(mirrors, view).await?;
        let round = Round { mirrors, view, local: &local };
        let (mut read, mut applied) = (Ok(()), Ok(()));
        if view.is_promoting() || self.report.error.is_some() || self.read_source.is_due(IDLE_PAUSE)
        {
            self.read_source.note_done();
            read = self.read(round).await;
        }
        if self.planner.is_busy(view) {
            let source = self.source.as_ref().map(|(admin, _)| admin);
            let source = read.clone().and(source.ok_or_else(|| "it is not connected".to_owned()));
            applied = apply::plan_and_apply(&mut self.planner, round, source, &self.deleted).await;
        }
        self.source.take_if(|_| read.is_err());
        self.report_plan();
        if view.is_promoting() {
            let source = read.as_ref().err().map(|why| format!("the source: {why}"));
            let wait = source.or(applied.clone().err());
            self.report.promotion_wait = wait.or(self.report.promotion_wait.take());
        }
        applied.and(read)
    }

    fn report_plan(&mut self) {
        let (status, report) = (self.planner.status(), &mut self.report);
        report.group_count = status.group_count;
        report.offsets_current_at = status.current_at.map(|at| at.0);
        report.offsets_wait = status.wait;
        report.skipped_groups = status.skipped;
        report.local_groups = status.local;
        report.active_groups = status.active;
        report.awaited_groups = status.awaited;
        report.differing_groups = status.differing;
        report.promotion_wait = self.planner.promotions.wait();
    }

    async fn local(&mut self, mirrors: &Mirrors, view: &LinkView) -> Result<Admin, String> {
        let is_current = |admin: &Admin| {
            let live = view.image.brokers().filter(|broker| !broker.fenced).map(|broker| broker.id);
            admin.client().metadata().brokers.keys().copied().eq(live)
        };
        let has_failed = self.report.error.is_some() && self.source.is_some();
        let admin = match self.local.take().filter(is_current).filter(|_| !has_failed) {
            Some(admin) => admin,
            None => {
                let client = mirrors.brokers.client().await;
                Admin::new(
                    client.map_err(|error| sentence(format_args!("in this cluster, {error}")))?,
                )
            }
        };
        Ok(self.local.insert(admin).clone())
    }

    async fn source(&mut self, round: Round<'_>) -> Result<Admin, String> {
        let LinkView { name, link, .. } = round.view;
        if let Some((admin, _)) = self.source.as_ref().filter(|(_, known)| *known == link.settings)
        {
            return Ok(admin.clone());
        }
        let connected = source::connect(&round.mirrors.sources, name, link).await;
        let was_unreachable = std::mem::replace(&mut self.was_unreachable, connected.is_err());
        let admin = Admin::new(connected?);
        let is_milena = source::is_milena(&*admin.client().any().await.map_err(sentence)?);
        self.starts_until = (!is_milena).then(|| Instant::now() + STARTUP_GRACE);
        self.source = Some((admin.clone(), link.settings.clone()));
        self.letter_notes = NoteCopier::default();
        self.make_all_due();
        if was_unreachable && !is_milena {
            // An outdated retention would delete records here.
            self.topics.configured.note_done();
            self.copied_access.note_done();
        }
        Ok(admin)
    }

    /// Finds a mirror that the source may have yet to list. Group offsets must not pass it by.
    fn unlisted<'v>(&self, view: &'v LinkView, metadata: &Metadata) -> Option<&'v LinkedTopic> {
        self.starts_until.filter(|until| Instant::now() < *until)?;
        view.copying().find(|topic| {
            let found = metadata.topic(&topic.entry.source.name);
            found.is_none_or(|it| it.partitions.len() < topic.image.partitions().len())
        })
    }

    fn make_all_due(&mut self) {
        self.topics.retried.make_due();
        self.topics.configured.make_due();
        self.share_settings.copied.make_due();
        self.copied_access.make_due();
    }

    /// Does everything that involves the source.
    async fn read(&mut self, round: Round<'_>) -> Result<(), String> {
        let (view, source) = (round.view, self.source(round).await?);
        let cancelled = self.planner.promotions.fences_to_lift(view);
        let lifted = fence::lift_all(round, &source, &cancelled).await;
        if lifted.is_ok() && !cancelled.is_empty() {
            // The source's brokers may return the ACL of the fence for a moment.
            self.copied_access.note_done();
        }
        let metadata = match view.link.is_paused {
            true => source::refresh(source.client(), &view.link, Topics::All).await?,
            false => Arc::new(self.follow(round, &source).await?),
        };
        self.watch(round, &source, &metadata).await?;
        // The fence of other topics does not hold a promotion up. It is reported afterwards.
        if view.is_promoting() { Ok(()) } else { lifted }
    }

    /// Places fences, copies topics and settings, and passes the group offsets to the planner.
    async fn follow(&mut self, round: Round<'_>, source: &Admin) -> Result<Metadata, String> {
        let (view, clock) = (round.view, round.mirrors.replicas.shared().clock());
        if self.planner.promotions.has_new(view) {
            // Before the fence, so that writers do not wait for it.
            self.make_all_due();
            let metadata = source::refresh(source.client(), &view.link, Topics::All).await?;
            self.copy_access(round, source, &metadata).await;
            self.topics.sync(round, source.client(), &metadata, &mut self.report).await?;
        }
        let hold = self.awaited_access(view);
        for new in self.planner.promotions.fences_to_place(view, hold.as_deref()) {
            let placed = fence::place(round, source, &new).await;
            self.planner.promotions.note_fence(&new, placed);
        }
        let (read_at, now) = (WallClock.now(), clock.now());
        let groups = GroupReading::read(round, source, &mut self.known_ranges).await;
        let (linkage, metadata) = survey(view, source).await?;
        if let Some(topic) = self.unlisted(view, &metadata) {
            self.planner.note_wait(format!("the source to list {}", topic.image.name()));
            return Ok(metadata);
        }
        self.copy_access(round, source, &metadata).await;
        let has_all_partitions =
            self.topics.sync(round, source.client(), &metadata, &mut self.report).await?;
        self.share_settings.sync(round, source, &groups, &mut self.report).await?;
        let GroupReading { source: mut listing, local, .. } = groups;
        self.deleted = share_states::read_deleted(round, source, &metadata, &listing).await;
        let coordinators = metadata.topic(OFFSETS_TOPIC);
        if coordinators.is_some_and(|it| it.partitions.iter().any(|it| it.leader.is_none())) {
            listing.failure = Some("a group coordinator of the source is offline".into());
        }
        let epochs = source::leader_epochs(&metadata, view);
        let reading = SourceReading { read_at, now, listing, linkage, epochs, has_all_partitions };
        let mut observation = self.planner.observe(view, reading, &local);
        round.note(std::mem::take(&mut observation.outdated_notes), false).await?;
        let notes = self.letter_notes.select(round, (source.client(), &metadata), &mut self.report);
        let notes = notes.await.map(|it| (!it.is_empty()).then_some(it));
        let mut ends = None;
        if observation.needs_ends || matches!(notes, Ok(Some(_))) {
            let topics = Vec::from_iter(view.topics.values().filter(|it| it.follows_offsets()));
            ends =
                Some((source::read_ends(source.client(), &metadata, &topics).await, clock.now()));
        }
        self.planner.admit(view, observation, ends, notes);
        Ok(metadata)
    }

    /// A promotion ends the copying, so a permission that the source has revoked would stay.
    fn awaited_access(&self, view: &LinkView) -> Option<String> {
        let (error, LinkView { link, image, .. }) = (self.report.access_error.as_ref()?, view);
        let copies = link.settings.copies_access();
        (copies && !access::copied_from(image, &link.source_cluster_id).is_empty()).then(|| {
            format!(
                "the source's ACLs and quotas: {error}; to keep the last copy, use `milena mirror \
                 alter --acls=false --quotas=false`"
            )
        })
    }

    /// Copies ACLs and quotas when they are due, and before and after the mirrors change.
    async fn copy_access(&mut self, round: Round<'_>, source: &Admin, metadata: &Metadata) {
        let LinkView { link, topics, .. } = round.view;
        if link.has_ended(topics.values().map(|topic| &topic.entry)) {
            (self.report.access_error, self.report.access_differences) = Default::default();
            return self.copied_access.make_due();
        }
        let taken: BTreeSet<&str> = topics.values().map(|it| &*it.entry.source.name).collect();
        let mut new = select_topics(metadata, &link.settings).unwrap_or_default();
        new.retain(|it| {
            !taken.contains(&*it.name) && !self.report.skipped_topics.contains_key(&*it.name)
        });
        let mirrors = topics.values().filter(|topic| topic.entry.is_mirror()).count();
        let has_changed = self.mirror_count.replace(mirrors).is_some_and(|it| it != mirrors);
        if !has_changed
            && (new.is_empty() || link.is_switched)
            && !self.copied_access.is_due(ACCESS_INTERVAL)
        {
            return;
        }
        self.copied_access.note_done();
        self.report.access_differences.clear();
        let mut result = fence::lift_reversed(round, source).await.map_err(sentence);
        if link.settings.copies_access() {
            result =
                result.and(access::copy(round, source, &mut self.report.access_differences).await);
        }
        self.report.access_error = result.err();
    }

    async fn watch(
        &mut self,
        round: Round<'_>,
        source: &Admin,
        metadata: &Metadata,
    ) -> Result<(), String> {
        let now = WallClock.now();
        self.report.contacted_at = Some(now.0);
        if self.watched.is_due(WATCH_INTERVAL) {
            self.report.source_ends = watch::source_ends(round, source.client(), metadata).await?;
            watch::note_current(round, now.0).await?;
            if self.circle.is_some() || self.sought_circle.is_due(CIRCLE_INTERVAL) {
                self.circle = watch::find_circle(round, source.client()).await?;
                self.sought_circle.note_done();
            }
            self.watched.note_done();
        }
        Ok(())
    }
}

/// Reads the linkage of promoting and promoted topics, and then the metadata. A fence comes with
/// new leader epochs, so if one broker has the first, the leaders that it names have applied it.
async fn survey(view: &LinkView, source: &Admin) -> Result<(LinkageReading, Metadata), String> {
    let switched =
        view.topics.values().filter(|it| it.attempt().is_some() || !it.entry.is_mirror());
    let names: Vec<&str> = switched.map(|topic| topic.entry.source.name.as_str()).collect();
    let connection = source.client().any().await.map_err(sentence)?;
    let linkage = source::read_linkage(&connection, &names).await.map_err(sentence)?;
    let all =
        MetadataRequest { topics: None, allow_auto_topic_creation: false, ..Default::default() };
    let metadata = Metadata::default().learn(&connection.ask(&all).await.map_err(sentence)?);
    source::check_cluster(&metadata, &view.link)?;
    if metadata.brokers != source.client().metadata().brokers {
        // The groups of this round were read from other brokers.
        return Err("the source's brokers have changed".to_owned());
    }
    Ok((linkage, metadata))
}
