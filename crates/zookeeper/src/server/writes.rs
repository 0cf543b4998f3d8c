//! Writes, and the watch events that they cause.
//!
//! A failed write also waits for a new round. Otherwise a deposed leader could reject a
//! compare-and-set on the basis of a stale version.

use std::sync::Arc;

use super::state::{Caller, Server, is_planted};
use crate::acl::StoredAcl;
use crate::path;
use crate::transaction::{Change, Transaction};
use crate::wire::{
    Acl, ErrorCode, EventType, MultiResult, Opcode, Request, Response, Stat, WatchEvent,
};

/// Imported zxids must leave enough epochs for the future.
const MAX_IMPORTED_ZXID: i64 = 1 << 62;

enum Outcome {
    Empty,
    Created(Arc<str>, Stat),
    Stat(Stat),
}

impl Outcome {
    /// Returns the response, with the opcode under which a multi reports it.
    fn response(&self, opcode: Opcode) -> (Opcode, Response<'_>) {
        match self {
            Self::Empty => (opcode, Response::Empty),
            Self::Created(path, _) if opcode == Opcode::Create => (opcode, Response::Path(path)),
            Self::Created(path, stat) => (Opcode::Create2, Response::Created(path, *stat)),
            Self::Stat(stat) => (opcode, Response::Stat(*stat)),
        }
    }
}

impl Server {
    pub(super) fn respond_after_commit(
        &mut self,
        caller: &Caller,
        result: Result<Response<'_>, ErrorCode>,
    ) {
        let barrier = (self.journal.demand_round(), self.zxids.latest);
        caller.respond(&mut self.outboxes, barrier, result);
    }

    pub(super) fn write(&mut self, caller: &Caller, request: &Request<'_>) {
        let mut transaction = self.begin_transaction();
        let outcome = match apply(&mut transaction, caller, request) {
            Ok(outcome) => outcome,
            Err(error) => {
                transaction.roll_back();
                return self.respond_after_commit(caller, Err(error));
            }
        };
        let changes = transaction.commit();
        let response = Ok(outcome.response(request.opcode()).1);
        if is_planted!(self, EventsAfterResponse) {
            self.respond_after_commit(caller, response);
            return self.publish(&changes);
        }
        self.publish(&changes);
        self.respond_after_commit(caller, response);
    }

    pub(super) fn write_multi(&mut self, caller: &Caller, operations: &[Request<'_>]) {
        let mut transaction = self.begin_transaction();
        let mut outcomes = Vec::with_capacity(operations.len());
        for operation in operations {
            match apply(&mut transaction, caller, operation) {
                Ok(outcome) => outcomes.push(outcome),
                Err(error) => {
                    transaction.roll_back();
                    let mut results = vec![MultiResult::RolledBack; outcomes.len()];
                    results.push(MultiResult::Failed(error));
                    let not_tried = MultiResult::Failed(ErrorCode::RuntimeInconsistency);
                    results.resize(operations.len(), not_tried);
                    return self.respond_after_commit(caller, Ok(Response::Multi(results)));
                }
            }
        }
        let changes = transaction.commit();
        self.publish(&changes);
        let results = outcomes.iter().zip(operations).map(|(outcome, operation)| {
            let (opcode, response) = outcome.response(operation.opcode());
            MultiResult::Done(opcode, response)
        });
        self.respond_after_commit(caller, Ok(Response::Multi(results.collect())));
    }

    pub(super) fn import(
        &mut self,
        caller: &Caller,
        path: &str,
        data: Option<&[u8]>,
        acl: &[Acl<'_>],
        stat: &Stat,
    ) {
        let source_zxid = stat.czxid.max(stat.mzxid).max(stat.pzxid);
        if !caller.identities.is_super_user {
            return self.respond_after_commit(caller, Err(ErrorCode::NoAuth));
        }
        if source_zxid > MAX_IMPORTED_ZXID {
            return self.respond_after_commit(caller, Err(ErrorCode::BadArguments));
        }
        self.zxids.raise_above(source_zxid);
        let mut transaction = self.begin_transaction();
        let result = transaction.import(path, data, acl, stat);
        if result.is_ok() {
            let changes = transaction.commit();
            self.publish(&changes);
            self.untracked_zxid = self.zxids.latest;
        } else {
            transaction.roll_back();
        }
        self.respond_after_commit(caller, result.map(|()| Response::Empty));
    }

    /// Ends a session and deletes its ephemeral nodes. The caller closes its connection.
    pub(super) fn end_session(&mut self, session: i64) {
        self.sessions.remove(session);
        let mut transaction = self.begin_transaction();
        transaction.end_session(session);
        let changes = transaction.commit();
        self.publish(&changes);
    }

    pub(super) fn delete_expired(&mut self, path: &str) {
        let mut transaction = self.begin_transaction();
        transaction.remove(path);
        let changes = transaction.commit();
        self.publish(&changes);
    }

    fn begin_transaction(&mut self) -> Transaction<'_> {
        let entries = self.journal.begin_operation(self.zxids.latest);
        let stamp = (self.zxids.latest + 1, self.now.wall_ms);
        Transaction::new(&mut self.tree, entries, stamp, self.settings.max_tree_bytes)
    }

    /// Consumes the transaction's zxid, and queues its events.
    fn publish(&mut self, changes: &[Change]) {
        self.zxids.latest += 1;
        self.write_count += 1;
        for change in changes {
            match change.event_type {
                Some(event_type) => {
                    self.notify(WatchEvent { event_type, path: &change.path }, &change.acl);
                }
                None => self.untracked_zxid = self.zxids.latest,
            }
            if let (Some((acl, _)), Some(path)) = (&change.parent, path::parent(&change.path)) {
                self.notify(WatchEvent { event_type: EventType::ChildrenChanged, path }, acl);
            }
        }
    }

    fn notify(&mut self, event: WatchEvent<'_>, acl: &StoredAcl) {
        let (round, zxid) = (self.journal.demand_round(), self.zxids.latest);
        for connection in self.watches.fire(event.path, event.event_type) {
            let watcher = self.connections.get(&connection);
            if watcher.is_some_and(|watcher| acl.permits(&watcher.identities, Acl::READ)) {
                self.outboxes.push(connection, round, 0, |out| event.encode(zxid, out));
            }
        }
        self.evict_slow_readers();
    }
}

fn apply(
    transaction: &mut Transaction<'_>,
    caller: &Caller,
    request: &Request<'_>,
) -> Result<Outcome, ErrorCode> {
    let identities = &caller.identities;
    match request {
        Request::Create(create) => {
            let (path, stat) = transaction.create(create, caller.session, identities)?;
            Ok(Outcome::Created(path, stat))
        }
        Request::Delete { path, version } => {
            transaction.delete(path, *version, identities).map(|()| Outcome::Empty)
        }
        Request::SetData { path, data, version } => {
            transaction.set_data(path, *data, *version, identities).map(Outcome::Stat)
        }
        Request::SetAcl { path, acl, version } => {
            transaction.set_acl(path, acl, *version, identities).map(Outcome::Stat)
        }
        Request::Check { path, version } => {
            transaction.check(path, *version, identities).map(|()| Outcome::Empty)
        }
        _ => Err(ErrorCode::BadArguments),
    }
}
