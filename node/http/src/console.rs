//! The console's clients of the cluster, one for each visitor, because each may see something else:
//! opened by the first page, and closed when the visitor does not look any more. Pages of the same
//! moment share what takes many calls.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::convert::Infallible;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use ottla_client::{Client, ClientConfig, ClientError, Proxy};
use ottla_shell::tasks::Task;
use ottla_views::clients::{self, Connected};
use ottla_views::groups::behind::{self, Behind};
use ottla_views::groups::catch_up::{self, CatchUp};
use ottla_views::groups::consumers::{self, Consumers};
use ottla_views::observe::{self, Expected, Look};
use ottla_views::timeseries::{self, Range, Scope, TimeSeries};
use ottla_views::topics::usage::{self, Usage};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use crate::visitor::Visitor;

pub const CLIENT_ID: &str = "console";
/// How old the figures of all topics or of all groups may be. They cost many calls.
const SURVEY_AGE_MAX: Duration = Duration::from_secs(3);
const CONSUMERS_TIMEOUT: Duration = Duration::from_secs(2);
/// After so long without a page, the client is closed.
const IDLE_MAX: Duration = Duration::from_secs(300);
/// How old a look may be.
const LOOK_AGE_MAX: Duration = Duration::from_millis(400);
/// How old the list of groups that are behind may be. Coordinators look every few seconds.
const BEHIND_AGE_MAX: Duration = Duration::from_secs(2);
/// How old time series may be. Brokers sample every five seconds.
const SERIES_AGE_MAX: Duration = Duration::from_secs(1);
/// The most time series that are kept for a visitor.
const SERIES_MAX: usize = 8;
/// How long each call of a page may take.
const CALL_MAX: Duration = Duration::from_secs(10);

struct Open {
    client: Client,
    used: Instant,
}

/// A result with its time, for all pages that need it soon after.
type Shared<T> = Mutex<Option<(Instant, Arc<T>)>>;

/// The last result if it is not older, or else what `find` makes of it. Others wait meanwhile.
async fn recent<T, E>(
    shared: &Shared<T>,
    age_max: Duration,
    find: impl AsyncFnOnce(Option<&T>) -> Result<T, E>,
) -> Result<Arc<T>, E> {
    let mut last = shared.lock().await;
    if let Some((at, known)) = &*last
        && at.elapsed() < age_max
    {
        return Ok(Arc::clone(known));
    }
    let before = last.as_ref().map(|(_, known)| &**known);
    let found = Arc::new(find(before).await?);
    *last = Some((Instant::now(), Arc::clone(&found)));
    Ok(found)
}

/// Like [`recent`], for figures of all groups.
async fn surveyed<T>(shared: &Shared<T>, survey: BoxFuture<'_, T>) -> Arc<T> {
    let find = async move |_: Option<&T>| Ok(survey.await);
    let Ok(found) = recent::<_, Infallible>(shared, SURVEY_AGE_MAX, find).await;
    found
}

/// The most visitors that have clients of their own at once.
const VISITORS_MAX: usize = 256;

/// What ACLs know of a visitor: its credentials and its address.
type VisitorKey = (Option<String>, Option<IpAddr>);

/// The ways to the cluster, one for each visitor.
pub struct Consoles {
    config: ClientConfig,
    extra_ca: Option<PathBuf>,
    of: parking_lot::Mutex<HashMap<VisitorKey, Arc<Console>>>,
}

impl Consoles {
    pub fn new(config: ClientConfig, extra_ca: Option<PathBuf>) -> Consoles {
        Consoles {
            config,
            extra_ca,
            of: parking_lot::Mutex::default(),
        }
    }

    /// The console of a visitor, whose calls name this address.
    pub fn of(&self, visitor: &Visitor, client_address: Option<IpAddr>) -> Arc<Console> {
        let key = (visitor.authorization.clone(), client_address);
        let mut all = self.of.lock();
        if !all.contains_key(&key) && all.len() >= VISITORS_MAX {
            // Whoever still looks gets another one with the next page.
            all.clear();
        }
        let console = all.entry(key).or_insert_with(|| {
            let mut config = self.config.clone();
            config.security.credentials = visitor.credentials();
            // A call with the node's certificate and no address would be the node's own.
            if let (Some(tls), None) = (&mut config.security.tls, client_address) {
                (tls.certificate, tls.key) = (None, None);
            }
            let proxy = Proxy {
                host_names: Default::default(),
                client_address,
                extra_ca: self.extra_ca.clone(),
            };
            Arc::new(Console::new(config, proxy))
        });
        Arc::clone(console)
    }
}

type SharedSeries = (Scope, Range, Arc<Shared<TimeSeries>>);

