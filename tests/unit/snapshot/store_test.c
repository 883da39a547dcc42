#include "agent/snapshot/store/fetch.h"
#include "common/mem.h"
#include "tests/unit/snapshot/kit.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdcountof.h>
#include <sys/mman.h>

/* 8 MiB, mostly hole: a chunk of noise, a page, zeros that are written, a last page that ends in
 * the middle of a chunk. */
static int sparse_memory(unsigned seed)
{
    static const uint8_t zeros[KIT_CHUNK];
    int fd = kit_memory((uint64_t)8 * KIT_MIB + 4096);
    kit_noise(fd, KIT_MIB, KIT_CHUNK, seed);
    kit_noise(fd, 3 * KIT_MIB + 8192, 4096, seed + 1);
    assert_int_equal(pwrite(fd, zeros, sizeof zeros, (off_t)5 * KIT_MIB), (ssize_t)sizeof zeros);
    kit_noise(fd, (uint64_t)8 * KIT_MIB, 4096, seed + 2);
    return fd;
}

static uint64_t stored(struct kit *k)
{
    struct snapshot_stats stats;
    snapshot_store_stats(k->store, &stats);
    return stats.bytes;
}

static void a_snapshot_survives_the_round_trip(void **state)
{
    struct kit *k = *state;
    int memory = sparse_memory(1);
    struct digest name = kit_put_all(k, "a", fcntl(memory, F_DUPFD_CLOEXEC, 0));
    kit_expect(k, &name, "a", memory);
    kit_reopen(k, (uint64_t)64 * KIT_MIB);
    kit_expect(k, &name, "a", memory);
    (void)close(memory);
}

static void zeros_are_holes_and_the_memory_is_sealed(void **state)
{
    struct kit *k = *state;
    struct snapshot_content c = SNAPSHOT_CONTENT_NONE;
    struct errmsg msg = {""};
    struct stat st;
    struct digest name = kit_put_all(k, "a", sparse_memory(1));
    assert_true(status_is_ok(snapshot_store_get(k->store, &name, nullptr, &c, &msg)));
    assert_int_equal(fstat(c.memory_fd, &st), 0);
    assert_int_equal(st.st_size, 8 * KIT_MIB + 4096);
    assert_int_equal(st.st_blocks * 512, KIT_CHUNK + 2 * getpagesize());
    assert_int_equal(pwrite(c.memory_fd, "x", 1, 0), -1);
    assert_int_equal(ftruncate(c.memory_fd, 0), -1);
    void *map = mmap(nullptr, 4096, PROT_READ | PROT_WRITE, MAP_PRIVATE, c.memory_fd, 0);
    assert_true(map != MAP_FAILED); /* What a restore does. */
    assert_int_equal(munmap(map, 4096), 0);
    snapshot_content_close(&c);
}

static void facts_are_listed(void **state)
{
    struct kit *k = *state;
    struct snapshot_info *list = nullptr;
    size_t count = 0;
    struct digest name = kit_put_all(k, "a", sparse_memory(1));
    (void)kit_put_all(k, "b", sparse_memory(1));
    snapshot_store_touch(k->store, &name);
    kit_reopen(k, (uint64_t)64 * KIT_MIB);
    assert_true(status_is_ok(snapshot_store_list(k->store, &list, &count)));
    assert_int_equal(count, 2);
    assert_int_equal(digest_compare(&list[0].name, &name), 0);
    assert_string_equal(list[0].key.code, "a");
    assert_string_equal(list[0].facts.function.text, "thumbnail");
    assert_string_equal(list[0].facts.node.text, "node-1");
    assert_int_equal(list[0].offer, SNAPSHOT_STORE_OFFERED);
    assert_int_equal(list[0].uses, 1);
    assert_int_equal(list[0].made_ms, 1700000000000);
    assert_int_equal(list[0].used_ms, 1700000002000);
    assert_int_equal(list[0].state_bytes, 1);
    assert_int_equal(list[0].memory_bytes, 8 * KIT_MIB + 4096);
    assert_int_equal(list[0].raw_bytes, 1 + 2 * KIT_CHUNK + 4096);
    assert_in_range(list[0].stored_bytes, KIT_CHUNK, 2 * KIT_CHUNK);
    assert_string_equal(list[1].key.code, "b");
    mem_free(list);
}

