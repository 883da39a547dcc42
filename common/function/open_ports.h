/* The ports that namespaces may reach even on the cluster's own hosts. The leader sends the list
 * as a text, which an agent also keeps on its disk:
 *
 *     shop 10.0.0.5/32:5432/tcp
 *     shop 10.0.0.5/32:6379/tcp
 *
 * Thread: any; no shared state. */
#ifndef COMMON_FUNCTION_OPEN_PORTS_H
#define COMMON_FUNCTION_OPEN_PORTS_H

#include "common/buffer.h"
#include "common/function/egress_rule.h"
#include "common/ids.h"

enum {
    OPEN_PORTS_MAX = 4096, /* Only operators open ports, and at most 32 for a namespace. */
    OPEN_PORT_LINE_BYTES = NAME_BYTES_MAX + 1 + EGRESS_RULE_BYTES,
    OPEN_PORTS_BYTES_MAX = OPEN_PORTS_MAX * OPEN_PORT_LINE_BYTES,
};

struct open_port {
    struct name space;
    struct egress_rule rule; /* for one address and one port */
};

/* All zeros is empty. */
struct open_ports {
    struct open_port *all;
    size_t count;
};

/* Whether the rule names exactly one address and one port. */
bool open_port_is_exact(const struct egress_rule *rule);
/* Appends the line of an exact rule. NOMEM. */
struct status open_port_append(const struct open_port *port, struct buffer *text);

/* Reads a whole text. INVALID, LIMIT, NOMEM. */
struct status open_ports_parse(struct bytes text, struct open_ports *out, struct errmsg *msg);
void open_ports_close(struct open_ports *ports);
/* Identifies a text in heartbeats. Always odd; 0 stands for an agent that takes no such list. */
uint64_t open_ports_digest(struct bytes text);

#endif
