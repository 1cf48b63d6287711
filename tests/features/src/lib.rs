//! Has no code. Cargo builds a library again, with all crates above it, when a command needs other
//! features of it. This package is a default member of the workspace, so `cargo run` gets the
//! features that `cargo test --workspace` needs. `-p ottla-cli` and `cargo install` do not.
