//! Builds tables with aligned columns and no lines. They are fitted to a terminal, but never when piped.

use comfy_table::{Cell, Color, ColumnConstraint, Width, presets};
use jaco_model::model::{NodeStatus, is_deceptive};

use super::{
    Output, Printable,
    layout::{self, COLUMN_GAP, ColumnSize},
    style::upper,
};

/// The status of a node according to a node without a leader.
pub(crate) const UNKNOWN: &str = "UNKNOWN";

/// A table.
pub struct Table {
    headers: Vec<String>,
    rows: Vec<Vec<Field>>,
    title: Option<&'static str>,
    /// The columns that a narrow terminal leaves out, least important first.
    optional: Vec<usize>,
}

/// A field of a row.
pub struct Field {
    cell: Cell,
    /// What it shows instead if the node has no contact with a leader.
    outdated: Option<Cell>,
}

impl<T: Into<String>> From<T> for Field {
    fn from(text: T) -> Self {
        let text = text.into();
        Self::from_cell(Cell::new(if text.is_empty() { "-".to_owned() } else { one_line(&text) }))
    }
}

/// Replaces control characters, which could move the cursor or reverse the text.
pub(crate) fn one_line(text: &str) -> String {
    text.trim().chars().map(|c| if is_deceptive(c) { ' ' } else { c }).collect()
}

impl Field {
    const fn from_cell(cell: Cell) -> Self {
        Self { cell, outdated: None }
    }

    /// Creates a field with one line for each item.
    #[must_use]
    pub fn from_lines(lines: &[String]) -> Self {
        if lines.is_empty() {
            return Self::from("");
        }
        Self::from_cell(Cell::new(
            lines.iter().map(|line| one_line(line)).collect::<Vec<_>>().join("\n"),
        ))
    }

    /// Creates a field for a state in capitals: green if good, red if bad.
    #[must_use]
    pub fn state(text: String) -> Self {
        let color = match text.as_str() {
            "OK" | "ACTIVE" | "RUNNING" | "READY" | "HEALTHY" | "COMPLETED" | "SUCCEEDED"
            | "LEADER" | "DEPLOYED" => Color::Green,
            "FAILED" | "LOST" | "DOWN" | "UNHEALTHY" | "DEGRADED" | "ISOLATION_UNAVAILABLE" => {
                Color::Red
            }
            "STOPPED" | "NONE" | "VOTER" | "LEARNER" | "WITNESS" | "SCHEDULED" | "SKIPPED" => {
                Color::Reset
            }
            _ => Color::Yellow,
        };
        Self::from_cell(Cell::new(text).fg(color))
    }

    /// Creates a field for a state that may have changed without the knowledge of a node that has no
    /// leader. It then ends in a question mark.
    #[must_use]
    pub fn observed(text: String) -> Self {
        let doubted = format!("{text}?");
        Self::state(text).if_outdated(doubted)
    }

    /// Creates a field without a colour that is in doubt like a state, such as a count of replicas.
    #[must_use]
    pub fn counted(text: String) -> Self {
        let doubted = format!("{text}?");
        Self::from(text).if_outdated(doubted)
    }

    /// Creates a field for the status of a node, which only a leader can tell.
    #[must_use]
    pub fn node_status(status: NodeStatus) -> Self {
        Self::state(upper(&status)).if_outdated(UNKNOWN.to_owned())
    }

    fn if_outdated(self, text: String) -> Self {
        Self { outdated: Some(Cell::new(text).fg(Color::Yellow)), ..self }
    }
}

impl Table {
    /// Creates a table with these column names.
    #[must_use]
    pub fn new(headers: &[&str]) -> Self {
        let headers = headers.iter().map(ToString::to_string).collect();
        Self { headers, rows: Vec::new(), title: None, optional: Vec::new() }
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
        let find = |name: &&str| self.headers.iter().position(|header| header == name);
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
        let fields = Vec::from_iter(fields);
        debug_assert_eq!(fields.len(), self.headers.len(), "a field per column");
        self.rows.push(fields);
    }

    fn build(&self, is_outdated: bool) -> comfy_table::Table {
        let choose = |field: &Field| {
            field.outdated.as_ref().filter(|_| is_outdated).unwrap_or(&field.cell).clone()
        };
        let mut table = comfy_table::Table::new();
        table.load_style(presets::NOTHING).set_header(&self.headers);
        table.add_rows(self.rows.iter().map(|row| row.iter().map(choose)));
        table
    }

    /// Returns the number of terminal columns that the table needs without wrapping.
    #[must_use]
    pub fn width(&self) -> usize {
        let contents = self.build(false).column_max_content_widths().into_iter().map(usize::from);
        contents.sum::<usize>() + usize::from(COLUMN_GAP) * self.headers.len().saturating_sub(1)
    }

    /// Returns true if the table has no rows.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns the width of each column within `limit`, or `None` to leave the column out.
    fn fit(&self, table: &comfy_table::Table, limit: u16) -> Vec<Option<usize>> {
        let measure = |(index, line): (usize, u16)| {
            let cells = table.column_cells_with_header_iter(index).flatten();
            let words = cells.filter_map(|cell| {
                cell.content().split_whitespace().map(|word| word.chars().count()).max()
            });
            ColumnSize { longest_line: line.into(), longest_word: words.max().unwrap_or(1) }
        };
        let sizes: Vec<_> =
            table.column_max_content_widths().into_iter().enumerate().map(measure).collect();
        layout::fit(&sizes, &self.optional, limit.into())
    }

    /// Formats the table for this output.
    #[must_use]
    pub fn render(self, out: &Output) -> Printable {
        let mut table = self.build(out.outdated.is_set());
        let widths = out.table_width().map(|limit| self.fit(&table, limit)).unwrap_or_default();
        let shown =
            widths.iter().rposition(Option::is_some).map_or(self.headers.len(), |last| last + 1);
        for (index, column) in table.column_iter_mut().enumerate() {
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
            table.enforce_styling();
        } else {
            table.force_no_tty();
        }
        let mut text = String::new();
        if let Some(title) = self.title {
            text.push_str(title);
            text.push('\n');
        }
        for line in table.lines() {
            text.push_str(line.trim_end());
            text.push('\n');
        }
        Printable::from_colored(&text)
    }
}
