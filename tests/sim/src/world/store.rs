//! The object store. Calls are slow, fail before or after their effect, take effect after their
//! caller has given up or died, and return wrong bytes. It loses nothing that it has stored.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use ottla_node::env::{ObjectStore, StoreFuture};
use parking_lot::{Mutex, MutexGuard};

use super::dice::{self, Delay};
use super::{os, sleep_ms, trace};

/// How late a failed call may still take effect.
const LATE_MS: u64 = 3_000;

#[derive(Debug, Clone, Copy)]
pub struct Conditions {
    pub delay: Delay,
    /// The share of the calls that fail, in percent.
    pub failing: u32,
}

pub const HEALTHY: Conditions = Conditions {
    delay: Delay {
        usual: 10,
        rare: 50,
    },
    failing: 0,
};

pub struct State {
    pub conditions: Conditions,
    pub objects: BTreeMap<String, Bytes>,
    /// The objects at some earlier moment.
    pub copy: BTreeMap<String, Bytes>,
    /// Every object that was written, including deleted objects.
    pub ever_stored: BTreeMap<String, Bytes>,
    /// Writes and deletions, each with the time at which it takes effect.
    under_way: Vec<(u64, String, Option<Bytes>)>,
}

/// A process simulates one seed.
static STATE: Mutex<State> = Mutex::new(State {
    conditions: HEALTHY,
    objects: BTreeMap::new(),
    copy: BTreeMap::new(),
    ever_stored: BTreeMap::new(),
    under_way: Vec::new(),
});

pub fn state() -> MutexGuard<'static, State> {
    let mut state = STATE.lock();
    let State {
        objects,
        ever_stored,
        under_way,
        ..
    } = &mut *state;
    for (_, key, content) in under_way.extract_if(.., |it| it.0 <= os::now()) {
        match content {
            Some(content) if objects.get(&key).is_some_and(|it| *it != content) => {
                trace::violation("I3", format_args!("the object {key} is overwritten"))
            }
            Some(content) => {
                ever_stored.insert(key.clone(), content.clone());
                objects.insert(key, content);
            }
            None => drop(objects.remove(&key)),
        }
    }
    state
}

/// As if all nodes had been lost when the copy was made.
pub fn return_to_copy() {
    let state = &mut *state();
    state.under_way.clear();
    state.objects = state.copy.clone();
}

async fn call(changes: Vec<(String, Option<Bytes>)>) -> io::Result<()> {
    let conditions = state().conditions;
    let (delay, fails) = (conditions.delay.draw(), dice::percent(conditions.failing));
    for (key, content) in changes.into_iter().filter(|_| !fails || dice::percent(50)) {
        let at = os::now() + dice::range(0..=if fails { LATE_MS } else { delay });
        state().under_way.push((at, key, content));
    }
    sleep_ms(delay + 1).await;
    match fails {
        true => Err(io::Error::other("the store is unavailable")),
        false => Ok(()),
    }
}

fn count(key: &str, what: &str) {
    let kind = key.rsplit_once('.').map_or("marker", |(_, kind)| kind);
    trace::count(&format!("store: {kind} {what}"));
}

#[derive(Debug)]
pub struct Store;

impl ObjectStore for Store {
    fn put<'a>(&'a self, key: &'a str, parts: Vec<Bytes>) -> StoreFuture<'a, ()> {
        count(key, "written");
        call(vec![(key.to_owned(), Some(parts.concat().into()))]).boxed()
    }

    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> StoreFuture<'a, Bytes> {
        Box::pin(async move {
            call(Vec::new()).await?;
            count(key, "read");
            let state = state();
            let object = state.objects.get(key).ok_or(io::ErrorKind::NotFound)?;
            let mut bytes =
                object[range.start as usize..object.len().min(range.end as usize)].to_vec();
            if dice::percent(state.conditions.failing / 2) {
                count(key, "corrupted");
                let at = dice::range(0..bytes.len());
                bytes[at] ^= 1;
            }
            Ok(bytes.into())
        })
    }

    fn list(&self, folder: &str) -> BoxStream<'_, io::Result<String>> {
        let prefix = format!("{folder}/");
        let listed = call(Vec::new()).map(move |result| {
            let mut keys: Vec<_> = state().objects.keys().cloned().collect();
            keys.retain(|it| it.starts_with(&prefix));
            stream::iter(
                dice::shuffled(keys)
                    .into_iter()
                    .map(Ok)
                    .chain(result.err().map(Err)),
            )
        });
        listed.flatten_stream().boxed()
    }

    fn delete(&self, keys: Vec<String>) -> StoreFuture<'_, ()> {
        keys.iter().for_each(|key| count(key, "deleted"));
        call(keys.into_iter().map(|key| (key, None)).collect()).boxed()
    }
}