/* Another revision costs only what is other in it. */
static void equal_chunks_are_stored_once(void **state)
{
    struct kit *k = *state;
    int memory = kit_memory((uint64_t)8 * KIT_MIB);
    kit_noise(memory, 0, 4 * KIT_MIB, 1);
    struct digest a = kit_put_all(k, "a", fcntl(memory, F_DUPFD_CLOEXEC, 0));
    uint64_t one = stored(k);
    assert_in_range(one, 4 * KIT_MIB, 5 * KIT_MIB);
    kit_noise(memory, KIT_MIB, 1, 2);
    struct digest b = kit_put_all(k, "b", fcntl(memory, F_DUPFD_CLOEXEC, 0));
    assert_in_range(stored(k), one + KIT_CHUNK, one + KIT_CHUNK + 64 * 1024);
    /* What they share stays while one of them needs it. */
    struct errmsg msg = {""};
    assert_true(status_is_ok(snapshot_store_delete(k->store, &a, &msg)));
    assert_in_range(stored(k), 4 * KIT_MIB, one);
    kit_expect(k, &b, "b", memory);
    kit_reopen(k, (uint64_t)64 * KIT_MIB);
    assert_in_range(stored(k), 4 * KIT_MIB, one);
    kit_expect(k, &b, "b", memory);
    assert_true(status_is_ok(snapshot_store_delete(k->store, &b, &msg)));
    assert_int_equal(stored(k), 0);
    assert_int_equal(kit_files(k, ".chunks"), 0);
    (void)close(memory);
}

static int noise(unsigned seed, size_t mib)
{
    int memory = kit_memory((uint64_t)mib * KIT_MIB);
    kit_noise(memory, 0, mib * KIT_MIB, seed);
    return memory;
}

static void the_longest_unused_goes_first(void **state)
{
    struct kit *k = *state;
    kit_reopen(k, (uint64_t)7 * KIT_MIB);
    struct digest a = kit_put_all(k, "a", noise(1, 2));
    struct digest b = kit_put_all(k, "b", noise(2, 2));
    struct digest c = kit_put_all(k, "c", noise(3, 2));
    snapshot_store_touch(k->store, &a);
    clock_virtual_advance_ms(&k->clock, 1);
    struct digest d = kit_put_all(k, "d", noise(4, 2));
    assert_true(kit_has(k, &a) && !kit_has(k, &b) && kit_has(k, &c) && kit_has(k, &d));
    assert_true(stored(k) <= (uint64_t)7 * KIT_MIB);
    kit_reopen(k, (uint64_t)7 * KIT_MIB);
    assert_true(kit_has(k, &a) && !kit_has(k, &b) && kit_has(k, &c) && kit_has(k, &d));
}

static void what_never_fits_is_refused(void **state)
{
    struct kit *k = *state;
    struct errmsg msg = {""};
    struct digest name;
    kit_reopen(k, (uint64_t)4 * KIT_MIB);
    struct digest b = kit_put_all(k, "b", noise(2, 1));
    int memory = noise(1, 3);
    assert_int_equal(kit_put(k, "a", memory, &name, &msg).code, STATUS_LIMIT);
    assert_non_null(strstr(msg.text, "the snapshot takes more than half of the 4 MiB of /tmp/"));
    assert_true(kit_has(k, &b));
    assert_true(status_is_ok(snapshot_store_delete(k->store, &b, &msg)));
    assert_int_equal(stored(k), 0);
    assert_int_equal(kit_files(k, ".chunks"), 0);
    (void)close(memory);
}

static void a_new_one_replaces_the_old(void **state)
{
    struct kit *k = *state;
    struct digest a = kit_put_all(k, "a", noise(1, 2));
    uint64_t one = stored(k);
    int memory = noise(2, 2);
    struct digest b = kit_put_all(k, "a", fcntl(memory, F_DUPFD_CLOEXEC, 0));
    assert_int_equal(digest_compare(&a, &b), 0);
    kit_expect(k, &a, "a", memory);
    assert_int_equal(kit_files(k, ".manifest"), 1);
    assert_int_equal(stored(k), one);
    (void)close(memory);
}

