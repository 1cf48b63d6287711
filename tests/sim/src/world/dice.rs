//! Every choice of the simulation, from its seed.

use std::cell::RefCell;

use rand::distr::uniform::{SampleRange, SampleUniform};
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{Rng as _, RngExt as _, SeedableRng as _};

thread_local! {
    static DICE: RefCell<StdRng> = RefCell::new(StdRng::seed_from_u64(0));
}

pub fn seed(seed: u64) {
    DICE.set(StdRng::seed_from_u64(seed));
}

pub fn range<T: SampleUniform>(range: impl SampleRange<T>) -> T {
    DICE.with_borrow_mut(|dice| dice.random_range(range))
}

/// True in so many of a hundred cases.
pub fn percent(percent: u32) -> bool {
    range(0..100) < percent
}

/// Panics if there is no choice.
pub fn pick<T: Clone>(choices: &[T]) -> T {
    choices[range(0..choices.len())].clone()
}

pub fn shuffled<T>(mut items: Vec<T>) -> Vec<T> {
    DICE.with_borrow_mut(|dice| items.shuffle(dice));
    items
}

pub fn fill(bytes: &mut [u8]) {
    DICE.with_borrow_mut(|dice| dice.fill_bytes(bytes));
}

/// A delay in milliseconds: up to `usual`, and now and then up to `rare`.
#[derive(Debug, Clone, Copy)]
pub struct Delay {
    pub usual: u64,
    pub rare: u64,
}

impl Delay {
    pub fn draw(self) -> u64 {
        let most = if percent(1) { self.rare } else { self.usual };
        range(0..=most)
    }
}
