//! What a node answers about itself: probes, metrics, and what it logs.

use http::{Method, StatusCode};
use ottla_shell::metrics::{CONTENT_TYPE, Metrics};
use serde::Serialize;

use crate::answer::{Answer, Failure};
use crate::door::Site;
use crate::request::Request;

/// What a probe is told.
#[derive(Debug, Serialize)]
pub struct State {
    pub ok: bool,
    /// Why not.
    pub reason: Option<String>,
}

pub fn state(state: Result<(), String>) -> Answer {
    let status = match &state {
        Ok(()) => StatusCode::OK,
        Err(_) => StatusCode::SERVICE_UNAVAILABLE,
    };
    Answer::json(
        status,
        &State {
            ok: state.is_ok(),
            reason: state.err(),
        },
    )
}

/// Whether a program asks here for the node's health. That takes neither time nor memory.
pub fn is_probe(method: &Method, path: &str) -> bool {
    method == Method::GET && matches!(path, "/livez" | "/startedz" | "/readyz")
}

/// Whether a request is a probe or a scrape. Those come under any DNS name of the node.
pub fn is_monitoring(method: &Method, path: &str) -> bool {
    let is_scrape = method == Method::GET && matches!(path, "/metrics" | "/metrics/kafka");
    is_scrape || is_probe(method, path)
}

/// Whether a connection begins with a probe or a scrape.
pub fn begins_with_monitoring(opening: &[u8]) -> bool {
    let target = opening.strip_prefix(b"GET ").unwrap_or_default();
    let path = target
        .split(|it| b" ?".contains(it))
        .next()
        .unwrap_or_default();
    is_monitoring(&Method::GET, &String::from_utf8_lossy(path))
}

pub async fn metrics(site: &Site, text: fn(&Metrics) -> String) -> Result<Answer, Failure> {
    let metrics = site.node.metrics().clone();
    // Gathering reads the state of all partitions.
    let text = ottla_shell::env::spawn_blocking(move || text(&metrics)).await;
    let text = text.map_err(|_| Failure::unavailable("the metrics cannot be gathered"))?;
    Ok(Answer::new(StatusCode::OK, CONTENT_TYPE, text))
}

/// What is logged.
#[derive(Debug, Serialize)]
struct Log {
    filter: String,
}

/// Shows what the node logs, or changes it until it ends.
pub fn log(site: &Site, request: &Request) -> Result<Answer, Failure> {
    if request.method == Method::POST {
        if !site.is_writable {
            return Err(Failure::refused("console.enabled is false".to_owned()));
        }
        request.accept_only(&["filter"])?;
        let filter = request.form.need("filter")?;
        site.node.set_log_filter(filter).map_err(Failure::invalid)?;
    }
    let filter = site.node.log_filter();
    Ok(Answer::json(StatusCode::OK, &Log { filter }))
}
