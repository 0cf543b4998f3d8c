//! The loss witness of one data directory with two logs: kills, orderly stops, failed syncs, new
//! mounts, file systems that lose their page cache, and reboots.
//!
//! A broker that registers with its previous epoch claims to have all its records, and may lead at
//! once. The model of replication relies on that claim being true, which this one checks.

use stateright::{Model, Property};

use crate::check::DesignModel;

const LOGS: usize = 2;
const TRUE_CLAIM: &str = "a broker that has lost records never claims to have them";

/// The correct rules, and designs that break one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestartDesign {
    /// The rules of `storage::directory`.
    Correct,
    /// The same boot id counts as the same page cache.
    BootIdSuffices,
    /// The ids of mounts and file systems are compared without the boot id.
    BootIdIgnored,
    /// A mount id counts although the kernel reuses it.
    ReusedMountIdCounts,
    /// A start keeps the previous epoch in its witness after a loss.
    LossForgotten,
    /// Appends continue during a stop.
    AppendsDuringStop,
    /// A stop is recorded before the logs are synced.
    RecordedBeforeSync,
    /// A stop is recorded although a log that a kill left unsynced is not open.
    ClosedLogsVouched,
    /// A stop is recorded after a failed sync.
    FailedSyncVouched,
    /// The record of a stop stays when a log is opened.
    NotWithdrawn,
    /// The record of a stop is withdrawn without a sync.
    WithdrawalUnsynced,
}

/// What the system reveals, and how often it changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestartScope {
    /// Whether mount ids are unique within a boot.
    pub has_unique_mounts: bool,
    pub has_file_system_id: bool,
    /// The number of new mounts and reboots.
    pub changes: u8,
}

