use super::fixture::{Log, activated, deleted, leads, topic};
use super::*;

fn all() -> Question {
    Question {
        object: None,
        from: None,
        to: None,
        newest_first: false,
        limit: 100,
        after: None,
    }
}

fn add(history: &History, log: &mut Log, at: i64, records: Vec<ottla_metadata::MetadataRecord>) {
    let (batch, base) = log.append(at, records);
    history.add(&batch, &base);
}

#[test]
fn a_directory_that_cannot_be_read_is_set_aside() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history");
    std::fs::create_dir_all(&path).unwrap();
    std::fs::write(path.join("conf"), b"not sled's").unwrap();
    std::fs::write(path.join("db"), b"not sled's either").unwrap();
    let history = History::open(&path, i64::MAX, None);
    let mut log = Log::default();
    add(&history, &mut log, 1_000, topic(1, "t", 1));
    history.flush();
    assert_eq!(history.written(), log.end());
    assert!(dir.path().join("history.damaged").exists());
}

#[test]
fn an_idle_history_reaches_its_file_without_the_flusher_thread_of_sled() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history");
    let history = History::open(&path, i64::MAX, None);
    let mut log = Log::default();
    add(&history, &mut log, 1_000, topic(1, "t", 1));
    history.flush();
    let applied_after_a_kill = || {
        let copy = tempfile::tempdir().unwrap();
        for name in ["conf", "db"] {
            std::fs::copy(path.join(name), copy.path().join(name)).unwrap();
        }
        Store::open(copy.path()).and_then(|it| it.applied()).ok()
    };
    let deadline = Instant::now() + Duration::from_secs(60);
    while applied_after_a_kill() != Some(log.end()) {
        assert!(Instant::now() < deadline, "the last batch stays in memory");
        thread::sleep(Duration::from_millis(50));
    }
    #[cfg(target_os = "linux")]
    for task in std::fs::read_dir("/proc/self/task").unwrap() {
        let name = std::fs::read_to_string(task.unwrap().path().join("comm"));
        assert_ne!(name.unwrap_or_default(), "log flusher\n");
    }
}

#[test]
fn the_metadata_of_each_time_is_as_it_was_then() {
    let dir = tempfile::tempdir().unwrap();
    let history = History::open(&dir.path().join("history"), i64::MAX, None);
    let mut log = Log::default();
    let mut then = Vec::new();
    let day = 24 * 3_600 * 1_000;
    for (at, records) in [
        (day, vec![activated(3)]),
        (day + 1_000, topic(1, "t", 2)),
        (day + 2_000, vec![leads(1, 0, 2)]),
        // An image is saved here.
        (3 * day, vec![leads(1, 1, 3)]),
        (3 * day + 1_000, vec![deleted(1)]),
    ] {
        add(&history, &mut log, at, records);
        then.push((at, Arc::clone(&log.image)));
    }
    history.flush();
    let at = |time: i64| history.metadata_at(TimestampMs(time)).unwrap();
    for (time, image) in &then {
        for later in [0, 999] {
            let past = at(time + later).unwrap();
            assert_eq!(past.image, **image, "{time}");
            assert_eq!(past.changed, TimestampMs(*time));
            assert_eq!(past.active_controller, Some(3));
        }
    }
    assert!(matches!(at(day - 1), Err(Unknown::Earlier)));
    let saved = std::fs::read_dir(dir.path().join("history/images")).unwrap();
    assert_eq!(saved.count(), 2);
}

#[test]
fn a_gap_is_not_bridged_and_the_time_after_it_is_known_again() {
    let dir = tempfile::tempdir().unwrap();
    let history = History::open(&dir.path().join("history"), i64::MAX, None);
    let mut log = Log::default();
    add(&history, &mut log, 1_000, topic(1, "a", 1));
    log.append(2_000, topic(2, "b", 1));
    history.skip_to(log.end());
    add(&history, &mut log, 3_000, topic(3, "c", 1));
    history.flush();
    let at = |time: i64| history.metadata_at(TimestampMs(time)).unwrap().unwrap();
    assert_eq!(at(3_000).image, *log.image);
    assert_eq!(at(1_500).image.topics.iter().count(), 1);
    let page = history.page(&all(), log.end()).unwrap();
    assert_eq!(page.gaps.len(), 1);
}

#[test]
fn old_images_go_but_the_one_that_the_oldest_events_need() {
    let dir = tempfile::tempdir().unwrap();
    let day = 24 * 3_600 * 1_000;
    let history = History::open(&dir.path().join("history"), 3 * day, None);
    let mut log = Log::default();
    for number in 0..10_u128 {
        let at = 2 * day * (1 + number as i64);
        add(
            &history,
            &mut log,
            at,
            topic(number, &format!("t{number}"), 0),
        );
    }
    history.flush();
    let page = history.page(&all(), log.end()).unwrap();
    let oldest = page.begins.unwrap();
    let past = history.metadata_at(oldest).unwrap().unwrap();
    assert_eq!(past.changed, oldest);
    let saved = std::fs::read_dir(dir.path().join("history/images")).unwrap();
    assert!(saved.count() <= 4);
}

#[tokio::test]
#[expect(clippy::await_holding_lock, reason = "the lock stalls the writer")]
async fn a_reader_learns_whether_the_history_has_caught_up() {
    let dir = tempfile::tempdir().unwrap();
    let history = History::open(&dir.path().join("history"), i64::MAX, None);
    let mut log = Log::default();
    let stalled = history.store.lock();
    add(&history, &mut log, 1_000, topic(1, "t", 1));
    assert!(!history.reach(log.end(), Duration::ZERO).await);
    drop(stalled);
    // This batch is left out, as with a full queue.
    log.append(2_000, vec![deleted(1)]);
    assert!(history.reach(log.end(), Duration::from_secs(60)).await);
    assert_eq!(history.page(&all(), log.end()).unwrap().gaps.len(), 1);
}
