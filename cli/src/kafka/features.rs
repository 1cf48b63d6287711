//! `kafka-features`: Kafka's feature levels, which are fixed in Ottla.

use anyhow::anyhow;
use ottla_kafka::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};

use super::connection::{BOOTSTRAP, CONFIG_FILE, OR_CONTROLLERS};
use super::controllers;
use super::flags::{Flag, Syntax};
use crate::exit::{CommandError, CommandResult};
use crate::output::print_text;

static SYNTAX: Syntax = Syntax {
    tool: "kafka-features",
    about: "describe the feature levels; upgrade succeeds for the levels that are in use",
    commands: &["describe", "upgrade", "downgrade", "disable"],
    flags: &[
        BOOTSTRAP,
        OR_CONTROLLERS,
        CONFIG_FILE,
        Flag::value("feature", "NAME=LEVEL", "A feature and its level").repeated(),
        Flag::value("release-version", "VERSION", "A release of Kafka").formerly(&["metadata"]),
        Flag::switch("dry-run", "Only check"),
        Flag::switch("unsafe", "Has no effect"),
    ],
    abbreviates: true,
};

const METADATA: &str = "metadata.version";

fn shown(feature: &str, level: i16) -> String {
    match (feature, level) {
        (METADATA, 7) => "3.3-IV3".to_owned(),
        (METADATA, 33) => "4.4-IV2".to_owned(),
        _ => level.to_string(),
    }
}

pub async fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&SYNTAX, arguments)? else {
        return Ok(());
    };
    let command = given.command()?;
    let features: ApiVersionsResponse = controllers::connect(&given)
        .await?
        .call(4, &ApiVersionsRequest::default())
        .await?;
    let level = |name: &str| {
        features
            .finalized_features
            .iter()
            .find(|it| it.name == name)
            .map_or(0, |it| it.max_version_level)
    };
    if command == "describe" {
        for it in &features.supported_features {
            let (name, epoch) = (&*it.name, features.finalized_features_epoch);
            let [min, max, now] =
                [it.min_version, it.max_version, level(name)].map(|it| shown(name, it));
            print_text(&format!(
                "Feature: {name:<40}  SupportedMinVersion: {min:<15}  SupportedMaxVersion: \
                 {max:<15}  FinalizedVersionLevel: {now:<15}  Epoch: {epoch}\n"
            ))?;
        }
        return Ok(());
    }
    let wanted = given
        .texts("feature")
        .into_iter()
        .map(|it| it.split_once('=').unwrap_or((it, "0")));
    let wanted =
        Vec::from_iter(wanted.chain(given.text("release-version").map(|it| (METADATA, it))));
    if wanted.is_empty() {
        return Err(CommandError::usage("name --feature or --release-version"));
    }
    for (name, wanted) in wanted {
        let (level, now) = (level(name), shown(name, level(name)));
        if wanted != level.to_string() && wanted != now && now.split('-').next() != Some(wanted) {
            return Err(anyhow!(
                "Could not {command} {name} to {wanted}. It is fixed at {now}; `ottla cluster \
                 upgrade` finishes an upgrade"
            )
            .into());
        }
        let verb = if given.has("dry-run") {
            "can be"
        } else {
            "was"
        };
        print_text(&format!("{name} {verb} {command}d to {level}.\n"))?;
    }
    Ok(())
}
