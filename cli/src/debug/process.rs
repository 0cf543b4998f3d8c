//! Reads the state of a process from `/proc`: see proc(5).

use std::collections::BTreeSet;
use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use milena_cluster::configs;
use milena_reports::format::names::{Name, NameKind};
use milena_runtime::system::platform::list_proc;
use milena_runtime::system::proc_files::{parse_proc, proc_field, tcp_sockets};
use milena_storage::disk::{Disk, RealDisk};
use procfs_core::net::TcpState;
use procfs_core::process::{LimitValue, Limits};

/// Words in the names of settings whose values are secret.
const SECRET_WORDS: [&str; 5] = ["password", "secret", "jaas", "token", "key"];

/// The state of a broker's process, as reported by the kernel. Names in its strings are marked with
/// [`Name`].
#[derive(Debug, Default)]
pub struct ProcessReport {
    /// The process id.
    pub pid: u32,
    /// The command line, without secrets.
    pub command: String,
    /// The version of this `milena` binary.
    pub version: &'static str,
    /// The version of the kernel.
    pub kernel: String,
    /// Memory usage by kind, in bytes.
    pub memory: Vec<(&'static str, i64)>,
    /// The number of open files, and the limit.
    pub files: (usize, usize),
    /// The data directories that the process has locked.
    pub directories: Vec<DataDirectory>,
    /// The sockets on which the process listens.
    pub listening: Vec<ListeningSocket>,
    /// The established connections of the process.
    pub connections: Vec<Connection>,
    /// Pressure stall information: how long processes on this machine had to wait, by resource.
    pub pressure: Vec<(&'static str, String)>,
}

/// A data directory that a broker has locked.
#[derive(Debug)]
pub struct DataDirectory {
    /// Its path, as the process sees it.
    pub path: PathBuf,
    /// Its path as seen from this process, which also works if the broker is in a container.
    pub reachable: PathBuf,
    /// Free and total bytes of its volume.
    pub space: (i64, i64),
    /// The number of in-flight I/O requests on its disk; `None` if the system does not report it.
    pub under_way: Option<u64>,
}

/// A socket that accepts connections.
#[derive(Debug)]
pub struct ListeningSocket {
    /// The local port.
    pub port: u16,
    /// The number of connections that the process has not accepted yet.
    pub waiting: u64,
}

/// An established TCP connection.
#[derive(Debug, PartialEq, Eq)]
pub struct Connection {
    /// The local port.
    pub port: u16,
    /// The peer's address.
    pub remote: IpAddr,
    /// Bytes that the peer has not acknowledged.
    pub unsent: u64,
    /// Bytes that the process has not read.
    pub unread: u64,
}

/// Returns the ids of all processes that have locked a data directory.
pub fn find_brokers() -> Vec<u32> {
    let ids = list_proc("").into_iter().flatten();
    ids.filter(|id| !locked_directories(*id, &open_files(*id)).is_empty()).collect()
}

/// Returns the targets of a process's file descriptors.
fn open_files(pid: u32) -> Vec<PathBuf> {
    let entries = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    entries.filter_map(|entry| fs::read_link(entry.path()).ok()).collect()
}

/// Translates a path as process `pid` sees it into one that this process can open.
fn reachable(pid: u32, path: &Path) -> PathBuf {
    let root = PathBuf::from(format!("/proc/{pid}/root"));
    root.join(path.strip_prefix("/").unwrap_or(path))
}

/// Returns the directories that contain a locked `.lock` and a `meta.properties`, as brokers' data
/// directories do.
fn locked_directories(pid: u32, files: &[PathBuf]) -> BTreeSet<PathBuf> {
    let locks = files.iter().filter(|file| file.file_name().is_some_and(|name| name == ".lock"));
    let directories = locks.filter_map(|lock| lock.parent().map(Path::to_owned));
    let is_data = |path: &PathBuf| reachable(pid, &path.join("meta.properties")).exists();
    directories.filter(is_data).collect()
}

impl ProcessReport {
    /// Reads the state of a process; `None` if it does not exist.
    pub fn read(pid: u32) -> Option<Self> {
        let file = |name: &str| fs::read_to_string(format!("/proc/{pid}/{name}"));
        let status = file("status").ok()?;
        let memory = |name: &str| i64::try_from(proc_field(&status, name)?).ok();
        let kinds = [("memory", "VmRSS"), ("anonymous", "RssAnon"), ("swapped out", "VmSwap")];
        let files = open_files(pid);
        let limits = parse_proc::<Limits>(&format!("{pid}/limits"));
        let limit = match limits.map(|limits| limits.max_open_files.soft_limit) {
            Some(LimitValue::Value(limit)) => limit as usize,
            Some(LimitValue::Unlimited) | None => usize::MAX,
        };
        let (listening, connections) = sockets(pid, &files);
        let pressure = ["cpu", "io", "memory"].into_iter().filter_map(|name| {
            let text = fs::read_to_string(format!("/proc/pressure/{name}")).ok()?;
            Some((name, text.lines().next()?.to_owned()))
        });
        let directories = locked_directories(pid, &files);
        Some(Self {
            pid,
            command: marked_command(&file("cmdline").unwrap_or_default()),
            version: env!("CARGO_PKG_VERSION"),
            kernel: fs::read_to_string("/proc/sys/kernel/osrelease")
                .map_or_else(|_| "unknown kernel".to_owned(), |it| format!("Linux {}", it.trim())),
            memory: kinds
                .into_iter()
                .filter_map(|(name, key)| Some((name, memory(key)?)))
                .collect(),
            files: (files.len(), limit),
            directories: directories.into_iter().map(|it| DataDirectory::of(pid, it)).collect(),
            listening,
            connections,
            pressure: pressure.collect(),
        })
    }

    /// Reads a node property, `cluster.id` or `node.id`, from a data directory.
    pub fn property(&self, name: &str) -> Option<String> {
        self.directories.iter().find_map(|directory| {
            let text = fs::read_to_string(directory.reachable.join("meta.properties")).ok()?;
            let mut lines = text.lines().filter_map(|line| line.split_once('='));
            let (_, value) = lines.find(|(key, _)| *key == name)?;
            Some(value.trim().to_owned())
        })
    }
}

impl DataDirectory {
    fn of(pid: u32, path: PathBuf) -> Self {
        let reachable = reachable(pid, &path);
        let space = RealDisk.space(&reachable).ok().flatten();
        let bytes = |count: u64| i64::try_from(count).unwrap_or(i64::MAX);
        let space = space.map_or((0, 0), |it| (bytes(it.usable_bytes), bytes(it.total_bytes)));
        let under_way = requests_under_way(&reachable);
        Self { path, reachable, space, under_way }
    }
}

/// Returns the number of in-flight I/O requests on a directory's disk. See
/// Documentation/block/stat.rst in Linux.
fn requests_under_way(directory: &Path) -> Option<u64> {
    let device = rustix::fs::stat(directory).ok()?.st_dev;
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let text = fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")).ok()?;
    text.split_whitespace().nth(8)?.parse().ok()
}

/// Returns the listening sockets and the connections of a process.
fn sockets(pid: u32, files: &[PathBuf]) -> (Vec<ListeningSocket>, Vec<Connection>) {
    let own: BTreeSet<u64> = files
        .iter()
        .filter_map(|file| file.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok())
        .collect();
    let mut listening = Vec::new();
    let mut connections = Vec::new();
    for socket in tcp_sockets(pid).filter(|socket| own.contains(&socket.inode)) {
        let (port, remote) =
            (socket.local_address.port(), socket.remote_address.ip().to_canonical());
        let (unsent, unread) = (socket.tx_queue.into(), socket.rx_queue.into());
        match socket.state {
            TcpState::Listen => listening.push(ListeningSocket { port, waiting: unread }),
            TcpState::Established => connections.push(Connection { port, remote, unsent, unread }),
            _ => {}
        }
    }
    (listening, connections)
}

/// Formats a NUL-separated command line without the values of secret settings. Anything that may
/// contain a name is marked.
fn marked_command(command: &str) -> String {
    let mut is_secret = false;
    let arguments = command.split_terminator('\0').enumerate().map(|(at, argument)| {
        let hides_next = std::mem::replace(&mut is_secret, argument == "--join");
        if hides_next {
            return "(hidden)".to_owned();
        }
        match argument.split_once('=') {
            Some(("--set", setting)) if let Some((name, value)) = setting.split_once('=') => {
                format!("--set={}", marked_setting(name, value))
            }
            Some((name, value)) => marked_setting(name, value),
            None if argument.starts_with("--") || at == 1 && argument == "serve" => {
                argument.to_owned()
            }
            None => marked_value(argument),
        }
    });
    arguments.collect::<Vec<_>>().join(" ")
}

fn marked_setting(name: &str, value: &str) -> String {
    let value = if is_of_secret(name) { "(hidden)".to_owned() } else { marked_value(value) };
    format!("{}={value}", marked_key(name))
}

/// Formats the name of an option or setting, marked unless Milena knows it.
fn marked_key(key: &str) -> String {
    let is_known = key.starts_with("--") || configs::broker(key).is_some_and(|it| it.name == key);
    if is_known { key.to_owned() } else { Name(NameKind::Value, key).to_string() }
}

fn marked_value(value: &str) -> String {
    let is_plain = value.parse::<f64>().is_ok() || ["true", "false"].contains(&value);
    if milena_auth::redact::may_contain_secret(value) {
        return "(hidden)".to_owned();
    }
    if is_plain { value.to_owned() } else { Name(NameKind::Value, value).to_string() }
}

fn is_of_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    name == "--join" || SECRET_WORDS.iter().any(|word| name.contains(word))
}

#[cfg(test)]
mod tests {
    use milena_reports::format::names::{rewrite_names, with_names};

