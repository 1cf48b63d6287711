//! `MirrorService`: copies topics of another cluster with their offsets.

use std::time::Duration;

use ottla_broker_admin::BrokerCell;
use ottla_broker_base::Listener;
use ottla_broker_core::mirror::Lag;
use ottla_broker_grpc_data::call::caller;
use ottla_broker_grpc_data::call::deadline;
use ottla_broker_mirror::Mirror;
use ottla_broker_mirror::check::Checked;
use ottla_broker_mirror::promotion::Switched;
use ottla_broker_mirror::status::{self, MirrorStatus, TopicStatus};
use ottla_broker_mirror::way_back::SourceWrite;
use ottla_model::Offset;
use ottla_model::error::ApiError;
use ottla_proto::handlers::MirrorService;
use ottla_proto::status::to_status;
use ottla_proto::v1;
use tonic::{Request, Response, Status};

type Answer<T> = Result<Response<T>, Status>;
type TopicsRequest = Request<v1::MirrorTopicsRequest>;

/// The service over one broker.
#[derive(Clone)]
pub struct MirrorRpc(pub BrokerCell);

/// Evaluates `$call` with the request's message and its mirror, if the caller may alter it.
macro_rules! permitted {
    ($rpc:expr, $request:ident, $name:expr, |$mirror:ident| $call:expr) => {{
        let (caller, deadline) = (caller(&$request, Listener::Client), deadline(&$request));
        let $request = $request.into_inner();
        let calling = async {
            let $mirror = Mirror::permit(&$rpc.0.get()?.mirrors, &caller, deadline, $name)?;
            $call.await
        };
        calling.await.map_err(|error: ApiError| to_status(&error))?
    }};
}

impl MirrorService for MirrorRpc {
    async fn check_mirror(
        &self,
        it: Request<v1::CheckMirrorRequest>,
    ) -> Answer<v1::CheckMirrorResponse> {
        let checked = permitted!(self, it, "", |mirror| mirror.check(&it.configs));
        Ok(Response::new(checked_wire(checked)))
    }

    async fn create_mirror(
        &self,
        it: Request<v1::CreateMirrorRequest>,
    ) -> Answer<v1::ChangeMirrorResponse> {
        permitted!(self, it, &it.name, |mirror| mirror.create(it.configs));
        Ok(Response::new(v1::ChangeMirrorResponse {}))
    }

    async fn alter_mirror(
        &self,
        it: Request<v1::AlterMirrorRequest>,
    ) -> Answer<v1::ChangeMirrorResponse> {
        permitted!(self, it, &it.name, |mirror| mirror.alter(it.set, it.unset));
        Ok(Response::new(v1::ChangeMirrorResponse {}))
    }

    async fn delete_mirror(
        &self,
        it: Request<v1::DeleteMirrorRequest>,
    ) -> Answer<v1::ChangeMirrorResponse> {
        permitted!(self, it, &it.name, |mirror| mirror.delete());
        Ok(Response::new(v1::ChangeMirrorResponse {}))
    }

    async fn describe_mirrors(
        &self,
        request: Request<v1::DescribeMirrorsRequest>,
    ) -> Answer<v1::DescribeMirrorsResponse> {
        let (caller, deadline) = (caller(&request, Listener::Client), deadline(&request));
        let request = request.into_inner();
        let describing = async {
            status::describe(&self.0.get()?.mirrors, &caller, &request.name, deadline).await
        };
        let mirrors = describing
            .await
            .map_err(|error| to_status(&error))?
            .into_iter();
        let mirrors = mirrors.map(|it| mirror_wire(it, request.include_partitions));
        Ok(Response::new(v1::DescribeMirrorsResponse {
            mirrors: mirrors.collect(),
        }))
    }

    async fn pause_mirror(&self, it: TopicsRequest) -> Answer<v1::ChangeMirrorResponse> {
        permitted!(self, it, &it.name, |mirror| mirror.pause(&it.topics));
        Ok(Response::new(v1::ChangeMirrorResponse {}))
    }

    async fn resume_mirror(
        &self,
        it: Request<v1::ResumeMirrorRequest>,
    ) -> Answer<v1::ChangeMirrorResponse> {
        permitted!(self, it, &it.name, |mirror| mirror
            .resume(&it.topics, it.accept_loss));
        Ok(Response::new(v1::ChangeMirrorResponse {}))
    }

    async fn promote_mirror(&self, it: TopicsRequest) -> Answer<v1::SwitchMirrorResponse> {
        let switched = permitted!(self, it, &it.name, |mirror| mirror.promote(it.topics));
        Ok(Response::new(switched_wire(switched)))
    }

    async fn fail_over_mirror(&self, it: TopicsRequest) -> Answer<v1::SwitchMirrorResponse> {
        let switched = permitted!(self, it, &it.name, |mirror| mirror.fail_over(&it.topics));
        Ok(Response::new(switched_wire(switched)))
    }

    async fn verify_mirror_partition(
        &self,
        it: Request<v1::VerifyMirrorPartitionRequest>,
    ) -> Answer<v1::VerifyMirrorPartitionResponse> {
        let verified = permitted!(self, it, &it.name, |mirror| mirror
            .verify_partition(&it.topic, it.partition));
        Ok(Response::new(v1::VerifyMirrorPartitionResponse {
            from_offset: verified.from.0,
            to_offset: verified.to.0,
            records: verified.verdict.records,
            differences: verified.verdict.differences,
            examples: verified.verdict.examples,
        }))
    }

