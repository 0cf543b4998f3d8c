//! The locks and the sessions of the ZooKeeper listener.
//!
//! The server has no notion of a lock, so locks are recognized by the names that the usual recipes
//! give their ephemeral znodes.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::response::Response;
use maud::{Html, html};
use milena_broker::access::{AclOperation, AclResource};
use milena_cluster::metadata::image::ZOOKEEPER_TOPIC;
use milena_protocol::api::ApiKey;
use milena_reports::zookeeper_status::{self, EphemeralNode, ZooKeeperSession, ZooKeeperStatus};
use tokio::time::timeout;

use super::ui::format::{NONE, count, millis, number};
use super::ui::{
    Page, PageFailure, PageResult, Section, Table, TableQuery, Tone, alert, long_text,
    unbroken_text, user_text,
};
use crate::context::error::Failure;
use crate::context::permissions::DESCRIBE_CLUSTER;
use crate::context::request_context::HttpRequestContext;

const SESSIONS_PATH: &str = "/console/locks/sessions";
/// How long a page waits for the leader of the service.
const TIME_LIMIT: Duration = Duration::from_secs(2);
/// What precedes the sequence number of a contender in Curator, kazoo and go-zookeeper.
const EXCLUSIVE_MARKERS: [&str; 4] = ["lock-", "latch-", "__lock__", "__WRIT__"];
const SHARED_MARKERS: [&str; 2] = ["__rlock__", "__READ__"];
const SEQUENCE_DIGITS: usize = 10;
/// The maximum number of znodes listed for a session.
const MAX_LISTED_ZNODES: usize = 5;

struct Contender<'a> {
    session: &'a ZooKeeperSession,
    znode: &'a EphemeralNode,
    is_shared: bool,
}

/// A holder of a lock. A shared lock can have several.
struct LockRow<'a> {
    path: &'a str,
    holder: Contender<'a>,
    waiting: usize,
}

/// Returns the path of the lock that a znode contends for, and whether it would share it.
fn lock_of(znode: &str) -> Option<(&str, bool)> {
    let (prefix, sequence) = znode.split_at_checked(znode.len().checked_sub(SEQUENCE_DIGITS)?)?;
    let (parent, name) = prefix.rsplit_once('/')?;
    let has = |markers: &[&str]| markers.iter().any(|marker| name.ends_with(marker));
    let is_contender = sequence.bytes().all(|byte| byte.is_ascii_digit())
        && (has(&EXCLUSIVE_MARKERS) || has(&SHARED_MARKERS));
    is_contender.then(|| (if parent.is_empty() { "/" } else { parent }, has(&SHARED_MARKERS)))
}

fn lock_rows(sessions: &[ZooKeeperSession]) -> Vec<LockRow<'_>> {
    let mut queues: BTreeMap<&str, Vec<Contender<'_>>> = BTreeMap::new();
    for session in sessions {
        for znode in &session.ephemeral_nodes {
            if let Some((path, is_shared)) = lock_of(&znode.path) {
                queues.entry(path).or_default().push(Contender { session, znode, is_shared });
            }
        }
    }
    let mut rows = Vec::new();
    for (path, mut queue) in queues {
        queue.sort_by_key(|contender| contender.znode.czxid);
        let holders = queue.iter().take_while(|contender| contender.is_shared).count().max(1);
        let waiting = queue.split_off(holders).len();
        rows.extend(queue.into_iter().map(|holder| LockRow { path, holder, waiting }));
    }
    rows
}

async fn describe(context: &HttpRequestContext) -> Result<Option<ZooKeeperStatus>, PageFailure> {
    context.check(ApiKey::DescribeCluster, DESCRIBE_CLUSTER)?;
    context
        .check(ApiKey::Metadata, (AclOperation::Describe, AclResource::Topic(ZOOKEEPER_TOPIC)))?;
    let admin = context.admin();
    let status = timeout(TIME_LIMIT, zookeeper_status::describe(&admin))
        .await
        .map_err(|_| Failure::not_ready("the leader of the ZooKeeper service is not responding"))?;
    let status = status.map_err(Failure::from)?;
    if status.is_none() && context.broker.metadata.image().topic(ZOOKEEPER_TOPIC).is_some() {
        let message = "the ZooKeeper service has no leader, so its locks and sessions are unknown";
        return Err(Failure::not_ready(message).into());
    }
    Ok(status)
}

fn sessions_of(status: Option<&ZooKeeperStatus>) -> &[ZooKeeperSession] {
    status.map(|status| status.sessions.as_slice()).unwrap_or_default()
}

