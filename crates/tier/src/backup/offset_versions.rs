//! Writes, lists and thins out the versions of the offsets of groups.
//!
//! | key | content |
//! |---|---|
//! | `<offsets folder>/versions/<coordinator>.<epoch>.<sequence>.<time>` | one version |
//! | `<offsets folder>/<coordinator>` | the newest offsets, until the upgrade is finished |
//! | `cluster/horizons/<owner>` | the [`Horizon`] that was last found |

use milena_cluster::backup::{
    Horizon, LogStarts, OffsetReading, OffsetSaver, OffsetVersion, ReadingTime, RemovalBarrier,
    VersionRetention,
};
use milena_cluster::tier::{BucketOwner, SavedOffset};
use milena_protocol::ids::{LeaderEpoch, PartitionIndex, Timestamp};

use super::checkpoints::load_checkpoints;
use super::metadata::{load_cluster, unless_missing};
use crate::error::{StoreErrorKind, TierError};
use crate::format::backup::{self, StoredHorizon};
use crate::layout::{GroupKind, offsets_folder};
use crate::store::{Condition, Listing, Store};

const HORIZONS: &str = "cluster/horizons";
/// A folder of their own, because the previous release restores every object in the offsets folder.
const VERSIONS: &str = "versions";

/// Versions with their sizes, in order.
pub(super) type Versions = Vec<(OffsetVersion, u64)>;

pub(super) fn version_key(folder: &str, version: OffsetVersion) -> String {
    let OffsetVersion { coordinator, epoch, sequence, read_at } = version;
    match version.is_unversioned() {
        true => format!("{folder}/{coordinator}"),
        false => format!(
            "{folder}/{VERSIONS}/{coordinator}.{:010}.{sequence:010}.{}",
            epoch.0, read_at.0
        ),
    }
}

/// Parses the last part of a [`version_key`].
fn parse_version(name: &str) -> Option<OffsetVersion> {
    match name.split('.').collect::<Vec<_>>()[..] {
        [coordinator] => {
            Some(OffsetVersion::unversioned(PartitionIndex(coordinator.parse().ok()?)))
        }
        [coordinator, epoch, sequence, read_at] => Some(OffsetVersion {
            coordinator: PartitionIndex(coordinator.parse().ok()?),
            epoch: LeaderEpoch(epoch.parse().ok()?),
            sequence: sequence.parse().ok()?,
            read_at: Timestamp(read_at.parse().ok()?),
        }),
        _ => None,
    }
}

/// The keys and sizes of all objects below an offsets folder.
async fn list_keys(store: &dyn Store, folder: &str) -> Result<Vec<(String, u64)>, TierError> {
    let Listing { mut objects, folders } = store.list(folder).await?;
    if folders.iter().any(|name| name == VERSIONS) {
        let versions = store.list(&format!("{folder}/{VERSIONS}")).await?.objects;
        objects
            .extend(versions.into_iter().map(|(name, size)| (format!("{VERSIONS}/{name}"), size)));
    }
    Ok(objects.into_iter().map(|(name, bytes)| (format!("{folder}/{name}"), bytes)).collect())
}

pub(super) async fn list_versions(store: &dyn Store, folder: &str) -> Result<Versions, TierError> {
    let parse = |(key, bytes): &(String, u64)| {
        let version = parse_version(key.rsplit('/').next()?)?;
        (version_key(folder, version) == *key).then_some((version, *bytes))
    };
    let mut versions: Versions = list_keys(store, folder).await?.iter().filter_map(parse).collect();
    versions.sort();
    Ok(versions)
}

pub(super) fn by_coordinator(versions: &Versions) -> impl Iterator<Item = &[(OffsetVersion, u64)]> {
    versions.chunk_by(|left, right| left.0.coordinator == right.0.coordinator)
}

/// Separates the unversioned object of a coordinator from its versions.
pub(super) fn split_unversioned(
    own: &[(OffsetVersion, u64)],
) -> (Option<OffsetVersion>, &[(OffsetVersion, u64)]) {
    match own {
        [(first, _), rest @ ..] if first.is_unversioned() => (Some(*first), rest),
        _ => (None, own),
    }
}

pub(super) async fn load_version(
    store: &dyn Store,
    folder: &str,
    version: OffsetVersion,
) -> Result<Vec<SavedOffset>, TierError> {
    let key = version_key(folder, version);
    Ok(backup::decode_offsets(&key, &store.get(&key).await?.0)?.1)
}

