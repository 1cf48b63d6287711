//! The results of `ottla mirror` as tables.

use ottla_client::v1::{CheckMirrorResponse, Mirror, MirrorLag, MirrorTopic, SwitchMirrorResponse};
use ottla_model::units::show_bytes_about;
use ottla_views::mirrors::{self, Transfer, Verification, duration, is_writable, lag};
use ottla_views::text::counted;

use crate::output::{Table, or_dash};

/// A heading with its items; nothing without items.
fn list(heading: &str, items: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let items = items.into_iter();
    // The source chooses the names in them.
    let line = |it: &str| format!("  - {}\n", it.replace(char::is_control, "?"));
    let lines: String = items.map(|it| line(it.as_ref())).collect();
    match lines.is_empty() {
        true => lines,
        false => format!("\n{heading}:\n{lines}"),
    }
}

pub fn checked(checked: &CheckMirrorResponse) -> String {
    let bytes = |bytes: Option<i64>| or_dash(bytes.map(|it| show_bytes_about(it.unsigned_abs())));
    let (topics, mut table) = (
        &checked.topics,
        Table::new(["TOPIC", "PARTITIONS", "RECORDS", "SIZE"]),
    );
    for it in topics {
        let (name, partitions) = (it.name.clone(), it.partitions.to_string());
        table.row([name, partitions, or_dash(it.records), bytes(it.bytes)]);
    }
    let total: Option<i64> = topics.iter().map(|it| it.bytes).sum();
    let total = total.map(|it| format!(", {} for each replica", bytes(Some(it))));
    format!(
        "source: cluster {}, {}\n\n{}\nwould copy {} with {}{}; the offsets of {}; {}; {}\n{}{}",
        checked.source_cluster_id,
        counted(checked.source_brokers, "broker"),
        table.render(),
        counted(topics.len(), "topic"),
        counted(
            topics
                .iter()
                .map(|it| u64::from(it.partitions))
                .sum::<u64>(),
            "partition"
        ),
        total.unwrap_or_default(),
        counted(checked.groups, "group"),
        counted(checked.acls, "ACL"),
        counted(checked.quotas, "quota"),
        list("problems", &checked.problems),
        list("notes", &checked.notes),
    )
}

pub fn status(all: &[Mirror]) -> String {
    match all.is_empty() {
        true => "no mirrors\n".to_owned(),
        false => Vec::from_iter(all.iter().map(mirror)).join("\n"),
    }
}

fn mirror(mirror: &Mirror) -> String {
    let mut topics = Table::new([
        "TOPIC",
        "STATE",
        "PARTITIONS",
        "LAG",
        "BEHIND",
        "RATE",
        "TIME LEFT",
    ]);
    let mut partitions = Table::new(["TOPIC", "PARTITION", "END", "SOURCE END", "LAG", "BEHIND"]);
    for topic in &mirror.topics {
        let lag = lag(topic);
        let copying = match is_writable(topic) {
            true => ["-", "-", "-"].map(str::to_owned),
            false => [
                duration(lag.ms),
                mirrors::rate(lag),
                duration(lag.time_left_ms.filter(|it| *it > 0)),
            ],
        };
        let cells = [
            &topic.name,
            &topic.state,
            &topic.partition_count.to_string(),
        ];
        let cells = cells.into_iter().cloned().chain([or_dash(lag.records)]);
        topics.row(cells.chain(copying));
        for it in &topic.partitions {
            let lag = it.lag.unwrap_or_default();
            let ends = [it.end_offset, it.source_end_offset, lag.records].map(or_dash);
            let place = [topic.name.clone(), it.partition.to_string()];
            partitions.row(place.into_iter().chain(ends).chain([duration(lag.ms)]));
        }
    }
    let mut text = format!(
        "mirror {}: {}\nsource: {} (cluster {})\n",
        mirror.name,
        mirrors::outlook(mirror),
        mirrors::source(mirror),
        mirror.source_cluster_id
    );
    if !mirror.topics.is_empty() {
        text += &format!("\n{}", topics.render());
    }
    if mirror.topics.iter().any(|it| !it.partitions.is_empty()) {
        text += &format!("\n{}", partitions.render());
    }
    let troubles = mirror.topics.iter();
    let troubles =
        troubles.filter_map(|it| Some(format!("{}: {}", it.name, mirrors::trouble(it)?)));
    let troubles = mirror.problems.iter().cloned().chain(troubles);
    text + &list("problems", troubles) + &list("notes", &mirror.notes)
}

