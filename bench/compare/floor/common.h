// What the floor needs: errors, time, files without holes, and the least of io_uring.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/io_uring.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { KIB = 1024, MIB = 1024 * 1024, BLOCK = 4096 };

#define MUST(condition) ((condition) ? (void)0 : fail(#condition, __LINE__))

static void fail(const char *what, int line) {
    fprintf(stderr, "line %d: not %s (%s)\n", line, what, strerror(errno));
    exit(1);
}

static double seconds_of(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now);
    return now.tv_sec + now.tv_nsec / 1e9;
}

static double now(void) { return seconds_of(CLOCK_MONOTONIC); }

static char *random_blocks(size_t bytes) {
    char *blocks = aligned_alloc(BLOCK, bytes);
    MUST(blocks);
    for (size_t at = 0; at < bytes; at++) blocks[at] = random();
    return blocks;
}

// Gives a file this many written bytes, so that later writes change no metadata. A recycled file is like that.
static void prewrite(const char *path, off_t bytes) {
    struct stat known;
    if (stat(path, &known) == 0 && known.st_size == bytes) return;
    int file = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_DIRECT, 0644);
    MUST(file >= 0);
    char *blocks = random_blocks(MIB);
    for (off_t at = 0; at < bytes; at += MIB) MUST(pwrite(file, blocks, MIB, at) == MIB);
    MUST(fsync(file) == 0);
    close(file);
    free(blocks);
}

struct uring {
    int fd;
    unsigned *submit_tail, *submit_array, submit_mask, *done_head, *done_tail, done_mask, unsubmitted;
    struct io_uring_sqe *requests;
    struct io_uring_cqe *results;
};

static void uring_open(struct uring *ring, unsigned entries) {
    struct io_uring_params it = {0};
    int fd = syscall(SYS_io_uring_setup, entries, &it);
    MUST(fd >= 0);
    int both = PROT_READ | PROT_WRITE;
    char *submit = mmap(0, it.sq_off.array + it.sq_entries * sizeof(unsigned), both, MAP_SHARED, fd, IORING_OFF_SQ_RING);
    char *done = mmap(0, it.cq_off.cqes + it.cq_entries * sizeof(struct io_uring_cqe), both, MAP_SHARED, fd, IORING_OFF_CQ_RING);
    void *requests = mmap(0, it.sq_entries * sizeof(struct io_uring_sqe), both, MAP_SHARED, fd, IORING_OFF_SQES);
    MUST(submit != MAP_FAILED && done != MAP_FAILED && requests != MAP_FAILED);
    *ring = (struct uring){
        .fd = fd,
        .submit_tail = (unsigned *)(submit + it.sq_off.tail),
        .submit_array = (unsigned *)(submit + it.sq_off.array),
        .submit_mask = it.sq_entries - 1,
        .done_head = (unsigned *)(done + it.cq_off.head),
        .done_tail = (unsigned *)(done + it.cq_off.tail),
        .done_mask = it.cq_entries - 1,
        .requests = requests,
        .results = (struct io_uring_cqe *)(done + it.cq_off.cqes),
    };
}

static void uring_write(struct uring *ring, int file, const char *from, size_t bytes, off_t at, uint64_t tag) {
    unsigned tail = *ring->submit_tail, slot = tail & ring->submit_mask;
    ring->requests[slot] = (struct io_uring_sqe){
        .opcode = IORING_OP_WRITE, .fd = file, .addr = (uintptr_t)from, .len = bytes, .off = at, .user_data = tag};
    ring->submit_array[slot] = slot;
    __atomic_store_n(ring->submit_tail, tail + 1, __ATOMIC_RELEASE);
    ring->unsubmitted++;
}

// Submits what was added, and waits for so many results.
static void uring_enter(struct uring *ring, unsigned results) {
    long taken = syscall(SYS_io_uring_enter, ring->fd, ring->unsubmitted, results, results ? IORING_ENTER_GETEVENTS : 0, 0, 0);
    MUST(taken >= 0 || errno == EINTR);
    if (taken > 0) ring->unsubmitted -= taken;
}

static bool uring_result(struct uring *ring, struct io_uring_cqe *result) {
    unsigned head = *ring->done_head;
    if (head == __atomic_load_n(ring->done_tail, __ATOMIC_ACQUIRE)) return false;
    *result = ring->results[head & ring->done_mask];
    __atomic_store_n(ring->done_head, head + 1, __ATOMIC_RELEASE);
    return true;
}
