//! Runs the programs of the releases, and their tests.

use std::process::{Command, Output};

/// Lets the unchanged test of `scale-by-queue` find its program, whose name the current example has taken.
macro_rules! env {
    ("CARGO_BIN_EXE_example-scale-by-queue") => {
        std::env!("CARGO_BIN_EXE_scale_by_queue_0_1_1")
    };
}

#[path = "../0.1.1/scale-by-queue/tests/fake_cluster.rs"]
mod scale_by_queue_0_1_1;

#[allow(dead_code, reason = "it only has to compile")]
#[path = "../0.1.1/reverse_proxy.rs"]
mod reverse_proxy_0_1_1;
#[allow(dead_code, reason = "it only has to compile")]
#[path = "../0.1.2/reverse_proxy.rs"]
mod reverse_proxy_0_1_2;

fn run(program: &str) -> Output {
    Command::new(program).output().expect("the program is built with this test")
}

/// Asserts that a program succeeds and prints a text.
fn assert_prints(program: &str, expected: &str) {
    let output = run(program);
    let text = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);

    assert!(output.status.success(), "{program}: {text}{errors}");
    assert!(text.contains(expected), "{program}: {text}{errors}");
}

#[test]
fn programs_of_the_first_release_still_do_their_work() {
    assert_prints(std::env!("CARGO_BIN_EXE_embed_node"), " is running on ");
    assert_prints(std::env!("CARGO_BIN_EXE_custom_runtime"), " is process ");
    assert_prints(std::env!("CARGO_BIN_EXE_deploy_from_rust"), " is at revision 1");
}

#[test]
fn the_reverse_proxy_says_what_it_needs() {
    let output = run(std::env!("CARGO_BIN_EXE_reverse_proxy"));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && errors.contains("usage: reverse_proxy"), "{errors}");
}

/// The examples of 0.1.2 are the same.
#[test]
fn programs_of_0_1_1_still_do_their_work() {
    assert_prints(std::env!("CARGO_BIN_EXE_embed_node_0_1_1"), " is running on ");
    assert_prints(std::env!("CARGO_BIN_EXE_custom_runtime_0_1_1"), " is process ");
    assert_prints(std::env!("CARGO_BIN_EXE_deploy_from_rust_0_1_1"), " is at revision 1");
    assert_prints(std::env!("CARGO_BIN_EXE_three_nodes_0_1_1"), "without node c:");
}

#[test]
fn a_program_for_0_1_2_still_gets_the_same_results() {
    assert_prints(std::env!("CARGO_BIN_EXE_operator_0_1_2"), "all results are as in 0.1.2");
}
