//! Distinguishes an exited process from a hung one, and from a network failure.

use std::io;
use std::time::Duration;

use milena_client::tcp::TcpStream;

/// Whether the machine at `HOST:PORT` refuses the connection, which means that it is up and no
/// process listens there. Other outcomes, such as a timeout, could be a network fault.
pub async fn is_refused(address: &str, timeout: Duration) -> bool {
    let outcome = tokio::time::timeout(timeout, TcpStream::connect(address)).await;
    matches!(outcome, Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused)
}
