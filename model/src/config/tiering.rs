//! How the settings of a topic with tiered storage depend on each other (KIP-405, 950 and 1241).

use super::{Overrides, TopicConfig};

pub const REMOTE_BACKUP: &str = "remote.backup.enable";
pub const REMOTE_STORAGE: &str = "remote.storage.enable";
pub const DEFAULT_REMOTE_STORAGE: &str = "default.remote.storage.enable";

/// Limits of age and size; `None` is no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Retention {
    pub ms: Option<i64>,
    pub bytes: Option<u64>,
}

impl Retention {
    /// Other limits, in which the value `inherits` stands for this one's.
    fn overridden(self, ms: i64, bytes: i64, inherits: i64) -> Retention {
        let (own_ms, own_bytes) = ((ms >= 0).then_some(ms), bytes.try_into().ok());
        Retention {
            ms: own_ms.or(self.ms.filter(|_| ms == inherits)),
            bytes: own_bytes.or(self.bytes.filter(|_| bytes == inherits)),
        }
    }

    /// The unit of a limit that is above the other's.
    fn exceeds(self, other: Retention) -> Option<&'static str> {
        let ms = self.ms.unwrap_or(i64::MAX) > other.ms.unwrap_or(i64::MAX);
        let bytes = self.bytes.unwrap_or(u64::MAX) > other.bytes.unwrap_or(u64::MAX);
        ms.then_some("ms").or(bytes.then_some("bytes"))
    }
}

impl TopicConfig {
    /// The cluster's default of the local retention gives way to a shorter retention of the topic.
    pub(super) fn within_total_retention(mut self, own: &Overrides<'_>) -> TopicConfig {
        let (total, local) = (self.stated_retention(), self.local_retention());
        if !self.has_total_retention() {
            return self;
        }
        if local.ms.unwrap_or(i64::MAX) > total.ms.unwrap_or(i64::MAX)
            && !own.contains_key("local.retention.ms")
        {
            self.local_retention_ms = -2;
        }
        if local.bytes.unwrap_or(u64::MAX) > total.bytes.unwrap_or(u64::MAX)
            && !own.contains_key("local.retention.bytes")
        {
            self.local_retention_bytes = -2;
        }
        self
    }

    fn has_total_retention(&self) -> bool {
        self.cleanup.delete || !self.cleanup.compact
    }

    fn stated_retention(&self) -> Retention {
        Retention {
            ms: self.retention_ms,
            bytes: self.retention_bytes,
        }
    }

    /// What a partition keeps, in both tiers together.
    pub fn retention(&self) -> Retention {
        match self.cleanup.delete {
            true => self.stated_retention(),
            false => Retention::default(),
        }
    }

    /// What a replica of a tiered topic keeps of uploaded records.
    pub fn local_retention(&self) -> Retention {
        let (ms, bytes) = (self.local_retention_ms, self.local_retention_bytes);
        self.stated_retention().overridden(ms, bytes, -2)
    }

    fn copy_lag(&self) -> Retention {
        let (ms, bytes) = (self.copy_lag_ms, self.copy_lag_bytes);
        self.local_retention().overridden(ms, bytes, -1)
    }

    /// Segments within these limits are not uploaded yet. `None` if uploads do not wait.
    pub fn upload_delay(&self) -> Option<Retention> {
        Some(self.copy_lag()).filter(|it| it.ms != Some(0) && it.bytes != Some(0))
    }

    /// Why restore points lack records of the topic; `None` if they have all.
    pub fn backup_gap(&self) -> Option<&'static str> {
        match () {
            () if !self.is_tiered => {
                (!self.wants_backup).then_some("not tiered, and no remote.backup.enable")
            }
            () if self.is_copy_disabled => Some("uploads are disabled"),
            () => self.upload_delay().map(|_| "uploads are delayed"),
        }
    }

    /// Refuses settings that contradict each other, or delete uploaded records without consent.
    pub fn check_tiering(&self, was_tiered: bool) -> Result<(), String> {
        if !self.is_tiered && (!was_tiered || self.deletes_on_disable) {
            return Ok(());
        }
        let (total, local) = (self.stated_retention(), self.local_retention());

        Err(if !self.is_tiered {
            "remote.storage.enable=false deletes the uploaded records; confirm that with \
             remote.log.delete.on.disable=true, or keep them with remote.log.copy.disable=true"
                .to_owned()
        } else if let Some(unit) = local.exceeds(total).filter(|_| self.has_total_retention()) {
            format!("local.retention.{unit} must not be above retention.{unit}")
        } else if let Some(unit) = total.exceeds(local).filter(|_| self.is_copy_disabled) {
            format!(
                "with remote.log.copy.disable=true, local.retention.{unit} must be -2 or equal to \
                 retention.{unit}"
            )
        } else if let Some(unit) = self.copy_lag().exceeds(local) {
            format!("remote.copy.lag.{unit} must not be above local.retention.{unit}")
        } else {
            return Ok(());
        })
    }
}

/// Whether a topic setting concerns only tiered storage or the backup.
pub fn is_tiering_setting(name: &str) -> bool {
    name.starts_with("remote.") || name.starts_with("local.")
}
