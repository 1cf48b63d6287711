//! What `grpc.health.v1` says of this broker, from the moment its port is open until it closes. All
//! services share one state: they serve while the controllers count the broker as active, and never
//! again once it has begun to stop.

use std::sync::Arc;

use ottla_broker_cluster::registration::Registration;
use ottla_model::limits::SMALL_MESSAGE_BYTES_MAX;
use tokio::sync::Mutex;
use tonic::service::RoutesBuilder;
use tonic_health::ServingStatus;
use tonic_health::pb::health_server::HealthServer;
use tonic_health::server::{HealthReporter, HealthService};

/// The names that can be asked about; the empty one stands for the whole server.
const SERVICES: [&str; 4] = [
    "",
    "ottla.v1.LogService",
    "ottla.v1.AdminService",
    "ottla.v1.ClusterService",
];

/// The health of a broker, as clients and load balancers are told of it.
#[derive(Clone)]
pub struct Health {
    reporter: HealthReporter,
    /// Whether the broker has begun to stop. Held while the state is changed.
    stopping: Arc<Mutex<bool>>,
}

impl Health {
    /// Nothing serves yet.
    pub fn starting() -> Health {
        let health = Health {
            reporter: HealthReporter::new(),
            stopping: Arc::default(),
        };
        // Nobody else has it yet, so nothing is waited for.
        futures::executor::block_on(tokio::task::unconstrained(health.tell(false)));
        health
    }

    /// Adds the service to the routes of a port.
    pub fn add_to(&self, routes: &mut RoutesBuilder) {
        let service = HealthServer::new(HealthService::from_health_reporter(self.reporter.clone()));
        let service = ottla_broker_grpc_data::decompressing!(service);
        routes.add_service(service.max_decoding_message_size(SMALL_MESSAGE_BYTES_MAX));
    }

    async fn tell(&self, is_active: bool) {
        let stopping = self.stopping.lock().await;
        let status = match is_active && !*stopping {
            true => ServingStatus::Serving,
            false => ServingStatus::NotServing,
        };
        for service in SERVICES {
            self.reporter.set_service_status(service, status).await;
        }
    }

    /// The broker stops: it does not serve, whatever the controllers still say.
    pub async fn stop(&self) {
        *self.stopping.lock().await = true;
        self.tell(false).await;
    }

    /// Follows the controllers' word: a fenced broker does not serve.
    pub async fn follow(self, registration: Arc<Registration>) {
        let mut standing = registration.standing();
        loop {
            let is_active = {
                let standing = standing.borrow_and_update();
                !standing.fenced && standing.epoch.is_some()
            };
            self.tell(is_active).await;
            if standing.changed().await.is_err() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio_stream::StreamExt as _;
    use tonic::Code;
    use tonic_health::pb::HealthCheckRequest;
    use tonic_health::pb::health_client::HealthClient;

    use super::*;

    const NOT_SERVING: i32 = ServingStatus::NotServing as i32;
    const SERVING: i32 = ServingStatus::Serving as i32;

    fn about(service: &str) -> HealthCheckRequest {
        HealthCheckRequest {
            service: service.to_owned(),
        }
    }

    #[tokio::test]
    async fn every_service_serves_only_between_the_start_and_the_stop() {
        let mut routes = RoutesBuilder::default();
        let health = Health::starting();
        health.add_to(&mut routes);
        let mut client = HealthClient::new(routes.routes());
        let mut watch = client.watch(about("")).await.expect("a watch").into_inner();
        let mut steps = Vec::new();
        for step in 0..4 {
            match step {
                0 => {}
                1 => health.tell(true).await,
                2 => health.stop().await,
                // A controller's late word.
                _ => health.tell(true).await,
            }
            for service in SERVICES {
                let answer = client.check(about(service)).await.expect("an answer");
                steps.push(answer.into_inner().status);
            }
            if step < 3 {
                let told = watch.next().await.expect("a change").expect("no error");
                assert_eq!(told.status, steps[4 * step], "step {step}");
            }
        }
        let all = |status| [status; SERVICES.len()];
        let expected = [NOT_SERVING, SERVING, NOT_SERVING, NOT_SERVING].map(all);
        assert_eq!(steps, expected.concat());
        let unknown = client.check(about("ottla.v1.Nothing")).await;
        assert_eq!(unknown.expect_err("unknown").code(), Code::NotFound);
    }
}
