//! The live tail. The script polls for the records after a cursor, so one request covers all
//! partitions and holds no connection to their leaders.

use maud::{Html, html};

use super::cursor::{self, Cursor};
use super::list;
use super::selection::{Selection, readable_topic, records_path};
use crate::console::fields::PathName;
use crate::console::topic_header::{TopicTab, topic_page};
use crate::console::ui::format::count;
use crate::console::ui::{FormInput, PageResult};
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;
use crate::records::search::{Direction, SearchRange};

/// The maximum number of records in one response. On a faster topic, older ones are skipped.
const MAX_RECORDS: usize = 100;

/// Renders the switch. `logs` are the offsets that the page has covered; without them, it is a link
/// to the newest records.
pub fn button(topic: &str, filters: &str, logs: Option<&[SearchRange]>) -> Html {
    let path = records_path(topic);
    let ends: Option<Cursor> = logs.map(|logs| {
        let filled = logs.iter().filter(|log| log.until > 0);
        filled.map(|log| (log.partition, log.until)).collect()
    });
    html! {
        @if let Some(ends) = &ends {
            button #tail .button.needs-script type="button" aria-pressed="false"
                data-url={ (path) "/tail" } data-filters=(filters)
                data-cursor=(cursor::format(ends)) { "Live tail" }
        } @else {
            a.button.needs-script href={ (path) "?" (filters) "live=yes" } { "Live tail" }
        }
    }
}

/// Responds with the newest records after the cursor, and the next cursor. This is a POST request
/// only because the cursor of a large topic does not fit into a URL.
pub async fn poll(context: HttpRequestContext, topic: PathName, input: FormInput) -> PageResult {
    let partition_count = readable_topic(&context, &topic, &input)?.partition_count();
    let selection = Selection::read(&input, partition_count)
        .map_err(|_| Failure::bad_request("the filters no longer fit this topic; search again"))?;
    let mut position = cursor::parse(input.text("cursor"))?;
    let ranges = selection.ranges(&context, &topic).await;
    let mut unseen = Vec::new();
    for log in &ranges.logs {
        let from = position.get(&log.partition).copied().unwrap_or(log.from).max(log.from);
        if from < log.until {
            unseen.push(SearchRange { from, ..*log });
        }
    }
    let goal = (Direction::Backward, MAX_RECORDS);
    let found = context.search(&topic, &unseen, &selection.filter, goal, None).await?;
    let mut skipped = 0_i64;
    for (range, left) in unseen.iter().zip(&found.remaining) {
        // A partition from which nothing was read because of an error is retried.
        if left != range || found.failures.iter().all(|(failed, _)| *failed != range.partition) {
            skipped = skipped.saturating_add(left.size());
            position.insert(range.partition, range.until);
        }
    }
    let content = html! {
        div #problems { (list::problems(&ranges.unavailable, &found.failures)) }
        div #undecoded { (list::undecoded(&topic, found.undecoded.as_ref())) }
        div #records data-cursor=(cursor::format(&position)) {
            (list::rows(&topic, &found.records))
            @if skipped > 0 {
                p.record-gap { "Skipped up to " (count(skipped, "record")) " to keep up." }
            }
        }
    };
    Ok(topic_page(&topic, TopicTab::Records).render(&context, &content))
}
