/* The images of a node as they are mounted, and when its agent begins anew. */
#include "agent/artifact/image_file.h"
#include "agent/artifact/image_store.h"
#include "cli/image/image.h"
#include "common/mem.h"
#include "common/store/chunks.h"
#include "common/store/disk_space.h"
#include "tests/component/snapshot/nodes.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <time.h>

enum { QUESTIONS_MAX = 2 * IMAGE_STORE_WINDOW };

struct question {
    uint64_t ticket;
    struct digest digest;
};

struct storing {
    struct nodes nodes;
    char data[PATH_BYTES];
    struct image_built image;
    struct image_store *store;
    struct disk_budget *budget;
    struct image_wanted wanted;
    struct digest list;
    struct buffer list_bytes;
    unsigned fetched, damaged; /* chunks that the scheduler gave; reports of a scrub */
    struct image_wait wait;
    struct question questions[QUESTIONS_MAX];
    uint32_t count;
    uv_idle_t scheduler;
    struct status said;
    bool done, unreachable;
};

/* The disk has only this much above its floor. 0: it has what it really has. */
static uint64_t spare_bytes;

int __real_statvfs(const char *path, struct statvfs *out);
int __wrap_statvfs(const char *path, struct statvfs *out);
int __wrap_statvfs(const char *path, struct statvfs *out)
{
    const int rc = __real_statvfs(path, out);
    if (spare_bytes > 0) {
        out->f_bavail =
            (disk_floor_bytes(out->f_blocks * out->f_frsize, DISK_RESERVE_BYTES) + spare_bytes) /
            out->f_frsize;
    }
    return rc;
}

static struct status ask(void *data, const struct digest *digest, uint64_t ticket, uint32_t)
{
    struct storing *t = data;
    if (t->unreachable) {
        return status_of(STATUS_UNAVAILABLE);
    }
    assert_true(t->count < QUESTIONS_MAX);
    t->questions[t->count++] = (struct question){ticket, *digest};
    return status_ok();
}

/* The scheduler answers in the next turn. */
static void on_idle(uv_idle_t *idle)
{
    struct storing *t = idle->data;
    struct buffer chunk = {};
    while (t->count > 0) {
        const struct question q = t->questions[--t->count];
        struct bytes data = bytes_of(t->list_bytes.data, t->list_bytes.size);
        if (digest_compare(&q.digest, &t->list) != 0) {
            const struct image_chunk *c = t->image.content.chunks;
            while (digest_compare(&q.digest, &c->digest) != 0) {
                c++;
            }
            assert_true(status_is_ok(image_built_chunk(&t->image, c, &chunk, nullptr)));
            data = bytes_of(chunk.data, chunk.size);
            t->fetched++;
        }
        image_store_chunk(t->store, q.ticket, status_ok(), data, "");
    }
    buffer_close(&chunk);
}

static void store_open(struct storing *t)
{
    const struct image_env env = {t, ask, nullptr};
    struct errmsg msg = {""};
    assert_true(status_is_ok(
        image_store_open(&t->store, &t->nodes.loop, t->data, (uint64_t)256 * KIT_MIB, &env, &msg)));
}

/* Makes the source directory the image that is wanted. */
static void build(struct storing *t)
{
    struct errmsg msg = {""};
    char source[PATH_BYTES];
    image_built_close(&t->image);
    const struct status built = image_build(folder_path(&t->nodes.folder, "source", source),
                                            IMAGE_IMPORTED, architecture_own(), &t->image, &msg);
    assert_string_equal(msg.text, "");
    assert_true(status_is_ok(built));
    assert_true(status_is_ok(image_map_list(&t->image.content, 0, &t->list_bytes)));
    const struct bytes list = bytes_of(t->list_bytes.data, t->list_bytes.size);
    assert_true(status_is_ok(digest_of(&list, 1, &t->list)));
    t->wanted = (struct image_wanted){
        .digest = t->image.digest,
        .lists = {t->image.bytes, t->image.content.count, bytes_of(t->list.v, sizeof t->list.v)}};
}

static void build_with_weights(struct storing *t, size_t bytes)
{
    char path[PATH_BYTES];
    const int fd = open(folder_path(&t->nodes.folder, "source/weights", path),
                        O_WRONLY | O_CREAT | O_CLOEXEC, 0644);
    kit_noise(fd, 0, bytes, 1);
    (void)close(fd);
    build(t);
}

