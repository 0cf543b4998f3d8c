//! The mistakes, by name.

use super::{snapshots, stops, volumes};
use crate::fault::contract::Effect::{
    DemotesNone, DestroysData, Exclusive, MayEndNodes, Restarts, StopsService,
};
use crate::fault::contract::{Fault, Victims};

pub const FAULTS: &[Fault] = &[
    Fault::new(
        "empty-volume",
        "kill -9, then the node's usual command on an empty volume.",
        volumes::start_on_empty_volume,
    )
    .with(&[Restarts, DestroysData, MayEndNodes, Exclusive])
    .needing(|needs| needs.manual_setup = true),
    Fault::new(
        "wrong-path",
        "A node starts once on a wrong, empty path, and then on its own.",
        volumes::start_on_wrong_path,
    )
    .with(&[Restarts, MayEndNodes, Exclusive])
    .needing(|needs| needs.manual_setup = true),
    Fault::new(
        "snapshots",
        "Snapshots of all nodes, or of a `single` one, start at other addresses, and a topic is \
         deleted there. With `fork`, they are first made a cluster of their own.",
        snapshots::start_snapshots,
    )
    .on(Victims::SeveralNodes)
    .with(&[DemotesNone, Exclusive])
    .needing(|needs| (needs.manual_setup, needs.copies) = (true, true)),
    Fault::new(
        "allowed-stops",
        "Every node stops that `can-stop` allows, and then one of the others loses its disk.",
        stops::stop_all_allowed,
    )
    .on(Victims::SeveralNodes)
    .with(&[Restarts, DestroysData, StopsService, Exclusive])
    .needing(|needs| needs.manual_setup = true),
];
