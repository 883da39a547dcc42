/* The files of the audit log: which of them count, what is missing, and what the disk may do. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/seal/keyring.h"
#include "scheduler/server/archive/audit_shelf.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { HOUR_MS = 3600 * 1000 };

/* In one history the head of record n is history + n; record n was made in hour n. */
static void put(struct audit_shelf *s, uint64_t first, uint64_t last, uint64_t history)
{
    const struct audit_file f = {.first = first,
                                 .last = last,
                                 .last_ms = last * HOUR_MS,
                                 .before = history + first - 1,
                                 .head = history + last};
    assert_int_equal(audit_shelf_put(s, &f).code, STATUS_OK);
}

static void gaps_are(struct audit_shelf *s, uint64_t first, uint64_t last, const char *wanted)
{
    char text[128] = "";
    audit_shelf_link(s, &(struct audit_gap){.first = first, .last = last, .head = last});
    for (size_t i = 0; i < s->gaps_count; i++) {
        assert_int_equal(s->gaps[i].head, s->gaps[i].last);
        (void)snprintf(text + strlen(text), sizeof text - strlen(text), "%u-%u ",
                       (unsigned)s->gaps[i].first, (unsigned)s->gaps[i].last);
    }
    assert_string_equal(text, wanted);
}

static void gaps_are_found_newest_first(void **)
{
    struct audit_shelf s = {.count = 0};
    gaps_are(&s, 1, 0, "");
    gaps_are(&s, 1, 40, "1-40 ");
    put(&s, 31, 35, 0);
    put(&s, 11, 20, 0);
    put(&s, 41, 50, 0); /* The state still has it. */
    gaps_are(&s, 1, 40, "36-40 21-30 1-10 ");
    assert_int_equal(s.missing, 25);
    gaps_are(&s, 21, 35, "21-30 ");
    put(&s, 21, 30, 0);
    put(&s, 21, 30, 0);
    gaps_are(&s, 11, 35, "");
    assert_int_equal(s.count, 4);
    audit_shelf_close(&s);
}

static void files_of_another_history_do_not_count(void **)
{
    struct audit_shelf s = {.count = 0};
    put(&s, 1, 10, 0);
    put(&s, 11, 20, 1000);
    put(&s, 21, 30, 0);
    gaps_are(&s, 1, 30, "11-20 ");
    assert_false(s.files[1].used);
    put(&s, 11, 20, 0);
    gaps_are(&s, 1, 30, "");
    audit_shelf_close(&s);
}

static void gaps_beyond_the_limit_are_counted(void **)
{
    struct audit_shelf s = {.count = 0};
    const uint64_t last = UINT64_C(2) * (AUDIT_GAPS_MAX + 1);
    for (uint64_t n = 2; n <= last; n += 2) {
        put(&s, n, n, 0);
    }
    audit_shelf_link(&s, &(struct audit_gap){.first = 1, .last = last, .head = last});
    assert_int_equal(s.gaps_count, AUDIT_GAPS_MAX);
    assert_int_equal(s.missing, AUDIT_GAPS_MAX + 1);
    audit_shelf_close(&s);
}

static void growth_counts_the_records_of_recent_files(void **)
{
    struct audit_shelf s = {.count = 0};
    assert_int_equal(audit_shelf_bytes_since(&s, 0), 0);
    put(&s, 1, 10, 0);
    put(&s, 11, 30, 0);
    assert_int_equal(audit_shelf_bytes_since(&s, UINT64_C(10) * HOUR_MS), 30 * 320);
    assert_int_equal(audit_shelf_bytes_since(&s, UINT64_C(11) * HOUR_MS), 20 * 320);
    assert_int_equal(audit_shelf_bytes_since(&s, UINT64_C(31) * HOUR_MS), 0);
    audit_shelf_close(&s);
}

static void a_trim_takes_whole_old_files_and_a_day_at_most(void **)
{
    struct audit_shelf s = {.count = 0};
    for (uint64_t n = 1; n < 100; n += 10) {
        put(&s, n, n + 9, 0);
    }
    gaps_are(&s, 1, 100, "");
    assert_int_equal(audit_shelf_trim(&s, UINT64_C(10) * HOUR_MS), 0);
    assert_int_equal(audit_shelf_trim(&s, UINT64_C(10) * HOUR_MS + 1), 11);
    assert_int_equal(audit_shelf_trim(&s, UINT64_MAX), 31);
    gaps_are(&s, 31, 100, "");
    assert_int_equal(audit_shelf_trim(&s, UINT64_MAX), 61);
    audit_shelf_close(&s);
}

/* ---- The disk ---- */

struct disk {
    char folder[64], path[PATH_MAX];
    struct keyring *ring;
    struct buffer lines;
    struct audit_file file;
};

