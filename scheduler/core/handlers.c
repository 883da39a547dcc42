#include "scheduler/core/handlers.h"

#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/base/core_internal.h"

#include <string.h>

/* At most one handler is set. The server handles the rows without a handler. */
struct handler_row {
    const char *name;
    query_handler *query;
    command_handler *command;
    core_handler *core;
};

#define ROW_QUERY(fn) .query = (fn)
#define ROW_COMMAND(fn) .command = (fn)
#define ROW_CORE(fn) .core = (fn)
#define ROW_SERVER(fn)
#define ROW_LOCAL(fn)
#define ROW_CHECKED(check, fn) ROW_COMMAND(fn)
#define ROW(request, permission, object, audit, handler) {.name = (request), ROW_##handler},

static const struct handler_row queries[] = {QUERIES(ROW){}};
static const struct handler_row actions[] = {ACTIONS(ROW){}};

/* Returns the empty last row for an unknown name. */
static const struct handler_row *row_find(const struct handler_row *row, const char *name)
{
    while (row->name != nullptr && strcmp(row->name, name) != 0) {
        row++;
    }
    return row;
}

void handlers_run(struct core *c, struct core_time now, uint64_t peer, const struct message *m)
{
    const struct handler_row *row = m->type == MESSAGE_QUERY ? row_find(queries, m->query.what)
                                                             : row_find(actions, m->admin.action);
    if (!c->leader) {
        send_not_leader(c, peer, m);
    } else if (row->query != nullptr) {
        query_run(c, now, peer, m, row->query);
    } else if (row->command != nullptr) {
        admin_run(c, now, peer, m, row->command);
    } else if (row->core != nullptr) {
        row->core(c, now, peer, m);
    } else {
        gate_refuse_unknown(c, peer, m);
    }
}
