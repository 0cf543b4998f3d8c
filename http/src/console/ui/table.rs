//! Tables that are filtered, sorted and paged on the server, so that only one page of rows is
//! rendered. On narrow screens each row becomes a block of labelled values.

use std::cmp::Ordering;

use maud::{Html, html};

use super::format::{count, number};
use super::layout::empty_state;
use super::table_query::{TableQuery, segments};

const PAGE_SIZE: usize = 50;

/// The value by which a row is sorted. Text and numbers convert with `into`.
#[derive(Clone, Copy, Debug)]
pub enum SortKey<'a> {
    Text(&'a str),
    Number(f64),
}

impl SortKey<'_> {
    fn compare(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Text(left), Self::Text(right)) => left.cmp(right),
            (Self::Number(left), Self::Number(right)) => left.total_cmp(right),
            (Self::Number(_), Self::Text(_)) => Ordering::Less,
            (Self::Text(_), Self::Number(_)) => Ordering::Greater,
        }
    }
}

impl<'a> From<&'a str> for SortKey<'a> {
    fn from(text: &'a str) -> Self {
        Self::Text(text)
    }
}

macro_rules! sort_as_number {
    ($($number:ty),*) => {$(
        impl From<$number> for SortKey<'_> {
            fn from(number: $number) -> Self {
                Self::Number(number as f64)
            }
        }
    )*};
}
sort_as_number!(i32, i64, u64, usize, f32);

impl From<f64> for SortKey<'_> {
    fn from(number: f64) -> Self {
        Self::Number(number)
    }
}

#[derive(Debug)]
struct Column {
    label: &'static str,
    class: &'static str,
    sort_name: Option<&'static str>,
    is_optional: bool,
}

impl Column {
    /// Numbers sort largest first.
    fn starts_descending(&self) -> bool {
        self.class == "number"
    }
}

/// A table of rows of type `R`, in the given order until the user sorts it.
///
/// ```text
/// Table::new("Topics", &query, rows)
///     .search("Filter by name", |row| vec![&row.name])
///     .text("Name").sort("name", |row| row.name.as_str().into())
///     .number("Size").sort("size", |row| row.bytes.into())
///     .empty("No topics", "")
///     .render(|row| vec![user_link(&row.path, &row.name), html! { (size(row.bytes)) }])
/// ```
#[derive(Debug)]
pub struct Table<R> {
    rows: Vec<R>,
    view: TableView,
}

/// The part of a table that does not depend on the row type.
#[derive(Debug)]
struct TableView {
    label: &'static str,
    query: TableQuery,
    columns: Vec<Column>,
    /// The indexes of the rows that match the filter, in display order.
    order: Vec<usize>,
    /// The sorted column, and whether it is descending.
    sorted: Option<(&'static str, bool)>,
    default_sort: &'static str,
    search_label: Option<&'static str>,
    filters: Vec<Html>,
    empty: Option<Html>,
}

impl<R> Table<R> {
    /// Creates a table without columns. `label` names it for screen readers, and must be unique on
    /// the page.
    pub fn new(label: &'static str, query: &TableQuery, rows: Vec<R>) -> Self {
        Self { view: TableView::new(label, query, rows.len()), rows }
    }

    /// Adds a search box that keeps the rows in which one of `texts` contains the search, ignoring
    /// case.
    pub fn search(mut self, label: &'static str, texts: impl Fn(&R) -> Vec<&str>) -> Self {
        self.view.search(label, &|index| texts(&self.rows[index]));
        self
    }

    /// Adds a switch between subsets of the rows, from values of the query parameter `name` and
    /// their labels. The empty value is the default. `keep` gets a row and the chosen value.
    pub fn filter(
        mut self,
        name: &str,
        options: &[(&str, &str)],
        keep: impl Fn(&R, &str) -> bool,
    ) -> Self {
        let chosen = self.view.add_filter(name, options);
        self.view.retain(&|index| keep(&self.rows[index], chosen));
        self
    }

    /// Sorts by the column of this name until the user chooses another. Call it before adding the
    /// columns.
    pub fn default_sort(mut self, name: &'static str) -> Self {
        self.view.default_sort = name;
        self
    }

    /// Adds a left-aligned column.
    pub fn text(self, label: &'static str) -> Self {
        self.column(label, "label")
    }

    /// Adds a column for long text, which gets a full line on narrow screens.
    pub fn wide(self, label: &'static str) -> Self {
        self.column(label, "wide")
    }

