//! What happened to groups, in words: why they were rebalanced, and who moved their offsets.

use std::collections::{BTreeMap, VecDeque};

use ottla_model::TimestampMs;

use super::effects::{Effects, Note};
use super::record::{Name, Record};
use super::request::{HistoryEntry, NewOffset};

const ENTRIES_MAX: usize = 50;
const TEXT_BYTES_MAX: usize = 500;
/// How many offsets an entry names.
const OFFSETS_NAMED: usize = 8;
/// Clients without a group may commit every few seconds. Within this time, such an entry replaces
/// the one before.
const SET_AGAIN_MS: i64 = 60_000;
const SET: &str = "offsets were set from outside: ";

/// The last entries of one group, each with the place of its record. Places are used again, so
/// that a compacted log is as bounded as this list.
#[derive(Debug, Clone, Default)]
struct History(VecDeque<(i32, HistoryEntry)>);

impl History {
    /// The place of the next entry.
    fn next(&self, at: TimestampMs, what: &str) -> i32 {
        let Some((last, entry)) = self.0.back() else {
            return 0;
        };
        let is_recent = at.0 - entry.at.0 < SET_AGAIN_MS;
        if what.starts_with(SET) && entry.what.starts_with(SET) && is_recent {
            return *last;
        }
        (last + 1) % ENTRIES_MAX as i32
    }

    fn put(&mut self, place: i32, entry: HistoryEntry) {
        self.0.retain(|(at, _)| *at != place);
        if self.0.len() == ENTRIES_MAX {
            self.0.pop_front();
        }
        self.0.push_back((place, entry));
    }
}

/// The histories of all groups.
#[derive(Debug, Clone, Default)]
pub struct Histories(BTreeMap<Name, History>);

impl Histories {
    /// Applies a record of the log.
    pub fn replay(&mut self, group: &Name, place: i32, entry: Option<HistoryEntry>) {
        if let Some(entry) = entry {
            let history = self.0.entry(group.clone()).or_default();
            history.put(place, entry);
        } else if let Some(history) = self.0.get_mut(group) {
            history.0.retain(|(at, _)| *at != place);
            if history.0.is_empty() {
                self.0.remove(group);
            }
        }
    }

    pub fn of(&self, group: &str) -> Vec<HistoryEntry> {
        let entries = self.0.get(group).into_iter().flat_map(|it| &it.0);
        entries.map(|(_, entry)| entry.clone()).collect()
    }

    pub fn last(&self, group: &str) -> Option<TimestampMs> {
        let (_, last) = self.0.get(group)?.0.back()?;
        Some(last.at)
    }

    pub fn groups(&self) -> impl Iterator<Item = &Name> {
        self.0.keys()
    }

    /// Keeps what was noted in a step, and records it.
    pub fn keep(&mut self, effects: &mut Effects) {
        for Note { group, epoch, what } in std::mem::take(&mut effects.notes) {
            let history = self.0.entry(group.clone()).or_default();
            let place = history.next(effects.wall, &what);
            let entry = HistoryEntry {
                at: effects.wall,
                epoch,
                what: shortened(what),
            };
            history.put(place, entry.clone());
            effects.record(Record::Event {
                group,
                place,
                value: Some(entry),
            });
        }
    }

    /// Forgets a group.
    pub fn delete(&mut self, group: &Name, effects: &mut Effects) {
        let history = self.0.remove(group).unwrap_or_default();
        for (place, _) in history.0 {
            effects.record(Record::Event {
                group: group.clone(),
                place,
                value: None,
            });
        }
    }
}

fn shortened(mut what: String) -> String {
    if let Some((end, _)) = what.char_indices().find(|(at, _)| *at >= TEXT_BYTES_MAX) {
        what.truncate(end);
        what.push('…');
    }
    what
}

/// Says that somebody who is no member moved the group's offsets.
pub fn set_from_outside<'a>(offsets: impl ExactSizeIterator<Item = &'a NewOffset>) -> String {
    let more = offsets.len().saturating_sub(OFFSETS_NAMED);
    let named = offsets.take(OFFSETS_NAMED);
    let named = named.map(|it| format!("{}-{} to {}", it.topic, it.partition, it.offset));
    let mut what = SET.to_owned() + &named.collect::<Vec<_>>().join(", ");
    if more > 0 {
        what += &format!(" and {more} more");
    }
    what
}