pub async fn show(context: HttpRequestContext, query: TableQuery) -> PageResult {
    let status = describe(&context).await?;
    let (now, rows) = (context.broker.clock.now(), lock_rows(sessions_of(status.as_ref())));
    let hint = "Locks of `milena lock` and of ZooKeeper clients appear here.";
    let table = Table::new("Locks", &query, rows)
        .search("Filter by lock", |row| vec![row.path])
        .default_sort("lock")
        .wide("Lock")
        .sort("lock", |row| row.path.into())
        .wide("Holder")
        .text("Session")
        .optional()
        .number("Fencing token")
        .number("Requested")
        .optional()
        .number("Waiting")
        .sort("waiting", |row| row.waiting.into())
        .empty("No locks are held", hint)
        .render(|LockRow { path, holder, waiting }| {
            let age_ms = (now.0 - holder.znode.created_ms).max(0);
            vec![
                long_text(path),
                client(holder.session),
                session_id(holder.session),
                html! { (holder.znode.czxid) },
                html! { (millis(age_ms as f64)) " ago" },
                html! { (number(*waiting)) },
            ]
        });
    Ok(render(&context, status.as_ref(), Section::Locks.path(), &table))
}

pub async fn show_sessions(context: HttpRequestContext, query: TableQuery) -> PageResult {
    let status = describe(&context).await?;
    let hint = "ZooKeeper clients connect to `milena.zookeeper.listeners`.";
    let table = Table::new("Sessions", &query, sessions_of(status.as_ref()).iter().collect())
        .search("Filter by znode or identity", |session| {
            let paths = session.ephemeral_nodes.iter().map(|znode| &znode.path);
            paths.chain(&session.identities).map(String::as_str).collect()
        })
        .text("Session")
        .wide("Client")
        .number("Timeout")
        .optional()
        .wide("Ephemeral znodes")
        .sort("znodes", |session| session.ephemeral_nodes.len().into())
        .empty("No sessions", hint)
        .render(|session| {
            let znodes = &session.ephemeral_nodes;
            vec![
                session_id(session),
                client(session),
                html! { (millis(f64::from(session.timeout_ms))) },
                html! {
                    @if znodes.is_empty() { (NONE) }
                    @for znode in znodes.iter().take(MAX_LISTED_ZNODES) {
                        div { (long_text(&znode.path)) }
                    }
                    @if znodes.len() > MAX_LISTED_ZNODES {
                        div.quiet { "and " (number(znodes.len() - MAX_LISTED_ZNODES)) " more" }
                    }
                },
            ]
        });
    Ok(render(&context, status.as_ref(), SESSIONS_PATH, &table))
}

fn session_id(session: &ZooKeeperSession) -> Html {
    html! { code { (format!("{:#x}", session.id)) } }
}

fn client(session: &ZooKeeperSession) -> Html {
    html! {
        @match &session.address {
            Some(address) => { (unbroken_text(address)) }
            None => { span.quiet { "disconnected" } }
        }
        @for identity in &session.identities { div.quiet { (user_text(identity)) } }
    }
}

fn render(
    context: &HttpRequestContext,
    status: Option<&ZooKeeperStatus>,
    path: &str,
    table: &Html,
) -> Response {
    let content = html! {
        @if status.is_some_and(|status| status.is_truncated) {
            (alert(Tone::Warning, "This list is incomplete", &html! {
                p { "There are too many sessions or ephemeral znodes. A contender that is shown as \
                     the holder of a lock may be waiting." }
            }))
        }
        (table)
    };
    let page = Page::new(Section::Locks, "Locks")
        .description(&count(status.map_or(0, |status| status.session_count), "ZooKeeper session"))
        .tab("Locks", Section::Locks.path(), path != SESSIONS_PATH)
        .tab("Sessions", SESSIONS_PATH, path == SESSIONS_PATH);
    page.live().render(context, &content)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_znodes_of_the_usual_recipes_are_contenders() {
        assert_eq!(lock_of("/a/b/_c_1f-lock-0000000007"), Some(("/a/b", false)));
        assert_eq!(lock_of("/1f__lock__0000000007"), Some(("/", false)));
        assert_eq!(lock_of("/a/_c_1f-__READ__0000000007"), Some(("/a", true)));
        for other in ["/a/member-0000000007", "/a/lock-000000000x", "/leader", "/ééééé1"] {
            assert_eq!(lock_of(other), None, "{other}");
        }
    }
}
