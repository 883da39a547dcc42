/* Signs links to the ports of sandboxes (proto/sandbox_link.h), which is the action sandbox.url,
 * and the labels of tunnels (proto/sandbox_tunnel.h), which is sandbox.tunnels. Also authorizes
 * visits. A visit is a call that shows a link, whoever sends it. */
#ifndef SCHEDULER_CORE_ACCESS_SANDBOX_LINKS_H
#define SCHEDULER_CORE_ACCESS_SANDBOX_LINKS_H

#include "proto/sandbox_link.h"
#include "scheduler/core/base/parts.h"

struct peer;

enum {
    SANDBOX_LINK_MS_DEFAULT = 3600 * 1000,
    SANDBOX_LINK_MS_MAX = 24 * 3600 * 1000,
    VISITS_QUEUED_MAX = 1024, /* for one sandbox */
    VISITS_SLOTS_KEPT = 32,   /* of a sandbox's calls, for its owner's commands */
};

static inline bool call_is_visit(const struct call *m)
{
    return m->link != nullptr && m->link[0] != '\0';
}

/* The gate for a visit. False: it has been answered. */
bool sandbox_links_admit(struct core *c, const struct peer *p, const struct message *m);
/* DENIED once the link of an open visit has expired. */
struct status sandbox_links_check_time(const struct core *c, uint64_t until_ms, struct errmsg *msg);
/* INVALID if the setting would put sandboxes on the same site as the API or the functions. */
struct status sandbox_links_check_setting(const struct core *c, const char *key, const char *value,
                                          struct errmsg *msg);

#endif
