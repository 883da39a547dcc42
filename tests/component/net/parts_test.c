/* The small parts of the link: the mailbox, the deadlines and the log of refusals. */
#include "common/net/deadlines.h"
#include "common/net/mailbox.h"
#include "common/net/refusals.h"
#include "common/net/revocations.h"

#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

/* --- the mailbox --- */

enum { WRITERS = 3, LETTERS = 20000 };

struct numbered {
    struct letter letter;
    unsigned writer, number;
};

struct writer {
    struct mailbox *box;
    struct numbered *letters;
};

static void *writer_main(void *arg)
{
    struct writer *w = arg;
    for (unsigned i = 0; i < LETTERS; i++) {
        mailbox_put(w->box, &w->letters[i].letter);
    }
    return nullptr;
}

struct reading {
    struct mailbox box;
    unsigned next[WRITERS];
    unsigned total;
    bool in_order;
};

static void on_wake(uv_async_t *wake)
{
    struct reading *r = wake->data;
    for (struct letter *l = mailbox_take(&r->box); l != nullptr; l = l->next) {
        const struct numbered *n = (const struct numbered *)(const void *)l;
        r->in_order = r->in_order && n->number == r->next[n->writer];
        r->next[n->writer]++;
        r->total++;
    }
    if (r->total == WRITERS * LETTERS) {
        uv_close((uv_handle_t *)wake, nullptr);
    }
}

/* Nothing is lost, the loop is always woken, and each writer's letters stay in order. */
static void letters_of_many_threads_all_arrive_in_order(void **)
{
    uv_loop_t loop;
    uv_async_t wake;
    struct reading r = {.in_order = true};
    struct writer writers[WRITERS];
    pthread_t threads[WRITERS];
    assert_int_equal(uv_loop_init(&loop), 0);
    assert_int_equal(uv_async_init(&loop, &wake, on_wake), 0);
    wake.data = &r;
    mailbox_init(&r.box, &wake);
    assert_null(mailbox_take(&r.box));
    for (unsigned w = 0; w < WRITERS; w++) {
        writers[w] = (struct writer){&r.box, calloc(LETTERS, sizeof(struct numbered))};
        assert_non_null(writers[w].letters);
        for (unsigned i = 0; i < LETTERS; i++) {
            writers[w].letters[i].writer = w;
            writers[w].letters[i].number = i;
        }
        assert_int_equal(pthread_create(&threads[w], nullptr, writer_main, &writers[w]), 0);
    }
    assert_int_equal(uv_run(&loop, UV_RUN_DEFAULT), 0);
    for (unsigned w = 0; w < WRITERS; w++) {
        assert_int_equal(pthread_join(threads[w], nullptr), 0);
        free(writers[w].letters);
        assert_int_equal(r.next[w], LETTERS);
    }
    assert_true(r.in_order);
    assert_int_equal(uv_loop_close(&loop), 0);
}

/* --- deadlines --- */

enum { DEADLINES = 5000, HORIZON_MS = DEADLINE_SLOTS * DEADLINE_SLOT_MS };

/* Looks come when they are due, a little late and never early, but beyond the horizon. */
static void deadlines_come_when_they_are_due(void **)
{
    static struct deadlines d;
    static struct deadline many[DEADLINES];
    static int64_t wanted_ms[DEADLINES];
    const int64_t start_ms = 123456789;
    deadlines_init(&d);
    assert_true(deadlines_next(&d) == INT64_MAX);
    for (int64_t i = 0; i < DEADLINES; i++) {
        wanted_ms[i] = start_ms + i * 7919 % (2 * HORIZON_MS);
        deadline_put(&d, &many[i], wanted_ms[i], start_ms);
    }
    size_t looked = 0;
    for (int64_t now_ms = start_ms; d.count > 0; now_ms = deadlines_next(&d)) {
        assert_true(now_ms <= start_ms + 3 * HORIZON_MS);
        struct deadline *e;
        while ((e = deadlines_take(&d, now_ms)) != nullptr) {
            int64_t due_ms = wanted_ms[e - many];
            if (now_ms < due_ms) {
                deadline_put(&d, e, due_ms, now_ms);
                continue;
            }
            assert_true(now_ms - due_ms <= 2 * DEADLINE_SLOT_MS);
            looked++;
        }
    }
    assert_int_equal(looked, DEADLINES);
}

static void a_dropped_deadline_does_not_come(void **)
{
    static struct deadlines d;
    struct deadline a = {}, b = {};
    deadlines_init(&d);
    deadline_put(&d, &a, 1000, 0);
    deadline_put(&d, &b, 2000, 0);
    deadline_put(&d, &b, 3000, 0); /* moved */
    deadline_drop(&d, &a);
    deadline_drop(&d, &a);
    assert_null(deadlines_take(&d, 2500));
    assert_ptr_equal(deadlines_take(&d, 3100), &b);
    assert_int_equal(d.count, 0);
}

/* --- refusals --- */

