/* A world whose agents obey by themselves, and in which each revision of the function "f" has a
 * character. Revision 1 is deployed and good. The world's numbered ids are not valid. */
#ifndef TESTS_UNIT_SCHEDULER_RELEASE_KIT_H
#define TESTS_UNIT_SCHEDULER_RELEASE_KIT_H

#include "scheduler/state/releases.h"
#include "tests/unit/scheduler/world.h"

enum { KIT_REVISIONS_MAX = 32, KIT_STEP_MS = 50 };

struct character {
    bool broken;           /* its starts fail */
    bool refused;          /* the agents refuse its starts */
    bool exits;            /* its instances exit as soon as they are ready */
    bool hangs;            /* its attempts never end, unless they are canceled */
    uint32_t ms;           /* of an attempt */
    uint32_t fails_every;  /* 1: each attempt; 0: none */
    uint32_t fails_milli;  /* the chance that any other attempt fails */
    enum status_code code; /* of a failure; OK: FAILED */
    const char *output;
    /* What has happened. */
    uint32_t sent, ended, failed, starts;
};

struct kit {
    struct world *world;
    struct character revisions[KIT_REVISIONS_MAX];
    uint32_t callers; /* so many calls are always open */
    uint32_t backlog; /* so many durable invocations are always unfinished */
    uint32_t timeout_ms;
    bool http;       /* the calls are HTTP requests */
    uint32_t lag_ms; /* of each commit, at most */
    uint64_t requests, passed_ms, seed;
    uint32_t slots_max; /* the most that were in use */
    uint32_t ready_min; /* the fewest instances that were ready */
};

int kit_setup(void **state);
int kit_teardown(void **state);
#define KIT_TEST(name) cmocka_unit_test_setup_teardown(name, kit_setup, kit_teardown)

/* Deploys world.spec as that revision, and serves so many callers for a second. */
struct kit *kit_serving(void **state, unsigned revision, uint32_t callers);

/* Deploys world.spec as that revision. steps: thousandths, up to a 0; NULL: a plain deploy. */
struct status kit_deploy(struct kit *k, unsigned revision, const uint32_t *steps, bool hold);
/* The same with the default steps. */
void kit_release(struct kit *k, unsigned revision, bool hold);
void kit_apply(struct kit *k, struct command cmd, enum status_code expected);
/* revision may be NULL. */
void kit_call(struct kit *k, const char *revision);
/* An action on the function. Only its own lines are left. */
void kit_admin(struct kit *k, const char *action, const char *key, const char *value);
void kit_run(struct kit *k, uint64_t ms);
/* Runs until the release has that state and step, which must take less than limit_ms. */
void kit_run_until(struct kit *k, enum release_state state, uint32_t step, uint64_t limit_ms);
/* A new term begins, in which the agents report their instances and durable attempts. */
void kit_change_leader(struct kit *k);

const struct catalog_function *kit_function(const struct kit *k);
const struct state_release *kit_record(const struct kit *k);
unsigned kit_current(const struct kit *k);
struct core_stats kit_stats(const struct kit *k);
/* Of that revision, without those that stop. node NULL: on any. */
uint32_t kit_instances(const struct kit *k, unsigned revision, const char *node);
/* Asserts that the last lines hold this text. */
void kit_expect(const struct kit *k, const char *text);
/* Asserts that the status of the release holds this text. */
void kit_expect_status(struct kit *k, const char *text);
/* Over two seconds, the canary gets that share of the attempts, and at most a tenth less. */
void kit_expect_share(struct kit *k, unsigned old, unsigned canary, uint32_t weight);

#endif
