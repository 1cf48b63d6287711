//! Sends the spans of a broker's requests to an OpenTelemetry collector (OTLP over gRPC), on a
//! thread of its own. While the collector is away or slow, spans are dropped, and the log says so
//! once.

mod reports;
mod wire;

use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use opentelemetry_proto::tonic::resource::v1::Resource;
use ottla_broker::traces::{FinishedTraces, Span, Traces};
use ottla_shell::env::Runtime;
use ottla_shell::tasks::Task;
use ottla_shell::told;
use ottla_tls::ClientTls;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::Status;
use tonic::metadata::{AsciiMetadataKey, AsciiMetadataValue};
use tonic::transport::{Channel, Endpoint};

use super::threads::start_thread;
use crate::config::NodeConfig;
use reports::{Report, Reports};

/// How long finished requests wait for others, so that they are sent together.
const LINGER: Duration = Duration::from_millis(500);
/// The most requests whose spans are sent together. A collector accepts 4 MiB by default.
const REQUESTS_TOGETHER_MAX: usize = 256;
/// How long the collector may take to accept spans.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long a node that stops waits until its last spans are sent.
const LAST_PATIENCE: Duration = Duration::from_secs(2);

/// The thread that sends spans.
pub struct TraceSender {
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
    thread: Runtime,
}

impl TraceSender {
    /// Starts to send, if the configuration names a collector.
    pub fn start(config: &NodeConfig) -> Result<Option<(Traces, TraceSender)>, String> {
        let Some(collector) = &config.traces.endpoint else {
            return Ok(None);
        };
        let tls = collector_tls(config)?;
        let scheme = if tls.is_some() { "https" } else { "http" };
        let endpoint = Channel::from_shared(format!("{scheme}://{collector}"))
            .map_err(|error| format!("cannot use {collector} (traces.endpoint): {error}"))?
            .connect_timeout(PATIENCE)
            .http2_keep_alive_interval(PATIENCE);
        let (traces, finished) = Traces::new(config.traces.sample_ratio);
        let thread = start_thread("traces")?;
        let (stop, stopped) = oneshot::channel();
        let exporter = Exporter {
            collector: collector.to_string(),
            resource: wire::resource(config),
            reports: Reports::default(),
            tls,
            headers: config.traces.headers.clone(),
        };
        let task = Task::lasting("trace-exporter", exporter.run(endpoint, finished, stopped))
            .start_on(thread.handle());
        let sender = TraceSender { stop, task, thread };
        Ok(Some((traces, sender)))
    }

    /// Sends the last spans, if the collector takes them soon, and ends.
    pub async fn stop(self) {
        // The task may have ended.
        let _ = self.stop.send(());
        let _ = timeout(LAST_PATIENCE, self.task).await;
        self.thread.stop().await;
    }
}

/// Reads the certificates for the collector, if it is reached by TLS.
pub fn collector_tls(config: &NodeConfig) -> Result<Option<Arc<ClientTls>>, String> {
    let Some(mut files) = config.traces.tls.clone() else {
        return Ok(None);
    };
    files.authorities = files.authorities.or_else(ottla_tls::public_authorities);
    let tls = ClientTls::load(files).map_err(|error| format!("[traces]: {error}"))?;
    Ok(Some(Arc::new(tls)))
}

struct Exporter {
    collector: String,
    resource: Resource,
    reports: Reports,
    tls: Option<Arc<ClientTls>>,
    headers: Vec<(AsciiMetadataKey, AsciiMetadataValue)>,
}

impl Exporter {
    async fn run(
        mut self,
        endpoint: Endpoint,
        mut finished: FinishedTraces,
        mut stopped: oneshot::Receiver<()>,
    ) {
        let mut client = TraceServiceClient::new(match &self.tls {
            Some(tls) => ottla_client::tls_channel(&endpoint, &self.collector, tls, PATIENCE),
            None => endpoint.connect_lazy(),
        });
        let mut requests = Vec::new();
        let mut is_stopping = false;
        loop {
            tokio::select! {
                () = gather(&mut finished.requests, &mut requests) => {}
                _ = &mut stopped, if !is_stopping => {
                    is_stopping = true;
                    finished.requests.close();
                    continue;
                }
            }
            if requests.is_empty() {
                return;
            }
            let count = requests.len() as u64;
            let sent = self.send(&mut client, std::mem::take(&mut requests)).await;
            let left_out = finished.take_left_out();
            let report = self
                .reports
                .sent(Instant::now().into_std(), sent, count, left_out);
            self.log(report);
        }
    }

    async fn send(
        &self,
        client: &mut TraceServiceClient<Channel>,
        requests: Vec<Vec<Span>>,
    ) -> Result<(), String> {
        let message = wire::message(self.resource.clone(), requests.into_iter().flatten());
        let mut request = tonic::Request::new(message);
        for (name, value) in &self.headers {
            request.metadata_mut().append(name, value.clone());
        }
        let response = timeout(PATIENCE, client.export(request)).await;
        let response = response.map_err(|_| format!("no response within {PATIENCE:?}"))?;
        let response = response.map_err(|status| reason(&status))?.into_inner();
        match response.partial_success {
            Some(partial) if partial.rejected_spans > 0 => {
                let (count, why) = (partial.rejected_spans, partial.error_message);
                Err(format!("{count} spans were rejected: {why}"))
            }
            _ => Ok(()),
        }
    }

    fn log(&self, report: Option<Report>) {
        let collector = &self.collector;
        match report {
            Some(Report::Away(reason)) => tracing::warn!(
                %collector,
                reason,
                "cannot send traces; requests are served without them until the collector takes \
                 them again (traces.endpoint, OTLP over gRPC)"
            ),
            Some(Report::Back { lost }) => {
                tracing::info!(%collector, lost, "traces are sent again");
            }
            Some(Report::Behind { lost }) => tracing::warn!(
                %collector,
                lost,
                "there are more traces than the collector takes; lower traces.sample_ratio"
            ),
            None => {}
        }
    }
}

/// Why a call failed: the error of the connection, or what the collector said.
fn reason(status: &Status) -> String {
    match status.source() {
        Some(error) => told(error),
        None => format!("{}: {}", status.code(), status.message()),
    }
}

/// Waits for a finished request, and then a moment for others. Without any, nobody adds more.
async fn gather(finished: &mut mpsc::Receiver<Vec<Span>>, requests: &mut Vec<Vec<Span>>) {
    if requests.is_empty() {
        finished.recv_many(requests, REQUESTS_TOGETHER_MAX).await;
    }
    let until = Instant::now() + LINGER;
    while let room @ 1.. = REQUESTS_TOGETHER_MAX.saturating_sub(requests.len()) {
        match timeout_at(until, finished.recv_many(requests, room)).await {
            Ok(1..) => {}
            Ok(0) | Err(_) => return,
        }
    }
}

#[cfg(test)]
mod tests;
