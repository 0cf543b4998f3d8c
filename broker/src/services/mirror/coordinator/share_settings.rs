//! Copies the settings of share groups, and reports what their copies lack.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_client::admin::{Admin, ConfigChange};
use milena_client::connection::Connection;
use milena_cluster::configs::group_keys::{
    ERRORS_DEADLETTERQUEUE_TOPIC_NAME, MILENA_SHARE_ORDERING,
};
use milena_cluster::configs::queues::SCHEDULE_GROUP;
use milena_cluster::metadata::image::ConfigResource;
use milena_cluster::mirror::selection::SourceSetting;
use milena_coordinators::share::letter_route::{DeadLetterRouteError, letter_route};
use milena_protocol::api::list_config_resources::ListConfigResourcesRequest;
use milena_protocol::error_code::ErrorCode;
use milena_replication::replicas::planted::MirrorBug;
use milena_reports::mirror::{CoordinatorReport, Omission};

use super::super::source::{self, sentence};
use super::super::view::LinkView;
use super::group_reading::{GroupReading, mirrors};
use super::round::{Round, Schedule};

const INTERVAL: Duration = Duration::from_secs(10);
const DENIED: &str = "of its settings, only key order is copied; allow the link's user \
                      DESCRIBE_CONFIGS on the group";
const NO_RANGES: &str = "the source reports only its start offsets, so later records that it has \
                         finished are delivered again";
const UNUSED: &str = "its settings are not copied, because the source lists no topic for it; use \
                      `milena group config`";
const NOT_OWNED: &str = "it also reads topics that are not mirrors of this link; use `milena group \
                         config`";

/// Overrides by key, with `None` for a key that has none.
type Overrides = BTreeMap<String, Option<String>>;

#[derive(Debug, Default)]
pub(super) struct ShareSettingsCopier {
    pub(super) copied: Schedule,
    /// The groups of the last pass, and whether they had key order.
    groups: Vec<(String, bool)>,
}

impl ShareSettingsCopier {
    /// Runs before a round copies any state, so that no group exists here without its key order.
    pub(super) async fn sync(
        &mut self,
        round: Round<'_>,
        source: &Admin,
        reading: &GroupReading,
        report: &mut CoordinatorReport,
    ) -> Result<(), String> {
        let copying: BTreeSet<&str> =
            round.view.copying().map(|it| &*it.entry.source.name).collect();
        let mut groups = Vec::from_iter(&reading.source.groups);
        groups.retain(|(id, group)| {
            *id != SCHEDULE_GROUP
                && group.share_topics.keys().any(|it| copying.contains(it.as_str()))
        });
        let seen = Vec::from_iter(groups.iter().map(|(id, it)| ((*id).clone(), it.has_key_order)));
        if !reading.has_local || (seen == self.groups && !self.copied.is_due(INTERVAL)) {
            return Ok(());
        }
        let ids: Vec<&str> = groups.iter().map(|(id, _)| id.as_str()).collect();
        let connection = source.client().any().await.map_err(sentence)?;
        let described = source::describe_settings_of(&connection, ConfigResource::GROUP, &ids);
        let (mut described, mirrors) = (described.await.map_err(sentence)?, mirrors(round.view));
        let unused = unused_groups(round.view, &connection, reading).await.unwrap_or_default();
        let mut omissions =
            Vec::from_iter(unused.iter().map(|id| Omission::new(None, Some(id), UNUSED)));
        for (id, group) in groups {
            let mut lacks = Vec::from_iter(group.lacks_ranges.then(|| NO_RANGES.to_owned()));
            let mut wanted = Overrides::new();
            match described.remove(id).unwrap_or(Err(ErrorCode::UNKNOWN_SERVER_ERROR)) {
                Ok(settings) => {
                    let is_milena = source::is_milena(&connection);
                    wanted = overrides(round.view, id, (settings, is_milena), &mut lacks);
                }
                Err(ErrorCode::GROUP_AUTHORIZATION_FAILED) => lacks.push(DENIED.to_owned()),
                Err(code) => lacks.push(format!("the source does not return its settings: {code}")),
            }
            if group.has_key_order {
                wanted.insert(MILENA_SHARE_ORDERING.name().to_owned(), Some("key".to_owned()));
            }
            // Otherwise two links could undo each other's changes, or those of a local application.
            let is_owned = reading.local.get(id).is_none_or(|local| {
                local.share_topics.keys().all(|it| mirrors.contains_key(it.as_str()))
            });
            apply(round, id, wanted, is_owned, &mut lacks).await?;
            let image = round.mirrors.metadata.image_owned();
            if let Err(why @ DeadLetterRouteError::WrongPrefix { .. }) =
                letter_route(&round.mirrors.resolver(&image), id)
            {
                lacks.push(format!("it cannot write dead letters here: {why}"));
            }
            omissions.extend(lacks.iter().map(|it| Omission::new(None, Some(id), &sentence(it))));
        }
        (self.groups, report.group_omissions) = (seen, omissions);
        self.copied.note_done();
        Ok(())
    }
}

