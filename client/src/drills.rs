//! Drills: has nodes of the running cluster fail on purpose.

use ottla_proto::v1;
use ottla_proto::v1::drill_service_client::DrillServiceClient;

use crate::client::Client;
use crate::error::ClientError;
use crate::retry::{Call, call_service};

/// The calls of one drill. Each needs Alter on the cluster. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Drill {
    client: Client,
    id: u64,
}

macro_rules! call {
    ($call:expr, $method:ident, $request:expr) => {
        call_service!($call, DrillServiceClient::$method, $request)
    };
}

impl Drill {
    pub(crate) fn new(client: Client, id: u64) -> Drill {
        Drill { client, id }
    }

    fn lease(&self) -> v1::DrillLeaseRequest {
        v1::DrillLeaseRequest { drill_id: self.id }
    }

    /// Takes the cluster's lease, which keeps other drills away.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` while another drill runs, or the cluster is degraded.
    pub async fn begin(&self) -> Result<(), ClientError> {
        let call = Call::new(&self.client, "beginning the drill");
        call!(call, begin_drill, self.lease()).map(drop)
    }

    /// Keeps the lease for another 20 seconds.
    ///
    /// # Errors
    /// `RESOURCE_NOT_FOUND` if it has expired.
    pub async fn renew(&self) -> Result<(), ClientError> {
        let call = Call::new(&self.client, "renewing the drill's lease");
        call!(call, renew_drill, self.lease()).map(drop)
    }

    /// Says what a fault would do now. Needs no lease.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` with the reason why it would be refused.
    pub async fn validate(
        &self,
        fault: v1::InjectFaultRequest,
    ) -> Result<v1::InjectFaultResponse, ClientError> {
        let request = v1::InjectFaultRequest {
            drill_id: self.id,
            validate_only: true,
            ..fault
        };
        let call = Call::new(&self.client, "checking the fault");
        call!(call, inject_fault, request)
    }

    /// Injects a fault through the broker at `endpoint`. The call is never retried.
    ///
    /// # Errors
    /// After `POLICY_VIOLATION` no node fails. After another error, some may.
    pub async fn inject(
        &self,
        endpoint: String,
        fault: v1::InjectFaultRequest,
    ) -> Result<v1::InjectFaultResponse, ClientError> {
        let request = v1::InjectFaultRequest {
            drill_id: self.id,
            ..fault
        };
        let call = Call::new(&self.client, "injecting the fault").once_at(endpoint);
        call!(call.with_whole_timeout(), inject_fault, request)
    }

    /// Releases the lease.
    ///
    /// # Errors
    /// If no controller is active.
    pub async fn end(&self) -> Result<(), ClientError> {
        let call = Call::new(&self.client, "ending the drill");
        call!(call, end_drill, self.lease()).map(drop)
    }
}