static void a_quarantine_keeps_its_record(void **state)
{
    struct kit *k = *state;
    struct errmsg msg = {""};
    struct snapshot_info info;
    struct snapshot_content c = SNAPSHOT_CONTENT_NONE;
    struct digest a = kit_put_all(k, "a", noise(1, 1));
    assert_true(status_is_ok(snapshot_store_quarantine(k->store, &a, "it crashed twice", &msg)));
    kit_reopen(k, (uint64_t)64 * KIT_MIB);
    assert_true(status_is_ok(snapshot_store_find(k->store, &a, &info)));
    assert_int_equal(info.offer, SNAPSHOT_STORE_QUARANTINED);
    assert_string_equal(info.reason, "it crashed twice");
    assert_int_equal(info.quarantined_ms, 1700000001000);
    assert_int_equal(stored(k), 0);
    assert_int_equal(snapshot_store_get(k->store, &a, nullptr, &c, &msg).code, STATUS_DENIED);
    assert_string_equal(msg.text, "in quarantine: it crashed twice");
    int memory = noise(2, 1);
    (void)kit_put_all(k, "a", fcntl(memory, F_DUPFD_CLOEXEC, 0));
    kit_expect(k, &a, "a", memory);
    (void)close(memory);
}

static void unknown_ones_are_not_found(void **state)
{
    struct kit *k = *state;
    struct errmsg msg = {""};
    struct snapshot_info info;
    struct snapshot_content c = SNAPSHOT_CONTENT_NONE;
    struct digest name = {{1}};
    assert_int_equal(snapshot_store_find(k->store, &name, &info).code, STATUS_NOT_FOUND);
    assert_int_equal(snapshot_store_get(k->store, &name, nullptr, &c, &msg).code, STATUS_NOT_FOUND);
    assert_non_null(strstr(msg.text, "/snapshots: there is no snapshot 010000000000"));
    assert_int_equal(snapshot_store_delete(k->store, &name, &msg).code, STATUS_NOT_FOUND);
    assert_int_equal(snapshot_store_quarantine(k->store, &name, "", &msg).code, STATUS_NOT_FOUND);
    assert_int_equal(snapshot_store_verify(k->store, &name, nullptr, &msg).code, STATUS_NOT_FOUND);
    snapshot_store_touch(k->store, &name);
}

static void a_canceled_put_and_get_leave_nothing(void **state)
{
    struct kit *k = *state;
    const atomic_bool cancel = true;
    struct errmsg msg = {""};
    struct snapshot_content c = SNAPSHOT_CONTENT_NONE;
    struct snapshot_key key = kit_key("a");
    const struct snapshot_facts facts = {.function = {"f"}, .node = {"n"}};
    int memory = noise(1, 1);
    const struct snapshot_made made = {.key = &key, .facts = &facts, .memory_fd = memory};
    assert_int_equal(snapshot_store_put(k->store, &made, &cancel, nullptr, &msg).code,
                     STATUS_CANCELED);
    assert_int_equal(stored(k), 0);
    struct digest name = kit_put_all(k, "a", memory);
    assert_int_equal(snapshot_store_get(k->store, &name, &cancel, &c, &msg).code, STATUS_CANCELED);
    assert_int_equal(c.memory_fd, -1);
    assert_true(status_is_ok(snapshot_store_verify(k->store, &name, nullptr, &msg)));
}

static void a_folder_has_one_store(void **state)
{
    struct kit *k = *state;
    struct errmsg msg = {""};
    struct snapshot_store *mine = k->store;
    assert_int_equal(kit_open(k, KIT_MIB, true, &msg).code, STATUS_CONFLICT);
    assert_non_null(strstr(msg.text, "/snapshots: in use by another process"));
    assert_ptr_equal(k->store, mine);
}

static void a_working_set_comes_with_its_snapshot(void **state)
{
    const uint32_t pages = KIT_MIB / (uint32_t)getpagesize();
    const struct snapshot_range set[] = {{0, 2}, {5, 1}, {pages - 6, 6}};
    const struct snapshot_range bad[][2] = {
        {{0, 2}, {2, 1}}, {{5, 1}, {3, 1}}, {{0, 1}, {pages - 6, 7}}, {{0, 1}, {4, 0}}};
    struct kit *k = *state;
    struct errmsg msg = {""};
    struct snapshot_content c = SNAPSHOT_CONTENT_NONE;
    struct digest name = kit_put_all(k, "a", noise(1, 1));
    assert_true(status_is_ok(snapshot_store_set_ranges(k->store, &name, set, 3, &msg)));
    for (size_t i = 0; i < countof(bad); i++) {
        assert_int_equal(snapshot_store_set_ranges(k->store, &name, bad[i], 2, &msg).code,
                         STATUS_INVALID);
    }
    assert_int_equal(
        snapshot_store_set_ranges(k->store, &name, set, SNAPSHOT_RANGES_MAX + 1, &msg).code,
        STATUS_LIMIT);
    assert_int_equal(kit_disk_bytes(k), stored(k));
    kit_reopen(k, (uint64_t)64 * KIT_MIB);
    assert_int_equal(kit_disk_bytes(k), stored(k));
    assert_true(status_is_ok(snapshot_store_get(k->store, &name, nullptr, &c, &msg)));
    assert_int_equal(c.ranges_count, 3);
    assert_memory_equal(c.ranges, set, sizeof set);
    snapshot_content_close(&c);
    assert_true(status_is_ok(snapshot_store_delete(k->store, &name, &msg)));
    assert_int_equal(kit_files(k, ".pages"), 0);
}

