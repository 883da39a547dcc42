/* Runs and sweeps in a directory. The linker wraps the calls that list, store and remove a file, so
 * that a test can switch between leaders there, or lock the files. */
#include "scheduler/backup/object_store.h"

#include "common/check.h"

#include <dirent.h>
#include <errno.h>
#include <ftw.h>
#include <pthread.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#define OK(call) CHECK(status_is_ok(call))

enum { LEADERS = 3, ROUNDS = 4, SEEDS = 100, IDS = 3, A = 1, B = 2, C = 4 };

static const struct name cluster = {"prod"};
static struct world {
    char directory[64];
    struct target *target;
    uint64_t now_ms, index;
    unsigned uploads, random;
    const char *locked; /* Files whose names begin with it cannot be removed. */
    bool acknowledged[LEADERS * ROUNDS + 1];
    struct leader {
        pthread_t thread;
        sem_t resumed;
        uint64_t origin, term;
        bool ended;
    } leaders[LEADERS];
    sem_t paused;
} w;
static thread_local struct leader *self;

static void pause_sometimes(void)
{
    if (self != nullptr && rand_r(&w.random) % 8 == 0) {
        CHECK(sem_post(&w.paused) == 0 && sem_wait(&self->resumed) == 0);
    }
}

DIR *real_fdopendir(int fd) __asm__("__real_fdopendir");
int real_unlinkat(int dir, const char *name, int flags) __asm__("__real_unlinkat");
DIR *on_fdopendir(int fd) __asm__("__wrap_fdopendir");
int on_unlinkat(int dir, const char *name, int flags) __asm__("__wrap_unlinkat");
int on_fsync(int fd) __asm__("__wrap_fsync");

DIR *on_fdopendir(int fd)
{
    pause_sometimes();
    return real_fdopendir(fd);
}

int on_unlinkat(int dir, const char *name, int flags)
{
    pause_sometimes();
    errno = EPERM;
    return w.locked != nullptr && strncmp(name, w.locked, strlen(w.locked)) == 0
               ? -1
               : real_unlinkat(dir, name, flags);
}

int on_fsync(int)
{
    pause_sometimes();
    return 0;
}

static int setup(void **)
{
    static const atomic_bool never;
    char to[96];
    w = (struct world){.directory = "/tmp/skep-objects.XXXXXX", .now_ms = UINT64_C(1700000000000)};
    CHECK(mkdtemp(w.directory) != nullptr);
    (void)snprintf(to, sizeof to, "file:%s", w.directory);
    OK(target_open(&w.target, &(struct config_backup){.to = to}, &cluster, &never, nullptr));
    return 0;
}

static int entry_remove(const char *path, const struct stat *, int, struct FTW *)
{
    return remove(path);
}

static int teardown(void **)
{
    target_close(w.target);
    return nftw(w.directory, entry_remove, 4, FTW_DEPTH | FTW_PHYS);
}

struct attempt {
    char name[TARGET_NAME_BYTES];
    uint64_t index;
    struct object_actor actor;
    struct object_run *run;
};

/* Starts a run with an object for each bit of ids. */
static void begin(struct attempt *a, uint64_t origin, uint64_t term, unsigned ids)
{
    w.now_ms += 1000;
    *a = (struct attempt){.index = ++w.index, .actor = {origin, term, w.now_ms}};
    target_name(&cluster, w.now_ms, a->index, true, a->name);
    OK(object_run_open(&a->run, w.target, a->name, a->actor, nullptr));
    for (unsigned i = 0; i < IDS; i++) {
        const uint8_t id[BACKUP_OBJECT_ID_BYTES] = {(uint8_t)i};
        bool reused = true;
        if ((ids >> i & 1) != 0) {
            OK(object_run_reuse(a->run, id, &reused, nullptr));
        }
        if (!reused) {
            OK(object_run_put(a->run, id, bytes_of(id, sizeof id), nullptr));
            w.uploads++;
        }
    }
}