/// The folders of the clusters from which `owner` was restored, the latest first.
pub(super) async fn earlier_folders(
    store: &dyn Store,
    owner: BucketOwner,
    kind: GroupKind,
) -> Result<Vec<String>, TierError> {
    let mut earlier = Vec::new();
    if owner.incarnation > 0 {
        for name in store.list(kind.folder()).await?.folders {
            let incarnation = name.split_once('-').and_then(|(it, _)| it.parse::<u32>().ok());
            let incarnation = incarnation.filter(|it| *it < owner.incarnation);
            earlier.extend(incarnation.map(|it| (it, format!("{}/{name}", kind.folder()))));
        }
    }
    earlier.sort();
    Ok(earlier.into_iter().rev().map(|(_, folder)| folder).collect())
}

/// Writes a version for each of the readings that needs one. The caller has checked that the bucket
/// is its cluster's.
///
/// # Errors
/// If a request fails. The next call then lists the versions again.
pub async fn save_versions(
    store: &dyn Store,
    (owner, kind): (BucketOwner, GroupKind),
    saver: &mut OffsetSaver,
    readings: &[OffsetReading],
    time: ReadingTime,
) -> Result<(), TierError> {
    let (folder, mut listed) = (offsets_folder(owner, kind), None);
    for reading in readings {
        let mut newest = saver.take_newest(reading);
        if newest.is_none() {
            let versions = match &mut listed {
                Some(versions) => versions,
                unlisted => unlisted.insert(list_versions(store, &folder).await?),
            };
            let own = versions.iter().rfind(|(it, _)| it.coordinator == reading.coordinator);
            if let Some(&(version, _)) = own {
                // Offsets without a time get one, even if they never change.
                let is_equal = !version.is_unversioned()
                    && match load_version(store, &folder, version).await {
                        Err(error) if error.is_damage() => false,
                        loaded => loaded? == reading.offsets,
                    };
                newest = Some((version, is_equal));
            }
        }
        let planned = OffsetVersion::plan(reading, time, newest);
        if let Some(version) = planned {
            let parts = vec![backup::encode_offsets(reading.epoch, &reading.offsets)];
            store.put(&version_key(&folder, version), parts, Condition::Always).await?;
        }
        saver.note_saved(reading, planned.or(newest.map(|(version, _)| version)));
    }
    Ok(())
}

fn horizon_key(owner: BucketOwner) -> String {
    format!("{HORIZONS}/{}-{}", owner.incarnation, owner.id)
}

/// Also returns the condition that holds while it is unchanged. A damaged one counts as missing: a
/// restore then takes earlier offsets.
pub(super) async fn load_horizon(
    store: &dyn Store,
    owner: BucketOwner,
) -> Result<(Option<StoredHorizon>, Condition), TierError> {
    read_horizon(store, &horizon_key(owner)).await
}

/// The horizon at which the cluster of one of the [`earlier_folders`] was restored.
pub(super) async fn final_horizon(
    store: &dyn Store,
    folder: &str,
) -> Result<Option<Timestamp>, TierError> {
    let owner = folder.rsplit('/').next().unwrap_or(folder);
    Ok(read_horizon(store, &format!("{HORIZONS}/{owner}")).await?.0.and_then(|it| it.at))
}

async fn read_horizon(
    store: &dyn Store,
    key: &str,
) -> Result<(Option<StoredHorizon>, Condition), TierError> {
    Ok(match unless_missing(store.get(key).await)? {
        Some((bytes, version)) => {
            (backup::decode_horizon(key, &bytes).ok(), Condition::Unchanged(version))
        }
        None => (None, Condition::Absent),
    })
}

/// The horizon that the bucket has, and the one that its checkpoints allow.
struct HorizonUpdate {
    stored: Option<StoredHorizon>,
    condition: Condition,
    new: StoredHorizon,
    is_upgrade_finished: bool,
}

impl HorizonUpdate {
    /// Returns `None` if the bucket is another cluster's.
    async fn read(
        store: &dyn Store,
        owner: BucketOwner,
        horizon: &mut Horizon,
        now: Timestamp,
    ) -> Result<Option<Self>, TierError> {
        let checkpoints = load_checkpoints(store, owner).await?;
        let Some(cluster) = load_cluster(store).await?.filter(|it| it.owner == owner) else {
            return Ok(None);
        };
        let (stored, condition) = load_horizon(store, owner).await?;
        let at =
            horizon.advance(stored.and_then(|it| it.at), &checkpoints, &cluster.metadata.topics);
        let now = checkpoints.latest().map_or(now, |latest| latest.max(now));
        let new = StoredHorizon { since: stored.map_or(now, |it| it.since), at };
        let is_upgrade_finished = cluster.metadata.is_upgrade_finished();
        Ok(Some(Self { stored, condition, new, is_upgrade_finished }))
    }

