//! Reads past a damaged place in the engine's log file.
//!
//! After a power failure, the file may contain zeros. The engine stops there without an error, but
//! it still returns the lines after them to a request for the last lines.

use std::future::Future;

use jaco_model::model::Timestamp;

use crate::container::ContainerLogLine;

/// The largest number of lines after a damaged place that are recovered. They are held in memory.
const MAX_RECOVERED_LINES: u32 = 1 << 16;

/// Returns the longest end of a log that can be read whole, without the lines up to `seen`. The log
/// is known to reach `newest`. `read_tail` returns the last lines, or fewer if they are damaged.
pub(super) async fn recover_end<Tail>(
    seen: Option<Timestamp>,
    newest: Timestamp,
    read_tail: impl Fn(u32) -> Tail,
) -> Vec<ContainerLogLine>
where
    Tail: Future<Output = Vec<ContainerLogLine>>,
{
    let mut recovered = Vec::new();
    let mut readable = 0;
    let mut unreadable = MAX_RECOVERED_LINES + 1;
    while unreadable - readable > 1 {
        let count = u32::midpoint(readable, unreadable);
        let lines = read_tail(count).await;
        if lines.iter().any(|line| line.at >= newest) {
            readable = count;
            recovered = lines;
        } else {
            unreadable = count;
        }
    }

    recovered.retain(|line| Some(line.at) > seen);
    recovered
}

/// Returns the line that marks the place of the damage.
pub(super) fn describe_gap(at: Timestamp) -> ContainerLogLine {
    let text = "jaco: Docker's log file is damaged here, so some lines may be missing".to_owned();
    ContainerLogLine { at, stderr: true, text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_lines_after_the_last_damaged_place_are_found() {
        for (damaged, seen) in [(22, Some(21)), (1, None), (31, Some(9))] {
            let read_tail = |count: u32| async move {
                let first = 33_u64.saturating_sub(count.into()).max(1);
                let numbers = (first..=32).take_while(|number| *number != damaged);
                numbers.map(|number| describe_gap(Timestamp(number))).collect()
            };
            let lines = recover_end(seen.map(Timestamp), Timestamp(32), read_tail).await;
            let numbers: Vec<_> = lines.iter().map(|line| line.at.0).collect();
            assert_eq!(numbers, Vec::from_iter(damaged + 1..=32));
        }
    }
}
