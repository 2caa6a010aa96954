//! Tests the archive in a temporary directory.

use super::*;

/// The times of the lines that were read, and whether a gap followed them.
type Excerpt = (Vec<u64>, bool);

fn store(archive: &LogArchive, replica: &str, times: &[u64]) {
    let mut chunk = LogChunk::new(replica.parse().unwrap(), 1);
    chunk.lines = times.iter().map(|at| pb::LogLine { at: *at, ..Default::default() }).collect();
    archive.store(chunk);
}

fn read(archive: &LogArchive, deployment: &str, since: u64, tail: Option<u32>) -> Excerpt {
    let deployment = deployment.to_owned();
    let request = pb::LogsRequest { deployment, since, tail, ..Default::default() };
    let messages: Vec<_> = archive.read(&request).collect();
    let times = messages.iter().flat_map(|message| &message.lines).map(|line| line.at);
    (times.collect(), messages.iter().any(|message| message.gap.is_some()))
}

#[test]
fn lines_are_merged_and_a_noisy_deployment_loses_only_its_own() {
    let directory = tempfile::tempdir().unwrap();
    let archive = LogArchive::new(directory.path().to_owned(), 8 * 4096);
    store(&archive, "shop.web.1", &[1, 3]);
    store(&archive, "shop.web.1", &[6]);
    store(&archive, "shop.db.1", &[2, 4, 5]);
    for at in 10..30 {
        store(&archive, "noisy.web.1", &[at]);
    }
    assert_eq!(read(&archive, "shop", 2, None), (vec![2, 3, 4, 5, 6], false));
    assert_eq!(read(&archive, "shop", 1, Some(2)), (vec![3, 4, 5, 6], false));
    assert_eq!(read(&archive, "noisy", 24, None), (Vec::from_iter(25..30), true));
    assert_eq!(read(&archive, "noisy", 25, None), (Vec::from_iter(25..30), false));

    let shop = directory.path().join("shop");
    fs::write(list_segments(&shop)[0].path_in(&shop), "damaged").unwrap();
    archive.retain(|name| name == "shop");
    assert_eq!(read(&archive, "shop", 1, None), (vec![2, 4, 5, 6], true));
    assert_eq!(read(&archive, "noisy", 1, None), (vec![], false));
}

#[test]
fn segments_keep_the_names_that_released_nodes_gave_them() {
    let directory = tempfile::tempdir().unwrap();
    let archive = LogArchive::new(directory.path().to_owned(), 1 << 20);
    store(&archive, "shop.web-1.1", &[5, 7]);
    assert!(directory.path().join("shop/5-0-7-2-8-1@shop.web-1.1").exists());
    assert_eq!(read(&archive, "shop", 1, None), (vec![5, 7], false));
}