/* ---- Another secret ---- */

static void rotate(struct kit *k)
{
    k->older = k->secret;
    k->secret = (struct snapshot_secret){.bytes = {'n', 'e', 'w'}, .id = "test-2"};
    assert_true(status_is_ok(snapshot_store_rotate(k->store, &k->secret)));
}

/* What the older secret has sealed stays in use, over a restart too, and while both are known. */
static void snapshots_outlive_a_rotation(void **state)
{
    struct kit *k = *state;
    struct errmsg msg = {""};
    int memory = noise(1, 1);
    struct digest before = kit_put_all(k, "before", fcntl(memory, F_DUPFD_CLOEXEC, 0));
    rotate(k);
    struct digest after = kit_put_all(k, "after", fcntl(memory, F_DUPFD_CLOEXEC, 0));
    for (int i = 0; i < 2; i++) {
        kit_expect(k, &before, "before", memory);
        kit_expect(k, &after, "after", memory);
        assert_true(status_is_ok(snapshot_store_verify(k->store, &before, nullptr, &msg)));
        assert_true(status_is_ok(snapshot_store_verify(k->store, &after, nullptr, &msg)));
        kit_reopen(k, (uint64_t)64 * KIT_MIB);
    }
    k->older.id[0] = '\0';
    kit_reopen(k, (uint64_t)64 * KIT_MIB);
    assert_false(kit_has(k, &before));
    assert_int_equal(kit_files(k, ".manifest"), 1);
    kit_expect(k, &after, "after", memory);
    (void)close(memory);
}

/* ---- From one agent to another ---- */

struct pair {
    struct kit *from;
    struct kit to; /* another folder, the same secret */
};

static void pair_open(struct pair *p, struct kit *from)
{
    struct errmsg msg = {""};
    p->from = from;
    p->to = (struct kit){.folder = from->folder, .clock = from->clock, .secret = from->secret};
    folder_path(&from->folder, "other", p->to.path);
    assert_true(status_is_ok(kit_open(&p->to, (uint64_t)64 * KIT_MIB, false, &msg)));
}

enum { RUN_MAX = 4, MANIFEST_PIECE_BYTES = 100 };

static void manifest_get(struct snapshot_store *s, const struct digest *name, struct buffer *out)
{
    struct errmsg msg = {""};
    size_t before;
    do {
        before = out->size;
        assert_true(status_is_ok(
            snapshot_store_manifest(s, name, before, MANIFEST_PIECE_BYTES, out, &msg)));
    } while (out->size == before + MANIFEST_PIECE_BYTES);
}

static struct status chunk_take(struct snapshot_fetch *f, uint32_t number, struct bytes sealed,
                                struct errmsg *msg)
{
    struct chunk_checker *checker = mem_must(chunk_checker_new());
    struct checked_chunk checked;
    const struct status s = snapshot_fetch_check(f, checker, number, sealed, &checked, msg);
    chunk_checker_free(checker);
    TRY(s);
    return snapshot_fetch_put(f, &checked, msg);
}

