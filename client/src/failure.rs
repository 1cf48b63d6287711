//! Classifies failed calls: rejected by Ottla, or failed on the way. Decides whether the request
//! may have reached the broker.

use std::error::Error;
use std::io;

use ottla_model::error::ApiError;
use ottla_proto::status::from_status;
use tonic::{Code, Status};

use crate::encryption;

pub(crate) const BROKE: &str = "the connection broke";

/// A failed call, classified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The broker rejected the call.
    Refused(ApiError),
    /// There was no connection: nothing was sent.
    NotConnected(String),
    /// The connection or the stream broke: what was sent may have arrived.
    Broken(String),
}

impl Failure {
    pub(crate) fn classify(status: &Status) -> Failure {
        if let Some(error) = from_status(status) {
            return Failure::Refused(error);
        }
        let text = describe(status);
        if is_connect_error(status) {
            Failure::NotConnected(text)
        } else {
            Failure::Broken(text)
        }
    }

    pub(crate) fn reason(&self) -> String {
        match self {
            Failure::Refused(error) => format!("{}: {}", error.code, error.message),
            Failure::NotConnected(text) | Failure::Broken(text) => text.clone(),
        }
    }
}

fn is_connect_error(status: &Status) -> bool {
    let mut source = status.source();
    while let Some(error) = source {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        source = error.source();
    }
    false
}

/// Describes a failure on one line: in plain words where the cause is a common one, otherwise the
/// status and its causes without repetitions.
fn describe(status: &Status) -> String {
    let mut causes: Vec<&(dyn Error + 'static)> = Vec::new();
    let mut source = status.source();
    while let Some(error) = source {
        causes.push(error);
        source = error.source();
    }
    let io = causes.iter().rev().find_map(|error| error.downcast_ref());
    if let Some(words) = io.and_then(encryption::words) {
        return words;
    }
    if let Some(words) = io.and_then(io_words) {
        return words.to_owned();
    }
    let mut parts: Vec<String> = Vec::new();
    if !status.message().is_empty() {
        parts.push(status.message().to_owned());
    }
    for error in causes {
        let text = error.to_string();
        if text != "transport error" && !parts.iter().any(|part| part.contains(&text)) {
            parts.push(text);
        }
    }
    if status.code() == Code::DeadlineExceeded || status.code() == Code::Cancelled {
        parts.insert(0, "no answer in time".to_owned());
    }
    let text = parts.join(": ");
    if let Some(words) = encryption::words_for_text(&text) {
        return words;
    }
    match peer_words(status.code(), &text) {
        Some(words) => words.to_owned(),
        None if parts.is_empty() => format!("failed with gRPC status {:?}", status.code()),
        None => text,
    }
}

/// Plain words for an error of the operating system.
fn io_words(error: &io::Error) -> Option<&'static str> {
    Some(match error.kind() {
        io::ErrorKind::ConnectionRefused => "nothing listens there (connection refused)",
        io::ErrorKind::TimedOut => "it did not answer in time (connection timed out)",
        io::ErrorKind::HostUnreachable | io::ErrorKind::NetworkUnreachable => {
            "the host cannot be reached"
        }
        io::ErrorKind::ConnectionReset
        | io::ErrorKind::ConnectionAborted
        | io::ErrorKind::BrokenPipe
        | io::ErrorKind::UnexpectedEof => BROKE,
        _ => return None,
    })
}

/// Plain words for answers that do not come from a broker's client port.
fn peer_words(code: Code, text: &str) -> Option<&'static str> {
    let is_foreign = [
        "frame with invalid size",
        "grpc-status header missing",
        "answered with HTTP status",
    ];
    if text.contains("dns error") {
        Some("its host name cannot be resolved")
    } else if is_foreign.iter().any(|part| text.contains(part)) {
        Some(
            "the server there is not a broker, or its cluster is secured: it does not speak gRPC \
             without encryption",
        )
    } else if code == Code::Unimplemented {
        Some(
            "the server there does not support this call; is it a broker's client port, and does it run this version?",
        )
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::ErrorCode;
    use ottla_proto::status::to_status;

    use super::*;

    #[test]
    fn common_causes_are_told_in_words() {
        let caused = |kind| {
            let error = io::Error::from(kind);
            let mut status = Status::unavailable("tcp connect error");
            status.set_source(std::sync::Arc::new(error));
            describe(&status)
        };
        let refused = caused(io::ErrorKind::ConnectionRefused);
        assert_eq!(refused, "nothing listens there (connection refused)");
        assert_eq!(caused(io::ErrorKind::BrokenPipe), "the connection broke");
        for foreign in [
            "grpc-status header missing, mapped from 404",
            "the peer answered with HTTP status 404 Not Found",
        ] {
            let told = describe(&Status::unknown(foreign));
            assert!(told.contains("not a broker"), "{told}");
        }
        let other = describe(&Status::internal("a word of its own"));
        assert_eq!(other, "a word of its own");
        let silent = describe(&Status::deadline_exceeded("late"));
        assert_eq!(silent, "no answer in time: late");
    }

    #[test]
    fn a_refusal_is_told_from_a_broken_connection() {
        let refusal = ApiError::new(ErrorCode::NodeStarting, "the node is starting");
        assert_eq!(
            Failure::classify(&to_status(&refusal)),
            Failure::Refused(refusal)
        );
        assert!(matches!(
            Failure::classify(&Status::unavailable("gone")),
            Failure::Broken(_)
        ));
    }
}