static int setup(void **state)
{
    static struct storing t;
    spare_bytes = 0;
    t = (struct storing){.image = {.fd = -1}};
    nodes_open(&t.nodes);
    folder_put(&t.nodes.folder, "data");
    folder_put(&t.nodes.folder, "source");
    text_put(&t.nodes.folder, "source/word", "in the image");
    (void)folder_path(&t.nodes.folder, "data", t.data);
    build(&t);
    assert_int_equal(uv_idle_init(&t.nodes.loop, &t.scheduler), 0);
    t.scheduler.data = &t;
    assert_int_equal(uv_idle_start(&t.scheduler, on_idle), 0);
    store_open(&t);
    *state = &t;
    return 0;
}

static int teardown(void **state)
{
    struct storing *t = *state;
    size_t count;
    image_store_close(t->store);
    disk_budget_close(t->budget);
    uv_close((uv_handle_t *)&t->scheduler, nullptr);
    image_built_close(&t->image);
    buffer_close(&t->list_bytes);
    assert_int_equal(uv_run(&t->nodes.loop, UV_RUN_DEFAULT), 0);
    assert_true(status_is_ok(image_files_unmount_all(t->data, &count, nullptr)));
    nodes_close(&t->nodes);
    return 0;
}

static void on_done(void *data, struct status s, const char *)
{
    struct storing *t = data;
    t->said = s;
    t->done = true;
}

/* Until it is mounted. */
static void get(struct storing *t)
{
    struct errmsg msg = {""};
    bool here;
    t->done = false;
    t->wait = (struct image_wait){.done = on_done, .data = t};
    assert_true(status_is_ok(image_store_get(t->store, &t->wanted, &t->wait, &here, &msg)));
    assert_false(here);
    NODES_UNTIL(&t->nodes, t->done);
    assert_true(status_is_ok(t->said));
    assert_int_equal(image_store_stats(t->store).mounted, 1);
}

static void need_mounts(void)
{
    struct errmsg msg = {""};
    if (!status_is_ok(image_file_able(&msg))) {
        print_message("%s\n", msg.text);
        skip();
    }
}

/* Zip archives, which functions make of such files, begin with 1980. */
static void its_files_are_of_1980(void **state)
{
    struct storing *t = *state;
    char root[IMAGE_STORE_PATH_BYTES];
    char path[IMAGE_STORE_PATH_BYTES + 8];
    struct stat st;
    struct tm date;
    need_mounts();
    get(t);
    image_store_root(t->store, &t->image.digest, root);
    (void)snprintf(path, sizeof path, "%s/word", root);
    assert_int_equal(stat(path, &st), 0);
    st.st_mtime -= (time_t)12 * 3600; /* in the last zone of the day */
    assert_non_null(gmtime_r(&st.st_mtime, &date));
    assert_int_equal(date.tm_year, 80);
}

static void an_image_is_mounted_while_somebody_holds_it(void **state)
{
    struct storing *t = *state;
    need_mounts();
    get(t);
    image_store_put(t->store, &t->image.digest);
    NODES_UNTIL(&t->nodes, !image_file_mounted(image_store_folder(t->store), &t->image.digest));
    get(t);
}

/* An agent begins anew, finds the image mounted and nobody in it, and unmounts it just when a start
 * wants it: what it has not checked itself is checked, and mounted again. */
static void an_image_is_wanted_while_it_is_unmounted(void **state)
{
    struct storing *t = *state;
    need_mounts();
    get(t);
    image_store_close(t->store);
    store_open(t);
    assert_int_equal(image_store_stats(t->store).mounted, 1);
    image_store_settle(t->store);
    get(t);
}

/* A file that nobody uses is removed, or spoilt: the next start fetches it again. */
static void a_lost_or_damaged_file_is_fetched_again(void **state)
{
    struct storing *t = *state;
    char path[IMAGE_FILE_PATH_BYTES];
    need_mounts();
    get(t);
    image_file_path(image_store_folder(t->store), &t->image.digest, "erofs", path);
    for (int damaged = 0; damaged < 2; damaged++) {
        image_store_put(t->store, &t->image.digest);
        NODES_UNTIL(&t->nodes, image_store_stats(t->store).mounted == 0);
        if (damaged == 0) {
            assert_int_equal(unlink(path), 0);
        } else {
            assert_int_equal(truncate(path, 0), 0);
        }
        get(t);
    }
}

