//! A mirror copied a change of an ACL or a quota.

use ottla_access::AccessChange;

use super::wire::{WireRecord, bad};
use super::{AccessChanged, RecordError};

/// A mirror copied a change of an ACL or a quota. It later removes only what it has added.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorAccessCopied {
    pub mirror: String,
    pub change: AccessChange,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Wire {
    #[prost(string, tag = "1")]
    mirror: String,
    #[prost(message, optional, tag = "2")]
    change: Option<<AccessChanged as WireRecord>::Wire>,
}

impl WireRecord for MirrorAccessCopied {
    const ID: u32 = 20;
    const VERSION: u32 = 0;
    type Wire = Wire;

    fn to_wire(&self) -> Wire {
        Wire {
            mirror: self.mirror.clone(),
            change: Some(AccessChanged(self.change.clone()).to_wire()),
        }
    }

    fn from_wire(_version: u32, wire: Wire) -> Result<MirrorAccessCopied, RecordError> {
        let change = wire.change.ok_or_else(|| bad(Self::ID, "change"))?;
        Ok(MirrorAccessCopied {
            mirror: wire.mirror,
            change: AccessChanged::from_wire(AccessChanged::VERSION, change)?.0,
        })
    }
}
