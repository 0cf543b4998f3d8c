//! The health of the metadata quorum.

use std::time::Duration;

use milena_client::admin::QuorumStatus;

use super::finding::Finding;

/// A voter counts as lagging once it has not been caught up for this long.
pub const LAGGING_VOTER_AFTER: Duration = Duration::from_secs(5);
/// A voter that has not fetched for this long does not count towards a majority. A running voter
/// fetches at least every half second.
const SILENT_VOTER_AFTER: Duration = Duration::from_secs(1);

/// Returns the number of voters that are not lagging.
#[must_use]
pub fn active_voters(quorum: &QuorumStatus) -> usize {
    quorum.voters.len() - quorum.behind(LAGGING_VOTER_AFTER).len()
}

/// The advice for a quorum without a majority.
const NO_MAJORITY: &str =
    "start voters until a majority runs; `milena quorum recover` is the last resort";

pub(super) fn of_quorum(quorum: Option<&QuorumStatus>) -> Finding {
    let Some(quorum) = quorum else {
        return Finding::of(
            "the metadata quorum",
            vec!["no leader answers".to_owned()],
            NO_MAJORITY,
        );
    };
    let silent = quorum.silent(SILENT_VOTER_AFTER);
    if silent.len() * 2 >= quorum.voters.len().max(1) {
        let silent: Vec<String> = silent.iter().map(ToString::to_string).collect();
        let what = format!("a majority does not answer its leader: voters {}", silent.join(", "));
        return Finding::of("the metadata quorum", vec![what], NO_MAJORITY);
    }
    Finding::of(
        "voters behind",
        quorum.behind(LAGGING_VOTER_AFTER).iter().map(ToString::to_string).collect(),
        "start them, or where one is gone for good take its vote with `milena cluster voters \
         remove NODE`: without a majority nothing can be changed",
    )
}
