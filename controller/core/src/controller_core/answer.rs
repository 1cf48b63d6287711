//! A reply, and what it means for the controller's soft state.

use ottla_model::{BrokerEpoch, NodeId};

use crate::best_log::LogSurvey;
use crate::request::Reply;

pub(super) struct Answer {
    pub reply: Reply,
    pub note: Note,
}

pub(super) enum Note {
    Nothing,
    Registered {
        broker: NodeId,
        epoch: BrokerEpoch,
        is_outdated: bool,
    },
    Damaged(NodeId),
    ShuttingDown(NodeId),
    DrillStep(u64),
    Surveyed(Vec<LogSurvey>),
}

impl From<Reply> for Answer {
    fn from(reply: Reply) -> Answer {
        Answer {
            reply,
            note: Note::Nothing,
        }
    }
}

impl Answer {
    pub fn noting(note: Note) -> Answer {
        let reply = Reply::Done;
        Answer { reply, note }
    }
}
