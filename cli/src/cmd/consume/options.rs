//! The options of `ottla consume`.

use std::time::Duration;

use clap::Args;
use ottla_client::{AcknowledgeType, Client, StartPosition};
use ottla_views::position::{Position, Span, Spans};
use ottla_views::schemas::FieldFilter;

use super::Wanted;
use super::decoding::Decoding;
use super::member::Membership;
use super::printer::{Format, Printing};
use super::share::Worker;
use crate::args::{ConnectArgs, OutputArgs};
use crate::duration;
use crate::exit::{CommandError, CommandResult};
use crate::format::OutputFormat as RecordFormat;
use crate::output::OutputFormat;

/// Options of `ottla consume`.
#[derive(Debug, Args)]
pub struct ConsumeArgs {
    /// The topic to read
    topic: String,
    /// Start at the oldest record instead of waiting for new ones
    #[arg(long, conflicts_with = "offset")]
    pub(super) from_beginning: bool,
    /// Read only this partition; can be given several times. By default all partitions are read.
    /// Partitions that are added later are read from their beginning, unless an end is given
    #[arg(short, long = "partition", value_parser = clap::value_parser!(i32).range(0..))]
    partitions: Vec<i32>,
    /// Where to start, and optionally where to end, as FROM:TO; or a position for each partition,
    /// as 0=47,1=end
    ///
    /// A position is an offset (47), start or end (also earliest, latest), +N (N records after the
    /// start), -N (N records before the end), or @ and a time: @2026-01-31T12:00:00Z (or with a
    /// time zone offset such as +01:00; the default is UTC), @2026-01-31, @1769860800000
    /// (milliseconds since 1970), or @-1h for an hour ago. A time stands for the first record at or
    /// after it.
    ///
    /// FROM:TO stops before TO: 10:20, :end, @-1h:end, @2026-01-30:@2026-01-31. If a partition has
    /// not reached TO yet, the command waits; --timeout limits that.
    ///
    /// PARTITION=POSITION,... reads only the partitions listed: 0=47,1=end,2=@-1h or 0=10:20,1=:end
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    offset: Option<Spans>,
    /// Stop after this many records
    #[arg(short = 'n', long, value_name = "N")]
    max_messages: Option<u64>,
    /// Stop when no record has arrived for this long, such as 500ms, 10s or 5m; a bare number means
    /// seconds. By default the command keeps waiting
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    timeout: Option<Duration>,
    /// Stop at the current end of the topic, as of the start of the command
    #[arg(long)]
    until_end: bool,
    /// The format of a record: %t topic, %p partition, %o offset, %d timestamp, %k key, %v value,
    /// %h headers, and \n \t \\ %% in the text between. By default each value is written on its own
    /// line
    #[arg(short, long)]
    format: Option<RecordFormat>,
    /// The text to write for a key, value or header value that is null; by default nothing
    #[arg(long, value_name = "TEXT")]
    null_marker: Option<String>,
    /// Write keys and values that name a schema as JSON. With --output json they are in key_decoded
    /// and value_decoded
    #[arg(long)]
    decode: bool,
    /// Only records whose decoded or JSON value has this field, such as customer.city=Oslo; can be
    /// given several times. Implies --decode
    #[arg(long = "where", value_name = "FIELD=VALUE")]
    filters: Vec<FieldFilter>,
    /// Read as a member of a consumer group: its members share the partitions, and a later run
    /// continues after the last committed record
    #[arg(short, long, value_name = "NAME", conflicts_with_all = ["offset", "partitions", "until_end"])]
    group: Option<String>,
    /// Take records as a member of a share group, as from a queue: each goes to one member, and is
    /// accepted once it is printed. A new group starts at the end, unless --from-beginning or its
    /// setting share.auto.offset.reset says otherwise
    #[arg(long, value_name = "NAME", conflicts_with = "group")]
    share_group: Option<String>,
    /// Leave out the records of aborted transactions, and wait for the end of open ones
    #[arg(long)]
    read_committed: bool,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

impl ConsumeArgs {
    /// Rejects options that are not supported or exclude each other.
    pub(super) fn check(&self) -> CommandResult {
        if self.output.output == OutputFormat::Json {
            if self.format.is_some() {
                return Err(CommandError::usage(
                    "--format and --output json exclude each other",
                ));
            }
            if self.null_marker.is_some() {
                return Err(CommandError::usage(
                    "--null-marker does not apply to --output json, which writes null as null",
                ));
            }
        }
        if matches!(self.offset, Some(Spans::Each(_))) && !self.partitions.is_empty() {
            return Err(CommandError::usage(
                "--offset names the partitions to read; leave --partition out",
            ));
        }
        self.check_share_group()
    }

    fn check_share_group(&self) -> CommandResult {
        let refused = [
            (
                self.offset.is_some(),
                "--offset",
                "move the group with `ottla group reset`",
            ),
            (
                !self.partitions.is_empty(),
                "--partition",
                "every member gets records of all partitions",
            ),
            (
                !self.filters.is_empty(),
                "--where",
                "the other records would be accepted unseen",
            ),
            (
                self.until_end,
                "--until-end",
                "--timeout stops when no more records arrive",
            ),
            (
                self.read_committed,
                "--read-committed",
                "set share.isolation.level with `ottla group alter`",
            ),
        ];
        match refused
            .into_iter()
            .find(|it| it.0 && self.share_group.is_some())
        {
            Some((_, option, advice)) => {
                let reason = format!("{option} does not apply to --share-group");
                Err(CommandError::usage(reason).advised(advice))
            }
            None => Ok(()),
        }
    }

