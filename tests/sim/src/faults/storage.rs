//! Faults of what is stored. Each leaves an intact copy of every committed record on some machine.

use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

use ottla_log::SimDisk;
use ottla_log::disk::{Disk, OpenMode};
use ottla_log::dump::{dump_segment, is_segment};

use super::{keep_down, lose_power};
use crate::plan::DATA_DIR;
use crate::run::Run;
use crate::world::dice::{self, pick};
use crate::world::net::Host;
use crate::world::{files, sleep_ms, trace};

pub fn flip_any_bit(run: &Run, host: Host) {
    let mut machine = run.world.machine(host);
    let all = files(&machine.disk, DATA_DIR.as_ref());
    let Some(path) = (!all.is_empty()).then(|| pick(&all)) else {
        return;
    };
    let file = machine.disk.open(&path, OpenMode::Existing);
    let size = file.and_then(|file| file.size());
    let bit = dice::range(0..size.unwrap_or_default().max(1) * 8);
    trace::note(format_args!("bit {bit} of {} flips", path.display()));
    machine.has_corruption |= machine.disk.flip_bit(&path, bit).is_ok();
}

/// Flips a bit in one batch of each broker. A batch's offset decides which broker may lose it.
pub fn corrupt_batches(run: &Run) {
    let brokers = &run.plan.brokers;
    for (rank, host) in brokers.iter().enumerate() {
        let disk = run.world.machine(*host).disk.clone();
        // A fork has none of the disk's faults.
        let (readable, log) = (disk.fork(), Path::new(DATA_DIR).join("broker/log"));
        let mut segments = files(&readable, &log.join("partitions"));
        segments.retain(|path| is_segment(path));
        let mut batches = Vec::new();
        for segment in segments {
            let _ = dump_segment(&readable, &segment, &mut |batch| {
                let offset = batch.header.base_offset.0.unsigned_abs();
                if batch.validity.is_ok() && offset % brokers.len() as u64 == rank as u64 {
                    batches.push((segment.clone(), batch.bytes.to_vec()));
                }
            });
        }
        let Some((segment, batch)) = (!batches.is_empty()).then(|| pick(&batches)) else {
            continue;
        };
        let mut places = [segment]
            .into_iter()
            .chain(files(&readable, &log.join("retained")));
        let found = places.find_map(|path| {
            let content = read(&readable, &path).ok()?;
            let position = content
                .windows(batch.len())
                .position(|bytes| bytes == batch)?;
            Some((path, position))
        });
        let Some((path, position)) = found else {
            continue;
        };
        let bit = 8 * position + dice::range(0..8 * batch.len());
        trace::note(format_args!(
            "bit {bit} of {} flips on node {host}",
            path.display()
        ));
        if disk.flip_bit(&path, bit as u64).is_ok() {
            trace::count("batch corrupted");
        }
    }
}

fn read(disk: &SimDisk, path: &Path) -> io::Result<Vec<u8>> {
    <dyn Disk>::read(disk, path)
}

fn write(disk: &SimDisk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let file = disk.open(path, OpenMode::Create)?;
    file.write_at(&[IoSlice::new(bytes)], 0)?;
    file.set_len(bytes.len() as u64)?;
    file.sync_data()
}

/// The extension of a file, or its name if it has none. Retained journal files are a kind apart.
fn kind_of(path: &Path) -> String {
    let name = path.extension().or(path.file_name()).unwrap_or_default();
    let is_retained = path.parent().is_some_and(|dir| dir.ends_with("retained"));
    format!(
        "{}{}",
        if is_retained { "retained " } else { "" },
        name.display()
    )
}

