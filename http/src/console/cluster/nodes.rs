//! The nodes page: brokers, their share of the partitions, and the metadata quorum.

use maud::{Html, html};
use milena_broker::access::RequestedApi;
use milena_client::admin::DescribedBroker;
use milena_client::admin::QuorumStatus;
use milena_protocol::ids::NodeId;
use milena_reports::format::duration::format_duration;
use milena_reports::health::BrokerSurvey;

use super::disks::fullest_disk;
use super::header::node_link;
use super::leaders::{NodeLoad, election_notice, loads};
use crate::console::ui::format::{NONE, count, number};
use crate::console::ui::{
    Page, PageResult, Section, Table, TableQuery, Tone, alert, badge, section, unbroken_text,
    usage, user_text,
};
use crate::context::error::Failure;
use crate::context::permissions::DESCRIBE_CLUSTER;
use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::TIMEOUT;

/// A broker with its state and load.
pub struct BrokerRow {
    pub broker: DescribedBroker,
    pub load: NodeLoad,
    /// Whether it is unfenced and responds.
    pub is_online: bool,
    pub state: Html,
    pub is_controller: bool,
    /// The used fraction of its fullest disk.
    pub disk: Option<f64>,
}

impl BrokerRow {
    pub async fn all(
        context: &HttpRequestContext,
        reports: &BrokerSurvey,
    ) -> Result<Vec<Self>, Failure> {
        let brokers = context.registered_brokers().await?;
        let loads = loads(&context.broker.metadata.image());
        let controller = context.broker.controllers.local.quorum().leader;
        let row = |broker: DescribedBroker| {
            let id = broker.node_id;
            let unresponsive = reports.unavailable.silent.iter().find(|it| it.node_id == id);
            let is_fenced = reports.unavailable.fenced.iter().any(|it| it.node_id == id);
            let state = match unresponsive.map(|it| it.silent_for) {
                _ if is_fenced => badge(Tone::Danger, "Offline (fenced)"),
                Some(Some(time)) => {
                    badge(Tone::Danger, &format!("Not responding for {}", format_duration(time)))
                }
                Some(None) => badge(Tone::Danger, "Not responding"),
                None if reports.pending.contains(&id) => badge(Tone::Warning, "Slow to respond"),
                None => badge(Tone::Good, "Online"),
            };
            Self {
                load: loads.get(&id).copied().unwrap_or_default(),
                is_online: !is_fenced && unresponsive.is_none(),
                state,
                is_controller: id == controller,
                disk: fullest_disk(reports, id),
                broker,
            }
        };
        Ok(brokers.into_iter().map(row).collect())
    }

    pub fn address(&self) -> String {
        self.broker.address.clone()
    }
}

pub async fn show(context: HttpRequestContext, query: TableQuery) -> PageResult {
    context.check(RequestedApi::Http("/console/nodes"), DESCRIBE_CLUSTER)?;
    let (reports, quorum) =
        tokio::join!(context.query_brokers(TIMEOUT), context.query_quorum(TIMEOUT));
    let brokers = BrokerRow::all(&context, &reports?).await?;
    let online = brokers.iter().filter(|row| row.is_online).count();
    let summary = format!("{online} of {} online", count(brokers.len(), "broker"));
    let led_by_others = brokers.iter().map(|row| row.load.led_by_others).sum();
    let quorum = match &quorum.current() {
        Some(quorum) => quorum_table(&query.prefixed("quorum."), quorum),
        None => {
            let body =
                html! { p { "Metadata cannot change until a majority of the voters runs." } };
            alert(Tone::Danger, "No active controller is responding", &body)
        }
    };
    let content = html! {
        (election_notice(&context, led_by_others, None))
        (broker_table(&query, brokers))
        (section("Metadata quorum", &html! {}, &quorum))
    };
    let page = Page::new(Section::Nodes, "Nodes").description(&summary);
    Ok(page.command("milena cluster info").live().render(&context, &content))
}

pub fn broker_table(query: &TableQuery, brokers: Vec<BrokerRow>) -> Html {
    Table::new("Brokers", query, brokers)
        .default_sort("node")
        .wide("Broker")
        .sort("node", |row| row.broker.node_id.0.into())
        .text("State")
        .text("Address")
        .optional()
        .text("Rack")
        .sort("rack", |row| row.broker.rack.as_deref().unwrap_or_default().into())
        .optional()
        .number("Leaders")
        .sort("leaders", |row| row.load.leaders.into())
        .number("Replicas")
        .sort("replicas", |row| row.load.replicas.into())
        .wide("Disk usage")
        .sort("disk", |row| row.disk.unwrap_or(-1.0).into())
        .render(|row| {
            vec![
                html! {
                    (node_link(row.broker.node_id))
                    @if row.is_controller { " " (badge(Tone::Info, "Active controller")) }
                },
                row.state.clone(),
                unbroken_text(&row.address()),
                user_text(row.broker.rack.as_deref().unwrap_or(NONE)),
                html! { (number(row.load.leaders)) },
                html! { (number(row.load.replicas)) },
                row.disk.map_or_else(|| html! { (NONE) }, |used| usage("Disk usage", used)),
            ]
        })
}

fn quorum_table(query: &TableQuery, quorum: &QuorumStatus) -> Html {
    let role = |node: NodeId, role| if node == quorum.leader_id { "Leader" } else { role };
    let voters = quorum.voters.iter().map(|replica| (replica, role(replica.node_id, "Voter")));
    let observers = quorum.observers.iter().map(|replica| (replica, "Observer"));
    Table::new("Metadata quorum", query, voters.chain(observers).collect())
        .text("Node")
        .text("Role")
        .number("Lag in records")
        .render(|(replica, role)| {
            vec![
                html! { "Node " (replica.node_id) },
                html! { (role) },
                html! { (number(quorum.lag(replica))) },
            ]
        })
}
