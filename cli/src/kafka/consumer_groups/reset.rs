//! `--reset-offsets`: plans at which offsets groups are to continue, and moves them there.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::{Client, OffsetSpec};
use ottla_model::{PartitionIndex, TimestampMs};
use ottla_views::clock::now_ms;
use ottla_views::groups::partitions::{self, At, Found};
use ottla_views::groups::reset::set_offsets;

use super::list::of_consumers;
use super::plan_file::{Offsets, export};
use super::scope::Topics;
use super::table::{self, Column};
use super::target::{Known, Target};
use crate::exit::{CommandError, CommandResult};
use crate::kafka::flags::Given;
use crate::output::{self, print_text};

/// Which partitions are reset.
#[derive(Debug)]
enum Scope {
    /// Those for which the group has offsets.
    Committed,
    Topics(Topics),
    /// Those of the file.
    File,
}

#[derive(Debug)]
pub struct Reset {
    scope: Scope,
    target: Target,
    executes: bool,
    /// Whether the offsets are printed as CSV, and if so, whether with the groups.
    exports: Option<bool>,
}

impl Reset {
    pub fn of(given: &Given) -> CommandResult<Reset> {
        if given.has("dry-run") && given.has("execute") {
            return Err(CommandError::usage(
                "Option [reset-offsets] only accepts one of [execute] and [dry-run]",
            ));
        }
        let target = Target::of(given, now_ms())?;
        let scope = match target {
            Target::File(_) => Scope::File,
            _ if given.has("all-topics") => Scope::Committed,
            _ if given.has("topic") => Scope::Topics(Topics::of(given)?),
            _ => {
                return Err(CommandError::usage(
                    "One of the reset scopes should be defined: --all-topics, --topic.",
                ));
            }
        };
        if !given.has("dry-run") && !given.has("execute") {
            output::note(
                "WARN: No action will be performed as the --execute option is missing. Add \
                 --dry-run to scripts that are to change nothing.",
            );
        }
        let has_groups = given.texts("group").len() != 1;
        Ok(Reset {
            scope,
            target,
            executes: given.has("execute"),
            exports: given.has("export").then_some(has_groups),
        })
    }

    /// Refuses a file of offsets with rows of other groups than these.
    pub fn check_groups(&self, groups: &BTreeSet<String>) -> CommandResult {
        match &self.target {
            Target::File(file) => file.check_groups(groups),
            _ => Ok(()),
        }
    }

    /// Plans for all groups before the first one is moved.
    pub async fn run(&self, client: &Client, groups: BTreeSet<String>) -> CommandResult {
        self.check_groups(&groups)?;
        let states = of_consumers(client).await?.into_iter();
        let states: BTreeMap<String, String> = states.map(|it| (it.group, it.state)).collect();
        let mut plan = Offsets::new();
        for group in groups {
            let offsets = match states.get(&group).map(String::as_str) {
                None | Some("Empty") => {
                    let committed = partitions::positions(client, &group).await?;
                    self.plan(client, &group, committed).await?
                }
                Some(state) => {
                    print_text(&format!(
                        "\nError: Assignments can only be reset if the group '{group}' is \
                         inactive, but the current state is {state}.\n"
                    ))?;
                    BTreeMap::new()
                }
            };
            plan.insert(group, offsets);
        }
        self.finish(client, &plan, false).await
    }

    /// Moves the groups if that is asked for, and prints the plan.
    pub async fn finish(&self, client: &Client, plan: &Offsets, is_share: bool) -> CommandResult {
        for (group, offsets) in plan {
            if self.executes && !offsets.is_empty() {
                set_offsets(client, group, is_share, offsets.clone()).await?;
            }
        }
        Ok(print_text(&match self.exports {
            Some(has_groups) => export(plan, has_groups) + "\n",
            None => text(plan),
        })?)
    }

    /// The partitions to reset; `None` if the file does not have the group.
    async fn partitions(
        &self,
        client: &Client,
        group: &str,
        committed: &BTreeMap<At, i64>,
    ) -> CommandResult<Option<BTreeSet<At>>> {
        Ok(match (&self.scope, &self.target) {
            (Scope::Topics(topics), _) => {
                let mut wanted = BTreeSet::new();
                for (_, partitions) in topics.partitions(client).await {
                    wanted.extend(partitions?);
                }
                Some(wanted)
            }
            (Scope::File, Target::File(file)) => file.partitions(group),
            _ => {
                // Offsets of deleted topics stay where they are.
                let cluster = client.cluster();
                let exists = |(topic, index): &&At| {
                    let topic = cluster.topic(topic);
                    topic.is_some_and(|topic| topic.partition(PartitionIndex(*index)).is_some())
                };
                Some(committed.keys().filter(exists).cloned().collect())
            }
        })
    }

