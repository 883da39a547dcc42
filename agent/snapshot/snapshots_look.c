/* Looks, on the thread pool, whether the node's programs are what they were when snapshots were
 * made. Until the first look is over nothing is offered or made. */
#include "agent/snapshot/snapshots_internal.h"

#include "agent/snapshot/store/node.h"
#include "common/check.h"
#include "common/log.h"

#include <sys/resource.h>
#include <unistd.h>

bool snapshots_known_soon(const struct snapshots *t)
{
    return !t->known && t->looking &&
           uv_now(t->config.loop) < t->opened_ms + SNAPSHOT_FIRST_LOOK_MS;
}

/* Behind all others, where the thread may have its priority back: what it reads may be a lot. */
static void on_look(uv_work_t *work)
{
    struct snapshots *t = work->data;
    const id_t thread = (id_t)gettid();
    bool behind = geteuid() == 0 && setpriority(PRIO_PROCESS, thread, SNAPSHOT_LOOK_NICE) == 0;
    t->looked =
        snapshot_node_look(t->config.runners, t->config.root, &t->looked_key, &t->looked_why);
    if (behind) {
        (void)setpriority(PRIO_PROCESS, thread, 0);
    }
}

/* Starts that wait for the first look ask again. */
static void tell_all_waits(struct snapshots *t)
{
    struct snapshots_entry *e;
    struct snapshots_entry *next;
    HASH_ITER(hh, t->entries, e, next) {
        if (!e->opening) {
            snapshots_tell_waits(e);
        }
    }
}

/* What is to be made has waited for it, too. */
static void known_now(struct snapshots *t)
{
    t->known = true;
    t->changed = true;
    for (struct snapshots_entry *e = t->entries; e != nullptr; e = e->hh.next) {
        if (e->making) {
            e->node = t->node_key;
            memcpy(e->node.settings, e->settings, sizeof e->settings);
        }
    }
}

static void on_looked(uv_work_t *work, int status)
{
    struct snapshots *t = work->data;
    CHECK(status == 0);
    t->works--;
    t->looking = false;
    if (!t->closing && status_is_ok(t->looked)) {
        bool first = !t->known;
        t->node_key = t->looked_key;
        if (first) {
            known_now(t);
        }
        snapshots_all_fit(t);
        if (first) {
            tell_all_waits(t);
        }
    } else if (!t->closing) {
        LOG_WARN(t->known ? "cannot detect software upgrades on this node"
                          : "memory snapshots are unavailable on this node",
                 LOG_STR("why", t->looked_why.text));
    }
    if (t->closing && t->works == 0) {
        snapshots_free(t);
    }
}

void snapshots_look(struct snapshots *t)
{
    uint64_t now = uv_now(t->config.loop);
    if (!t->looking && now >= t->look_ms) {
        t->look_ms = now + SNAPSHOT_LOOK_MS;
        t->look.data = t;
        t->looked_key = t->node_key;
        CHECK(uv_queue_work(t->config.loop, &t->look, on_look, on_looked) == 0);
        t->looking = true;
        t->works++;
    }
    if (!t->known && !snapshots_known_soon(t)) {
        tell_all_waits(t);
    }
}

bool snapshots_known(const struct snapshots *t)
{
    return t->known;
}