/// A visitor's way to the cluster.
pub struct Console {
    config: ClientConfig,
    proxy: Proxy,
    open: Arc<Mutex<Option<Open>>>,
    look: Shared<Look>,
    connected: Shared<Connected>,
    behind: Shared<Behind>,
    usage: Shared<Usage>,
    consumers: Shared<Consumers>,
    trends: Shared<BTreeMap<String, CatchUp>>,
    /// The oldest first.
    series: parking_lot::Mutex<VecDeque<SharedSeries>>,
}

impl Console {
    fn new(config: ClientConfig, proxy: Proxy) -> Console {
        Console {
            config,
            proxy,
            open: Arc::default(),
            look: Shared::default(),
            connected: Shared::default(),
            behind: Shared::default(),
            usage: Shared::default(),
            consumers: Shared::default(),
            trends: Shared::default(),
            series: parking_lot::Mutex::default(),
        }
    }

    /// The client.
    pub async fn client(&self) -> Result<Client, ClientError> {
        let mut open = self.open.lock().await;
        if let Some(open) = &mut *open {
            open.used = Instant::now();
            return Ok(open.client.clone());
        }
        let config = ClientConfig {
            client_id: CLIENT_ID.to_owned(),
            request_timeout: CALL_MAX,
            ..self.config.clone()
        };
        let client = Client::connect_as_proxy(config, self.proxy.clone()).await?;
        *open = Some(Open {
            client: client.clone(),
            used: Instant::now(),
        });
        Task::finite(
            "console-idle-timeout",
            close_when_idle(Arc::clone(&self.open)),
        )
        .start();
        Ok(client)
    }

    /// The cluster's health, as of this moment.
    pub async fn look(&self, client: &Client) -> Result<Arc<Look>, ClientError> {
        let look = async |_: Option<&Look>| observe::look(client, Expected::default()).await;
        recent(&self.look, LOOK_AGE_MAX, look).await
    }

    /// The clients of all brokers.
    pub async fn connected(&self, client: &Client) -> Arc<Connected> {
        let find = async |_: Option<&Connected>| Ok(clients::connected(client).await);
        let Ok(connected) = recent::<_, Infallible>(&self.connected, LOOK_AGE_MAX, find).await;
        connected
    }

    /// The groups that are behind.
    pub async fn behind(&self, client: &Client) -> Arc<Behind> {
        let find = async |before: Option<&Behind>| Ok(behind::find(client, before).await);
        let Ok(behind) = recent::<_, Infallible>(&self.behind, BEHIND_AGE_MAX, find).await;
        behind
    }

    pub async fn usage(&self, client: &Client) -> Arc<Usage> {
        let find = async |before: Option<&Usage>| Ok(usage::of_topics(client, before).await);
        let Ok(usage) = recent::<_, Infallible>(&self.usage, SURVEY_AGE_MAX, find).await;
        usage
    }

    /// After the user's own change, the next page shows the new figures.
    pub async fn forget_usage(&self) {
        *self.usage.lock().await = None;
    }

    pub async fn consumers(&self, client: &Client) -> Arc<Consumers> {
        surveyed(
            &self.consumers,
            Box::pin(consumers::find(client, CONSUMERS_TIMEOUT)),
        )
        .await
    }

    /// Whether the groups that are behind catch up.
    pub async fn trends(&self, client: &Client) -> Arc<BTreeMap<String, CatchUp>> {
        let survey = async {
            let behind = self.behind(client).await.groups.clone().into_iter();
            let trends = behind.map(|late| async move {
                let scope = Scope::Group(late.group.clone());
                let series = timeseries::read(client, &scope, Range::FiveMinutes).await;
                let trend = series.map_or(CatchUp::Unknown, |it| catch_up::estimate(late.lag, &it));
                (late.group, trend)
            });
            join_all(trends).await.into_iter().collect()
        };
        surveyed(&self.trends, Box::pin(survey)).await
    }

    /// Metrics over time, from all brokers of the scope.
    pub async fn time_series(
        &self,
        client: &Client,
        scope: &Scope,
        range: Range,
    ) -> Result<Arc<TimeSeries>, ClientError> {
        let read = async |_: Option<&TimeSeries>| timeseries::read(client, scope, range).await;
        recent(&self.shared_series(scope, range), SERIES_AGE_MAX, read).await
    }

    fn shared_series(&self, scope: &Scope, range: Range) -> Arc<Shared<TimeSeries>> {
        let mut all = self.series.lock();
        if let Some((.., shared)) = all.iter().find(|it| it.0 == *scope && it.1 == range) {
            return Arc::clone(shared);
        }
        if all.len() >= SERIES_MAX {
            all.pop_front();
        }
        let shared = Arc::default();
        all.push_back((scope.clone(), range, Arc::clone(&shared)));
        shared
    }
}

async fn close_when_idle(open: Arc<Mutex<Option<Open>>>) {
    loop {
        sleep(IDLE_MAX / 5).await;
        let mut open = open.lock().await;
        if open
            .as_ref()
            .is_none_or(|open| open.used.elapsed() >= IDLE_MAX)
        {
            *open = None;
            return;
        }
    }
}
