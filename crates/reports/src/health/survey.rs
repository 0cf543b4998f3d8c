//! Queries all brokers at once, to collect their reports and to find those that are unavailable.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_client::admin::DescribedBroker;
use milena_client::tcp::TcpStream;
use milena_protocol::ids::{NodeId, PartitionIndex};
use tokio::time::timeout;

use super::directory::DirectoryReport;
use super::partition::PartitionState;
use super::report::BrokerReport;
use super::unavailable::{UnavailableBroker, UnavailableBrokers};

/// How long a health check waits for a broker, or for the leader of the metadata quorum.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a process may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Clone, Debug)]
pub struct BrokerResponse {
    /// Its latest report, which is stale unless the broker is responding.
    pub report: Option<Arc<BrokerReport>>,
    pub state: Responsiveness,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Responsiveness {
    Responding,
    /// The caller stopped waiting before it could tell.
    Pending,
    /// It does not respond, and has not for this long if that is known.
    Silent(Option<Duration>),
}

#[derive(Clone, Debug, Default)]
pub struct BrokerSurvey {
    /// The number of brokers that are not fenced.
    pub unfenced: usize,
    /// The brokers that are down or hung.
    pub unavailable: UnavailableBrokers,
    /// The brokers whose response is still outstanding.
    pub pending: Vec<NodeId>,
    /// Whether the response of the active controller is still outstanding.
    pub is_controller_pending: bool,
    /// The latest report of each broker that has sent one. A health check adds the controllers.
    pub reports: Vec<(NodeId, Arc<BrokerReport>)>,
}

impl BrokerSurvey {
    /// Visits the degraded partitions that the brokers report because the caller may not see them.
    /// Every broker lists those of the whole cluster, so only the longest list counts.
    pub(super) fn for_each_hidden_partition(&self, mut visit: impl FnMut(&PartitionState<'_>)) {
        let lists = self.reports.iter().map(|(_, report)| &report.hidden_partitions);
        let nodes = |ids: &[i32]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
        for hidden in lists.max_by_key(|list| list.len()).into_iter().flatten() {
            visit(&PartitionState {
                index: PartitionIndex(0),
                leader: hidden.leader.map(NodeId),
                replicas: &nodes(&hidden.replicas),
                in_sync: &nodes(&hidden.in_sync),
                adding: &nodes(&hidden.adding),
                is_reassigning: !hidden.adding.is_empty(),
            });
        }
    }

    /// Whether a node has neither responded nor timed out.
    pub(super) fn is_incomplete(&self) -> bool {
        self.is_controller_pending || !self.pending.is_empty()
    }

    pub fn directories(&self) -> impl Iterator<Item = (NodeId, &DirectoryReport)> {
        self.reports.iter().flat_map(|(node, it)| it.directories.iter().map(|one| (*node, one)))
    }
}

/// Runs `query` for every unfenced broker. This finds brokers that have just died and are not
/// fenced yet, brokers that hang, and brokers that stay unfenced because no controller is left.
///
/// An unavailable broker's address is then probed for at most `probe_timeout`, to tell a hung
/// process from a dead one.
pub async fn survey_brokers<F: Future<Output = BrokerResponse>>(
    brokers: &[DescribedBroker],
    probe_timeout: Duration,
    query: impl Fn(NodeId) -> F,
) -> BrokerSurvey {
    let mut queries = Vec::new();
    for broker in brokers {
        let response = (!broker.is_fenced).then(|| query(broker.node_id));
        queries.push(survey_broker(broker, response, probe_timeout.min(CONNECT_TIMEOUT)));
    }
    let responses = join_all(queries).await;
    // A broker that resumes after a pause lists itself as unfenced until it has caught up.
    let current = responses.iter().filter(|(it, _)| it.state == Responsiveness::Responding);
    let reports = current.filter_map(|(response, _)| response.report.as_ref());
    let fenced: BTreeSet<i32> = reports.flat_map(|it| &it.fenced_brokers).copied().collect();
    let mut survey = BrokerSurvey::default();
    for (broker, (response, takes_connections)) in brokers.iter().zip(responses) {
        let node_id = broker.node_id;
        let is_fenced = broker.is_fenced || fenced.contains(&node_id.0);
        let takes_connections = takes_connections || response.state == Responsiveness::Responding;
        let unavailable = |silent_for| UnavailableBroker {
            node_id,
            address: broker.address.clone(),
            silent_for,
            takes_connections,
        };
        survey.unfenced += usize::from(!is_fenced);
        survey.reports.extend(response.report.map(|report| (node_id, report)));
        match response.state {
            _ if is_fenced => survey.unavailable.fenced.push(unavailable(None)),
            Responsiveness::Silent(time) => survey.unavailable.silent.push(unavailable(time)),
            Responsiveness::Pending => survey.pending.push(node_id),
            Responsiveness::Responding => {}
        }
    }
    survey
}

/// Returns a broker's response, and whether it is silent although it accepts connections. The
/// kernel accepts them on behalf of a hung process.
async fn survey_broker(
    broker: &DescribedBroker,
    response: Option<impl Future<Output = BrokerResponse>>,
    probe_timeout: Duration,
) -> (BrokerResponse, bool) {
    let response = match response {
        Some(response) => response.await,
        None => BrokerResponse { report: None, state: Responsiveness::Silent(None) },
    };
    if !matches!(response.state, Responsiveness::Silent(_)) {
        return (response, false);
    }
    let connected = timeout(probe_timeout, TcpStream::connect(broker.address.as_str())).await;
    (response, matches!(connected, Ok(Ok(_))))
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_broker_is_fenced_if_another_one_says_so() {
        let brokers = [1, 2].map(|id| {
            let mut broker = DescribedBroker::default();
            broker.node_id = NodeId(id);
            broker
        });
        let query = |node: NodeId| {
            let fenced_brokers = if node == NodeId(1) { vec![2] } else { Vec::new() };
            let report = Some(Arc::new(BrokerReport { fenced_brokers, ..BrokerReport::default() }));
            ready(BrokerResponse { report, state: Responsiveness::Responding })
        };
        let survey = survey_brokers(&brokers, Duration::ZERO, query).now_or_never().unwrap();
        assert!(survey.unavailable.contains(NodeId(2)), "{survey:?}");
        assert_eq!(survey.unfenced, 1);
    }
}
