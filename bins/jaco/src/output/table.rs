//! Builds tables with aligned columns and no lines. They wrap at the width of a terminal but never when piped.

use comfy_table::{Cell, Color, ContentArrangement, presets};

use super::{Output, Printable, Width};

/// Spaces between two columns.
const COLUMN_GAP: u16 = 2;

/// A table.
pub struct Table {
    inner: comfy_table::Table,
    headers: usize,
    title: Option<&'static str>,
}

/// A field of a row.
pub struct Field(Cell);

impl<T: Into<String>> From<T> for Field {
    fn from(text: T) -> Self {
        let text = text.into();
        Self(Cell::new(if text.is_empty() { "-".to_owned() } else { one_line(&text) }))
    }
}

/// Replaces control characters, which could move the cursor.
pub(crate) fn one_line(text: &str) -> String {
    text.trim().chars().map(|c| if c.is_control() { ' ' } else { c }).collect()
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
        Self { inner, headers: headers.len(), title: None }
    }

    /// Adds a title above the table.
    #[must_use]
    pub const fn titled(mut self, title: &'static str) -> Self {
        self.title = Some(title);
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

    /// Formats the table for this output.
    #[must_use]
    pub fn render(mut self, out: &Output) -> Printable {
        let columns = self.headers;
        match out.terminal {
            None => {
                self.inner.set_content_arrangement(ContentArrangement::Disabled);
            }
            Some(width) => {
                self.inner.set_content_arrangement(ContentArrangement::Dynamic);
                if let Width::Columns(n) = width {
                    self.inner.set_width(n);
                }
            }
        }
        if out.color {
            self.inner.enforce_styling();
        } else {
            self.inner.force_no_tty();
            if out.terminal == Some(Width::Detect)
                && let Some(n) = comfy_table::Table::new().width()
            {
                self.inner.set_width(n);
            }
        }
        for (i, column) in self.inner.column_iter_mut().enumerate() {
            column.set_padding((0, if i + 1 == columns { 0 } else { COLUMN_GAP }));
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
