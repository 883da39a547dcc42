#include "scheduler/core/model/reserved_nodes.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/state/node_labels.h"
#include "scheduler/state/settings.h"

#include <stdio.h>
#include <string.h>

struct node_reservation {
    struct name space;
    UT_hash_handle hh;
    char selector[];
};

/* ---- The index ---- */

struct name reserved_nodes_find(const struct node_reservation *index, const char *selector)
{
    const struct node_reservation *r;
    HASH_FIND_STR(index, selector, r);
    return r != nullptr ? r->space : (struct name){""};
}

/* A selector that the index has already keeps its namespace. */
static void index_add(struct node_reservation **index, const char *key, const char *list)
{
    struct name space;
    if (!setting_of_namespace(key, RESERVED_NODES_WORD, &space)) {
        return;
    }
    for (struct node_selector s; node_selectors_next(&list, &s);) {
        if (reserved_nodes_find(*index, s.text).text[0] == '\0') {
            const size_t size = strlen(s.text) + 1;
            struct node_reservation *r = mem_must(mem_zalloc(1, sizeof *r + size));
            r->space = space;
            memcpy(r->selector, s.text, size);
            HASH_ADD_STR(*index, selector, r);
        }
    }
}

struct node_reservation *reserved_nodes_index(const struct catalog *k,
                                              const struct command_setting *change)
{
    struct node_reservation *index = nullptr;
    if (change != nullptr) {
        index_add(&index, change->key, change->value);
    }
    for (const struct catalog_setting *s = k->settings; s != nullptr; s = s->hh.next) {
        if (change == nullptr || strcmp(s->key, change->key) != 0) {
            index_add(&index, s->key, s->value);
        }
    }
    return index;
}

void reserved_nodes_free(struct node_reservation *index)
{
    struct node_reservation *r = index;
    HASH_CLEAR(hh, index);
    while (r != nullptr) {
        struct node_reservation *next = r->hh.next;
        mem_free(r);
        r = next;
    }
}

bool reserved_nodes_changed(const struct core *c, const struct command *cmd)
{
    return cmd->type == COMMAND_SETTING
               ? setting_reserves_nodes(cmd->command_setting.key)
               : cmd->type == COMMAND_NAMESPACE_END && c->reservations != nullptr;
}

/* ---- Owners ---- */

/* Keeps an owner that was found before. */
static void owner_try(struct name *owner, const struct node_reservation *index, const char *head,
                      const char *separator, const char *tail)
{
    if (owner->text[0] == '\0') {
        struct node_selector s;
        (void)snprintf(s.text, sizeof s.text, "%s%s%s", head, separator, tail);
        *owner = reserved_nodes_find(index, s.text);
    }
}

struct name reserved_nodes_owner(const struct node_reservation *index, const struct catalog *k,
                                 const char *node)
{
    struct name owner = reserved_nodes_find(index, node);
    if (index == nullptr) {
        return owner;
    }
    const struct catalog_pool *p = catalog_pool_of(k, node);
    if (p != nullptr) {
        owner_try(&owner, index, POOL_SELECTOR, "", p->name);
    }
    struct arena a = {};
    size_t count;
    const struct node_label *labels = node_labels_list(k, node, nullptr, 0, &a, &count);
    for (size_t i = 0; i < count; i++) {
        owner_try(&owner, index, labels[i].key, "=", labels[i].value);
    }
    arena_close(&a);
    return owner;
}

struct name reserved_nodes_pool_owner(const struct node_reservation *index,
                                      const struct catalog_pool *p)
{
    struct name owner = {""};
    owner_try(&owner, index, POOL_SELECTOR, "", p->name);
    for (size_t i = 0; i < p->spec.labels_count; i++) {
        owner_try(&owner, index, p->spec.labels[i].key, "=", p->spec.labels[i].value);
    }
    return owner;
}

/* ---- Namespaces ---- */

/* Runs for each instance of an overbooked node, so it avoids snprintf. */
static const char *setting_find(const struct catalog *k, const char *space, const char *word)
{
    char key[CATALOG_TEXT_BYTES_MAX];
    CHECK(sizeof NAMESPACE_SETTINGS + NAME_BYTES_MAX + strlen(word) < sizeof key);
    char *end = mempcpy(key, NAMESPACE_SETTINGS, sizeof NAMESPACE_SETTINGS - 1);
    end = mempcpy(end, space, strnlen(space, NAME_BYTES_MAX));
    *end++ = '.';
    memcpy(end, word, strlen(word) + 1);
    return catalog_setting_find(k, key, "");
}

const char *reserved_nodes_of(const struct catalog *k, const char *space)
{
    return setting_find(k, space, RESERVED_NODES_WORD);
}

bool reserved_nodes_confine(const struct catalog *k, const char *space)
{
    return strcmp(setting_find(k, space, CONFINED_WORD), "yes") == 0;
}

enum fleet_reach reserved_nodes_reach(const struct catalog *k, const char *function)
{
    struct name space;
    qname_namespace(function, &space);
    return reserved_nodes_confine(k, space.text)         ? FLEET_REACH_OWN_ONLY
           : reserved_nodes_of(k, space.text)[0] != '\0' ? FLEET_REACH_OWN_FIRST
                                                         : FLEET_REACH_COMMON;
}

bool reserved_nodes_exclude(const struct node *n, const char *function)
{
    struct name space;
    qname_namespace(function, &space);
    return n->reserved_for.text[0] != '\0' && strcmp(n->reserved_for.text, space.text) != 0;
}

bool reserved_nodes_admit(const struct catalog *k, const struct node *n, const char *function)
{
    struct name space;
    qname_namespace(function, &space);
    return n->reserved_for.text[0] != '\0' ? strcmp(n->reserved_for.text, space.text) == 0
                                           : !reserved_nodes_confine(k, space.text);
}

uint32_t reserved_nodes_instances(const struct node *n, const char *space)
{
    uint32_t count = 0;
    for (const struct instance *i = n->instances; i != nullptr; i = i->node_next) {
        count += strcmp(i->function->space->name.text, space) == 0;
    }
    return count;
}