#[derive(Clone, Copy, Debug)]
pub struct RestartModel {
    pub design: RestartDesign,
    pub scope: RestartScope,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestartAction {
    Start,
    Register,
    Open(usize),
    Append(usize),
    Sync(usize),
    /// The records are lost, and the directory goes offline.
    FailSync(usize),
    BeginStop,
    /// The stop has found this log without unsynced records.
    CheckSynced(usize),
    RecordStop,
    Kill,
    /// A container restart: the superblock stays.
    NewMount,
    /// The device fails, and the file system is unmounted and mounted again.
    NewSuperblock,
    Reboot,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Mount {
    boot: u8,
    superblock: u8,
    id: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Witness {
    mount: Mount,
    has_epoch: bool,
    is_synced: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Process {
    witness: Witness,
    /// Whether the witness that it found recorded a stop.
    were_synced: bool,
    /// Whether the witness that it found was of another mount, or of another boot.
    is_in_new_mount: bool,
    is_after_reboot: bool,
    is_registered: bool,
    is_offline: bool,
    is_open: [bool; LOGS],
    /// During a stop, the logs that it has found synced.
    checked: Option<[bool; LOGS]>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct RestartState {
    mount: Mount,
    changes: u8,
    is_unsynced: [bool; LOGS],
    /// Whether records were lost since the controller last learned of a loss.
    has_lost: bool,
    cached_witness: Option<Witness>,
    durable_witness: Option<Witness>,
    process: Option<Process>,
}

impl RestartState {
    /// The process, if it is about to register with its previous epoch.
    fn claimant(&self) -> Option<Process> {
        self.process.filter(|it| !it.is_registered && it.witness.has_epoch)
    }

    fn write_witness(&mut self, witness: Witness) {
        (self.cached_witness, self.durable_witness) = (Some(witness), Some(witness));
    }

    fn lose_page_cache(&mut self) {
        self.has_lost |= self.is_unsynced.contains(&true);
        (self.is_unsynced, self.cached_witness) = ([false; LOGS], self.durable_witness);
        self.process = None;
    }
}

impl RestartModel {
    /// `MountIdentity::shares_page_cache_with`
    fn is_same_cache(&self, before: Mount, now: Mount) -> bool {
        let RestartScope { has_unique_mounts, has_file_system_id, .. } = self.scope;
        let counts_mount = has_unique_mounts || self.design == RestartDesign::ReusedMountIdCounts;
        (before.boot == now.boot || self.design == RestartDesign::BootIdIgnored)
            && (counts_mount && before.id == now.id
                || has_file_system_id && before.superblock == now.superblock
                || self.design == RestartDesign::BootIdSuffices)
    }

    /// `LossWitness::inherit`
    fn start(&self, state: &mut RestartState) {
        let (found, mount) = (state.cached_witness, state.mount);
        let is_forgetful = self.design == RestartDesign::LossForgotten;
        let kept =
            found.filter(|it| it.is_synced || self.is_same_cache(it.mount, mount) || is_forgetful);
        let is_synced = kept.is_some_and(|it| it.is_synced);
        let witness = Witness { mount, has_epoch: kept.is_some_and(|it| it.has_epoch), is_synced };
        state.write_witness(witness);
        state.process = Some(Process {
            witness,
            were_synced: is_synced,
            is_in_new_mount: found.is_some_and(|it| it.mount != mount),
            is_after_reboot: found.is_some_and(|it| it.mount.boot != mount.boot),
            is_registered: false,
            is_offline: false,
            is_open: [false; LOGS],
            checked: None,
        });
    }

    /// `LogDirectory::stop`
    fn may_record_stop(&self, process: &Process) -> bool {
        let Some(checked) = process.checked else { return false };
        let is_synced = |log: usize| match process.is_open[log] {
            true => checked[log] || self.design == RestartDesign::RecordedBeforeSync,
            false => process.were_synced || self.design == RestartDesign::ClosedLogsVouched,
        };
        (0..LOGS).all(is_synced)
            && (!process.is_offline || self.design == RestartDesign::FailedSyncVouched)
    }

    fn step_process(&self, state: &mut RestartState, action: RestartAction) -> Option<()> {
        let mut process = state.process?;
        match action {
            RestartAction::Register => {
                state.has_lost &= process.witness.has_epoch;
                (process.is_registered, process.witness.has_epoch) = (true, true);
                state.write_witness(process.witness);
            }
            // `LogDirectory::prepare_appends`
            RestartAction::Open(log) => {
                process.is_open[log] = true;
                if process.checked.is_none() && self.design != RestartDesign::NotWithdrawn {
                    process.witness.is_synced = false;
                    state.cached_witness = Some(process.witness);
                    if self.design != RestartDesign::WithdrawalUnsynced {
                        state.write_witness(process.witness);
                    }
                }
            }
            RestartAction::Append(log) => state.is_unsynced[log] = true,
            RestartAction::Sync(log) => state.is_unsynced[log] = false,
            // `DirectoryHealth::take_offline`. Nothing can be synced any more.
            RestartAction::FailSync(log) => {
                (state.is_unsynced[log], state.has_lost) = (false, true);
                (state.cached_witness, process.is_offline) = (None, true);
            }
            RestartAction::BeginStop => process.checked = Some([false; LOGS]),
            RestartAction::CheckSynced(log) => process.checked.as_mut()?[log] = true,
            RestartAction::RecordStop => {
                process.witness.is_synced = true;
                state.write_witness(process.witness);
            }
            _ => return None,
        }
        state.process = Some(process);
        Some(())
    }
}

impl Model for RestartModel {
    type State = RestartState;
    type Action = RestartAction;

    fn init_states(&self) -> Vec<RestartState> {
        vec![RestartState::default()]
    }

    fn actions(&self, state: &RestartState, actions: &mut Vec<RestartAction>) {
        let mut allow = |is_allowed: bool, action| actions.extend(is_allowed.then_some(action));
        let may_change = state.changes < self.scope.changes;
        allow(may_change, RestartAction::Reboot);
        allow(may_change, RestartAction::NewSuperblock);
        let Some(process) = state.process else {
            allow(may_change, RestartAction::NewMount);
            return allow(true, RestartAction::Start);
        };
        allow(true, RestartAction::Kill);
        allow(process.checked.is_none(), RestartAction::BeginStop);
        allow(self.may_record_stop(&process), RestartAction::RecordStop);
        let is_online = !process.is_offline;
        allow(is_online && !process.is_registered, RestartAction::Register);
        let accepts = process.checked.is_none() || self.design == RestartDesign::AppendsDuringStop;
        for log in 0..LOGS {
            let (is_open, is_unsynced) = (process.is_open[log], state.is_unsynced[log]);
            allow(is_online && !is_open, RestartAction::Open(log));
            allow(is_open && !is_unsynced, RestartAction::CheckSynced(log));
            if is_online && is_open {
                allow(process.is_registered && accepts, RestartAction::Append(log));
                allow(is_unsynced, RestartAction::Sync(log));
                allow(is_unsynced && process.is_registered, RestartAction::FailSync(log));
            }
        }
    }

    fn next_state(&self, before: &RestartState, action: RestartAction) -> Option<RestartState> {
        let mut state = *before;
        let Mount { boot, superblock, id } = state.mount;
        // A kernel that reuses ids gives a new mount the lowest free one.
        let id = id + u8::from(self.scope.has_unique_mounts);
        match action {
            RestartAction::Start => self.start(&mut state),
            RestartAction::Kill => state.process = None,
            RestartAction::NewMount => state.mount.id += 1,
            RestartAction::NewSuperblock => {
                state.mount = Mount { boot, superblock: superblock + 1, id };
                state.lose_page_cache();
            }
            RestartAction::Reboot => {
                state.mount = Mount { boot: boot + 1, ..Mount::default() };
                state.lose_page_cache();
            }
            _ => self.step_process(&mut state, action)?,
        }
        state.changes += u8::from(state.mount != before.mount);
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::<Self>::always(TRUE_CLAIM, |_, state| {
                !(state.has_lost && state.claimant().is_some())
            }),
            Property::<Self>::sometimes("a start after a reboot is lossless", |_, state| {
                state.claimant().is_some_and(|it| it.is_after_reboot)
            }),
            Property::<Self>::sometimes("a start follows a loss", |_, state| {
                state.has_lost && state.process.is_some_and(|it| !it.is_registered)
            }),
        ];
        if self.scope.has_file_system_id {
            properties.push(Property::<Self>::sometimes(
                "unsynced records count in a new mount",
                |_, state| {
                    state.is_unsynced.contains(&true)
                        && state.claimant().is_some_and(|it| it.is_in_new_mount)
                },
            ));
        }
        properties
    }
}

impl DesignModel for RestartModel {
    const MODEL: &'static str = "restart";

    fn design(&self) -> String {
        format!("{:?}", self.design)
    }

    fn scope(&self) -> String {
        let RestartScope { has_unique_mounts, has_file_system_id, changes } = self.scope;
        let mounts = if has_unique_mounts { "unique" } else { "reused" };
        let file_system = if has_file_system_id { "with" } else { "without" };
        format!("{changes} mounts or reboots, {mounts} mount ids, {file_system} a file system id")
    }

    fn refuted_by(&self) -> Option<&'static str> {
        (self.design != RestartDesign::Correct).then_some(TRUE_CLAIM)
    }
}
