//! `DescribeUserScramCredentials` and `AlterUserScramCredentials`.

use bytes::Bytes;

use crate::Text;
use crate::message::{api, parts};

api!(50, flexible 0+, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse);
api!(51, flexible 0+, AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse);

parts! {
    DescribeUserScramCredentialsRequest {
        /// `None` and an empty list mean all.
        0+ users: Option<Vec<ScramUserName>>,
    }

    ScramUserName {
        0+ name: Text,
    }

    DescribeUserScramCredentialsResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ results: Vec<DescribedScramUser>,
    }

    DescribedScramUser {
        0+ user: Text,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ credential_infos: Vec<ScramCredentialInfo>,
    }

    ScramCredentialInfo {
        0+ mechanism: i8,
        0+ iterations: i32,
    }

    AlterUserScramCredentialsRequest {
        0+ deletions: Vec<ScramDeletion>,
        0+ upsertions: Vec<ScramUpsertion>,
    }

    ScramDeletion {
        0+ name: Text,
        0+ mechanism: i8,
    }

    ScramUpsertion {
        0+ name: Text,
        0+ mechanism: i8,
        0+ iterations: i32,
        0+ salt: Bytes,
        0+ salted_password: Bytes,
    }

    AlterUserScramCredentialsResponse {
        0+ throttle_time_ms: i32,
        0+ results: Vec<AlteredScramUser>,
    }

    AlteredScramUser {
        0+ user: Text,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
    }
}