impl HistoryEntry {
    /// Leaves out the offsets of topics that a caller may not know of.
    pub fn hide_topics(&mut self, is_hidden: impl Fn(&str) -> bool) {
        let Some(offsets) = self.what.strip_prefix(SET) else {
            return;
        };
        // A topic's name has neither commas nor blanks.
        let shown = offsets.split(", ").map(|offset| {
            let partition = offset.split(' ').next().unwrap_or_default();
            match partition.rsplit_once('-') {
                Some((topic, _)) if !is_hidden(topic) => offset,
                _ => "a hidden topic",
            }
        });
        self.what = SET.to_owned() + &shown.collect::<Vec<_>>().join(", ");
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::consumer::LEAVES;
    use super::super::consumer::tests::Client;
    use super::super::migration::tests::Classic;
    use super::super::tests::{Coordinator, name};
    use super::*;

    fn told(coordinator: &Coordinator) -> Vec<String> {
        let described = coordinator.describe();
        let history = described.into_iter().flat_map(|it| it.history);
        history.map(|it| it.what).collect()
    }

    #[test]
    fn offsets_of_hidden_topics_are_left_out() {
        let mut entry = HistoryEntry {
            at: TimestampMs(0),
            epoch: 1,
            what: format!("{SET}a-b-0 to 1, a-1 to -5, a-b-1 to 2 and 3 more"),
        };
        entry.hide_topics(|topic| topic == "a");
        assert_eq!(
            entry.what,
            format!("{SET}a-b-0 to 1, a hidden topic, a-b-1 to 2 and 3 more")
        );
    }

    fn leave(coordinator: &mut Coordinator, mut client: Client) {
        client.epoch = LEAVES;
        client.send(coordinator, |_| {}).unwrap();
    }

    /// Members join and leave so often, in groups of both protocols.
    fn busy(times: usize) -> Coordinator {
        let mut coordinator = Coordinator::new(&[("t", 12)]);
        let mut classic = Classic::new(&mut coordinator);
        for _ in 0..4 {
            coordinator.tick_after(Duration::from_secs(1));
            classic.step(&mut coordinator);
        }
        classic.leave(&mut coordinator);
        for n in 0..times {
            let mut client = Client::new(&format!("m{n}"));
            client.beat(&mut coordinator);
            leave(&mut coordinator, client);
        }
        coordinator
    }

    #[test]
    fn the_history_survives_a_new_coordinator_and_stays_bounded() {
        for times in [1, 60] {
            let mut coordinator = busy(times);
            let before = told(&coordinator);
            assert!(before.last().unwrap().contains("left"), "{before:?}");
            assert_eq!(before.len() == ENTRIES_MAX, times == 60);
            coordinator.fail_over();
            assert_eq!(told(&coordinator), before);
            // What comes next replaces the oldest.
            Client::new("last").beat(&mut coordinator);
            let after = told(&coordinator);
            assert_eq!(after.last().unwrap(), "member last joined");
            assert!(after.len() <= ENTRIES_MAX);
            coordinator.fail_over();
            assert_eq!(told(&coordinator), after);
        }
    }

    #[test]
    fn a_deleted_group_leaves_no_history() {
        let mut coordinator = busy(60);
        coordinator.tick_after(Duration::from_secs(600));
        let group = name("g");
        let deleted = coordinator.step(|groups, _, _, effects| groups.delete(&group, effects));
        assert_eq!(deleted.1, Ok(()));
        coordinator.fail_over();
        Client::new("new").beat(&mut coordinator);
        assert_eq!(told(&coordinator), ["member new joined"]);
    }

    #[test]
    fn who_moves_the_offsets_from_outside_is_told_but_not_each_time() {
        let mut coordinator = Coordinator::new(&[("t", 4)]);
        let outside = || Coordinator::at("", -1);
        // A client that assigns its partitions itself.
        coordinator.commit(outside(), 1).unwrap();
        assert_eq!(told(&coordinator), [""; 0]);
        let mut client = Client::new("one");
        client.beat(&mut coordinator);
        let at = Coordinator::at("one", client.epoch);
        coordinator.commit(at, 7).unwrap();
        leave(&mut coordinator, client);
        let count = told(&coordinator).len();
        for offset in [2, 3] {
            coordinator.tick_after(Duration::from_secs(5));
            coordinator.commit(outside(), offset).unwrap();
        }
        coordinator.tick_after(Duration::from_secs(100));
        coordinator.commit(outside(), 4).unwrap();
        let expected = ["t-0 to 3", "t-0 to 4"].map(|it| SET.to_owned() + it);
        assert_eq!(told(&coordinator)[count..], expected);
    }
}