    /// Adds a right-aligned column.
    pub fn number(self, label: &'static str) -> Self {
        self.column(label, "number")
    }

    pub fn actions(self) -> Self {
        self.column("Actions", "row-actions")
    }

    fn column(mut self, label: &'static str, class: &'static str) -> Self {
        self.view.columns.push(Column { label, class, sort_name: None, is_optional: false });
        self
    }

    /// Hides the last column on narrow screens.
    pub fn optional(mut self) -> Self {
        if let Some(column) = self.view.columns.last_mut() {
            column.is_optional = true;
        }
        self
    }

    /// Makes the last column sortable, with `name` as the value of the `sort` parameter.
    pub fn sort(mut self, name: &'static str, key: fn(&R) -> SortKey<'_>) -> Self {
        if let Some(is_descending) = self.view.make_sortable(name) {
            let keys: Vec<SortKey<'_>> = self.rows.iter().map(key).collect();
            self.view.sort(&keys, is_descending);
        }
        self
    }

    /// Sets what to show if there are no rows at all.
    pub fn empty(mut self, title: &str, hint: &str) -> Self {
        self.view.empty = Some(empty_state(title, hint));
        self
    }

    /// Returns the rows of the current page, to load details for only those.
    pub fn visible(&self) -> impl Iterator<Item = &R> + Clone {
        self.view.page_indexes().iter().map(|index| &self.rows[*index])
    }

    /// Renders the table. `cells` returns a row's cells, one for each column.
    pub fn render(&self, mut cells: impl FnMut(&R) -> Vec<Html>) -> Html {
        let cells = self.view.page_cells(&mut |index| cells(&self.rows[index]));
        self.view.render(self.rows.len(), &cells)
    }
}

impl TableView {
    fn new(label: &'static str, query: &TableQuery, row_count: usize) -> Self {
        Self {
            label,
            query: query.clone(),
            columns: Vec::new(),
            order: (0..row_count).collect(),
            sorted: None,
            default_sort: "",
            search_label: None,
            filters: Vec::new(),
            empty: None,
        }
    }

    fn search<'a>(&mut self, label: &'static str, texts: &dyn Fn(usize) -> Vec<&'a str>) {
        self.search_label = Some(label);
        let search = self.query.text("search").to_lowercase();
        if !search.is_empty() {
            let matches = |text: &&str| text.to_lowercase().contains(&search);
            self.retain(&|index| texts(index).iter().any(matches));
        }
    }

    fn retain(&mut self, keep: &dyn Fn(usize) -> bool) {
        self.order.retain(|index| keep(*index));
    }

    fn page_cells(&self, cells: &mut dyn FnMut(usize) -> Vec<Html>) -> Vec<Vec<Html>> {
        self.page_indexes().iter().copied().map(cells).collect()
    }

