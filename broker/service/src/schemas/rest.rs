//! The REST API of the schema registry, which arrives over HTTP, or within a gRPC call.

use std::sync::Arc;

use futures::future::BoxFuture;
use ottla_broker_base::Caller;
use ottla_schema::registry::{Reply, Request};
use ottla_schema::wire::SchemaId;
use ottla_schema::worker::{Job, JobRecords, Output, Workers};
use ottla_schema::{Rendering, Result};
use ottla_schema_rest::{Registry, Serving, failure};

use crate::{SchemaRegistry, schemas};

/// The registry for a visitor over HTTP. Calls over gRPC are timed where they arrive.
pub fn timed_registry(registry: &Arc<SchemaRegistry>, caller: Caller) -> Arc<dyn Registry> {
    Arc::new(ForCaller {
        registry: Arc::clone(registry),
        caller,
        is_timed: true,
    })
}

/// The registry, as one caller sees it.
pub fn registry(registry: &Arc<SchemaRegistry>, caller: Caller) -> Arc<dyn Registry> {
    Arc::new(ForCaller {
        registry: Arc::clone(registry),
        caller,
        is_timed: false,
    })
}

struct ForCaller {
    registry: Arc<SchemaRegistry>,
    caller: Caller,
    is_timed: bool,
}

impl Workers for ForCaller {
    fn run(&self, job: Job, records: JobRecords) -> BoxFuture<'_, Result<Output>> {
        Box::pin(async move {
            self.registry
                .workers_for(&self.caller)
                .run(job, records)
                .await
        })
    }
}

impl Registry for ForCaller {
    fn call(&self, request: Request) -> BoxFuture<'_, Result<Reply>> {
        Box::pin(async move {
            schemas::call(&self.registry, &self.caller, &request, schemas::TIMEOUT).await
        })
    }

    fn render(&self, id: SchemaId, rendering: Rendering) -> BoxFuture<'_, Result<String>> {
        Box::pin(schemas::render(&self.registry, &self.caller, id, rendering))
    }

    fn within_quota<'a>(&'a self, serving: Serving<'a>) -> Serving<'a> {
        let (registry, caller) = (&self.registry, &self.caller);
        if !registry.has_quotas() {
            return serving;
        }
        Box::pin(async move {
            if let Err(throttled) = registry.workers_for(caller).throttle().await {
                return failure(&throttled);
            }
            if !self.is_timed {
                return serving.await;
            }
            let work = registry.work_for(caller);
            let response = work.on(serving).await;
            registry.count_work(caller, &work);
            response
        })
    }

    fn tenant(&self) -> String {
        self.caller.tenant()
    }

    fn cluster_id(&self) -> String {
        self.registry.image.current().public_cluster_id()
    }
}
