// Layouts that write each batch once, for bench/layouts. broker.c includes this file after its partitions.
//
//     layout=store        all partitions share one file
//     layout=topics       the partitions of a topic share a file
//     layout=partitions   each partition has a file
//     recycled            the files were written before, and wrap around; without it, they grow into reserved space
//     cached              write through the page cache, where consumers then find the batches
//     syncfs              one sync of the file system in place of a sync of each file
//     sync_us=N           each commit takes N microseconds longer
//     ahead=N             a read prefetches the N KiB behind it
//
// A commit sorts its batches by partition, writes all files at once, and syncs them. The next commit
// collects meanwhile. `layout=store recycled files` is a journal with segments. SIGTERM lists where each batch is.
#include <pthread.h>
#include <sys/eventfd.h>

enum { SHARED_RESERVE = 64 * MIB, OWN_RESERVE = 4 * MIB, WRITES_MAX = 4096 };

// `tail` has the bytes of the last block, which the next commit writes again.
struct stream { char *path; int writer, reader; off_t size, reserved; char tail[BLOCK]; };
struct unwritten { struct partition *partition; size_t batch; };
struct copy { struct stream *to; off_t at; const char *from; int bytes; };

static QUEUE(struct unwritten) unwritten;
static QUEUE(struct copy) copies;
static int begin_commit;
static bool is_committing;

static struct stream *open_stream(const char *name, int index, int siblings) {
    struct stream *it = calloc(1, sizeof *it);
    MUST(asprintf(&it->path, "%s/%s-%d-%s-%d", directory, option.recycled ? "recycled" : "stream", node, name, index) > 0);
    if (option.recycled) {
        it->reserved = LOG_BYTES / siblings / MIB * MIB;
        prewrite(it->path, it->reserved = it->reserved ? it->reserved : MIB);
    }
    MUST((it->writer = open(it->path, O_WRONLY | O_CREAT | (option.cached ? 0 : O_DIRECT), 0644)) >= 0 && (it->reader = open(it->path, O_RDONLY)) >= 0);
    posix_fadvise(it->reader, 0, 0, POSIX_FADV_RANDOM);
    return it;
}

static void open_streams(struct topic *topic) {
    static struct stream *store;
    struct stream *shared = 0;
    if (option.layout == STORE) shared = store ? store : (store = open_stream("store", 0, 1));
    if (option.layout == TOPICS) shared = open_stream(topic->name, 0, 1);
    for (int index = 0; index < topic->count; index++)
        topic->partitions[index].stream = shared ? shared : open_stream(topic->name, index, LOG_BYTES / MIB);
}

static int by_place(const void *one, const void *other) {
    const struct unwritten *a = one, *b = other;
    if (a->partition->stream != b->partition->stream) return a->partition->stream < b->partition->stream ? -1 : 1;
    if (a->partition != b->partition) return a->partition < b->partition ? -1 : 1;
    return a->batch < b->batch ? -1 : 1;
}

// Starts the write of the copies that go to one file. Returns the room that they took at `staging`.
static size_t write_run(struct copy *first, struct copy *end, char *staging) {
    struct stream *to = first->to;
    size_t kept = first->at % BLOCK, filled = kept;
    memcpy(staging, to->tail, kept);
    for (struct copy *it = first; it < end; filled += it++->bytes) memcpy(staging + filled, it->from, it->bytes);
    memcpy(to->tail, staging + filled - filled % BLOCK, filled % BLOCK);
    size_t whole = filled + -filled % BLOCK;
    off_t at = first->at - kept, step = option.layout == PARTITIONS ? OWN_RESERVE : SHARED_RESERVE;
    for (; !option.recycled && to->reserved < at + (off_t)whole; to->reserved += step) MUST(fallocate(to->writer, 0, to->reserved, step) == 0);
    if (option.recycled && (at %= to->reserved) + (off_t)whole > to->reserved) at = 0;
    if (option.cached) MUST(pwrite(to->writer, staging, whole, at) == (ssize_t)whole);
    else uring_write(&uring, to->writer, staging, whole, at, whole);
    return whole;
}

static void await_results(unsigned count) {
    struct io_uring_cqe result;
    for (uring_enter(&uring, count); count > 0; count--) {
        while (!uring_result(&uring, &result)) uring_enter(&uring, 1);
        MUST(result.res == (int)result.user_data);
    }
}

