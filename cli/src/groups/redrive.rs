//! `ottla group redrive`: produces the dead letters of a share group again.
//!
//! The position in the dead-letter topic is kept as the offsets of the consumer group
//! `GROUP.redrive`. It is committed after each batch, once the produced records are acknowledged.

mod letter;
mod scan;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::anyhow;
use futures::FutureExt as _;
use ottla_client::{
    Client, ConsumedRecord, ProduceError, Producer, ProducerConfig, ProducerRecord,
};
use ottla_model::ErrorCode;
use ottla_model::compression::Compression;
use ottla_model::config::DeadLetterAuthor;
use ottla_views::groups::partitions;
use ottla_views::place::places;
use ottla_views::position::Position;
use serde::Serialize;

use self::letter::{Progress, Source};
use self::scan::Scan;
use crate::exit::{CommandError, CommandResult, Exit};
use crate::output::{self, Table, counted};
use crate::{session, signals};

/// The group setting that names the dead-letter topic.
const TOPIC_SETTING: &str = "errors.deadletterqueue.topic.name";

/// What was sent, or would be.
#[derive(Debug, Serialize)]
pub struct Report {
    group: String,
    dead_letter_topic: String,
    pub executed: bool,
    /// The number of records, by the topic that they go to.
    pub records: BTreeMap<String, u64>,
    /// The number of records, by the topic that their dead letters name as the source.
    pub sources: BTreeMap<String, u64>,
    /// Dead letters whose record is gone or denied to the author, or whose headers are malformed.
    pub skipped: u64,
}

pub fn text(report: &Report) -> String {
    let mut table = Table::new(["TO TOPIC", "RECORDS"]);
    for (topic, count) in &report.records {
        table.row([topic.clone(), count.to_string()]);
    }
    let mut sources = Table::new(["FROM TOPIC", "RECORDS"]);
    for (topic, count) in &report.sources {
        sources.row([topic.escape_debug().to_string(), count.to_string()]);
    }
    let is_redirected = !report.sources.keys().eq(report.records.keys());
    let sources = if is_redirected {
        sources.render() + "\n"
    } else {
        String::new()
    };
    format!(
        "{sources}{}\nTotal: {} of group {} in {} {}, {} skipped\n",
        table.render(),
        counted(report.records.values().sum::<u64>(), "dead letter"),
        report.group,
        report.dead_letter_topic,
        if report.executed { "sent" } else { "to send" },
        report.skipped,
    )
}

pub struct Redrive<'a> {
    client: &'a Client,
    to_topic: Option<String>,
    /// The group whose offsets are the position.
    position_group: String,
    /// For each partition of the dead-letter topic, the position and the end at the start.
    partitions: BTreeMap<i32, (Progress, i64)>,
    author: Option<DeadLetterAuthor>,
    /// For each source topic so far: why the author may not read it, if so.
    denials: BTreeMap<std::sync::Arc<str>, Option<String>>,
    pub report: Report,
}

