//! Kafka's features as `ApiVersions` names them, and `UpdateFeatures`. They are fixed: Ottla's own
//! feature level is raised by `ottla cluster upgrade`.

use ottla_access::{Operation, Resource};
use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_broker_kafka_data::errors::{self, number};
use ottla_kafka::Text;
use ottla_kafka::messages::api_versions::{
    FeatureResult, FeatureUpdate, FinalizedFeature, SupportedFeature, UpdateFeaturesRequest,
    UpdateFeaturesResponse,
};

/// Kafka's number for a level that a feature cannot have.
const INVALID_UPDATE_VERSION: i16 = 95;

/// Each feature with its lowest level and the one in use.
const FEATURES: [(&str, i16, i16); 7] = [
    ("eligible.leader.replicas.version", 0, 1),
    ("group.version", 0, 1),
    // Voters can be added and removed (KIP-853).
    ("kraft.version", 0, 1),
    // That of Kafka 4.4, by which tools tell the release.
    ("metadata.version", 7, 33),
    // Share groups with dead-letter topics (KIP-1191).
    ("share.version", 0, 2),
    // Streams groups (KIP-1071).
    ("streams.version", 0, 1),
    // Each transaction has a producer epoch of its own (KIP-890).
    ("transaction.version", 0, 2),
];

/// Clients that ask with a version below 4 fail on a lowest level of 0.
pub fn supported(version: i16) -> Vec<SupportedFeature> {
    let known = FEATURES
        .iter()
        .filter(|(_, min, _)| version >= 4 || *min > 0);
    let supported = known.map(|(name, min, level)| SupportedFeature {
        name: Text::from_static(name),
        min_version: *min,
        max_version: *level,
    });
    supported.collect()
}

pub fn finalized() -> Vec<FinalizedFeature> {
    let finalized = FEATURES.iter().map(|(name, _, level)| FinalizedFeature {
        name: Text::from_static(name),
        max_version_level: *level,
        min_version_level: *level,
    });
    finalized.collect()
}

fn check(update: &FeatureUpdate) -> Result<(), (i16, String)> {
    let known = FEATURES.iter().find(|(name, ..)| **name == *update.feature);
    let level = known.map_or(0, |(_, _, level)| *level);
    if update.max_version_level == level {
        return Ok(());
    }
    let message = format!(
        "{} is at level {level} and cannot change; `ottla cluster upgrade` finishes an upgrade",
        update.feature
    );
    Err((INVALID_UPDATE_VERSION, message))
}

/// Succeeds only for the levels that are in use.
pub async fn update(call: Call, request: UpdateFeaturesRequest) -> Answer {
    let permitted = call
        .broker
        .permit(&call.caller, Operation::Alter, Resource::cluster());
    let checked = permitted
        .map_err(|error| (number(error.code), error.message))
        .and_then(|()| request.feature_updates.iter().try_for_each(check));
    let results = request.feature_updates.iter().map(|update| FeatureResult {
        feature: update.feature.clone(),
        error_code: errors::NONE,
        error_message: None,
    });
    call.answer(&match checked {
        Ok(()) => UpdateFeaturesResponse {
            results: results.collect(),
            ..UpdateFeaturesResponse::default()
        },
        Err((error_code, message)) => UpdateFeaturesResponse {
            error_code,
            error_message: Some(Text::from(message)),
            ..UpdateFeaturesResponse::default()
        },
    })
}