/* Fetches what is missing; answers how many chunks that was. */
static size_t fetch_all(struct pair *p, const struct digest *name)
{
    struct snapshot_fetch *f = nullptr;
    struct buffer bytes = {};
    struct errmsg msg = {""};
    uint32_t number = 0;
    size_t count = 0;
    manifest_get(p->from->store, name, &bytes);
    assert_true(
        status_is_ok(snapshot_fetch_open(&f, p->to.store, bytes_of(bytes.data, bytes.size), &msg)));
    assert_int_equal(digest_compare(&snapshot_fetch_info(f)->name, name), 0);
    for (uint32_t run; (run = snapshot_fetch_missing(f, RUN_MAX, &number)) > 0; count += run) {
        assert_int_equal(snapshot_fetch_commit(f, &msg).code, STATUS_INVALID);
        for (uint32_t i = number; i < number + run; i++) {
            bytes.size = 0;
            assert_true(status_is_ok(snapshot_store_chunk(p->from->store, name, i, &bytes, &msg)));
            assert_true(status_is_ok(chunk_take(f, i, bytes_of(bytes.data, bytes.size), &msg)));
        }
    }
    assert_true(status_is_ok(snapshot_fetch_commit(f, &msg)));
    snapshot_fetch_close(f);
    buffer_close(&bytes);
    return count;
}

static void agents_fetch_what_they_lack(void **state)
{
    struct pair p;
    pair_open(&p, *state);
    int memory = noise(1, 2);
    struct digest a = kit_put_all(p.from, "a", fcntl(memory, F_DUPFD_CLOEXEC, 0));
    assert_int_equal(fetch_all(&p, &a), 9);
    kit_expect(&p.to, &a, "a", memory);
    kit_noise(memory, 0, 1, 7);
    struct digest b = kit_put_all(p.from, "b", fcntl(memory, F_DUPFD_CLOEXEC, 0));
    assert_int_equal(fetch_all(&p, &b), 2); /* the state and one chunk */
    kit_reopen(&p.to, (uint64_t)64 * KIT_MIB);
    kit_expect(&p.to, &b, "b", memory);
    snapshot_store_close(p.to.store);
    (void)close(memory);
}

/* A snapshot keeps its secret on the way, and who does not know that one is refused. */
static void a_fetched_snapshot_keeps_its_secret(void **state)
{
    struct pair p;
    struct snapshot_fetch *f = nullptr;
    struct buffer manifest = {};
    struct errmsg msg = {""};
    int memory = noise(1, 1);
    pair_open(&p, *state);
    struct digest a = kit_put_all(p.from, "a", fcntl(memory, F_DUPFD_CLOEXEC, 0));
    rotate(&p.to);
    assert_int_equal(fetch_all(&p, &a), 5);
    kit_reopen(&p.to, (uint64_t)64 * KIT_MIB);
    assert_true(status_is_ok(snapshot_store_verify(p.to.store, &a, nullptr, &msg)));
    kit_expect(&p.to, &a, "a", memory);
    assert_true(status_is_ok(snapshot_store_delete(p.to.store, &a, &msg)));
    p.to.older.id[0] = '\0';
    kit_reopen(&p.to, (uint64_t)64 * KIT_MIB);
    manifest_get(p.from->store, &a, &manifest);
    struct bytes whole = bytes_of(manifest.data, manifest.size);
    assert_int_equal(snapshot_fetch_open(&f, p.to.store, whole, &msg).code, STATUS_DENIED);
    buffer_close(&manifest);
    snapshot_store_close(p.to.store);
    (void)close(memory);
}

static void what_arrives_is_checked(void **state)
{
    struct pair p;
    struct snapshot_fetch *f = nullptr;
    struct buffer manifest = {}, chunk = {};
    struct errmsg msg = {""};
    pair_open(&p, *state);
    struct digest a = kit_put_all(p.from, "a", noise(1, 1));
    manifest_get(p.from->store, &a, &manifest);
    struct bytes whole = bytes_of(manifest.data, manifest.size);
    assert_int_equal(snapshot_fetch_open(&f, p.from->store, whole, &msg).code, STATUS_EXISTS);
    manifest.data[manifest.size / 2] ^= 1;
    assert_int_equal(snapshot_fetch_open(&f, p.to.store, whole, &msg).code, STATUS_CORRUPT);
    manifest.data[manifest.size / 2] ^= 1;
    assert_true(status_is_ok(snapshot_fetch_open(&f, p.to.store, whole, &msg)));
    assert_true(status_is_ok(snapshot_store_chunk(p.from->store, &a, 1, &chunk, &msg)));
    struct bytes sealed = bytes_of(chunk.data, chunk.size);
    assert_int_equal(chunk_take(f, 2, sealed, &msg).code, STATUS_CORRUPT);
    assert_string_equal(msg.text, "chunk 2: corrupt data");
    assert_int_equal(chunk_take(f, 5, sealed, &msg).code, STATUS_INVALID);
    assert_true(status_is_ok(chunk_take(f, 1, sealed, &msg)));
    assert_true(status_is_ok(chunk_take(f, 1, sealed, &msg))); /* Twice is fine. */
    assert_int_equal(snapshot_store_chunk(p.from->store, &a, 5, &chunk, &msg).code,
                     STATUS_NOT_FOUND);
    snapshot_fetch_close(f);
    assert_int_equal(stored(&p.to), 0);
    assert_int_equal(kit_files(&p.to, ".chunks"), 0);
    snapshot_store_close(p.to.store);
    buffer_close(&manifest);
    buffer_close(&chunk);
}

