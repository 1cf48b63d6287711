//! Counts the requests of clients, by protocol and API, and their errors by code.

use super::{Counter, Counters, Family, Shared};

const REQUESTS: Family = Family::counter(
    "ottla_requests_total",
    "Requests of clients. Each message of a produce or fetch stream counts as one.",
    &["api", "protocol"],
);
const ERRORS: Family = Family::counter(
    "ottla_request_errors_total",
    "Errors in responses to clients. A response may have one for each partition.",
    &["api", "code", "protocol"],
);

/// The counters of requests. The number of their labels is bounded, because protocols, APIs and
/// codes are names of the program and not of clients.
#[derive(Debug, Clone)]
pub struct Requests {
    served: Counters,
    errors: Counters,
}

impl Requests {
    pub(super) fn new(shared: &Shared) -> Requests {
        Requests {
            served: shared.counters(&REQUESTS),
            errors: shared.counters(&ERRORS),
        }
    }

    /// The counter of an API. For frequent requests, it should be kept.
    pub fn of(&self, protocol: &str, api: &str) -> Counter {
        self.served.with_labels(&[api, protocol])
    }

    /// Counts an error.
    pub fn failed(&self, protocol: &str, api: &str, code: &str) {
        self.errors.with_labels(&[api, code, protocol]).inc();
    }
}