static void let_go(struct storing *t)
{
    image_store_put(t->store, &t->image.digest);
    NODES_UNTIL(&t->nodes,
                image_store_stats(t->store).mounted == 0 && image_store_is_idle(t->store));
    t->fetched = 0;
}

static void a_new_version_takes_its_chunks_from_the_old_one(void **state)
{
    struct storing *t = *state;
    need_mounts();
    build_with_weights(t, (size_t)8 * KIT_MIB);
    get(t);
    assert_int_equal(t->fetched, t->image.content.count);
    let_go(t);
    text_put(&t->nodes.folder, "source/added", "it moves the weights by a block");
    build(t);
    get(t);
    assert_in_range(t->fetched, 1, t->image.content.count / 5);
}

/* At the first try the other image is still in use. */
static void the_next_try_of_a_fetch_evicts_for_a_full_disk(void **state)
{
    struct storing *t = *state;
    const struct digest other = t->image.digest;
    struct errmsg msg = {""};
    bool here;
    need_mounts();
    get(t);
    build_with_weights(t, KIT_MIB);
    assert_true(status_is_ok(disk_budget_open(&t->budget, &t->nodes.loop, t->data)));
    image_store_use_budget(t->store, t->budget);
    t->unreachable = true;
    assert_int_equal(image_store_get(t->store, &t->wanted, &t->wait, &here, &msg).code,
                     STATUS_UNAVAILABLE);
    spare_bytes = t->wanted.lists.bytes - 1;
    assert_int_equal(image_store_get(t->store, &t->wanted, &t->wait, &here, &msg).code,
                     STATUS_LIMIT);
    assert_true(image_store_has(t->store, &other));
    image_store_put(t->store, &other);
    NODES_UNTIL(&t->nodes, image_store_is_idle(t->store));
    t->unreachable = false;
    get(t);
    assert_false(image_store_has(t->store, &other));
}

static void an_idle_layer_stays_mounted_until_it_is_evicted(void **state)
{
    struct storing *t = *state;
    const struct digest layer = t->image.digest;
    bool here = false;
    need_mounts();
    assert_true(status_is_ok(disk_budget_open(&t->budget, &t->nodes.loop, t->data)));
    image_store_use_budget(t->store, t->budget);
    t->wanted.stays_mounted = true;
    get(t);
    image_store_put(t->store, &layer);
    assert_true(status_is_ok(image_store_get(t->store, &t->wanted, &t->wait, &here, nullptr)));
    assert_true(here);
    image_store_put(t->store, &layer);
    build_with_weights(t, KIT_MIB);
    spare_bytes = t->wanted.lists.bytes - 1;
    get(t);
    NODES_UNTIL(&t->nodes, image_store_is_idle(t->store));
    assert_false(image_store_has(t->store, &layer));
    assert_false(image_file_mounted(image_store_folder(t->store), &layer));
}

static void on_counted(void *data, struct status, const char *)
{
    ++*(unsigned *)data;
}

/* The digests are made up, so each fetch fails at its end, and the next one begins. */
static void a_start_fetches_a_few_images_at_a_time(void **state)
{
    enum { IMAGES = IMAGE_STORE_FETCHES_MAX + 3 };
    struct storing *t = *state;
    struct image_wait waits[IMAGES];
    unsigned ended = 0;
    bool here;
    for (unsigned k = 0; k < IMAGES; k++) {
        /* The last image is for another start, which does not wait for the first. */
        waits[k] = (struct image_wait){
            .done = on_counted, .data = &ended, .start = k + 1 < IMAGES ? t : nullptr};
        t->wanted.digest.v[0]++;
        assert_true(status_is_ok(image_store_get(t->store, &t->wanted, &waits[k], &here, nullptr)));
    }
    assert_int_equal(t->count, IMAGE_STORE_FETCHES_MAX + 1);
    NODES_UNTIL(&t->nodes, ended == IMAGES);
}

