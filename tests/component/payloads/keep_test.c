/* What is kept, fetched and deleted: payload_keep.c. */
#include "tests/component/payloads/schedulers.h"

#include <errno.h>
#include <string.h>

enum { BIG = 1 << 20, SMALL = 100 };

static bool is_lost(void *data)
{
    struct digest d = pattern_digest(BIG, 9);
    return payloads_lost(((struct node *)data)->payloads, &d);
}

static struct member_report report_of(const struct node *n)
{
    struct member_report r = {.complete_index = UINT64_MAX};
    payloads_report(n->payloads, &r);
    return r;
}

static bool is_complete(void *node)
{
    return report_of(node).complete_index == UINT64_MAX;
}

static void a_payload_named_during_the_first_comparison_is_fetched(void **state)
{
    struct world *w = *state;
    struct node *n = &w->nodes[1];
    const struct digest d = node_put(&w->nodes[0], SMALL, 3);
    node_forget(n);
    payloads_tick(n->payloads); /* The comparison begins, and cannot end before the loop runs. */
    world_name(w, &d);
    world_skip_ms(w, 3000);
    world_until(w, is_complete, n);
    assert_true(node_has(n, &d));
}

static void a_replaced_state_is_incomplete_until_it_is_compared(void **state)
{
    struct world *w = *state;
    struct node *n = &w->nodes[1];
    world_until(w, is_complete, n);
    payloads_restored(n->payloads);
    w->skew_us += 1000000;
    payloads_tick(n->payloads);
    assert_int_equal(report_of(n).complete_index, 0);
    world_until(w, is_complete, n);
}

static void what_nobody_has_is_lost_once_all_have_said_so(void **state)
{
    struct world *w = *state;
    struct node *n = &w->nodes[1];
    struct digest d = pattern_digest(BIG, 9);
    world_name(w, &d);
    node_stop(&w->nodes[2]);
    assert_false(is_lost(n));
    assert_false(is_complete(n)); /* Who is away may have it. */
    world_rest(w);
    assert_false(is_lost(n));
    node_start(&w->nodes[2]);
    world_skip_ms(w, 60000);
    world_until(w, is_lost, n);
    assert_true(is_complete(n));
    assert_int_equal(report_of(n).payloads_lost, 1);
}

/* So much time passes between two ticks that each retry is due again. */
static bool is_complete_later(void *data)
{
    struct world *w = data;
    world_skip_ms(w, 11000);
    world_rest(w);
    return is_complete(&w->nodes[1]);
}

static void lost_payloads_do_not_keep_others_from_being_fetched(void **state)
{
    enum { LOST = 40 };
    struct world *w = *state;
    struct node *n = &w->nodes[1];
    const struct digest last = node_put(&w->nodes[0], BIG, 1);
    world_until(w, is_complete, n);
    for (unsigned i = 0; i < LOST; i++) {
        const struct digest d = pattern_digest(SMALL, (uint8_t)i);
        world_name(w, &d);
    }
    world_name(w, &last);
    world_until(w, is_complete_later, w);
    assert_true(node_has(n, &last));
    assert_int_equal(report_of(n).payloads_lost, LOST);
}

static void a_lone_scheduler_knows_at_once_what_is_lost(void **state)
{
    struct world *w = *state;
    w->count = 1;
    assert_true(is_lost(&w->nodes[0]));
    w->count = NODES;
}

static bool nothing_missing(void *data)
{
    struct payloads_stats stats = payloads_stats(((struct node *)data)->payloads);
    return stats.missing == 0 && stats.fetched > 0;
}

static void dropped_payloads_go_everywhere(void **state)
{
    struct world *w = *state;
    struct digest d = pattern_digest(BIG, 4);
    node_spawn(&w->nodes[0], "echo", pattern(BIG, 4));
    struct at all = {w, d, {true, true, true}}, none = {w, d, {false, false, false}};
    world_until(w, copies_are, &all);
    world_until(w, core_told, &w->nodes[0]);
    world_name(w, &d);
    world_rest(w);
    world_drop(w, &d);
    world_rest(w);
    assert_true(copies_are(&all));
    world_skip_ms(w, 6000);
    world_until(w, copies_are, &none);
}

static void a_payload_put_for_a_command_to_come_is_not_deleted(void **state)
{
    struct world *w = *state;
    struct digest d = pattern_digest(BIG, 4);
    world_name(w, &d); /* by an older invocation */
    node_spawn(&w->nodes[0], "echo", pattern(BIG, 4));
    struct at all = {w, d, {true, true, true}};
    world_until(w, copies_are, &all);
    world_until(w, core_told, &w->nodes[0]);
    world_drop(w, &d);
    world_skip_ms(w, 10000);
    world_rest(w);
    assert_true(copies_are(&all));
    world_name(w, &d);
    world_skip_ms(w, 10000);
    world_rest(w);
    assert_true(copies_are(&all));
}

