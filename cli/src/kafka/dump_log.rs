//! `kafka-dump-log`: prints the batches and records of segment files.

use std::path::Path;

use ottla_log::RealDisk;
use ottla_log::dump::{DumpedBatch, dump_segment};
use ottla_model::batch::{BatchHeader, Ending, Record};

use super::flags::{Flag, Syntax};
use crate::cmd::log::{check_readable, read_records};
use crate::exit::{CommandError, CommandResult};
use crate::output::print_text;

static SYNTAX: Syntax = Syntax {
    tool: "kafka-dump-log",
    about: "print the batches of segment files",
    commands: &[],
    flags: &[
        Flag::value("files", "FILE[,…]", "Segment files, *.log (required)"),
        Flag::switch("deep-iteration", "Also print each record"),
        Flag::switch(
            "print-data-log",
            "Also print each record, with its key and value",
        ),
        Flag::refused("cluster-metadata-decoder", "use `ottla explain`"),
        Flag::refused("offsets-decoder", "use `ottla group describe`"),
        Flag::refused("transaction-log-decoder", "use kafka-transactions"),
        Flag::refused("index-sanity-check", "use `ottla log verify`")
            .formerly(&["verify-index-only"]),
    ],
    abbreviates: false,
};

pub fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&SYNTAX, arguments)? else {
        return Ok(());
    };
    let with_data = given.has("print-data-log");
    for name in given.required("files")?.split(',') {
        let path = Path::new(name);
        let start = path
            .file_name()
            .and_then(|it| it.to_str()?.strip_suffix(".log")?.parse::<i64>().ok());
        let start = start.ok_or_else(|| {
            CommandError::usage(format_args!("{name} is not named as a segment, OFFSET.log"))
        })?;
        check_readable(path)?;
        print_text(&format!("Dumping {name}\nLog starting offset: {start}\n"))?;
        let print = |batch: &DumpedBatch| -> CommandResult {
            let mut text = batch_line(batch);
            if batch.validity.is_ok() && (with_data || given.has("deep-iteration")) {
                if let Some(ending) = batch
                    .header
                    .ends()
                    .filter(|_| batch.header.record_count == 1)
                {
                    text += &marker_line(batch, ending);
                }
                text.extend(
                    read_records(batch)?
                        .iter()
                        .map(|it| record_line(&batch.header, it, with_data)),
                );
            }
            Ok(print_text(&text)?)
        };
        let mut outcome = Ok(());
        let summary = dump_segment(&RealDisk, path, &mut |batch| {
            if outcome.is_ok() {
                outcome = print(batch);
            }
        })?;
        outcome?;
        for range in &summary.unreadable {
            print_text(&format!("Found invalid bytes in {name}: {range}\n"))?;
        }
        if summary.trailing_bytes > 0 {
            print_text(&format!(
                "Found {} invalid bytes at the end of {name}\n",
                summary.trailing_bytes
            ))?;
        }
    }
    Ok(())
}

fn timestamp_type(header: &BatchHeader) -> &'static str {
    if header.attributes.is_log_append_time() {
        "LogAppendTime"
    } else {
        "CreateTime"
    }
}

/// The sequence number of the record at a distance from the batch's first.
fn sequence(header: &BatchHeader, distance: i64) -> i64 {
    if header.base_sequence < 0 {
        -1
    } else {
        (i64::from(header.base_sequence) + distance) % (1 << 31)
    }
}

fn batch_line(batch: &DumpedBatch) -> String {
    let it = &batch.header;
    format!(
        "baseOffset: {} lastOffset: {} count: {} baseSequence: {} lastSequence: {} producerId: {} \
         producerEpoch: {} partitionLeaderEpoch: {} isTransactional: {} isControl: {} \
         deleteHorizonMs: OptionalLong{} position: {} {}: {} size: {} magic: {} compresscodec: {} \
         crc: {} isvalid: {}\n",
        it.base_offset,
        it.last_offset(),
        it.record_count,
        it.base_sequence,
        match it.base_sequence {
            ..0 => it.base_sequence.into(),
            _ => sequence(it, it.last_offset_delta.into()),
        },
        it.producer_id.0,
        it.producer_epoch.0,
        it.leader_epoch.0,
        it.attributes.is_transactional(),
        it.attributes.is_control(),
        it.delete_horizon()
            .map_or(".empty".to_owned(), |it| format!("[{}]", it.0)),
        batch.position,
        timestamp_type(it),
        it.max_timestamp.0,
        it.size,
        it.magic,
        it.attributes
            .compression()
            .map_or("unknown", |it| it.name()),
        it.crc,
        batch.validity.is_ok()
    )
}

fn marker_line(batch: &DumpedBatch, ending: Ending) -> String {
    // A marker's record ends with the coordinator epoch, and one byte for its number of headers.
    let (header, mut epoch) = (&batch.header, [0; 4]);
    epoch.copy_from_slice(&batch.bytes[header.size - 5..header.size - 1]);
    let marker = match ending {
        Ending::Committed => "COMMIT",
        Ending::Aborted => "ABORT",
    };
    format!(
        "| offset: {} {}: {} keySize: 4 valueSize: 6 sequence: -1 headerKeys: [] \
         endTxnMarker: {marker} coordinatorEpoch: {}\n",
        header.base_offset,
        timestamp_type(header),
        header.max_timestamp.0,
        i32::from_be_bytes(epoch)
    )
}

fn record_line(header: &BatchHeader, record: &Record, with_data: bool) -> String {
    let (key, value) = (record.key.as_deref(), record.value.as_deref());
    let size = |bytes: Option<&[u8]>| bytes.map_or(-1, |it| it.len() as i64);
    let shown = |name, bytes: Option<&[u8]>| {
        bytes.map_or(String::new(), |it| {
            format!(" {name}: {}", String::from_utf8_lossy(it))
        })
    };
    let data = match with_data {
        true => shown("key", key) + &shown("payload", value),
        false => String::new(),
    };
    format!(
        "| offset: {} {}: {} keySize: {} valueSize: {} sequence: {} headerKeys: [{}]{data}\n",
        record.offset,
        timestamp_type(header),
        record.timestamp.0,
        size(key),
        size(value),
        sequence(header, record.offset - header.base_offset),
        Vec::from_iter(record.headers.iter().map(|it| &*it.key)).join(",")
    )
}
