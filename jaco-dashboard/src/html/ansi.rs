//! Turns the colour codes of a line into classes, and drops all other escape sequences.

use std::ops::Range;

use anstyle_parse::{DefaultCharAccumulator, Params, Parser, Perform};
use maud::{Html, html};

/// The classes of the eight basic colours. Black and white would vanish in one of the themes.
const COLOURS: [&str; 8] = ["", "bad", "good", "warn", "busy", "pink", "teal", ""];
/// The rest of a line with more changes keeps its last style.
const MAX_STYLES: usize = 64;

#[derive(Clone, Copy, Default, PartialEq)]
struct TextStyle {
    /// An index into [`COLOURS`], whose bits stand for red, green and blue.
    colour: u16,
    is_bold: bool,
}

/// A line of output, with its styles apart from its text.
#[derive(Default)]
pub(crate) struct StyledLine {
    pub(crate) text: String,
    /// Each style with the offset at which it begins.
    styles: Vec<(usize, TextStyle)>,
}

impl StyledLine {
    pub(crate) fn parse(output: &str) -> Self {
        let mut line = Self::default();
        let mut parser = Parser::<DefaultCharAccumulator>::new();
        for byte in output.bytes() {
            parser.advance(&mut line, byte);
        }
        line
    }

    /// Shows the line up to `max_bytes`, and highlights a part of its text.
    pub(crate) fn render(&self, max_bytes: usize, highlight: &Range<usize>) -> Html {
        let end = self.text.floor_char_boundary(max_bytes);
        let mut bounds = vec![0, highlight.start, highlight.end, end];
        bounds.extend(self.styles.iter().map(|(start, _)| start));
        bounds.retain(|bound| *bound <= end);
        bounds.sort_unstable();
        bounds.dedup();

        html! {
            @for &[start, end] in bounds.array_windows() {
                @let text = &self.text[start..end];
                @let style = self.find_style(start);
                @if highlight.contains(&start) {
                    mark { (text) }
                } @else if style == TextStyle::default() {
                    (text)
                } @else {
                    span.ink.(COLOURS[usize::from(style.colour)]).bold[style.is_bold] { (text) }
                }
            }
            @if end < self.text.len() { "…" }
        }
    }

    fn find_style(&self, offset: usize) -> TextStyle {
        let found = self.styles.iter().rfind(|(start, _)| *start <= offset);
        found.map(|(_, style)| *style).unwrap_or_default()
    }
}

impl Perform for StyledLine {
    fn print(&mut self, character: char) {
        self.text.push(character);
    }

    fn execute(&mut self, control: u8) {
        match control {
            b'\t' => self.text.push('\t'),
            b'\r' | b'\n' => self.text.push(' '),
            _ => {}
        }
    }

    fn csi_dispatch(&mut self, parameters: &Params, _: &[u8], _: bool, action: u8) {
        if action != b'm' || self.styles.len() == MAX_STYLES {
            return;
        }
        let mut style = self.find_style(self.text.len());
        let mut codes = parameters.iter().flatten().copied();
        while let Some(code) = codes.next() {
            match code {
                0 => style = TextStyle::default(),
                1 | 22 => style.is_bold = code == 1,
                30..=37 | 90..=97 => style.colour = code % 10,
                38 => style.colour = read_extended_colour(&mut codes).unwrap_or(0),
                39 => style.colour = 0,
                // A background could hide the text.
                48 => _ = read_extended_colour(&mut codes),
                _ => {}
            }
        }
        self.styles.push((self.text.len(), style));
    }
}

/// Reads one of 256 colours or an RGB colour, and returns the nearest basic colour.
fn read_extended_colour(codes: &mut impl Iterator<Item = u16>) -> Option<u16> {
    let [red, green, blue] = match (codes.next()?, codes.next()?) {
        (5, basic @ 0..16) => return Some(basic % 8),
        (5, cube @ 16..232) => [36, 6, 1].map(|weight| (cube - 16) / weight % 6),
        (2, red) => [red, codes.next()?, codes.next()?],
        _ => return None,
    };
    let is_strong = |channel| u16::from(channel > red.max(green).max(blue) / 2);
    Some(is_strong(red) | is_strong(green) << 1 | is_strong(blue) << 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_become_classes_and_other_sequences_vanish() {
        for code in ["31", "91", "38;5;196", "38;2;250;20;20", "31;48;5;32"] {
            let line = StyledLine::parse(&format!("\x1b]0;title\x07\x1b[{code}m<ä>\x1b[m\x1b[2J!"));
            assert_eq!(
                line.render(99, &(0..0)).into_string(),
                r#"<span class="ink bad">&lt;ä&gt;</span>!"#
            );
        }
    }

    #[test]
    fn a_highlight_crosses_colours_and_a_cut_keeps_characters_whole() {
        let line = StyledLine::parse("ab\x1b[32mcäd");
        assert_eq!(line.render(4, &(1..5)).into_string(), "a<mark>b</mark><mark>c</mark>…");
    }
}
