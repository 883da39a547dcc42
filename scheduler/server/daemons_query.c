/* The query `daemons`, by which an exercise finds the daemons of a host: each scheduler, agent and
 * gateway that is connected to the leader, with its machine. A gateway also has its own URL, and
 * that of invitations.
 *
 * Thread: the loop's. */
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/access/gateway_addresses.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/server/machine_facts.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static void urls_put(const struct core *c, struct table *t, const char *gateway)
{
    char url[sizeof "https://" + GATEWAY_ADDRESS_BYTES] = "";
    for (const struct gateway *g = c->gateways; g != nullptr; g = g->next) {
        if (strcmp(g->name.text, gateway) == 0 && gateway_own_host(g) != nullptr) {
            (void)snprintf(url, sizeof url, "https://%s:%u", gateway_own_host(g), g->said.port);
        }
    }
    put(t, "url", VALUE_TEXT, url);
    put_gateway(c, t);
}

static void daemon_put(const struct core *c, struct table *t, const struct connected_daemon *d)
{
    char machine[sizeof "0123456789abcdef"] = "";
    if (d->machine != 0) {
        (void)snprintf(machine, sizeof machine, "%016" PRIx64, d->machine);
    }
    row_begin(t);
    put(t, "name", VALUE_TEXT, d->name);
    put(t, "role", VALUE_TEXT, d->role == ROLE_WEB ? "gateway" : role_name(d->role));
    put(t, "machine", VALUE_TEXT, machine);
    if (d->role == ROLE_WEB) {
        urls_put(c, t, d->name);
    }
}

void daemons_query(struct server *s, struct session *from, const struct message *m)
{
    struct table t = {.now = server_now(s)};
    const struct machine_facts facts = machine_facts_gather(s, &t.arena);
    for (size_t i = 0; i < facts.daemons_count; i++) {
        daemon_put(s->core, &t, &facts.daemons[i]);
    }
    if (t.full) {
        session_records_fail(s, from, m->request, STATUS_NOMEM, "out of memory");
    } else {
        session_send(s, from,
                     &(struct message){.type = MESSAGE_RECORDS,
                                       .request = m->request,
                                       .records = {.rows = t.rows, .rows_count = t.count}});
    }
    arena_close(&t.arena);
}