static void a_payload_named_again_is_not_deleted(void **state)
{
    struct world *w = *state;
    struct digest d = node_put(&w->nodes[0], BIG, 4);
    world_name(w, &d);
    world_drop(w, &d);
    world_name(w, &d);
    world_skip_ms(w, 10000);
    world_rest(w);
    assert_true(node_has(&w->nodes[0], &d));
}

static void nothing_is_deleted_before_the_log_is_applied(void **state)
{
    struct world *w = *state;
    struct node *n = &w->nodes[0];
    struct digest d = node_put(n, BIG, 4);
    n->settled = false;
    payloads_dropped(n->payloads, &d);
    world_skip_ms(w, 100000);
    world_rest(w);
    assert_true(node_has(n, &d));
    n->settled = true;
    world_rest(w);
    assert_true(node_has(n, &d));
    world_skip_ms(w, 6000);
    struct at gone = {w, d, {false, false, false}};
    world_until(w, copies_are, &gone);
}

static void what_a_backup_still_reads_is_deleted_after_it(void **state)
{
    struct world *w = *state;
    struct node *n = &w->nodes[0];
    struct digest d = node_put(n, BIG, 4), other = node_put(n, BIG, 5);
    n->in_use = d;
    payloads_dropped(n->payloads, &d);
    payloads_dropped(n->payloads, &other);
    world_skip_ms(w, 10000);
    struct at gone = {w, other, {false, false, false}};
    world_until(w, copies_are, &gone);
    world_rest(w);
    assert_true(node_has(n, &d));
    n->in_use = other;
    gone.d = d;
    world_skip_ms(w, 1000);
    world_until(w, copies_are, &gone);
}

static void set_age(const struct node *n, const struct digest *d, time_t age_s)
{
    char hex[DIGEST_STRING_BYTES], path[2 * PATH_BYTES];
    const struct timespec then = {.tv_sec = time(nullptr) - age_s};
    const struct timespec times[2] = {then, then};
    digest_format(d, hex);
    (void)snprintf(path, sizeof path, "%s/%.2s/%s", n->path, hex, hex + 2);
    assert_int_equal(utimensat(AT_FDCWD, path, times, 0), 0);
}

static void old_payloads_that_nothing_names_go_and_young_ones_stay(void **state)
{
    struct world *w = *state;
    struct node *n = &w->nodes[0];
    struct digest old = node_put(n, BIG, 5), young = node_put(n, BIG, 6),
                  named = node_put(n, BIG, 7);
    set_age(n, &old, 3600);
    set_age(n, &named, 3600);
    world_name(w, &named);
    node_forget(n);
    world_rest(w);
    assert_true(node_has(n, &old));
    world_skip_ms(w, 100000); /* Only now it has followed for long enough. */
    struct at gone = {w, old, {false, false, false}};
    world_until(w, copies_are, &gone);
    world_rest(w);
    assert_true(node_has(n, &young));
    assert_true(node_has(n, &named));
}

static void an_emptied_store_is_filled_again(void **state)
{
    struct world *w = *state;
    struct node *n = &w->nodes[2];
    struct errmsg msg = {""};
    struct digest d[8];
    for (uint8_t i = 0; i < 8; i++) {
        d[i] = node_put(&w->nodes[i % 2], BIG, (uint8_t)(10 + i));
        world_name(w, &d[i]);
    }
    node_stop(n);
    assert_true(status_is_ok(package_remove(n->path, &msg)));
    node_start(n);
    world_until(w, nothing_missing, n);
    for (size_t i = 0; i < 8; i++) {
        assert_true(node_has(n, &d[i]));
    }
}

static void what_nobody_has_counts_as_missing(void **state)
{
    struct world *w = *state;
    struct node *n = &w->nodes[1];
    struct digest d = pattern_digest(BIG, 9);
    world_name(w, &d);
    node_forget(n);
    world_until(w, one_missing, n);
    world_skip_ms(w, 60000);
    world_rest(w);
    assert_true(one_missing(n));
    world_drop(w, &d);
    assert_int_equal(payloads_stats(n->payloads).missing, 0);
}