    /// Returns false if another node has stored a horizon meanwhile, which may be later.
    async fn write(&self, store: &dyn Store, owner: BucketOwner) -> Result<bool, TierError> {
        let (key, parts) = (horizon_key(owner), vec![backup::encode_horizon(self.new)]);
        match store.put(&key, parts, self.condition.clone()).await {
            Err(error) if error.kind == StoreErrorKind::Conflict => Ok(false),
            written => Ok(written.map(|_| true)?),
        }
    }
}

/// Stores the horizon for a flush, and returns it if the bucket has it. A restore then takes the
/// versions before it, whatever later checkpoints say.
///
/// # Errors
/// If a request fails.
pub async fn store_horizon(
    store: &dyn Store,
    owner: BucketOwner,
    now: Timestamp,
) -> Result<Option<Timestamp>, TierError> {
    let Some(update) = HorizonUpdate::read(store, owner, &mut Horizon::default(), now).await?
    else {
        return Ok(None);
    };
    let is_stored = update.stored == Some(update.new) || update.write(store, owner).await?;
    Ok(update.new.at.filter(|_| is_stored))
}

/// Returns the log starts of a waiting barrier, if a restore takes later offsets by now.
///
/// # Errors
/// If a request fails.
pub async fn pass_barrier(
    store: &dyn Store,
    owner: BucketOwner,
    barrier: &mut RemovalBarrier,
) -> Result<LogStarts, TierError> {
    let horizon = load_horizon(store, owner).await?.0.and_then(|it| it.at);
    if !barrier.needs_listing(horizon) {
        return Ok(LogStarts::new());
    }
    let mut listings = Vec::new();
    for kind in GroupKind::ALL {
        let versions = list_versions(store, &offsets_folder(owner, kind)).await?;
        listings.push(versions.into_iter().map(|(version, _)| version).collect());
    }
    Ok(barrier.pass(horizon, &listings))
}

/// The active controller's round: stores the horizon, and deletes the versions that are no longer
/// needed. It changes nothing in the bucket of another cluster.
///
/// # Errors
/// If a request fails.
pub async fn thin_versions(
    store: &dyn Store,
    owner: BucketOwner,
    horizon: &mut Horizon,
    retention: &VersionRetention,
) -> Result<(), TierError> {
    let Some(update) = HorizonUpdate::read(store, owner, horizon, retention.now).await? else {
        return Ok(());
    };
    let (stored, StoredHorizon { since, at: new }) = (update.stored, update.new);
    let old = stored.and_then(|it| it.at);
    let (mut keys, mut has_changed) = (Vec::new(), stored.is_none());
    for kind in GroupKind::ALL {
        let folder = offsets_folder(owner, kind);
        let versions = list_versions(store, &folder).await?;
        has_changed |= versions.iter().any(|it| it.0.is_restorable(old) != it.0.is_restorable(new));
        let surplus = by_coordinator(&versions).flat_map(|it| retention.surplus(it, new));
        let surplus = surplus.filter(|it| update.is_upgrade_finished || !it.is_unversioned());
        keys.extend(surplus.map(|version| version_key(&folder, version)));
    }
    if has_changed && !update.write(store, owner).await? {
        return Ok(());
    }
    if owner.incarnation > 0 && retention.has_expired(since) {
        keys.extend(keys_of_earlier_owners(store, owner).await?);
    }
    if !keys.is_empty() {
        store.delete(&keys).await?;
    }
    Ok(())
}

async fn keys_of_earlier_owners(
    store: &dyn Store,
    owner: BucketOwner,
) -> Result<Vec<String>, TierError> {
    let is_earlier = |name: &str| {
        let incarnation = name.split_once('-').and_then(|(it, _)| it.parse::<u32>().ok());
        incarnation.is_some_and(|it| it < owner.incarnation)
    };
    let horizons = store.list(HORIZONS).await?.objects;
    let horizons: Vec<_> = horizons.iter().filter(|(name, _)| is_earlier(name)).collect();
    let mut keys = Vec::new();
    // They are deleted last, and so spare all later rounds the listings.
    if horizons.is_empty() {
        return Ok(keys);
    }
    for kind in GroupKind::ALL {
        for folder in earlier_folders(store, owner, kind).await? {
            keys.extend(list_keys(store, &folder).await?.into_iter().map(|(key, _)| key));
        }
    }
    keys.extend(horizons.iter().map(|(name, _)| format!("{HORIZONS}/{name}")));
    Ok(keys)
}