    /// Returns the chosen option's value.
    fn add_filter<'a>(&mut self, name: &str, options: &[(&'a str, &str)]) -> &'a str {
        let mut values = options.iter().map(|(value, _)| *value);
        let chosen = values.find(|value| *value == self.query.text(name)).unwrap_or_default();
        self.filters.push(segments(&self.query, name, options, chosen));
        chosen
    }

    /// Returns whether to sort in descending order, if the last column is the sorted one.
    fn make_sortable(&mut self, name: &'static str) -> Option<bool> {
        let column = self.columns.last_mut()?;
        column.sort_name = Some(name);
        let chosen = Some(self.query.text("sort")).filter(|name| !name.is_empty());
        if chosen.unwrap_or(self.default_sort) != name {
            return None;
        }
        let is_descending = match self.query.text("order") {
            "asc" => false,
            "desc" => true,
            _ => column.starts_descending(),
        };
        self.sorted = Some((name, is_descending));
        Some(is_descending)
    }

    fn sort(&mut self, keys: &[SortKey<'_>], is_descending: bool) {
        self.order.sort_by(|&left, &right| {
            let order = keys[left].compare(&keys[right]);
            if is_descending { order.reverse() } else { order }
        });
    }

    fn last_page(&self) -> usize {
        self.order.len().saturating_sub(1) / PAGE_SIZE
    }

    fn page(&self) -> usize {
        self.query.text("page").parse().unwrap_or(0).min(self.last_page())
    }

    fn page_indexes(&self) -> &[usize] {
        self.order.chunks(PAGE_SIZE).nth(self.page()).unwrap_or_default()
    }

    fn render(&self, total: usize, rows: &[Vec<Html>]) -> Html {
        let has_toolbar = total > 0 && (self.search_label.is_some() || !self.filters.is_empty());
        html! {
            div.table {
                @if has_toolbar { (self.toolbar()) }
                @if !rows.is_empty() {
                    div.scroll role="group" aria-label=(self.label) tabindex="0" {
                        table aria-label=(self.label) {
                            thead { tr { @for column in &self.columns { (self.header(column)) } } }
                            tbody { @for cells in rows { (self.row(cells)) } }
                        }
                    }
                    @if self.last_page() > 0 { (self.pager()) }
                } @else if total > 0 {
                    (empty_state("No matches", "Change or clear the filter."))
                } @else if let Some(empty) = &self.empty {
                    (empty)
                } @else {
                    (empty_state("Nothing to show", ""))
                }
            }
        }
    }

    fn toolbar(&self) -> Html {
        let (search, page) = (self.query.full_name("search"), self.query.full_name("page"));
        let kept = self.query.pairs.iter().filter(|(name, _)| *name != search && *name != page);
        html! {
            div.toolbar {
                @if let Some(label) = self.search_label {
                    form method="get" role="search" aria-label=(self.label) data-filter {
                        input type="search" name=(search) value=(self.query.text("search"))
                            placeholder=(label) aria-label=(label) autocomplete="off"
                            spellcheck="false";
                        @for (name, value) in kept {
                            input type="hidden" name=(name) value=(value);
                        }
                    }
                }
                @for filter in &self.filters { (filter) }
                span.total { (count(self.order.len(), "result")) }
            }
        }
    }

    fn header(&self, column: &Column) -> Html {
        let sorted = self.sorted.filter(|(name, _)| Some(*name) == column.sort_name);
        let state = sorted.map(|(_, down)| if down { "descending" } else { "ascending" });
        let descends_next = sorted.map_or(column.starts_descending(), |(_, down)| !down);
        let order = if descends_next { "desc" } else { "asc" };
        html! {
            th.(column.class).optional[column.is_optional] scope="col" aria-sort=[state] {
                @if let Some(name) = column.sort_name {
                    a href=(self.query.link(&[("sort", name), ("order", order), ("page", "")])) {
                        (column.label)
                    }
                } @else { span { (column.label) } }
            }
        }
    }

    fn row(&self, cells: &[Html]) -> Html {
        html! {
            tr {
                @for (column, cell) in self.columns.iter().zip(cells) {
                    td.(column.class).optional[column.is_optional] data-label=(column.label) {
                        (cell)
                    }
                }
            }
        }
    }

    fn pager(&self) -> Html {
        let (page, last) = (self.page(), self.last_page());
        let link = |label: &str, target: usize| {
            let path = self.query.link(&[("page", &target.to_string())]);
            html! {
                @if target == page { a.button.small role="link" aria-disabled="true" { (label) } }
                @else { a.button.small href=(path) { (label) } }
            }
        };
        let first_row = page * PAGE_SIZE + 1;
        html! {
            nav.pager aria-label={ "Pages of " (self.label) } {
                span {
                    (number(first_row)) "–" (number(first_row + self.page_indexes().len() - 1))
                    " of " (number(self.order.len()))
                }
                (link("First", 0))
                (link("Previous", page.saturating_sub(1)))
                (link("Next", last.min(page + 1)))
                (link("Last", last))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the visible rows of a table of the numbers below 120.
    fn visible(pairs: &[(&str, &str)]) -> Vec<usize> {
        let pairs = pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let rows: Vec<(usize, String)> = (0..120).map(|row| (row, format!("Row {row}"))).collect();
        let table = Table::new("Rows", &pairs.collect::<Vec<_>>().into(), rows)
            .search("Filter", |row| vec![&row.1])
            .number("Number")
            .sort("number", |row| row.0.into());
        table.visible().map(|row| row.0).collect()
    }

    #[test]
    fn all_rows_are_sorted_before_a_page_is_cut() {
        assert_eq!(visible(&[("sort", "number")])[..2], [119, 118]);
        assert_eq!(visible(&[("sort", "number"), ("order", "asc"), ("page", "1")])[0], 50);
    }

    #[test]
    fn the_search_ignores_case() {
        assert_eq!(visible(&[("search", "row 119")]), [119]);
    }

    #[test]
    fn a_page_beyond_the_end_shows_the_last_page() {
        assert_eq!(visible(&[("page", "99")])[0], 100);
    }
}
