#![cfg(target_os = "linux")]

use std::process::Command;

#[test]
fn a_seed_passes_and_gives_the_same_trace_twice() {
    let mut run = Command::new(env!("CARGO_BIN_EXE_ottla-sim"));
    let output = run.args(["run", "--twice", "1"]).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && text.contains("1 seeds, 0 failed"),
        "{text}"
    );
}
