//! The storage of time series: a ring of slots for each tier of resolution, 16 bits a value.

use std::time::Duration;

/// The time between two samples.
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// The longest range that can be read.
pub const RETENTION: Duration = Duration::from_secs(24 * 3_600);

/// One resolution. Its newest slot is still being filled.
#[derive(Debug, Clone, Copy)]
struct Tier {
    /// Sample intervals in a slot.
    ticks: u64,
    slots: u64,
    /// The index of its first slot among those of all tiers.
    base: usize,
}

impl Tier {
    const fn new(ticks: u64, slots: u64, base: usize) -> Tier {
        Tier { ticks, slots, base }
    }

    fn step(self) -> Duration {
        SAMPLE_INTERVAL * self.ticks as u32
    }

    fn index(self, slot: u64) -> usize {
        self.base + (slot % self.slots) as usize
    }
}

/// 5 minutes in steps of 5 seconds, an hour in minutes, and 24 hours in steps of 15 minutes.
const TIERS: [Tier; 3] = [
    Tier::new(1, 61, 0),
    Tier::new(12, 61, 61),
    Tier::new(180, 97, 122),
];
const SLOTS: usize = 219;

/// Where the latest sample went. All series of a history advance together.
#[derive(Debug, Clone, Default)]
pub struct Cursor {
    tick: Option<u64>,
    /// For each tier, the current slot and the number of samples in it.
    current: [(usize, u32); TIERS.len()],
    /// The slots that the latest sample began or skipped. Their old content has expired.
    expired: Flags,
}

impl Cursor {
    /// Moves to the sample interval that ended last before `now`. False if that has a sample.
    pub fn advance(&mut self, now: Duration) -> bool {
        let Some(tick) = (now.as_secs() / SAMPLE_INTERVAL.as_secs()).checked_sub(1) else {
            return false;
        };
        if self.tick >= Some(tick) {
            return false;
        }
        self.expired = Flags::default();
        for (tier, (index, samples)) in TIERS.iter().zip(&mut self.current) {
            let slot = tick / tier.ticks;
            let begun = self.tick.map_or(1, |last| slot - last / tier.ticks);
            for back in 0..begun.min(tier.slots) {
                self.expired.set(tier.index(slot - back), true);
            }
            *index = tier.index(slot);
            *samples = if begun > 0 { 1 } else { *samples + 1 };
        }
        self.tick = Some(tick);
        true
    }

    /// The slots of the finest tier that covers `range`, up to that of the latest sample.
    pub fn window(&self, range: Duration) -> Window {
        let covers = |tier: &&Tier| tier.step() * (tier.slots as u32 - 1) >= range;
        let tier = *TIERS.iter().find(covers).unwrap_or(&TIERS[TIERS.len() - 1]);
        let newest = self.tick.unwrap_or(0) / tier.ticks;
        let before = range.as_secs().div_ceil(tier.step().as_secs());
        let oldest = newest.saturating_sub(before.min(tier.slots - 1));
        Window {
            step: tier.step(),
            newest: Duration::from_secs(newest * tier.step().as_secs()),
            slots: (oldest..=newest).map(|slot| tier.index(slot)).collect(),
        }
    }
}

/// Consecutive slots of one tier.
#[derive(Debug, Clone)]
pub struct Window {
    pub step: Duration,
    /// When the last slot began.
    pub newest: Duration,
    /// The oldest first.
    pub slots: Vec<usize>,
}

/// One bit for each slot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Flags([u64; SLOTS.div_ceil(64)]);

impl Flags {
    pub fn get(&self, slot: usize) -> bool {
        self.0[slot / 64] >> (slot % 64) & 1 == 1
    }

    pub fn is_empty(&self) -> bool {
        *self == Flags::default()
    }

    fn set(&mut self, slot: usize, value: bool) {
        let word = &mut self.0[slot / 64];
        *word = *word & !(1 << (slot % 64)) | u64::from(value) << (slot % 64);
    }

    fn expire(&mut self, cursor: &Cursor) {
        for (word, expired) in self.0.iter_mut().zip(cursor.expired.0) {
            *word &= !expired;
        }
    }

