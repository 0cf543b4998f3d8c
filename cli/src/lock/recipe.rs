//! ZooKeeper's lock recipe. Each contender creates an ephemeral sequential child of the lock's
//! znode and watches its predecessor. The lowest sequence number holds the lock.
//!
//! Children are named as by Curator and go-zookeeper. Any child whose name ends in a sequence
//! number counts as a contender, which includes kazoo's.

use std::io;

use milena_zookeeper::wire::{Create, CreateMode, ErrorCode, Request};
use ring::rand::SystemRandom;

use crate::output::print_stderr;
use crate::zookeeper::error::SessionError;
use crate::zookeeper::path;
use crate::zookeeper::session::Session;

const SEQUENCE_DIGITS: usize = 10;

/// A contender for a lock.
pub struct Contender<'a> {
    lock: &'a str,
    /// The unique start of its child's name, which identifies the child after a lost response.
    prefix: String,
    /// The child's data, which tells people who holds the lock.
    description: String,
    has_reported_wait: bool,
}

/// The znode of the holder of a lock.
pub struct Holder {
    pub path: String,
    /// The zxid of its creation, which is higher than that of every earlier holder.
    pub token: i64,
}

impl<'a> Contender<'a> {
    pub fn new(lock: &'a str) -> io::Result<Self> {
        let random = ring::rand::generate::<[u8; 16]>(&SystemRandom::new());
        let random = random.map_err(|_| io::Error::other("the system has no random numbers"))?;
        let host = rustix::system::uname();
        Ok(Self {
            lock,
            prefix: format!("_c_{:032x}-lock-", u128::from_be_bytes(random.expose())),
            description: format!("{}:{}", host.nodename().to_string_lossy(), std::process::id()),
            has_reported_wait: false,
        })
    }

    /// Takes the lock. If it is held, waits for it, or returns `None` unless `waits`. Can be called
    /// again after any error.
    pub async fn acquire(
        &mut self,
        session: &mut Session,
        waits: bool,
    ) -> Result<Option<Holder>, SessionError> {
        loop {
            while session.pending_notice().is_some() {}
            let queue = self.queue(session).await?;
            let Some(position) = queue.iter().position(|name| name.starts_with(&self.prefix))
            else {
                self.enqueue(session).await?;
                continue;
            };
            if position > 0 && !waits {
                return Ok(None);
            }
            // The holder watches its own znode, and the others their predecessor.
            let path = path::child(self.lock, &queue[position.saturating_sub(1)]);
            let reply = session.call(Request::GetData { path: &path, watch: true }).await?;
            match reply.data() {
                Ok((_, stat)) if position == 0 => {
                    return Ok(Some(Holder { path, token: stat.czxid }));
                }
                Ok(_) => {
                    if !std::mem::replace(&mut self.has_reported_wait, true) {
                        print_stderr(format_args!("milena lock: waiting for {}", self.lock));
                    }
                    session.next_notice().await?;
                }
                Err(SessionError::Rejected(ErrorCode::NoNode)) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the names of all contenders, the holder first.
    async fn queue(&self, session: &mut Session) -> Result<Vec<String>, SessionError> {
        // After a reconnect, the read must include a create whose response was lost.
        session.call(Request::Sync { path: self.lock }).await?;
        let reply = session.call(Request::GetChildren { path: self.lock, watch: false }).await?;
        let mut names = match reply.children() {
            Err(SessionError::Rejected(ErrorCode::NoNode)) => Vec::new(),
            result => result?,
        };
        names.retain(|name| sequence(name).is_some());
        names.sort_by_key(|name| sequence(name));
        Ok(names.into_iter().map(str::to_owned).collect())
    }

    async fn enqueue(&self, session: &mut Session) -> Result<(), SessionError> {
        let path = path::child(self.lock, &self.prefix);
        let create =
            Create::new(&path, self.description.as_bytes(), CreateMode::EphemeralSequential);
        let created = match session.call(Request::Create(create)).await?.check() {
            Err(SessionError::Rejected(ErrorCode::NoNode)) => {
                session.create_ancestors(&path, CreateMode::Container).await
            }
            result => result,
        };
        match created {
            // The server has removed an empty container in between.
            Err(SessionError::Rejected(ErrorCode::NoNode)) => Ok(()),
            result => result,
        }
    }
}

fn sequence(name: &str) -> Option<&str> {
    let digits = name.get(name.len().checked_sub(SEQUENCE_DIGITS)?..)?;
    digits.bytes().all(|byte| byte.is_ascii_digit()).then_some(digits)
}
