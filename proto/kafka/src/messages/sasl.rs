//! `SaslHandshake` and `SaslAuthenticate`.

use bytes::Bytes;

use crate::Text;
use crate::message::{api, parts};

api!(17, flexible 32767+, SaslHandshakeRequest, SaslHandshakeResponse);
api!(36, flexible 2+, SaslAuthenticateRequest, SaslAuthenticateResponse);

parts! {
    SaslHandshakeRequest {
        0+ mechanism: Text,
    }

    SaslHandshakeResponse {
        0+ error_code: i16,
        /// Those that the server offers.
        0+ mechanisms: Vec<Text>,
    }

    SaslAuthenticateRequest {
        0+ auth_bytes: Bytes,
    }

    SaslAuthenticateResponse {
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ auth_bytes: Bytes,
        /// When the client has to authenticate again; 0 for never.
        1+ session_lifetime_ms: i64,
    }
}
