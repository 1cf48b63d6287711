//! How many threads and how much cache a broker takes on a machine. Pure.

const MIB: u64 = 1 << 20;

/// What a node may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Machine {
    pub cores: usize,
    pub memory_bytes: u64,
}

impl Machine {
    /// At least two, so that one slow request does not hold up all clients.
    pub fn client_threads(self) -> usize {
        (self.cores / 2).clamp(2, 256)
    }

    pub fn shards(self) -> usize {
        (self.cores / 2).clamp(1, 32)
    }

    /// The streams to each leader. Fewer streams have larger messages, which cost less.
    pub fn replication_streams(self) -> usize {
        (self.cores / 4).clamp(1, 8)
    }

    /// For each log directory. They also wait for the disk, so even one core has several.
    pub fn segment_writers(self) -> usize {
        (self.cores / 2).clamp(4, 16)
    }

    /// The most reads from the disk at once.
    pub fn disk_reads(self) -> usize {
        self.cores.clamp(4, 64)
    }

    pub fn compaction_threads(self) -> usize {
        (self.cores / 8).clamp(1, 8)
    }

    /// The schema workers for produced batches. One topic or user gets all but one.
    pub fn record_workers(self) -> usize {
        self.cores.clamp(1, 8) + 1
    }

    /// The schema workers for the registry and the console. One user gets all but one.
    pub fn registry_workers(self) -> usize {
        (self.cores / 2).clamp(2, 4)
    }

    /// The limit of each schema worker. One further worker serves costly producers.
    pub fn schema_worker_bytes(self) -> u64 {
        let workers = self.record_workers() + self.registry_workers() + 1;
        (self.memory_bytes / 2 / workers as u64).clamp(48 * MIB, 1024 * MIB)
    }

    pub fn recovery_threads(self) -> usize {
        self.cores.clamp(4, 32)
    }

    /// Throughput grows with the cores, and the cache should last equally long.
    pub fn tail_cache_bytes(self) -> u64 {
        let wanted = 16 * MIB * self.cores as u64;
        wanted.min(self.memory_bytes / 16).max(32 * MIB)
    }

    /// Taken only as far as old segments are read.
    pub fn index_cache_bytes(self) -> u64 {
        (self.memory_bytes / 128).clamp(16 * MIB, 1024 * MIB)
    }

    pub fn compaction_bytes_per_second(self) -> u64 {
        8 * MIB * self.cores.max(2) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(cores: usize, mebibytes: u64) -> Machine {
        let memory_bytes = mebibytes * MIB;
        Machine {
            cores,
            memory_bytes,
        }
    }

    #[test]
    fn a_small_container_on_a_large_machine_keeps_its_caches_small() {
        let caches = |it: Machine| (it.tail_cache_bytes() / MIB, it.index_cache_bytes() / MIB);
        assert_eq!(caches(machine(64, 256)), (32, 16));
        assert_eq!(caches(machine(64, 2048)), (128, 16));
        assert_eq!(caches(machine(16, 65_536)), (256, 512));
    }

    #[test]
    fn the_streams_of_three_brokers_reach_every_replication_thread() {
        for cores in 1..=256 {
            let it = machine(cores, 1024);
            assert!(4 * it.replication_streams() >= it.shards());
        }
    }
}