static void *committer(void *unused) {
    char *staging = aligned_alloc(BLOCK, 2 * LOG_BYTES);
    for (eventfd_t count; eventfd_read(begin_commit, &count) == 0; eventfd_write(commits.fd, 1)) {
        int files[WRITES_MAX], written = 0;
        char *free_from = staging;
        for (struct copy *first = copies.at, *end = first; first < copies.at + copies.end; first = end) {
            while (end < copies.at + copies.end && end->to == first->to) end++;
            MUST(written < WRITES_MAX);
            files[written++] = first->to->writer;
            free_from += write_run(first, end, free_from);
        }
        if (!option.cached) await_results(written);
        // A recycled file changes no metadata, so one flush of the disk's cache covers all files.
        if (option.recycled || written == 1) MUST(fdatasync(files[0]) == 0);
        else if (option.syncfs) MUST(syncfs(files[0]) == 0);
        else {
            for (int i = 0; i < written; i++) uring_sync(&uring, files[i]);
            await_results(written);
        }
        if (option.sync_us) usleep(option.sync_us);
    }
    return unused;
}

static void start_committer(void) {
    uring_open(&uring, WRITES_MAX);
    begin_commit = eventfd(0, 0), commits.fd = eventfd(0, EFD_NONBLOCK);
    watch(&commits, EPOLL_CTL_ADD);
    MUST(pthread_create(&(pthread_t){0}, 0, committer, 0) == 0);
}

static void commit_to_streams(void) {
    if (is_committing || IS_EMPTY(unwritten)) return;
    qsort(unwritten.at, unwritten.end, sizeof *unwritten.at, by_place);
    for (copies.end = 0; !IS_EMPTY(unwritten); POP(unwritten)) {
        struct stream *to = FIRST(unwritten)->partition->stream;
        struct batch *batch = &FIRST(unwritten)->partition->batches.at[FIRST(unwritten)->batch];
        PUSH(copies, (struct copy){to, to->size, batch->at, batch->bytes});
        if (!option.files) batch->from = to->size;
        to->size += batch->bytes;
    }
    submitted = appended, is_committing = true;
    eventfd_write(begin_commit, 1);
}

static void collect_stream_commit(void) {
    if (is_committing && eventfd_read(commits.fd, &(eventfd_t){0}) == 0) durable = submitted, is_committing = false;
}

// The end of the batches from `first` that lie one behind the other in their file.
static struct batch *end_of_extent(struct batch *first, struct batch *limit, size_t *bytes) {
    struct batch *end = first;
    for (*bytes = 0; end < limit && end->from == first->from + (off_t)*bytes; end++) *bytes += end->bytes;
    return end;
}

static void prefetch(struct partition *it, int file, struct batch *end) {
    size_t bytes;
    for (struct batch *first = it->batches.at + it->prefetched, *next; first < end; first = next) {
        next = end_of_extent(first, end, &bytes);
        posix_fadvise(file, first->from, bytes, POSIX_FADV_WILLNEED);
        it->prefetched = next - it->batches.at;
    }
}

// Asks for all extents at once, reads them, and prefetches those behind them.
static void read_extents(struct partition *it, struct batch *first, struct batch *end, char *to) {
    int file = option.files ? it->file : it->stream->reader;
    size_t bytes;
    prefetch(it, file, end);
    for (struct batch *next; first < end; first = next, to += bytes) {
        next = end_of_extent(first, end, &bytes);
        MUST(pread(file, to, bytes, first->from) == (ssize_t)bytes);
    }
    for (bytes = 0; end < it->batches.at + it->batches.end && bytes < (size_t)option.ahead * KIB; end++) bytes += end->bytes;
    prefetch(it, file, end);
}

// A line for each batch: the topic's number, the partition, the request that brought it, its position and size, its file.
static void list_batches(int signal) {
    for (struct topic *topic = topics.at; topic < topics.at + topics.end; topic++)
        for (struct partition *it = topic->partitions; it < topic->partitions + topic->count; it++)
            for (struct batch *batch = it->batches.at; batch < it->batches.at + it->batches.end; batch++)
                printf("%td %td %lu %ld %d %s\n", topic - topics.at, it - topic->partitions, batch->request, batch->from, batch->bytes, it->stream->path);
    fflush(stdout), _exit(signal != SIGTERM);
}