    async fn read_mirror_source(
        &self,
        it: Request<v1::ReadMirrorSourceRequest>,
    ) -> Answer<v1::ReadMirrorSourceResponse> {
        let read = permitted!(self, it, &it.name, |mirror| mirror.read_source(
            &it.topic,
            it.partition,
            it.offset.map(Offset)
        ));
        Ok(Response::new(v1::ReadMirrorSourceResponse {
            log_start_offset: read.start.0,
            last_stable_offset: read.last_stable.0,
            high_watermark: read.high_watermark.0,
            batches: read.batches,
            next_offset: read.next.0,
        }))
    }

    async fn write_mirror_source(
        &self,
        it: Request<v1::WriteMirrorSourceRequest>,
    ) -> Answer<v1::WriteMirrorSourceResponse> {
        let write = SourceWrite {
            batch: it.get_ref().batch.clone(),
            group_offsets: it.get_ref().group_offsets.clone().into_iter().collect(),
        };
        let written = permitted!(self, it, &it.name, |mirror| mirror.write_source(
            &it.topic,
            it.partition,
            write
        ));
        Ok(Response::new(v1::WriteMirrorSourceResponse {
            base_offset: written.base_offset.0,
            problems: written.problems,
            groups_ahead: written.groups_ahead,
        }))
    }

    async fn verify_mirror_groups(
        &self,
        it: TopicsRequest,
    ) -> Answer<v1::VerifyMirrorGroupsResponse> {
        let synced = permitted!(self, it, &it.name, |mirror| mirror
            .verify_groups(&it.topics));
        let notes = synced.notes();
        let differing = synced.differing.into_iter();
        let (mut active, differing): (Vec<_>, _) =
            differing.partition(|it| synced.active_at_source.contains(it));
        active.extend(synced.active_here);
        Ok(Response::new(v1::VerifyMirrorGroupsResponse {
            groups: count(synced.groups.len()),
            differing,
            active,
            notes,
        }))
    }
}

pub(super) fn count(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

fn checked_wire(checked: Checked) -> v1::CheckMirrorResponse {
    let topics = checked.topics.into_iter().map(|it| v1::CheckedTopic {
        name: it.name,
        partitions: count(it.partitions),
        records: it.records,
        bytes: it.bytes,
    });
    v1::CheckMirrorResponse {
        source_cluster_id: checked.source_cluster,
        source_brokers: count(checked.brokers),
        topics: topics.collect(),
        groups: count(checked.groups),
        acls: count(checked.acls),
        quotas: count(checked.quotas),
        problems: checked.problems,
        notes: checked.notes,
    }
}

fn lag_wire(lag: Lag) -> Option<v1::MirrorLag> {
    let millis = |it: Duration| i64::try_from(it.as_millis()).unwrap_or(i64::MAX);
    Some(v1::MirrorLag {
        records: lag.records,
        ms: lag.age.map(millis),
        time_left_ms: lag.time_left().map(millis),
        bytes_per_second: lag.bytes_per_second as i64,
        open_transactions: count(lag.open_transactions),
    })
}

fn topic_wire(topic: TopicStatus, with_partitions: bool) -> v1::MirrorTopic {
    let partitions = topic.partitions.iter().filter(|_| with_partitions);
    let partitions = partitions.map(|it| v1::MirrorPartition {
        partition: it.id.partition.0,
        end_offset: it.end.map(|it| it.0),
        first_missing_offset: it.complete_to.map(|it| it.0),
        source_end_offset: it.source_end.map(|it| it.0),
        lag: lag_wire(Lag::of([it])),
        error: it.error.clone(),
    });
    v1::MirrorTopic {
        partitions: partitions.collect(),
        partition_count: count(topic.partitions.len()),
        lag: lag_wire(Lag::of(&topic.partitions)),
        name: topic.name,
        state: topic.state.name().to_owned(),
        error: topic.error,
    }
}

fn mirror_wire(status: MirrorStatus, with_partitions: bool) -> v1::Mirror {
    let read_only = status.topics.iter().filter(|it| !it.state.is_writable());
    let lag = lag_wire(Lag::of(read_only.flat_map(|it| &it.partitions)));
    let definition = status.mirror.definition.clone();
    let topics = status.topics.into_iter();
    v1::Mirror {
        name: status.name,
        source_cluster_id: definition.source_cluster,
        paused: definition.is_paused,
        configs: definition.configs,
        lag,
        topics: topics.map(|it| topic_wire(it, with_partitions)).collect(),
        problems: status.findings.problems,
        notes: status.findings.notes,
        replaced_topics: status.replaced_topics,
        lacks_offsets: status.findings.lacks_offsets,
    }
}

fn switched_wire(switched: Switched) -> v1::SwitchMirrorResponse {
    let topics = switched.topics.into_iter();
    v1::SwitchMirrorResponse {
        topics: topics.map(|it| topic_wire(it, true)).collect(),
        groups: count(switched.groups),
        warnings: switched.warnings,
    }
}
