//! Renders a schema's text, and the difference between two.

use maud::{Html, html};
use milena_runtime::system::blocking::run_blocking_in_place;
use milena_schemas::difference::{DiffLine, compare, readable};
use milena_schemas::registry::StoredSchema;
use milena_schemas::schema::SchemaType;
use milena_schemas::sources::SchemaReference;

use crate::console::ui::escape;
use crate::console::ui::format::count;

/// Browsers are slow to lay out more lines than this.
const MAX_LINES: usize = 20_000;
/// The number of unchanged lines that are shown before and after a change.
const CONTEXT_LINES: usize = 8;

/// Renders indented text, with a copy button if it is complete.
pub fn schema_text(kind: SchemaType, text: &str) -> Html {
    let text = run_blocking_in_place(|| readable(kind, text));
    let end = text.match_indices('\n').nth(MAX_LINES - 1).map(|(end, _)| end);
    html! {
        div.schema {
            pre { (escape(&text[..end.unwrap_or(text.len())])) }
            @if end.is_some() { (truncation()) } @else {
                button.copy.needs-script type="button" aria-label="Copy the text" { "Copy" }
            }
        }
    }
}

fn truncation() -> Html {
    html! { p.quiet { "Only the first " (count(MAX_LINES, "line")) " are shown." } }
}

/// Writes a reference as the form for a new version reads it.
pub fn reference_line(reference: &SchemaReference) -> String {
    format!("{}={}@{}", reference.name, reference.subject, reference.version)
}

/// Returns the lines by which a schema is compared: its text and its references.
pub fn comparable(kind: SchemaType, text: &str, references: &[SchemaReference]) -> String {
    let mut lines = run_blocking_in_place(|| readable(kind, text));
    lines.extend(references.iter().map(|it| format!("\nReference: {}", reference_line(it))));
    lines
}

/// As [`comparable`], followed by the metadata and the rules.
pub fn comparable_with_details(schema: &StoredSchema) -> String {
    let mut lines = comparable(schema.kind, &schema.text, schema.references());
    for (name, document) in [("Metadata", schema.metadata()), ("Rules", schema.rule_set())] {
        let text = document.map(|document| readable(SchemaType::Json, document.json()));
        lines.extend(text.map(|text| format!("\n{name}: {text}")));
    }
    lines
}

/// Renders the changed lines with their surroundings.
pub fn difference(old: &str, new: &str) -> Html {
    let lines = run_blocking_in_place(|| compare(old, new));
    let added = lines.iter().filter(|line| matches!(line, DiffLine::Added(_))).count();
    let removed = lines.iter().filter(|line| matches!(line, DiffLine::Removed(_))).count();
    if added + removed == 0 {
        return html! { p { "There is no difference." } };
    }
    let is_same = |line: &DiffLine<'_>| matches!(line, DiffLine::Same(_));
    let mut rows = Vec::new();
    for run in lines.chunk_by(|left, right| is_same(left) == is_same(right)) {
        let hidden = run.len().saturating_sub(2 * CONTEXT_LINES);
        if hidden > 1 && run.iter().all(is_same) {
            rows.extend(run[..CONTEXT_LINES].iter().map(row));
            rows.push(html! { span.quiet { "  … " (count(hidden, "unchanged line")) } });
            rows.extend(run[CONTEXT_LINES + hidden..].iter().map(row));
        } else {
            rows.extend(run.iter().take(MAX_LINES + 1).map(row));
        }
    }
    html! {
        p.quiet { (count(added, "line")) " added, " (count(removed, "line")) " removed" }
        pre.difference { @for row in rows.iter().take(MAX_LINES) { (row) } }
        @if rows.len() > MAX_LINES { (truncation()) }
    }
}

fn row(line: &DiffLine<'_>) -> Html {
    match line {
        DiffLine::Same(text) => html! { span { "  " (escape(text)) } },
        DiffLine::Removed(text) => html! { del.danger { "- " (escape(text)) } },
        DiffLine::Added(text) => html! { ins.good { "+ " (escape(text)) } },
    }
}
