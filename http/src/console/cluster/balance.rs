//! The balancer: each broker before and after, the planned moves, and what blocks a goal.

use std::hash::Hash;

use maud::{Html, html};
use milena_admin::balance::{BalanceCommand, accepted_moves};
use milena_cluster::balance::ledger::BalanceOrders;
use milena_protocol::api::ApiKey;
use milena_protocol::ids::NodeId;
use milena_reports::balance::{BalanceReport, BrokerBalance, BrokerShare};
use milena_reports::format::duration::format_seconds;

use super::header::{
    BALANCE, REASSIGNMENTS, cluster_page, node_link, unavailable_nodes, unresponsive_alert,
};
use crate::console::topic_header::{partition_link, topic_path};
use crate::console::ui::format::{NONE, byte_rate, count, number, size};
use crate::console::ui::{
    ButtonStyle, Form, FormInput, PageResult, Stat, Table, TableQuery, Tone, alert, badge,
    redirect, section, stats, user_link, user_text,
};
use crate::context::error::Failure;
use crate::context::permissions::ALTER_CLUSTER;
use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::TIMEOUT;
use crate::rest::preview::Preview;

pub async fn show(context: HttpRequestContext, query: TableQuery) -> PageResult {
    let (report, survey) =
        tokio::join!(context.balance_report(BALANCE), context.query_brokers(TIMEOUT));
    let (report, unavailable) = (report?, unavailable_nodes(&survey?));
    let mut page = cluster_page(BALANCE).command("milena cluster balance --dry-run").live();
    if report.is_running {
        let text = "Moves in progress are cancelled. Completed moves stay.";
        page = page.action(action(&context, ("stop", ""), "Stop balancing", text, "balance stop"));
    } else if report.planned_moves > 0 {
        let text = format!(
            "The plan has {}, which copy {}. It varies with the load, and the run starts if it has \
             up to {} when you confirm. The balancer keeps adjusting it during the run. Each \
             replica stays until its replacement is in sync, so clients keep running.",
            count(report.planned_moves, "move"),
            size(report.remaining_bytes),
            count(accepted_moves(&report), "move")
        );
        let preview = Preview::of(broker_states(&report)).at_most(accepted_moves(&report));
        let input = FormInput::default();
        let form = form(&context, ("start", ""), ("Balance now", &text), "balance", &input);
        page = page.action(form.preview(&preview).dialog("Balance now", ButtonStyle::Primary));
    }
    let content = html! {
        (unresponsive_alert(&unavailable, "Its load is missing from this plan."))
        (alerts(&report))
        (summary(&report))
        (section("Brokers", &html! {}, &brokers(&context, &query.prefixed("brokers."), &report)))
        (section("Planned moves", &html! {}, &moves(&query, &report)))
        @if !report.pinned_topics.is_empty() {
            @let pinned = pins(&context, &query.prefixed("pins."), &report);
            (section("Pinned topics", &html! {}, &pinned))
        }
    };
    Ok(page.render(&context, &content))
}

fn broker_states(report: &BalanceReport) -> impl Hash {
    report.brokers.iter().map(|it| (it.broker_id, &it.state)).collect::<Vec<_>>()
}

/// Renders a button whose dialog sends a command about a subject to the balancer.
fn action(
    context: &HttpRequestContext,
    (name, subject): (&str, &str),
    label: &str,
    text: &str,
    command: &str,
) -> Html {
    let input = FormInput::default();
    let style = if subject.is_empty() { ButtonStyle::Primary } else { ButtonStyle::Small };
    form(context, (name, subject), (label, text), command, &input).dialog(label, style)
}

fn form<'a>(
    context: &HttpRequestContext,
    (name, subject): (&str, &str),
    (label, text): (&str, &str),
    command: &str,
    input: &'a FormInput,
) -> Form<'a> {
    Form::new(&format!("{name}-{subject}"), label, BALANCE, input)
        .text(text)
        .hidden("command", name)
        .hidden("subject", subject)
        .command(&[&format!("milena cluster {command}")])
        .done("The balancer has accepted the request.")
        .requires(context, ALTER_CLUSTER)
}

fn cancel_drain(context: &HttpRequestContext, node: NodeId) -> Html {
    let (text, command) =
        ("The broker can receive replicas again.", format!("drain {node} --cancel"));
    action(context, ("cancel-drain", &node.to_string()), "Cancel drain", text, &command)
}

/// Renders the balancer's drain of a node that has this many replicas, if there is one.
pub fn drain_status(context: &HttpRequestContext, node: NodeId, replicas: usize) -> Html {
    let orders = BalanceOrders::of(&context.broker.metadata.image());
    let Some(drain) = orders.drains.get(&node) else { return html! {} };
    let title =
        if drain.is_complete { "This node is drained" } else { "This node is being drained" };
    let body = html! {
        @if !drain.is_complete {
            p { (count(replicas, "partition")) " to move. " a href=(BALANCE) { "Show the plan" } }
        }
        div { (cancel_drain(context, node)) }
    };
    alert(Tone::Info, title, &body)
}

