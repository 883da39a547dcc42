/* The nodes form a tree for each connection: connection -> namespace -> lane -> answers. Further
 * nodes, outside the trees, only count: the bytes of a namespace, and those of a session. A node
 * exists while it has bytes. */
#include "scheduler/server/base/answer_queue.h"

#include "common/hash.h"
#include "common/mem.h"
#include "common/share.h"

#include <string.h>

enum level { LEVEL_CONNECTION, LEVEL_GROUP, LEVEL_LANE, LEVEL_NAMESPACE, LEVEL_SESSION, LEVELS };

/* All its bytes are the key. */
struct node_key {
    uint64_t connection, session;
    uint32_t level, type;
    char space[NAME_BYTES_MAX + 1];
};

struct answer_queue_node {
    struct node_key key;
    uint64_t bytes;
    uint64_t overtaken;                 /* of a connection: the bytes that it owes to its answers */
    struct answer_queue_node **list;    /* that it is in; NULL: it only counts */
    struct answer_queue_node *children; /* the first has the next turn */
    struct queued_answer *answers;
    struct answer_queue_node *prev, *next;
    UT_hash_handle hh;
};

struct queued_answer {
    struct answer_key {
        uint64_t session, request;
    } key;
    struct answer_queue_node *nodes[LEVELS];
    struct queued_answer *prev, *next;
    UT_hash_handle hh;
    size_t size;
    uint8_t data[];
};

/* ---- Nodes ---- */

static void key_make(const struct answer_queue_lane *lane, enum level level, struct node_key *out)
{
    memset(out, 0, sizeof *out);
    out->level = level;
    out->connection = level != LEVEL_NAMESPACE ? lane->connection : 0;
    out->session = level == LEVEL_LANE || level == LEVEL_SESSION ? lane->session : 0;
    out->type = level == LEVEL_LANE ? (uint32_t)lane->type : 0;
    if (level != LEVEL_CONNECTION && level != LEVEL_SESSION && lane->function[0] != '\0') {
        struct name space;
        qname_namespace(lane->function, &space);
        memcpy(out->space, space.text, strlen(space.text));
    }
}

static struct answer_queue_node *node_find(const struct answer_queue *q,
                                           const struct answer_queue_lane *lane, enum level level)
{
    struct answer_queue_node *n = NULL;
    if (q->nodes != NULL) {
        struct node_key key;
        key_make(lane, level, &key);
        HASH_FIND(hh, q->nodes, &key, sizeof key, n);
    }
    return n;
}

static uint64_t node_bytes(const struct answer_queue *q, const struct answer_queue_lane *lane,
                           enum level level)
{
    const struct answer_queue_node *n = node_find(q, lane, level);
    return n == NULL ? 0 : n->bytes;
}

/* Finds or creates the node. NULL: out of memory. */
static struct answer_queue_node *node_put(struct answer_queue *q,
                                          const struct answer_queue_lane *lane, enum level level,
                                          struct answer_queue_node **list)
{
    struct answer_queue_node *n = node_find(q, lane, level);
    if (n != NULL || (n = mem_zalloc(1, sizeof *n)) == NULL) {
        return n;
    }
    key_make(lane, level, &n->key);
    HASH_ADD(hh, q->nodes, key, sizeof n->key, n);
    n->list = list;
    if (list != NULL) {
        DL_APPEND(*list, n);
    }
    return n;
}

static void node_release(struct answer_queue *q, struct answer_queue_node *n, uint64_t bytes)
{
    n->bytes -= bytes;
    if (n->bytes > 0) {
        return;
    }
    if (n->list != NULL) {
        DL_DELETE(*n->list, n);
    }
    HASH_DEL(q->nodes, n);
    mem_free(n);
}

static void node_to_end(struct answer_queue_node *n)
{
    DL_DELETE(*n->list, n);
    DL_APPEND(*n->list, n);
}

/* ---- Answers ---- */

static uint64_t cost_of(size_t size)
{
    return sizeof(struct queued_answer) + size;
}

/* Children go before their parents. */
static void answer_release(struct answer_queue *q, struct queued_answer *a)
{
    for (size_t level = LEVELS; level-- > 0;) {
        if (a->nodes[level] != NULL) {
            node_release(q, a->nodes[level], cost_of(a->size));
        }
    }
    mem_free(a);
}

static void answer_free(struct answer_queue *q, struct queued_answer *a)
{
    DL_DELETE(a->nodes[LEVEL_LANE]->answers, a);
    HASH_DEL(q->by_request, a);
    q->bytes -= cost_of(a->size);
    answer_release(q, a);
}

/* The lane and its namespace count as one holder, by the mean of what they hold. So a slow caller
 * leaves memory for the namespace's other callers, and many callers for other namespaces. */
