//! Identifies the protocol of a connection by its first bytes. A gRPC connection is accepted only
//! after its complete opening, so that incomplete ones do not occupy a server.

use ottla_model::limits::H2_INTERNAL_FRAME_SIZE;

/// The protocol of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Door {
    Grpc,
    Http1,
    Tls,
    /// Kafka requests start with a length of four bytes.
    Kafka,
    /// Replication or forwarded calls, in plain frames.
    Replication,
    Unknown,
}

/// The most bytes that are needed to identify the protocol.
pub const OPENING_BYTES_MAX: usize = PREFACE.len() + FRAME_HEADER_BYTES + SETTINGS_BYTES_MAX;

/// The start of a replication stream in plain frames. The last byte is the version.
pub const REPLICATION_PREFACE: &[u8; 4] = b"OTR1";
/// The start of a stream of the calls that a broker forwards to a leader, in plain frames.
pub const FORWARDING_PREFACE: &[u8; 4] = b"OTF1";

/// The largest request a Kafka client may send (`socket.request.max.bytes`).
const KAFKA_REQUEST_MAX: u32 = 100 * 1024 * 1024;
/// The start of an HTTP/2 connection (RFC 9113, section 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEADER_BYTES: usize = 9;
const SETTINGS_FRAME: u8 = 4;
/// Room for many more settings than are defined, at six bytes each.
const SETTINGS_BYTES_MAX: usize = 64 * 6;

/// Identifies the protocol by all bytes that a connection has sent so far. `None` if more are
/// needed.
pub fn door(said: &[u8]) -> Option<Door> {
    const METHODS: [&[u8]; 9] = [
        b"GET ", b"HEAD", b"POST", b"PUT ", b"DELE", b"OPTI", b"CONN", b"TRAC", b"PATC",
    ];
    let first = said.first_chunk::<4>()?;
    if PREFACE.starts_with(first) {
        return http2(said);
    }
    Some(if METHODS.contains(&&first[..]) {
        Door::Http1
    } else if first == REPLICATION_PREFACE || first == FORWARDING_PREFACE {
        Door::Replication
    } else if first[0] == 0x16 && first[1] == 3 {
        Door::Tls
    } else if (8..=KAFKA_REQUEST_MAX).contains(&u32::from_be_bytes(*first)) {
        Door::Kafka
    } else {
        Door::Unknown
    })
}

/// HTTP/2 starts with its preface and the client's settings.
fn http2(said: &[u8]) -> Option<Door> {
    let common = said.len().min(PREFACE.len());
    if said[..common] != PREFACE[..common] {
        return Some(Door::Unknown);
    }
    let frame = said.get(PREFACE.len()..)?;
    let [a, b, c, kind, flags, stream @ ..] = *frame.first_chunk::<FRAME_HEADER_BYTES>()?;
    let length = u32::from_be_bytes([0, a, b, c]) as usize;
    let is_settings = kind == SETTINGS_FRAME && flags == 0 && stream == [0; 4];
    if !is_settings || length > SETTINGS_BYTES_MAX || !length.is_multiple_of(6) {
        return Some(Door::Unknown);
    }
    (frame.len() >= FRAME_HEADER_BYTES + length).then_some(Door::Grpc)
}

/// Whether an HTTP/2 opening asks for the large frames that only connections for records need.
pub fn carries_records(said: &[u8]) -> bool {
    const MAX_FRAME_SIZE: [u8; 2] = [0, 5];
    if http2(said) != Some(Door::Grpc) {
        return false;
    }
    let frame = &said[PREFACE.len()..];
    let length = usize::from(u16::from_be_bytes([frame[1], frame[2]]));
    let wanted = [&MAX_FRAME_SIZE[..], &H2_INTERNAL_FRAME_SIZE.to_be_bytes()].concat();
    let mut settings = frame[FRAME_HEADER_BYTES..][..length].chunks(wanted.len());
    settings.any(|it| it == wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_setting_of_large_frames_marks_a_connection_for_records() {
        let large = [&[0, 5][..], &H2_INTERNAL_FRAME_SIZE.to_be_bytes()].concat();
        let opening = |length, settings: &[u8]| {
            let push = [0, 2, 0, 0, 0, 0];
            [PREFACE, &[0, 0, length, 4, 0, 0, 0, 0, 0], &push, settings].concat()
        };
        assert!(carries_records(&opening(12, &large)));
        assert!(!carries_records(&opening(12, &[0, 5, 0, 0, 0x40, 0])));
        assert!(!carries_records(&opening(6, &large)), "behind the settings");
        assert!(!carries_records(&opening(18, &large)), "incomplete");
        assert!(!carries_records(b""));
    }

    #[test]
    fn the_first_bytes_tell_the_door() {
        assert_eq!(door(b"GET "), Some(Door::Http1));
        assert_eq!(door(b"POST / HTTP/1.1"), Some(Door::Http1));
        assert_eq!(door(&[0x16, 3, 1, 2]), Some(Door::Tls));
        assert_eq!(door(&[0, 0, 0, 42]), Some(Door::Kafka));
        assert_eq!(door(&[0xff; 4]), Some(Door::Unknown));
        assert_eq!(door(&[0; 4]), Some(Door::Unknown));
        assert_eq!(door(b"PRI X"), Some(Door::Unknown));
    }

    #[test]
    fn grpc_is_let_in_with_its_whole_opening_and_not_before() {
        let opening = |settings: &[u8]| {
            let length = u8::try_from(settings.len()).unwrap();
            [PREFACE, &[0, 0, length, 4, 0, 0, 0, 0, 0], settings].concat()
        };
        for settings in [&[][..], &[0, 3, 0, 0, 0, 100], &[0; 18]] {
            let whole = opening(settings);
            for end in 0..whole.len() {
                assert_eq!(door(&whole[..end]), None, "{end} bytes");
            }
            assert_eq!(door(&whole), Some(Door::Grpc));
            assert_eq!(door(&[&whole[..], b"more"].concat()), Some(Door::Grpc));
        }
    }

    #[test]
    fn what_begins_like_http2_and_goes_on_otherwise_is_not_waited_for() {
        let with = |frame: [u8; 9]| door(&[PREFACE, &frame].concat());
        for frame in [
            // Headers, an acknowledgement, settings of a stream, half a setting, too many.
            [0, 0, 0, 1, 0, 0, 0, 0, 0],
            [0, 0, 0, 4, 1, 0, 0, 0, 0],
            [0, 0, 0, 4, 0, 0, 0, 0, 1],
            [0, 0, 5, 4, 0, 0, 0, 0, 0],
            [0, 0x40, 2, 4, 0, 0, 0, 0, 0],
        ] {
            assert_eq!(with(frame), Some(Door::Unknown), "{frame:?}");
        }
    }
}
