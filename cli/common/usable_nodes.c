#include "cli/common/usable_nodes.h"

#include <string.h>

#include "common/mem.h"

bool namespace_is_confined(struct client *c, const char *space)
{
    struct arena a = {};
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

const char *node_labels_of(const struct record *node, struct arena *a)
{
    const char *labels = record_value(node, "labels"), *name = record_value(node, "name");
    const size_t size = strlen(labels) + sizeof ",node=" + strlen(name);
    char *text = mem_must(arena_alloc(a, size));
    (void)snprintf(text, size, "%s%snode=%s", labels, labels[0] != '\0' ? "," : "", name);
    return text;
}
