use std::collections::BTreeMap;
use std::pin::{Pin, pin};
use std::task::{self, Poll, Waker};

use ottla_access::Operation;
use ottla_schema::registry::*;
use ottla_schema::wire::SchemaId;
use ottla_schema::worker::{self, Job, JobRecords, Output, Worker, Workers};
use ottla_schema::{Code, Reference};
use serde_json::json;

use super::*;

const CONTEXT: Context = Context {
    timestamp_ms: 5,
    bytes_max: 64 << 20,
};
const NEW: Intent = Intent::Register {
    id: None,
    version: None,
    guid: None,
};

struct InProcess;

impl Workers for InProcess {
    fn run(&self, job: Job, _: JobRecords) -> Pin<Box<dyn Future<Output = Result<Output>> + Send>> {
        Box::pin(
            async move { worker::decode(&Worker::default().answer(&worker::encode(&job), &[]))? },
        )
    }
}

fn finished<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut task::Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => panic!("nothing waits"),
    }
}

#[derive(Default)]
struct Logged {
    registry: Registry,
    log: Vec<Record>,
}

/// Schemas of all numbers are compatible.
fn avro(number: usize) -> Definition {
    Definition::new(
        Format::Avro,
        json!({"type": "record", "name": "R", "doc": number.to_string(), "fields": []}).to_string(),
    )
}

fn submit(subject: &str, intent: Intent, definition: Definition) -> Arc<Submit> {
    Arc::new(Submit {
        subject: subject.to_owned(),
        intent,
        definition,
        normalize: false,
    })
}

impl Logged {
    fn ask(&mut self, request: &Request) -> Result<Reply, Code> {
        let before = self.log.len();
        let reply = self
            .registry
            .serve(request, &|_, _| true, CONTEXT, &mut self.log);
        self.registry.check_step(&self.log[before..]);
        reply.map_err(|it| it.error_code)
    }

    /// The version and the id.
    fn submit(
        &mut self,
        subject: &str,
        intent: Intent,
        definition: Definition,
    ) -> Result<(i32, i32), Code> {
        let evaluated = self
            .registry
            .prepare(&submit(subject, intent, definition))
            .map_err(|it| it.error_code)?
            .evaluate(&InProcess);
        let evaluated = finished(evaluated);
        let before = self.log.len();
        let reply = self.registry.commit(evaluated, CONTEXT, &mut self.log);
        self.registry.check_step(&self.log[before..]);
        match reply.expect("nothing has changed") {
            Ok(Reply::Version(it)) => Ok((it.version, it.id)),
            other => Err(other.expect_err("a version").error_code),
        }
    }

    fn delete(
        &mut self,
        subject: &str,
        version: Option<i32>,
        is_permanent: bool,
    ) -> Result<(), Code> {
        let (subject, selector) = (subject.to_owned(), version.map(Selector::Number));
        self.ask(&Request::Delete {
            subject,
            selector,
            is_permanent,
        })
        .map(drop)
    }

    fn set_level(&mut self, subject: &str, level: Level) {
        let config = Some(Config {
            compatibility_level: Some(level),
            ..Config::default()
        });
        self.ask(&Request::SetConfig {
            subject: subject.to_owned(),
            config,
        })
        .expect("a valid level");
    }

    fn export(&mut self) -> Vec<Dump> {
        let (mut all, mut after) = (Vec::new(), None);
        while let Ok(Reply::Dump { dump, next, .. }) = self.ask(&Request::Export { after }) {
            all.push(dump);
            after = match next {
                None => break,
                next => next,
            };
        }
        all
    }

    fn import(&mut self, dump: Dump) -> Imported {
        match self.ask(&Request::Import {
            dump,
            dry_run: false,
            keep_configs: false,
        }) {
            Ok(Reply::Imported(imported)) => imported,
            other => panic!("{other:?}"),
        }
    }

    /// What a replica has after compaction, through the bytes of the first records.
    fn compacted(&self, records: usize) -> Logged {
        let encoded = Vec::from_iter(self.log[..records].iter().map(Record::encode));
        let last = BTreeMap::from_iter(encoded.iter().enumerate().map(|(at, it)| (&it.0, at)));
        let mut replica = Logged::default();
        for (_, (key, value)) in encoded
            .iter()
            .enumerate()
            .filter(|(at, it)| last[&it.0] == *at)
        {
            let record = Record::decode(key.as_bytes(), value).expect("valid");
            let record = record.expect("known");
            replica.registry.replay(&record);
            replica.registry.check_replayed(&[record]);
        }
        replica.registry.check_invariants();
        replica
    }
}

