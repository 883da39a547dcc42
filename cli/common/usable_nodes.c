#include "cli/common/usable_nodes.h"

bool namespace_is_confined(struct client *c, const char *space)
{
    struct arena a = {0};
    struct records r;
    struct errmsg ignored;
    const bool confined = status_is_ok(cli_records_ask(c, "namespace", space, &a, &r, &ignored)) &&
                          r.rows_count > 0 && record_is(r.rows, "confined", "true");
    arena_close(&a);
    return confined;
}

bool node_is_usable_by(const struct record *node, const char *space, bool confined)
{
    return record_is(node, "reserved_for", space) ||
           (!confined && record_is(node, "reserved_for", ""));
}
