//! A Unix socket in the node's data directory that serves `milena debug`. It has its own thread, so
//! it works even when the runtime hangs. Only the node's user and root can connect.
//!
//! A client sends nothing and receives a [`NodeReport`] as JSON.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::net::Shutdown;
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use milena_runtime::system::platform;
use socket2::{Domain, SockAddr, SockRef, Socket, Type};

use super::sections::NodeReport;
use crate::broker::Broker;

const NAME: &str = "debug.sock";
const MAX_WAITING: i32 = 8;
/// The timeout for writing part of the report to a client.
const REPORT_WRITE_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_REPORT_BYTES: u64 = 64 << 20;
/// The timeout for the node's response, which includes taking two samples a moment apart.
const TIMEOUT: Duration = Duration::from_secs(5);

/// An open debug socket, closed on drop.
#[derive(Debug)]
pub struct DebugSocket {
    listener: Arc<UnixListener>,
    path: PathBuf,
}

impl Drop for DebugSocket {
    fn drop(&mut self) {
        // Wakes the thread that accepts.
        let _ = SockRef::from(&*self.listener).shutdown(Shutdown::Both);
        let _ = fs::remove_file(&self.path);
    }
}

pub fn open(directory: &Path, broker: &Arc<Broker>) -> io::Result<DebugSocket> {
    let path = directory.join(NAME);
    // An existing socket is left over from a dead process, since this one holds the directory lock.
    if fs::symlink_metadata(&path).is_ok_and(|it| it.file_type().is_socket()) {
        fs::remove_file(&path)?;
    }
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    let parent = File::open(directory)?;
    platform::bind_for_owner(socket.as_fd(), &platform::short_path(&parent, directory).join(NAME))?;
    socket.listen(MAX_WAITING)?;
    let socket = DebugSocket { listener: Arc::new(UnixListener::from(socket)), path };
    let (listener, broker) = (Arc::clone(&socket.listener), Arc::downgrade(broker));
    std::thread::Builder::new()
        .name("debug".to_owned())
        .spawn(move || serve(&listener, &broker))?;
    Ok(socket)
}

fn serve(listener: &UnixListener, broker: &Weak<Broker>) {
    while let Ok((stream, _)) = listener.accept() {
        let Some(broker) = broker.upgrade() else { return };
        if let Err(error) = respond(stream, &NodeReport::of(&broker)) {
            debug!(%error, "`milena debug` did not read its report");
        }
    }
}

fn respond(mut stream: UnixStream, report: &NodeReport) -> io::Result<()> {
    stream.set_write_timeout(Some(REPORT_WRITE_TIMEOUT))?;
    stream.write_all(&serde_json::to_vec(report)?)
}

/// Whether a node uses a data directory, or did until it was killed.
pub fn exists(directory: &Path) -> bool {
    directory.join(NAME).exists()
}

/// Requests a report from the node that uses a data directory.
///
/// # Errors
/// When the directory has no socket, or the node does not respond within seconds.
pub fn request_report(directory: &Path) -> io::Result<NodeReport> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    let parent = File::open(directory)?;
    let address = SockAddr::unix(platform::short_path(&parent, directory).join(NAME))?;
    socket.connect_timeout(&address, TIMEOUT)?;
    let stream = UnixStream::from(socket);
    stream.set_read_timeout(Some(TIMEOUT))?;
    let mut json = Vec::new();
    stream.take(MAX_REPORT_BYTES).read_to_end(&mut json)?;
    Ok(serde_json::from_slice(&json)?)
}