fn version(subject: &str, number: i32, id: i32, definition: Definition) -> Dump {
    let version = Version {
        subject: subject.to_owned(),
        version: number,
        id,
        guid: None,
        ts: None,
        deleted: false,
        definition: Arc::new(definition),
    };
    Dump {
        versions: vec![version],
        ..Dump::default()
    }
}

#[test]
fn equal_schemas_share_an_id_and_add_no_version() {
    let mut it = Logged::default();
    let registered = [("a", 1), ("a", 2), ("b", 2), ("a", 1)]
        .map(|(subject, number)| it.submit(subject, NEW, avro(number)).unwrap());
    assert_eq!(registered, [(1, 1), (2, 2), (1, 2), (1, 1)]);
    assert_eq!(
        it.submit("b", Intent::Lookup(Deleted::No), avro(1)),
        Err(Code::NO_SCHEMA)
    );
    assert_eq!(
        it.submit("c", Intent::Lookup(Deleted::No), avro(1)),
        Err(Code::NO_SUBJECT)
    );
    assert_eq!(
        it.submit(":.context:a", NEW, avro(1)),
        Err(Code::INVALID_SUBJECT)
    );
}

#[test]
fn levels_choose_the_versions_and_the_direction() {
    let with = |fields: &[(&str, bool)]| {
        let field = |(name, has_default): &(&str, bool)| match has_default {
            true => json!({"name": name, "type": "int", "default": 0}),
            false => json!({"name": name, "type": "int"}),
        };
        Definition::new(Format::Avro, json!({"type": "record", "name": "R", "fields": Vec::from_iter(fields.iter().map(field))}).to_string())
    };
    use Level::*;
    let levels = [
        None,
        Backward,
        BackwardTransitive,
        Forward,
        ForwardTransitive,
        Full,
        FullTransitive,
    ];
    for (third, accepted) in [
        (
            with(&[("a", true), ("b", false)]),
            vec![None, Backward, Forward, ForwardTransitive, Full],
        ),
        (
            with(&[("b", true)]),
            vec![None, Backward, BackwardTransitive, Forward, Full],
        ),
        (
            with(&[("a", true), ("c", false)]),
            vec![None, Forward, ForwardTransitive],
        ),
    ] {
        let accepts = |level: &Level| {
            let mut it = Logged::default();
            it.submit("s", NEW, with(&[("a", false)])).unwrap();
            it.submit("s", NEW, with(&[("a", true), ("b", true)]))
                .unwrap();
            it.set_level("s", *level);
            it.submit("s", NEW, third.clone()).is_ok()
        };
        assert_eq!(Vec::from_iter(levels.into_iter().filter(accepts)), accepted);
    }
}

#[test]
fn a_verdict_counts_only_if_its_subject_has_not_changed() {
    let mut it = Logged::default();
    let evaluated = it
        .registry
        .prepare(&submit("s", NEW, Definition::new(Format::Avro, "\"int\"")))
        .unwrap()
        .evaluate(&InProcess);
    let evaluated = finished(evaluated);
    it.submit("s", NEW, avro(1)).unwrap();
    assert!(
        it.registry
            .commit(evaluated, CONTEXT, &mut it.log)
            .is_none()
    );
}