impl<'a> Redrive<'a> {
    /// Finds the dead letters to deal with, and checks that their targets exist. Changes nothing.
    pub async fn prepare(
        client: &'a Client,
        group: String,
        to_topic: Option<String>,
    ) -> CommandResult<Redrive<'a>> {
        let configs = client.admin().group_configs(&group).await?;
        let author = configs.iter().find(|it| it.name == DeadLetterAuthor::KEY);
        let author = author.and_then(|it| DeadLetterAuthor::parse(&it.value));
        let setting = configs.into_iter().find(|it| it.name == TOPIC_SETTING);
        let Some(topic) = setting.map(|it| it.value).filter(|it| !it.is_empty()) else {
            let reason = anyhow!("group {group} has no dead-letter topic");
            let advice =
                format!("check the name of the share group, and its setting {TOPIC_SETTING}");
            return Err(CommandError::new(Exit::NotFound, reason).advised(advice));
        };
        if to_topic.as_ref() == Some(&topic) {
            return Err(CommandError::usage(format_args!(
                "--to-topic {topic} is the dead-letter topic itself; name another one"
            )));
        }
        let position_group = format!("{group}.redrive");
        let committed = partitions::committed(client, &position_group).await?;
        let mut partitions = BTreeMap::new();
        for (partition, place) in places(client, &topic, Position::Earliest).await? {
            let (first, end) = (place.extent.first.0, place.extent.end.0);
            let known = committed.get(&(topic.clone(), partition));
            if let Some(known) = known.filter(|it| it.offset < first) {
                output::note(format_args!(
                    "warning: offsets {} to {} of {topic}-{partition} were deleted before a \
                     redrive",
                    known.offset,
                    first - 1
                ));
            }
            // A position beyond the end is that of an earlier topic of this name.
            let known = known.filter(|it| it.offset <= end);
            let mut progress = known.map(Progress::of).unwrap_or_default();
            progress.next = progress.next.max(first);
            partitions.insert(partition, (progress, end));
        }
        let report = Report {
            group,
            dead_letter_topic: topic,
            executed: false,
            records: BTreeMap::new(),
            sources: BTreeMap::new(),
            skipped: 0,
        };
        let redrive = Redrive {
            client,
            to_topic,
            position_group,
            partitions,
            author,
            denials: BTreeMap::new(),
            report,
        };
        redrive.check_targets().await?;
        Ok(redrive)
    }

    /// Refuses if a copied record has nowhere to go. Others exist only as long as their source.
    async fn check_targets(&self) -> CommandResult {
        if let Some(topic) = &self.to_topic {
            return session::check_topic(self.client, topic).await;
        }
        let mut targets = BTreeSet::new();
        let topic = &self.report.dead_letter_topic;
        for (partition, (progress, end)) in &self.partitions {
            let mut scan = Scan::new(self.client, topic, *partition, progress.next..*end);
            while let Some(letters) = scan.next().await? {
                let copies = letters.iter().filter(|it| letter::is_copy(it));
                let due = copies.filter(|it| self.is_due(it, progress));
                targets.extend(
                    due.filter_map(letter::source)
                        .map(|it| (it.topic, it.partition)),
                );
            }
        }
        let cluster = self.client.cluster();
        for (topic, partition) in targets {
            if cluster
                .topic(&topic)
                .is_none_or(|it| it.partition_count() <= partition)
            {
                let reason = anyhow!(
                    "dead letters came from {topic}-{partition}, which does not exist or is hidden \
                     by an ACL; nothing was sent"
                );
                let advice = "create it, or name another target with --to-topic";
                return Err(CommandError::new(Exit::NotFound, reason).advised(advice));
            }
        }
        Ok(())
    }

    fn is_due(&self, letter: &ConsumedRecord, progress: &Progress) -> bool {
        letter::is_of(letter, &self.report.group) && !progress.has_sent(letter.offset.0)
    }

    /// Sends the dead letters if `executes`, and otherwise counts them. The report holds also
    /// after an error. A signal ends it between two batches.
    pub async fn run(&mut self, executes: bool) -> CommandResult {
        let mut stop = signals::stop()?;
        let producers = executes.then(|| {
            [Compression::None, Compression::Zstd].map(|compression| {
                self.client.producer(ProducerConfig {
                    compression,
                    ..ProducerConfig::default()
                })
            })
        });
        let topic = self.report.dead_letter_topic.clone();
        self.report.executed = executes;
        for (partition, (mut progress, end)) in std::mem::take(&mut self.partitions) {
            // Nothing is sent by somebody who cannot commit.
            self.commit(partition, &progress).await?;
            let mut scan = Scan::new(self.client, &topic, partition, progress.next..end);
            while let Some(mut letters) = scan.next().await? {
                if let Some(signal) = stop.wait().now_or_never() {
                    return Err(anyhow!("stopped by {signal}; another run continues").into());
                }
                letters.retain(|it| self.is_due(it, &progress));
                let records = self.records(&letters).await?;
                let (outcomes, failure) = self.send(producers.as_ref(), records).await;
                progress.advance(&outcomes, scan.left.start);
                self.commit(partition, &progress).await?;
                if let Some(error) = failure {
                    let at = format!("offset {} of {topic}-{partition}", progress.next);
                    let error = CommandError::from(error).context(format!("cannot send {at}"));
                    return Err(error.advised("another run continues there"));
                }
            }
        }
        Ok(())
    }

    /// Why no record of a topic may be moved. The author of the group's dead-letter settings can
    /// forge dead letters, so its ACLs apply besides those of whoever redrives.
    async fn denial(&self, topic: &str) -> CommandResult<Option<String>> {
        let Some(DeadLetterAuthor { principal, address }) = &self.author else {
            return Ok(None);
        };
        let question = ottla_client::v1::ExplainAccessRequest {
            principal: principal.to_string(),
            host: address.map(|it| it.to_string()).unwrap_or_default(),
            operation: "read".to_owned(),
            resource: "topic".to_owned(),
            name: topic.to_owned(),
        };
        let topic = topic.escape_debug();
        match self.client.access().explain(question).await {
            Ok(answer) => Ok((!answer.allowed).then(|| {
                format!("{principal}, who set the dead-letter topic, may not read {topic}")
            })),
            Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
                output::note(format_args!(
                    "warning: checking that {principal} may read {topic} needs Describe on the cluster; only your own ACLs apply"
                ));
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// The records to produce, with the offsets of their dead letters. Reports those without one.
    async fn records(
        &mut self,
        letters: &[ConsumedRecord],
    ) -> CommandResult<Vec<(i64, ProducerRecord)>> {
        for Source { topic, .. } in letters.iter().filter_map(letter::source) {
            if !self.denials.contains_key(&topic) {
                let denial = self.denial(&topic).await?;
                self.denials.insert(topic, denial);
            }
        }
        let bare = letters.iter().filter(|it| !letter::is_copy(it));
        let sources: Vec<Source> = bare
            .filter_map(letter::source)
            .filter(|it| self.denials[&it.topic].is_none())
            .collect();
        let originals = scan::originals(self.client, sources.iter()).await?;
        let record = |letter: &ConsumedRecord| {
            let source = letter::source(letter).ok_or("its headers do not name its source")?;
            self.denials[&source.topic].clone().map_or(Ok(()), Err)?;
            let content = match letter::is_copy(letter) {
                true => letter,
                false => originals.get(&source).ok_or_else(|| {
                    let Source {
                        topic,
                        partition,
                        offset,
                    } = &source;
                    format!("it has no copy, and offset {offset} of {topic}-{partition} is gone")
                })?,
            };
            Ok::<_, String>((
                letter::resent(content, &source, self.to_topic.as_deref()),
                source.topic,
            ))
        };
        let mut records = Vec::new();
        for letter in letters {
            match record(letter) {
                Ok((record, source)) => {
                    *self.report.sources.entry(source.to_string()).or_default() += 1;
                    records.push((letter.offset.0, record));
                }
                Err(reason) => {
                    self.report.skipped += 1;
                    output::note(format_args!(
                        "warning: the dead letter at offset {} of {}-{} is skipped: {reason}",
                        letter.offset, letter.topic, letter.partition
                    ));
                }
            }
        }
        Ok(records)
    }

    /// Produces and counts records. Returns whether each was acknowledged, and the first error.
    async fn send(
        &mut self,
        producers: Option<&[Producer; 2]>,
        records: Vec<(i64, ProducerRecord)>,
    ) -> (Vec<(i64, bool)>, Option<ProduceError>) {
        let mut deliveries = Vec::new();
        for (offset, record) in records {
            let topic = record.topic.to_string();
            let delivery = match producers {
                Some([_, compressing]) if letter::is_large(&record) => {
                    Some(compressing.send(record).await)
                }
                Some([plain, _]) => Some(plain.send(record).await),
                None => None,
            };
            deliveries.push((offset, topic, delivery));
        }
        let (mut outcomes, mut failure) = (Vec::new(), None);
        for (offset, topic, delivery) in deliveries {
            let error = match delivery {
                Some(Ok(delivery)) => delivery.await.err(),
                Some(Err(error)) => Some(error),
                None => None,
            };
            if error.is_none() {
                *self.report.records.entry(topic).or_default() += 1;
            }
            outcomes.push((offset, error.is_none()));
            failure = failure.or(error);
        }
        (outcomes, failure)
    }

    async fn commit(&self, partition: i32, progress: &Progress) -> CommandResult {
        if !self.report.executed {
            return Ok(());
        }
        let group = &self.position_group;
        let offset = progress.committed(&self.report.dead_letter_topic, partition);
        let committed = self.client.groups().set_offsets(group, vec![offset]).await;
        let failed = format!("cannot keep the position as the offsets of group {group}");
        committed.map_err(|error| CommandError::from(error).context(failed))
    }
}
