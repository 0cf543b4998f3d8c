//! The disk faults that run beside any workload.
//!
//! Those that hit one data directory take `directory=N`, where 1 has the metadata log. By default
//! the seed chooses.

use super::{damage, failure, power, stalls};
use crate::fault::contract::Effect::{
    BlocksDisk, DamagesFiles, DegradesDisk, DestroysData, MayEndNodes, NeedsDurableTopics,
    NeedsHealthyCluster, Repeatable, Restarts, StopsService,
};
use crate::fault::contract::{Fault, Inject, Victims};

pub const FAULTS: &[Fault] = &[
    on_volumes("disk-full", "Another program takes a disk's free space.", stalls::fill),
    on_volumes(
        "disk-exhausted",
        "It also takes the reserves that the node frees.",
        stalls::exhaust,
    )
    .with(&[MayEndNodes]),
    Fault::new("fsync", "A node's syncs fail with an I/O error.", stalls::fail_syncs).with(&[
        Restarts,
        DestroysData,
        MayEndNodes,
    ]),
    Fault::new("slow-sync", "A node's syncs take up to 3 seconds.", stalls::delay_syncs)
        .with(&[DegradesDisk]),
    on_volumes("fsfreeze", "The file system of a data directory is frozen.", stalls::freeze)
        .with(&[BlocksDisk, DegradesDisk]),
    Fault::new("damage", "kill -9 or SIGTERM, then damage to the node's files.", damage::end_one)
        .with(&[Restarts, DestroysData, DamagesFiles, Repeatable])
        .needing(damage::declare),
    damage_all("kill-all-damage", "kill -9 of all nodes, then damage.", damage::kill_all),
    damage_all("stop-all-damage", "SIGTERM to all nodes, then damage.", damage::stop_all),
    Fault::new("wipe", "kill -9, then a restart on empty disks.", failure::wipe)
        .with(&[Restarts, DestroysData])
        .needing(|needs| needs.dynamic_quorum = true),
    Fault::new("disk-failure", "A disk fails, and is replaced or remounted.", failure::fail_disk)
        .on(Victims::Brokers)
        .with(&[Restarts, DestroysData, NeedsHealthyCluster])
        .needing(|needs| (needs.volumes, needs.dynamic_quorum) = (true, true)),
    on_volumes("power-cut", "A node loses its process and its page cache.", power::cut_one)
        .with(&[Restarts, DestroysData, NeedsHealthyCluster]),
    cut_several("power-cut-two", "Two nodes lose power at once.", power::cut_two),
    cut_several("power-cut-all", "All nodes lose power at once.", power::cut_all),
];

const fn on_volumes(name: &'static str, about: &'static str, inject: Inject) -> Fault {
    Fault::new(name, about, inject).needing(|needs| needs.volumes = true)
}

const fn damage_all(name: &'static str, about: &'static str, inject: Inject) -> Fault {
    let fault = Fault::new(name, about, inject).on(Victims::SeveralNodes).needing(damage::declare);
    fault.with(&[Restarts, DestroysData, DamagesFiles, StopsService])
}

const fn cut_several(name: &'static str, about: &'static str, inject: Inject) -> Fault {
    let fault = on_volumes(name, about, inject).on(Victims::SeveralNodes);
    fault.with(&[Restarts, DestroysData, StopsService, NeedsHealthyCluster, NeedsDurableTopics])
}