/* Stores the backup. After a success, keeps only the newest backups, and sweeps. */
static enum status_code finish(struct attempt *a, size_t keep)
{
    const struct backup_header header = {.objects = object_run_table(a->run)};
    struct target_upload *file = nullptr;
    struct backup_writer *writer = nullptr;
    struct target_list list;
    OK(target_upload_open(&file, w.target, a->name, 0, nullptr));
    OK(backup_writer_open(&writer, target_upload_sink(file), &header, nullptr, nullptr));
    const struct status s = object_run_commit(a->run, file, nullptr);
    backup_writer_close(writer);
    target_upload_close(file);
    w.acknowledged[a->index] = status_is_ok(s);
    object_run_close(a->run);
    if (!status_is_ok(s)) {
        return s.code;
    }
    OK(target_list(w.target, &list, nullptr));
    OK(target_retain(w.target, &list, 0, keep, a->name, nullptr));
    target_list_close(&list);
    return object_store_sweep(w.target, a->actor, nullptr).code;
}

static void store(uint64_t term, unsigned ids, size_t keep)
{
    struct attempt a;
    begin(&a, 1, term, ids);
    assert_int_equal(finish(&a, keep), STATUS_OK);
}

static bool kept_are_whole(void)
{
    struct target_list list;
    struct backup_objects table = {.count = 0};
    struct buffer content = {};
    bool whole = true;
    OK(target_list(w.target, &list, nullptr));
    for (size_t i = 0; i < list.count; i++) {
        if (w.acknowledged[list.items[i].index]) {
            OK(object_store_table(w.target, list.items[i].name, &table, nullptr));
        }
    }
    for (size_t i = 0; i < table.count && whole; i++) {
        whole = status_is_ok(object_store_get(w.target, &table.items[i], &content, nullptr));
    }
    buffer_close(&content);
    backup_objects_close(&table);
    target_list_close(&list);
    return whole;
}

static struct status file_count(void *count, const char *, uint64_t)
{
    ++*(unsigned *)count;
    return status_ok();
}

static void expect(unsigned uploads, unsigned objects)
{
    unsigned count = 0;
    OK(target_visit(w.target, "prod.objects/0", (struct target_visitor){&count, file_count},
                    nullptr));
    assert_int_equal(w.uploads, uploads);
    assert_int_equal(count, objects);
    assert_true(kept_are_whole());
}

static void an_object_is_stored_once_and_goes_with_its_last_backup(void **)
{
    store(1, A | B, 2);
    store(1, A, 2);
    expect(2, 2);
    store(1, A, 2);
    expect(2, 1);
}

static void an_object_is_renewed_at_its_age_limit(void **)
{
    store(1, A, 1);
    w.now_ms += OBJECT_REUSE_MS - 2000;
    store(1, A, 1);
    expect(1, 1);
    store(1, A, 1);
    expect(2, 1);
}

static void an_old_object_stands_in_for_lost_chunks(void **)
{
    const uint8_t id[BACKUP_OBJECT_ID_BYTES] = {};
    struct attempt a;
    bool reused;
    store(1, A, 1);
    w.now_ms += OBJECT_REUSE_MS;
    begin(&a, 1, 1, 0);
    OK(object_run_rescue(a.run, id, &reused, nullptr));
    assert_true(reused);
    assert_int_equal(finish(&a, 1), STATUS_OK);
    store(1, A, 1); /* The copy is new enough to be reused. */
    expect(1, 1);
}

