//! Deletes a topic of the healed cluster, and restores it while power fails: I20. A point that is
//! reported complete must bring back every record, also after that point has expired.

use ottla_kafka::Text;
use ottla_proto::v1::{self, operations_service_client::OperationsServiceClient};
use tokio::time::timeout;

use super::restore::until;
use super::{Client, admin, metadata, tiering};
use crate::check::{Copy, Partition, TopicKind};
use crate::world::dice;
use crate::world::trace::{self, require};
use crate::{faults, heal};

async fn call<T>(
    client: &Client,
    call: impl Future<Output = tonic::Result<tonic::Response<T>>>,
) -> Result<T, String> {
    let response = timeout(client.timeout(), call)
        .await
        .map_err(|it| it.to_string())?;
    response
        .map(tonic::Response::into_inner)
        .map_err(|it| it.to_string())
}

async fn keep_points(client: &mut Client, ms: u64) {
    let setting = [("remote.restore.point.retention.ms", ms)];
    let alter = async || {
        admin::alter(
            client,
            "retention of points changed",
            Text::default(),
            &setting,
        )
        .await
    };
    heal::until("I9", heal::holds(alter, "a setting cannot be changed")).await;
}

async fn complete_point(client: &Client, topic: &str) -> Result<String, String> {
    let mut service = OperationsServiceClient::new(client.channel());
    let made = call(
        client,
        service.create_restore_point(v1::CreateRestorePointRequest {}),
    )
    .await?;
    let described = call(
        client,
        service.describe_backup(v1::DescribeBackupRequest {}),
    )
    .await?;
    match described
        .topics
        .iter()
        .any(|it| it.name == topic && it.incomplete.is_empty() && !it.awaits_point)
    {
        true => Ok(made.point.unwrap_or_default().id),
        false => Err(format!("the backup stays incomplete: {described:?}")),
    }
}

/// At both isolation levels.
async fn offsets(client: &mut Client, partition: Partition) -> [Vec<i64>; 2] {
    [
        until(async || heal::scan(client, partition, false).await).await,
        until(async || heal::scan(client, partition, true).await).await,
    ]
}

async fn delete(client: &mut Client, partition: Partition) {
    let is_deleted = async || admin::delete(client, partition.id()).await;
    heal::until("I9", heal::holds(is_deleted, "a topic cannot be deleted")).await;
}

pub async fn check(client: &mut Client) {
    let run = std::rc::Rc::clone(&client.run);
    let Some(source) = run
        .topics
        .borrow()
        .pick(|kind| matches!(kind, TopicKind::Plain | TopicKind::Trimmed))
    else {
        return;
    };
    let expected = offsets(client, source).await;
    keep_points(client, u64::from(u32::MAX)).await;
    let from = until(async || complete_point(client, &source.name()).await).await;
    delete(client, source).await;
    let request = v1::RestoreTopicRequest {
        topic: source.name().to_string(),
        from,
        request_id: dice::range(1..u64::MAX),
        ..Default::default()
    };
    let restore = async || {
        call(
            client,
            OperationsServiceClient::new(client.channel()).restore_topic(request.clone()),
        )
        .await
    };
    if dice::percent(50) {
        let _ = faults::lose_power_during(&run, &run.plan.machines(), (20, 0), restore()).await;
    }
    until(restore).await;
    keep_points(client, 0).await;
    let restored = until(async || {
        let mut topics = metadata::topics(client, client.any_broker())
            .await
            .into_iter()
            .flatten();
        let found = topics.find(|it| it.name == Some(source.name()) && it.topic_id != source.id());
        found
            .map(|it| Partition {
                topic: it.topic_id.0,
                ..source
            })
            .ok_or("no topic is restored")
    })
    .await;
    let copy = Copy {
        source,
        may_have_aborted: false,
        may_lack_tombstones: false,
        is_written: false,
        read_to: 0,
    };
    run.copies.borrow_mut().insert(restored, copy);
    for _ in 0..2 {
        let found = offsets(client, restored).await;
        require!(
            "I20",
            found == expected,
            "{restored:?} has {found:?}, not {expected:?}"
        );
        heal::until("I11", async || tiering::has_at_most(source, 0, "")).await;
    }
    trace::count("topic restored");
    delete(client, restored).await;
}
