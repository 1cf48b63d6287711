//! A panic in any lasting task or unit ends the node at once, with the name of the task.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use ottla_client::{GroupConsumerConfig, NewTopic, ProducerConfig};
use ottla_log::unit::Scheduler;
use ottla_shell::env::{Blocking, Env, Runtime, Spawner, System};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::{PATIENCE, config, connect, mirrored_node, ports, write};
use crate::{Hooks, Node};

/// The tasks that have ended, or may have, when a node is in use.
const ENDING: [&str; 9] = [
    "certificate-reload",
    "jwks-refresh",
    "metadata-catch-up",
    "old-level-guard",
    "quorum-bootstrap",
    "recovery",
    "stray-logs",
    "tiering-round",
    "transaction-markers-send",
];

/// The operating system's threads, with a panic in the next step of one task.
#[derive(Debug, Default)]
struct Planter {
    wakers: Mutex<BTreeMap<&'static str, Waker>>,
    victim: Mutex<Option<&'static str>>,
    panicked_at: Mutex<Option<Instant>>,
}

impl Spawner for Planter {
    fn runtime(&self, name: &str, env: Arc<Env>) -> io::Result<Runtime> {
        System.runtime(name, env)
    }

    fn shard(&self, name: &str, env: Arc<Env>) -> io::Result<Runtime> {
        System.shard(name, env)
    }

    fn blocking(&self, call: Blocking) {
        System.blocking(call);
    }

    fn compute(&self, call: Blocking) {
        System.compute(call);
    }

    fn scheduler(&self) -> Arc<dyn Scheduler> {
        System.scheduler()
    }

    fn before_step(&self, name: &'static str, waker: &Waker) {
        self.wakers.lock().insert(name, waker.clone());
        if self
            .victim
            .lock()
            .take_if(|victim| *victim == name)
            .is_some()
        {
            *self.panicked_at.lock() = Some(Instant::now());
            panic!("planted");
        }
    }
}

/// Starts a node and uses it. With a victim, that task then panics. Returns the tasks that ran.
async fn run(victim: Option<&'static str>) -> Vec<&'static str> {
    let (dir, ports) = (tempfile::tempdir().unwrap(), ports());
    let planter = Arc::new(Planter::default());
    let env = Env {
        spawner: planter.clone(),
        ..Env::system()
    };
    let config = config(dir.path(), 1, ports, ports[1]);
    let node = Node::start_in(env, config, Hooks::default()).await.unwrap();
    let client = connect(ports[0], NewTopic::new("orders")).await;
    write(&client.producer(ProducerConfig::default())).await;
    if victim.is_none_or(|name| name == "coordinator") {
        let mut member = client.group_consumer(GroupConsumerConfig::new("billing", ["orders"]));
        timeout(PATIENCE, member.next()).await.unwrap().unwrap();
    }
    let _source = match victim.is_none_or(|name| name.starts_with("mirror-")) {
        true => Some(mirrored_node(&dir.path().join("source"), &client).await),
        false => None,
    };
    if let Some(name) = victim {
        *planter.victim.lock() = victim;
        let waker = planter.wakers.lock().get(name).cloned();
        waker.into_iter().for_each(Waker::wake);
        // The history's thread has no waker. It takes a step for each metadata record.
        let admin = client.admin();
        let changing = async {
            let _ = admin.create_topic(NewTopic::new("more")).await;
            std::future::pending().await
        };
        let reason = tokio::select! {
            reason = timeout(PATIENCE, node.wait_failed()) => reason.expect(name),
            () = changing => unreachable!(),
        };
        let took = planter.panicked_at.lock().expect(name).elapsed();
        assert_eq!(reason, format!("the task '{name}' panicked: planted"));
        assert!(took < Duration::from_secs(1), "{name}: {took:?}");
    }
    Vec::from_iter(planter.wakers.lock().keys().copied())
}

#[tokio::test]
async fn a_panic_in_any_lasting_task_ends_the_node_within_a_second() {
    let mut lasting = run(None).await;
    lasting.retain(|name| !ENDING.contains(name));
    for expected in [
        "controller-decisions",
        "replica-timers",
        "coordinator",
        "history",
        "mirror-fetcher",
        "restore-points",
        "tiered-storage",
    ] {
        assert!(lasting.contains(&expected), "{expected} in {lasting:?}");
    }
    for name in lasting {
        run(Some(name)).await;
    }
}