static void an_object_that_a_reader_found_damaged_is_replaced(void **)
{
    char path[TARGET_PATH_BYTES] = "prod.objects/";
    struct target_list list;
    struct backup_objects table = {.count = 0};
    bool latest_damaged;
    unsigned files = 0;
    store(1, A | B, 1);
    OK(target_list(w.target, &list, nullptr));
    OK(object_store_table(w.target, list.items[0].name, &table, nullptr));
    backup_object_name(&table.items[1], path + strlen(path));
    OK(target_put(w.target, path, bytes_of(path, table.items[1].bytes), nullptr));
    assert_false(kept_are_whole());
    assert_int_equal(object_store_check(w.target, &list, list.items, &latest_damaged, nullptr).code,
                     STATUS_CORRUPT);
    assert_true(latest_damaged);
    store(2, A | B, 1);
    expect(3, 2);
    store(2, A | B, 1);
    OK(target_visit(w.target, "prod.objects/", (struct target_visitor){&files, file_count},
                    nullptr));
    assert_int_equal(files, 2); /* The mark is gone too. */
    backup_objects_close(&table);
    target_list_close(&list);
}

static size_t keep_of(const struct target_list *list)
{
    size_t keep = 1;
    OK(object_store_keep_intact(w.target, list, true, &keep, nullptr));
    return keep;
}

static void an_intact_backup_is_spared_and_a_wrong_mark_is_removed(void **)
{
    char path[TARGET_PATH_BYTES] = "prod.objects/";
    struct target_list list;
    struct backup_objects table = {.count = 0};
    bool latest_damaged;
    for (unsigned i = 0; i < 4; i++) {
        store(1, i < 2 ? A : A | B, 4);
    }
    OK(target_list(w.target, &list, nullptr));
    OK(object_store_table(w.target, list.items[0].name, &table, nullptr));
    const struct backup_object *b = &table.items[1];
    backup_object_name(b, path + strlen(path));
    OK(target_put(w.target, path, bytes_of(path, b->bytes), nullptr));
    assert_false(kept_are_whole());
    assert_int_equal(keep_of(&list), 3);
    assert_int_equal(keep_of(&(struct target_list){.items = list.items, .count = 2}), 1);

    OK(target_put(w.target, path, bytes_of(b->id, b->bytes), nullptr));
    OK(object_store_check(w.target, &list, list.items, &latest_damaged, nullptr));
    assert_int_equal(keep_of(&list), 1);
    store(1, A | B, 1);
    expect(2, 2);
    backup_objects_close(&table);
    target_list_close(&list);
}

static void a_new_leader_continues_the_upload_and_the_former_leader_fails(void **)
{
    struct attempt former;
    begin(&former, 1, 1, A | B);
    store(2, A, 2);
    assert_int_equal(finish(&former, 2), STATUS_CONFLICT);
    expect(2, 1);
}

static void a_sweep_spares_the_runs_of_newer_leaders_and_other_clusters(void **)
{
    struct attempt newer, foreign;
    begin(&newer, 1, 3, A);
    begin(&foreign, 2, 1, B);
    store(2, C, 3);
    assert_int_equal(finish(&newer, 3), STATUS_OK);
    assert_int_equal(finish(&foreign, 3), STATUS_OK);
    expect(3, 3);
}

static void the_run_of_a_lost_cluster_expires(void **)
{
    struct attempt lost;
    begin(&lost, 2, 1, B);
    object_run_close(lost.run);
    w.now_ms += OBJECT_RUN_MS - 2000;
    store(1, A, 1);
    expect(2, 2);
    store(1, A, 1);
    expect(2, 1);
}

static void locked_files_stop_neither_backups_nor_other_removals(void **)
{
    struct attempt a;
    store(1, A | B, 1);
    w.locked = "00";
    begin(&a, 1, 1, C);
    assert_int_equal(finish(&a, 1), STATUS_DENIED);
    expect(3, 2);
    w.locked = "writing-";
    store(1, C, 1);
    expect(3, 1);
}

/* The removal that fails here could also be one that is still on its way. */
static void an_object_that_a_sweep_has_chosen_is_not_used_again(void **)
{
    struct attempt a;
    store(1, A, 1);
    w.locked = "00";
    begin(&a, 1, 1, B);
    assert_int_equal(finish(&a, 1), STATUS_DENIED);
    w.locked = nullptr;
    store(2, A, 1);
    expect(3, 1);
}

