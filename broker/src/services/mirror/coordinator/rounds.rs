//! The coordinator's loop, and the order of a round: fence, group offsets, metadata, end offsets,
//! and then what the mirrors have reached. The barrier and the promotion depend on that order.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_client::admin::Admin;
use milena_client::client::Topics;
use milena_client::metadata::Metadata;
use milena_cluster::mirror::ledger::LedgerRevision;
use milena_cluster::mirror::settings::LinkSettings;
use milena_cluster::time::MonotonicTime;
use milena_protocol::api::metadata::MetadataRequest;
use milena_reports::format::counts::counted;
use milena_reports::mirror::CoordinatorReport;
use milena_runtime::system::clock::WallClock;
use tokio::time::{Instant, timeout};

use super::super::candidate::select_topics;
use super::super::source::{self, EndReading, LinkageReading, STARTUP_GRACE, sentence};
use super::super::state::{LinkState, Mirrors};
use super::super::view::{LinkView, LinkedTopic};
use super::cuts::{self, CutKeeper};
use super::group_reading::{GroupReading, KnownRanges};
use super::letter_notes::NoteCopier;
use super::offsets::OffsetCopier;
use super::promotion::{Promoter, SwitchEvidence};
use super::round::{Round, Schedule};
use super::share_settings::ShareSettingsCopier;
use super::topics::TopicKeeper;
use super::{access, fence, watch};

/// The pause after a round: during a promotion, while offsets or cuts wait, and otherwise.
const PROMOTING_PAUSE: Duration = Duration::from_millis(10);
const WAITING_PAUSE: Duration = Duration::from_millis(100);
const IDLE_PAUSE: Duration = Duration::from_millis(500);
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
    offsets: OffsetCopier,
    known_ranges: KnownRanges,
    share_settings: ShareSettingsCopier,
    letter_notes: NoteCopier,
    cuts: CutKeeper,
    promoter: Promoter,
    read_source: Schedule,
    watched: Schedule,
    sought_circle: Schedule,
    copied_access: Schedule,
    mirror_count: Option<usize>,
}

/// What a round has read from the source for its promotions.
struct SourceReading {
    linkage: LinkageReading,
    ends: EndReading,
    ends_read_at: MonotonicTime,
}

