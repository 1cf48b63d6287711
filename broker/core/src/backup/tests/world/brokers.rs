//! The steps of a restore point on the brokers of the model.

use super::*;

impl World {
    /// The epoch in which a broker believes to lead a partition.
    pub(super) fn led_in(&self, broker: usize, index: usize) -> Option<LeaderEpoch> {
        let epoch = self.epochs[index];
        let is_stale = (self.stale_leader).is_some_and(|(of, end)| of == index && self.now < end);
        match (index + epoch.0 as usize) % 2 == broker {
            true => Some(epoch),
            false => is_stale.then(|| LeaderEpoch(epoch.0 - 1)),
        }
    }

    pub(super) fn take_step(
        &mut self,
        maker: usize,
        broker: NodeId,
        step: CaptureStep,
        attempt: u64,
    ) -> Result<Captured, ApiError> {
        let (broker, now, mut captured) = (broker.0 as usize, self.now, Captured::default());
        let led = [0, 1, TRANSACTIONS, GROUPS].map(|index| self.led_in(broker, index));
        let Broker { pause, cuts, .. } = &mut self.brokers[broker];
        match step {
            CaptureStep::Check => {}
            CaptureStep::PauseCommits => {
                let (mut new, are_written) = (CommitPause::new(now), true);
                new.step(
                    now,
                    PauseInput::MarkersChecked { are_written },
                    &mut Vec::new(),
                );
                *pause = led[TRANSACTIONS].map(|epoch| (attempt, epoch, new));
                captured
                    .led
                    .extend(led[TRANSACTIONS].map(|epoch| (partition(TRANSACTIONS), epoch)));
            }
            CaptureStep::ReadOffsets => {
                captured
                    .led
                    .extend(led[GROUPS].map(|epoch| (partition(GROUPS), epoch)));
                captured.groups.extend(led[GROUPS].map(|_| MirroredGroup {
                    group: "g".to_owned(),
                    offsets: Vec::new(),
                    is_share: false,
                }));
            }
            CaptureStep::CutLogs => {
                let cut_log = |index: usize| Some((partition(index), cut(led[index]?)));
                captured = cuts.begin(
                    now,
                    attempt,
                    BTreeMap::from_iter((0..2).filter_map(cut_log)),
                );
            }
            CaptureStep::ResumeCommits => {
                let resumed = pause.take_if(|(of, ..)| *of == attempt);
                captured
                    .led
                    .extend(resumed.map(|(_, epoch, _)| (partition(TRANSACTIONS), epoch)));
            }
            CaptureStep::Upload => return self.upload_cuts(broker, attempt),
        }
        if matches!(step, CaptureStep::ReadOffsets | CaptureStep::CutLogs) {
            let current = self.epochs[TRANSACTIONS];
            let mut pauses = self
                .brokers
                .iter()
                .filter_map(|broker| broker.pause.as_ref());
            let is_paused = pauses.any(|(of, epoch, _)| (*of, *epoch) == (attempt, current));
            let evidence = &mut self.evidence[maker];
            evidence.was_unpaused |= !is_paused;
            let led = captured.led.iter();
            evidence
                .epochs
                .extend(led.map(|(id, epoch)| (id.partition.0 as usize, *epoch)));
        }
        Ok(captured)
    }

    /// The rounds upload the cuts between two requests.
    pub(super) fn upload_cuts(
        &mut self,
        broker: usize,
        attempt: u64,
    ) -> Result<Captured, ApiError> {
        let (cuts, now, epochs) = (&mut self.brokers[broker].cuts, self.now, self.epochs);
        let polled =
            cuts.poll_uploads(now, attempt, &|id| Some(epochs[id.partition.0 as usize]))?;
        for id in [0, 1].map(partition) {
            if let Some(pending) = cuts.pending(now, id).filter(|_| !self.are_uploads_stuck) {
                let change = TierChange {
                    id,
                    leader_epoch: pending.cut.leader_epoch,
                    start: Offset(0),
                    upload: None,
                };
                cuts.complete(now, &pending.cut, change);
            }
        }
        Ok(polled)
    }
}
