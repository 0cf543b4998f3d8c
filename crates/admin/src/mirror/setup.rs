//! Creates, alters and reverses links, after a check of the source. Each can be repeated.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_client::admin::Admin;
use milena_cluster::metadata::image::{MILENA_VERSION, OWN_FORMATS_LEVEL};
use milena_cluster::mirror::commands::MirrorCommand;
use milena_cluster::mirror::settings::{LinkSettings, validate_link_name};
use milena_reports::format::controls::escape_controls;
use milena_reports::mirror::{CheckScope, SourceCheck};
use serde::Serialize;
use utoipa::ToSchema;

use super::check::check_source;
use super::control::send;
use super::merge::LinkReports;
use super::options::LinkOptions;
use super::read::{self, Pace, Progress, Urgency};
use super::reversal::Reversal;
use crate::error::OperationError;

/// How long the coordinator may take for the next mirror, before a command stops waiting.
const LISTING_TIMEOUT: Duration = Duration::from_secs(20);
/// The most topics that an error names.
const MAX_NAMED_TOPICS: usize = 10;

/// What a link copies, and what it cannot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
pub struct LinkSetup {
    pub link: String,
    /// False if there was nothing to do. After a dry run, whether there is something to do.
    pub is_changed: bool,
    pub source_cluster_id: String,
    /// Whether the source runs Milena; `None` if it was not checked.
    pub is_milena: Option<bool>,
    /// The number of partitions of each mirror.
    pub topics: BTreeMap<String, usize>,
    /// The selected topics that are not copied, by their name at the source, with the reason.
    pub skipped_topics: BTreeMap<String, String>,
    /// What else the link cannot copy or guarantee, one sentence each.
    pub warnings: Vec<String>,
    /// The source's SCRAM users that have no password here. Passwords cannot be copied.
    pub users_without_password: Vec<String>,
    /// Whether all of `topics` exist.
    pub has_listed_topics: bool,
    /// The settings, ACLs and quotas that the link changes here, and what a reversal truncates,
    /// deletes, takes over and aborts, one line each.
    pub plan: Vec<String>,
    /// Only in the response to a dry run of the REST API. Send it as `preview` with the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preview: Option<String>,
}

/// Creates a link, and waits until it has created its mirrors.
///
/// # Errors
/// When a broker cannot use the source, none of the selected topics can be copied, or the link
/// exists with other settings.
pub async fn create(
    admin: &Admin,
    link: &str,
    options: &LinkOptions,
    is_dry_run: bool,
    progress: &mut Progress<'_>,
) -> Result<LinkSetup, OperationError> {
    let settings = validated(link, options, LinkSettings::default())?;
    let reports = read::reports(admin, link, Urgency::Patient).await?;
    if let Some(known) = reports.link(link) {
        if known.ledger.value.link.settings != settings {
            return Err(OperationError::Invalid(format!(
                "link {link} exists with other settings; run `milena mirror alter {link}`, or \
                 choose another name"
            )));
        }
        return Ok(LinkSetup::of_existing(&known));
    }
    progress("checking the source");
    let check = check_source(admin, &reports, link, &settings, CheckScope::Link).await?;
    let (source_cluster_id, access_rank) = (check.cluster_id.clone(), check.access_rank);
    let setup = LinkSetup::of_check(link, check);
    setup.require_copyable()?;
    let command =
        MirrorCommand::Create { link: link.to_owned(), settings, source_cluster_id, access_rank };
    apply(admin, setup, command, is_dry_run, progress).await
}

/// Changes the given settings of a link. Those that do not affect what is read at the source, such
/// as the rate or an exclusion, can be changed while the source is down.
///
/// # Errors
/// As [`create`], and when the link does not exist or the address leads to another cluster.
pub async fn alter(
    admin: &Admin,
    link: &str,
    options: &LinkOptions,
    is_dry_run: bool,
    progress: &mut Progress<'_>,
) -> Result<LinkSetup, OperationError> {
    let reports = read::reports(admin, link, Urgency::Patient).await?;
    let known = read::require_link(admin, &reports, link, &[]).await?;
    let current = &known.ledger.value.link;
    let settings = validated(link, options, current.settings.clone())?;
    let mut setup = LinkSetup::of_existing(&known);
    if settings == current.settings {
        return Ok(setup);
    }
    let mut access_rank = None;
    if needs_check(&current.settings, &settings) {
        progress("checking the source");
        let check = check_source(admin, &reports, link, &settings, CheckScope::Link).await?;
        require_source(link, &current.source_cluster_id, &check)?;
        access_rank = check.access_rank;
        let mirrors = std::mem::replace(&mut setup, LinkSetup::of_check(link, check)).topics;
        setup.topics.extend(mirrors);
        setup.require_copyable()?;
    } else if is_dry_run {
        match check_source(admin, &reports, link, &settings, CheckScope::Link).await {
            Ok(check) => setup.plan = check.changes,
            Err(why) => {
                setup.warnings.push(format!("What the link would change is unknown: {why}."))
            }
        }
    }
    if current.settings.keeps_history && !settings.keeps_history {
        let warning = "Without the history, the mirrors delete the records that the source has \
                       deleted.";
        setup.warnings.push(warning.to_owned());
    }
    setup.is_changed = true;
    let command =
        MirrorCommand::Alter { link: link.to_owned(), settings: settings.clone(), access_rank };
    let setup = apply(admin, setup, command, is_dry_run, progress).await?;
    if !is_dry_run {
        read::await_link(admin, link, |it| it.link.settings == settings).await;
    }
    Ok(setup)
}

