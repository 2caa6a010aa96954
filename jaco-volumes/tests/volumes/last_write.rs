//! Tests the search for the last write to a volume.

use std::time::{Duration, UNIX_EPOCH};

use jaco_volumes::{Cancellation, CopyError, find_last_write};

use super::CopyFixture;

/// The present, in Unix seconds.
const NOW: u64 = 5000;

fn search(fixture: &CopyFixture, cancellation: &Cancellation) -> Result<Option<u64>, CopyError> {
    let roots = [("v".to_owned(), fixture.path("volume"))].into();
    let now = UNIX_EPOCH + Duration::from_secs(NOW);
    let found = find_last_write(roots, &fixture.path(""), now, cancellation)?;
    Ok(found.map(|time| time.duration_since(UNIX_EPOCH).unwrap().as_secs()))
}

#[test]
fn the_last_write_is_the_latest_credible_time_below_the_root() {
    for (script, expected) in [
        ("touch -d @4000 .", None),
        ("mkdir d; touch -d @300 d/new; touch -d @100 d old", Some(300)),
        // A deletion shows only in its directory.
        ("mkdir d; touch -d @100 old; touch -d @300 d", Some(300)),
        ("touch -d @100 old; touch -d @5001 future", Some(100)),
        ("touch -d @-100 before-1970; ln before-1970 link", None),
        ("touch -d @4000 ../outside; ln -s ../outside link; touch -h -d @100 link", Some(100)),
    ] {
        let fixture = CopyFixture::new();
        fixture.run(script);
        assert_eq!(search(&fixture, &Cancellation::default()).unwrap(), expected, "{script}");
    }
}

#[test]
fn a_search_can_be_cancelled() {
    let cancellation = Cancellation::default();
    cancellation.cancel();

    let outcome = search(&CopyFixture::new(), &cancellation);
    assert!(matches!(outcome, Err(CopyError::Cancelled)), "{outcome:?}");
}