/// Runs until it is dropped, or the link is deleted.
pub async fn run(mirrors: Arc<Mirrors>, state: Arc<LinkState>, name: String) {
    let mut coordinator = Coordinator::default();
    let mut retries = Backoff::new(IDLE_PAUSE, MAX_RETRY_PAUSE);
    for number in 0..u64::MAX {
        let (image, began_at) = (mirrors.metadata.image_owned(), Instant::now());
        let revision = LedgerRevision::of(&image);
        let mut pause = IDLE_PAUSE;
        if let Some(view) = LinkView::of(&image, &name) {
            let error = Box::pin(coordinator.round(number, &mirrors, &view)).await.err();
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
            pause = coordinator.pause(&view).max(began_at.elapsed().min(IDLE_PAUSE) / 2);
            // A source that is down suffers no load, and writers wait for a promotion.
            let is_rejected = coordinator.report.error.is_some() && !coordinator.was_unreachable;
            match is_rejected && !is_promoting(&view) {
                true => pause = retries.next_delay(),
                false => retries.reset(),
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
    fn pause(&self, view: &LinkView) -> Duration {
        let is_held = self.report.error.is_some() || !self.report.awaited_groups.is_empty();
        if is_held || self.promoter.has_new(view) {
            IDLE_PAUSE
        } else if is_promoting(view) {
            PROMOTING_PAUSE
        } else if self.offsets.is_waiting() || cuts::has_work(view) {
            WAITING_PAUSE
        } else {
            IDLE_PAUSE
        }
    }

    async fn round(
        &mut self,
        number: u64,
        mirrors: &Mirrors,
        view: &LinkView,
    ) -> Result<(), String> {
        self.promoter.note_unfenced(view);
        if !cuts::has_work(view) {
            self.report.awaited_groups.clear();
        }
        let local = self.local(mirrors, view).await?;
        let round = Round { number, mirrors, view, local: &local };
        let mut reading = Ok(None);
        if is_promoting(view) || self.report.error.is_some() || self.read_source.is_due(IDLE_PAUSE)
        {
            self.read_source.note_done();
            reading = self.read(round).await;
        }
        let source = self.source.as_ref().map(|(admin, _)| admin.clone());
        self.source.take_if(|_| reading.is_err());
        // What follows continues without the source.
        if self.offsets.is_waiting() || cuts::has_work(view) || is_promoting(view) {
            let progress = round.progress().await;
            self.offsets.release(round, &progress, &mut self.report).await;
            let offsets_round = self.offsets.complete_round;
            self.report.awaited_groups =
                self.cuts.step(round, source.as_ref(), &progress, &self.offsets).await?;
            if let Ok(Some(SourceReading { linkage, ends, ends_read_at })) = &reading {
                let offsets_wait = self.report.offsets_wait.as_deref();
                let evidence = SwitchEvidence {
                    linkage,
                    ends,
                    ends_read_at: *ends_read_at,
                    progress: &progress,
                    offsets_round,
                    offsets_wait,
                };
                self.report.promotion_wait = self.promoter.advance(round, evidence).await?;
            }
        }
        match &reading {
            _ if !is_promoting(view) => self.report.promotion_wait = None,
            Err(why) => self.report.promotion_wait = Some(format!("the source: {why}")),
            Ok(_) => {}
        }
        reading.map(drop)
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

    /// Does everything that involves the source. Returns the evidence for promotions, if it is
    /// complete.
    async fn read(&mut self, round: Round<'_>) -> Result<Option<SourceReading>, String> {
        let (view, source) = (round.view, self.source(round).await?);
        let lifted = match self.promoter.lift_fences(round, &source).await {
            // The fence of other topics does not hold a promotion up. It is reported afterwards.
            Err(_) if is_promoting(view) => Ok(false),
            lifted => lifted,
        };
        if lifted == Ok(true) {
            // The source's brokers may return the ACL of the fence for a moment.
            self.copied_access.note_done();
        }
        if view.link.is_paused {
            let metadata = source::refresh(source.client(), &view.link, Topics::All).await?;
            self.watch(round, &source, &metadata).await?;
            return lifted.map(|_| None);
        }
        if self.promoter.has_new(view) {
            // Before the fence, so that writers do not wait for it.
            self.make_all_due();
            let metadata = source::refresh(source.client(), &view.link, Topics::All).await?;
            self.copy_access(round, &source, &metadata).await;
            self.topics.sync(round, source.client(), &metadata, &mut self.report).await?;
        }
        let awaited = self.awaited_groups(view).or_else(|| self.offsets.awaited_members(view));
        let awaited = awaited.or_else(|| self.awaited_access(view));
        let fenced = match awaited.filter(|_| self.promoter.has_new(view)) {
            Some(why) => Err(why),
            None => self.promoter.begin(round, &source).await,
        };
        let groups =
            GroupReading::read(round, &source, is_promoting(view), &mut self.known_ranges).await;
        let (linkage, metadata) = survey(view, &source).await?;
        if let Some(topic) = self.unlisted(view, &metadata) {
            self.report.offsets_wait = Some(format!("the source to list {}", topic.image.name()));
            self.watch(round, &source, &metadata).await?;
            return lifted.map(|_| None);
        }
        self.copy_access(round, &source, &metadata).await;
        let has_all_partitions =
            self.topics.sync(round, source.client(), &metadata, &mut self.report).await?;
        self.share_settings.sync(round, &source, &groups, &mut self.report).await?;
        let mut offsets =
            self.offsets.select(round, groups, (&metadata, &linkage), &mut self.report).await;
        let notes = self.letter_notes.select(round, (source.client(), &metadata), &mut self.report);
        offsets.add_letter_notes(notes.await);
        let mut ends = EndReading::default();
        if has_all_partitions && (!offsets.is_empty() || is_promoting(view)) {
            let topics: Vec<&LinkedTopic> =
                view.topics.values().filter(|it| it.follows_offsets()).collect();
            ends = source::read_ends(source.client(), &metadata, &topics).await;
        }
        let ends_read_at = round.mirrors.replicas.shared().clock().now();
        match (has_all_partitions, offsets.is_empty()) {
            (true, true) => self.offsets.note_unchanged(offsets, &mut self.report),
            (true, false) => self.offsets.enqueue(view, offsets, &ends, &mut self.report),
            (false, _) => {}
        }
        self.watch(round, &source, &metadata).await?;
        if let Err(why) = fenced {
            self.report.promotion_wait = Some(why);
            return Ok(None);
        }
        lifted.map(|_| has_all_partitions.then_some(SourceReading { linkage, ends, ends_read_at }))
    }

    /// A promotion could not complete before these groups are set back.
    fn awaited_groups(&self, view: &LinkView) -> Option<String> {
        let (count, link) = (self.report.awaited_groups.len(), &view.name);
        (count > 0).then(|| {
            let groups = counted(count, "group");
            format!(
                "the members of {groups} to stop here; `milena mirror status {link}` has the names"
            )
        })
    }

    /// A promotion ends the copying, so a permission that the source has revoked would stay.
    fn awaited_access(&self, view: &LinkView) -> Option<String> {
        let (error, LinkView { link, image, .. }) = (self.report.access_error.as_ref()?, view);
        let copies = link.settings.copies_acls || link.settings.copies_quotas;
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
        if link.settings.copies_acls || link.settings.copies_quotas {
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

fn is_promoting(view: &LinkView) -> bool {
    view.topics.values().any(|topic| topic.attempt().is_some())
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
