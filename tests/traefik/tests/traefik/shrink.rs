//! Removes from a faulty set everything that the fault does not need.

use std::slice;

use crate::{
    comparison::{Comparison, Fault},
    label_set::{LabelSet, PROXY},
};

/// Returns the same fault with a set from which no single service, object or label can be removed.
pub(crate) async fn shrink(comparison: &mut Comparison, mut fault: Fault) -> Fault {
    while let Some(smaller) = find_smaller(comparison, &fault).await {
        fault = smaller;
    }
    fault
}

async fn find_smaller(comparison: &mut Comparison, fault: &Fault) -> Option<Fault> {
    for set in list_smaller_sets(&fault.set) {
        if let Ok(mut report) = comparison.run(&set, slice::from_ref(&fault.request)).await
            && let Some(smaller) = report.faults.remove(&fault.kind)
            && smaller.traefik == fault.traefik
        {
            return Some(smaller);
        }
    }
    None
}

/// Lists the sets that lack one part, beginning with the largest parts.
fn list_smaller_sets(set: &LabelSet) -> Vec<LabelSet> {
    let mut sets = Vec::new();
    for name in set.file.services.keys().filter(|name| *name != PROXY) {
        let mut smaller = set.clone();
        smaller.file.services.remove(name);
        sets.push(smaller);
    }

    for (name, service) in &set.file.services {
        // The fourth dot ends the name of a router, a service or a middleware.
        let labels = service.labels.keys().map(String::as_str);
        let objects = labels.clone().filter_map(|label| {
            let (dot, _) = label.match_indices('.').nth(3)?;
            Some(&label[..=dot])
        });
        let mut prefixes: Vec<&str> = objects.chain(labels).collect();
        prefixes.dedup();

        // A Traefik in another project may need this label, and JACO cannot know that.
        if set.outside_proxy.is_some() {
            prefixes.retain(|prefix| !prefix.eq_ignore_ascii_case("traefik.enable"));
        }

        for prefix in prefixes {
            let mut smaller = set.clone();
            let service = smaller.file.services.get_mut(name).expect("a service of the set");
            service.labels.retain(|label, _| !label.starts_with(prefix));
            sets.push(smaller);
        }
    }
    sets
}
