//! A socket in the node's data directory that answers `milena debug`, on a thread of its own: also
//! when the runtime hangs. Only the node's user and root can connect.
//!
//! Who connects gets a [`NodeReport`] as JSON, and sends nothing.

use std::fs::{self, File};
use std::io::{self, BufReader, Read as _, Write as _};
use std::net::Shutdown;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileTypeExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use rustix::fs::Mode;
use socket2::{Domain, SockAddr, SockRef, Socket, Type};

use super::sections::NodeReport;
use crate::broker::Broker;

/// The name of the socket.
const NAME: &str = "debug.sock";
/// Connections that may wait for their turn.
const MAX_WAITING: i32 = 8;
/// How long a reader may take to receive a part of the report.
const READER_PATIENCE: Duration = Duration::from_secs(5);
/// A report is smaller.
const MAX_REPORT_BYTES: u64 = 64 << 20;
/// How long a node may take to answer. It looks twice, a moment apart.
const PATIENCE: Duration = Duration::from_secs(5);

/// An open socket. It closes when this is dropped.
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

/// Opens the socket of a node.
///
/// # Errors
/// When the file system has no sockets, or the system gives no thread.
pub fn open(directory: &Path, broker: &Arc<Broker>) -> io::Result<DebugSocket> {
    let path = directory.join(NAME);
    // Of a process that has ended; this one has locked the directory.
    if fs::symlink_metadata(&path).is_ok_and(|it| it.file_type().is_socket()) {
        fs::remove_file(&path)?;
    }
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    // The file gets this mode when it is made, so that it is never open to others.
    rustix::fs::fchmod(&socket, Mode::RUSR | Mode::WUSR)?;
    let parent = File::open(directory)?;
    socket.bind(&address(&parent)?)?;
    socket.listen(MAX_WAITING)?;
    let socket = DebugSocket { listener: Arc::new(UnixListener::from(socket)), path };
    let (listener, broker) = (Arc::clone(&socket.listener), Arc::downgrade(broker));
    std::thread::Builder::new()
        .name("debug".to_owned())
        .spawn(move || serve(&listener, &broker))?;
    Ok(socket)
}

/// The address of the socket in an open directory. The path of a directory may be longer than an
/// address.
fn address(directory: &File) -> io::Result<SockAddr> {
    SockAddr::unix(format!("/proc/self/fd/{}/{NAME}", directory.as_raw_fd()))
}

fn serve(listener: &UnixListener, broker: &Weak<Broker>) {
    while let Ok((stream, _)) = listener.accept() {
        let Some(broker) = broker.upgrade() else { return };
        if let Err(error) = answer(stream, &NodeReport::of(&broker)) {
            tracing::debug!(%error, "`milena debug` did not take its report");
        }
    }
}

fn answer(mut stream: UnixStream, report: &NodeReport) -> io::Result<()> {
    stream.set_write_timeout(Some(READER_PATIENCE))?;
    stream.write_all(&serde_json::to_vec(report)?)
}

/// Whether a node uses a data directory, or did until it was killed.
#[must_use]
pub fn exists(directory: &Path) -> bool {
    directory.join(NAME).exists()
}

/// Asks the node that uses a data directory.
///
/// # Errors
/// When it has no socket there, or does not answer within seconds.
pub fn ask(directory: &Path) -> io::Result<NodeReport> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.connect_timeout(&address(&File::open(directory)?)?, PATIENCE)?;
    let stream = UnixStream::from(socket);
    stream.set_read_timeout(Some(PATIENCE))?;
    Ok(serde_json::from_reader(BufReader::new(stream).take(MAX_REPORT_BYTES))?)
}
