//! Sends a node's latencies and certificate expiries to every controller, and times its link by
//! these calls.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use ottla_broker::{CertificateExpiries, control_channel, controller_endpoints};
use ottla_metadata::{Endpoint, MetadataImage};
use ottla_model::NodeId;
use ottla_model::latency::{Latency, Measurement, RoundTrips, report_pause};
use ottla_proto::convert::certificate_views;
use ottla_proto::v1::controller_service_client::ControllerServiceClient;
use ottla_proto::{latency, v1};
use ottla_shell::{Clock, Dialer};
use tonic::transport::Channel;

use crate::config::NodeConfig;

use crate::node::security::Security;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

struct Controller {
    endpoint: Endpoint,
    channel: Channel,
    round_trips: RoundTrips,
}

pub struct Reporter {
    me: NodeId,
    configured: ottla_broker::KnownControllers,
    dialer: Dialer,
    expiries: CertificateExpiries,
    clock: Clock,
    controllers: BTreeMap<NodeId, Controller>,
    /// Each call ends with whether its controller has answered.
    running: FuturesUnordered<BoxFuture<'static, (NodeId, bool)>>,
}

impl Reporter {
    pub fn new(
        config: &NodeConfig,
        security: &Security,
        configured: ottla_broker::KnownControllers,
        clock: Clock,
    ) -> Reporter {
        Reporter {
            me: config.id,
            configured,
            dialer: security.dialer.for_controllers(),
            expiries: security.expiries.clone(),
            clock,
            controllers: BTreeMap::new(),
            running: FuturesUnordered::new(),
        }
    }

    /// `None` if no controller on another node answers.
    pub fn link_latency(&self) -> Option<Latency> {
        let others = self.controllers.iter().filter(|(id, _)| **id != self.me);
        RoundTrips::nearest(self.clock.now(), others.map(|(_, it)| &it.round_trips))
    }

    /// Reports to each controller whose report is due.
    pub fn tick(&mut self, image: &MetadataImage, report: &[Measurement]) {
        let pause = report_pause(report, image.cluster_config());
        let endpoints = controller_endpoints(&self.configured.borrow(), image);
        (self.controllers).retain(|id, it| endpoints.get(id) == Some(&it.endpoint));
        for (id, endpoint) in endpoints {
            let controller = self.controllers.entry(id).or_insert_with(|| Controller {
                channel: control_channel(id, &endpoint, &self.dialer),
                endpoint,
                round_trips: RoundTrips::default(),
            });
            if !controller.round_trips.on_tick(self.clock.now(), pause) {
                continue;
            }
            let mut client = ControllerServiceClient::new(controller.channel.clone());
            let request = v1::ReportLatencyRequest {
                cluster_id: image.cluster_id.map_or(String::new(), |it| it.to_string()),
                node_id: self.me.0,
                measurements: report.iter().map(latency::encode).collect(),
                certificates: certificate_views(&self.expiries.borrow()),
            };
            self.running.push(Box::pin(async move {
                let call = tokio::time::timeout(CALL_TIMEOUT, client.report_latency(request));
                (id, matches!(call.await, Ok(Ok(_))))
            }));
        }
    }

    /// Notes the end of each call. Never returns, and may be cancelled.
    pub async fn run(&mut self) {
        while let Some((id, is_answered)) = self.running.next().await {
            if let Some(controller) = self.controllers.get_mut(&id) {
                (controller.round_trips).on_call_ended(self.clock.now(), is_answered);
            }
        }
        std::future::pending().await
    }
}