pub fn verified(verified: &Verification) -> String {
    let mut table = Table::new(["TOPIC", "EQUAL RECORDS", "DIFFERENCES"]);
    let (mut examples, mut errors) = (Vec::new(), Vec::new());
    for it in &verified.topics {
        table.row([
            it.name.clone(),
            it.records.to_string(),
            it.differences.to_string(),
        ]);
        let located = |text: &String| format!("{}, {text}", it.name);
        examples.extend(it.examples.iter().map(located));
        errors.extend(it.errors.iter().map(located));
    }
    let verdict = match verified.equal {
        true => "the clusters are equal as far as both go",
        false => "the clusters differ, or could not be compared",
    };
    format!(
        "{}{}{}{}{}{}\n{verdict}; compared the offsets of {}\n",
        table.render(),
        list("differences", examples),
        list("not compared", errors.iter().chain(&verified.problems)),
        list(
            "groups with other offsets (they follow within seconds)",
            &verified.differing_groups
        ),
        list(
            "groups that have members, and other offsets for now",
            &verified.active_groups
        ),
        list("notes", &verified.notes),
        counted(verified.groups, "group"),
    )
}

fn topics_of(switched: &SwitchMirrorResponse) -> String {
    let partitions = switched
        .topics
        .iter()
        .map(|it| it.partitions.len())
        .sum::<usize>();
    let topics = counted(switched.topics.len(), "topic");
    format!("{topics} with {}", counted(partitions, "partition"))
}

pub fn promoted(switched: &SwitchMirrorResponse) -> String {
    if switched.topics.is_empty() {
        let warnings = list("warnings", &switched.warnings);
        return format!("the mirror has no read-only topics\n{warnings}");
    }
    format!(
        "promoted {}, and the offsets of {}; start the clients here\n{}",
        topics_of(switched),
        counted(switched.groups, "group"),
        list("warnings", &switched.warnings)
    )
}

pub fn failed_over(switched: &SwitchMirrorResponse) -> String {
    if switched.topics.is_empty() {
        return "the mirror has no read-only topics\n".to_owned();
    }
    let mut table = Table::new([
        "TOPIC",
        "PARTITION",
        "END",
        "KNOWN MISSING",
        "COMPLETE UNTIL",
        "ABORTED",
        "FIRST MISSING",
    ]);
    let unknown = |it: Option<String>| it.unwrap_or_else(|| "unknown".to_owned());
    for topic in &switched.topics {
        for it in &topic.partitions {
            let MirrorLag {
                records,
                ms,
                open_transactions,
                ..
            } = it.lag.unwrap_or_default();
            table.row([
                topic.name.clone(),
                it.partition.to_string(),
                or_dash(it.end_offset),
                unknown(records.map(|it| it.to_string())),
                unknown(ms.map(|_| format!("{} ago", duration(ms)))),
                open_transactions.to_string(),
                or_dash(it.first_missing_offset),
            ]);
        }
    }
    let has_aborted = |it: &MirrorTopic| lag(it).open_transactions > 0;
    let aborted = switched.topics.iter().any(has_aborted).then_some(
        "open transactions were aborted; one that spans partitions may be committed in others",
    );
    let general = "what the source got after COMPLETE UNTIL may be missing, and groups may read \
                   their last records again";
    let warnings = [general]
        .into_iter()
        .chain(aborted)
        .chain(switched.warnings.iter().map(String::as_str));
    format!(
        "{}\nfailed over {}\n{}",
        table.render(),
        topics_of(switched),
        list("warnings", warnings)
    )
}

fn transferred(transfer: &Transfer, heading: &str, success: &str) -> String {
    let mut table = Table::new(["TOPIC", heading]);
    for topic in &transfer.topics {
        table.row([topic.name.clone(), topic.records.to_string()]);
    }
    let text = table.render() + &list("notes", &transfer.notes);
    match transfer.problems.is_empty() {
        true => format!("{text}\n{success}\n"),
        false => text + &list("not complete", &transfer.problems),
    }
}

pub fn copied_back(transfer: &Transfer) -> String {
    transferred(
        transfer,
        "COPIED RECORDS",
        "the source has all records and group offsets of these topics",
    )
}

pub fn saved_missing(transfer: &Transfer) -> String {
    transferred(
        transfer,
        "SAVED RECORDS",
        "what only the source had of these topics is in TOPIC.missing",
    )
}
