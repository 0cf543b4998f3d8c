//! Detects that no controller is active. A broker that needs one for a request searches for half a
//! minute, and then only responds that it is not the controller itself.

use std::fmt;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::join_all;
use milena_client::ClientError;
use milena_client::admin::{Admin, QuorumStatus};
use milena_client::connection::Connection;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_reports::format::counts::counted;
use milena_reports::health::LAGGING_VOTER_AFTER;
use tokio::time::{sleep, timeout};

use crate::error::OperationError;

/// How long to wait for a controller's decision before checking whether one is active.
const DECISION_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for a leader of the metadata quorum; longer than an election takes.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// An error that may come from a request to the cluster.
pub trait RequestFailure {
    fn client_error(&self) -> Option<&ClientError>;
}

impl RequestFailure for OperationError {
    fn client_error(&self) -> Option<&ClientError> {
        match self {
            Self::Client(error) => Some(error),
            _ => None,
        }
    }
}

impl RequestFailure for ClientError {
    fn client_error(&self) -> Option<&ClientError> {
        Some(self)
    }
}

/// Waits for a decision of the active controller. Fails with a diagnosis if no controller is
/// active.
///
/// # Errors
/// The request's error, or the [`ControllerOutage`].
pub async fn await_controller<T, E, F>(
    admin: &Admin,
    asked: impl Future<Output = Result<T, E>>,
) -> Result<T, F>
where
    E: RequestFailure,
    F: From<E> + From<ControllerOutage>,
{
    let mut asked = pin!(asked);
    loop {
        match timeout(DECISION_TIMEOUT, &mut asked).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) => {
                if error.client_error().is_some_and(is_of_no_controller) {
                    quorum(admin).await?;
                }
                return Err(error.into());
            }
            Err(_) => {
                quorum(admin).await?;
            }
        }
    }
}

/// The metadata quorum, whose leader is the active controller. `None` if the brokers do not report
/// it.
pub async fn quorum(admin: &Admin) -> Result<Option<QuorumStatus>, ControllerOutage> {
    // Use a separate connection, because a request that the broker delays blocks all later ones on
    // its connection.
    let apart = Admin::new(admin.client().apart());
    let led = async {
        loop {
            match apart.describe_quorum().await {
                Ok(quorum) if has_majority(&quorum) => return Some(quorum),
                Err(error) if !is_of_no_controller(&error) => return None,
                // A newly elected leader has had no contact with the other voters yet.
                _ => sleep(RETRY_INTERVAL).await,
            }
        }
    };
    match timeout(ELECTION_TIMEOUT, led).await {
        Ok(quorum) => Ok(quorum),
        Err(_) => Err(ControllerOutage::diagnose(admin).await),
    }
}

/// No controller is active, so nothing can be changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ControllerOutage {
    /// The number of voters. `None` if controllers have a listener of their own, because brokers do
    /// not report those.
    voters: Option<usize>,
    /// The unresponsive nodes, with their addresses.
    silent: Vec<(NodeId, String)>,
}

impl ControllerOutage {
    async fn diagnose(admin: &Admin) -> Self {
        let apart = Admin::new(admin.client().apart());
        let known = timeout(ELECTION_TIMEOUT, apart.known_voters()).await;
        let (voters, nodes) = match known {
            Ok(Ok(known)) => (Some(known.voters.len()), known.voters),
            _ => {
                let brokers = apart.client().metadata();
                let brokers = brokers.brokers.values();
                (None, brokers.map(|one| (one.node_id, one.address.clone())).collect())
            }
        };
        let mut options = admin.client().options().connection.clone();
        options.connect_timeout = options.connect_timeout.min(CONNECT_TIMEOUT);
        let transport = admin.client().transport();
        let dialled = nodes.into_iter().map(|(node_id, address)| {
            let options = options.clone();
            async move {
                let is_silent = Connection::open_over(&address, options, transport).await.is_err();
                is_silent.then_some((node_id, address))
            }
        });
        Self { voters, silent: join_all(dialled).await.into_iter().flatten().collect() }
    }

    fn advice(&self) -> String {
        let majority = self.voters.map_or("a majority of the voters".to_owned(), |voters| {
            format!("{} of the {voters} voters", voters / 2 + 1)
        });
        let enough_run = self.voters.is_some_and(|all| all - self.silent.len() > all / 2);
        if self.silent.is_empty() || enough_run {
            return format!("{majority} are enough to elect one within seconds: try again");
        }
        format!(
            "start them: {majority} must be running. If they are permanently lost, see `milena \
             quorum recover --help`"
        )
    }
}

/// Whether a majority of the voters follows the leader.
fn has_majority(quorum: &QuorumStatus) -> bool {
    let voters = quorum.voters.len();
    voters - quorum.behind(LAGGING_VOTER_AFTER).len() > voters / 2
}

/// Whether an error means that no controller was found. Other errors come from a controller, from a
/// broker that does not report the reason, or from a lost connection.
fn is_of_no_controller(error: &ClientError) -> bool {
    let codes = [
        ErrorCode::BROKER_NOT_AVAILABLE,
        ErrorCode::NOT_CONTROLLER,
        ErrorCode::NOT_LEADER_OR_FOLLOWER,
        ErrorCode::REQUEST_TIMED_OUT,
    ];
    matches!(error, ClientError::TimedOut { .. })
        || error.code().is_some_and(|code| codes.contains(&code))
}

impl fmt::Display for ControllerOutage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("no controller is active, so nothing can be changed")?;
        if !self.silent.is_empty() {
            let noun = if self.voters.is_some() { "voter" } else { "broker" };
            let silent: Vec<String> =
                self.silent.iter().map(|(id, address)| format!("{id} at {address}")).collect();
            let verb = if silent.len() == 1 { "does" } else { "do" };
            let count = counted(silent.len(), noun);
            write!(f, ": {count} {verb} not respond, {}", silent.join(", "))?;
        }
        write!(f, "\n        {}", self.advice())
    }
}

impl std::error::Error for ControllerOutage {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_nodes_are_named_with_the_next_step() {
        let at = |id: i32| (NodeId(id), format!("host{id}:9092"));
        let one = ControllerOutage { voters: Some(3), silent: vec![at(2)] }.to_string();
        assert!(one.contains("1 voter does not respond") && one.contains("try again"), "{one}");
        let two = ControllerOutage { voters: Some(3), silent: vec![at(2), at(3)] }.to_string();
        assert!(two.contains("2 voters do not respond, 2 at host2:9092, 3 at host3:9092"), "{two}");
        assert!(two.contains("2 of the 3 voters must be running"), "{two}");
        let one = ControllerOutage { voters: None, silent: vec![at(2)] }.to_string();
        assert!(one.contains("1 broker does not respond, 2 at host2:9092"), "{one}");
        assert!(one.contains("a majority of the voters must be running"), "{one}");
        let none = ControllerOutage { voters: Some(3), silent: Vec::new() }.to_string();
        assert!(none.contains("try again"), "{none}");
    }
}
