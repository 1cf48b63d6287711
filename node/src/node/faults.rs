//! `FaultService`: the faults that a node inflicts on itself in a drill. Once one is armed, it
//! begins and ends without any further call.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_model::ErrorCode;
use ottla_model::drill::{COUNTDOWN, DELAY, Fault, FaultKind, SILENCE_MAX};
use ottla_model::error::ApiError;
use ottla_model::limits::SMALL_MESSAGE_BYTES_MAX;
use ottla_proto::drill::{fault_kind, fault_kind_wire, millis};
use ottla_proto::handlers::FaultService;
use ottla_proto::status::to_status;
use ottla_proto::v1;
use ottla_proto::v1::fault_service_server::FaultServiceServer;
use ottla_shell::env::{self, Env, Links, Silencer, SlowDisk};
use ottla_shell::tasks::Task;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::service::RoutesBuilder;
use tonic::{Request, Response, Status};

use crate::config::NodeConfig;
use crate::hooks::{Crash, Hooks};

/// The faults of one node. Cheap to clone.
#[derive(Clone)]
pub struct Faults {
    state: v1::DescribeFaultsResponse,
    has_fault: Arc<AtomicBool>,
    /// These are absent unless the configuration allows drills.
    silencer: Option<Arc<Silencer>>,
    disk: Option<Arc<SlowDisk>>,
    crash: Option<Crash>,
}

impl Faults {
    /// If the node allows drills, gives the environment a network and a disk that can fail.
    pub fn install(env: &mut Env, config: &NodeConfig, hooks: &Hooks) -> Faults {
        let silencer = config.allows_drills.then(|| {
            let network = Arc::clone(&env.network);
            Arc::new(Silencer::new(network, config.listen.internal))
        });
        let crash = hooks.crash.clone().filter(|_| config.allows_drills);
        let mut allowed = Vec::from_iter(crash.as_ref().map(|_| FaultKind::Crash));
        let disk = config.allows_drills.then(|| {
            Arc::new(SlowDisk::new(
                Arc::clone(&env.disk),
                env.spawner.scheduler(),
            ))
        });
        if let (Some(silencer), Some(disk)) = (&silencer, &disk) {
            env.disk = disk.clone();
            env.network = silencer.clone();
            allowed.extend([FaultKind::Pause, FaultKind::Isolate]);
            allowed.extend(FaultKind::DEGRADING);
        }
        let session = config.roles.controller;
        let session = session.then_some(config.controller.session_timeout);
        let state = v1::DescribeFaultsResponse {
            node_id: config.id.0,
            process_id: Arc::new(env.clone()).enter(env::random),
            rack: config.rack.clone().unwrap_or_default(),
            allowed: allowed.into_iter().map(fault_kind_wire).collect(),
            has_fault: false,
            session_timeout_ms: session.map_or(0, millis),
        };
        Faults {
            state,
            has_fault: Arc::default(),
            silencer,
            disk,
            crash,
        }
    }

    pub fn add_to(self, routes: &mut RoutesBuilder) {
        let service = FaultServiceServer::new(self);
        routes.add_service(service.max_decoding_message_size(SMALL_MESSAGE_BYTES_MAX));
    }

    fn arm(&self, request: &v1::ArmFaultRequest) -> Result<(), ApiError> {
        let begins = Instant::now() + COUNTDOWN;
        let fault = Fault {
            id: 0,
            kind: fault_kind(request.kind)?,
            nodes: vec![ottla_model::NodeId(self.state.node_id)],
            duration: Duration::from_millis(request.duration_ms.into()),
        };
        let refuse = |reason: &str| Err(ApiError::new(ErrorCode::PolicyViolation, reason));
        if !self.state.allowed.contains(&request.kind) || fault.duration > SILENCE_MAX {
            return refuse("it does not allow this fault");
        }
        if request.process_id != self.state.process_id {
            return refuse("it has restarted");
        }
        if self.has_fault.swap(true, Ordering::Relaxed) {
            return refuse("it still has a drill's fault");
        }
        tracing::warn!(
            target: "ottla::audit",
            user = ?request.principal,
            drill = %format_args!("{:x}", request.drill_id),
            %fault,
            "a drill injects a fault"
        );
        Task::finite("drill-fault", self.clone().inflict(fault, begins)).start();
        Ok(())
    }