#[test]
fn deletion_has_two_steps_and_spares_what_is_referenced() {
    let mut it = Logged::default();
    it.submit("a", NEW, avro(1)).unwrap();
    let references = vec![Reference {
        name: "R".into(),
        subject: "a".into(),
        version: -1,
    }];
    it.submit(
        "b",
        NEW,
        Definition {
            references,
            ..Definition::new(Format::Avro, r#"["null","R"]"#)
        },
    )
    .unwrap();
    assert_eq!(it.delete("a", Some(1), false), Err(Code::REFERENCED));
    assert_eq!(
        it.delete("b", None, true),
        Err(Code::SUBJECT_NOT_SOFT_DELETED)
    );
    assert_eq!(
        it.delete("b", Some(1), true),
        Err(Code::VERSION_NOT_SOFT_DELETED)
    );
    it.delete("b", None, false).unwrap();
    assert_eq!(it.delete("b", None, false), Err(Code::SUBJECT_SOFT_DELETED));
    it.delete("a", None, false).unwrap();
    assert!(
        it.ask(&Request::Resolve {
            id: SchemaId::Number(2),
            subject: Some("b".into())
        })
        .is_ok()
    );
    assert_eq!(it.delete("a", None, true), Err(Code::REFERENCED));
    ["b", "a"]
        .into_iter()
        .for_each(|subject| it.delete(subject, None, true).unwrap());
    assert_eq!(
        it.ask(&Request::Schema(SchemaId::Number(2))),
        Err(Code::NO_SCHEMA)
    );
    assert_eq!(it.registry.bytes(), 0);
}

#[test]
fn no_id_is_given_twice_whatever_part_of_the_log_survives_compaction() {
    let mut it = Logged::default();
    for (subject, number) in [("a/b", 1), ("a/b", 2), ("c", 3)] {
        it.submit(subject, NEW, avro(number)).unwrap();
    }
    it.set_level("c", Level::None);
    [false, true]
        .into_iter()
        .for_each(|is_permanent| it.delete("c", None, is_permanent).unwrap());
    it.delete("a/b", Some(1), false).unwrap();
    for length in 0..=it.log.len() {
        let ids = it.log[..length].iter().filter_map(|it| {
            if let Record::Schema { id, .. } = it {
                Some(*id)
            } else {
                None
            }
        });
        assert!(Some(it.compacted(length).submit("d", NEW, avro(4)).unwrap().1) > ids.max());
    }
    let mut replica = it.compacted(it.log.len());
    assert_eq!(replica.export(), it.export());
    assert!(replica.import(version("x", 1, 3, avro(9))).conflicts[0].contains("was deleted"));
}

#[test]
fn the_bytes_of_records_stay_the_same() {
    let mut it = Logged::default();
    it.submit("a/b", NEW, Definition::new(Format::Avro, "\"int\""))
        .unwrap();
    it.set_level("a/b", Level::Full);
    it.log.push(Registry::no_op());
    let shown = it
        .log
        .iter()
        .map(Record::encode)
        .map(|(key, value)| format!("{key} {}\n", String::from_utf8_lossy(&value)));
    let expected = r#"counters/ {"highest_id":1,"revision":1}
schema/1 {"guid":"ef524ea1-b91e-7317-3d93-8ade36c1db32","definition":{"schemaType":"AVRO","schema":"\"int\""}}
version/1/a/b {"id":1,"timestamp_ms":5,"deleted":false}
counters/ {"highest_id":1,"revision":2}
config/a/b {"compatibilityLevel":"FULL"}
mode/* null
"#;
    assert_eq!(String::from_iter(shown), expected);
    assert_eq!(Record::decode(b"later/1", b"?").unwrap(), None);
}

#[test]
fn imported_schemas_keep_text_and_guid_and_are_found_in_any_spelling() {
    let mut it = Logged::default();
    let foreign = Definition::new(Format::Avro, "{ \"type\": \"string\" }");
    let mut dump = version("s", 7, 50, foreign.clone());
    dump.versions[0].guid = Some(ottla_schema::Guid([1; 16]));
    assert_eq!(
        (it.import(dump.clone()).added, it.import(dump).present),
        (1, 1)
    );
    let Ok(Reply::Schema(found)) = it.ask(&Request::Schema(SchemaId::Guid(ottla_schema::Guid(
        [1; 16],
    )))) else {
        panic!()
    };
    assert_eq!((found.id, &*found.definition), (50, &foreign));
    assert_eq!(
        it.submit("s", NEW, Definition::new(Format::Avro, "\"string\"")),
        Ok((7, 50))
    );
    assert_eq!(it.submit("other", NEW, foreign), Ok((1, 50)));
    assert_eq!(it.import(version("t", 1, 50, avro(1))).refused, 1);
    assert_eq!(it.import(version("s", 7, 51, avro(1))).refused, 1);
    assert_eq!(it.submit("t", NEW, avro(1)), Ok((1, 51)));
}

#[test]
fn a_copy_is_whole_and_leaves_the_source_room_for_its_ids() {
    let (mut source, mut copy) = (Logged::default(), Logged::default());
    for number in 1..6_000 {
        source.import(version(
            &format!("s{}", number / 7),
            number,
            number,
            avro(number as usize),
        ));
        source.set_level(&format!("s{number}"), Level::Full);
    }
    source.set_level(GLOBAL, Level::None);
    let pages = source.export();
    assert!(pages.len() > 2);
    pages
        .iter()
        .for_each(|it| assert_eq!(copy.import(it.clone()).refused, 0));
    assert_eq!(
        (copy.registry.bytes(), copy.registry.schema_count()),
        (source.registry.bytes(), 5_999)
    );
    assert_eq!(copy.submit("new", NEW, avro(0)), Ok((1, 106_000)));
}

#[test]
fn an_import_keeps_the_levels_that_are_set_here_if_told_so() {
    let mut source = Logged::default();
    source.set_level("both", Level::Full);
    source.set_level("theirs", Level::Full);
    for (keep_configs, level, kept) in [
        (true, Level::None, vec!["both"]),
        (false, Level::Full, vec![]),
    ] {
        let mut copy = Logged::default();
        copy.set_level("both", Level::None);
        let request = Request::Import {
            dump: source.export().remove(0),
            dry_run: false,
            keep_configs,
        };
        let Ok(Reply::Imported(imported)) = copy.ask(&request) else {
            panic!()
        };
        assert_eq!(imported.kept_configs, kept);
        let settings = copy.export().remove(0).settings.into_iter();
        let levels = settings.filter_map(|it| it.config?.compatibility_level);
        assert_eq!(Vec::from_iter(levels), [level, Level::Full]);
    }
}

#[test]
fn modes_refuse_changes_or_take_ids() {
    let mut it = Logged::default();
    let set = |it: &mut Logged, mode, force| {
        it.ask(&Request::SetMode {
            subject: GLOBAL.into(),
            mode: Some(mode),
            force,
        })
        .map(drop)
    };
    let given = Intent::Register {
        id: Some(9),
        version: Some(4),
        guid: None,
    };
    it.submit("s", NEW, avro(1)).unwrap();
    assert_eq!(it.submit("s", given, avro(2)), Err(Code::NOT_PERMITTED));
    set(&mut it, Mode::Readonly, false).unwrap();
    assert_eq!(
        [it.submit("s", NEW, avro(1)), it.submit("s", NEW, avro(2))],
        [Ok((1, 1)), Err(Code::NOT_PERMITTED)]
    );
    assert_eq!(
        [
            it.delete("s", None, false),
            set(&mut it, Mode::Import, false)
        ],
        [Err(Code::NOT_PERMITTED); 2]
    );
    set(&mut it, Mode::Import, true).unwrap();
    assert_eq!(
        it.submit("s", given, Definition::new(Format::Avro, "\"int\"")),
        Ok((4, 9))
    );
    assert_eq!(it.submit("t", given, avro(2)), Err(Code::ID_DIFFERS));
}

#[test]
fn rules_carry_over_to_a_version_that_names_none() {
    let mut it = Logged::default();
    let rule_set = Some(json!({"domainRules": [{"name": "encrypt"}]}));
    it.submit(
        "s",
        NEW,
        Definition {
            rule_set: rule_set.clone(),
            ..avro(1)
        },
    )
    .unwrap();
    assert_eq!(
        [1, 2].map(|number| it.submit("s", NEW, avro(number))),
        [Ok((1, 1)), Ok((2, 2))]
    );
    assert_eq!(it.export()[0].versions[1].definition.rule_set, rule_set);
}

#[test]
fn a_full_registry_refuses_more_and_a_schema_needs_read_on_one_of_its_subjects() {
    let mut it = Logged::default();
    ["a", "b"]
        .into_iter()
        .for_each(|subject| _ = it.submit(subject, NEW, avro(1)).unwrap());
    let evaluated = it
        .registry
        .prepare(&submit("a", NEW, avro(2)))
        .unwrap()
        .evaluate(&InProcess);
    let evaluated = finished(evaluated);
    let full = it.registry.commit(
        evaluated,
        Context {
            bytes_max: 1_000,
            ..CONTEXT
        },
        &mut it.log,
    );
    assert!(
        full.unwrap()
            .unwrap_err()
            .message
            .contains("schema.registry.max.bytes")
    );
    let uses = Request::Uses {
        id: SchemaId::Number(1),
        deleted: Deleted::No,
    };
    let read = |acl: Acl<'_>| {
        it.registry
            .read(&uses, acl)
            .unwrap()
            .map_err(|it| it.error_code)
    };
    assert_eq!(
        read(&|_, subject| subject == "b"),
        Ok(Reply::Uses(vec![("b".into(), 1)]))
    );
    assert_eq!(
        read(&|operation, _| operation == Operation::Describe),
        Err(Code::FORBIDDEN)
    );
}
