//! Tests captures that leave out the files which have not changed for the longest time.

use super::*;

const TREE: &str = "mkdir -p old/deep flat; echo a > old/deep/a; echo b > old/b; ln -s b old/link
    echo c > flat/c; echo d > flat/d; ln flat/d flat/hard";

/// Returns volumes whose files are all old.
fn prepare<const N: usize>() -> [CopyFixture; N] {
    let fixtures = std::array::from_fn(|_| CopyFixture::new());
    fixtures.iter().for_each(|fixture| drop(fixture.run(TREE)));
    let_files_age(Duration::from_millis(2100));
    fixtures
}

/// Runs one script before the pause and one after it. Returns whether the capture was valid.
fn capture_between(fixture: &CopyFixture, before: &str, after: &str) -> bool {
    let mut ends = fixture.open();
    pass(&mut ends, PassKind::Preliminary).unwrap();
    ends.0.narrow_capture(0).unwrap();
    fixture.run(before);
    ends.0.capture(in_a_minute()).unwrap();
    let mut expected = describe(&fixture.path("volume"));
    fixture.run(after);

    assert!(matches!(ends.0.next_message(), Err(CopyError::Protocol(_))));
    let is_valid = ends.0.confirm_capture().unwrap();
    if !is_valid {
        pass(&mut ends, PassKind::Preliminary).unwrap();
        ends.0.capture(in_a_minute()).unwrap();
        expected = describe(&fixture.path("volume"));
    }

    exchange(&mut ends).unwrap();
    assert_eq!(describe(&ends.1.root("v").unwrap()), expected, "{before}; {after}");
    is_valid
}

#[test]
fn new_and_watched_files_may_change_around_the_pause() {
    let cases = [
        ("", ""),
        ("echo new > old/deep/new; mkdir -p old/c/d; echo e > old/c/d/e", "rm -r old/c"),
        ("echo new > flat/b", "echo later > flat/b; echo later > old/later"),
        ("echo more >> flat/hard; chmod 700 old", "rm flat/hard"),
        ("rm flat/d", "mkdir flat/d"),
    ];
    for (fixture, (before, after)) in prepare::<5>().iter().zip(cases) {
        assert!(capture_between(fixture, before, after), "{before}; {after}");
        // The joined index describes the whole copy.
        fixture.copy();
        fixture.assert_same("mirror/data/v");
    }
}

#[test]
fn a_change_of_a_file_that_was_left_out_voids_the_capture() {
    let cases = [
        ("echo x > old/deep/a", ""),
        ("", "echo x > old/deep/a"),
        ("rm old/b; echo reused > old/other", ""),
        ("echo x > old/x; mv old/x old/b", ""),
        ("ln old/b flat/second", ""),
        ("chmod 600 flat/c", ""),
        ("mv old/deep old/moved", ""),
        ("mv old/deep ../away", "mv ../away old/deep"),
        ("mv old/deep ../away; mkdir old/deep", "rmdir old/deep; mv ../away old/deep"),
    ];
    for (fixture, (before, after)) in prepare::<9>().iter().zip(cases) {
        assert!(!capture_between(fixture, before, after), "{before}; {after}");
    }
}

#[test]
fn a_capture_that_has_lost_files_can_be_repeated() {
    for (fixture, watched_files) in prepare::<2>().iter().zip([0, 10]) {
        let mut ends = fixture.open();
        for (script, has_shrunk) in [("rm flat/hard", true), ("", false), ("touch new", false)] {
            pass(&mut ends, PassKind::Preliminary).unwrap();
            ends.0.narrow_capture(watched_files).unwrap();
            fixture.run(script);
            ends.0.capture(in_a_minute()).unwrap();
            assert_eq!(ends.0.has_shrunk(), has_shrunk, "{script} with {watched_files}");
            ends.0.discard_capture().unwrap();
        }

        pass(&mut ends, PassKind::Final).unwrap();
        fixture.assert_same("mirror/data/v");
    }
}

#[test]
fn a_volume_with_few_files_is_captured_whole() {
    let [fixture] = prepare();
    let mut ends = fixture.open();
    pass(&mut ends, PassKind::Preliminary).unwrap();
    ends.0.narrow_capture(10).unwrap();
    fixture.run("echo x > old/b");
    ends.0.capture(in_a_minute()).unwrap();

    assert!(ends.0.confirm_capture().unwrap());
    exchange(&mut ends).unwrap();
    fixture.assert_same("mirror/data/v");
}
