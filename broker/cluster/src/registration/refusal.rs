//! How a broker handles a rejected registration.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker_base::Fatal;
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The minimum time between two log lines about the same problem.
const REPEAT_AFTER: Duration = Duration::from_secs(10);

/// Called with the reason when a registration is rejected.
pub type Refused = Arc<dyn Fn(&ApiError) + Send + Sync>;

/// Stops the broker if retrying cannot help. Otherwise logs the reason from time to time.
pub fn what_to_do(fatal: Fatal) -> Refused {
    let told = NowAndThen::default();
    Arc::new(move |error| {
        if is_final(error) {
            fatal(format!("the cluster rejects this broker: {error}"));
        } else if error.code == ErrorCode::NodeStarting {
            // Normal while a new cluster starts.
            tracing::info!(%error, "waiting for the cluster to be bootstrapped");
        } else if error.code != ErrorCode::NotController && told.may_tell() {
            tracing::warn!(%error, "the cluster rejects this broker's registration; trying again");
        }
    })
}

/// Whether retrying cannot help.
fn is_final(error: &ApiError) -> bool {
    matches!(
        error.code,
        ErrorCode::InconsistentClusterId | ErrorCode::InvalidRequest
    )
}

/// Limits the rate of repeated log lines.
#[derive(Default)]
struct NowAndThen {
    last: Mutex<Option<Instant>>,
}

impl NowAndThen {
    fn may_tell(&self) -> bool {
        let mut last = self.last.lock();
        let may = last.is_none_or(|at| at.elapsed() >= REPEAT_AFTER);
        if may {
            *last = Some(Instant::now());
        }
        may
    }
}
