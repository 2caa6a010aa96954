//! Builds tables with aligned columns and no lines. They are fitted to a terminal, but never when piped.

use comfy_table::{Cell, Color, ColumnConstraint, Width, presets};
use jaco_api::model::is_deceptive;

use super::{
    Output, Printable,
    layout::{self, COLUMN_GAP, ColumnSize},
};

/// A table.
pub struct Table {
    inner: comfy_table::Table,
    headers: usize,
    title: Option<&'static str>,
    /// The columns that a narrow terminal leaves out, least important first.
    optional: Vec<usize>,
}

/// A field of a row.
pub struct Field(Cell);

impl<T: Into<String>> From<T> for Field {
    fn from(text: T) -> Self {
        let text = text.into();
        Self(Cell::new(if text.is_empty() { "-".to_owned() } else { one_line(&text) }))
    }
}

/// Replaces control characters, which could move the cursor or reverse the text.
pub(crate) fn one_line(text: &str) -> String {
    text.trim().chars().map(|c| if is_deceptive(c) { ' ' } else { c }).collect()
}

impl Field {
    /// Creates a field with one line for each item.
    #[must_use]
    pub fn from_lines(lines: &[String]) -> Self {
        if lines.is_empty() {
            return Self::from("");
        }
        Self(Cell::new(lines.iter().map(|line| one_line(line)).collect::<Vec<_>>().join("\n")))
    }

    /// Creates a field for a state in capitals: green if good, red if bad.
    #[must_use]
    pub fn state(text: String) -> Self {
        let color = match text.as_str() {
            "OK" | "ACTIVE" | "RUNNING" | "READY" | "HEALTHY" | "COMPLETED" | "SUCCEEDED"
            | "LEADER" => Color::Green,
            "FAILED" | "LOST" | "DOWN" | "UNHEALTHY" | "DEGRADED" | "ISOLATION_UNAVAILABLE" => {
                Color::Red
            }
            "STOPPED" | "NONE" | "VOTER" | "LEARNER" | "SCHEDULED" | "SKIPPED" => Color::Reset,
            _ => Color::Yellow,
        };
        Self(Cell::new(text).fg(color))
    }
}

impl Table {
    /// Creates a table with these column names.
    #[must_use]
    pub fn new(headers: &[&str]) -> Self {
        let mut inner = comfy_table::Table::new();
        inner.load_style(presets::NOTHING).set_header(headers.to_vec());
        Self { inner, headers: headers.len(), title: None, optional: Vec::new() }
    }

    /// Adds a title above the table.
    #[must_use]
    pub const fn titled(mut self, title: &'static str) -> Self {
        self.title = Some(title);
        self
    }

    /// Names the columns that a narrow terminal leaves out, least important first.
    #[must_use]
    pub fn with_optional(mut self, names: &[&str]) -> Self {
        let find =
            |name: &&str| self.inner.header()?.cell_iter().position(|cell| cell.content() == *name);
        self.optional = names.iter().filter_map(find).collect();
        debug_assert_eq!(self.optional.len(), names.len(), "a column per name");
        self
    }

    /// Adds a row.
    pub fn row<const N: usize>(&mut self, fields: [Field; N]) {
        self.add_row(fields);
    }

    /// Adds a row to a table whose columns are chosen at run time.
    pub fn add_row(&mut self, fields: impl IntoIterator<Item = Field>) {
        let cells: Vec<Cell> = fields.into_iter().map(|field| field.0).collect();
        debug_assert_eq!(cells.len(), self.headers, "a field per column");
        self.inner.add_row(cells);
    }

    /// Returns the number of terminal columns that the table needs without wrapping.
    #[must_use]
    pub fn width(&self) -> usize {
        let contents = self.inner.column_max_content_widths().into_iter().map(usize::from);
        contents.sum::<usize>() + usize::from(COLUMN_GAP) * self.headers.saturating_sub(1)
    }

    /// Returns true if the table has no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.inner.is_empty()
    }

    /// Returns the width of each column within `limit`, or `None` to leave the column out.
    fn fit(&self, limit: u16) -> Vec<Option<usize>> {
        let measure = |(index, line): (usize, u16)| {
            let cells = self.inner.column_cells_with_header_iter(index).flatten();
            let words = cells.filter_map(|cell| {
                cell.content().split_whitespace().map(|word| word.chars().count()).max()
            });
            ColumnSize { longest_line: line.into(), longest_word: words.max().unwrap_or(1) }
        };
        let sizes: Vec<_> =
            self.inner.column_max_content_widths().into_iter().enumerate().map(measure).collect();
        layout::fit(&sizes, &self.optional, limit.into())
    }

    /// Formats the table for this output.
    #[must_use]
    pub fn render(mut self, out: &Output) -> Printable {
        let widths = out.table_width().map(|limit| self.fit(limit)).unwrap_or_default();
        let shown = widths.iter().rposition(Option::is_some).map_or(self.headers, |last| last + 1);
        for (index, column) in self.inner.column_iter_mut().enumerate() {
            let gap = if index + 1 == shown { 0 } else { COLUMN_GAP };
            column.set_padding((0, gap));
            if let Some(width) = widths.get(index) {
                column.set_constraint(width.map_or(ColumnConstraint::Hidden, |width| {
                    let padded = u16::try_from(width + usize::from(gap)).unwrap_or(u16::MAX);
                    ColumnConstraint::Absolute(Width::Fixed(padded))
                }));
            }
        }
        if out.color {
            self.inner.enforce_styling();
        } else {
            self.inner.force_no_tty();
        }
        let mut text = String::new();
        if let Some(title) = self.title {
            text.push_str(title);
            text.push('\n');
        }
        for line in self.inner.lines() {
            text.push_str(line.trim_end());
            text.push('\n');
        }
        Printable::from_colored(&text)
    }
}
