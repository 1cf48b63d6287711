//! The `sticky` assignor. The numbers of active tasks of any two members differ by at most one.
//! Within that, a task stays where it is, or else goes to a member that has its state. The copies
//! of a task are in different processes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::tasks::{Task, TaskOffsets, Tasks};

pub const ASSIGNOR: &str = "sticky";

pub(super) struct Candidate<'a> {
    pub process: &'a str,
    /// Its last target assignment.
    pub before: &'a Tasks,
    /// The state that it has on disk.
    pub offsets: &'a TaskOffsets,
}

/// An assignment in the making. Members and processes are indexes.
struct Placement {
    tasks: Vec<Tasks>,
    /// Each member's process, and its position there.
    places: Vec<(usize, usize)>,
    /// The members of each process, by load. Among equals, processes take turns.
    processes: Vec<BTreeSet<(usize, usize, usize)>>,
    /// The first entry of each process.
    least_loaded: BTreeSet<(usize, usize, usize)>,
    /// Which process has a copy of which task.
    copies: BTreeSet<(Task, usize)>,
    /// The load of every member in a balanced assignment, and how many may still get one more.
    share: usize,
    extras: usize,
}

impl Placement {
    fn new(members: &[Candidate<'_>]) -> Placement {
        let mut indexes = BTreeMap::new();
        let (mut places, mut processes) = (Vec::new(), Vec::new());
        for (member, it) in members.iter().enumerate() {
            let process = *indexes.entry(it.process).or_insert_with(|| {
                processes.push(BTreeSet::new());
                processes.len() - 1
            });
            let position = processes[process].len();
            processes[process].insert((0, position, member));
            places.push((process, position));
        }
        Placement {
            tasks: vec![Tasks::default(); members.len()],
            places,
            least_loaded: processes
                .iter()
                .filter_map(|it| it.first().copied())
                .collect(),
            processes,
            copies: BTreeSet::new(),
            share: 0,
            extras: 0,
        }
    }

    fn load(&self, member: usize) -> usize {
        self.tasks[member].active.len() + self.tasks[member].standby.len()
    }

    /// Aims at this many tasks in all.
    fn balance(&mut self, total: usize) {
        let members = self.tasks.len();
        self.share = total / members;
        let above = (0..members).filter(|it| self.load(*it) > self.share);
        self.extras = (total % members).saturating_sub(above.count());
    }

    fn has_room(&self, member: usize) -> bool {
        self.load(member) < self.share + usize::from(self.extras > 0)
    }

    fn may_have(&self, member: usize, task: &Task) -> bool {
        !self.copies.contains(&(task.clone(), self.places[member].0))
    }

    fn give(&mut self, member: usize, task: &Task, is_active: bool) {
        let (load, (process, position)) = (self.load(member), self.places[member]);
        if load == self.share {
            self.extras = self.extras.saturating_sub(1);
        }
        let members = &mut self.processes[process];
        if let Some(first) = members.first() {
            self.least_loaded.remove(first);
        }
        members.remove(&(load, position, member));
        members.insert((load + 1, position, member));
        self.least_loaded.extend(members.first());
        self.copies.insert((task.clone(), process));
        match is_active {
            true => self.tasks[member].active.insert(task.clone()),
            false => self.tasks[member].standby.insert(task.clone()),
        };
    }

    /// Gives each task to the first of its preferred members with room, and keeps the other tasks.
    fn prefer(&mut self, open: &mut Vec<&Task>, preferred: &Preferences<'_>, is_active: bool) {
        open.retain(|task| {
            let mut members = preferred.get(task).into_iter().flatten().copied();
            let found = members.find(|it| self.has_room(*it) && self.may_have(*it, task));
            found.map(|it| self.give(it, task, is_active)).is_none()
        });
    }

    /// Gives each task to the least loaded member, so that each subtopology is spread.
    fn spread(&mut self, mut open: Vec<&Task>, is_active: bool) {
        open.sort();
        for task in open {
            let mut members = self.least_loaded.iter().map(|(.., member)| *member);
            if let Some(member) = members.find(|it| self.may_have(*it, task)) {
                self.give(member, task, is_active);
            }
        }
    }
}

/// For each task, the members that should get it, the best one first.
type Preferences<'a> = BTreeMap<&'a Task, Vec<usize>>;

fn preferences<'a>(pairs: impl Iterator<Item = (&'a Task, usize)>) -> Preferences<'a> {
    let mut all = Preferences::new();
    pairs.for_each(|(task, member)| all.entry(task).or_default().push(member));
    all
}

