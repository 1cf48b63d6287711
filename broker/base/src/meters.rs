//! What clients have used of their quotas, in shards with a lock each. Payers that are idle are
//! forgotten: for them, a new meter says the same.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_access::{Limit, LimitKey, Meter, Payer};
use parking_lot::Mutex;

const SHARDS: usize = 16;
/// From this many payers on, a shard looks for idle ones.
const SWEEP_AT_LEAST: usize = 64;
/// How often it does, at most.
const SWEEP_PAUSE: Duration = Duration::from_secs(1);
/// The most payers of a shard. Further ones are not limited: clients that invent so many names get
/// a new quota with each of them anyway.
const PAYERS_MAX: usize = 8_192;

/// The meters of one broker.
#[derive(Default)]
pub struct Meters {
    hasher: RandomState,
    shards: [Mutex<Shard>; SHARDS],
    paused: [AtomicU64; LimitKey::ALL.len()],
}

#[derive(Default)]
struct Shard {
    payers: HashMap<(LimitKey, Payer), Account>,
    /// When idle ones are looked for again.
    sweep_at: Duration,
}

/// What one payer uses.
#[derive(Debug, Clone, Copy, Default)]
struct Account {
    meter: Meter,
    recent: Recent,
}

/// The use of one payer since somebody last asked.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Recent {
    pub used: f64,
    pub paused: Duration,
    /// How often it used something.
    pub times: u32,
}

impl Meters {
    fn shard(&self, key: LimitKey, payer: &Payer) -> &Mutex<Shard> {
        let hash = self.hasher.hash_one((key, payer));
        &self.shards[hash as usize % SHARDS]
    }

    /// How long a payer has to pause.
    pub fn pause(&self, now: Duration, key: LimitKey, (payer, limit): (Payer, Limit)) -> Duration {
        let shard = self.shard(key, &payer).lock();
        let account = shard.payers.get(&(key, payer));
        account.map_or(Duration::ZERO, |it| it.meter.pause(now, key, limit))
    }

    /// Adds use, and returns how long the payer has to pause.
    pub fn add(
        &self,
        now: Duration,
        key: LimitKey,
        (payer, limit): (Payer, Limit),
        amount: f64,
    ) -> Duration {
        let mut shard = self.shard(key, &payer).lock();
        let Some(account) = shard.account(now, (key, payer)) else {
            return Duration::ZERO;
        };
        let pause = account.meter.add(now, key, limit, amount);
        account.recent.used += amount;
        account.recent.paused += pause;
        account.recent.times += 1;
        drop(shard);
        let nanos = u64::try_from(pause.as_nanos()).unwrap_or(u64::MAX);
        self.paused[key as usize - 1].fetch_add(nanos, Ordering::Relaxed);
        pause
    }

    /// How long clients had to pause in total, by quota.
    pub fn paused(&self) -> impl Iterator<Item = (LimitKey, Duration)> {
        let nanos = self
            .paused
            .iter()
            .map(|nanos| nanos.load(Ordering::Relaxed));
        let keys = LimitKey::ALL.iter().copied();
        keys.zip(nanos.map(Duration::from_nanos))
    }

    /// The use of each payer since the last call, at most of so many.
    pub fn take_recent(&self, most: usize) -> Vec<(LimitKey, Payer, Recent)> {
        let mut taken = Vec::new();
        for shard in &self.shards {
            let mut shard = shard.lock();
            for ((key, payer), account) in &mut shard.payers {
                let recent = std::mem::take(&mut account.recent);
                if taken.len() < most {
                    taken.push((*key, payer.clone(), recent));
                }
            }
        }
        taken
    }
}

impl Shard {
    fn account(&mut self, now: Duration, whose: (LimitKey, Payer)) -> Option<&mut Account> {
        if self.payers.len() >= SWEEP_AT_LEAST && now >= self.sweep_at {
            self.payers.retain(|_, account| !account.meter.is_idle(now));
            self.sweep_at = now + SWEEP_PAUSE;
        }
        if self.payers.len() >= PAYERS_MAX && !self.payers.contains_key(&whose) {
            return None;
        }
        Some(self.payers.entry(whose).or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: LimitKey = LimitKey::ProducerByteRate;

    fn client(name: usize) -> (Payer, Limit) {
        let limit = Limit::new(100.0).unwrap();
        (Payer::ClientId(name.to_string()), limit)
    }

    fn count(meters: &Meters) -> usize {
        meters.shards.iter().map(|it| it.lock().payers.len()).sum()
    }

    #[test]
    fn each_payer_has_a_meter_of_its_own_for_each_quota() {
        let (meters, now) = (Meters::default(), Duration::ZERO);
        assert_eq!(meters.add(now, KEY, client(1), 300.0).as_secs(), 2);
        assert_eq!(meters.pause(now, KEY, client(1)).as_secs(), 2);
        assert_eq!(meters.pause(now, KEY, client(2)), Duration::ZERO);
        let other = LimitKey::ConsumerByteRate;
        assert_eq!(meters.pause(now, other, client(1)), Duration::ZERO);
    }

    #[test]
    fn idle_payers_are_forgotten_and_the_others_are_not() {
        let meters = Meters::default();
        meters.add(Duration::ZERO, KEY, client(0), 3_000.0);
        let mut now = Duration::ZERO;
        for name in 1..20_000 {
            now += Duration::from_millis(1);
            meters.add(now, KEY, client(name), 0.0);
        }
        // What a second brings, beside those that are never looked for.
        assert!(count(&meters) <= SWEEP_AT_LEAST * SHARDS + 1_000);
        assert!(meters.pause(now, KEY, client(0)).as_secs() >= 9);
    }

    #[test]
    fn invented_names_take_bounded_memory() {
        let meters = Meters::default();
        for name in 0..PAYERS_MAX * SHARDS * 5 / 4 {
            meters.add(Duration::ZERO, KEY, client(name), 300.0);
        }
        assert!(count(&meters) <= PAYERS_MAX * SHARDS);
        assert_eq!(meters.pause(Duration::ZERO, KEY, client(0)).as_secs(), 2);
    }
}
