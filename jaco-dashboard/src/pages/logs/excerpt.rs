//! Reads the lines that match a search: the newest ones, or those around a time.

use std::{collections::VecDeque, ops::Range, time::Duration};

use futures::TryStreamExt as _;
use jaco_client::{Client, Error, ErrorCode, LogLine, LogQuery, model::Timestamp};
use regex::{Regex, RegexBuilder};

use crate::{
    html::ansi::StyledLine,
    visit::{Fields, ServiceSelection, refuse},
};

const READ_TIMEOUT: Duration = Duration::from_secs(15);
const MAX_EXCERPT_BYTES: usize = 16 << 20;
const MAX_PATTERN_BYTES: usize = 1 << 20;

#[derive(Default)]
pub(super) struct LineFilter {
    pattern: Option<Regex>,
    only_stderr: bool,
}

impl LineFilter {
    pub(super) fn parse(fields: &Fields) -> Result<Self, Error> {
        let only_stderr = !fields.text("stderr").is_empty();
        let pattern = match fields.text("search") {
            "" => return Ok(Self { pattern: None, only_stderr }),
            text if fields.text("regex").is_empty() => regex::escape(text),
            pattern => pattern.to_owned(),
        };

        let built = RegexBuilder::new(&pattern)
            .case_insensitive(true)
            .size_limit(MAX_PATTERN_BYTES)
            .build();
        let pattern = built.map_err(|error| {
            // The lines before the cause are a drawing for a terminal.
            let report = error.to_string();
            let cause = report.rsplit("error: ").next().unwrap_or_default();
            refuse(
                ErrorCode::ValidationFailed,
                format!("the regular expression is invalid: {cause}"),
            )
        })?;
        Ok(Self { pattern: Some(pattern), only_stderr })
    }

    fn apply(&self, mut source: LogLine) -> Option<MatchedLine> {
        if self.only_stderr && !source.stderr {
            return None;
        }
        // Colour codes within a word must not hide it from the search.
        let styled = StyledLine::parse(std::mem::take(&mut source.text).trim_end());
        let found = match &self.pattern {
            Some(pattern) => pattern.find(&styled.text)?.range(),
            None => 0..0,
        };
        Some(MatchedLine { source, styled, found })
    }
}

pub(super) struct MatchedLine {
    /// The line without its text.
    pub(super) source: LogLine,
    pub(super) styled: StyledLine,
    pub(super) found: Range<usize>,
}

pub(super) struct ExcerptQuery<'a> {
    /// A deployment, a service or a replica.
    pub(super) name: &'a str,
    pub(super) filter: LineFilter,
    pub(super) since: Timestamp,
    /// The time in the middle of the excerpt. Without one, it has the newest lines.
    pub(super) around: Option<Timestamp>,
    pub(super) max_lines: usize,
}

#[derive(Default)]
pub(super) struct Excerpt {
    pub(super) lines: VecDeque<MatchedLine>,
    pub(super) notices: Vec<String>,
    /// The time of the newest line that was read, whether it matches or not.
    pub(super) newest: Timestamp,
    pub(super) lacks_earlier_lines: bool,
    bytes: usize,
}

impl Excerpt {
    fn push(&mut self, line: MatchedLine, max_lines: usize) {
        self.bytes += line.styled.text.len();
        self.lines.push_back(line);
        while self.lines.len() > max_lines || self.bytes > MAX_EXCERPT_BYTES {
            self.bytes -= self.lines.pop_front().map_or(0, |oldest| oldest.styled.text.len());
            self.lacks_earlier_lines = true;
        }
    }
}

impl ExcerptQuery<'_> {
    pub(super) async fn read(&self, client: &Client) -> Result<Excerpt, Error> {
        let mut excerpt = Excerpt::default();
        match tokio::time::timeout(READ_TIMEOUT, self.fill(&mut excerpt, client)).await {
            Ok(result) => result?,
            Err(_) => {
                let notice = "Reading took too long, so lines are missing. Try a shorter period.";
                excerpt.notices.push(notice.to_owned());
            }
        }
        Ok(excerpt)
    }

    async fn fill(&self, excerpt: &mut Excerpt, client: &Client) -> Result<(), Error> {
        let mut batches = client.logs(&self.build_request()?).await?;
        let mut later_lines = 0;
        while let Some(batch) = batches.try_next().await? {
            for gap in batch.gaps {
                excerpt
                    .notices
                    .push(format!("Lines from {} are missing: {}.", gap.node, gap.message));
            }
            for line in batch.lines {
                excerpt.newest = excerpt.newest.max(line.at);
                let Some(line) = self.filter.apply(line) else { continue };
                later_lines += usize::from(self.around.is_some_and(|at| line.source.at >= at));
                excerpt.push(line, self.max_lines);
                if later_lines >= self.max_lines / 2 {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn build_request(&self) -> Result<LogQuery, Error> {
        let mut query = LogQuery { since: Some(self.since), ..LogQuery::default() };

        // A search must see all lines of the period. One line more shows that some are left out.
        if self.filter.pattern.is_none() && !self.filter.only_stderr && self.around.is_none() {
            query.tail = Some(self.max_lines as u32 + 1);
        }

        if let Ok(replica) = self.name.parse() {
            query.replica = Some(replica);
        } else {
            let selection = ServiceSelection::parse(self.name)?;
            query.deployment = Some(selection.deployment);
            query.service = selection.service;
        }
        Ok(query)
    }
}
