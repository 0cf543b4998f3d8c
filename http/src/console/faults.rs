//! The page of `milena dev` that stops nodes and edits fault rules. The control server serves it,
//! and redirects to a running node for all other pages.

use std::str::FromStr;

use axum::http::request::Parts;
use axum::response::Response;
use bytes::Bytes;
use maud::{Html, html};
use milena_reports::dev::cluster::{DevNode, NodeState};
use milena_reports::dev::rules::{ACTIONS, FaultRule, RuleReport};

use super::assets::{self, FileName};
use super::ui::{
    ButtonStyle, Field, Form, FormError, FormInput, Page, PageResult, Section, Table, TableQuery,
    Tone, alert, badge, card, redirect, section, user_text,
};
use crate::context::dev_cluster::{DevControl, act_on_node, add_rule, remove_rule};
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;

const PATH: &str = "/console/faults";

pub async fn redirect_from_node(context: HttpRequestContext) -> PageResult {
    let missing = || Failure::not_found("only `milena dev` injects faults");
    let channel = context.broker.faults.get().ok_or_else(missing)?;
    Ok(redirect(&format!("{}{PATH}", channel.control_url)))
}

/// Responds to a request for the console at the control server. `path` has its segments.
pub async fn respond(
    control: &dyn DevControl,
    head: &Parts,
    path: &[&str],
    body: Bytes,
) -> PageResult {
    match (head.method.as_str(), path) {
        (_, [""]) => {}
        ("GET", [_, "faults"]) => return Ok(show(control, &TableQuery::of_request(head)?)),
        ("GET", [_, "assets", name]) => {
            return Ok(assets::serve(FileName((*name).to_owned())).await?);
        }
        ("POST", [_, "faults"]) => {
            return Ok(submit_rule(control, FormInput::of_request(head, body)?));
        }
        ("POST", [_, "faults", id, "remove"]) => remove_rule(control, id)?,
        ("POST", [_, "faults", "nodes", id, action]) => {
            _ = act_on_node(control, id, action).await?
        }
        _ => {
            let nodes = control.describe().nodes;
            if let Some(node) = nodes.iter().find(|node| node.state == NodeState::Running) {
                return Ok(redirect(&format!("{}{}", node.http_url, head.uri.path())));
            }
        }
    }
    Ok(redirect(PATH))
}

fn show(control: &dyn DevControl, query: &TableQuery) -> Response {
    let cluster = control.describe();
    let has_quorum = cluster.has_quorum();
    let nodes = Table::new("Nodes", &query.prefixed("nodes."), cluster.nodes)
        .text("Node")
        .text("State")
        .text("Address")
        .actions();
    let rules = Table::new("Rules", query, control.rules().reports())
        .text("Rule")
        .text("API")
        .wide("Requests")
        .text("Action")
        .number("Hits")
        .actions()
        .empty("No rules", "Add a rule to fail or delay the requests of clients.");
    let content = html! {
        @if !has_quorum {
            (alert(Tone::Warning, "The cluster has no quorum. Restart or resume nodes.", &html! {}))
        }
        (section("Nodes", &html! {}, &nodes.render(node_cells)))
        (section("Rules", &html! {}, &rules.render(rule_cells)))
    };
    Page::new(Section::Faults, "Faults")
        .description("Test how your application handles failed nodes and requests.")
        .action(rule_form(&FormInput::default()).dialog("Add rule", ButtonStyle::Primary))
        .command(format!("milena fault list --url {}", cluster.control_url))
        .live()
        .respond(None, &content)
}

fn node_cells(node: &DevNode) -> Vec<Html> {
    let (tone, state, actions): (_, _, &[&str]) = match node.state {
        NodeState::Starting => (Tone::Info, "Starting", &["Kill"]),
        NodeState::Running => (Tone::Good, "Running", &["Freeze", "Kill", "Restart"]),
        NodeState::Frozen => (Tone::Warning, "Frozen", &["Resume", "Kill", "Restart"]),
        NodeState::Stopped => (Tone::Danger, "Stopped", &["Restart"]),
    };
    let buttons = buttons(&format!("node {}", node.id), &format!("nodes/{}", node.id), actions);
    vec![html! { (node.id) }, badge(tone, state), html! { (node.address) }, buttons]
}

fn rule_cells(rule: &RuleReport) -> Vec<Html> {
    let remove = buttons(&format!("rule {}", rule.id), &rule.id.to_string(), &["Remove"]);
    rule.cells().iter().map(|cell| user_text(cell)).chain([remove]).collect()
}

/// Renders buttons that act at once. Each posts to its label in lower case, below `path`.
fn buttons(subject: &str, path: &str, labels: &[&str]) -> Html {
    html! {
        form method="post" {
            @for label in labels {
                " "
                button.button.small formaction={ (PATH) "/" (path) "/" (label.to_lowercase()) }
                    aria-label={ (label) " " (subject) } { (label) }
            }
        }
    }
}

fn rule_form(input: &FormInput) -> Form<'_> {
    let apis = ["Produce", "Fetch", "OffsetCommit", "EndTxn"].map(|api| (api, api));
    let selector = |name, label| Field::text(name, label).placeholder("Any");
    Form::new("rule", "Add rule", PATH, input)
        .field(Field::text("api", "API").value("Produce").presets(&apis).required())
        .field(
            Field::select("action", "Action", &ACTIONS.map(|action| (action, action)))
                .help("`drop-response` applies the request, and then closes the connection."),
        )
        .row(&[
            Field::text("error", "Error").help("For `error`, such as `NOT_ENOUGH_REPLICAS`."),
            Field::text("delay_ms", "Delay").help("For `delay`, in milliseconds."),
        ])
        .row(&[selector("topic", "Topic"), selector("partition", "Partition")])
        .row(&[selector("group", "Group"), selector("client_id", "Client id")])
        .row(&[
            selector("node", "Node"),
            Field::text("count", "Number of requests").placeholder("No limit"),
        ])
        .done("Rule added.")
}

fn submit_rule(control: &dyn DevControl, input: FormInput) -> Response {
    let added = parse_rule(&input).and_then(|rule| {
        add_rule(control, rule).map_err(|error| FormError::invalid(error.field, error.message))
    });
    let Err(error) = added else { return redirect(PATH) };
    let input = input.rejected(error);
    let page = Page::new(Section::Faults, "Faults").status(input.status());
    page.respond(None, &card("Add rule", &rule_form(&input).render()))
}

fn parse_rule(input: &FormInput) -> Result<FaultRule, FormError> {
    Ok(FaultRule {
        api: input.text("api").to_owned(),
        action: input.text("action").to_owned(),
        error: optional(input, "error")?,
        delay_ms: optional(input, "delay_ms")?,
        topic: optional(input, "topic")?,
        partition: optional(input, "partition")?,
        group: optional(input, "group")?,
        client_id: optional(input, "client_id")?,
        node: optional(input, "node")?,
        count: optional(input, "count")?,
    })
}

/// Parses text or a number, unless the field is empty.
fn optional<T: FromStr>(input: &FormInput, field: &str) -> Result<Option<T>, FormError> {
    let text = Some(input.text(field)).filter(|text| !text.is_empty());
    text.map(str::parse)
        .transpose()
        .map_err(|_| FormError::invalid(field, "enter a positive whole number"))
}