static bool fits(const struct answer_queue *q, const struct answer_queue_lane *lane, uint64_t more)
{
    uint64_t own = (node_bytes(q, lane, LEVEL_LANE) + node_bytes(q, lane, LEVEL_NAMESPACE)) / 2;
    return share_fits((struct share_use){own + more, q->bytes + more}, q->bytes_max);
}

static bool answer_file(struct answer_queue *q, const struct answer_queue_lane *lane,
                        struct queued_answer *a)
{
    for (enum level level = 0; level < LEVELS; level++) {
        struct answer_queue_node **list = level == LEVEL_CONNECTION ? &q->connections
                                          : level <= LEVEL_LANE     ? &a->nodes[level - 1]->children
                                                                    : NULL;
        a->nodes[level] = node_put(q, lane, level, list);
        if (a->nodes[level] == NULL) {
            return false;
        }
        a->nodes[level]->bytes += cost_of(a->size);
    }
    HASH_ADD(hh, q->by_request, key, sizeof a->key, a);
    return true;
}

struct status answer_queue_put(struct answer_queue *q, const struct answer_queue_lane *lane,
                               uint64_t request, struct bytes answer)
{
    if (!fits(q, lane, cost_of(answer.size))) {
        return status_of(STATUS_LIMIT);
    }
    struct queued_answer *a = mem_alloc(cost_of(answer.size));
    if (a == NULL) {
        return status_of(STATUS_NOMEM);
    }
    *a = (struct queued_answer){.key = {lane->session, request}, .size = answer.size};
    if (!answer_file(q, lane, a)) {
        answer_release(q, a);
        return status_of(STATUS_NOMEM);
    }
    memcpy(a->data, answer.data, answer.size);
    DL_APPEND(a->nodes[LEVEL_LANE]->answers, a);
    q->bytes += cost_of(a->size);
    return status_ok();
}

/* ---- Leaving ---- */

/* Returns whether the connection may have another turn. If not, its node may be gone. */
static bool turn_take(struct answer_queue *q, struct answer_queue_node *connection,
                      const struct answer_queue_sink *sink)
{
    struct answer_queue_node *group = connection->children, *lane = group->children;
    node_to_end(group);
    node_to_end(lane);
    bool more = true;
    uint64_t sent = 0;
    for (struct queued_answer *a = lane->answers, *next;
         a != NULL && sent < ANSWER_QUEUE_TURN_BYTES; a = next) {
        if (!sink->send(sink->data, connection->key.connection, bytes_of(a->data, a->size))) {
            return false;
        }
        next = a->next;
        sent += a->size;
        connection->overtaken -= a->size < connection->overtaken ? a->size : connection->overtaken;
        more = connection->bytes > cost_of(a->size);
        answer_free(q, a);
    }
    return more;
}

void answer_queue_drain(struct answer_queue *q, const struct answer_queue_sink *sink)
{
    struct answer_queue_node *n, *next;
    DL_FOREACH_SAFE(q->connections, n, next) {
        while (sink->ready(sink->data, n->key.connection, n->overtaken > 0) &&
               turn_take(q, n, sink)) {
        }
    }
}

void answer_queue_overtaken(struct answer_queue *q, uint64_t connection, uint64_t bytes)
{
    const struct answer_queue_lane lane = {.connection = connection};
    struct answer_queue_node *n = node_find(q, &lane, LEVEL_CONNECTION);
    if (n != NULL) {
        n->overtaken += bytes;
    }
}

void answer_queue_cancel(struct answer_queue *q, uint64_t session, uint64_t request)
{
    const struct answer_key key = {session, request};
    for (;;) {
        struct queued_answer *a;
        HASH_FIND(hh, q->by_request, &key, sizeof key, a);
        if (a == NULL) {
            return;
        }
        answer_free(q, a);
    }
}

void answer_queue_forget(struct answer_queue *q, uint64_t connection, uint64_t session)
{
    if (!answer_queue_waits(q, connection, session)) {
        return;
    }
    struct queued_answer *a, *next;
    HASH_ITER(hh, q->by_request, a, next) {
        if (a->key.session == session) {
            answer_free(q, a);
        }
    }
}

/* ---- Questions ---- */

uint64_t answer_queue_lane_bytes(const struct answer_queue *q, const struct answer_queue_lane *lane)
{
    return node_bytes(q, lane, LEVEL_LANE);
}

bool answer_queue_congested(const struct answer_queue *q, const struct answer_queue_lane *lane)
{
    uint64_t bytes = node_bytes(q, lane, LEVEL_LANE);
    return bytes > 0 && !fits(q, lane, (ANSWER_QUEUE_CONGESTED_PART - 1) * bytes);
}

bool answer_queue_waits(const struct answer_queue *q, uint64_t connection, uint64_t session)
{
    const struct answer_queue_lane lane = {.connection = connection, .session = session};
    return node_find(q, &lane, session == 0 ? LEVEL_CONNECTION : LEVEL_SESSION) != NULL;
}
