/* The code of revisions on a node, without cells: how it comes, and how it goes. */
#include "agent/artifact/code_store.h"
#include "common/file.h"
#include "common/store/chunks.h"
#include "tests/component/snapshot/nodes.h"

#include <errno.h>
#include <limits.h>
#include <string.h>

enum {
    QUESTIONS_MAX = 64,
    REVISIONS = CODE_STORE_UNUSED_MAX + 1,
    STORE_BYTES = CHUNK_BYTES * 3 / 2
};

struct question {
    uint64_t ticket;
    struct digest digest;
    uint32_t turn;
};

struct coding {
    struct nodes nodes;
    char data[PATH_BYTES];
    struct package package;
    struct chunk_list chunks;
    struct code_store *code;
    struct disk_budget *budget;
    uint8_t other[CHUNK_BYTES]; /* a chunk of none of these */
    struct question questions[QUESTIONS_MAX];
    uint32_t count;
    const struct digest *late; /* a chunk that comes when this is NULL */
    uv_idle_t scheduler;
    uint32_t bad_turns; /* Up to this turn, schedulers lack a chunk or send wrong bytes. */
};

struct getting {
    struct code_store_wait wait;
    struct status said;
    bool done;
};

/* Removals of files until one fails, that one included; 0: none does. */
static unsigned removal_fails;
/* While this is set, the removal of a revision's files does not return. */
static _Atomic bool removals_hang;

static bool is_in_removed_code(int directory)
{
    char link[32], path[PATH_MAX] = "";
    (void)snprintf(link, sizeof link, "/proc/self/fd/%d", directory);
    return readlink(link, path, sizeof path - 1) > 0 && strstr(path, ".gone") != nullptr;
}

int __real_unlinkat(int at, const char *name, int flags);
int __wrap_unlinkat(int at, const char *name, int flags);
int __wrap_unlinkat(int at, const char *name, int flags)
{
    while (removals_hang && is_in_removed_code(at)) {
        uv_sleep(1);
    }
    if (removal_fails > 0 && --removal_fails == 0) {
        errno = EIO;
        return -1;
    }
    return __real_unlinkat(at, name, flags);
}

static struct status ask(void *data, const struct digest *digest, uint64_t ticket, uint32_t turn)
{
    struct coding *t = data;
    assert_true(t->count < QUESTIONS_MAX);
    t->questions[t->count++] = (struct question){ticket, *digest, turn};
    return status_ok();
}

static void answer(struct coding *t, const struct question *q)
{
    struct buffer chunk = {};
    struct bytes data = bytes_of(t->other, sizeof t->other);
    if (q->turn <= t->bad_turns) {
        code_store_chunk(t->code, q->ticket,
                         status_of(q->turn % 2 == 1 ? STATUS_NOT_FOUND : STATUS_OK), data, "");
        return;
    }
    for (size_t i = 0; i < t->chunks.count; i++) {
        if (digest_compare(&q->digest, &t->chunks.digests[i]) == 0) {
            assert_true(status_is_ok(chunk_of_package(&t->package, i, &chunk, nullptr)));
            data = bytes_of(chunk.data, chunk.size);
        }
    }
    code_store_chunk(t->code, q->ticket, status_ok(), data, "");
    buffer_close(&chunk);
}

/* The scheduler answers one question a turn. */
static void on_idle(uv_idle_t *idle)
{
    struct coding *t = idle->data;
    for (uint32_t i = 0; i < t->count; i++) {
        const struct question q = t->questions[i];
        if (t->late == nullptr || digest_compare(&q.digest, t->late) != 0) {
            t->questions[i] = t->questions[--t->count];
            answer(t, &q);
            return;
        }
    }
}

/* Of the folder as it is now. */
static void package_make(struct coding *t)
{
    struct errmsg msg = {""};
    char source[PATH_BYTES];
    (void)folder_path(&t->nodes.folder, "source", source);
    assert_true(status_is_ok(package_open(&t->package, source, &msg)));
    assert_true(status_is_ok(chunk_list_of_package(&t->package, &t->chunks, &msg)));
}

static void package_drop(struct coding *t)
{
    chunk_list_close(&t->chunks);
    package_close(&t->package);
}

