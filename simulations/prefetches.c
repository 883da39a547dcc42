#include "simulations/prefetches.h"

#include "common/store/image_map.h"
#include "proto/prefetch.h"
#include "simulations/agents.h"
#include "simulations/instances.h"
#include "simulations/invariants.h"
#include "simulations/schedulers.h"

#include <string.h>

enum { FETCH_MS_MIN = 100, FETCH_MS_MAX = 12000, FAILS_PERMILLE = 100, BYTES_PER_US = 1000 };

static void ignore_outcome(void *, struct status, const char *, uint64_t)
{
}

bool prefetches_spec_fill(struct scheduler *leader, const struct digest *revision, struct arena *a,
                          struct function_spec *spec)
{
    if (!world_has(leader->world, FEATURE_IMAGES)) {
        return true;
    }
    struct image_spec image = {.name = "root",
                               .digest = *revision,
                               .bytes = IMAGE_CHUNK_BYTES,
                               .lists = bytes_of(revision->v, sizeof revision->v),
                               .workdir = ""};
    char *ref = mem_must(arena_alloc(a, IMAGE_REF_BYTES));
    image_ref_format(image.name, &image.digest, ref);
    spec->image = ref;
    if (images_find_pinned(&core_catalog(leader->core)->images, spec->name, ref) != nullptr) {
        return true;
    }
    const struct command put = {
        .type = COMMAND_IMAGE_PUT, .by = "user/operator", .command_image_put = {.spec = &image}};
    core_submit(leader->core, scheduler_time(leader), &put, ignore_outcome, nullptr);
    return false;
}

/* The function's entry, or else a free entry. */
static struct prefetch_run *run_find(struct sim_agent *a, const struct function *f)
{
    struct prefetch_run *unused = nullptr;
    for (struct prefetch_run *r = a->prefetches; r < a->prefetches + AGENT_PREFETCHES_MAX; r++) {
        if (r->function == f) {
            return r;
        }
        if (r->function == nullptr) {
            unused = r;
        }
    }
    CHECK(unused != nullptr);
    return unused;
}

void prefetches_take(struct sim_agent *a, const struct prefetch *m)
{
    struct world *w = a->world;
    const uint64_t now_us = world_now(w);
    const struct function *f = function_find(w, m->function);
    CHECK(f != nullptr && m->sources_count == m->images_count);
    struct prefetch_run *r = run_find(a, f);
    const bool is_same = r->function != nullptr && digest_compare(&r->revision, &m->revision) == 0;
    const bool is_held = is_same && now_us < r->held_until_us;
    if (!is_held && m->images_count == 0) {
        return;
    }
    const bool is_on_disk = is_same && !r->fails && now_us >= r->ends_us;
    if (!is_held && !is_on_disk) {
        const uint64_t fetch_ms = world_between(w, FETCH_MS_MIN, FETCH_MS_MAX);
        *r = (struct prefetch_run){.function = f,
                                   .revision = m->revision,
                                   .began_us = now_us,
                                   .ends_us = now_us + fetch_ms * MS_US,
                                   .fails = world_chance(w, FAILS_PERMILLE)};
        world_trace(w, "%s prefetches %s for %llu ms", a->name, f->name,
                    (unsigned long long)fetch_ms);
    }
    r->held_until_us = now_us + (uint64_t)m->hold_ms * MS_US;
}

static enum prefetch_state state_of(const struct prefetch_run *r, uint64_t now_us)
{
    if (now_us < r->ends_us) {
        return PREFETCH_FETCHING;
    }
    return r->fails ? PREFETCH_FAILED : PREFETCH_DONE;
}

size_t prefetches_report(struct sim_agent *a, struct prefetch_report out[AGENT_PREFETCHES_MAX])
{
    const uint64_t now_us = world_now(a->world);
    size_t count = 0;
    for (struct prefetch_run *r = a->prefetches; r < a->prefetches + AGENT_PREFETCHES_MAX; r++) {
        if (now_us < r->held_until_us) {
            out[count++] =
                (struct prefetch_report){.revision = r->revision,
                                         .function = r->function->name,
                                         .state = state_of(r, now_us),
                                         .fetch_bytes = (r->ends_us - r->began_us) * BYTES_PER_US,
                                         .fetched_bytes = (now_us - r->began_us) * BYTES_PER_US,
                                         .message = r->fails ? "the disk is full" : ""};
        }
    }
    return count;
}

void prefetches_interrupt(struct sim_agent *a)
{
    for (struct prefetch_run *r = a->prefetches; r < a->prefetches + AGENT_PREFETCHES_MAX; r++) {
        r->held_until_us = 0;
        if (world_now(a->world) < r->ends_us) {
            r->function = nullptr;
        }
    }
}

void prefetches_check_stop(struct sim_agent *a, const struct stop *m)
{
    struct world *w = a->world;
    const struct instance_run *i = instance_run_find(a, m->instance);
    if (!world_has(w, FEATURE_IMAGES) || i == nullptr || !i->ready || i->stopping ||
        strcmp(m->reason, "evicted for the new revision") != 0) {
        return;
    }
    const struct prefetch_run *r = run_find(a, i->function);
    const uint64_t now_us = world_now(w);
    if (now_us < r->held_until_us && now_us < r->ends_us) {
        invariants_violate(w, INVARIANT_ROLLOUTS,
                           "an old instance of %s is evicted while %s fetches the new revision",
                           i->function->name, a->name);
    }
}
