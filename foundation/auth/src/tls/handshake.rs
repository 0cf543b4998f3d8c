//! Tries a handshake in memory, without a connection.

use std::io;
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};

/// The maximum number of rounds in a handshake, each in both directions.
const MAX_ROUNDS: usize = 10;

/// Checks that a client and a server accept each other. Before a node replaces its certificate, it
/// checks the new one against the old one in both directions, since other nodes replace theirs
/// later. Returns the server's end of the connection, which holds the client's certificate.
///
/// # Errors
/// When one side rejects the other. The message gives its reason.
pub fn try_handshake(
    server: &Arc<ServerConfig>,
    client: &Arc<ClientConfig>,
    host: &str,
) -> Result<ServerConnection, String> {
    let name = ServerName::try_from(host.to_owned()).map_err(|error| error.to_string())?;
    let mut server =
        ServerConnection::new(Arc::clone(server)).map_err(|error| error.to_string())?;
    let mut client =
        ClientConnection::new(Arc::clone(client), name).map_err(|error| error.to_string())?;
    for _ in 0..MAX_ROUNDS {
        let mut sent = Vec::new();
        while client.wants_write() {
            client.write_tls(&mut sent).map_err(|error| error.to_string())?;
        }
        take(&sent, |bytes| server.read_tls(bytes)).map_err(|error| error.to_string())?;
        server.process_new_packets().map_err(|error| format!("server: {error}"))?;
        let mut response = Vec::new();
        while server.wants_write() {
            server.write_tls(&mut response).map_err(|error| error.to_string())?;
        }
        take(&response, |bytes| client.read_tls(bytes)).map_err(|error| error.to_string())?;
        client.process_new_packets().map_err(|error| format!("client: {error}"))?;
        if sent.is_empty() && response.is_empty() {
            return Ok(server);
        }
    }
    Err("the handshake does not complete".to_owned())
}

/// Feeds all bytes to one end, which may read them in pieces.
fn take(
    mut bytes: &[u8],
    mut read: impl FnMut(&mut dyn io::Read) -> io::Result<usize>,
) -> io::Result<()> {
    while !bytes.is_empty() {
        read(&mut bytes)?;
    }
    Ok(())
}
