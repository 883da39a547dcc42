#include "scheduler/state/node_labels.h"

#include "common/function/labels.h"
#include "scheduler/state/pools.h"

#include <stdio.h>
#include <string.h>

struct label_key {
    char key[NAME_BYTES_MAX + 1];
    uint32_t nodes; /* whose records use the key */
    UT_hash_handle hh;
};

/* ---- Keys ---- */

static bool has_key(const struct pair *labels, size_t count, const char *key)
{
    for (size_t i = 0; i < count; i++) {
        if (strcmp(labels[i].key, key) == 0) {
            return true;
        }
    }
    return false;
}

static struct label_key *key_find(const struct catalog *c, const char *key)
{
    struct label_key *k;
    HASH_FIND_STR(c->label_keys, key, k);
    return k;
}

bool label_key_recorded(const struct catalog *c, const char *key)
{
    for (const struct catalog_pool *p = c->pools; p != nullptr; p = p->hh.next) {
        if (has_key(p->spec.labels, p->spec.labels_count, key)) {
            return true;
        }
    }
    return key_find(c, key) != nullptr;
}

static void key_hold(struct catalog *c, const char *key)
{
    struct label_key *k = key_find(c, key);
    if (k == nullptr) {
        k = mem_must(mem_zalloc(1, sizeof *k));
        (void)snprintf(k->key, sizeof k->key, "%s", key);
        HASH_ADD_STR(c->label_keys, key, k);
        c->label_keys_index = c->index;
    }
    k->nodes++;
}

static void key_release(struct catalog *c, const char *key)
{
    struct label_key *k = key_find(c, key);
    CHECK(k != nullptr);
    if (--k->nodes == 0) {
        HASH_DEL(c->label_keys, k);
        mem_free(k);
        c->label_keys_index = c->index;
    }
}

/* ---- A node's labels ---- */

static bool node_has_key(const struct catalog_node *n, const char *key)
{
    for (size_t i = 0; n != nullptr && i < n->labels_count; i++) {
        if (strcmp(n->labels[i].key, key) == 0) {
            return true;
        }
    }
    return false;
}

struct node_label *node_labels_list(const struct catalog *c, const char *node,
                                    const struct pair *claims, size_t claims_count, struct arena *a,
                                    size_t *count)
{
    const struct catalog_node *n = catalog_node_find(c, node);
    const struct catalog_pool *pool = catalog_pool_of(c, node);
    const size_t own = n == nullptr ? 0 : n->labels_count;
    const size_t pooled = pool == nullptr ? 0 : pool->spec.labels_count;
    struct node_label *all = mem_must(arena_zalloc(a, own + pooled + claims_count, sizeof *all));
    size_t used = 0;
    for (size_t i = 0; i < own; i++) {
        all[used++] = (struct node_label){n->labels[i].key, n->labels[i].value, LABEL_OF_OPERATOR};
    }
    for (size_t i = 0; i < pooled; i++) {
        const struct pair *l = &pool->spec.labels[i];
        if (!node_has_key(n, l->key)) {
            all[used++] = (struct node_label){l->key, l->value, LABEL_OF_POOL};
        }
    }
    for (size_t i = 0; i < claims_count; i++) {
        const bool ignored = label_key_recorded(c, claims[i].key);
        all[used++] = (struct node_label){claims[i].key, claims[i].value,
                                          ignored ? LABEL_IGNORED : LABEL_OF_AGENT};
    }
    *count = used;
    return all;
}

/* ---- Changes ---- */

static struct status changes_check(const struct catalog_node *n, const struct pair *labels,
                                   size_t count, struct errmsg *msg)
{
    if (count > 2 * NODE_LABELS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "a request changes at most %d labels",
                           2 * NODE_LABELS_MAX);
    }
    size_t total = n->labels_count;
    for (size_t i = 0; i < count; i++) {
        const struct pair *l = &labels[i];
        const bool removes = l->value[0] == '\0';
        TRY(label_check(l->key, removes ? "any" : l->value, msg));
        if (has_key(labels, i, l->key)) {
            return status_fail(msg, STATUS_INVALID, "label %s is given twice", l->key);
        }
        total = total - node_has_key(n, l->key) + !removes;
    }
    return total <= NODE_LABELS_MAX
               ? status_ok()
               : status_fail(msg, STATUS_LIMIT,
                             "node %s would have %zu labels, and the limit is %d", n->name, total,
                             NODE_LABELS_MAX);
}

static void label_add(struct catalog *c, struct catalog_node *n, const char *key, const char *value)
{
    const struct status put = text_pairs_put(&n->labels, &n->labels_count, key, value);
    (void)mem_must(status_is_ok(put) ? n : nullptr);
    key_hold(c, key);
}

void node_labels_clear(struct catalog *c, struct catalog_node *n)
{
    for (size_t i = 0; i < n->labels_count; i++) {
        key_release(c, n->labels[i].key);
    }
    text_pairs_close(n->labels, n->labels_count);
    n->labels = nullptr;
    n->labels_count = 0;
}

struct status node_labels_put(struct catalog *c, struct catalog_node *n, const struct pair *labels,
                              size_t count, struct errmsg *msg)
{
    TRY(changes_check(n, labels, count, msg));
    struct catalog_node before = {.labels = n->labels, .labels_count = n->labels_count};
    n->labels = nullptr;
    n->labels_count = 0;
    for (size_t i = 0; i < before.labels_count; i++) {
        if (!has_key(labels, count, before.labels[i].key)) {
            label_add(c, n, before.labels[i].key, before.labels[i].value);
        }
    }
    for (size_t i = 0; i < count; i++) {
        if (labels[i].value[0] != '\0') {
            label_add(c, n, labels[i].key, labels[i].value);
        }
    }
    node_labels_clear(c, &before);
    return status_ok();
}

struct status node_labels_apply(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_node_label *m = &cmd->command_node_label;
    struct catalog_node *n = catalog_node_find(c, m->name);
    if (n == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no node is named %.80s; see skep node list",
                           m->name);
    }
    char keys[128] = "";
    for (size_t i = 0, used = 0; i < m->labels_count && used < sizeof keys; i++) {
        if (m->labels[i].value[0] != '\0' && !label_key_recorded(c, m->labels[i].key)) {
            used += (size_t)snprintf(keys + used, sizeof keys - used, "%s%s", used == 0 ? "" : ", ",
                                     m->labels[i].key);
        }
    }
    TRY(node_labels_put(c, n, m->labels, m->labels_count, msg));
    n->index = c->index;
    if (msg != nullptr && keys[0] != '\0') {
        (void)snprintf(msg->text, sizeof msg->text, "from now on, no node's agent.yaml can set %s",
                       keys);
    }
    return status_ok();
}

struct status node_labels_export(const struct catalog_node *n, struct arena *a,
                                 struct state_node *out)
{
    out->labels = arena_zalloc(a, n->labels_count, sizeof out->labels[0]);
    if (out->labels == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (out->labels_count = 0; out->labels_count < n->labels_count; out->labels_count++) {
        const struct text_pair *l = &n->labels[out->labels_count];
        out->labels[out->labels_count] = (struct pair){.key = l->key, .value = l->value};
    }
    return status_ok();
}
