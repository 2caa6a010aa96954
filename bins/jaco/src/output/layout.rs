//! Fits the columns of a table to a width, without breaking words. Pure.

/// Spaces between two columns.
pub(super) const COLUMN_GAP: u16 = 2;
/// Optional columns are left out before text is wrapped to less than this width.
const MIN_TEXT_WIDTH: usize = 30;

/// The space that a column needs.
pub(super) struct ColumnSize {
    pub(super) longest_line: usize,
    pub(super) longest_word: usize,
}

/// Returns the width of each column, or `None` to leave it out. `optional` lists the columns that
/// may be left out, least important first. The table remains too wide if the words of the other
/// columns do not fit.
pub(super) fn fit(columns: &[ColumnSize], optional: &[usize], limit: usize) -> Vec<Option<usize>> {
    let gap = usize::from(COLUMN_GAP);
    let fits = |widths: &[Option<usize>]| {
        widths.iter().flatten().map(|width| width + gap).sum::<usize>() <= limit + gap
    };

    // Optional columns are left out until the others fit at a readable width.
    let readable = |c: &ColumnSize| Some(c.longest_line.min(c.longest_word.max(MIN_TEXT_WIDTH)));
    let mut widths: Vec<_> = columns.iter().map(readable).collect();
    for index in optional {
        if !fits(&widths) {
            widths[*index] = None;
        }
    }

    // The remaining columns get their full width, and the widest shrink until the table fits.
    for (width, column) in widths.iter_mut().zip(columns) {
        if let Some(width) = width {
            *width = column.longest_line;
        }
    }
    while !fits(&widths) {
        let shrinkable = widths.iter_mut().zip(columns).filter_map(|(width, column)| {
            width.as_mut().filter(|width| **width > column.longest_word)
        });
        let Some(widest) = shrinkable.max() else { break };
        *widest -= 1;
    }
    widths
}
