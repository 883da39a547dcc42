/* Seeds of the simulator's scenario `disks` (simulations/raft/lost_disks.h). */
#include "simulations/raft/lost_disks.h"

#include "common/log.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <string.h>
#include <unistd.h>

#include <cmocka.h>

enum { SEEDS = 60 };

static void the_survivors_log_stays_recoverable(void **)
{
    unsigned second_bootstraps = 0;
    for (unsigned seed = 1; seed <= SEEDS; seed++) {
        struct lost_disks_result r;
        lost_disks_run(&(struct lost_disks_options){.seed = seed}, &r);
        if (r.failure[0] != '\0') {
            fail_msg("seed %u: %s", seed, r.failure);
        }
        assert_true(r.commands > 0);
        second_bootstraps += r.second_bootstrap;
    }
    /* Both happen: the empty members miss the survivor, and they meet it first. */
    assert_in_range(second_bootstraps, 1, SEEDS - 1);
}

static void without_ids_a_survivor_takes_foreign_commands(void **)
{
    struct lost_disks_result r = {.failure = ""};
    for (unsigned seed = 1; seed <= SEEDS && strstr(r.failure, "another bootstrap") == nullptr;
         seed++) {
        lost_disks_run(&(struct lost_disks_options){.seed = seed, .unguarded = true}, &r);
    }
    assert_string_equal(r.failure, "a survivor has taken commands of another bootstrap");
}

/* In this seed the leader takes a snapshot while it begins to send one, and the answer is lost. */
static void a_member_is_added_while_the_leader_takes_a_snapshot(void **)
{
    struct lost_disks_result r;
    lost_disks_run(&(struct lost_disks_options){.seed = 2490}, &r);
    assert_string_equal(r.failure, "");
}

int main(void)
{
    log_open("test", LOG_LEVEL_ERROR, LOG_FORMAT_KV, STDERR_FILENO);
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_survivors_log_stays_recoverable),
        cmocka_unit_test(without_ids_a_survivor_takes_foreign_commands),
        cmocka_unit_test(a_member_is_added_while_the_leader_takes_a_snapshot),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
