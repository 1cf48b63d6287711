//! Writes records to standard output, formatted as the options say.

use std::io::Write;
use std::sync::Arc;

use anyhow::Context as _;
use ottla_client::{ConsumedRecord, ShareRecord};
use ottla_views::record::RecordView;
use parking_lot::Mutex;

use super::decoding::Decoding;
use crate::output::stdout_error;

/// Appends a record to the output.
pub type Format = Box<dyn Fn(&RecordView<'_>, &mut Vec<u8>) -> anyhow::Result<()> + Send>;

/// How records are printed.
pub struct Printing {
    pub format: Format,
    pub decoding: Option<Decoding>,
}

impl From<Format> for Printing {
    fn from(format: Format) -> Printing {
        Printing {
            format,
            decoding: None,
        }
    }
}

/// Formats records and writes them.
pub struct Printer {
    out: Arc<Mutex<dyn Write + Send>>,
    printing: Printing,
    /// Formatted text that is not written yet: at most the records of one poll.
    text: Vec<u8>,
}

impl Printer {
    pub fn new(out: impl Write + Send + 'static, printing: Printing) -> Printer {
        Printer {
            out: Arc::new(Mutex::new(out)),
            printing,
            text: Vec::new(),
        }
    }

    /// Fetches the schemas of records that are about to be added, if they are decoded.
    pub async fn prepare(
        &mut self,
        records: &mut (dyn Iterator<Item = &ConsumedRecord> + Send),
    ) -> anyhow::Result<()> {
        match &mut self.printing.decoding {
            Some(decoding) => Ok(decoding.decoder.learn(records).await?),
            None => Ok(()),
        }
    }

    /// Formats a record for the next write. Returns false if a filter leaves it out.
    pub fn add(&mut self, topic: &str, record: &ConsumedRecord) -> anyhow::Result<bool> {
        self.add_counted(topic, record, None)
    }

    /// Formats a record of a share group for the next write.
    pub fn add_delivery(&mut self, record: &ShareRecord) -> anyhow::Result<()> {
        self.add_counted(&record.topic, record, Some(record.delivery_count))
            .map(drop)
    }

    /// A record that cannot be formatted leaves no text.
    fn add_counted(
        &mut self,
        topic: &str,
        record: &ConsumedRecord,
        delivery_count: Option<i32>,
    ) -> anyhow::Result<bool> {
        let view = RecordView {
            topic,
            partition: record.partition.0,
            offset: record.offset.0,
            timestamp_ms: record.timestamp.0,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &record.headers,
            delivery_count,
        };
        let length = self.text.len();
        let Printing { format, decoding } = &mut self.printing;
        let added = match decoding {
            Some(decoding) => decoding.add((record, view), format, &mut self.text),
            None => format(&view, &mut self.text).map(|()| true),
        };
        added.inspect_err(|_| self.text.truncate(length))
    }

    /// Writes the formatted records and waits until they are written. A slow reader may block that
    /// for any time, so it happens on a separate thread: the connections must stay alive.
    pub async fn write(&mut self) -> anyhow::Result<()> {
        if self.text.is_empty() {
            return Ok(());
        }
        let mut text = std::mem::take(&mut self.text);
        let out = Arc::clone(&self.out);
        let writing = tokio::task::spawn_blocking(move || {
            let mut out = out.lock();
            let written = out.write_all(&text).and_then(|()| out.flush());
            text.clear();
            written.map(|()| text)
        });
        let written = writing.await.context("writing broke off")?;
        self.text = written.map_err(stdout_error)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::mpsc::{Receiver, channel};
    use std::time::Duration;

    use ottla_model::{Offset, PartitionIndex, TimestampMs};

    use super::*;

    /// Blocks until it receives a message.
    struct Slow(Receiver<()>);

    impl Write for Slow {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let told = self.0.recv_timeout(Duration::from_secs(20));
            told.map(|()| bytes.len()).map_err(io::Error::other)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[tokio::test]
    async fn while_a_slow_reader_is_waited_for_everything_else_goes_on() {
        let (go, told) = channel();
        let format: Format = Box::new(|record, text| {
            text.extend_from_slice(record.value.unwrap_or_default());
            Ok(())
        });
        let mut printer = Printer::new(Slow(told), format.into());
        let record = ConsumedRecord {
            topic: "t".into(),
            partition: PartitionIndex(0),
            offset: Offset(0),
            timestamp: TimestampMs(0),
            key: None,
            value: Some("x".into()),
            headers: Vec::new(),
        };
        printer.add("t", &record).unwrap();
        // Runs on the thread that also serves the connections.
        tokio::spawn(async move { go.send(()) });
        printer.write().await.unwrap();
    }
}