/// Makes topics of this cluster follow their former mirrors, which have been promoted in the
/// cluster at `options.bootstrap`. Absent options are inherited from the link of those mirrors.
///
/// # Errors
/// As [`create`], and when no topic there was promoted from one here. If transactions do not end
/// in time, the topics stay read-only.
pub async fn reverse(
    admin: &Admin,
    link: &str,
    options: &LinkOptions,
    is_dry_run: bool,
    progress: &mut Progress<'_>,
) -> Result<LinkSetup, OperationError> {
    let reports = read::reports(admin, link, Urgency::Patient).await?;
    let known = reports.link(link);
    let current = known.as_ref().map(|it| it.ledger.value);
    let base = current.map(|it| it.link.settings.clone()).unwrap_or_default();
    let all = LinkSettings { topics: vec![".*".to_owned()], excluded_topics: Vec::new(), ..base };
    let settings = validated(link, options, all)?;
    let mut reversal = Reversal { admin, reports: &reports, link, settings };
    progress("checking the source");
    let survey = reversal.check().await?;
    if let Some(current) = current {
        require_source(link, &current.link.source_cluster_id, &survey)?;
    }
    let entries = || current.into_iter().flat_map(|it| it.topics.values());
    let mut check = survey.clone();
    let has_candidates = !reversal.topics(&survey).is_empty();
    if has_candidates {
        check = reversal.inherit(survey, options).await?;
    }
    if !is_dry_run {
        reversal.end_transactions(&mut check, progress).await?;
    }
    let (topics, settings) = (reversal.topics(&check), reversal.settings);
    let access_rank = check.access_rank;
    let setup = LinkSetup::of_check(link, check);
    if topics.is_empty() {
        return match &known {
            Some(known) if entries().any(|it| it.entry.is_mirror()) => {
                let mut existing = LinkSetup::of_existing(known);
                existing
                    .skipped_topics
                    .extend(setup.skipped_topics.into_iter().filter(|_| has_candidates));
                Ok(existing)
            }
            _ => Err(setup.nothing_to_reverse(entries().next().is_some())),
        };
    }
    let source_cluster_id = setup.source_cluster_id.clone();
    let ids: Vec<String> = topics.iter().map(|topic| topic.topic_id.clone()).collect();
    let command = MirrorCommand::Reverse {
        link: link.to_owned(),
        settings,
        source_cluster_id,
        access_rank,
        topics,
    };
    let setup = apply(admin, setup, command, is_dry_run, progress).await?;
    if !is_dry_run {
        read::await_link(admin, link, |link| {
            link.topics.values().all(|it| it.entry.is_mirror() || !ids.contains(&it.topic_id))
        })
        .await;
    }
    Ok(setup)
}

fn validated(
    link: &str,
    options: &LinkOptions,
    base: LinkSettings,
) -> Result<LinkSettings, OperationError> {
    let settings = options.applied_to(base);
    validate_link_name(link).and_then(|()| settings.validate()).map_err(OperationError::Invalid)?;
    Ok(settings)
}

fn needs_check(old: &LinkSettings, new: &LinkSettings) -> bool {
    old.bootstrap != new.bootstrap
        || old.config_file != new.config_file
        || old.topics != new.topics
        || old.prefix != new.prefix
        || old.excluded_topics.iter().any(|pattern| !new.excluded_topics.contains(pattern))
        || new.gains_access(old)
}

fn require_source(link: &str, cluster_id: &str, check: &SourceCheck) -> Result<(), OperationError> {
    if check.cluster_id == cluster_id {
        return Ok(());
    }
    Err(OperationError::Invalid(format!(
        "link {link} copies from cluster {cluster_id:?}, but that address leads to cluster {:?}; \
         correct the address, or choose another name for a new link",
        check.cluster_id
    )))
}

async fn apply(
    admin: &Admin,
    mut setup: LinkSetup,
    command: MirrorCommand,
    is_dry_run: bool,
    progress: &mut Progress<'_>,
) -> Result<LinkSetup, OperationError> {
    if is_dry_run {
        setup.warnings.extend(feature_warning(admin).await);
        return Ok(setup);
    }
    send(admin, command).await?;
    let (mut pace, mut most_listed) = (Pace::start(), 0);
    while !setup.has_listed_topics && pace.elapsed() < LISTING_TIMEOUT {
        pace.wait().await;
        let reports = read::reports(admin, &setup.link, Urgency::Prompt).await.unwrap_or_default();
        let Some(link) = reports.link(&setup.link) else { continue };
        let listed = setup.note_listing(&link);
        if link.ledger.value.link.is_paused || link.ledger.value.link.is_switched {
            break;
        }
        if listed > most_listed {
            (pace, most_listed) = (Pace::start(), listed);
        }
        progress(&format!("creating the mirrors: {listed} of {}", setup.topics.len()));
    }
    Ok(setup)
}

