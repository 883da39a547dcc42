/* The prefetcher, over stores that count holds and finish a fetch when a test says so. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/artifact/prefetcher.h"
#include "proto/prefetch.h"

#include <string.h>

enum { IMAGES = 4, IMAGE_BYTES = 1000, HOLD_MS = 5000 };

static struct fixture {
    struct prefetcher *prefetcher;
    struct image_wait *waits[IMAGES];
    int holds[IMAGES], code_holds;
    unsigned refused; /* the image for which the disk has no space; 0: none */
    unsigned changes;
} t;

struct status image_store_get(struct image_store *, const struct image_wanted *wanted,
                              struct image_wait *wait, bool *here, struct errmsg *msg)
{
    if (wanted->digest.v[0] == t.refused) {
        return status_fail(msg, STATUS_LIMIT, "the disk is full");
    }
    assert_null(t.waits[wanted->digest.v[0]]);
    t.waits[wanted->digest.v[0]] = wait;
    *here = false;
    return status_ok();
}

struct fetch_progress image_store_progress(const struct image_store *, const struct digest *image)
{
    assert_non_null(t.waits[image->v[0]]);
    return (struct fetch_progress){IMAGE_BYTES / 10, IMAGE_BYTES, "n2"};
}

void image_store_forget(struct image_store *, const struct digest *image, struct image_wait *wait)
{
    assert_ptr_equal(t.waits[image->v[0]], wait);
    t.waits[image->v[0]] = nullptr;
}

void image_store_put(struct image_store *, const struct digest *image)
{
    assert_true(t.holds[image->v[0]]-- > 0);
}

struct status code_store_get(struct code_store *, const struct digest *, struct bytes,
                             struct code_store_wait *, bool *here, struct errmsg *)
{
    t.code_holds++;
    *here = true;
    return status_ok();
}

struct fetch_progress code_store_progress(const struct code_store *, const struct digest *)
{
    fail();
    return (struct fetch_progress){};
}

void code_store_forget(struct code_store *, const struct digest *, struct code_store_wait *)
{
    fail();
}

void code_store_put(struct code_store *, const struct digest *)
{
    assert_true(t.code_holds-- > 0);
}

static void on_changed(void *)
{
    t.changes++;
}

static int setup(void **)
{
    t = (struct fixture){};
    const struct prefetcher_config config = {.changed = on_changed};
    return status_is_ok(prefetcher_open(&t.prefetcher, &config)) ? 0 : -1;
}

static int teardown(void **)
{
    prefetcher_close(t.prefetcher);
    return 0;
}

/* Revision N has the images N and N + 1. */
static void order(uint8_t revision)
{
    struct image_spec images[] = {{.digest = {{revision}}},
                                  {.digest = {{(uint8_t)(revision + 1)}}}};
    struct pair sources[2] = {};
    const struct prefetch m = {.revision = {{revision}},
                               .function = "f",
                               .hold_ms = HOLD_MS,
                               .images = images,
                               .images_count = 2,
                               .sources = sources,
                               .sources_count = 2};
    prefetcher_take(t.prefetcher, 0, &m, nullptr);
}

static void hold(uint64_t now_ms, uint8_t revision, uint32_t hold_ms)
{
    const struct prefetch m = {.revision = {{revision}}, .function = "f", .hold_ms = hold_ms};
    prefetcher_take(t.prefetcher, now_ms, &m, nullptr);
}

static void fetch_end(unsigned image, enum status_code code)
{
    struct image_wait *wait = t.waits[image];
    t.waits[image] = nullptr;
    t.holds[image] += code == STATUS_OK;
    wait->done(wait->data, status_of(code), "no scheduler has it");
}

/* NULL: there is no report. */
static const struct prefetch_report *report_at(uint64_t now_ms)
{
    size_t count;
    const struct prefetch_report *r = prefetcher_reports(t.prefetcher, now_ms, &count);
    assert_in_range(count, 0, 1);
    return count > 0 ? r : nullptr;
}

static void expect_nothing_held(void)
{
    for (size_t k = 0; k < IMAGES; k++) {
        assert_null(t.waits[k]);
        assert_int_equal(t.holds[k], 0);
    }
    assert_int_equal(t.code_holds, 0);
}

static void progress_and_the_end_are_reported(void **)
{
    order(1);
    order(1); /* of a new leader */
    const struct prefetch_report *r = report_at(0);
    assert_int_equal(r->state, PREFETCH_FETCHING);
    assert_int_equal(r->fetch_bytes, 2 * IMAGE_BYTES);
    assert_string_equal(r->fetch_source, "n2");
    fetch_end(1, STATUS_OK);
    assert_int_equal(report_at(0)->fetched_bytes, IMAGE_BYTES + IMAGE_BYTES / 10);
    assert_int_equal(t.changes, 1);
    fetch_end(2, STATUS_OK);
    assert_int_equal(t.changes, 2);
    assert_int_equal(report_at(0)->state, PREFETCH_DONE);
    assert_int_equal(t.holds[1] + t.holds[2] + t.code_holds, 3);
    hold(0, 1, 0);
    expect_nothing_held();
    assert_null(report_at(0));
}

static void a_hold_ends_unless_it_is_renewed(void **)
{
    order(1);
    fetch_end(1, STATUS_OK);
    hold(1000, 1, UINT32_MAX);
    hold(2000, 2, HOLD_MS);
    hold(2000, 2, 0);
    assert_non_null(report_at(999 + PREFETCH_HOLD_MS_MAX));
    assert_null(report_at(1000 + PREFETCH_HOLD_MS_MAX));
    expect_nothing_held();
}

static void another_revision_replaces_the_order(void **)
{
    order(1);
    fetch_end(1, STATUS_OK);
    order(2);
    assert_int_equal(t.holds[1], 0);
    assert_int_equal(report_at(0)->revision.v[0], 2);
}

static void a_full_disk_fails_the_order(void **)
{
    t.refused = 2;
    order(1);
    expect_nothing_held();
    assert_int_equal(report_at(0)->state, PREFETCH_FAILED);
    assert_string_equal(report_at(0)->message, "the disk is full");
}

static void a_failed_fetch_releases_the_other_images(void **)
{
    order(1);
    fetch_end(2, STATUS_NOT_FOUND);
    assert_string_equal(report_at(0)->message, "no scheduler has it");
    expect_nothing_held();
}

static void an_order_without_sources_fails(void **)
{
    struct image_spec image = {.digest = {{1}}};
    const struct prefetch m = {
        .function = "f", .hold_ms = HOLD_MS, .images = &image, .images_count = 1};
    prefetcher_take(t.prefetcher, 0, &m, nullptr);
    assert_int_equal(report_at(0)->state, PREFETCH_FAILED);
    expect_nothing_held();
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(progress_and_the_end_are_reported),        TEST(a_hold_ends_unless_it_is_renewed),
        TEST(another_revision_replaces_the_order),      TEST(a_full_disk_fails_the_order),
        TEST(a_failed_fetch_releases_the_other_images), TEST(an_order_without_sources_fails),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
