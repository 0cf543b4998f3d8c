//! Additional columns of a report, such as goals or the cost without a broker.

use std::collections::BTreeMap;

/// A column whose cells come from a file.
#[derive(Clone, Debug)]
pub struct ExtraColumn {
    pub title: String,
    /// By workload and metric.
    cells: BTreeMap<(String, String), String>,
}

impl ExtraColumn {
    /// Reads the column that `TITLE=FILE` names.
    pub fn read(argument: &str) -> Result<Self, String> {
        let (title, path) = argument.split_once('=').ok_or("use TITLE=FILE")?;
        let text = std::fs::read_to_string(path);
        Self::parse(title, &text.map_err(|error| format!("cannot read {path}: {error}"))?)
    }

    fn parse(title: &str, text: &str) -> Result<Self, String> {
        let mut cells = BTreeMap::new();
        for (number, line) in (1..).zip(text.lines()) {
            match line.splitn(3, ',').collect::<Vec<_>>()[..] {
                [""] => {}
                [load, metric, value] => {
                    cells.insert((load.to_owned(), metric.to_owned()), value.to_owned());
                }
                _ => return Err(format!("line {number} is not LOAD,METRIC,VALUE")),
            }
        }
        Ok(Self { title: title.to_owned(), cells })
    }

    pub fn cell(&self, load: &str, metric: &str) -> Option<&str> {
        self.cells.get(&(load.to_owned(), metric.to_owned())).map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_may_contain_commas_and_a_short_line_is_an_error() {
        let column = ExtraColumn::parse("Goal", "single,1/s,≥ 1,000\n\n").unwrap();
        assert_eq!(column.cell("single", "1/s"), Some("≥ 1,000"));
        assert_eq!(column.cell("single", "p99 ms"), None);
        let error = ExtraColumn::parse("Goal", "a,b,c\na,b").unwrap_err();
        assert_eq!(error, "line 2 is not LOAD,METRIC,VALUE");
    }
}
