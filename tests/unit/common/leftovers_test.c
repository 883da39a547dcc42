/* The times of retention, the text of markers, and the search for them in files. */
#include "common/leftovers.h"
#include "common/mem.h"
#include "tests/unit/config/folder.h"

enum { HOUR_MS = 3600 * 1000, NOW_MS = 5000, LIMIT_MS = 1000, PIECE_BYTES = 256 << 10 };

static const char needle[] = "skep-marker-0102030405060708-";

static void times_follow_from_the_limit(void **)
{
    const struct retention week = retention_of(0), brief = retention_of(18000);
    assert_int_equal(week.limit_ms, 168 * HOUR_MS);
    assert_int_equal(week.kept_ms, 162 * HOUR_MS);
    assert_int_equal(week.step_ms, HOUR_MS);
    assert_int_equal(week.day_ms, 24 * HOUR_MS);
    assert_int_equal(brief.kept_ms, 12000);
    assert_int_equal(brief.step_ms, 1000);
    assert_int_equal(retention_of(1).limit_ms, RETENTION_MS_MIN);
    assert_int_equal(retention_of(UINT64_MAX).limit_ms, RETENTION_MS_MAX);
}

static uint64_t oldest(const char *text)
{
    return marker_oldest(needle, bytes_of(text, strlen(text)));
}

static void a_marker_tells_its_time(void **)
{
    char made[MARKER_NEEDLE_BYTES], text[MARKER_TEXT_BYTES], two[2 * MARKER_TEXT_BYTES];
    marker_needle((const uint8_t[]){1, 2, 3, 4, 5, 6, 7, 8}, made);
    marker_text(made, 0xabc, text);
    assert_string_equal(text, "skep-marker-0102030405060708-0000000000000abc");
    assert_int_equal(oldest(text), 0xabc);
    (void)snprintf(two, sizeof two, "%s%s00000000000000ff", text, needle);
    assert_int_equal(oldest(two), 0xff);
    assert_int_equal(marker_oldest("", bytes_of(text, strlen(text))), UINT64_MAX);
    assert_int_equal(oldest("skep-marker-0102030405060708-0000000000000ab"), UINT64_MAX);
    assert_int_equal(oldest("skep-marker-0102030405060708-000000000000xabc"), UINT64_MAX);
    assert_int_equal(oldest("skep-marker-ff02030405060708-0000000000000abc"), UINT64_MAX);
}

static struct finding search(const struct folder *f)
{
    static const char *const skip[] = {"code", nullptr};
    const atomic_bool canceled = false;
    const struct leftovers l = {
        .needle = needle, .now_ms = NOW_MS, .skip = skip, .canceled = &canceled};
    struct finding found = {.limit_ms = LIMIT_MS};
    leftovers_search(&l, f->path, &found);
    return found;
}

static void marker_put(const struct folder *f, const char *name, size_t at, uint64_t time_ms)
{
    char *data = mem_must(mem_zalloc(1, at + MARKER_TEXT_BYTES));
    marker_text(needle, time_ms, data + at);
    file_put(f, name, data, at + MARKER_TEXT_BYTES - 1, 0600);
    mem_free(data);
}

static void only_old_markers_count_and_only_where_it_looks(void **)
{
    struct folder f;
    char path[PATH_BYTES];
    folder_open(&f);
    folder_put(&f, "code");
    folder_put(&f, "a");
    folder_put(&f, "a/code");
    marker_put(&f, "young", 0, NOW_MS - LIMIT_MS);
    marker_put(&f, "future", 0, NOW_MS + 1);
    marker_put(&f, "code/old", 0, 1);
    link_put(&f, "link", "code/old");
    struct finding found = search(&f);
    assert_string_equal(found.marker, "");
    assert_string_equal(found.error, "");
    assert_int_equal(found.count, 2);
    marker_put(&f, "a/code/old", 0, NOW_MS - LIMIT_MS - 1);
    found = search(&f);
    assert_string_equal(found.marker, folder_path(&f, "a/code/old", path));
    folder_close(&f);
}

static void a_marker_is_found_across_pieces(void **)
{
    struct folder f;
    folder_open(&f);
    for (size_t at = PIECE_BYTES - MARKER_TEXT_BYTES; at <= PIECE_BYTES; at += 9) {
        marker_put(&f, "long", at, 1);
        const struct finding found = search(&f);
        assert_string_not_equal(found.marker, "");
    }
    folder_close(&f);
}

static void what_is_not_searched_is_said(void **)
{
    struct folder f;
    char deep[2 * LEFTOVERS_DEPTH_MAX + 1] = "";
    folder_open(&f);
    for (size_t i = 0; i < LEFTOVERS_DEPTH_MAX; i++) {
        const struct finding found = search(&f);
        assert_string_equal(found.error, "");
        memcpy(deep + 2 * i, "d/", 3);
        folder_put(&f, deep);
    }
    const struct finding found = search(&f);
    assert_non_null(strstr(found.error, "it is nested too deeply"));
    folder_close(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(times_follow_from_the_limit),
        cmocka_unit_test(a_marker_tells_its_time),
        cmocka_unit_test(only_old_markers_count_and_only_where_it_looks),
        cmocka_unit_test(a_marker_is_found_across_pieces),
        cmocka_unit_test(what_is_not_searched_is_said),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
