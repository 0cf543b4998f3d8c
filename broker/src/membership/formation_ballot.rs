//! `formation`, a file beside the metadata log: the vote of a new node while a cluster forms.
//!
//! | key | meaning |
//! | --- | --- |
//! | `voter` | the id by which other new nodes know this one |
//! | `candidate` | the id of the node that it votes for to bootstrap the cluster |
//! | `begun` | whether this node has bootstrapped the cluster, as the first voter of its quorum |

use std::io;
use std::path::Path;

use milena_cluster::formation::FormationVote;
use milena_protocol::ids::Uuid;
use milena_storage::state_files::FORMATION;

use super::property_file;

/// A new node's vote, and whether the node has bootstrapped the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FormationBallot {
    pub(super) vote: FormationVote,
    pub(super) has_begun: bool,
}

impl FormationBallot {
    /// Reads the vote in a directory; none if the node has not voted.
    ///
    /// # Errors
    /// When the file cannot be read. The node must not start then, because it could vote twice.
    pub fn read(directory: &Path) -> io::Result<Option<Self>> {
        let advice = "if the other controllers have formed the cluster, empty this node's \
                      directories and start it again; otherwise empty those of all";
        property_file::read(directory, (FORMATION, advice), |text| {
            let id = |key: &str| property_file::value(text, key).and_then(Uuid::parse);
            let vote = FormationVote { voter: id("voter")?, candidate: id("candidate")? };
            Some(Self { vote, has_begun: property_file::value(text, "begun")?.parse().ok()? })
        })
    }

    /// Writes the vote to a directory, durably.
    ///
    /// # Errors
    /// When the write fails; the old vote is then kept.
    pub(super) fn write(&self, directory: &Path) -> io::Result<()> {
        let Self { vote: FormationVote { voter, candidate }, has_begun } = self;
        let text = format!("voter={voter}\ncandidate={candidate}\nbegun={has_begun}\n");
        property_file::replace(directory, FORMATION, &text)
    }

    /// Removes the vote of a node that has joined a cluster.
    pub(super) fn remove(directory: &Path) -> io::Result<()> {
        property_file::remove(directory, FORMATION)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise a node killed during formation could vote for two nodes, and both would bootstrap
    /// a cluster.
    #[test]
    fn a_vote_survives_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(FormationBallot::read(directory.path()).unwrap(), None);
        let vote = FormationVote { voter: Uuid::from_u128(9), candidate: Uuid::from_u128(4) };
        let ballot = FormationBallot { vote, has_begun: true };
        ballot.write(directory.path()).unwrap();
        assert_eq!(FormationBallot::read(directory.path()).unwrap(), Some(ballot));
        std::fs::write(directory.path().join(FORMATION.name), "voter=").unwrap();
        assert!(
            FormationBallot::read(directory.path()).is_err(),
            "a damaged file is not a missing one"
        );
        FormationBallot::remove(directory.path()).unwrap();
        FormationBallot::remove(directory.path()).unwrap();
        assert_eq!(FormationBallot::read(directory.path()).unwrap(), None);
    }
}
