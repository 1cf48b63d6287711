//! Kafka's `simple` assignment: each partition has about ⌈members ÷ partitions⌉ members, each
//! member about as many partitions as the others, and members keep what they can.

use std::collections::{BTreeMap, BTreeSet};

use ottla_model::TopicId;

use super::ShareMember;
use crate::groups::partitions::{insert, iter};
use crate::groups::{Name, Partitions, Topics};

type Partition = (TopicId, i32);

pub fn assign(
    members: &BTreeMap<Name, ShareMember>,
    topics: &dyn Topics,
) -> BTreeMap<Name, Partitions> {
    let partitions_of = |names: &[Name]| {
        let known = names.iter().filter_map(|it| topics.by_name(it));
        Vec::from_iter(known.flat_map(|(id, count)| (0..count).map(move |it| (id, it))))
    };
    let mut targets = BTreeMap::new();
    let (greedy, others): (Vec<_>, Vec<_>) = members.iter().partition(|(_, it)| it.takes_all);
    for member in greedy {
        spread(&[member], &partitions_of(&member.1.topics), &mut targets);
    }
    match others.first() {
        Some((_, first)) if others.iter().all(|(_, it)| it.topics == first.topics) => {
            spread(&others, &partitions_of(&first.topics), &mut targets);
        }
        _ => {
            for topic in BTreeSet::from_iter(others.iter().flat_map(|(_, it)| &it.topics)) {
                let readers = others
                    .iter()
                    .copied()
                    .filter(|(_, it)| it.topics.binary_search(topic).is_ok());
                spread(
                    &Vec::from_iter(readers),
                    &partitions_of(std::slice::from_ref(topic)),
                    &mut targets,
                );
            }
        }
    }
    targets
}

fn spread(
    members: &[(&Name, &ShareMember)],
    partitions: &[Partition],
    targets: &mut BTreeMap<Name, Partitions>,
) {
    let sharing = members.len().div_ceil(partitions.len().max(1));
    let mut open = BTreeMap::from_iter(partitions.iter().map(|it| (*it, sharing)));
    let places = sharing * partitions.len();
    let (least, mut larger) = (places / members.len(), places % members.len());
    let mut given = vec![BTreeSet::new(); members.len()];
    for ((_, member), own) in members.iter().zip(&mut given) {
        let quota = least + usize::from(larger > 0);
        for partition in iter(&member.assigned) {
            if let Some(left) = open
                .get_mut(&partition)
                .filter(|left| **left > 0 && own.len() < quota)
            {
                *left -= 1;
                own.insert(partition);
            }
        }
        larger -= usize::from(own.len() > least);
    }
    let mut by_load = BTreeSet::from_iter(given.iter().map(BTreeSet::len).zip(0..));
    for (partition, left) in open {
        let lacking = by_load
            .iter()
            .filter(|(_, at): &&(usize, usize)| !given[*at].contains(&partition));
        for (load, at) in Vec::from_iter(lacking.take(left).copied()) {
            by_load.remove(&(load, at));
            by_load.insert((load + 1, at));
            given[at].insert(partition);
        }
    }
    for ((id, _), own) in members.iter().zip(given) {
        let target = targets.entry(Name::clone(id)).or_default();
        own.into_iter()
            .for_each(|(topic, partition)| insert(target, topic, partition));
    }
}