static void an_address_is_logged_once_a_minute(void **)
{
    static struct refusal_log log;
    uint64_t left_out = 7;
    memset(&log, 0, sizeof log);
    assert_true(refusal_log_admit(&log, 1000, REFUSAL_EXPIRED, "10.0.0.1:1", &left_out));
    assert_int_equal(left_out, 0);
    for (unsigned port = 2; port < 100; port++) {
        char address[32];
        (void)snprintf(address, sizeof address, "10.0.0.1:%u", port);
        assert_false(refusal_log_admit(&log, 1000 + port, REFUSAL_EXPIRED, address, &left_out));
    }
    assert_true(refusal_log_admit(&log, 2000, REFUSAL_REVOKED, "10.0.0.1:1", &left_out));
    assert_true(refusal_log_admit(&log, 2000, REFUSAL_EXPIRED, "10.0.0.2:1", &left_out));
    assert_true(refusal_log_admit(&log, 1000 + REFUSAL_REPEAT_MS, REFUSAL_EXPIRED, "10.0.0.1:1",
                                  &left_out));
    assert_int_equal(left_out, 98);
}

static void a_flood_of_addresses_fills_neither_the_table_nor_the_log(void **)
{
    static struct refusal_log log;
    unsigned lines = 0;
    uint64_t left_out;
    memset(&log, 0, sizeof log);
    for (unsigned i = 0; i < 10 * REFUSAL_ROWS_MAX; i++) {
        char address[32];
        (void)snprintf(address, sizeof address, "10.0.%u.%u:1", i / 256, i % 256);
        lines += refusal_log_admit(&log, 5000, REFUSAL_PROTOCOL, address, &left_out);
    }
    assert_int_equal(lines, REFUSAL_LINES_PER_SECOND_MAX);
    assert_true(refusal_log_admit(&log, 6000, REFUSAL_PROTOCOL, "10.9.9.9:1", &left_out));
}

static void each_kind_has_its_counter(void **)
{
    struct link_stats stats = {};
    for (enum refusal kind = REFUSAL_NONE + 1; kind < REFUSAL_COUNT_; kind++) {
        refusal_count(&stats, kind);
        assert_false(status_is_ok(refusal_status(kind)));
        assert_true(refusal_name(kind)[0] != '\0');
    }
    uint64_t sum = stats.refused_no_certificate + stats.refused_untrusted + stats.refused_expired +
                   stats.refused_revoked + stats.refused_protocol + stats.refused_identity +
                   stats.refused_timeout + stats.refused_limit + stats.refused_frame +
                   stats.refused_by_peer;
    assert_int_equal(sum, REFUSAL_COUNT_ - 1);
    assert_int_equal(stats.refused_frame, 1);
}

/* --- revocations --- */

static bool hit(const char *revoked, const char *serial)
{
    struct revocations *r = revocations_new();
    const char *const what[] = {"agent/n7", revoked, "user/zoe"};
    struct identity peer = {.role = ROLE_USER, .name = {"ann"}};
    (void)snprintf(peer.serial, sizeof peer.serial, "%s", serial);
    assert_non_null(r);
    assert_true(status_is_ok(revocations_set(r, what, 3)));
    bool answer = revocations_hit(r, &peer);
    revocations_free(r);
    return answer;
}

static void a_revoked_serial_takes_its_renewals_with_it(void **)
{
    static const char first[] = "4f00112233445566aaaaaaaaaaaaaaaa";
    assert_true(hit(first, first));
    assert_true(hit(first, "4f00112233445566bbbbbbbbbbbbbbbb"));
    assert_false(hit(first, "4f00112233445567aaaaaaaaaaaaaaaa"));
    assert_true(hit("user/ann", first));
    /* Another authority's numbers may all begin alike. */
    assert_true(hit("00000000000000000000000000001000", "00000000000000000000000000001000"));
    assert_false(hit("00000000000000000000000000001000", "00000000000000000000000000001001"));
}

static void a_name_that_was_given_anew_is_one_familys(void **)
{
    assert_true(hit("user/ann#4f00112233445566", "4a00112233445566aaaaaaaaaaaaaaaa"));
    assert_false(hit("user/ann#4f00112233445566", "4f00112233445566aaaaaaaaaaaaaaaa"));
    assert_false(hit("user/ann#4f00112233445566", "4f00112233445566bbbbbbbbbbbbbbbb"));
    assert_false(hit("user/bob#4f00112233445566", "4a00112233445566aaaaaaaaaaaaaaaa"));
    /* Serials without a family, and a family that is none. */
    assert_true(hit("user/ann#4f00112233445566", "4f001122334455"));
    assert_true(hit("user/ann#4f00112233445566", ""));
    assert_true(hit("user/ann#4f", "4f00112233445566aaaaaaaaaaaaaaaa"));
    assert_true(hit("user/ann#", "4f00112233445566aaaaaaaaaaaaaaaa"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(deadlines_come_when_they_are_due),
        cmocka_unit_test(a_dropped_deadline_does_not_come),
        cmocka_unit_test(letters_of_many_threads_all_arrive_in_order),
        cmocka_unit_test(an_address_is_logged_once_a_minute),
        cmocka_unit_test(a_flood_of_addresses_fills_neither_the_table_nor_the_log),
        cmocka_unit_test(each_kind_has_its_counter),
        cmocka_unit_test(a_revoked_serial_takes_its_renewals_with_it),
        cmocka_unit_test(a_name_that_was_given_anew_is_one_familys),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