/// The selected groups that have nothing but settings at the source, and none here. No link owns
/// them. The source lists them only with DESCRIBE_CONFIGS on its cluster.
async fn unused_groups(
    view: &LinkView,
    source: &Connection,
    reading: &GroupReading,
) -> Option<Vec<String>> {
    source.version_of::<ListConfigResourcesRequest>().ok().filter(|version| *version >= 1)?;
    let request = ListConfigResourcesRequest { resource_types: vec![ConfigResource::GROUP] };
    let listed = source.ask(&request).await.ok()?.config_resources;
    let mut ids = Vec::from_iter(listed.iter().map(|it| it.resource_name.to_string()));
    view.link.settings.group_selector().ok()?.retain(&mut ids, |id| id).ok()?;
    ids.retain(|id| {
        let resource = ConfigResource { kind: ConfigResource::GROUP, name: id.as_str().into() };
        reading.source.groups.get(id).is_none_or(|it| it.is_share && it.share_topics.is_empty())
            && view.image.config(&resource).is_none()
    });
    reading.source.failure.is_none().then_some(ids)
}

/// The overrides that a group should have here. One stays if the source has no such setting.
fn overrides(
    view: &LinkView,
    id: &str,
    (settings, is_milena): (Vec<SourceSetting>, bool),
    lacks: &mut Vec<String>,
) -> Overrides {
    // Milena lists some settings only while they are set.
    let resource = ConfigResource { kind: ConfigResource::GROUP, name: id.into() };
    let own = view.image.config(&resource).filter(|_| is_milena);
    let own = own.iter().flat_map(|it| it.keys());
    let mut wanted: Overrides = own.map(|key| (key.to_string(), None)).collect();
    wanted.extend(settings.into_iter().map(|it| (it.key, it.is_override.then_some(it.value))));
    let key = ERRORS_DEADLETTERQUEUE_TOPIC_NAME.name();
    if let Some(name) = wanted.get(key).cloned().flatten().filter(|name| !name.is_empty()) {
        // The source may create the topic only for its first dead letter.
        let unused = Some(name.as_str()).filter(|name| view.image.topic(name).is_none());
        let own = view.image.config_entry(ConfigResource::GROUP, id, key);
        let local = view.local_name(&name).or(unused).or(own).map(str::to_owned);
        let why = || format!("it is copied without {key}, which names a topic of this cluster");
        lacks.extend(local.is_none().then(why));
        wanted.insert(key.to_owned(), local);
    }
    wanted
}

/// Changes one setting at a time, so that a rejected one holds up no other.
async fn apply(
    round: Round<'_>,
    id: &str,
    wanted: Overrides,
    is_owned: bool,
    lacks: &mut Vec<String>,
) -> Result<(), String> {
    let LinkView { image, link, .. } = round.view;
    for (key, value) in wanted {
        if image.config_entry(ConfigResource::GROUP, id, &key) == value.as_deref()
            || link.settings.local_settings.contains(&key)
            || MirrorBug::GroupSettingsNotCopied.is_planted()
        {
            continue;
        }
        let change = match value {
            Some(value) => ConfigChange::Set(key.clone(), value),
            None => ConfigChange::Delete(key.clone()),
        };
        let why = match is_owned {
            false => NOT_OWNED.to_owned(),
            true => match round.local.alter_group_configs(id, &[change]).await {
                Ok(()) => continue,
                Err(error) if error.is_retriable() => return Err(sentence(error)),
                Err(error) => error.to_string(),
            },
        };
        lacks.push(format!("its {key} is not copied: {why}"));
    }
    Ok(())
}