static void a_backup_of_a_later_format_stops_the_sweep(void **)
{
    struct attempt a;
    store(1, A, 1);
    OK(target_put(w.target, "prod-20240101T000000Z-0.skepbackup", bytes_of("SKEPBKUP\4\0\0\0", 12),
                  nullptr));
    begin(&a, 1, 1, B);
    assert_int_equal(finish(&a, 2), STATUS_UNSUPPORTED);
    expect(2, 2);
}

static void a_table_of_many_objects_is_read_whole(void **)
{
    enum { COUNT = 1000 };
    struct attempt a;
    begin(&a, 1, 1, 0);
    for (unsigned i = 0; i < COUNT; i++) {
        const uint8_t id[BACKUP_OBJECT_ID_BYTES] = {(uint8_t)(i >> 8), (uint8_t)i};
        OK(object_run_put(a.run, id, bytes_of(id, sizeof id), nullptr));
    }
    assert_int_equal(finish(&a, 1), STATUS_OK);
    expect(0, COUNT);
}

static void *lead(void *leader)
{
    self = leader;
    CHECK(sem_wait(&self->resumed) == 0);
    for (unsigned i = 0; i < ROUNDS; i++) {
        struct attempt a;
        begin(&a, self->origin, self->term, (unsigned)rand_r(&w.random) % (1U << IDS));
        const enum status_code code = finish(&a, 1 + (size_t)rand_r(&w.random) % 2);
        CHECK(code == STATUS_OK || (code == STATUS_CONFLICT && self == &w.leaders[0]));
    }
    self->ended = true;
    CHECK(sem_post(&w.paused) == 0);
    return nullptr;
}

/* A former leader, its successor, and another cluster's leader take turns at random. */
static bool race(unsigned seed)
{
    bool whole = true;
    w.random = seed;
    CHECK(sem_init(&w.paused, 0, 0) == 0);
    for (unsigned i = 0; i < LEADERS; i++) {
        struct leader *l = &w.leaders[i];
        *l = (struct leader){.origin = 1 + i / 2, .term = 1 + i};
        CHECK(sem_init(&l->resumed, 0, 0) == 0 &&
              pthread_create(&l->thread, nullptr, lead, l) == 0);
    }
    for (unsigned ended = 0; ended < LEADERS;) {
        struct leader *l = &w.leaders[rand_r(&w.random) % LEADERS];
        for (int turns = rand_r(&w.random) % 6; turns > 0 && !l->ended; turns--) {
            CHECK(sem_post(&l->resumed) == 0 && sem_wait(&w.paused) == 0);
            whole = whole && kept_are_whole();
            ended += l->ended && pthread_join(l->thread, nullptr) == 0;
        }
    }
    return whole;
}

static void no_order_of_three_leaders_damages_a_kept_backup(void **state)
{
    for (unsigned seed = 0; seed < SEEDS; seed++) {
        if (!race(seed)) {
            fail_msg("seed %u damages a backup", seed);
        }
        assert_int_equal(teardown(state), 0);
        assert_int_equal(setup(state), 0);
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(an_old_object_stands_in_for_lost_chunks, setup, teardown),
        TEST(an_object_is_stored_once_and_goes_with_its_last_backup),
        TEST(an_object_is_renewed_at_its_age_limit),
        TEST(an_object_that_a_reader_found_damaged_is_replaced),
        TEST(an_intact_backup_is_spared_and_a_wrong_mark_is_removed),
        TEST(a_new_leader_continues_the_upload_and_the_former_leader_fails),
        TEST(a_sweep_spares_the_runs_of_newer_leaders_and_other_clusters),
        TEST(the_run_of_a_lost_cluster_expires),
        TEST(locked_files_stop_neither_backups_nor_other_removals),
        TEST(an_object_that_a_sweep_has_chosen_is_not_used_again),
        TEST(a_backup_of_a_later_format_stops_the_sweep),
        TEST(a_table_of_many_objects_is_read_whole),
        TEST(no_order_of_three_leaders_damages_a_kept_backup),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