    /// The new offsets of a group that is at `committed`.
    pub async fn plan(
        &self,
        client: &Client,
        group: &str,
        committed: BTreeMap<At, i64>,
    ) -> CommandResult<BTreeMap<At, i64>> {
        let Some(wanted) = self.partitions(client, group, &committed).await? else {
            print_text(&format!("\nError: No reset plan for group {group} found\n"))?;
            return Ok(BTreeMap::new());
        };
        let first = partitions::find(client, &wanted, OffsetSpec::Earliest).await;
        let end = partitions::find(client, &wanted, OffsetSpec::Latest).await;
        check(&wanted, &first, &end)?;
        let at_time = match self.target {
            Target::Time(time) => {
                let spec = OffsetSpec::Timestamp(TimestampMs(time));
                Some(partitions::find(client, &wanted, spec).await)
            }
            _ => None,
        };
        let mut plan = BTreeMap::new();
        for at in wanted {
            let offset = |found: &Found| found.get(&at).copied().flatten();
            let known = Known {
                first: offset(&first).unwrap_or_default(),
                end: offset(&end).unwrap_or_default(),
                committed: committed.get(&at).copied(),
                at_time: at_time.as_ref().and_then(offset),
            };
            if at_time.is_some() && known.at_time.is_none() {
                print_text(&format!(
                    "\nWarn: Partition {} from topic {} is empty. Falling back to latest known \
                     offset.\n",
                    at.1, at.0
                ))?;
            }
            let offset = self.target.offset(group, &at, known)?;
            let (offset, warning) = within(&at, offset, known);
            if let Some(warning) = warning {
                output::note(warning);
            }
            plan.insert(at, offset);
        }
        Ok(plan)
    }
}

/// Refuses partitions that do not exist, and those whose offsets are unknown.
fn check(wanted: &BTreeSet<At>, first: &Found, end: &Found) -> CommandResult {
    let refuse = |partitions: Vec<&At>, why: &str| {
        let names = partitions
            .iter()
            .map(|(topic, index)| format!("{topic}-{index}"));
        let names: Vec<String> = names.collect();
        match names.is_empty() {
            true => Ok(()),
            false => {
                let names = names.join(",");
                Err(anyhow::anyhow!("The partitions \"{names}\" {why}").into())
            }
        }
    };
    let missing = wanted.iter().filter(|at| !end.contains_key(*at));
    refuse(missing.collect(), "do not exist")?;
    let is_known = |found: &Found, at: &At| found.get(at).copied().flatten().is_some();
    let silent = wanted
        .iter()
        .filter(|at| !is_known(first, at) || !is_known(end, at));
    refuse(silent.collect(), "have no leader")
}

/// The nearest offset that the log has, and what to say if it is another one.
fn within(at: &At, offset: i64, known: Known) -> (i64, Option<String>) {
    let (than, nearest) = match offset {
        _ if offset > known.end => ("higher than latest", known.end),
        _ if offset < known.first => ("lower than earliest", known.first),
        _ => return (offset, None),
    };
    let warning = format!(
        "New offset ({offset}) is {than} offset for topic partition {}-{}. Value will be set to \
         {nearest}",
        at.0, at.1
    );
    (nearest, Some(warning))
}

fn text(plan: &Offsets) -> String {
    if plan.is_empty() {
        return "\n".to_owned();
    }
    let rows = plan.iter().flat_map(|(group, offsets)| {
        offsets.iter().map(move |((topic, partition), offset)| {
            vec![
                group.clone(),
                topic.clone(),
                partition.to_string(),
                offset.to_string(),
            ]
        })
    });
    let columns = [
        Column::growing("GROUP", 15),
        Column::growing("TOPIC", 15),
        Column::fixed("PARTITION", 10),
        Column::last("NEW-OFFSET"),
    ];
    let rows: Vec<Vec<String>> = rows.collect();
    format!("\n{}", table::render(&columns, &rows))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(partition: i32) -> At {
        ("t".to_owned(), partition)
    }

    #[test]
    fn an_offset_outside_the_log_becomes_the_nearest_one() {
        let known = Known {
            first: 2,
            end: 9,
            committed: None,
            at_time: None,
        };
        assert_eq!(within(&at(0), 9, known), (9, None));
        let (offset, warning) = within(&at(0), 12, known);
        let said = "New offset (12) is higher than latest offset for topic partition t-0. Value \
                    will be set to 9";
        assert_eq!((offset, warning.as_deref()), (9, Some(said)));
        assert_eq!(within(&at(0), -3, known).0, 2);
    }

    #[test]
    fn missing_partitions_and_leaders_are_named() {
        let found = Found::from([(at(0), Some(1)), (at(1), None)]);
        let check = |wanted: &[i32]| {
            let wanted = wanted.iter().map(|partition| at(*partition)).collect();
            check(&wanted, &found, &found).map_err(|error| error.to_string())
        };
        assert_eq!(check(&[0]), Ok(()));
        let refused = check(&[0, 7, 8]).unwrap_err();
        assert!(
            refused.contains("The partitions \"t-7,t-8\" do not exist"),
            "{refused}"
        );
        let refused = check(&[0, 1]).unwrap_err();
        assert!(
            refused.contains("The partitions \"t-1\" have no leader"),
            "{refused}"
        );
    }

    #[test]
    fn the_plan_is_a_table() {
        let offsets = BTreeMap::from([(at(0), 4)]);
        let plan = Offsets::from([("g".to_owned(), offsets)]);
        let expected = "
GROUP           TOPIC           PARTITION  NEW-OFFSET
g               t               0          4
";
        assert_eq!(text(&plan), expected);
        assert_eq!(text(&Offsets::new()), "\n");
    }
}