static int setup(void **state)
{
    static struct coding t;
    const struct code_store_env env = {&t, ask};
    struct errmsg msg = {""};
    t = (struct coding){.count = 0};
    nodes_open(&t.nodes);
    folder_put(&t.nodes.folder, "data");
    folder_put(&t.nodes.folder, "source");
    text_put(&t.nodes.folder, "source/main", "a function");
    text_put(&t.nodes.folder, "source/more", "of two files");
    (void)folder_path(&t.nodes.folder, "data", t.data);
    package_make(&t);
    assert_true(
        status_is_ok(code_store_open(&t.code, &t.nodes.loop, t.data, STORE_BYTES, &env, &msg)));
    assert_true(status_is_ok(disk_budget_open(&t.budget, &t.nodes.loop, t.data)));
    code_store_use_budget(t.code, t.budget);
    assert_int_equal(uv_idle_init(&t.nodes.loop, &t.scheduler), 0);
    t.scheduler.data = &t;
    assert_int_equal(uv_idle_start(&t.scheduler, on_idle), 0);
    *state = &t;
    return 0;
}

static int teardown(void **state)
{
    struct coding *t = *state;
    removals_hang = false;
    code_store_close(t->code);
    disk_budget_close(t->budget);
    uv_close((uv_handle_t *)&t->scheduler, nullptr);
    package_drop(t);
    nodes_close(&t->nodes);
    return 0;
}

static void on_done(void *data, struct status s, const char *)
{
    struct getting *g = data;
    g->said = s;
    g->done = true;
}

/* Revisions differ by their first byte only: they all are of the same chunks. */
static struct digest revision_n(int n)
{
    return (struct digest){{(uint8_t)n}};
}

static void get_begin(struct coding *t, struct getting *g, int n, const struct digest *chunks,
                      size_t count)
{
    const struct digest revision = revision_n(n);
    const struct bytes list = bytes_of(chunks, count * sizeof *chunks);
    struct errmsg msg = {""};
    bool here;
    *g = (struct getting){.wait = {.done = on_done, .data = g}};
    assert_true(status_is_ok(code_store_get(t->code, &revision, list, &g->wait, &here, &msg)));
    assert_false(here);
}

/* Until it is there. */
static void get(struct coding *t, int n)
{
    struct getting g;
    get_begin(t, &g, n, t->chunks.digests, t->chunks.count);
    NODES_UNTIL(&t->nodes, g.done && code_store_is_idle(t->code));
    assert_true(status_is_ok(g.said));
}

/* One more than are kept without an instance: the first is being removed when this returns. */
static void get_and_put_all(struct coding *t, unsigned failing_removal)
{
    for (int n = 0; n < REVISIONS; n++) {
        get(t, n);
    }
    for (int n = 0; n < REVISIONS; n++) {
        const struct digest revision = revision_n(n);
        code_store_put(t->code, &revision);
    }
    removal_fails = failing_removal;
    disk_budget_tick(t->budget);
}

static void code_is_wanted_while_it_is_removed(void **state)
{
    struct coding *t = *state;
    get_and_put_all(t, 0);
    get(t, 0);
}

static bool has_file(const struct coding *t, int n, const char *name)
{
    const struct digest revision = revision_n(n);
    char folder[CODE_STORE_PATH_BYTES_MAX];
    char path[CODE_STORE_PATH_BYTES_MAX + 16];
    code_store_folder(t->code, &revision, folder);
    (void)snprintf(path, sizeof path, "%s/%s", folder, name);
    return access(path, F_OK) == 0;
}

static void half_removed_code_does_not_count(void **state)
{
    struct coding *t = *state;
    get_and_put_all(t, 2);
    get(t, 0);
    assert_int_equal(removal_fails, 0);
    assert_true(has_file(t, 0, "main") && has_file(t, 0, "more"));
}

static void a_batch_of_removals_does_not_delay_a_fetch(void **state)
{
    enum { BATCH = 8 }; /* The pool has 4 threads. */
    struct coding *t = *state;
    static struct getting other, last;
    for (int n = 0; n < BATCH; n++) {
        const struct digest revision = revision_n(n);
        get(t, n);
        code_store_put(t->code, &revision);
    }
    struct buffer memory;
    size_t count;
    const struct disk_item *items = disk_budget_items(t->budget, &memory, &count);
    assert_int_equal(count, BATCH);
    removals_hang = true;
    for (size_t k = 0; k < count; k++) {
        disk_budget_evict(t->budget, &items[k]);
    }
    buffer_close(&memory);
    get_begin(t, &other, BATCH, t->chunks.digests, t->chunks.count);
    NODES_UNTIL(&t->nodes, other.done);
    assert_true(status_is_ok(other.said));
    assert_true(has_file(t, 1, "main"));

    /* Code that is wanted again passes the queue, and the rest of the batch still goes. */
    get_begin(t, &last, BATCH - 1, t->chunks.digests, t->chunks.count);
    removals_hang = false;
    NODES_UNTIL(&t->nodes, last.done && code_store_is_idle(t->code));
    for (int n = 0; n < BATCH; n++) {
        assert_int_equal(has_file(t, n, "main"), n == BATCH - 1);
    }
}

