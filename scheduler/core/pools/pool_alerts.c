/* What is wrong with a pool. The object of each alert is pool/NAME. */
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/pool_machines.h"
#include "scheduler/core/model/pool_states.h"
#include "scheduler/core/pools/pool_rounds.h"

#include <stdio.h>
#include <string.h>

enum { FAULTS_ALERT = 3, JOIN_FAILURES_ALERT = 2, NAMES_BYTES_MAX = 100 };

static bool fault_counts(const struct provider_fault *f)
{
    return f->count >= (f->definite ? 1 : FAULTS_ALERT);
}

/* The failure of an `add` is over once no machine is missing. */
static const struct provider_fault *fault_find(const struct catalog_pool *p,
                                               const struct pool_watch *w, const char **verb)
{
    bool waits = w->add_fault.refused;
    for (const struct catalog_machine *m = p->machines; m != nullptr; m = m->next) {
        const struct machine_watch *k = machine_watch_find(w, m->name);
        if (k != nullptr && fault_counts(&k->removal)) {
            *verb = "remove";
            return &k->removal;
        }
        waits = waits || m->state == MACHINE_WANTED;
    }
    *verb = fault_counts(&w->list_fault) ? "list" : "add";
    return fault_counts(&w->list_fault)           ? &w->list_fault
           : waits && fault_counts(&w->add_fault) ? &w->add_fault
                                                  : nullptr;
}

static void unknown_check(struct core *c, struct core_time now, const struct pool_watch *w,
                          const char *object)
{
    struct alert_found found = {.kind = ALERT_POOL_MACHINES_UNKNOWN,
                                .object = object,
                                .command = "skep why",
                                .options = ""};
    char names[NAMES_BYTES_MAX] = "";
    uint64_t named = 0;
    for (const struct machine_watch *m = w->machines; m != nullptr; m = m->hh.next) {
        if (m->listed == 0 || catalog_machine_find(&c->catalog, m->name) != nullptr) {
            continue;
        }
        found.count++;
        const size_t used = strlen(names);
        if (used + strlen(", ") + strlen(m->name) < sizeof names) {
            (void)snprintf(names + used, sizeof names - used, "%s%s", used > 0 ? ", " : "",
                           m->name);
            named++;
        }
    }
    if (found.count > 0) {
        alert_raise(c, now, &found,
                    "the provider lists machines without a record here (%s%s): end them there, "
                    "unless another cluster uses them",
                    names, named < found.count ? " and more" : "");
    }
}

static void managed_check(struct core *c, struct core_time now, const struct catalog_pool *p,
                          const char *object)
{
    const struct pool_watch *w = pool_watch_get(c, now, p);
    char command[ALERT_COMMAND_BYTES];
    const char *verb;
    if (!pool_has_runner(w, now)) {
        (void)snprintf(command, sizeof command, "skep pool run %s -- PROVIDER", p->name);
        const struct alert_found none = {.kind = ALERT_POOL_NO_RUNNER,
                                         .object = object,
                                         .since_us = w->polled_us != 0 ? w->polled_us : w->began_us,
                                         .command = command};
        alert_raise(c, now, &none, "no runner asks for orders: no machine is added or removed");
    }
    struct alert_found found = {.object = object, .command = "skep why", .options = ""};
    const struct provider_fault *f = fault_find(p, w, &verb);
    if (f != nullptr) {
        found.kind = ALERT_POOL_PROVIDER_FAILS;
        found.since_us = f->first_us;
        found.count = f->count;
        alert_raise(c, now, &found, "the provider's %s fails (%s)", verb, f->text);
    }
    if (p->failures >= JOIN_FAILURES_ALERT) {
        found.kind = ALERT_POOL_JOIN_FAILS;
        found.since_us = 0;
        found.count = p->failures;
        alert_raise(c, now, &found,
                    "new machines did not join, %u times in a row: check their image and their "
                    "route to the schedulers, then run skep pool resume %s",
                    p->failures, p->name);
    }
    if (w->stalled[0] != '\0' && !p->deleting) {
        found.kind = ALERT_POOL_OUTDATED;
        found.since_us = 0;
        found.count = 0;
        alert_raise(c, now, &found, "%s", w->stalled);
    }
    if (w->at_max_us != 0) {
        (void)snprintf(command, sizeof command, "skep pool set %s --max N", p->name);
        const struct alert_found full = {.kind = ALERT_POOL_AT_MAX,
                                         .object = object,
                                         .since_us = w->at_max_us,
                                         .command = command};
        alert_raise(c, now, &full, "work waits for a machine, but max is %u", p->spec.max);
    }
}

void pool_alerts_raise(struct core *c, struct core_time now)
{
    for (const struct catalog_pool *p = c->catalog.pools; p != nullptr; p = p->hh.next) {
        char object[NAME_BYTES_MAX + 1], command[ALERT_COMMAND_BYTES];
        pool_subject(p->name, object);
        if (p->paused) {
            (void)snprintf(command, sizeof command, "skep pool resume %s", p->name);
            const struct alert_found paused = {
                .kind = ALERT_POOL_PAUSED, .object = object, .command = command};
            alert_raise(c, now, &paused,
                        "an operator or a backup restore has paused it: no machine is added or "
                        "removed");
        } else if (p->spec.managed) {
            managed_check(c, now, p, object);
            unknown_check(c, now, pool_watch_get(c, now, p), object);
        }
    }
}
