//! Continues to read the output of a replica at a position. Pure.

use jaco_model::model::{LogPosition, Timestamp};

use super::ReplicaLogQuery;

/// Returns the query for the first read of a container, and the position behind which the client continues. Returns
/// `None` if the client has read a later container of the replica, which this node does not know yet.
pub(super) fn first_read(
    query: ReplicaLogQuery,
    after: Option<&LogPosition>,
    generation: u64,
) -> Option<(ReplicaLogQuery, Option<LogPosition>)> {
    match after {
        None => Some((query, None)),
        Some(position) if position.generation > generation => None,
        Some(position) if position.generation == generation => {
            let query = ReplicaLogQuery { since: Some(position.at), tail: None, ..query };
            Some((query, Some(*position)))
        }
        Some(_) => Some((ReplicaLogQuery { tail: None, ..query }, None)),
    }
}

/// Returns the query for another read of a container of which no line was read. If the first query left out the present
/// lines, it continues at the start of the stream, because later lines are new.
pub(super) fn repeat_read(query: ReplicaLogQuery, began: Timestamp) -> ReplicaLogQuery {
    match query.tail {
        Some(0) => ReplicaLogQuery { since: query.since.max(Some(began)), tail: None, ..query },
        _ => query,
    }
}

/// Converts the time of the oldest line in a request; 0 means that there is no limit. The time may come from a host whose
/// clock is ahead. Then new lines are read from now on, and do not wait until this clock has reached it.
pub(super) fn oldest_line(since: u64, now: Timestamp) -> Option<Timestamp> {
    (since > 0).then(|| Timestamp(since).min(now))
}

/// Skips the lines that were read before, in a stream that begins at the time of the position.
#[derive(Debug, Clone, Copy)]
pub(super) struct Unread {
    at: Timestamp,
    left: u32,
}

impl Unread {
    pub(super) fn from(position: Option<LogPosition>) -> Self {
        position.map_or(Self { at: Timestamp(0), left: 0 }, |p| Self { at: p.at, left: p.lines })
    }
    /// Returns true if the next line, written at this time, was not read before.
    pub(super) fn wants(&mut self, at: Timestamp) -> bool {
        if at == self.at && self.left > 0 {
            self.left -= 1;
            return false;
        }
        at >= self.at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads `cut` lines, then continues from there.
    fn in_two_parts(times: &[u64], cut: usize) -> Vec<usize> {
        let mut position = None;
        let mut read: Vec<usize> = Vec::new();
        for (i, at) in times.iter().enumerate().take(cut) {
            position = Some(LogPosition::after(position, 1, Timestamp(*at)));
            read.push(i);
        }
        let since = position.map_or(Timestamp(0), |p| p.at);
        let mut unread = Unread::from(position);
        let again = times.iter().enumerate().filter(|(_, at)| Timestamp(**at) >= since);
        read.extend(again.filter(|(_, at)| unread.wants(Timestamp(**at))).map(|(i, _)| i));
        read
    }

    #[test]
    fn a_stream_of_new_lines_has_those_since_its_start_when_it_reads_again() {
        let began = Timestamp(70);
        let earlier = Some(Timestamp(50));
        let again = |since, tail| {
            let query = repeat_read(ReplicaLogQuery { follow: true, since, tail }, began);
            (query.since, query.tail)
        };
        assert_eq!(again(None, Some(0)), (Some(began), None));
        assert_eq!(again(earlier, Some(0)), (Some(began), None));
        assert_eq!(again(earlier, Some(3)), (earlier, Some(3)));
        assert_eq!(again(None, None), (None, None));
    }

    #[test]
    fn new_lines_do_not_wait_for_a_time_in_the_future() {
        let now = Timestamp(70);
        assert_eq!(oldest_line(0, now), None);
        assert_eq!(oldest_line(50, now), Some(Timestamp(50)));
        assert_eq!(oldest_line(7_200_000, now), Some(now));
    }

    #[test]
    fn reading_on_repeats_nothing_and_leaves_nothing_out() {
        let times = [5, 5, 5, 6, 9, 9, 12];
        for cut in 0..=times.len() {
            assert_eq!(in_two_parts(&times, cut), (0..times.len()).collect::<Vec<_>>(), "at {cut}");
        }
    }
}