/* ---- Threads ---- */

enum { WORKERS = 4, WORKER_TURNS = 6 };

struct worker {
    pthread_t thread;
    struct kit *kit;
    unsigned number;
    int memory; /* the same for all */
    bool fine;
};

/* Puts, gets and removes its own snapshot, whose chunks are also everybody else's. */
static void *worker_run(void *arg)
{
    struct worker *w = arg;
    char code[2] = {(char)('a' + w->number), '\0'};
    w->fine = true;
    for (unsigned i = 0; i < WORKER_TURNS && w->fine; i++) {
        struct digest name;
        struct errmsg msg = {""};
        struct snapshot_content c = SNAPSHOT_CONTENT_NONE;
        w->fine = status_is_ok(kit_put(w->kit, code, w->memory, &name, &msg)) &&
                  status_is_ok(snapshot_store_get(w->kit->store, &name, nullptr, &c, &msg)) &&
                  kit_same(c.memory_fd, w->memory) &&
                  status_is_ok(snapshot_store_delete(w->kit->store, &name, &msg));
        snapshot_content_close(&c);
    }
    return nullptr;
}

static void threads_share_a_store(void **state)
{
    struct kit *k = *state;
    struct worker workers[WORKERS];
    int memory = noise(1, 1);
    for (unsigned i = 0; i < WORKERS; i++) {
        /* Each reads through a description of its own: holes are sought by moving in it. */
        char path[PATH_BYTES];
        (void)snprintf(path, sizeof path, "/proc/self/fd/%d", memory);
        workers[i] =
            (struct worker){.kit = k, .number = i, .memory = open(path, O_RDONLY | O_CLOEXEC)};
        assert_true(workers[i].memory >= 0);
        assert_int_equal(pthread_create(&workers[i].thread, nullptr, worker_run, &workers[i]), 0);
    }
    for (unsigned i = 0; i < WORKERS; i++) {
        assert_int_equal(pthread_join(workers[i].thread, nullptr), 0);
        assert_true(workers[i].fine);
        (void)close(workers[i].memory);
    }
    assert_int_equal(stored(k), 0);
    (void)close(memory);
}

/* What happens while a put writes to the disk: another one, of the same memory. */
static struct {
    struct kit *kit;
    unsigned left; /* writes before it */
    int memory;
    struct digest name;
} meanwhile;

ssize_t __real_pwrite(int fd, const void *data, size_t size, off_t at);
ssize_t __wrap_pwrite(int fd, const void *data, size_t size, off_t at);
ssize_t __wrap_pwrite(int fd, const void *data, size_t size, off_t at)
{
    struct kit *k = meanwhile.kit;
    if (k != nullptr && meanwhile.left-- == 0) {
        meanwhile.kit = nullptr;
        meanwhile.name = kit_put_all(k, "b", meanwhile.memory);
    }
    return __real_pwrite(fd, data, size, at);
}

static void two_puts_bring_the_same_chunk_at_once(void **state)
{
    struct kit *k = *state;
    int memory = kit_memory(KIT_CHUNK);
    kit_noise(memory, 0, KIT_CHUNK, 1);
    meanwhile.memory = fcntl(memory, F_DUPFD_CLOEXEC, 0);
    meanwhile.left = 1; /* The state comes first. */
    meanwhile.kit = k;
    struct digest a = kit_put_all(k, "a", fcntl(memory, F_DUPFD_CLOEXEC, 0));
    assert_null(meanwhile.kit);
    assert_int_equal(kit_disk_bytes(k), stored(k));
    assert_in_range(stored(k), KIT_CHUNK, 2 * KIT_CHUNK - 1);
    kit_expect(k, &a, "a", memory);
    kit_expect(k, &meanwhile.name, "b", memory);
    (void)close(memory);
}