pub async fn submit(context: HttpRequestContext, input: FormInput) -> PageResult {
    context.check(ApiKey::IncrementalAlterConfigs, ALTER_CLUSTER)?;
    let subject = input.text("subject");
    let command = match (input.text("command"), subject.parse()) {
        ("start", _) => {
            let report = context.balance_report(BALANCE).await?;
            input.confirm(broker_states(&report))?.check_count(report.planned_moves)?;
            BalanceCommand::Start
        }
        ("stop", _) => BalanceCommand::Stop,
        ("unpin", _) => BalanceCommand::Pin { topic: subject.to_owned(), is_pinned: false },
        ("cancel-drain", Ok(broker)) => BalanceCommand::CancelDrain { broker },
        _ => return Err(Failure::unprocessable("the form is incomplete; reload the page").into()),
    };
    context.command_balancer(command).await?;
    Ok(redirect(BALANCE))
}

fn alerts(report: &BalanceReport) -> Html {
    html! {
        @if let Some(cause) = report.waiting_for.as_ref().filter(|_| report.planned_moves > 0) {
            (alert(Tone::Info, "The balancer is waiting", &html! {
                p { "It waits for " (user_text(cause)) "." }
            }))
        }
        @if !report.blocked.is_empty() {
            (alert(Tone::Warning, "Some goals cannot be reached", &html! {
                @for blocked in &report.blocked { p { "Goal " (blocked.to_string()) "." } }
            }))
        }
    }
}

fn summary(report: &BalanceReport) -> Html {
    let state = match (report.is_running, report.planned_moves) {
        (true, _) => "Balancing",
        _ if !report.brokers_in("draining").is_empty() => "Draining",
        (false, 0) if report.blocked.is_empty() => "Balanced",
        (false, _) => "Uneven",
    };
    let has_bytes = report.remaining_bytes > 0;
    let time = if has_bytes { format_seconds(report.remaining_seconds) } else { NONE.to_owned() };
    let mode = if report.mode == "on" { "Balances by itself" } else { "Balances on request" };
    stats(&[
        Stat::new("State", state).note(mode),
        Stat::new("Planned moves", number(report.planned_moves)),
        Stat::new("In progress", number(report.moves_in_progress)).link(REASSIGNMENTS),
        Stat::new("To copy", size(report.remaining_bytes)),
        Stat::new("Time left", time),
    ])
}

fn capitalized(word: &str) -> String {
    let mut letters = word.chars();
    letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect()
}

fn change(broker: &BrokerBalance, cell: fn(&BrokerShare) -> String) -> Html {
    let (now, after) = (cell(&broker.now), cell(&broker.after));
    html! { span.nowrap { (now) @if now != after { " → " strong { (after) } } } }
}

fn brokers(context: &HttpRequestContext, query: &TableQuery, report: &BalanceReport) -> Html {
    Table::new("Brokers", query, report.brokers.iter().collect())
        .wide("Broker")
        .text("Rack")
        .text("State")
        .number("Replicas")
        .number("Leaders")
        .number("Size")
        .number("Write rate")
        .actions()
        .render(|broker| {
            let (id, state) = (NodeId(broker.broker_id), broker.state.as_str());
            let tone = match state {
                "active" => Tone::Good,
                "down" | "dead" => Tone::Danger,
                _ => Tone::Warning,
            };
            let rate = |share: &BrokerShare| {
                share.bytes_per_second.map_or_else(|| NONE.to_owned(), |it| byte_rate(it as f64))
            };
            vec![
                node_link(id),
                html! { (user_text(broker.rack.as_deref().unwrap_or(NONE))) },
                badge(tone, &capitalized(state)),
                change(broker, |share| number(share.replicas)),
                change(broker, |share| number(share.leaders)),
                change(broker, |share| size(share.bytes)),
                change(broker, rate),
                html! {
                    @if matches!(state, "draining" | "drained") { (cancel_drain(context, id)) }
                },
            ]
        })
}

fn moves(query: &TableQuery, report: &BalanceReport) -> Html {
    let ids = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(", ");
    Table::new("Planned moves", query, report.moves.iter().collect())
        .search("Filter by topic", |step| vec![&step.topic_name])
        .wide("Partition")
        .text("Replicas now")
        .text("Replicas afterwards")
        .number("To copy")
        .text("Reason")
        .empty("Nothing to move", "")
        .render(|step| {
            vec![
                partition_link(&step.topic_name, step.partition_id),
                html! { (ids(&step.from)) },
                html! { (ids(&step.to)) },
                html! { (size(step.bytes)) },
                html! { (step.reason) },
            ]
        })
}

fn pins(context: &HttpRequestContext, query: &TableQuery, report: &BalanceReport) -> Html {
    let text = "The balancer may then move the topic's replicas and leaders.";
    Table::new("Pinned topics", query, report.pinned_topics.iter().collect())
        .wide("Topic")
        .actions()
        .render(|topic| {
            let command = format!("balance unpin {topic}");
            let unpin = action(context, ("unpin", topic.as_str()), "Unpin", text, &command);
            vec![user_link(&topic_path(topic), topic), unpin]
        })
}
