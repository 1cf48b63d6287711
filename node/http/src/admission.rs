//! Limits the requests that are served at once, and the bodies that are read at once. A request
//! takes its place only after its body has arrived, so a stalled upload blocks only other uploads
//! of its own tenant.

use hyper::body::Body as _;
use ottla_shell::{FairPermit, FairSemaphore};
use tonic::body::Body;

/// The largest body that is read without a permit. The login form fits.
pub const SMALL_BODY_BYTES_MAX: usize = 32 * 1024;
const UPLOADS_MAX: usize = 32;
const UPLOADS_PER_TENANT_MAX: usize = 8;

pub struct Admission {
    uploads: FairSemaphore,
    requests: FairSemaphore,
}

pub fn is_small(body: &Body) -> bool {
    (body.size_hint().upper()).is_some_and(|it| it <= SMALL_BODY_BYTES_MAX as u64)
}

impl Admission {
    /// One tenant is served with so many requests at once, and all with half as many more.
    pub fn new(requests_per_tenant: usize) -> Admission {
        Admission {
            uploads: FairSemaphore::new(UPLOADS_MAX, UPLOADS_PER_TENANT_MAX),
            requests: FairSemaphore::new(requests_per_tenant * 3 / 2, requests_per_tenant),
        }
    }

    /// Waits until a body may be read. Hold the permit for as long as the body is in memory.
    pub async fn upload(&self, tenant: &str, is_small: bool) -> Option<FairPermit> {
        match is_small {
            true => None,
            false => Some(self.uploads.acquire(&[tenant]).await),
        }
    }

    pub async fn request(&self, tenant: &str) -> FairPermit {
        self.requests.acquire(&[tenant]).await
    }
}
