#include "scheduler/core/invocations/evictions.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/submit.h"

#include <string.h>

struct eviction {
    struct name space;
    uint64_t bytes;    /* evicted so far */
    uint64_t until_us; /* the end of the pause; 0: it still evicts */
    UT_hash_handle hh;
};

void evictions_ask(struct core *c, const struct name *space)
{
    struct eviction *e;
    HASH_FIND_STR(c->evictions, space->text, e);
    if (e == nullptr) {
        e = mem_must(mem_zalloc(1, sizeof *e));
        e->space = *space;
        HASH_ADD_STR(c->evictions, space.text, e);
    }
}

void core_input_refused(struct core *c, const char *function)
{
    if (c->leader && catalog_function_find(&c->catalog, function) != nullptr) {
        struct name space;
        qname_namespace(function, &space);
        evictions_ask(c, &space);
    }
}

static void eviction_free(struct core *c, struct eviction *e)
{
    HASH_DEL(c->evictions, e);
    mem_free(e);
}

static void release_done(void *data, struct status s, const char *, uint64_t)
{
    (void)s; /* An output that is still evictable is found by the next eviction. */
    struct core *c = data;
    c->evictions_pending--;
}

/* False: the log refused the command. */
static bool evict(struct core *c, struct core_time now, struct eviction *e, const struct job *j)
{
    struct arena a = {};
    struct state_job s;
    jobs_content(&c->catalog.jobs, j, &a, &s);
    e->bytes += s.output_bytes;
    arena_close(&a);
    const struct command cmd = {
        .type = COMMAND_RELEASE, .by = "", .command_release = {.invocation = j->id}};
    uint32_t pending = ++c->evictions_pending;
    core_submit_end(c, now, &cmd, release_done, c);
    return c->evictions_pending == pending;
}

/* own: of e's namespace only; otherwise of any. */
static void batch_start(struct core *c, struct core_time now, struct eviction *e, bool own)
{
    const struct job_function *f = c->catalog.jobs.functions;
    for (; f != nullptr; f = jobs_function_next(f)) {
        /* A hold that has ended counts as canceled, also with the output of its entry point. */
        const struct job *j =
            f->lists[f->hold != HOLD_NONE ? JOB_LIST_CANCELED : JOB_LIST_EVICTABLE];
        if (j == nullptr || (own && strcmp(f->space->name.text, e->space.text) != 0)) {
            continue;
        }
        for (; j != nullptr; j = j->list_next) {
            if (j->release != OUTPUT_EVICTABLE) {
                continue;
            }
            if (c->evictions_pending == EVICTION_BATCH_MAX || e->bytes >= EVICTION_BYTES_MAX ||
                !evict(c, now, e, j)) {
                return;
            }
        }
    }
}

/* A namespace is also refused at its share, or for memory: no other namespace pays for that. */
static bool stores_are_full(const struct core *c)
{
    uint64_t max = c->config.payload_files_bytes_max;
    return max != 0 && c->catalog.jobs.file_bytes + 2 * (uint64_t)PAYLOAD_BYTES_MAX > max;
}

void evictions_tick(struct core *c, struct core_time now)
{
    struct eviction *e, *next;
    HASH_ITER(hh, c->evictions, e, next) {
        if (e->until_us == 0 && c->evictions_pending == 0) {
            batch_start(c, now, e, true);
            if (e->bytes == 0 && c->evictions_pending == 0 && stores_are_full(c)) {
                batch_start(c, now, e, false);
            }
            if (c->evictions_pending == 0 && e->bytes == 0) {
                eviction_free(c, e);
            } else if (c->evictions_pending == 0) {
                e->until_us = now.mono_us + EVICTION_PAUSE_US;
            }
            return; /* A batch looks at every function. */
        }
        if (e->until_us != 0 && e->until_us <= now.mono_us) {
            eviction_free(c, e);
        }
    }
}

void evictions_role_lost(struct core *c)
{
    while (c->evictions != nullptr) {
        eviction_free(c, c->evictions);
    }
}