    async fn inflict(self, fault: Fault, begins: Instant) {
        sleep_until(begins).await;
        let (Some(silencer), Some(disk)) = (&self.silencer, &self.disk) else {
            return;
        };
        let delay_syncs = |delay| {
            disk.delay_syncs(delay, fault.duration);
            sleep(fault.duration)
        };
        match fault.kind {
            FaultKind::Crash => return self.crash.iter().for_each(|Crash(crash)| crash()),
            FaultKind::Pause => silencer.silence(Links::All, fault.duration).await,
            FaultKind::Isolate => silencer.silence(Links::Internal, fault.duration).await,
            FaultKind::SlowDisk => delay_syncs(DELAY).await,
            FaultKind::HungDisk => delay_syncs(fault.duration).await,
            FaultKind::SlowLink => silencer.slow_down(DELAY, fault.duration).await,
        }
        self.has_fault.store(false, Ordering::Relaxed);
        tracing::info!(%fault, "the drill's fault has ended");
    }
}

impl FaultService for Faults {
    async fn describe_faults(
        &self,
        _request: Request<v1::DescribeFaultsRequest>,
    ) -> Result<Response<v1::DescribeFaultsResponse>, Status> {
        Ok(Response::new(v1::DescribeFaultsResponse {
            has_fault: self.has_fault.load(Ordering::Relaxed),
            ..self.state.clone()
        }))
    }

    async fn arm_fault(
        &self,
        request: Request<v1::ArmFaultRequest>,
    ) -> Result<Response<v1::ArmFaultResponse>, Status> {
        let armed = self.arm(request.get_ref());
        armed.map_err(|error| to_status(&error))?;
        Ok(Response::new(v1::ArmFaultResponse {}))
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::Notify;

    use super::*;
    use crate::config::Overrides;

    fn faults(section: &str) -> (Faults, Arc<Notify>) {
        let text = format!(
            "controllers = [{{ id = 1, address = \"127.0.0.1:19093\" }}]\n[node]\nid = 1\n\
             roles = [\"controller\"]\ndata_dir = \"d\"\n\
             [listen]\ninternal = \"127.0.0.1:19093\"\n{section}"
        );
        let config = NodeConfig::parse("f".as_ref(), &text, Overrides::default()).unwrap();
        let crashed = Arc::new(Notify::new());
        let notify = Arc::clone(&crashed);
        let hooks = Hooks {
            crash: Some(Crash(Arc::new(move || notify.notify_one()))),
            ..Hooks::default()
        };
        (
            Faults::install(&mut Env::system(), &config, &hooks),
            crashed,
        )
    }

    fn request(faults: &Faults, kind: FaultKind) -> v1::ArmFaultRequest {
        v1::ArmFaultRequest {
            process_id: faults.state.process_id,
            kind: fault_kind_wire(kind),
            duration_ms: 5_000,
            ..v1::ArmFaultRequest::default()
        }
    }

    #[test]
    fn a_node_without_the_setting_refuses_whatever_a_broker_says() {
        for section in ["", "[drills]\nenabled = false"] {
            let (faults, _) = faults(section);
            for kind in [FaultKind::Crash, FaultKind::Pause, FaultKind::Isolate] {
                assert!(faults.arm(&request(&faults, kind)).is_err());
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_process_takes_one_fault_at_a_time_and_none_of_its_predecessor() {
        let (faults, crashed) = faults("[drills]\nenabled = true");
        let (pause, crash) = [FaultKind::Pause, FaultKind::Crash]
            .map(|kind| request(&faults, kind))
            .into();
        let (mut stale, mut endless) = (crash.clone(), pause.clone());
        (stale.process_id, endless.duration_ms) = (!crash.process_id, u32::MAX);
        assert!(faults.arm(&stale).is_err() && faults.arm(&endless).is_err());
        faults.arm(&pause).unwrap();
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert!(faults.arm(&crash).is_err());
        tokio::time::sleep(Duration::from_secs(1)).await;
        faults.arm(&crash).unwrap();
        let armed = Instant::now();
        crashed.notified().await;
        assert_eq!(armed.elapsed(), COUNTDOWN);
    }
}
