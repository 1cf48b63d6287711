//! What people are shown of a cluster: its health, its past, its groups with their lag, positions
//! in its logs, its permissions and quotas, and the results of drills. The command line and the
//! console show the same. Everything but drills is read through the client.

pub mod access;
pub mod browse;
pub mod clients;
pub mod clock;
pub mod drills;
pub mod everywhere;
pub mod groups;
pub mod health;
pub mod history;
pub mod mirrors;
pub mod nearest;
pub mod observe;
pub mod place;
pub mod position;
pub mod record;
pub mod schemas;
pub mod text;
pub mod timeseries;
pub mod timestamp;
pub mod topics;
pub mod transactions;
