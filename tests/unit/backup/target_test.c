/* The names of backups, and how a target stores, lists and removes backups. */
#include "common/mem.h"
#include "scheduler/backup/target.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

static const struct name cluster = {"prod"};

/* 2027-01-31T08:30:05Z */
static const uint64_t when_ms = UINT64_C(1801384205) * 1000;
#define DAY_MS (UINT64_C(24) * 3600 * 1000)

struct place {
    char folder[64], to[96];
    struct config_backup config;
    atomic_bool canceled;
    struct target *target;
    struct bytes content;
};

static int setup(void **state)
{
    struct place *p = mem_must(mem_zalloc(1, sizeof *p));
    (void)snprintf(p->folder, sizeof p->folder, "/tmp/skep-target.XXXXXX");
    assert_non_null(mkdtemp(p->folder));
    (void)snprintf(p->to, sizeof p->to, "file:%s", p->folder);
    p->config = (struct config_backup){.to = p->to, .keep = 2};
    assert_int_equal(target_open(&p->target, &p->config, &cluster, &p->canceled, nullptr).code,
                     STATUS_OK);
    p->content = bytes_of("a backup", 8);
    *state = p;
    return 0;
}

static int teardown(void **state)
{
    struct place *p = *state;
    struct target_list list = {.count = 0};
    (void)chmod(p->folder, 0700);
    if (status_is_ok(target_list(p->target, &list, nullptr))) {
        for (size_t i = 0; i < list.count; i++) {
            status_ignore(target_remove(p->target, list.items[i].name, nullptr));
        }
    }
    target_list_close(&list);
    target_close(p->target);
    int removed = rmdir(p->folder);
    mem_free(p);
    return removed;
}

static void put(struct place *p, uint64_t index)
{
    char name[TARGET_NAME_BYTES];
    target_name(&cluster, when_ms + index * 1000, index, true, name);
    assert_int_equal(target_put(p->target, name, p->content, nullptr).code, STATUS_OK);
}

static void names_tell_time_and_index(void **)
{
    char name[TARGET_NAME_BYTES];
    struct target_entry e;
    target_name(&cluster, when_ms + 999, 77, true, name);
    assert_string_equal(name, "prod-20270131T083005Z-77.skepbackup");
    assert_true(target_name_parse(&cluster, name, strlen(name), &e));
    assert_int_equal(e.time_ms, when_ms);
    assert_int_equal(e.index, 77);
    assert_true(e.payloads);
}

static void names_tell_whether_there_are_payloads(void **)
{
    char name[TARGET_NAME_BYTES];
    struct target_entry e;
    target_name(&cluster, when_ms, 77, false, name);
    assert_string_equal(name, "prod-20270131T083005Z-77.no-payloads.skepbackup");
    assert_true(target_name_parse(&cluster, name, strlen(name), &e));
    assert_int_equal(e.index, 77);
    assert_false(e.payloads);
}

static void other_names_are_not_ours(void **)
{
    static const char *const names[] = {
        "",
        "prod",
        "prod-",
        "prod-20270131T083005Z-.skepbackup",
        "prod-20270131T083005Z-7.skepbackup.new",
        "prod-20270131T083005Z-7.skep",
        "prod-20271331T083005Z-7.skepbackup",
        "prod-20270230T083005Z-7.skepbackup",
        "prod-20270131T243005Z-7.skepbackup",
        "prod-20270131 083005Z-7.skepbackup",
        "prod2-20270131T083005Z-7.skepbackup",
        "test-20270131T083005Z-7.skepbackup",
        ".new.prod-20270131T083005Z-7.skepbackup",
        "prod-20270131T083005Z-99999999999999999999.skepbackup",
        "prod-20270131T083005Z--7.skepbackup",
        "prod-20270131T083005Z-7.no-payloads",
    };
    for (size_t i = 0; i < countof(names); i++) {
        struct target_entry e;
        assert_false(target_name_parse(&cluster, names[i], strlen(names[i]), &e));
    }
}

static void a_folder_lists_newest_first(void **state)
{
    struct place *p = *state;
    struct target_list list;
    put(p, 1);
    put(p, 3);
    put(p, 2);
    assert_int_equal(target_list(p->target, &list, nullptr).code, STATUS_OK);
    assert_int_equal(list.count, 3);
    assert_int_equal(list.items[0].index, 3);
    assert_int_equal(list.items[2].index, 1);
    assert_int_equal(list.items[0].bytes, 8);
    target_list_close(&list);
}