/* Every other byte has few values, as the exponents of fp16 weights do: zstd would save a fifth. */
static void weights_are_stored_unpacked_and_text_is_packed(void **state)
{
    struct kit *k = *state;
    uint8_t *bytes = mem_must(mem_alloc(KIT_CHUNK));
    int memory = kit_memory(KIT_CHUNK);
    kit_noise(memory, 0, KIT_CHUNK, 1);
    assert_int_equal(pread(memory, bytes, KIT_CHUNK, 0), KIT_CHUNK);
    for (size_t i = 1; i < KIT_CHUNK; i += 2) {
        bytes[i] &= 0x0f;
    }
    assert_int_equal(pwrite(memory, bytes, KIT_CHUNK, 0), KIT_CHUNK);
    (void)kit_put_all(k, "a", memory);
    const uint64_t weights = stored(k);
    assert_true(weights > KIT_CHUNK);
    for (size_t i = 0; i < KIT_CHUNK; i++) {
        bytes[i] &= 0x0f;
    }
    memory = kit_memory(KIT_CHUNK);
    assert_int_equal(pwrite(memory, bytes, KIT_CHUNK, 0), KIT_CHUNK);
    (void)kit_put_all(k, "b", memory);
    assert_true(stored(k) - weights < KIT_CHUNK * 2 / 3);
    mem_free(bytes);
}

static atomic_uint direct_reads;
static bool direct_refused;

ssize_t __real_pread(int fd, void *into, size_t size, off_t at);
ssize_t __wrap_pread(int fd, void *into, size_t size, off_t at);
ssize_t __wrap_pread(int fd, void *into, size_t size, off_t at)
{
    const bool direct = (fcntl(fd, F_GETFL) & O_DIRECT) != 0;
    direct_reads += direct;
    if (direct && direct_refused) {
        errno = EINVAL;
        return -1;
    }
    return __real_pread(fd, into, size, at);
}

static void a_large_snapshot_opens_with_direct_reads_and_without(void **state)
{
    struct kit *k = *state;
    const size_t bytes = SNAPSHOT_STORE_LARGE_BYTES + KIT_MIB;
    char pack[PATH_BYTES];
    const int memory = kit_memory(bytes);
    kit_noise(memory, 0, bytes, 1);
    kit_reopen(k, (uint64_t)256 * KIT_MIB);
    const struct digest name = kit_put_all(k, "a", fcntl(memory, F_DUPFD_CLOEXEC, 0));
    kit_file(k, ".chunks", nullptr, pack);
    const int probe = open(pack, O_RDONLY | O_DIRECT | O_CLOEXEC);
    kit_expect(k, &name, "a", memory);
    assert_true(probe < 0 || direct_reads >= bytes / KIT_CHUNK);
    direct_refused = true;
    kit_expect(k, &name, "a", memory);
    direct_refused = false;
    (void)close(probe);
    (void)close(memory);
}

int main(void)
{
#define STORE_TEST(f) cmocka_unit_test_setup_teardown(f, kit_setup, kit_teardown)
    const struct CMUnitTest tests[] = {
        STORE_TEST(a_snapshot_survives_the_round_trip),
        STORE_TEST(zeros_are_holes_and_the_memory_is_sealed),
        STORE_TEST(weights_are_stored_unpacked_and_text_is_packed),
        STORE_TEST(a_large_snapshot_opens_with_direct_reads_and_without),
        STORE_TEST(facts_are_listed),
        STORE_TEST(equal_chunks_are_stored_once),
        STORE_TEST(the_longest_unused_goes_first),
        STORE_TEST(what_never_fits_is_refused),
        STORE_TEST(a_new_one_replaces_the_old),
        STORE_TEST(a_quarantine_keeps_its_record),
        STORE_TEST(unknown_ones_are_not_found),
        STORE_TEST(a_canceled_put_and_get_leave_nothing),
        STORE_TEST(a_folder_has_one_store),
        STORE_TEST(a_working_set_comes_with_its_snapshot),
        STORE_TEST(snapshots_outlive_a_rotation),
        STORE_TEST(agents_fetch_what_they_lack),
        STORE_TEST(a_fetched_snapshot_keeps_its_secret),
        STORE_TEST(what_arrives_is_checked),
        STORE_TEST(threads_share_a_store),
        STORE_TEST(two_puts_bring_the_same_chunk_at_once),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
