//! How a command ends: its exit code, and one line with the reason.

use std::borrow::Cow;
use std::fmt;

use ottla_client::{ClientError, CommitError, ConsumeError, ProduceError};
use ottla_java::InvalidSetting;
use ottla_lab::LabError;
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_tls::issue::FolderError;
use ottla_views::text::error_line;

use crate::output::{self, StdoutClosed};

/// The exit codes of all commands. 0 always means success.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    /// The command failed.
    Failure = 1,
    /// The command line or the configuration is wrong.
    Usage = 2,
    /// The command ran, and what it checks is not in order: an unhealthy cluster, a quorum without
    /// a leader, damaged files, a drill that lost records, a bench with failed records.
    Condition = 3,
    /// The object does not exist.
    NotFound = 4,
    /// The command timed out.
    TimedOut = 6,
    /// Some of several operations succeeded and others failed.
    Partly = 7,
}

/// A failed command: its exit code and the reason.
#[derive(Debug)]
pub struct CommandError {
    pub exit: Exit,
    pub reason: anyhow::Error,
    /// What the user can do about it.
    pub advice: Option<Cow<'static, str>>,
    /// The reason was already printed.
    pub told: bool,
}

/// The result of a command.
pub type CommandResult<T = ()> = Result<T, CommandError>;

impl CommandError {
    /// A failure with this code.
    pub fn new(exit: Exit, reason: impl Into<anyhow::Error>) -> CommandError {
        CommandError {
            exit,
            reason: reason.into(),
            advice: None,
            told: false,
        }
    }

    /// Adds what the user can do about it.
    #[must_use]
    pub fn advised(self, advice: impl Into<Cow<'static, str>>) -> CommandError {
        CommandError {
            advice: Some(advice.into()),
            ..self
        }
    }

    /// An invalid command line or configuration.
    pub fn usage(reason: impl fmt::Display) -> CommandError {
        CommandError::new(Exit::Usage, anyhow::anyhow!("{reason}"))
    }

    /// A failed check that the output has already explained.
    pub fn condition_told(reason: &'static str) -> CommandError {
        CommandError {
            told: true,
            ..CommandError::new(Exit::Condition, anyhow::Error::msg(reason))
        }
    }

    /// Prefixes the reason with the operation that failed.
    #[must_use]
    pub fn context(self, what: impl fmt::Display + Send + Sync + 'static) -> CommandError {
        CommandError {
            reason: self.reason.context(what),
            ..self
        }
    }

    /// Whether the reader of standard output closed it, which is not a failure.
    pub fn is_stdout_closed(&self) -> bool {
        self.reason.chain().any(|cause| cause.is::<StdoutClosed>())
    }
}

impl fmt::Display for CommandError {
    /// The reason and its causes on one line. A cause that its parent already quotes is omitted.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&error_line(self.reason.as_ref()))?;
        match &self.advice {
            Some(advice) => write!(f, "; {advice}"),
            None => Ok(()),
        }
    }
}

impl<E: Into<anyhow::Error>> From<E> for CommandError {
    fn from(error: E) -> CommandError {
        let reason = error.into();
        CommandError::new(exit_for(&reason), reason)
    }
}

/// The outcome of a command that operates on several objects. A failure is printed at once and does
/// not stop the other operations.
#[derive(Debug, Default)]
pub struct Several {
    done: usize,
    failed: Vec<Exit>,
}

impl Several {
    /// Records the outcome for one object. Returns its value, or prints its error.
    pub fn take<T, E: Into<CommandError>>(&mut self, outcome: Result<T, E>) -> Option<T> {
        match outcome {
            Ok(value) => {
                self.done += 1;
                Some(value)
            }
            Err(error) => {
                let error = error.into();
                output::note(format_args!("error: {error}"));
                self.failed.push(error.exit);
                None
            }
        }
    }

    /// Success if nothing failed. If everything failed with the same exit code, that code.
    pub fn outcome(self) -> CommandResult {
        let Some(first) = self.failed.first().copied() else {
            return Ok(());
        };
        let exit = if self.done > 0 {
            Exit::Partly
        } else if self.failed.iter().all(|exit| *exit == first) {
            first
        } else {
            Exit::Failure
        };
        let reason = anyhow::anyhow!(
            "{} of {} failed",
            self.failed.len(),
            self.failed.len() + self.done
        );
        Err(CommandError {
            told: true,
            ..CommandError::new(exit, reason)
        })
    }
}

