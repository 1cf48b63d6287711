//! The object store. Calls are slow, fail before or after their effect, take effect after their
//! caller has given up or died, and return wrong bytes. In some runs it also loses objects.

use std::collections::{BTreeMap, BTreeSet};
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
    /// What a broker with the URL [`COPY_URL`] has in place of `objects`.
    pub outdated: BTreeMap<String, Bytes>,
    /// The share of the objects of partitions that are harmed as they arrive, in percent.
    pub harming: u32,
    /// Whether harm may keep the size of a segment.
    pub flips_segments: bool,
    pub harmed: BTreeSet<String>,
    /// Writes and deletions, each with the time at which it takes effect.
    under_way: Vec<(u64, String, Option<Bytes>)>,
}

/// A process simulates one seed.
static STATE: Mutex<State> = Mutex::new(State {
    conditions: HEALTHY,
    objects: BTreeMap::new(),
    copy: BTreeMap::new(),
    ever_stored: BTreeMap::new(),
    outdated: BTreeMap::new(),
    harming: 0,
    flips_segments: false,
    harmed: BTreeSet::new(),
    under_way: Vec::new(),
});

pub fn state() -> MutexGuard<'static, State> {
    let (mut state, mut arrived) = (STATE.lock(), Vec::new());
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
                arrived.push(key.clone());
                objects.insert(key, content);
            }
            None => drop(objects.remove(&key)),
        }
    }
    for key in arrived {
        if key.contains("/topics/") && state.harming > 0 && dice::percent(state.harming) {
            state.harm(&key);
        }
    }
    state
}

impl State {
    /// Loses, truncates or corrupts an object.
    pub fn harm(&mut self, key: &str) {
        let Some(mut bytes) = self
            .objects
            .get(key)
            .filter(|it| !it.is_empty())
            .map(|it| it.to_vec())
        else {
            return;
        };
        let (at, may_flip) = (
            dice::range(0..bytes.len()),
            self.flips_segments || !key.ends_with(".segment"),
        );
        let what = dice::pick(&[
            "lost",
            "truncated",
            if may_flip { "overwritten" } else { "lost" },
        ]);
        match what {
            "overwritten" => bytes[at] ^= 1,
            _ => bytes.truncate(at),
        }
        match what {
            "lost" => self.objects.remove(key),
            _ => self.objects.insert(key.to_owned(), bytes.into()),
        };
        self.harmed.insert(key.to_owned());
        trace::note(format_args!("the object {key} is {what}"));
        count(key, what);
    }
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

/// The URL of the nodes of a clone. It leads to the same objects as the empty URL.
pub const CLONE_URL: &str = "clone";
pub const COPY_URL: &str = "copy";

/// With its URL.
#[derive(Debug)]
pub struct Store(pub String);

impl Store {
    fn objects<'a>(&self, state: &'a State) -> &'a BTreeMap<String, Bytes> {
        if self.0 == COPY_URL {
            &state.outdated
        } else {
            &state.objects
        }
    }

    /// Whoever does not own the store may only ask to be admitted: I20.
    fn change(&self, changes: Vec<(String, Option<Bytes>)>) -> StoreFuture<'_, ()> {
        if let Some((key, _)) = changes.iter().find(|(key, content)| {
            !self.0.is_empty() && (content.is_none() || !key.ends_with(".request"))
        }) {
            trace::violation(
                "I20",
                format_args!("a broker of a {} changes {key}", self.0),
            );
        }
        if self.0 != COPY_URL {
            return call(changes).boxed();
        }
        state().outdated.extend(
            changes
                .into_iter()
                .filter_map(|(key, content)| Some((key, content?))),
        );
        call(Vec::new()).boxed()
    }
}

impl ObjectStore for Store {
    fn put<'a>(&'a self, key: &'a str, parts: Vec<Bytes>) -> StoreFuture<'a, ()> {
        count(key, "written");
        self.change(vec![(key.to_owned(), Some(parts.concat().into()))])
    }

    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> StoreFuture<'a, Bytes> {
        Box::pin(async move {
            call(Vec::new()).await?;
            count(key, "read");
            let state = state();
            let object = self
                .objects(&state)
                .get(key)
                .ok_or(io::ErrorKind::NotFound)?;
            if range.start as usize >= object.len() {
                return Err(io::Error::other("the range is not satisfiable"));
            }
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

    fn list(&self, folder: &str) -> BoxStream<'_, io::Result<(String, u64)>> {
        let prefix = format!("{folder}/");
        let listed = call(Vec::new()).map(move |result| {
            let state = state();
            let below = self
                .objects(&state)
                .range(prefix.clone()..)
                .take_while(|(key, _)| key.starts_with(&prefix));
            let keys =
                Vec::from_iter(below.map(|(key, object)| (key.clone(), object.len() as u64)));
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
        self.change(keys.into_iter().map(|key| (key, None)).collect())
    }
}
