//! `ApiVersions`, the first request of a connection, and `UpdateFeatures`.

use crate::Text;
use crate::message::{api, parts};

api!(18, flexible 3+, ApiVersionsRequest, ApiVersionsResponse);
api!(57, flexible 0+, UpdateFeaturesRequest, UpdateFeaturesResponse);

parts! {
    ApiVersionsRequest {
        3+ client_software_name: Text,
        3+ client_software_version: Text,
        /// The cluster and the broker that the client means to reach, if it knows them.
        5+ cluster_id: Option<Text>,
        5+ node_id: i32 = -1,
    }

    ApiVersionsResponse {
        0+ error_code: i16,
        0+ api_keys: Vec<ApiVersion>,
        1+ throttle_time_ms: i32,
        tag 0, 3+ supported_features: Vec<SupportedFeature>,
        tag 1, 3+ finalized_features_epoch: i64,
        tag 2, 3+ finalized_features: Vec<FinalizedFeature>,
    }

    /// The versions of an API that the broker serves.
    ApiVersion {
        0+ api_key: i16,
        0+ min_version: i16,
        0+ max_version: i16,
    }

    SupportedFeature {
        3+ name: Text,
        3+ min_version: i16,
        3+ max_version: i16,
    }

    FinalizedFeature {
        3+ name: Text,
        3+ max_version_level: i16,
        3+ min_version_level: i16,
    }

    UpdateFeaturesRequest {
        0+ timeout_ms: i32 = 60_000,
        0+ feature_updates: Vec<FeatureUpdate>,
        1+ validate_only: bool,
    }

    FeatureUpdate {
        0+ feature: Text,
        0+ max_version_level: i16,
        0-0 allow_downgrade: bool,
        1+ upgrade_type: i8 = 1,
    }

    UpdateFeaturesResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0-1 results: Vec<FeatureResult>,
    }

    FeatureResult {
        0+ feature: Text,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
    }
}
