#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include "proto/version.h"
#include "scheduler/state/catalog_internal.h"

#include <string.h>

#include <cmocka.h>

static uint64_t applied;

static struct status put(struct catalog *c, uint32_t key, const char *wrapped, const char *by,
                         bool rewrap, struct errmsg *msg)
{
    const struct command cmd = {.type = COMMAND_KEY_PUT,
                                .time_ms = 1000 + applied,
                                .by = "scheduler",
                                .command_key_put = {.key = key,
                                                    .wrapped = bytes_of(wrapped, strlen(wrapped)),
                                                    .wrapped_by = by,
                                                    .rewrap = rewrap}};
    return catalog_apply(c, ++applied, &cmd, msg);
}

static void keys_come_one_after_the_other(void **)
{
    struct catalog c = {};
    struct errmsg msg = {.text = ""};
    applied = 0;
    assert_null(keys_current(&c.keys));
    assert_int_equal(put(&c, 0, "w", "f", false, &msg).code, STATUS_CONFLICT);
    assert_int_equal(put(&c, 2, "w", "f", false, &msg).code, STATUS_CONFLICT);
    assert_true(status_is_ok(put(&c, 1, "one", "f", false, &msg)));
    assert_true(status_is_ok(put(&c, 2, "two", "f", false, &msg)));
    const struct data_key *k = keys_current(&c.keys);
    assert_int_equal(k->id, 2);
    assert_int_equal(k->index, 4);
    assert_int_equal(k->time_ms, 1003);
    assert_int_equal(k->wrapped_size, 3);
    assert_memory_equal(k->wrapped, "two", 3);
    catalog_close(&c);
}

/* Two leaders made the same next key: the second is refused, it does not replace the first. */
static void a_key_is_never_replaced_by_another(void **)
{
    struct catalog c = {};
    struct errmsg msg = {.text = ""};
    applied = 0;
    assert_true(status_is_ok(put(&c, 1, "one", "f", false, &msg)));
    uint64_t before = catalog_digest(&c);
    assert_int_equal(put(&c, 1, "other", "g", false, &msg).code, STATUS_CONFLICT);
    assert_non_null(strstr(msg.text, "another rotation came first"));
    assert_memory_equal(c.keys.items[0].wrapped, "one", 3);
    assert_true(catalog_digest(&c) != before); /* index and time went on */
    catalog_close(&c);
}

static void a_known_key_is_wrapped_anew(void **)
{
    struct catalog c = {};
    struct errmsg msg = {.text = ""};
    applied = 0;
    assert_true(status_is_ok(put(&c, 1, "one", "f", false, &msg)));
    assert_int_equal(put(&c, 2, "x", "g", true, &msg).code, STATUS_NOT_FOUND);
    assert_int_equal(put(&c, 0, "x", "g", true, &msg).code, STATUS_NOT_FOUND);
    assert_true(status_is_ok(put(&c, 1, "anew", "g", true, &msg)));
    assert_int_equal(c.keys.count, 1);
    assert_string_equal(c.keys.items[0].wrapped_by, "g");
    assert_memory_equal(c.keys.items[0].wrapped, "anew", 4);
    assert_int_equal(c.keys.items[0].index, 1); /* what it was sealed since */
    catalog_close(&c);
}

static void what_is_no_wrapped_key_is_refused(void **)
{
    struct catalog c = {};
    struct errmsg msg = {.text = ""};
    char large[KEY_WRAPPED_BYTES_MAX + 2], by[KEY_WRAPPED_BY_BYTES_MAX + 2];
    memset(large, 'w', sizeof large - 1);
    large[sizeof large - 1] = '\0';
    memset(by, 'f', sizeof by - 1);
    by[sizeof by - 1] = '\0';
    applied = 0;
    assert_int_equal(put(&c, 1, "", "f", false, &msg).code, STATUS_INVALID);
    assert_int_equal(put(&c, 1, large, "f", false, &msg).code, STATUS_INVALID);
    assert_int_equal(put(&c, 1, "w", "", false, &msg).code, STATUS_INVALID);
    assert_int_equal(put(&c, 1, "w", by, false, &msg).code, STATUS_INVALID);
    assert_int_equal(c.keys.count, 0);
    assert_true(status_is_ok(put(&c, 1, large + 1, by + 1, false, &msg)));
    catalog_close(&c);
}

static void there_is_a_most_of_keys(void **)
{
    struct catalog c = {};
    struct errmsg msg = {.text = ""};
    applied = 0;
    for (uint32_t id = 1; id <= KEYS_MAX; id++) {
        assert_true(status_is_ok(put(&c, id, "w", "f", false, &msg)));
    }
    assert_int_equal(put(&c, KEYS_MAX + 1, "w", "f", false, &msg).code, STATUS_LIMIT);
    assert_true(status_is_ok(put(&c, KEYS_MAX, "anew", "g", true, &msg)));
    catalog_close(&c);
}

enum { HOUR_MS = 3600 * 1000 };

static struct status put_at(struct catalog *c, uint64_t time_ms, uint32_t key, struct errmsg *msg)
{
    const struct command cmd = {
        .type = COMMAND_KEY_PUT,
        .time_ms = time_ms,
        .by = "scheduler",
        .command_key_put = {.key = key, .wrapped = bytes_of("w", 1), .wrapped_by = "f"}};
    return catalog_apply(c, ++applied, &cmd, msg);
}

