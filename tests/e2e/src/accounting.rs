//! Finds the incident that explains a failed request. Requests that no incident explains are faults of the cluster.

use std::time::Duration;

/// A request that a client has sent through one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordedRequest {
    /// The name of the service.
    pub service: &'static str,
    /// The index of the node.
    pub node: usize,
    /// A text that no other request has.
    pub id: String,
    /// The time at which the request began, measured from the start of the clients.
    pub from: Duration,
    /// The time of the response or error.
    pub until: Duration,
    /// The body of the response, or the error.
    pub answer: Result<String, String>,
}

/// A known cause of failed requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incident {
    /// The disruption.
    pub name: String,
    /// The time at which it began, measured from the start of the clients.
    pub from: Duration,
    /// The time at which everything ran again.
    pub until: Duration,
    /// The node that does not serve clients meanwhile.
    pub dark_node: Option<usize>,
    /// The services that lose all their replicas.
    pub stopped_services: Vec<&'static str>,
    /// The services that lose some of their replicas. Only requests that were under way to these may fail.
    pub reduced_services: Vec<&'static str>,
    /// The time at which the last of these replicas had ended.
    pub replicas_ended: Duration,
}

impl Incident {
    /// Returns true if a request may have failed because of this incident.
    #[must_use]
    pub fn explains(&self, request: &RecordedRequest) -> bool {
        let is_meanwhile = request.from <= self.until && request.until >= self.from;
        let was_under_way =
            self.reduced_services.contains(&request.service) && request.from <= self.replicas_ended;
        is_meanwhile
            && (self.dark_node == Some(request.node)
                || self.stopped_services.contains(&request.service)
                || was_under_way)
    }
}

/// Returns the number of failed requests that each incident explains, and the failed requests without an incident. A
/// request counts for the first incident that explains it.
#[must_use]
pub fn explain_failures<'r>(
    incidents: &[Incident],
    requests: &'r [RecordedRequest],
) -> (Vec<usize>, Vec<&'r RecordedRequest>) {
    let mut counts = vec![0; incidents.len()];
    let mut unexplained = Vec::new();
    for request in requests.iter().filter(|request| request.answer.is_err()) {
        match incidents.iter().position(|incident| incident.explains(request)) {
            Some(index) => counts[index] += 1,
            None => unexplained.push(request),
        }
    }
    (counts, unexplained)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(service: &'static str, node: usize, from: u64, until: u64) -> RecordedRequest {
        RecordedRequest {
            service,
            node,
            id: String::new(),
            from: Duration::from_secs(from),
            until: Duration::from_secs(until),
            answer: Err("refused".to_owned()),
        }
    }

    /// The second node loses power from 10 s to 30 s; its replicas are gone at 12 s.
    fn power_cut() -> Incident {
        Incident {
            name: "node2 loses power".to_owned(),
            from: Duration::from_secs(10),
            until: Duration::from_secs(30),
            dark_node: Some(1),
            stopped_services: vec!["db"],
            reduced_services: vec!["web"],
            replicas_ended: Duration::from_secs(12),
        }
    }

    #[test]
    fn an_incident_explains_only_requests_to_what_it_has_stopped() {
        for (request, explained) in [
            (failed("web", 1, 20, 20), true),
            (failed("db", 0, 20, 20), true),
            (failed("web", 0, 20, 20), false),
            (failed("web", 0, 9, 19), true),
            (failed("web", 0, 13, 23), false),
            (failed("queue", 0, 9, 19), false),
            (failed("db", 1, 8, 9), false),
            (failed("db", 1, 31, 31), false),
        ] {
            assert_eq!(power_cut().explains(&request), explained, "{request:?}");
        }
    }

    #[test]
    fn each_failed_request_counts_once() {
        let answered = RecordedRequest { answer: Ok("page".to_owned()), ..failed("web", 0, 5, 5) };
        let requests = [answered, failed("db", 1, 20, 20), failed("web", 2, 20, 20)];
        let (counts, unexplained) = explain_failures(&[power_cut(), power_cut()], &requests);
        assert_eq!((counts, unexplained), (vec![1, 0], vec![&requests[2]]));
    }
}