pub fn lose_file(run: &Run, host: Host) {
    let mut machine = run.world.machine(host);
    let (disk, readable) = (machine.disk.clone(), machine.disk.fork());
    let mut all = files(&readable, DATA_DIR.as_ref());
    let is_in = |path: &Path, dir: &str| path.iter().any(|part| part == dir);
    all.retain(|path| is_in(path, "broker") && !is_in(path, "discarded"));
    let kinds = Vec::from_iter(BTreeSet::from_iter(all.iter().map(|path| kind_of(path))));
    let Some(kind) = (!kinds.is_empty()).then(|| pick(&kinds)) else {
        return;
    };
    all.retain(|path| kind_of(path) == kind);
    let (path, twin) = (pick(&all), pick(&all));
    let own = read(&readable, &path).unwrap_or_default();
    let mut others = run.plan.brokers.iter().filter(|other| **other != host);
    let foreign = others.find_map(|other| read(&run.world.machine(*other).disk.fork(), &path).ok());
    // A file outside the logs would make the node another one.
    let foreign = foreign.filter(|_| is_in(&path, "log"));
    let (how, lost) = match (dice::range(0..4), foreign) {
        (0, Some(bytes)) => ("overwritten", write(&disk, &path, &bytes)),
        (1, _) if twin != path => {
            let bytes = read(&readable, &twin).unwrap_or_default();
            let exchanged = write(&disk, &path, &bytes).and_then(|()| write(&disk, &twin, &own));
            ("exchanged", exchanged)
        }
        (2, _) => {
            let kept = dice::range(0..=own.len() / 2);
            ("truncated", write(&disk, &path, &own[..kept]))
        }
        _ => ("deleted", disk.unlink(&path)),
    };
    // A change may have succeeded without its sync.
    machine.has_corruption = true;
    trace::note(format_args!(
        "{} is {how} ({}): {lost:?}",
        path.display(),
        twin.display()
    ));
    if lost.is_ok() {
        trace::count(&format!("file {how}: {kind}"));
    }
}

/// The batches stay intact in retained files, which are their last copy.
pub fn lose_extent_lists(run: &Run, down_ms: u64) {
    let lists_on = |host: Host| {
        let partitions = Path::new(DATA_DIR).join("broker/log/partitions");
        let mut lists = files(&run.world.machine(host).disk.fork(), &partitions);
        lists.retain(|path| kind_of(path) == "extents");
        lists
    };
    let all = Vec::from_iter(run.plan.brokers.iter().flat_map(|host| lists_on(*host)));
    let Some(chosen) = (!all.is_empty()).then(|| pick(&all)) else {
        return;
    };
    let dir = chosen.parent().expect("the directory of a partition");
    trace::note(format_args!(
        "the lists of extents in {} are lost",
        dir.display()
    ));
    for &host in &run.plan.brokers {
        keep_down(run, host, dice::range(0..=down_ms));
        run.world.machine(host).cut_power();
        for list in lists_on(host).iter().filter(|list| list.starts_with(dir)) {
            let disk = &run.world.machine(host).disk;
            (disk.unlink(list).and_then(|()| disk.sync_dir(dir))).expect("a disk without faults");
            trace::count("list of extents lost");
        }
    }
}

/// A controller keeps its directory: Raft has no defence against a voter that forgets.
pub async fn roll_back(run: &Run, host: Host, lasts: u64) {
    let (snapshot, had_corruption) = {
        let machine = run.world.machine(host);
        (machine.disk.fork(), machine.has_corruption)
    };
    snapshot.crash();
    snapshot.set_free_space(None);
    sleep_ms(lasts).await;
    if dice::percent(70) {
        lose_power(run, &run.plan.machines(), pick(&[0, 3_000])).await;
    }
    keep_down(run, host, 0);
    let mut machine = run.world.machine(host);
    machine.cut_power();
    let controller = Path::new(DATA_DIR).join("controller");
    copy_dir(&machine.disk, &snapshot, &controller).expect("a disk without faults");
    machine.disk = snapshot;
    machine.has_corruption |= had_corruption;
    trace::note(format_args!("the disk of node {host} is rolled back"));
}

fn copy_dir(from: &SimDisk, to: &SimDisk, dir: &Path) -> io::Result<()> {
    if to.exists(dir)? {
        to.remove_dir_all(dir)?;
    }
    let mut pending: Vec<PathBuf> = Vec::from_iter(from.exists(dir)?.then(|| dir.to_owned()));
    while let Some(dir) = pending.pop() {
        to.create_dir_all(&dir)?;
        for entry in from.list(&dir)? {
            let path = dir.join(entry.name);
            if entry.is_dir {
                pending.push(path);
            } else {
                write(to, &path, &read(from, &path)?)?;
            }
        }
        dir.ancestors().try_for_each(|dir| to.sync_dir(dir))?;
    }
    Ok(())
}

/// Another program takes all free space, or nearly all, for a while.
pub async fn fill(run: &Run, host: Host, lasts: u64) {
    let free_bytes = pick(&[0, 0, 100, 20_000]);
    run.world
        .machine(host)
        .disk
        .set_free_space(Some(free_bytes));
    run.world.machine(host).has_been_full = true;
    sleep_ms(lasts).await;
    run.world.machine(host).disk.set_free_space(None);
}