/// The exit code for an error, by the first cause that determines one.
fn exit_for(error: &anyhow::Error) -> Exit {
    for cause in error.chain() {
        if let Some(code) = error_code(cause) {
            return exit_for_code(code);
        }
        if cause.is::<InvalidSetting>() || cause.is::<FolderError>() {
            return Exit::Usage;
        }
        if let Some(error) = cause.downcast_ref::<ottla_schema::Error>() {
            return match error.error_code {
                _ if error.is_not_found() => Exit::NotFound,
                ottla_schema::Code::TIMEOUT | ottla_schema::Code::NO_LEADER => Exit::TimedOut,
                _ => Exit::Failure,
            };
        }
        match cause.downcast_ref::<LabError>() {
            Some(LabError::Usage(_)) => return Exit::Usage,
            Some(LabError::TimedOut(_)) => return Exit::TimedOut,
            None => {}
        }
        match cause.downcast_ref::<ClientError>() {
            Some(ClientError::Config(_)) => return Exit::Usage,
            Some(ClientError::Unavailable { .. } | ClientError::TimedOut { .. }) => {
                return Exit::TimedOut;
            }
            _ => {}
        }
        if let Some(status) = cause.downcast_ref::<tonic::Status>() {
            return match status.code() {
                tonic::Code::DeadlineExceeded => Exit::TimedOut,
                tonic::Code::NotFound => Exit::NotFound,
                _ => Exit::Failure,
            };
        }
    }
    Exit::Failure
}

/// Ottla's error code, if the error has one.
fn error_code(cause: &(dyn std::error::Error + 'static)) -> Option<ErrorCode> {
    if let Some(error) = cause.downcast_ref::<ApiError>() {
        return Some(error.code);
    }
    if let Some(error) = cause.downcast_ref::<ClientError>() {
        return error.code();
    }
    if let Some(error) = cause.downcast_ref::<ConsumeError>() {
        return error.code();
    }
    if let Some(error) = cause.downcast_ref::<ProduceError>() {
        return Some(error.code);
    }
    if let Some(error) = cause.downcast_ref::<CommitError>() {
        return Some(error.code);
    }
    let status = cause.downcast_ref::<tonic::Status>()?;
    ottla_proto::status::from_status(status).map(|error| error.code)
}

/// The exit code for an error returned by the cluster.
pub fn exit_for_code(code: ErrorCode) -> Exit {
    match code {
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::UnknownTopicId
        | ErrorCode::BrokerIdNotRegistered
        | ErrorCode::GroupIdNotFound
        | ErrorCode::ResourceNotFound
        | ErrorCode::TransactionalIdNotFound => Exit::NotFound,
        // A broker that reaches no controller returns this when the request's time is over.
        ErrorCode::RequestTimedOut | ErrorCode::NoControllerQuorum => Exit::TimedOut,
        _ => Exit::Failure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_topic_exits_with_not_found_and_a_timeout_with_timed_out() {
        let of = |code| CommandError::from(ApiError::new(code, "no")).exit;
        assert_eq!(of(ErrorCode::UnknownTopicOrPartition), Exit::NotFound);
        assert_eq!(of(ErrorCode::GroupIdNotFound), Exit::NotFound);
        assert_eq!(of(ErrorCode::ResourceNotFound), Exit::NotFound);
        assert_eq!(of(ErrorCode::RequestTimedOut), Exit::TimedOut);
        assert_eq!(of(ErrorCode::NoControllerQuorum), Exit::TimedOut);
        assert_eq!(of(ErrorCode::TopicAlreadyExists), Exit::Failure);
        let status = tonic::Status::deadline_exceeded("late");
        assert_eq!(CommandError::from(status).exit, Exit::TimedOut);
    }

    #[test]
    fn of_several_things_the_good_ones_count_and_the_bad_ones_show_in_the_exit_code() {
        let missing = || Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, "no"));
        let late = || Err(ApiError::new(ErrorCode::RequestTimedOut, "late"));
        let exit = |outcomes: Vec<Result<(), ApiError>>| {
            let mut several = Several::default();
            for outcome in outcomes {
                several.take(outcome);
            }
            several.outcome().map_err(|error| error.exit)
        };
        assert_eq!(exit(vec![Ok(()), Ok(())]), Ok(()));
        assert_eq!(exit(vec![Ok(()), missing(), Ok(())]), Err(Exit::Partly));
        assert_eq!(exit(vec![missing(), missing()]), Err(Exit::NotFound));
        assert_eq!(exit(vec![missing(), late()]), Err(Exit::Failure));
    }

    #[test]
    fn causes_are_joined_on_one_line_and_never_said_twice() {
        let inner = anyhow::anyhow!("connection refused");
        let error = inner
            .context("cannot reach b:1: connection refused")
            .context("no\ncluster");
        assert_eq!(
            CommandError::from(error).to_string(),
            "no cluster: cannot reach b:1: connection refused"
        );
    }
}