/* One key an hour, until there are KEYS_MAX. */
static void fill(struct catalog *c, uint32_t version)
{
    struct errmsg msg = {.text = ""};
    applied = 0;
    catalog_version_put(c, version);
    for (uint32_t id = 1; id <= KEYS_MAX; id++) {
        assert_true(status_is_ok(put_at(c, (uint64_t)id * HOUR_MS, id, &msg)));
    }
}

static void the_oldest_key_but_the_first_makes_room(void **)
{
    struct catalog c = {}, copy = {};
    struct errmsg msg = {.text = ""};
    struct arena a = {};
    struct state s;
    fill(&c, VERSION_LATEST);
    /* Key 2 sealed until key 3 was there. */
    uint64_t free_ms = 3 * HOUR_MS + (uint64_t)KEYS_USED_MS_MAX;
    assert_int_equal(put_at(&c, free_ms - 1, KEYS_MAX + 1, &msg).code, STATUS_LIMIT);
    assert_non_null(strstr(msg.text, "data key 2 may still be needed for 1 hours"));
    assert_int_equal(c.keys.count, KEYS_MAX);
    assert_int_equal(put_at(&c, free_ms, KEYS_MAX, &msg).code, STATUS_CONFLICT);
    assert_true(status_is_ok(put_at(&c, free_ms, KEYS_MAX + 1, &msg)));
    assert_int_equal(c.keys.count, KEYS_MAX);
    assert_non_null(keys_find(&c.keys, 1));
    assert_null(keys_find(&c.keys, 2));
    assert_non_null(keys_find(&c.keys, 3));
    assert_int_equal(keys_current(&c.keys)->id, KEYS_MAX + 1);
    assert_int_equal(put(&c, 2, "anew", "g", true, &msg).code, STATUS_NOT_FOUND);
    assert_true(status_is_ok(put(&c, 3, "anew", "g", true, &msg)));
    assert_string_equal(keys_find(&c.keys, 3)->wrapped_by, "g");
    assert_true(status_is_ok(catalog_export(&c, &a, &s)));
    assert_true(status_is_ok(catalog_import(&copy, &s, &msg)));
    assert_int_equal(catalog_digest(&copy), catalog_digest(&c));
    assert_int_equal(keys_next(&copy.keys), KEYS_MAX + 2);
    arena_close(&a);
    catalog_close(&copy);
    catalog_close(&c);
}

static void version_1_keeps_all_keys(void **)
{
    struct catalog c = {};
    struct errmsg msg = {.text = ""};
    fill(&c, 1);
    assert_int_equal(put_at(&c, UINT64_C(1) << 50, KEYS_MAX + 1, &msg).code, STATUS_LIMIT);
    assert_non_null(strstr(msg.text, "needs cluster version 5"));
    catalog_close(&c);
}

static void keys_travel_in_snapshots(void **)
{
    struct catalog c = {}, d = {};
    struct errmsg msg = {.text = ""};
    struct arena a = {};
    struct state s;
    applied = 0;
    assert_true(status_is_ok(put(&c, 1, "one", "f", false, &msg)));
    assert_true(status_is_ok(put(&c, 2, "two", "f", false, &msg)));
    assert_true(status_is_ok(put(&c, 1, "anew", "g", true, &msg)));
    assert_true(status_is_ok(catalog_export(&c, &a, &s)));
    assert_true(status_is_ok(catalog_import(&d, &s, &msg)));
    assert_int_equal(catalog_digest(&c), catalog_digest(&d));
    for (uint32_t id = 0; id < 4; id++) { /* behind the first there may be a gap */
        s.keys[1].key = id;
        assert_int_equal(catalog_import(&d, &s, &msg).code, id < 2 ? STATUS_CORRUPT : STATUS_OK);
    }
    s.keys[0].key = 2;
    assert_int_equal(catalog_import(&d, &s, &msg).code, STATUS_CORRUPT);
    arena_close(&a);
    catalog_close(&c);
    catalog_close(&d);
}

static void each_field_of_a_key_is_in_the_digest(void **)
{
    struct catalog c = {};
    struct errmsg msg = {.text = ""};
    applied = 0;
    assert_true(status_is_ok(put(&c, 1, "one", "f", false, &msg)));
    struct data_key *k = c.keys.items, kept = *k;
    uint64_t before = catalog_digest(&c);
    k->wrapped[0]++;
    assert_true(catalog_digest(&c) != before);
    *k = kept;
    k->wrapped_by[0]++;
    assert_true(catalog_digest(&c) != before);
    *k = kept;
    k->time_ms++;
    assert_true(catalog_digest(&c) != before);
    *k = kept;
    k->index++;
    assert_true(catalog_digest(&c) != before);
    *k = kept;
    assert_int_equal(catalog_digest(&c), before);
    catalog_close(&c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keys_come_one_after_the_other),
        cmocka_unit_test(a_key_is_never_replaced_by_another),
        cmocka_unit_test(a_known_key_is_wrapped_anew),
        cmocka_unit_test(what_is_no_wrapped_key_is_refused),
        cmocka_unit_test(there_is_a_most_of_keys),
        cmocka_unit_test(the_oldest_key_but_the_first_makes_room),
        cmocka_unit_test(version_1_keeps_all_keys),
        cmocka_unit_test(keys_travel_in_snapshots),
        cmocka_unit_test(each_field_of_a_key_is_in_the_digest),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
