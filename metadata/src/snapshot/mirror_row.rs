//! The row of a mirror.

use std::sync::Arc;

use crate::image::{MetadataImage, MirrorImage};
use crate::record::wire::{WireRecord, bad};
use crate::record::{AccessChanged, MirrorChanged, RecordError};

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct MirrorRow {
    #[prost(message, optional, tag = "1")]
    mirror: Option<<MirrorChanged as WireRecord>::Wire>,
    #[prost(string, repeated, tag = "2")]
    released: Vec<String>,
    #[prost(message, repeated, tag = "3")]
    copied: Vec<<AccessChanged as WireRecord>::Wire>,
}

impl MirrorRow {
    pub(super) fn of(name: &str, mirror: &MirrorImage) -> MirrorRow {
        let changed = MirrorChanged {
            name: name.to_owned(),
            definition: Some(mirror.definition.clone()),
        };
        let copied = mirror.copied.changes();
        MirrorRow {
            mirror: Some(changed.to_wire()),
            released: mirror.released.iter().cloned().collect(),
            copied: copied.map(|it| AccessChanged(it).to_wire()).collect(),
        }
    }

    pub(super) fn restore(self, image: &mut MetadataImage) -> Result<(), RecordError> {
        let missing = || bad(MirrorChanged::ID, "definition");
        let wire = self.mirror.ok_or_else(missing)?;
        let changed = MirrorChanged::from_wire(MirrorChanged::VERSION, wire)?;
        image.put_mirror(&changed.name, &changed.definition.ok_or_else(missing)?);
        let mirror = image.mirror_mut(&changed.name).ok_or_else(missing)?;
        mirror.released = self.released.into_iter().collect();
        for wire in self.copied {
            let change = AccessChanged::from_wire(AccessChanged::VERSION, wire)?.0;
            Arc::make_mut(&mut mirror.copied).apply(&change);
        }
        Ok(())
    }
}
