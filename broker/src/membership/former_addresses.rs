//! `former-addresses`, a file next to the metadata log of a node whose operator has replaced the
//! cluster's addresses. The metadata keeps those of nodes that have not started since, so a restart
//! must not connect to them either.
//!
//! | key | meaning |
//! | --- | --- |
//! | `own` | the HOST:PORT at which this node ran before |
//! | `voter` | whether that is its address as a voter, or else as a broker |
//! | `replaced` | the addresses that it does not connect to, separated by commas |

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use milena_storage::state_files::FORMER_ADDRESSES;

use super::property_file;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FormerAddresses {
    pub(super) own: String,
    pub(super) is_voter: bool,
    pub(super) replaced: BTreeSet<String>,
}

impl FormerAddresses {
    pub(super) fn read(directory: &Path) -> io::Result<Option<Self>> {
        let advice = "delete it, unless this node is a copy whose original cluster still runs";
        property_file::read(directory, (FORMER_ADDRESSES, advice), |text| {
            let value = |key: &str| property_file::value(text, key);
            Some(Self {
                own: value("own")?.to_owned(),
                is_voter: value("voter")? == "true",
                replaced: value("replaced")?.split_terminator(',').map(str::to_owned).collect(),
            })
        })
    }

    /// Writes the file durably, or removes it if no address is replaced.
    pub(super) fn store(&self, directory: &Path) -> io::Result<()> {
        let Self { own, is_voter, replaced } = self;
        if replaced.is_empty() {
            return property_file::remove(directory, FORMER_ADDRESSES);
        }
        let replaced = replaced.iter().map(String::as_str).collect::<Vec<_>>().join(",");
        let text = format!("own={own}\nvoter={is_voter}\nreplaced={replaced}\n");
        property_file::replace(directory, FORMER_ADDRESSES, &text)
    }
}
