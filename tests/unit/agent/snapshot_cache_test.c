/* Which open snapshot is closed when the cache is over its limit. */
#include "agent/core/snapshot_cache.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

constexpr uint64_t MIB = UINT64_C(1) << 20;

struct snapshot {
    struct cached_snapshot cached;
    bool busy;
};

static bool is_busy(const void *owner)
{
    return ((const struct snapshot *)owner)->busy;
}

/* Opens s, and returns the first snapshot that is evicted for it. */
static void *open_one(struct snapshot_cache *c, struct snapshot *s, const char *function,
                      uint64_t mib)
{
    snapshot_cache_add(c, &s->cached, s, function, mib * MIB);
    return snapshot_cache_evict(c, is_busy, s);
}

static void use(struct snapshot_cache *c, struct snapshot *s, unsigned times)
{
    for (unsigned k = 0; k < times; k++) {
        snapshot_cache_use(c, &s->cached);
    }
}

static void frequent_use_outweighs_recent_use(void **)
{
    struct snapshot_cache c = {.bytes_max = 200 * MIB};
    struct snapshot s[3] = {};
    assert_null(open_one(&c, &s[0], "often", 100));
    use(&c, &s[0], 3);
    assert_null(open_one(&c, &s[1], "once", 100));
    assert_ptr_equal(open_one(&c, &s[2], "new", 100), &s[1]);
    assert_null(snapshot_cache_evict(&c, is_busy, nullptr));
}

static void a_large_snapshot_goes_before_a_small_one(void **)
{
    struct snapshot_cache c = {.bytes_max = 200 * MIB};
    struct snapshot s[3] = {};
    assert_null(open_one(&c, &s[0], "small", 10));
    assert_null(open_one(&c, &s[1], "large", 190));
    assert_ptr_equal(open_one(&c, &s[2], "new", 10), &s[1]);
}

static void past_uses_fade(void **)
{
    struct snapshot_cache c = {.bytes_max = 200 * MIB};
    struct snapshot old = {}, s[2 * SNAPSHOT_CACHE_USES_MAX + 4] = {};
    assert_null(open_one(&c, &old, "old", 100));
    use(&c, &old, 100000);
    for (size_t k = 0; k < countof(s); k++) {
        (void)open_one(&c, &s[k], "passing", 100);
    }
    assert_null(old.cached.owner);
}

static void a_namespace_within_its_share_loses_nothing(void **)
{
    struct snapshot_cache c = {.bytes_max = 400 * MIB};
    struct snapshot quiet[2] = {}, loud[20] = {}, huge = {};
    assert_null(open_one(&c, &quiet[0], "quiet/f", 100));
    assert_null(open_one(&c, &quiet[1], "quiet/g", 100));
    for (size_t k = 0; k < 20; k++) {
        assert_ptr_equal(open_one(&c, &loud[k], "loud/f", 100), k < 2 ? nullptr : &loud[k - 2]);
        use(&c, &loud[k], 10);
    }
    assert_ptr_equal(open_one(&c, &huge, "loud/huge", 400), &loud[18]);
    assert_ptr_equal(snapshot_cache_evict(&c, is_busy, &huge), &loud[19]);
    assert_null(snapshot_cache_evict(&c, is_busy, &huge));
    assert_ptr_equal(snapshot_cache_evict(&c, is_busy, nullptr), &huge);
    assert_int_equal(c.bytes, 200 * MIB);
    assert_int_equal(c.spaces_count, 1);
}

static void a_busy_snapshot_stays(void **)
{
    struct snapshot_cache c = {.bytes_max = 100 * MIB};
    struct snapshot s[2] = {{.busy = true}};
    assert_null(open_one(&c, &s[0], "f", 100));
    assert_null(open_one(&c, &s[1], "g", 100));
    s[0].busy = false;
    assert_ptr_equal(snapshot_cache_evict(&c, is_busy, nullptr), &s[0]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(frequent_use_outweighs_recent_use),
        cmocka_unit_test(a_large_snapshot_goes_before_a_small_one),
        cmocka_unit_test(past_uses_fade),
        cmocka_unit_test(a_namespace_within_its_share_loses_nothing),
        cmocka_unit_test(a_busy_snapshot_stays),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
