/* Starts that come to nothing, and when the next one is tried.
 *
 *     refused by the agent (no room, a full disk, no lease): another node at once; when all nodes
 *     have refused, a little later each time
 *     failed: later each time, and on another node first */
#include "scheduler/core/health/start_failures.h"

#include "common/function/remedy.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"

#include <stdio.h>
#include <string.h>

enum {
    START_BACKOFF_MS_MIN = 500,
    START_BACKOFF_MS_MAX = 30000,
    REFUSED_BACKOFF_MS_MAX = 10000,
};

void start_avoid(struct core *c, const struct instance *i, uint64_t until_us)
{
    if (i->side == i->function->next) {
        fleet_group_avoid(c->fleet, i->function->group, i->node->placed, until_us);
    }
}

bool start_is_refused(enum status_code code)
{
    return code == STATUS_LIMIT || code == STATUS_CONFLICT || code == STATUS_UNAVAILABLE;
}

bool start_is_own_fault(enum status_code code)
{
    switch (code) {
    case STATUS_OK: /* It exited. */
    case STATUS_INVALID:
    case STATUS_NOT_FOUND:
    case STATUS_DENIED:
    case STATUS_TIMEOUT:
    case STATUS_CRASHED:
    case STATUS_FAILED:
        return true;
    default:
        return false;
    }
}

static uint64_t doubled(uint64_t ms, uint32_t times, uint64_t ms_max)
{
    for (; times > 0 && ms < ms_max; times--) {
        ms *= 2;
    }
    return ms < ms_max ? ms : ms_max;
}

void start_allowed(struct revision_state *s)
{
    s->failures = 0;
    s->refused = 0;
    s->backoff_until_us = 0;
}

bool start_backs_off(const struct core *c, struct core_time now, const struct function_state *f,
                     const struct revision_state *s)
{
    /* What refused the last start was another node, or has changed. */
    bool changed = s->refused > 0 && s->refused_changes != c->node_changes;
    return (now.mono_us < s->backoff_until_us && !changed) ||
           (s == f->side && crash_loop_backs_off(c, now, f));
}

void start_evicted(struct core_time now, struct revision_state *s)
{
    enum { PAUSE_US = 1000000 };
    if (s->backoff_until_us < now.mono_us + PAUSE_US) {
        s->backoff_until_us = s->evicted_until_us = now.mono_us + PAUSE_US;
    }
}

void start_refused(const struct core *c, struct core_time now, struct revision_state *s,
                   const char *node, const char *message)
{
    uint32_t nodes = HASH_COUNT(c->nodes), again = s->refused >= nodes ? s->refused - nodes + 1 : 0;
    s->refused_us = s->refused == 0 ? now.mono_us : s->refused_us;
    s->refused++;
    s->refused_changes = c->node_changes;
    (void)snprintf(s->refused_why, sizeof s->refused_why, "%s: %s", node, message);
    s->backoff_until_us =
        now.mono_us + doubled(REFUSED_BACKOFF_MS, again, REFUSED_BACKOFF_MS_MAX) * 1000;
}

const char *start_failure_explain(const struct revision_state *s, enum status_code code,
                                  const char *message, char *out, size_t size)
{
    const bool has_reason = strstr(message, ": ") != nullptr; /* from the server's runner */
    if (code != STATUS_TIMEOUT) {
        return message;
    }
    if (strcmp(s->revision->spec.runtime, "server") != 0 || has_reason) {
        (void)snprintf(out, size, "%s", message);
        remedy_add(out, size, remedy_find(bytes_of(message, strlen(message)), 0));
        return out;
    }
    (void)snprintf(
        out, size,
        "%s; the server must listen on $PORT or $SKEP_SOCKET and pass web.ready: if it "
        "has a fixed port, set env.PORT to that port; if it is slow, raise startup_timeout",
        message);
    return out;
}

void start_failed(struct core *c, struct core_time now, struct revision_state *s)
{
    c->stats.starts_failed++;
    s->refused = 0; /* A node has accepted this start. */
    s->refused_changes = c->node_changes;
    s->backoff_until_us =
        now.mono_us + doubled(START_BACKOFF_MS_MIN, s->failures, START_BACKOFF_MS_MAX) * 1000;
    s->failures++;
}
