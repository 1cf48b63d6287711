//! The end of a broker that cannot continue.

use std::sync::Arc;

/// Called once, with the reason, when the broker cannot continue.
pub type Fatal = Arc<dyn Fn(String) + Send + Sync>;