/// The tasks of each member. `stateful` are those of `tasks` that get standby replicas.
pub(super) fn assign(
    members: &[Candidate<'_>],
    tasks: &[Task],
    stateful: &[Task],
    standby_replicas: usize,
) -> Vec<Tasks> {
    if members.is_empty() {
        return Vec::new();
    }
    let each = || members.iter().zip(0..);
    let active = || each().flat_map(|(it, n)| it.before.active.iter().map(move |task| (task, n)));
    let standby = each().flat_map(|(it, n)| it.before.standby.iter().map(move |task| (task, n)));
    let stored = each().flat_map(|(it, n)| it.offsets.iter().map(move |(task, at)| (task, n, at)));
    let mut stored: Vec<_> = stored.collect();
    stored.sort_by_key(|(.., offset)| Reverse(**offset));
    let stored = stored.into_iter().map(|(task, n, _)| (task, n));
    let with_state = preferences(active().chain(standby).chain(stored));
    // By partition, so that a member that has too many keeps some of each subtopology.
    let by_partition = |open: &mut Vec<&Task>| open.sort_by_key(|(_, partition)| *partition);

    let mut placement = Placement::new(members);
    let mut open: Vec<_> = tasks.iter().collect();
    by_partition(&mut open);
    placement.balance(tasks.len());
    placement.prefer(&mut open, &preferences(active()), true);
    placement.prefer(&mut open, &with_state, true);
    placement.spread(open, true);

    let replicas = standby_replicas.min(placement.processes.len() - 1);
    let copies = stateful
        .iter()
        .flat_map(|it| std::iter::repeat_n(it, replicas));
    let mut open: Vec<_> = copies.collect();
    by_partition(&mut open);
    placement.balance(tasks.len() + open.len());
    placement.prefer(&mut open, &with_state, false);
    placement.spread(open, false);
    placement.tasks
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::groups::simulation::Dice;
    use crate::groups::tests::name;

    fn tasks(counts: &[i32]) -> Vec<Task> {
        let each = counts.iter().enumerate();
        let all =
            each.flat_map(|(id, count)| (0..*count).map(move |it| (name(&id.to_string()), it)));
        all.collect()
    }

    fn assigned(members: &[(&str, Tasks)], tasks: &[Task], replicas: usize) -> Vec<Tasks> {
        let offsets = &TaskOffsets::new();
        let members = members.iter().map(|(process, before)| Candidate {
            process,
            before,
            offsets,
        });
        assign(&members.collect::<Vec<_>>(), tasks, tasks, replicas)
    }

    #[test]
    fn active_tasks_are_balanced_and_move_only_for_that() {
        for seed in 0..200 {
            let mut dice = Dice(seed);
            let all = tasks(&[1 + dice.roll(9) as i32, dice.roll(9) as i32, 3]);
            let replicas = dice.roll(3) as usize;
            let mut members: Vec<(&str, Tasks)> = Vec::new();
            for _ in 0..12 {
                let joins = members.len() < 2 || dice.roll(3) > 0;
                match joins {
                    true => members.push((
                        ["a", "b", "c", "d"][dice.roll(4) as usize],
                        Tasks::default(),
                    )),
                    false => drop(members.remove(dice.roll(members.len() as u64) as usize)),
                }
                let after = assigned(&members, &all, replicas);
                let share = all.len() / members.len();
                let processes: BTreeSet<_> = members.iter().map(|it| it.0).collect();
                for task in &all {
                    let has = |it: &&Tasks| it.active.contains(task);
                    assert_eq!(after.iter().filter(has).count(), 1, "seed {seed}");
                    let copies = members
                        .iter()
                        .zip(&after)
                        .filter(|it| it.1.iter().any(|it| it == task));
                    let copies: Vec<_> = copies.map(|(member, _)| member.0).collect();
                    assert_eq!(
                        copies.len(),
                        processes.len().min(replicas + 1),
                        "seed {seed}"
                    );
                    assert_eq!(
                        BTreeSet::from_iter(&copies).len(),
                        copies.len(),
                        "seed {seed}"
                    );
                }
                for ((_, before), after) in members.iter_mut().zip(after) {
                    assert!(
                        (share..=share + 1).contains(&after.active.len()),
                        "seed {seed}"
                    );
                    let is_sticky = before.active.is_subset(&after.active)
                        || after.active.is_subset(&before.active);
                    assert!(is_sticky, "seed {seed}: {before:?} became {after:?}");
                    *before = after;
                }
            }
        }
    }

    #[test]
    fn subtopologies_and_processes_share_alike() {
        let members = ["a", "a", "b", "b"].map(|it| (it, Tasks::default()));
        for tasks in assigned(&members, &tasks(&[4, 4]), 1) {
            let ids: Vec<_> = tasks.active.iter().map(|it| &*it.0).collect();
            assert_eq!((ids, tasks.standby.len()), (vec!["0", "1"], 2));
        }
        let counts = assigned(&members, &tasks(&[2]), 0)
            .into_iter()
            .map(|it| it.active.len());
        assert_eq!(counts.collect::<Vec<_>>(), [1, 0, 1, 0]);
    }

    #[test]
    fn a_standby_task_takes_over() {
        let all = tasks(&[3]);
        let first = assigned(&["a", "b", "c"].map(|it| (it, Tasks::default())), &all, 1);
        let [a, b, _] = <[Tasks; 3]>::try_from(first).unwrap();
        let members = [("a", a), ("b", b)];
        for ((_, before), after) in members.iter().zip(assigned(&members, &all, 1)) {
            assert!(
                after
                    .active
                    .iter()
                    .all(|task| before.iter().any(|it| it == task))
            );
        }
    }

    #[test]
    fn a_task_goes_to_the_member_with_most_of_its_state() {
        let (all, before) = (tasks(&[2]), &Tasks::default());
        let offsets = [5, 9].map(|it| TaskOffsets::from([(all[0].clone(), it)]));
        let members = [("a", &offsets[0]), ("b", &offsets[1])];
        let members = members.map(|(process, offsets)| Candidate {
            process,
            before,
            offsets,
        });
        assert!(assign(&members, &all, &all, 0)[1].active.contains(&all[0]));
    }
}