static void the_newest_is_not_one_of_the_future(void **)
{
    struct target_entry items[] = {{.time_ms = 9000}, {.time_ms = 5000}, {.time_ms = 1000}};
    const struct target_list l = {.items = items, .count = 3};
    assert_int_equal(target_list_age_ms(&l, 9000), 0);
    assert_int_equal(target_list_age_ms(&l, 8999), 3999);
    assert_int_equal(target_list_age_ms(&l, 999), UINT64_MAX);
    assert_int_equal(target_list_age_ms(&(struct target_list){.count = 0}, 9000), UINT64_MAX);
}

static void those_made_since_a_time_are_counted_with_that_time(void **)
{
    struct target_entry items[] = {{.time_ms = 9000}, {.time_ms = 5000}, {.time_ms = 1000}};
    const struct target_list l = {.items = items, .count = 3};
    assert_int_equal(target_list_since(&l, 0), 3);
    assert_int_equal(target_list_since(&l, 5000), 2);
    assert_int_equal(target_list_since(&l, 5001), 1);
    assert_int_equal(target_list_since(&l, 9001), 0);
}

static void a_folder_keeps_what_is_not_ours(void **state)
{
    struct place *p = *state;
    struct target_list list;
    char path[128];
    (void)snprintf(path, sizeof path, "%s/notes.txt", p->folder);
    (void)close(open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
    put(p, 1);
    assert_int_equal(target_list(p->target, &list, nullptr).code, STATUS_OK);
    assert_int_equal(list.count, 1);
    target_list_close(&list);
    assert_int_equal(unlink(path), 0);
}

static void what_is_stored_is_the_whole_file(void **state)
{
    struct place *p = *state;
    char name[TARGET_NAME_BYTES], path[256], text[16] = "";
    struct stat st;
    put(p, 1);
    target_name(&cluster, when_ms + 1000, 1, true, name);
    (void)snprintf(path, sizeof path, "%s/%s", p->folder, name);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    assert_int_equal(read(fd, text, sizeof text), 8);
    assert_string_equal(text, "a backup");
    assert_int_equal(fstat(fd, &st), 0);
    assert_int_equal(st.st_mode & 0777, 0600);
    (void)close(fd);
}

static void a_failed_put_leaves_nothing(void **state)
{
    struct place *p = *state;
    struct target_list list;
    char name[TARGET_NAME_BYTES];
    target_name(&cluster, when_ms, 9, true, name);
    atomic_store(&p->canceled, true);
    assert_int_equal(target_put(p->target, name, p->content, nullptr).code, STATUS_CANCELED);
    atomic_store(&p->canceled, false);
    struct target_upload *u = nullptr;
    assert_int_equal(target_upload_open(&u, p->target, name, 80, nullptr).code, STATUS_OK);
    assert_int_equal(target_upload_sink(u).write(u, p->content, nullptr).code, STATUS_OK);
    target_upload_close(u);
    assert_int_equal(target_list(p->target, &list, nullptr).code, STATUS_OK);
    assert_int_equal(list.count, 0);
    target_list_close(&list);
}

static void a_folder_is_tried_and_left_as_it_was(void **state)
{
    struct place *p = *state;
    struct errmsg msg = {""};
    assert_int_equal(target_try(p->target, &msg).code, STATUS_OK);
    assert_int_equal(rmdir(p->folder), 0);
    assert_int_equal(target_try(p->target, &msg).code, STATUS_NOT_FOUND);
    assert_non_null(strstr(msg.text, p->folder));
    assert_int_equal(mkdir(p->folder, 0700), 0);
}

static void make(const struct place *p, const char *name, time_t age_s)
{
    char path[256];
    const struct timespec then = {.tv_sec = time(nullptr) - age_s};
    const struct timespec times[2] = {then, then};
    (void)snprintf(path, sizeof path, "%s/%s", p->folder, name);
    (void)close(open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
    assert_int_equal(utimensat(AT_FDCWD, path, times, 0), 0);
}

static int removed(const struct place *p, const char *name)
{
    char path[256];
    (void)snprintf(path, sizeof path, "%s/%s", p->folder, name);
    return unlink(path);
}

static void what_a_killed_scheduler_was_writing_is_removed_after_an_hour(void **state)
{
    struct place *p = *state;
    struct target_list list;
    make(p, ".new.prod-20270131T083005Z-7.skepbackup", TARGET_NEW_S + 60);
    make(p, ".new.prod-20270131T083005Z-8.skepbackup", TARGET_NEW_S - 60);
    make(p, ".new.test-20270131T083005Z-7.skepbackup", TARGET_NEW_S + 60);
    make(p, ".new.prod-notes", TARGET_NEW_S + 60);
    assert_int_equal(target_list(p->target, &list, nullptr).code, STATUS_OK);
    assert_int_equal(removed(p, ".new.prod-20270131T083005Z-7.skepbackup"), 0); /* no time yet */
    make(p, ".new.prod-20270131T083005Z-7.skepbackup", TARGET_NEW_S + 60);
    target_set_time(p->target, (uint64_t)time(nullptr) * 1000);
    assert_int_equal(target_list(p->target, &list, nullptr).code, STATUS_OK);
    assert_int_equal(list.count, 0);
    target_list_close(&list);
    assert_int_equal(removed(p, ".new.prod-20270131T083005Z-7.skepbackup"), -1);
    assert_int_equal(removed(p, ".new.prod-20270131T083005Z-8.skepbackup"), 0);
    assert_int_equal(removed(p, ".new.test-20270131T083005Z-7.skepbackup"), 0);
    assert_int_equal(removed(p, ".new.prod-notes"), 0);
}

/* Two schedulers made one of the same state in the same second. */
static void what_another_scheduler_writes_is_left_to_it(void **state)
{
    struct place *p = *state;
    struct target_list list;
    char name[TARGET_NAME_BYTES];
    target_name(&cluster, when_ms, 7, true, name);
    make(p, ".new.prod-20270131T083005Z-7.skepbackup", 0);
    assert_int_equal(target_put(p->target, name, p->content, nullptr).code, STATUS_EXISTS);
    assert_int_equal(target_list(p->target, &list, nullptr).code, STATUS_OK);
    assert_int_equal(list.count, 0);
    target_list_close(&list);
    assert_int_equal(removed(p, ".new.prod-20270131T083005Z-7.skepbackup"), 0);
}

/* Their indexes are 1 to 9; what lies there, newest first. */
static void holds(struct place *p, const char *indexes)
{
    struct target_list list;
    char text[16] = "";
    assert_int_equal(target_list(p->target, &list, nullptr).code, STATUS_OK);
    for (size_t i = 0; i < list.count; i++) {
        text[i] = (char)('0' + list.items[i].index);
    }
    target_list_close(&list);
    assert_string_equal(text, indexes);
}

/* Puts one of that age, and keeps as many. */
static void put_and_retain(struct place *p, int64_t age_s, uint64_t index, size_t keep)
{
    struct target_list list;
    char name[TARGET_NAME_BYTES];
    target_name(&cluster, (uint64_t)(time(nullptr) - age_s) * 1000, index, true, name);
    assert_int_equal(target_put(p->target, name, p->content, nullptr).code, STATUS_OK);
    assert_int_equal(target_list(p->target, &list, nullptr).code, STATUS_OK);
    assert_int_equal(target_retain(p->target, &list, 0, keep, name, nullptr).code, STATUS_OK);
    assert_int_equal(list.count, keep);
    target_list_close(&list);
}

static void the_newest_stay(void **state)
{
    struct place *p = *state;
    put_and_retain(p, 400, 1, 1);
    put_and_retain(p, 300, 2, 2);
    put_and_retain(p, 200, 3, 2);
    holds(p, "32");
}

static void one_of_the_future_makes_way_for_what_was_stored_now(void **state)
{
    struct place *p = *state;
    put_and_retain(p, -4000, 1, 1);
    put_and_retain(p, -3000, 2, 2);
    put_and_retain(p, 0, 3, 2);
    holds(p, "13");
}

/* The leader changed while it was made, and the next one made its own. */
static void a_newer_one_of_another_scheduler_stays(void **state)
{
    struct place *p = *state;
    put_and_retain(p, 100, 2, 1);
    put_and_retain(p, 200, 1, 1);
    holds(p, "2");
}

/* Puts one that was made when_ms + index days. */
static void put_on_day(struct place *p, uint64_t index, bool payloads)
{
    char name[TARGET_NAME_BYTES];
    target_name(&cluster, when_ms + index * DAY_MS, index, payloads, name);
    assert_int_equal(target_put(p->target, name, p->content, nullptr).code, STATUS_OK);
}

/* Removes what is old on that day, of those that were made since another one. elsewhere: the day of
 * a backup in another place; 0: there is none. */
static void expire(struct place *p, uint64_t since, uint64_t day_ms, uint64_t elsewhere)
{
    struct target_list list;
    assert_int_equal(target_list(p->target, &list, nullptr).code, STATUS_OK);
    assert_int_equal(target_expire(p->target, &list, when_ms + since * DAY_MS, when_ms + day_ms,
                                   elsewhere == 0 ? 0 : when_ms + elsewhere * DAY_MS, nullptr)
                         .code,
                     STATUS_OK);
    size_t left = list.count;
    target_list_close(&list);
    assert_int_equal(target_list(p->target, &list, nullptr).code, STATUS_OK);
    assert_int_equal(list.count, left);
    target_list_close(&list);
}

static void backups_with_payloads_go_after_seven_days(void **state)
{
    struct place *p = *state;
    put_on_day(p, 1, true);
    put_on_day(p, 2, false);
    put_on_day(p, 3, true);
    put_on_day(p, 4, true);
    expire(p, 0, 8 * DAY_MS - 1, 0);
    holds(p, "4321");
    expire(p, 0, 8 * DAY_MS, 0);
    holds(p, "432");
    expire(p, 0, 10 * DAY_MS, 0);
    holds(p, "42");
}

static void a_backup_goes_with_its_oldest_invocation(void **state)
{
    struct place *p = *state;
    char name[TARGET_NAME_BYTES];
    struct target_entry e;
    target_name_since(&cluster, when_ms + 2 * DAY_MS, 2, when_ms, name);
    assert_string_equal(name, "prod-20270202T083005Z-2.since-20270131T083005Z.skepbackup");
    assert_true(target_name_parse(&cluster, name, strlen(name), &e));
    assert_true(e.payloads);
    assert_int_equal(e.spawned_ms, when_ms);
    for (size_t size = 0; size < strlen(name); size++) {
        assert_false(target_name_parse(&cluster, name, size, &e));
    }
    put_on_day(p, 1, false);
    assert_int_equal(target_put(p->target, name, p->content, nullptr).code, STATUS_OK);
    put_on_day(p, 3, true);
    target_stay(p->target, 4 * DAY_MS);
    expire(p, 0, 4 * DAY_MS - 1, 0);
    holds(p, "321");
    expire(p, 0, 4 * DAY_MS, 0);
    holds(p, "31");
}

static void twins_take_no_place_of_whole_backups(void **state)
{
    struct place *p = *state;
    struct target_list list;
    for (uint64_t day = 1; day <= 6; day++) {
        put_on_day(p, day, day <= 3);
    }
    assert_int_equal(target_list(p->target, &list, nullptr).code, STATUS_OK);
    assert_int_equal(target_retain(p->target, &list, 0, 2, "", nullptr).code, STATUS_OK);
    holds(p, "6532");
    assert_int_equal(target_list_newest(&list, true, UINT64_MAX)->index, 3);
    assert_int_equal(target_list_newest(&list, false, when_ms + 5 * DAY_MS)->index, 5);
    assert_null(target_list_newest(&list, false, when_ms + 4 * DAY_MS));
    target_list_close(&list);
}

static void a_canceled_target_removes_no_backup(void **state)
{
    struct place *p = *state;
    struct target_list list;
    put_on_day(p, 1, true);
    put_on_day(p, 2, true);
    assert_int_equal(target_list(p->target, &list, nullptr).code, STATUS_OK);
    atomic_store(&p->canceled, true);
    assert_int_equal(target_retain(p->target, &list, 0, 1, "", nullptr).code, STATUS_CANCELED);
    assert_int_equal(target_expire(p->target, &list, 0, when_ms + 30 * DAY_MS, 0, nullptr).code,
                     STATUS_CANCELED);
    atomic_store(&p->canceled, false);
    target_list_close(&list);
    holds(p, "21");
}

/* The backup that was to follow the twin could not be stored. */
static void a_twin_does_not_replace_the_last_whole_backup(void **state)
{
    struct place *p = *state;
    put_on_day(p, 1, true);
    put_on_day(p, 2, true);
    put_on_day(p, 3, false);
    expire(p, 0, 30 * DAY_MS, 0);
    holds(p, "32");
    target_close(p->target);
    p->config.without_payloads = true;
    assert_int_equal(target_open(&p->target, &p->config, &cluster, &p->canceled, nullptr).code,
                     STATUS_OK);
    expire(p, 0, 30 * DAY_MS, 0);
    holds(p, "3");
}

static void the_newest_stays_where_it_may_be_the_last(void **state)
{
    struct place *p = *state;
    put_on_day(p, 1, true);
    put_on_day(p, 2, true);
    expire(p, 0, 30 * DAY_MS, 0);
    holds(p, "2");
    expire(p, 0, 30 * DAY_MS, 2); /* the same one, or one that is no newer */
    holds(p, "2");
    expire(p, 0, 30 * DAY_MS, 3);
    holds(p, "");
}

/* A clock that was ahead has made it, and nothing tells how old its state is. */
static void one_of_the_future_is_not_the_newest(void **state)
{
    struct place *p = *state;
    put_on_day(p, 1, true);
    put_on_day(p, 9, true);
    expire(p, 0, 9 * DAY_MS - 1, 0);
    holds(p, "91");
}

static void backups_of_a_cluster_before_do_not_expire(void **state)
{
    struct place *p = *state;
    put_on_day(p, 1, true);
    put_on_day(p, 2, true);
    put_on_day(p, 3, true);
    expire(p, 2, 30 * DAY_MS, 30);
    holds(p, "1");
}

static void who_shares_a_folder_is_seen(void **state)
{
    struct place *p = *state;
    static const struct name one = {"s1"}, two = {"s2"};
    bool shared = true;
    target_set_time(p->target, (uint64_t)time(nullptr) * 1000);
    assert_int_equal(target_use(p->target, &one, &shared, nullptr).code, STATUS_OK);
    assert_false(shared);
    make(p, ".used-by-s2", TARGET_USED_S + 60); /* it used the folder once */
    assert_int_equal(target_use(p->target, &one, &shared, nullptr).code, STATUS_OK);
    assert_false(shared);
    assert_int_equal(target_use(p->target, &two, &shared, nullptr).code, STATUS_OK);
    assert_true(shared);
    assert_int_equal(target_use(p->target, &one, &shared, nullptr).code, STATUS_OK);
    assert_true(shared);
    assert_int_equal(removed(p, ".used-by-s1"), 0);
    assert_int_equal(removed(p, ".used-by-s2"), 0);
}

static void removing_what_is_gone_is_fine(void **state)
{
    struct place *p = *state;
    char name[TARGET_NAME_BYTES];
    target_name(&cluster, when_ms, 9, true, name);
    assert_int_equal(target_remove(p->target, name, nullptr).code, STATUS_OK);
}

static void a_canceled_put_into_a_bucket_reads_no_further(void **state)
{
    struct place *p = *state;
    char path[] = "/tmp/skep-credentials.XXXXXX";
    int fd = mkostemp(path, O_CLOEXEC);
    static const char text[] = "aws_access_key_id = a\naws_secret_access_key = b\n";
    assert_int_equal(write(fd, text, sizeof text - 1), sizeof text - 1);
    (void)close(fd);
    const struct config_backup config = {.to = "s3://bucket",
                                         .region = "us-east-1",
                                         .endpoint = "http://127.0.0.1:1",
                                         .credentials = path};
    struct target *bucket;
    assert_int_equal(target_open(&bucket, &config, &cluster, &p->canceled, nullptr).code,
                     STATUS_OK);
    atomic_store(&p->canceled, true);
    assert_int_equal(target_put(bucket, "name", p->content, nullptr).code, STATUS_CANCELED);
    atomic_store(&p->canceled, false);
    target_close(bucket);
    assert_int_equal(unlink(path), 0);
}

static void a_name_tells_its_cluster(void **)
{
    struct name of;
    struct target_entry e;
    assert_true(target_name_split("eu-prod-2-20270131T083005Z-7.skepbackup", &of, &e));
    assert_string_equal(of.text, "eu-prod-2");
    assert_int_equal(e.time_ms, when_ms);
    assert_false(target_name_split("prod.skepbackup", &of, &e));
    assert_false(target_name_split("../prod-20270131T083005Z-7.skepbackup", &of, &e));
}

static void the_latest_is_neither_an_extra_nor_of_the_future(void **)
{
    struct target_entry e[] = {{.time_ms = when_ms + DAY_MS, .payloads = true},
                               {.time_ms = when_ms},
                               {.time_ms = when_ms - DAY_MS, .payloads = true}};
    struct target_list l = {.items = e, .count = 3};
    assert_ptr_equal(target_list_latest(&l, when_ms + DAY_MS), &e[0]);
    assert_ptr_equal(target_list_latest(&l, when_ms), &e[2]);
    e[2].payloads = false;
    assert_ptr_equal(target_list_latest(&l, when_ms), &e[1]);
    l.count = 1;
    assert_null(target_list_latest(&l, when_ms));
}

static void a_stored_backup_is_read_back_but_no_link_is_followed(void **state)
{
    struct place *p = *state;
    char name[TARGET_NAME_BYTES], link[TARGET_NAME_BYTES], path[256];
    struct buffer got = {};
    target_name(&cluster, when_ms, 7, true, name);
    target_name(&cluster, when_ms, 8, true, link);
    assert_int_equal(target_get(p->target, name, backup_sink_buffer(&got), nullptr).code,
                     STATUS_NOT_FOUND);
    assert_int_equal(target_put(p->target, name, p->content, nullptr).code, STATUS_OK);
    assert_int_equal(target_get(p->target, name, backup_sink_buffer(&got), nullptr).code,
                     STATUS_OK);
    assert_true(bytes_equal(bytes_of(got.data, got.size), p->content));
    buffer_close(&got);
    (void)snprintf(path, sizeof path, "%s/%s", p->folder, link);
    assert_int_equal(symlink(name, path), 0);
    assert_false(status_is_ok(target_get(p->target, link, backup_sink_buffer(&got), nullptr)));
    assert_int_equal(unlink(path), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(names_tell_time_and_index),
        cmocka_unit_test(names_tell_whether_there_are_payloads),
        cmocka_unit_test(other_names_are_not_ours),
        cmocka_unit_test_setup_teardown(a_folder_lists_newest_first, setup, teardown),
        cmocka_unit_test(the_newest_is_not_one_of_the_future),
        cmocka_unit_test(those_made_since_a_time_are_counted_with_that_time),
        cmocka_unit_test_setup_teardown(a_folder_keeps_what_is_not_ours, setup, teardown),
        cmocka_unit_test_setup_teardown(what_is_stored_is_the_whole_file, setup, teardown),
        cmocka_unit_test_setup_teardown(a_failed_put_leaves_nothing, setup, teardown),
        cmocka_unit_test_setup_teardown(a_folder_is_tried_and_left_as_it_was, setup, teardown),
        cmocka_unit_test_setup_teardown(
            what_a_killed_scheduler_was_writing_is_removed_after_an_hour, setup, teardown),
        cmocka_unit_test_setup_teardown(a_canceled_put_into_a_bucket_reads_no_further, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(what_another_scheduler_writes_is_left_to_it, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(the_newest_stay, setup, teardown),
        cmocka_unit_test_setup_teardown(a_canceled_target_removes_no_backup, setup, teardown),
        cmocka_unit_test_setup_teardown(one_of_the_future_makes_way_for_what_was_stored_now, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_newer_one_of_another_scheduler_stays, setup, teardown),
        cmocka_unit_test_setup_teardown(backups_with_payloads_go_after_seven_days, setup, teardown),
        cmocka_unit_test_setup_teardown(a_backup_goes_with_its_oldest_invocation, setup, teardown),
        cmocka_unit_test_setup_teardown(twins_take_no_place_of_whole_backups, setup, teardown),
        cmocka_unit_test_setup_teardown(the_newest_stays_where_it_may_be_the_last, setup, teardown),
        cmocka_unit_test_setup_teardown(one_of_the_future_is_not_the_newest, setup, teardown),
        cmocka_unit_test_setup_teardown(backups_of_a_cluster_before_do_not_expire, setup, teardown),
        cmocka_unit_test_setup_teardown(a_twin_does_not_replace_the_last_whole_backup, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(who_shares_a_folder_is_seen, setup, teardown),
        cmocka_unit_test_setup_teardown(removing_what_is_gone_is_fine, setup, teardown),
        cmocka_unit_test(a_name_tells_its_cluster),
        cmocka_unit_test(the_latest_is_neither_an_extra_nor_of_the_future),
        cmocka_unit_test_setup_teardown(a_stored_backup_is_read_back_but_no_link_is_followed, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
