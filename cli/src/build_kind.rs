//! Tells users when figures come from a build without optimisation.

use crate::output;

/// Cargo's `dev` profile is the only one of this program that has debug assertions.
pub fn note_if_unoptimised() {
    if cfg!(debug_assertions) {
        output::note(
            "This build is unoptimised. For real use and for measurements, run `cargo install \
             --locked --path cli`.",
        );
    }
}