static bool has_chunk(const struct coding *t, const struct digest *digest)
{
    char hex[DIGEST_STRING_BYTES];
    char path[PATH_BYTES + sizeof hex + 16];
    digest_format(digest, hex);
    (void)snprintf(path, sizeof path, "%s/chunks/%.2s/%s", t->data, hex, hex + 2);
    return access(path, F_OK) == 0;
}

/* The store is full: what one fetch has stored goes for the other, and is fetched again. */
static void two_fetches_share_a_store_for_one(void **state)
{
    struct coding *t = *state;
    const struct bytes other = bytes_of(t->other, sizeof t->other);
    struct digest digest;
    struct getting first, second;
    assert_true(status_is_ok(digest_of(&other, 1, &digest)));
    file_put(&t->nodes.folder, "source/large", t->other, sizeof t->other, 0644);
    package_drop(t);
    package_make(t);
    assert_int_equal(t->chunks.count, 2);
    t->late = &t->chunks.digests[1];
    get_begin(t, &first, 0, t->chunks.digests, t->chunks.count);
    NODES_UNTIL(&t->nodes, has_chunk(t, &t->chunks.digests[0]));
    get_begin(t, &second, 1, &digest, 1);
    NODES_UNTIL(&t->nodes, second.done);
    assert_false(has_chunk(t, &t->chunks.digests[0]));
    t->late = nullptr;
    NODES_UNTIL(&t->nodes, first.done);
    assert_true(status_is_ok(first.said));
    assert_true(has_file(t, 0, "large"));
}

/* Nobody can start from a folder that somebody has removed; who holds it keeps what it has. */
static void lost_code_is_fetched_again(void **state)
{
    struct coding *t = *state;
    const struct digest revision = revision_n(0);
    char folder[CODE_STORE_PATH_BYTES_MAX];
    code_store_folder(t->code, &revision, folder);
    for (int held = 0; held < 2; held++) {
        get(t, 0);
        assert_true(status_is_ok(package_remove(folder, nullptr)));
        if (held == 0) {
            code_store_put(t->code, &revision);
        }
        get(t, 0);
        assert_true(has_file(t, 0, "main") && has_file(t, 0, "more"));
        code_store_put(t->code, &revision);
        assert_true(status_is_ok(package_remove(folder, nullptr)));
    }
    code_store_put(t->code, &revision);
}

static void a_damaged_chunk_is_fetched_again(void **state)
{
    struct coding *t = *state;
    char hex[DIGEST_STRING_BYTES];
    char name[PATH_BYTES];
    get(t, 0);
    assert_false(has_chunk(t, &t->chunks.digests[0])); /* Unpacked code keeps no chunks. */
    digest_format(&t->chunks.digests[0], hex);
    (void)snprintf(name, sizeof name, "data/chunks/%.2s/%s", hex, hex + 2);
    text_put(&t->nodes.folder, name, "something else");
    get(t, 1);
    assert_true(has_file(t, 1, "main") && has_file(t, 1, "more"));
}

static void a_chunk_is_requested_from_each_scheduler(void **state)
{
    struct coding *t = *state;
    struct getting g;
    t->bad_turns = CODE_STORE_TRIES_MAX;
    get_begin(t, &g, 0, t->chunks.digests, t->chunks.count);
    NODES_UNTIL(&t->nodes, g.done);
    assert_int_equal(g.said.code, STATUS_NOT_FOUND);
    t->bad_turns--;
    get(t, 0);
}

static const char *code_path(const struct coding *t, const char *name)
{
    static char path[CODE_STORE_PATH_BYTES_MAX + 16];
    char folder[CODE_STORE_PATH_BYTES_MAX];
    const struct digest revision = revision_n(0);
    code_store_folder(t->code, &revision, folder);
    (void)snprintf(path, sizeof path, "%s/%s", folder, name);
    return path;
}

