//! The four APIs of delegation tokens, as far as a broker needs them that issues none.

use bytes::Bytes;

use crate::Text;
use crate::message::{api, parts};

api!(38, flexible 2+, CreateDelegationTokenRequest, CreateDelegationTokenResponse);
api!(39, flexible 2+, RenewDelegationTokenRequest, RenewDelegationTokenResponse);
api!(40, flexible 2+, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse);
api!(41, flexible 2+, DescribeDelegationTokenRequest, DescribeDelegationTokenResponse);

parts! {
    TokenPrincipal {
        0+ principal_type: Text,
        0+ principal_name: Text,
    }

    CreateDelegationTokenRequest {
        3+ owner_principal_type: Option<Text>,
        3+ owner_principal_name: Option<Text>,
        0+ renewers: Vec<TokenPrincipal>,
        0+ max_lifetime_ms: i64,
    }

    CreateDelegationTokenResponse {
        0+ error_code: i16,
        0+ principal_type: Text,
        0+ principal_name: Text,
        3+ token_requester_principal_type: Text,
        3+ token_requester_principal_name: Text,
        0+ issue_timestamp_ms: i64 = -1,
        0+ expiry_timestamp_ms: i64 = -1,
        0+ max_timestamp_ms: i64 = -1,
        0+ token_id: Text,
        0+ hmac: Bytes,
        0+ throttle_time_ms: i32,
    }

    RenewDelegationTokenRequest {
        0+ hmac: Bytes,
        0+ renew_period_ms: i64,
    }

    RenewDelegationTokenResponse {
        0+ error_code: i16,
        0+ expiry_timestamp_ms: i64 = -1,
        0+ throttle_time_ms: i32,
    }

    ExpireDelegationTokenRequest {
        0+ hmac: Bytes,
        0+ expiry_time_period_ms: i64,
    }

    ExpireDelegationTokenResponse {
        0+ error_code: i16,
        0+ expiry_timestamp_ms: i64 = -1,
        0+ throttle_time_ms: i32,
    }

    DescribeDelegationTokenRequest {
        0+ owners: Option<Vec<TokenPrincipal>>,
    }

    DescribeDelegationTokenResponse {
        0+ error_code: i16,
        /// Always empty, so the other fields of a token are left out.
        0+ tokens: Vec<TokenPrincipal>,
        0+ throttle_time_ms: i32,
    }
}