async fn feature_warning(admin: &Admin) -> Option<String> {
    let connection = admin.client().any().await.ok()?;
    let feature = connection.features().iter().find(|it| it.name == MILENA_VERSION)?;
    (feature.finalized < Some(OWN_FORMATS_LEVEL)).then(|| {
        format!("First run `milena cluster features upgrade {MILENA_VERSION}={OWN_FORMATS_LEVEL}`.")
    })
}

impl LinkSetup {
    fn of_existing(link: &LinkReports<'_>) -> Self {
        let status = link.status(&[]);
        let topics = status.topics.into_iter().map(|it| (it.name, it.partition_count));
        Self {
            link: status.name,
            source_cluster_id: status.source_cluster_id,
            topics: topics.collect(),
            skipped_topics: status.skipped_topics,
            has_listed_topics: true,
            ..Self::default()
        }
    }

    fn of_check(link: &str, check: SourceCheck) -> Self {
        let mut setup = Self {
            link: link.to_owned(),
            is_changed: true,
            source_cluster_id: check.cluster_id,
            is_milena: Some(check.is_milena),
            warnings: check.warnings,
            plan: [check.reversal.unwrap_or_default().plan, check.changes].concat(),
            users_without_password: check.users_without_password,
            ..Self::default()
        };
        if check.topics.is_empty() {
            let warning = "No topic of the source matches yet. If that is unexpected, check the \
                           patterns, the permissions there, and which cluster is the source.";
            setup.warnings.push(warning.to_owned());
        }
        for (name, topic) in check.topics {
            if let Some(problem) = topic.problem {
                setup.skipped_topics.insert(name, problem);
                continue;
            }
            if !topic.unsupported_settings.is_empty() {
                let settings = topic.unsupported_settings.join(", ");
                setup.warnings.push(format!("Topic {name} is copied without {settings}."));
            }
            setup.topics.insert(topic.mirror, topic.partition_count);
        }
        setup
    }

    /// Takes in what the coordinator has created and skipped. Returns how many mirrors exist.
    fn note_listing(&mut self, link: &LinkReports<'_>) -> usize {
        let ledger = link.ledger.value;
        let coordinator = link.coordinator.as_ref().map(|it| it.value);
        let listed = self.topics.keys().filter(|name| ledger.topics.contains_key(*name)).count();
        let Some(coordinator) = coordinator.filter(|it| it.has_listed_topics) else {
            return listed;
        };
        let skipped = |name: &str| {
            let source_name = name.strip_prefix(&ledger.link.settings.prefix).unwrap_or(name);
            coordinator.skipped_topics.get_key_value(source_name)
        };
        let missing = || self.topics.keys().filter(|name| !ledger.topics.contains_key(*name));
        if missing().filter(|name| skipped(name).is_none()).count() <= ledger.hidden_topics {
            let reasons = missing().filter_map(|name| skipped(name));
            self.skipped_topics.extend(reasons.map(|(name, why)| (name.clone(), why.clone())));
            self.topics
                .retain(|name, _| ledger.topics.contains_key(name) || skipped(name).is_none());
            self.has_listed_topics = true;
        }
        listed
    }

    fn require_copyable(&self) -> Result<(), OperationError> {
        if !self.topics.is_empty() || self.skipped_topics.is_empty() {
            return Ok(());
        }
        Err(OperationError::Invalid(format!(
            "none of the selected topics can be copied:{}\nIf the clusters are mixed up, run the \
             command against the destination, and give the source with --from",
            self.list_skipped()
        )))
    }

    fn nothing_to_reverse(&self, is_promoted_here: bool) -> OperationError {
        let hint = match is_promoted_here {
            true => format!("This cluster has taken over the topics of link {}", self.link),
            false => "The clusters may be mixed up, or the link is not promoted yet".to_owned(),
        };
        OperationError::Invalid(format!(
            "no topic of cluster {:?} can be reversed into this cluster.{}\n{hint}: run \
             `milena mirror reverse` against the former source, and give the promoted cluster \
             with --from",
            self.source_cluster_id,
            self.list_skipped()
        ))
    }

    /// One line for each of the first skipped topics.
    fn list_skipped(&self) -> String {
        let named = self.skipped_topics.iter().take(MAX_NAMED_TOPICS);
        let mut lines: Vec<String> = named.map(|(name, why)| format!("{name}: {why}")).collect();
        if self.skipped_topics.len() > lines.len() {
            lines.push(format!("and {} more", self.skipped_topics.len() - lines.len()));
        }
        lines.iter().flat_map(|line| ["\n  ".into(), escape_controls(line, "")]).collect()
    }
}
