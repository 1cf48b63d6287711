//! A drill began, injected a fault, or ended.

use std::time::Duration;

use ottla_model::drill::{Fault, FaultKind};

use super::RecordError;
use super::wire::{WireRecord, bad, nodes, numbers};

/// A drill began, injected a fault, or ended. One drill runs at a time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DrillChanged {
    pub drill: u64,
    pub event: DrillEvent,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DrillEvent {
    Began,
    Injected(Fault),
    Ended,
    /// Its lease was not renewed.
    Expired,
}

impl DrillChanged {
    /// Whether the drill goes on after this record.
    pub fn is_running(&self) -> bool {
        matches!(self.event, DrillEvent::Began | DrillEvent::Injected(_))
    }

    pub fn fault(&self) -> Option<&Fault> {
        match &self.event {
            DrillEvent::Injected(fault) => Some(fault),
            _ => None,
        }
    }
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Wire {
    #[prost(fixed64, tag = "1")]
    drill: u64,
    #[prost(uint32, tag = "2")]
    event: u32,
    #[prost(fixed64, tag = "3")]
    fault: u64,
    #[prost(int32, repeated, tag = "4")]
    nodes: Vec<i32>,
    #[prost(uint64, tag = "5")]
    duration_ms: u64,
}

impl WireRecord for DrillChanged {
    const ID: u32 = 17;
    const VERSION: u32 = 0;
    type Wire = Wire;

    fn to_wire(&self) -> Wire {
        let event = match &self.event {
            DrillEvent::Began => 1,
            DrillEvent::Ended => 2,
            DrillEvent::Expired => 3,
            DrillEvent::Injected(fault) => match fault.kind {
                FaultKind::Crash => 4,
                FaultKind::Pause => 5,
                FaultKind::Isolate => 6,
                FaultKind::SlowDisk => 7,
                FaultKind::HungDisk => 8,
                FaultKind::SlowLink => 9,
            },
        };
        let fault = self.fault();
        let duration = fault.map_or(0, |it| it.duration.as_millis());
        Wire {
            drill: self.drill,
            event,
            fault: fault.map_or(0, |it| it.id),
            nodes: fault.map(|it| numbers(&it.nodes)).unwrap_or_default(),
            duration_ms: u64::try_from(duration).unwrap_or(u64::MAX),
        }
    }

    fn from_wire(_version: u32, wire: Wire) -> Result<DrillChanged, RecordError> {
        let injected = |kind| {
            DrillEvent::Injected(Fault {
                id: wire.fault,
                kind,
                nodes: nodes(wire.nodes),
                duration: Duration::from_millis(wire.duration_ms),
            })
        };
        let event = match wire.event {
            1 => DrillEvent::Began,
            2 => DrillEvent::Ended,
            3 => DrillEvent::Expired,
            4 => injected(FaultKind::Crash),
            5 => injected(FaultKind::Pause),
            6 => injected(FaultKind::Isolate),
            7 => injected(FaultKind::SlowDisk),
            8 => injected(FaultKind::HungDisk),
            9 => injected(FaultKind::SlowLink),
            _ => return Err(bad(Self::ID, "event")),
        };
        let drill = wire.drill;
        Ok(DrillChanged { drill, event })
    }
}