    /// What to take as a member of a share group, if there is one.
    pub(super) fn worker(&self) -> Option<Worker> {
        Some(Worker {
            group: self.share_group.clone()?,
            topic: self.topic.clone(),
            max_messages: self.max_messages,
            timeout: self.timeout,
            acknowledgement: AcknowledgeType::Accept,
            rejects_on_error: false,
        })
    }

    /// The topic, if the read ends before its first open transaction.
    pub(super) fn leaves_out_open_transactions(&self) -> Option<&str> {
        (self.read_committed && self.until_end).then_some(&self.topic)
    }

    /// What to read as a member of a group, if there is one.
    pub(super) fn membership(&self) -> Option<Membership> {
        Some(Membership {
            group: self.group.clone()?,
            topic: self.topic.clone(),
            start: match self.from_beginning {
                true => StartPosition::Earliest,
                false => StartPosition::Latest,
            },
            max_messages: self.max_messages,
            timeout: self.timeout,
            read_committed: self.read_committed,
            reports: true,
        })
    }

    /// What to read.
    pub(super) fn wanted(&self) -> CommandResult<Wanted> {
        Ok(Wanted {
            topic: self.topic.clone(),
            partitions: self.partitions.clone(),
            spans: self.spans()?,
            max_messages: self.max_messages,
            timeout: self.timeout,
            read_committed: self.read_committed,
        })
    }

    /// How to print a record.
    pub(super) fn printing(&self, client: &Client) -> Printing {
        let decodes = self.decode || !self.filters.is_empty();
        let is_json = self.output.output == OutputFormat::Json;
        Printing {
            format: self.format(),
            decoding: decodes.then(|| Decoding::new(client, self.filters.clone(), is_json)),
        }
    }

    fn format(&self) -> Format {
        if self.output.output == OutputFormat::Json {
            return Box::new(|record, text| {
                serde_json::to_writer(&mut *text, &record.to_json())?;
                text.push(b'\n');
                Ok(())
            });
        }
        let format = self.format.clone().unwrap_or_default();
        let format = format.with_null(self.null_marker.as_deref().unwrap_or_default());
        Box::new(move |record, text| {
            format.write(record, text);
            Ok(())
        })
    }

    /// The range to read of each partition. Either all ranges have an end or none has.
    fn spans(&self) -> CommandResult<Spans> {
        let mut spans = self.offset.clone().unwrap_or(Spans::All(Span {
            from: match self.from_beginning {
                true => Position::Earliest,
                false => Position::Latest,
            },
            to: None,
        }));
        let all: Vec<&mut Span> = match &mut spans {
            Spans::All(span) => vec![span],
            Spans::Each(each) => each.values_mut().collect(),
        };
        let with_end = all.iter().filter(|span| span.to.is_some()).count();
        if self.until_end {
            if with_end > 0 {
                return Err(CommandError::usage(
                    "--offset already says where to end; leave --until-end out",
                ));
            }
            for span in all {
                span.to = Some(Position::Latest);
            }
        } else if with_end > 0 && with_end < all.len() {
            return Err(CommandError::usage(
                "--offset gives only some partitions an end; give one to each, such as \
                 0=10:20,1=5:end",
            ));
        }
        Ok(spans)
    }

    /// Whether the range is empty: it starts and ends at the current end of the topic.
    pub(super) fn reads_nothing(&self) -> bool {
        self.until_end && !self.from_beginning && self.offset.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exit::Exit;

    fn args(line: &str) -> ConsumeArgs {
        #[derive(clap::Parser)]
        struct Line {
            #[command(flatten)]
            args: ConsumeArgs,
        }
        let words = ["consume", "t"].into_iter().chain(line.split_whitespace());
        <Line as clap::Parser>::try_parse_from(words).unwrap().args
    }

    #[test]
    fn where_to_read_comes_from_the_options() {
        let span = |line: &str| match args(line).spans().unwrap() {
            Spans::All(span) => (span.from, span.to),
            each => panic!("{each:?}"),
        };
        let (first, last) = (Position::Earliest, Position::Latest);
        assert_eq!(span(""), (last, None));
        assert_eq!(span("--from-beginning"), (first, None));
        assert_eq!(span("--from-beginning --until-end"), (first, Some(last)));
        let from = Position::BeforeLatest(5);
        assert_eq!(span("--offset -5 --until-end"), (from, Some(last)));
        assert_eq!(span("--offset=-5:end"), (from, Some(last)));
    }

    #[test]
    fn an_end_is_given_once_and_to_all_partitions_or_none() {
        let usage = |line: &str| args(line).spans().unwrap_err().exit;
        assert_eq!(usage("--offset :end --until-end"), Exit::Usage);
        assert_eq!(usage("--offset 0=1:2,1=3"), Exit::Usage);
        let each = args("--offset 0=1,1=3 --until-end").spans().unwrap();
        assert_eq!(each, "0=1:end,1=3:end".parse().unwrap());
    }

    #[test]
    fn options_that_cannot_be_followed_are_refused_with_what_to_do() {
        for (line, said) in [
            ("--offset 0=1 --partition 0", "leave --partition out"),
            ("-o json -f %v", "exclude each other"),
            ("--share-group g --offset 3", "`ottla group reset`"),
            ("--share-group g -p 0", "--partition does not apply"),
            ("--share-group g --until-end", "--timeout"),
            ("--share-group g --read-committed", "share.isolation.level"),
        ] {
            let refused = args(line).check().unwrap_err();
            assert_eq!(refused.exit, Exit::Usage);
            assert!(refused.to_string().contains(said), "{refused}");
        }
    }
}