    use super::*;

    /// A shared report must not contain passwords or host names.
    #[test]
    fn secrets_of_the_command_line_are_hidden() {
        let command = [
            "/home/canary/milena",
            "serve",
            "--set",
            "ssl.keystore.password=canary",
            "--set",
            "log.dirs=/data",
            "--set",
            "num.partitions=7",
            "--set",
            "listener.name.canary.x=1",
            "--join",
            "canary-token",
            "--join=canary",
            "--set=ssl.key.password=canary",
        ];
        let marked = marked_command(&(command.join("\0") + "\0"));
        let shown = with_names(&marked);
        assert!(shown.contains("log.dirs=/data") && !shown.contains("canary-token"), "{shown}");
        assert!(!shown.contains("password=canary") && !shown.contains("join=canary"), "{shown}");
        let hidden = rewrite_names(&marked, |_, _| "…".to_owned());
        assert_eq!(
            hidden,
            "… serve --set ssl.keystore.password=(hidden) --set log.dirs=… --set num.partitions=7 \
             --set …=1 --join (hidden) --join=(hidden) --set=ssl.key.password=(hidden)"
        );
    }

    #[test]
    fn credentials_in_a_url_are_hidden() {
        let marked = marked_command("milena\0--set\0milena.otlp.endpoint=https://a:canary@b\0");
        assert!(!with_names(&marked).contains("canary"), "{marked}");
    }

    #[test]
    #[cfg(all(target_os = "linux", not(feature = "portable")))]
    fn own_sockets_are_found_with_their_addresses() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let _ends = (std::net::TcpStream::connect(address).unwrap(), listener.accept().unwrap());
        let report = ProcessReport::read(std::process::id()).unwrap();
        let (port, remote) = (address.port(), address.ip());
        assert!(report.listening.iter().any(|socket| socket.port == port));
        assert!(report.connections.contains(&Connection { port, remote, unsent: 0, unread: 0 }));
        assert!(report.files.0 < report.files.1 && !report.memory.is_empty(), "{report:?}");
    }
}
