/* The schedulers, nodes and gateways of a cluster at one moment, as any user can ask for them.
 *
 * Thread: one, blocking. */
#ifndef CLI_EXERCISE_VIEW_H
#define CLI_EXERCISE_VIEW_H

#include "cli/client/health.h"
#include "cli/common/leader_link.h"
#include "proto/drill.h"

#define TARGET_SCHEDULER "scheduler/"
#define TARGET_AGENT "agent/"
#define TARGET_FUNCTION "function/"

struct view_scheduler {
    struct name name;
    char address[CONFIG_ADDRESS_BYTES_MAX + 1];
    bool voter, answered;
    bool connected; /* to the leader */
    bool has_code;  /* it has fetched all code and images */
    bool unsafe;    /* its disk is full, or it lacks data */
    uint64_t applied;
};

enum view_state { VIEW_READY, VIEW_CORDONED, VIEW_DRAINING, VIEW_AWAY, VIEW_LOST };

struct view_node {
    struct name name;
    enum view_state state;
    uint64_t instances, cpu, cpu_reserved, memory, memory_reserved;
    const char *labels; /* ",key=value,"; NULL before view_labels_read */
};

enum { VIEW_GATEWAYS_MAX = 64 };

struct view_gateway {
    struct name name;
    bool is_ready; /* it is connected to the leader */
};

/* All zeros is an empty view. */
struct view {
    enum health_state health;
    char why[sizeof((struct health *)nullptr)->why];
    struct view_scheduler schedulers[CLIENT_ADDRESSES_MAX];
    size_t schedulers_count;
    struct name leader; /* empty: no leader answers */
    uint64_t term, commit;
    struct view_gateway gateways[VIEW_GATEWAYS_MAX]; /* none without a leader */
    size_t gateways_count;
    bool nodes_known;
    struct view_node *nodes; /* sorted by name */
    size_t nodes_count;
    struct buffer nodes_memory;
    struct arena arena;
};

/* Replaces the view. The status says why the nodes are not known, if they are wanted; the
 * schedulers are valid anyway. */
struct status view_read(struct view *v, struct leader_link *link, uint32_t timeout_ms,
                        bool with_nodes, struct errmsg *msg);
struct status view_labels_read(struct view *v, struct leader_link *link, struct errmsg *msg);
void view_close(struct view *v);

/* NULL: there is no such scheduler, node or gateway. Borrowed until the view changes. */
const struct view_scheduler *view_scheduler_find(const struct view *v, const char *name);
const struct view_node *view_node_find(const struct view *v, const char *name);
const struct view_gateway *view_gateway_find(const struct view *v, const char *name);
/* Whether the scheduler counts toward the quorum that an exercise must leave. */
bool view_scheduler_counts(const struct view_scheduler *s);
bool view_is_leader(const struct view *v, const char *name);
const char *view_state_name(enum view_state state);

/* The name in a target with this prefix; NULL for a target of another kind. */
const char *target_strip(const char *target, const char *prefix);

#endif
