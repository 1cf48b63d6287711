//! A worker of `ShareService`, at any broker.

use ottla_proto::v1;
use ottla_proto::v1::share_service_client::ShareServiceClient;
use tokio::time::timeout;

use super::{ACCEPT, GROUP, RELEASE, note_delivery, verdict};
use crate::check::{Delivery, Partition, TopicKind};
use crate::clients::Client;
use crate::world::{dice, os, trace};

pub async fn run(client: Client) {
    while client.think().await {
        // These calls name topics by name.
        let mut partitions = client.run.topics.borrow().live().to_vec();
        partitions.retain(|it| it.kind != TopicKind::Recreated);
        work(&client, &partitions, dice::pick(&[1, 5, 500]), verdict).await;
    }
}

/// Accepts records until none comes.
pub async fn drain(client: &Client) {
    let partitions = client.run.topics.borrow().live().to_vec();
    while work(client, &partitions, 500, |_| Some(ACCEPT))
        .await
        .is_some()
    {}
}

/// `None` if no record was received and acknowledged.
async fn work(
    client: &Client,
    partitions: &[Partition],
    max_records: u32,
    verdict: fn(i64) -> Option<i8>,
) -> Option<()> {
    let (mut service, asked_at) = (ShareServiceClient::new(client.channel()), os::now());
    let (group, member) = (GROUP.to_owned(), format!("worker-{}", client.number()));
    let topics = partitions
        .iter()
        .filter(|it| it.index == 0)
        .map(|it| it.name().to_string())
        .collect();
    let request = v1::ReceiveRequest {
        group: group.clone(),
        member: member.clone(),
        topics,
        max_records,
        max_wait_ms: 200,
        max_bytes: dice::pick(&[0, 2_000]),
    };
    let received = timeout(client.timeout(), service.receive(request))
        .await
        .ok()?
        .ok()?;
    let (mut acknowledgements, mut finished) = (Vec::new(), Vec::new());
    for it in received.into_inner().deliveries {
        trace::count("share: received over gRPC");
        let wire = it.record?;
        let (index, offset) = (wire.partition, wire.offset);
        let partition = *partitions
            .iter()
            .find(|known| *known.name() == it.topic && known.index == index)?;
        let delivery = Delivery {
            session: 0,
            asked_at,
            count: it.delivery_count as i16,
            leader_epoch: None,
        };
        note_delivery(client, partition, &wire.into(), delivery);
        if let Some(kind) = verdict(offset) {
            let mut shares = client.run.shares.borrow_mut();
            shares.let_go((partition, offset), 0, kind == ACCEPT);
            finished.extend((kind != RELEASE).then_some((partition, offset)));
            acknowledgements.push(v1::Acknowledgement {
                topic: it.topic,
                partition: index,
                offset,
                r#type: kind.into(),
            });
        }
    }
    acknowledgements.first()?;
    let request = v1::AcknowledgeRequest {
        group,
        member,
        acknowledgements,
    };
    let failures = timeout(client.timeout(), service.acknowledge(request))
        .await
        .ok()?
        .ok()?
        .into_inner()
        .failures;
    for at in finished {
        if !failures
            .iter()
            .any(|it| *at.0.name() == it.topic && at.0.index == it.partition)
        {
            client.run.shares.borrow_mut().finished(at);
        }
    }
    Some(())
}