static void code_damage(const struct coding *t)
{
    assert_int_equal(chmod(code_path(t, ""), 0755), 0);
    assert_int_equal(
        file_replace(code_path(t, "main"), 0644, bytes_of("a junction", 10), nullptr).code,
        STATUS_OK);
    assert_int_equal(unlink(code_path(t, "more")), 0);
    assert_int_equal(mkdir(code_path(t, "stray"), 0755), 0);
}

static void expect_intact(int directory)
{
    char text[32];
    assert_true(file_read_text(directory, "main", 0, text, sizeof text));
    assert_string_equal(text, "a function");
    assert_int_equal(faccessat(directory, "stray", F_OK, 0), -1);
    assert_true(file_read_text(directory, "more", 0, text, sizeof text));
}

static void a_new_agent_repairs_code_under_its_instances(void **state)
{
    struct coding *t = *state;
    const struct code_store_env env = {t, ask};
    const struct digest revision = revision_n(0);
    get(t, 0);
    const int mounted = open(code_path(t, ""), O_RDONLY | O_CLOEXEC);
    code_damage(t);
    code_store_close(t->code);
    assert_true(status_is_ok(
        code_store_open(&t->code, &t->nodes.loop, t->data, STORE_BYTES, &env, nullptr)));
    assert_true(status_is_ok(code_store_hold(t->code, &revision)));
    get(t, 0);
    expect_intact(mounted);
    assert_int_equal(close(mounted), 0);
}

static void intact_code_is_verified_without_a_scheduler(void **state)
{
    struct coding *t = *state;
    const struct digest revision = revision_n(0);
    get(t, 0);
    t->late = &t->chunks.digests[0];
    code_store_doubt(t->code, &revision, UINT64_MAX);
    get(t, 0);
    assert_int_equal(t->count, 0);
}

static void read_only_code_is_unpacked_again(void **state)
{
    struct coding *t = *state;
    const struct digest revision = revision_n(0);
    struct stat after;
    get(t, 0);
    assert_int_equal(chmod(code_path(t, "main"), 0444), 0);
    assert_int_equal(chmod(code_path(t, ""), 0555), 0);
    code_store_doubt(t->code, &revision, UINT64_MAX);
    get(t, 0);
    assert_int_equal(stat(code_path(t, "main"), &after), 0);
    assert_int_equal(after.st_mode & 0777, 0644);
    assert_int_equal(stat(code_path(t, ""), &after), 0);
    assert_int_equal(after.st_mode & 0777, 0755);
}

static void doubted_code_is_verified_once_even_without_its_chunks(void **state)
{
    struct coding *t = *state;
    const struct digest revision = revision_n(0);
    struct code_store_wait wait = {};
    char path[PATH_BYTES];
    bool here = false;
    get(t, 0);
    const int mounted = open(code_path(t, ""), O_RDONLY | O_CLOEXEC);
    code_damage(t);
    assert_true(
        status_is_ok(package_remove(folder_path(&t->nodes.folder, "data/chunks", path), nullptr)));
    code_store_doubt(t->code, &revision, UINT64_MAX);
    get(t, 0);
    expect_intact(mounted);
    assert_int_equal(close(mounted), 0);
    code_store_doubt(t->code, &revision, UINT64_MAX);
    assert_true(status_is_ok(code_store_get(
        t->code, &revision, bytes_of(t->chunks.digests, DIGEST_BYTES), &wait, &here, nullptr)));
    assert_true(here);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(code_is_wanted_while_it_is_removed, setup, teardown),
        cmocka_unit_test_setup_teardown(half_removed_code_does_not_count, setup, teardown),
        cmocka_unit_test_setup_teardown(a_batch_of_removals_does_not_delay_a_fetch, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(two_fetches_share_a_store_for_one, setup, teardown),
        cmocka_unit_test_setup_teardown(read_only_code_is_unpacked_again, setup, teardown),
        cmocka_unit_test_setup_teardown(intact_code_is_verified_without_a_scheduler, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(lost_code_is_fetched_again, setup, teardown),
        cmocka_unit_test_setup_teardown(a_damaged_chunk_is_fetched_again, setup, teardown),
        cmocka_unit_test_setup_teardown(a_chunk_is_requested_from_each_scheduler, setup, teardown),
        cmocka_unit_test_setup_teardown(a_new_agent_repairs_code_under_its_instances, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(doubted_code_is_verified_once_even_without_its_chunks,
                                        setup, teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
