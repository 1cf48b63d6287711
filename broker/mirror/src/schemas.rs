//! Copies the schemas of a mirror's source, with their ids.

use futures::future::BoxFuture;
use ottla_broker_core::mirror::{refusal, some_of};
use ottla_broker_service::schemas;
use ottla_model::config::MirrorConfig;
use ottla_model::error::ApiError;
use ottla_model::mirror::Findings;
use ottla_schema::registry::Imported;
use ottla_schema_rest::Copier;

use super::Filters;
use crate::Mirrors;
use crate::source::Source;

/// One pass. Fails if either registry cannot be reached; conflicts are problems in the result.
pub fn sync<'a>(
    mirrors: &'a Mirrors,
    source: &'a Source,
    config: &'a MirrorConfig,
    kept: &'a mut Copier,
) -> BoxFuture<'a, Result<Findings, ApiError>> {
    Box::pin(async move {
        // It is put back only if all that it has read was stored.
        let mut copier = std::mem::take(kept);
        let failed = |why: String| {
            refusal(format!(
                "cannot copy schemas: {why}; sync.schemas.enabled=false leaves them out"
            ))
        };
        let registry = match config.syncs_schemas {
            true => source
                .registry(&config.registry_url)
                .await
                .map_err(|it| failed(it.to_string()))?,
            false => None,
        };
        let Some(registry) = registry else {
            return Ok(Findings::default());
        };
        let (subjects, mut imported) = (Filters::of(config)?.subjects, Imported::default());
        let pass = async {
            copier
                .begin(&registry, &|it| subjects.matches(it), true)
                .await?;
            while let Some(dump) = copier.next(&registry).await? {
                imported.add(schemas::import(&mirrors.schemas, dump, false).await?);
            }
            Ok::<_, ottla_schema::Error>(())
        };
        pass.await.map_err(|it| failed(it.message))?;
        let notes = copier.notes.clone();
        if imported.refused > 0 {
            let problem = format!(
                "schemas differ from the source's: {}",
                some_of(imported.conflicts)
            );
            return Ok(Findings {
                notes,
                ..Findings::problem(problem)
            });
        }
        *kept = copier;
        Ok(Findings {
            notes,
            ..Findings::default()
        })
    })
}