static int disk_setup(void **state)
{
    static struct disk d;
    d = (struct disk){.folder = "/tmp/skep-audit.XXXXXX", .ring = keyring_new()};
    const struct seal_key key = {{7}};
    struct digest head;
    struct audit_span span;
    char name[AUDIT_NAME_BYTES];
    assert_non_null(mkdtemp(d.folder));
    assert_int_equal(keyring_put(d.ring, KEYRING_FIRST, &key).code, STATUS_OK);
    const struct audit_line line = {.number = 1, .who = "user/alice"};
    assert_int_equal(audit_line_put(&line, &d.lines, &head).code, STATUS_OK);
    assert_int_equal(audit_span_read(bytes_of(d.lines.data, d.lines.size), &span, nullptr).code,
                     STATUS_OK);
    d.file = audit_file_of(&span);
    audit_file_name(&d.file, name);
    (void)snprintf(d.path, sizeof d.path, "%s/%s", d.folder, name);
    *state = &d;
    return 0;
}

static int disk_teardown(void **state)
{
    struct disk *d = *state;
    keyring_free(d->ring);
    buffer_close(&d->lines);
    return rmdir(d->folder);
}

static void disk_write(const struct disk *d, struct keyring *ring)
{
    const struct bytes lines = bytes_of(d->lines.data, d->lines.size);
    assert_int_equal(audit_file_write(d->folder, ring, &d->file, lines, nullptr).code, STATUS_OK);
}

static enum status_code disk_read(const struct disk *d, struct keyring *ring)
{
    struct buffer lines = {};
    struct status s = audit_file_read(d->folder, ring, &d->file, &lines, nullptr);
    assert_true(!status_is_ok(s) || bytes_equal(bytes_of(lines.data, lines.size),
                                                bytes_of(d->lines.data, d->lines.size)));
    buffer_close(&lines);
    return s.code;
}

static size_t disk_count(const struct disk *d)
{
    struct audit_shelf s = {.count = 0};
    assert_int_equal(audit_shelf_scan(d->folder, &s, nullptr).code, STATUS_OK);
    size_t count = s.count;
    assert_true(count == 0 || audit_shelf_has(&s, &d->file));
    audit_shelf_close(&s);
    return count;
}

static void a_sealed_file_needs_the_first_key_whatever_came_since(void **state)
{
    struct disk *d = *state;
    const struct seal_key later = {{8}};
    disk_write(d, d->ring);
    assert_int_equal(disk_read(d, nullptr), STATUS_DENIED);
    assert_int_equal(disk_count(d), 1);
    for (uint32_t id = 2; id < 2 * KEYRING_KEYS_MAX; id++) {
        assert_int_equal(keyring_put(d->ring, id, &later).code, STATUS_OK);
    }
    assert_int_equal(disk_read(d, d->ring), STATUS_OK);
    assert_int_equal(audit_file_remove(d->folder, &d->file, nullptr).code, STATUS_OK);
    assert_int_equal(disk_read(d, d->ring), STATUS_NOT_FOUND);
}

static void a_damaged_file_is_put_aside_sealed_or_not(void **state)
{
    struct disk *d = *state;
    char aside[PATH_MAX + 16];
    (void)snprintf(aside, sizeof aside, "%s.damaged", d->path);
    for (int sealed = 0; sealed < 2; sealed++) {
        disk_write(d, sealed ? d->ring : nullptr);
        assert_int_equal(disk_read(d, d->ring), STATUS_OK);
        int fd = open(d->path, O_WRONLY | O_CLOEXEC);
        assert_int_equal(pwrite(fd, "changed!", 8, 150), 8);
        assert_int_equal(close(fd), 0);
        assert_int_equal(disk_read(d, d->ring), STATUS_CORRUPT);
        assert_int_equal(disk_count(d), 0);
        assert_int_equal(unlink(aside), 0);
    }
}

static void what_a_crash_has_left_is_removed(void **state)
{
    struct disk *d = *state;
    char left[PATH_MAX + 16];
    (void)snprintf(left, sizeof left, "%s.a1B2c3", d->path);
    disk_write(d, nullptr);
    assert_int_equal(rename(d->path, left), 0);
    assert_int_equal(disk_count(d), 0);
    assert_int_equal(access(left, F_OK), -1);
}

#define DISK_TEST(name) cmocka_unit_test_setup_teardown(name, disk_setup, disk_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(gaps_are_found_newest_first),
        cmocka_unit_test(files_of_another_history_do_not_count),
        cmocka_unit_test(gaps_beyond_the_limit_are_counted),
        cmocka_unit_test(growth_counts_the_records_of_recent_files),
        cmocka_unit_test(a_trim_takes_whole_old_files_and_a_day_at_most),
        DISK_TEST(a_sealed_file_needs_the_first_key_whatever_came_since),
        DISK_TEST(a_damaged_file_is_put_aside_sealed_or_not),
        DISK_TEST(what_a_crash_has_left_is_removed),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
