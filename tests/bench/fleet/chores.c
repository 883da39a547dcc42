#include "tests/bench/fleet/chores.h"

#include "common/hash.h"

enum chore_kind { CHORE_READY, CHORE_END, CHORE_RESULT };

struct chore {
    struct chore *prev, *next;
    enum chore_kind kind;
    struct agent_core *core;
    struct id128 instance, invocation;
    uint32_t concurrency, attempt;
    uint64_t due_us;
};

static struct chores {
    struct chore *at_once, *results; /* each by its time */
    uint64_t work_us;
    uv_timer_t wake;
    struct chore_counts counts;
} chores;

void chores_init(uv_loop_t *loop, uint64_t work_ms)
{
    chores.work_us = work_ms * 1000;
    CHECK(uv_timer_init(loop, &chores.wake) == 0);
}

static void chore_add(struct chore **list, struct chore like)
{
    struct chore *c = mem_must(mem_dup(&like, sizeof like));
    DL_APPEND(*list, c);
}

void chores_start(struct agent_core *core, const struct start *s)
{
    chores.counts.starts++;
    chore_add(&chores.at_once, (struct chore){.kind = CHORE_READY,
                                              .core = core,
                                              .instance = s->instance,
                                              .concurrency = s->spec->concurrency});
}

void chores_stop(struct agent_core *core, struct id128 instance)
{
    chores.counts.stops++;
    chore_add(&chores.at_once,
              (struct chore){.kind = CHORE_END, .core = core, .instance = instance});
}

void chores_invoke(struct agent_core *core, const struct invoke *i, uint64_t now_us)
{
    chore_add(&chores.results, (struct chore){.kind = CHORE_RESULT,
                                              .core = core,
                                              .instance = i->instance,
                                              .invocation = i->invocation,
                                              .attempt = i->attempt,
                                              .due_us = now_us + chores.work_us});
}

static void chore_do(const struct chore *c, uint64_t now_us)
{
    switch (c->kind) {
    case CHORE_READY:
        agent_core_instance_ready(c->core, now_us, c->instance, c->concurrency, 1, nullptr);
        break;
    case CHORE_END:
        agent_core_instance_ended(c->core, now_us, c->instance, STATUS_OK, "");
        break;
    case CHORE_RESULT:
        agent_core_result(c->core, now_us,
                          &(struct result){.invocation = c->invocation,
                                           .attempt = c->attempt,
                                           .instance = c->instance,
                                           .message = ""});
        break;
    }
}

static void list_do(struct chore **list, uint64_t now_us)
{
    while (*list != nullptr && (*list)->due_us <= now_us) {
        struct chore *c = *list;
        DL_DELETE(*list, c);
        chore_do(c, now_us);
        mem_free(c);
    }
}

/* All that is needed is that the loop turns. */
static void on_wake(uv_timer_t *)
{
}

void chores_do(uint64_t now_us)
{
    list_do(&chores.results, now_us);
    list_do(&chores.at_once, now_us);
    if (chores.results != nullptr) {
        CHECK(uv_timer_start(&chores.wake, on_wake, 1, 0) == 0);
    }
}

struct chore_counts chores_counts(void)
{
    return chores.counts;
}