static void what_a_refused_command_names_is_let_go_and_not_looked_for(void **state)
{
    struct world *w = *state;
    struct node *n = &w->nodes[0];
    struct digest d = pattern_digest(BIG, 4), never_here = pattern_digest(BIG, 5);
    node_spawn(n, "echo", pattern(BIG, 4));
    world_until(w, core_told, n);
    payloads_dropped(n->payloads, &d); /* An older invocation of the same input is over. */
    payloads_refused(n->payloads, &d);
    payloads_refused(n->payloads, &never_here);
    world_skip_ms(w, 10000);
    struct at gone = {w, d, {false, true, true}};
    world_until(w, copies_are, &gone);
    world_rest(w);
    assert_int_equal(payloads_stats(n->payloads).missing, 0);
}

static void a_replaced_state_is_compared_anew(void **state)
{
    struct world *w = *state;
    struct node *n = &w->nodes[2];
    struct digest d = node_put(&w->nodes[0], BIG, 11);
    world_rest(w);
    n->named[n->named_count++] = d;
    payloads_restored(n->payloads);
    struct at at = {w, d, {true, false, true}};
    world_until(w, copies_are, &at);
}

static void deletions_that_were_not_synced_stay_to_be_synced(void **state)
{
    struct world *w = *state;
    struct node *n = &w->nodes[0];
    struct errmsg msg = {""};
    struct digest d = node_put(n, SMALL, 3);
    char hex[DIGEST_STRING_BYTES], fan[2 * PATH_BYTES], away[2 * PATH_BYTES];
    digest_format(&d, hex);
    (void)snprintf(fan, sizeof fan, "%s/%.2s", n->path, hex);
    (void)snprintf(away, sizeof away, "%s/away", n->path);
    assert_true(status_is_ok(payload_store_delete(n->store, &d, &msg)));
    assert_int_equal(rename(fan, away), 0);
    assert_int_equal(mknod(fan, S_IFREG | 0600, 0), 0);
    assert_false(status_is_ok(payload_store_sync(n->store, &msg)));
    assert_false(status_is_ok(payload_store_sync(n->store, &msg)));
    assert_int_equal(unlink(fan), 0);
    assert_int_equal(rename(away, fan), 0);
    assert_true(status_is_ok(payload_store_sync(n->store, &msg)));
}

/* Names as a cluster key makes them, and a disk that refuses one file. */
static struct status to_name(void *, const struct digest *digest,
                             uint8_t out[PAYLOAD_STORE_NAME_BYTES])
{
    memset(out, 7, PAYLOAD_STORE_NAME_BYTES);
    memcpy(out, digest->v, sizeof digest->v);
    return status_ok();
}

static struct status of_name(void *, const uint8_t name[PAYLOAD_STORE_NAME_BYTES],
                             struct digest *out)
{
    memcpy(out->v, name, sizeof out->v);
    return status_ok();
}

static int refuse_once(void *data, enum payload_step step)
{
    bool *refused = data;
    if (*refused || step != PAYLOAD_STEP_NAME) {
        return 0;
    }
    *refused = true;
    return ENOSPC;
}

static void a_payload_that_cannot_be_renamed_does_not_keep_others_away(void **state)
{
    struct world *w = *state;
    struct node *n = &w->nodes[0];
    bool refused = false;
    struct digest here = node_put(n, BIG, 5), elsewhere = node_put(&w->nodes[1], BIG, 6);
    world_name(w, &here);
    world_name(w, &elsewhere);
    node_stop(n);
    n->store_config.sealing = (struct payload_sealing){.name = to_name, .named = of_name};
    n->store_config.fault = refuse_once;
    n->store_config.fault_data = &refused;
    node_start(n);
    world_until(w, nothing_missing, n);
    assert_true(refused);
    assert_true(node_has(n, &here));
    assert_true(node_has(n, &elsewhere));
    node_stop(n);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, world_setup, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(what_nobody_has_is_lost_once_all_have_said_so),
        TEST(lost_payloads_do_not_keep_others_from_being_fetched),
        TEST(a_lone_scheduler_knows_at_once_what_is_lost),
        TEST(a_payload_named_during_the_first_comparison_is_fetched),
        TEST(a_replaced_state_is_incomplete_until_it_is_compared),
        TEST(dropped_payloads_go_everywhere),
        TEST(a_payload_put_for_a_command_to_come_is_not_deleted),
        TEST(a_payload_named_again_is_not_deleted),
        TEST(nothing_is_deleted_before_the_log_is_applied),
        TEST(what_a_backup_still_reads_is_deleted_after_it),
        TEST(old_payloads_that_nothing_names_go_and_young_ones_stay),
        TEST(an_emptied_store_is_filled_again),
        TEST(what_nobody_has_counts_as_missing),
        TEST(what_a_refused_command_names_is_let_go_and_not_looked_for),
        TEST(a_replaced_state_is_compared_anew),
        TEST(deletions_that_were_not_synced_stay_to_be_synced),
        TEST(a_payload_that_cannot_be_renamed_does_not_keep_others_away),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
