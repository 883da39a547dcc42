/* How much of the way into the log each user may take. */
#include "scheduler/core/base/pending_shares.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

enum { TAKEN_MAX = 16 };

struct taken {
    struct pending_share *shares[TAKEN_MAX];
    unsigned count;
};

static void take_all(struct pending_shares *s, const char *user, size_t bytes, struct taken *t)
{
    *t = (struct taken){};
    for (;;) {
        struct pending_share *share = pending_shares_take(s, user, bytes);
        if (share == nullptr) {
            return;
        }
        assert_true(t->count < TAKEN_MAX);
        t->shares[t->count++] = share;
    }
}

static void give_all(struct pending_shares *s, size_t bytes, struct taken *t)
{
    while (t->count > 0) {
        pending_shares_give(s, t->shares[--t->count], bytes);
    }
}

static void each_gets_as_much_as_is_left(void **)
{
    struct pending_shares s = {.count_max = 12, .bytes_max = 100};
    struct taken a, b, d, again;
    take_all(&s, "a", 0, &a);
    assert_int_equal(a.count, 6);
    take_all(&s, "b", 0, &b);
    assert_int_equal(b.count, 3);
    take_all(&s, "d", 0, &d);
    assert_int_equal(d.count, 2);
    assert_null(pending_shares_take(&s, "a", 0));
    give_all(&s, 0, &a);
    take_all(&s, "b", 0, &again);
    assert_int_equal(again.count, 2); /* With the 3 as many as are left for others. */
    give_all(&s, 0, &again);
    give_all(&s, 0, &b);
    give_all(&s, 0, &d);
    assert_null(s.by_user);
    assert_int_equal(s.count, 0);
}

static void bytes_are_shared_alike(void **)
{
    struct pending_shares s = {.count_max = 100, .bytes_max = 120};
    struct taken a, b;
    take_all(&s, "a", 10, &a);
    assert_int_equal(a.count, 6);
    take_all(&s, "b", 10, &b);
    assert_int_equal(b.count, 3);
    assert_null(pending_shares_take(&s, "d", 31));
    struct pending_share *last = pending_shares_take(&s, "d", 30);
    assert_non_null(last);
    assert_null(pending_shares_take(&s, "e", 1));
    struct pending_share *light = pending_shares_take(&s, "a", 0);
    assert_non_null(light);
    pending_shares_give(&s, light, 0);
    pending_shares_give(&s, last, 30);
    give_all(&s, 10, &a);
    give_all(&s, 10, &b);
    assert_int_equal(s.bytes, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_gets_as_much_as_is_left),
        cmocka_unit_test(bytes_are_shared_alike),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