static void an_image_that_nobody_awaits_any_longer_reserves_no_space(void **state)
{
    enum { PAUSED = IMAGE_STORE_FETCHES_MAX, IMAGES = PAUSED + 1 };
    struct storing *t = *state;
    const struct image_env env = {t, ask, nullptr};
    struct image_wait waits[IMAGES];
    unsigned ended = 0;
    bool here;
    image_store_close(t->store);
    assert_true(status_is_ok(image_store_open(&t->store, &t->nodes.loop, t->data,
                                              IMAGES * t->image.bytes, &env, nullptr)));
    assert_true(status_is_ok(disk_budget_open(&t->budget, &t->nodes.loop, t->data)));
    image_store_use_budget(t->store, t->budget);
    for (unsigned k = 0; k < IMAGES; k++) {
        waits[k] = (struct image_wait){.done = on_counted, .data = &ended, .start = t};
        t->wanted.digest.v[0]++;
        assert_true(status_is_ok(image_store_get(t->store, &t->wanted, &waits[k], &here, nullptr)));
    }
    image_store_forget(t->store, &t->wanted.digest, &waits[PAUSED]);
    t->wanted.digest.v[0]++;
    assert_true(
        status_is_ok(image_store_get(t->store, &t->wanted, &waits[PAUSED], &here, nullptr)));
    NODES_UNTIL(&t->nodes, ended == IMAGES);
}

static void on_damaged(void *data, const struct digest *image)
{
    struct storing *t = data;
    assert_int_equal(digest_compare(image, &t->image.digest), 0);
    t->damaged++;
}

/* Flips a bit of the weights while no agent runs. */
static void damage_at_rest(struct storing *t)
{
    char path[IMAGE_FILE_PATH_BYTES];
    uint8_t byte;
    get(t);
    let_go(t);
    image_file_path(image_store_folder(t->store), &t->image.digest, "erofs", path);
    image_store_close(t->store);
    const int fd = open(path, O_RDWR | O_CLOEXEC);
    assert_int_equal(pread(fd, &byte, 1, (off_t)t->image.bytes / 2), 1);
    byte ^= 1;
    assert_int_equal(pwrite(fd, &byte, 1, (off_t)t->image.bytes / 2), 1);
    (void)close(fd);
    store_open(t);
}

static void a_small_image_is_repaired_before_its_mount(void **state)
{
    struct storing *t = *state;
    need_mounts();
    build_with_weights(t, KIT_MIB);
    damage_at_rest(t);
    get(t);
    assert_int_equal(t->fetched, 1);
    assert_false(image_store_is_scrubbing(t->store, &t->image.digest));
}

static void a_large_image_is_mounted_at_once_and_repaired_by_its_scrub(void **state)
{
    struct storing *t = *state;
    const struct image_watcher watcher = {t, on_damaged, nullptr};
    need_mounts();
    build_with_weights(t, IMAGE_STORE_SMALL_BYTES);
    damage_at_rest(t);
    get(t);
    assert_int_equal(t->fetched, 0);
    assert_true(image_store_is_scrubbing(t->store, &t->image.digest));
    image_store_tick(t->store, false, watcher);
    NODES_UNTIL(&t->nodes, t->damaged == 1);
    image_store_put(t->store, &t->image.digest);
    get(t);
    assert_int_equal(t->fetched, 1);
    /* The next agent finds it intact. */
    let_go(t);
    image_store_close(t->store);
    store_open(t);
    get(t);
    image_store_tick(t->store, false, watcher);
    NODES_UNTIL(&t->nodes, !image_store_is_scrubbing(t->store, &t->image.digest));
    assert_int_equal(t->damaged, 1);
}

#define STORE_TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        STORE_TEST(its_files_are_of_1980),
        STORE_TEST(an_image_is_mounted_while_somebody_holds_it),
        STORE_TEST(an_image_is_wanted_while_it_is_unmounted),
        STORE_TEST(a_lost_or_damaged_file_is_fetched_again),
        STORE_TEST(a_new_version_takes_its_chunks_from_the_old_one),
        STORE_TEST(the_next_try_of_a_fetch_evicts_for_a_full_disk),
        STORE_TEST(an_idle_layer_stays_mounted_until_it_is_evicted),
        STORE_TEST(a_start_fetches_a_few_images_at_a_time),
        STORE_TEST(an_image_that_nobody_awaits_any_longer_reserves_no_space),
        STORE_TEST(a_small_image_is_repaired_before_its_mount),
        STORE_TEST(a_large_image_is_mounted_at_once_and_repaired_by_its_scrub),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
