//! `FindCoordinator`, and the classic protocol of groups: `JoinGroup`, `SyncGroup`, `Heartbeat` and
//! `LeaveGroup`.

use bytes::Bytes;

use crate::Text;
use crate::message::{api, parts};

api!(10, flexible 3+, FindCoordinatorRequest, FindCoordinatorResponse);
api!(11, flexible 6+, JoinGroupRequest, JoinGroupResponse);
api!(12, flexible 4+, HeartbeatRequest, HeartbeatResponse);
api!(13, flexible 4+, LeaveGroupRequest, LeaveGroupResponse);
api!(14, flexible 4+, SyncGroupRequest, SyncGroupResponse);

parts! {
    FindCoordinatorRequest {
        0-3 key: Text,
        /// 0 for groups, 1 for transactions.
        1+ key_type: i8,
        4+ coordinator_keys: Vec<Text>,
    }

    FindCoordinatorResponse {
        1+ throttle_time_ms: i32,
        0-3 error_code: i16,
        1-3 error_message: Option<Text>,
        0-3 node_id: i32 = -1,
        0-3 host: Text,
        0-3 port: i32 = -1,
        4+ coordinators: Vec<Coordinator>,
    }

    Coordinator {
        4+ key: Text,
        4+ node_id: i32 = -1,
        4+ host: Text,
        4+ port: i32 = -1,
        4+ error_code: i16,
        4+ error_message: Option<Text>,
    }

    JoinGroupRequest {
        0+ group_id: Text,
        0+ session_timeout_ms: i32,
        1+ rebalance_timeout_ms: i32 = -1,
        0+ member_id: Text,
        5+ group_instance_id: Option<Text>,
        0+ protocol_type: Text,
        0+ protocols: Vec<JoinProtocol>,
        8+ reason: Option<Text>,
    }

    JoinProtocol {
        0+ name: Text,
        0+ metadata: Bytes,
    }

    JoinGroupResponse {
        2+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ generation_id: i32 = -1,
        7+ protocol_type: Option<Text>,
        0-6 protocol_name: Text,
        7+ protocol_name_or_none: Option<Text>,
        0+ leader: Text,
        9+ skip_assignment: bool,
        0+ member_id: Text,
        0+ members: Vec<JoinedMember>,
    }

    JoinedMember {
        0+ member_id: Text,
        5+ group_instance_id: Option<Text>,
        0+ metadata: Bytes,
    }

    SyncGroupRequest {
        0+ group_id: Text,
        0+ generation_id: i32,
        0+ member_id: Text,
        3+ group_instance_id: Option<Text>,
        5+ protocol_type: Option<Text>,
        5+ protocol_name: Option<Text>,
        0+ assignments: Vec<SyncAssignment>,
    }

    SyncAssignment {
        0+ member_id: Text,
        0+ assignment: Bytes,
    }

    SyncGroupResponse {
        1+ throttle_time_ms: i32,
        0+ error_code: i16,
        5+ protocol_type: Option<Text>,
        5+ protocol_name: Option<Text>,
        0+ assignment: Bytes,
    }

    HeartbeatRequest {
        0+ group_id: Text,
        0+ generation_id: i32,
        0+ member_id: Text,
        3+ group_instance_id: Option<Text>,
    }

    HeartbeatResponse {
        1+ throttle_time_ms: i32,
        0+ error_code: i16,
    }

    LeaveGroupRequest {
        0+ group_id: Text,
        0-2 member_id: Text,
        3+ members: Vec<LeavingMember>,
    }

    LeavingMember {
        3+ member_id: Text,
        3+ group_instance_id: Option<Text>,
        5+ reason: Option<Text>,
    }

    LeaveGroupResponse {
        1+ throttle_time_ms: i32,
        0+ error_code: i16,
        3+ members: Vec<LeftMember>,
    }

    LeftMember {
        3+ member_id: Text,
        3+ group_instance_id: Option<Text>,
        3+ error_code: i16,
    }
}
