//! Limits the groups that each user creates at this broker. The counts live in memory.

use std::collections::BTreeMap;

use ottla_access::{Operation, Principal, Resource};
use ottla_broker_base::Caller;
use ottla_broker_core::groups::{CreatedGroups, Name};
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use parking_lot::Mutex;

use crate::groups::{GroupCoordinator, shard};

pub type GroupCreators = Mutex<BTreeMap<Principal, CreatedGroups>>;

impl GroupCoordinator {
    /// Refuses a caller that may not read a group, or that would create a group too many.
    pub fn permit_use(&self, caller: &Caller, group: &Name) -> Result<(), ApiError> {
        self.permit(caller, Operation::Read, Resource::group(group))?;
        let exists = |group: &str| shard(self, group)?.look(|it| it.contains(group));
        let (Some(user), Ok(false)) = (&caller.principal, exists(group)) else {
            return Ok(());
        };
        let limit = self.image.current().cluster_config().groups_per_user_max;
        let mut creators = self.creators.lock();
        let created = creators.entry(user.clone()).or_default();
        if created.admit(self.clock.now(), group, limit, &|it| exists(it) == Ok(true)) {
            return Ok(());
        }
        let message = format!(
            "{user} has reached group.max.groups.per.user ({limit}) at this broker; delete unused groups"
        );
        if self.is_new_problem(caller, &message) {
            tracing::warn!(%caller, "refused a new group: {message}");
        }
        Err(ApiError::new(ErrorCode::PolicyViolation, message))
    }
}
