//! What holds for the registry. The checks are for builds with debug assertions.
//!
//! A follower replays a compacted log, in which a version may come before its schema, and both
//! before the counters. So only the indexes are checked during a replay. The rules hold once the
//! whole log is applied.

use std::sync::Arc;

use super::{ENTRY_BYTES, Record, Registry};

impl Registry {
    /// Checks all of a registry that has applied its whole log.
    pub fn check_invariants(&self) {
        for id in self.schemas.keys().chain(self.retired.keys()) {
            self.check_schema_indexes(*id);
            self.check_schema(*id);
        }
        let mut bytes = 0;
        for (subject, versions) in &self.subjects {
            assert!(!versions.is_empty(), "subject {subject} has no version");
            for version in versions.keys() {
                self.check_version_index(subject, *version);
                self.check_version(subject, *version);
                bytes += subject.len() + ENTRY_BYTES;
            }
        }
        let versions = self.subjects.values().map(|versions| versions.len());
        assert_eq!(versions.sum::<usize>(), self.uses.len());
        let schemas = self
            .schemas
            .values()
            .map(|stored| stored.definition.bytes());
        let settings = self.configs.keys().chain(self.modes.keys());
        let entries = schemas.chain(settings.map(String::len));
        bytes += entries.map(|bytes| bytes + ENTRY_BYTES).sum::<usize>();
        assert_eq!(bytes, self.bytes);
    }

    /// Checks what a request with these records has touched.
    pub fn check_step(&self, records: &[Record]) {
        self.check_replayed(records);
        for record in records {
            match record {
                Record::Schema { id, .. } => self.check_schema(*id),
                Record::Version {
                    subject, version, ..
                } => self.check_version(subject, *version),
                Record::Counters(_) | Record::Config { .. } | Record::Mode { .. } => {}
            }
        }
    }

    /// Checks what these records of the log have touched.
    pub fn check_replayed(&self, records: &[Record]) {
        for record in records {
            match record {
                Record::Schema { id, .. } => self.check_schema_indexes(*id),
                Record::Version {
                    subject, version, ..
                } => self.check_version_index(subject, *version),
                Record::Counters(_) | Record::Config { .. } | Record::Mode { .. } => {}
            }
        }
    }

    /// Checks a record that the registry has decided on, before it is applied.
    pub(super) fn check_change(&self, record: &Record) {
        match record {
            Record::Counters(counters) => {
                assert!(counters.highest_id >= self.counters.highest_id, "ids fall");
                assert!(counters.revision > self.counters.revision, "revisions fall");
            }
            Record::Schema {
                id,
                guid,
                definition,
            } => {
                let stored = self.schemas.get(id);
                let before = stored.map(|stored| &stored.guid).or(self.retired.get(id));
                assert!(
                    before.is_none_or(|before| before == guid),
                    "the id {id} gets a second schema"
                );
                assert!(
                    stored.is_none() || definition.is_none(),
                    "the text of schema {id} is replaced"
                );
            }
            Record::Version {
                subject,
                version,
                value,
            } => match (self.value(subject, *version), value) {
                (Some(before), Some(after)) => assert!(
                    after.id == before.id && after.deleted,
                    "version {version} of {subject} changes from {before:?} to {after:?}"
                ),
                (Some(before), None) => assert!(
                    before.deleted,
                    "version {version} of {subject} goes without a soft deletion"
                ),
                (None, _) => {}
            },
            Record::Config { .. } | Record::Mode { .. } => {}
        }
    }

    fn check_schema_indexes(&self, id: i32) {
        let Some(stored) = self.schemas.get(&id) else {
            return;
        };
        assert!(!self.retired.contains_key(&id), "schema {id} is retired");
        for hash in [stored.guid, stored.definition.guid()] {
            assert!(
                self.by_hash.contains(&(hash, id)),
                "schema {id} has no hash"
            );
        }
        for reference in &stored.definition.references {
            let key = (reference.subject.clone(), reference.version, id);
            assert!(self.referrers.contains(&key), "{key:?} is not indexed");
        }
    }

    fn check_version_index(&self, subject: &str, version: i32) {
        if let Some(value) = self.value(subject, version) {
            let key = (value.id, Arc::from(subject), version);
            assert!(self.uses.contains(&key), "{key:?} is not indexed");
        }
    }

    /// No id is given out twice, a GUID stands for one text, and no version has a retired id.
    fn check_schema(&self, id: i32) {
        let highest = self.counters.highest_id;
        assert!(id <= highest, "the id {id} is above the counter, {highest}");
        let Some(stored) = self.schemas.get(&id) else {
            return assert_eq!(self.uses_of(id).next(), None, "the id {id} is retired");
        };
        for (other_id, other) in self.ids_with(stored.guid) {
            assert!(
                other.guid != stored.guid || other.definition.schema == stored.definition.schema,
                "the schemas {id} and {other_id} have one GUID"
            );
        }
    }

    fn check_version(&self, subject: &str, version: i32) {
        if let Some(value) = self.value(subject, version) {
            assert!(version >= 1, "{subject} has the version {version}");
            assert!(
                self.schemas.contains_key(&value.id),
                "version {version} of {subject} has no schema"
            );
        }
    }
}