    /// A slot has the value of its last sample.
    pub fn record_last(&mut self, cursor: &Cursor, value: bool) {
        self.expire(cursor);
        for (slot, _) in cursor.current {
            self.set(slot, value);
        }
    }

    /// A slot is set if any of its samples was.
    pub fn record_any(&mut self, cursor: &Cursor, value: bool) {
        match value {
            true => self.record_last(cursor, true),
            false => self.expire(cursor),
        }
    }
}

/// How the samples of a slot become one value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rollup {
    Mean,
    Max,
    Last,
}

/// The values of one metric. It takes no memory until its value first changes.
#[derive(Debug, Clone)]
pub enum Column {
    Constant(Packed),
    Varying(Box<Ring>),
}

#[derive(Debug, Clone)]
pub struct Ring {
    values: [Packed; SLOTS],
    /// The sum or the maximum in the current slot of each tier but the first.
    running: [f32; TIERS.len() - 1],
}

impl Column {
    /// A column whose first sample will be `value`.
    pub fn new(rollup: Rollup, value: f32) -> Column {
        match rollup {
            Rollup::Last => Column::Constant(Packed::new(value)),
            Rollup::Mean | Rollup::Max => Column::Constant(Packed::new(0.0)),
        }
    }

    pub fn record(&mut self, cursor: &Cursor, rollup: Rollup, value: f32) {
        let packed = Packed::new(value);
        if let Column::Constant(constant) = *self
            && constant != packed
        {
            *self = Column::Varying(Box::new(Ring {
                values: [constant; SLOTS],
                running: Default::default(),
            }));
        }
        let Column::Varying(ring) = self else { return };
        ring.values[cursor.current[0].0] = packed;
        for tier in 1..TIERS.len() {
            let (slot, samples) = cursor.current[tier];
            let running = &mut ring.running[tier - 1];
            *running = match rollup {
                Rollup::Mean if samples > 1 => *running + value,
                Rollup::Max if samples > 1 => running.max(value),
                _ => value,
            };
            ring.values[slot] = Packed::new(match rollup {
                Rollup::Mean => *running / samples as f32,
                Rollup::Max | Rollup::Last => *running,
            });
        }
    }

    pub fn get(&self, slot: usize) -> f64 {
        match self {
            Column::Constant(value) => value.get(),
            Column::Varying(ring) => ring.values[slot].get(),
        }
    }
}

/// A float without a sign, with 6 bits of exponent and 10 of mantissa: from 2^-10 to 2^54, within
/// 0.05 %. Integers up to 2,048 are exact.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Packed(u16);

impl Packed {
    /// The bits of an `f32` that are dropped.
    const DROPPED: u32 = 13;
    /// The remaining bits of 2^-10, which stands for zero.
    const ZERO: u32 = (127 - 10) << 10;

    fn new(value: f32) -> Packed {
        let bits = if value > 0.0 { value.to_bits() } else { 0 };
        let rounded = (bits + (1 << (Packed::DROPPED - 1))) >> Packed::DROPPED;
        Packed(u16::try_from(rounded.saturating_sub(Packed::ZERO)).unwrap_or(u16::MAX))
    }

    fn get(self) -> f64 {
        match u32::from(self.0) {
            0 => 0.0,
            bits => f32::from_bits((bits + Packed::ZERO) << Packed::DROPPED).into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packed_values_keep_three_digits() {
        for whole in 0..=2_048u16 {
            assert_eq!(Packed::new(whole.into()).get(), f64::from(whole));
        }
        for value in [0.0056f32, 0.2, 12_345.6, 9.87e9, 1.5e15] {
            let error = Packed::new(value).get() / f64::from(value) - 1.0;
            assert!(error.abs() < 0.0005, "{value}: {error}");
        }
        for nothing in [-1.0, f32::NAN, 1e-9] {
            assert_eq!(Packed::new(nothing).get(), 0.0);
        }
        assert!(Packed::new(f32::INFINITY).get() > 1e16);
    }
}
