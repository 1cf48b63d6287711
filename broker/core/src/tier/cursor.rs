//! Goes through the segments of a committed state in order, and downloads only the pages it needs.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_model::error::ApiError;
use ottla_model::tier::Tier;

use super::{Entry, Manifest, TierEffect, TierEvent};

#[derive(Debug)]
pub(super) struct ManifestCursor {
    pub tier: Tier,
    /// Empty until the first event.
    pub manifest: Arc<Manifest>,
    /// The page that follows `segments`. After the last page come the manifest's own segments.
    next_page: usize,
    segments: VecDeque<Entry>,
}

pub(super) enum NextSegment {
    /// `None` after the last segment.
    Known(Option<Entry>),
    /// The cursor has asked for a page, and needs the next event.
    AwaitsPage,
}

impl ManifestCursor {
    /// Asks for the manifest. The cursor needs the next event.
    pub fn open(tier: Tier, effects: &mut Vec<TierEffect>) -> ManifestCursor {
        effects.push(TierEffect::LoadManifest(tier.manifest));
        ManifestCursor {
            tier,
            manifest: Arc::default(),
            next_page: 0,
            segments: VecDeque::new(),
        }
    }

    pub fn on_event(&mut self, event: TierEvent) -> Result<(), ApiError> {
        match event {
            TierEvent::ManifestLoaded(manifest) => self.manifest = manifest,
            TierEvent::PageLoaded(segments) => self.segments = segments.into(),
            other => return Err(other.into_error()),
        }
        Ok(())
    }

    /// Moves to the next wanted segment, and stays there. `is_wanted` must hold for the page of
    /// each wanted segment, too.
    pub fn seek(
        &mut self,
        is_wanted: &dyn Fn(&Entry) -> bool,
        effects: &mut Vec<TierEffect>,
    ) -> NextSegment {
        loop {
            match self.segments.front() {
                Some(segment) if is_wanted(segment) => return NextSegment::Known(Some(*segment)),
                Some(_) => self.advance(),
                None if self.is_at_end() => return NextSegment::Known(None),
                None => {
                    let page = self.manifest.pages.get(self.next_page);
                    self.next_page += 1;
                    match page {
                        Some(page) if is_wanted(page) => {
                            effects.push(TierEffect::LoadPage(*page));
                            return NextSegment::AwaitsPage;
                        }
                        Some(_) => {}
                        None => self.segments.extend(&self.manifest.segments),
                    }
                }
            }
        }
    }

    /// Passes the segment that `seek` has found.
    pub fn advance(&mut self) {
        self.segments.pop_front();
    }

    pub fn is_at_end(&self) -> bool {
        self.segments.is_empty() && self.next_page > self.manifest.pages.len()
    }
}
