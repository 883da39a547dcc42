#include "scheduler/core/invocations/affinity.h"

#include "proto/routed.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/releases/release_groups.h"
#include "scheduler/core/scaling/instance_states.h"

enum { PLACE_SETS = 256, PLACES_A_SET = 4, CHOICES_MAX = 64 };

/* Each set has its most recently used session first. */
struct session_places {
    struct session_place {
        uint64_t session;
        struct id128 instance;
    } sets[PLACE_SETS][PLACES_A_SET];
};

/* A node that is only disconnected may return. An instance that has closed must get no further
 * input if it may not have that input, if it keeps failing, or if its GPU has failed. */
bool affinity_serves(struct core_time now, const struct instance *i)
{
    if (i->leaving.ordered == LEAVE_UNHEALTHY || i->leaving.ordered == LEAVE_GPU_FAILED ||
        release_group_ends_sessions(now, i)) {
        return false;
    }
    return instance_usable(i) ||
           (i->state == INSTANCE_READY && !i->ending && i->function->current != nullptr &&
            i->misplaced_us == 0 && i->health.failures < HEALTH_FAILURES_MAX &&
            now.mono_us < leaving_deadline_us(now, i));
}

static struct instance *serving_find(const struct core *c, struct core_time now,
                                     const struct function_state *f, struct id128 id)
{
    struct instance *i = instance_find(c, id);
    return i != nullptr && i->function == f && affinity_serves(now, i) ? i : nullptr;
}

/* Moves the session to the front of its set. A new session replaces the oldest. */
static struct session_place *place_get(struct function_state *f, uint64_t session)
{
    if (f->sessions == nullptr) {
        f->sessions = mem_must(mem_zalloc(1, sizeof *f->sessions));
    }
    struct session_place *set = f->sessions->sets[(session ^ session >> 32) % PLACE_SETS];
    size_t at = 0;
    while (at + 1 < PLACES_A_SET && set[at].session != session) {
        at++;
    }
    const struct session_place found =
        set[at].session == session ? set[at] : (struct session_place){.session = session};
    for (; at > 0; at--) {
        set[at] = set[at - 1];
    }
    set[0] = found;
    return set;
}

struct instance *affinity_find(const struct core *c, struct core_time now, struct function_state *f,
                               struct id128 wanted, uint64_t session)
{
    struct instance *i = serving_find(c, now, f, wanted);
    return i != nullptr || session == 0 ? i
                                        : serving_find(c, now, f, place_get(f, session)->instance);
}

struct instance *affinity_place(const struct core *c, const struct attempt *a,
                                struct instance *offered)
{
    struct instance *best = offered, *i = *offered->free_list;
    for (unsigned k = 0; i != nullptr && k < CHOICES_MAX; k++, i = i->free_next) {
        if (i->tier == offered->tier &&
            session_score(a->session, i->id) > session_score(a->session, best->id) &&
            (c->env.room == nullptr ||
             c->env.room(c->env.data, i->node->peer, a->payload_size, false))) {
            best = i;
        }
    }
    place_get(a->function, a->session)->instance = best->id;
    return best;
}
