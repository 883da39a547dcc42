#include "scheduler/core/actions/reservation_changes.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/reserved_nodes.h"
#include "scheduler/state/node_labels.h"
#include "scheduler/state/settings.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

/* The cluster after the change. */
struct effect {
    struct name space;
    bool confined;
    uint32_t nodes, pools; /* of the namespace */
    uint32_t common;       /* nodes and pools that are not reserved */
    uint32_t others_leave, own_leave;
    struct name loser; /* a namespace that loses a node or a pool to this one */
};

/* Returns whether the node or pool belongs to the namespace. */
static bool owner_count(struct effect *e, struct name before, struct name after)
{
    const bool own = strcmp(after.text, e->space.text) == 0;
    e->common += after.text[0] == '\0';
    if (own && before.text[0] != '\0' && strcmp(before.text, after.text) != 0) {
        e->loser = before;
    }
    return own;
}

static void effect_count(const struct core *c, const struct command_setting *change,
                         struct effect *e)
{
    const struct catalog *k = &c->catalog;
    struct node_reservation *next = reserved_nodes_index(k, change);
    for (const struct catalog_node *known = k->nodes; known != nullptr; known = known->hh.next) {
        const struct node *n = node_find(c, known->name);
        const struct name owner = reserved_nodes_owner(next, k, known->name);
        const uint32_t own = n == nullptr ? 0 : reserved_nodes_instances(n, e->space.text);
        if (owner_count(e, reserved_nodes_owner(c->reservations, k, known->name), owner)) {
            e->nodes++;
            e->others_leave += n == nullptr ? 0 : n->instances_count - own;
        } else if (e->confined || owner.text[0] != '\0') {
            e->own_leave += own;
        }
    }
    for (const struct catalog_pool *p = k->pools; p != nullptr; p = p->hh.next) {
        e->pools += owner_count(e, reserved_nodes_pool_owner(c->reservations, p),
                                reserved_nodes_pool_owner(next, p));
    }
    reserved_nodes_free(next);
}

static bool is_known(const struct catalog *k, struct node_selector s)
{
    char *equals = strchr(s.text, '=');
    if (equals != nullptr) {
        *equals = '\0';
        return label_key_recorded(k, s.text);
    }
    return strncmp(s.text, POOL_SELECTOR, strlen(POOL_SELECTOR)) == 0
               ? catalog_pool_find(k, s.text + strlen(POOL_SELECTOR)) != nullptr
               : catalog_node_find(k, s.text) != nullptr;
}

__attribute__((format(printf, 2, 3))) static void say(struct errmsg *msg, const char *format, ...)
{
    const size_t used = strlen(msg->text);
    va_list args;
    va_start(args, format);
    (void)vsnprintf(msg->text + used, sizeof msg->text - used, format, args);
    va_end(args);
}

static const char *plural(uint32_t count)
{
    return count == 1 ? "" : "s";
}

static void effect_say(const struct effect *e, struct errmsg *msg)
{
    msg->text[0] = '\0';
    say(msg, "%s has %u node%s", e->space.text, e->nodes, plural(e->nodes));
    if (e->pools > 0) {
        say(msg, " and %u pool%s", e->pools, plural(e->pools));
    }
    if (e->others_leave > 0) {
        say(msg, "; %u instance%s of other namespaces will leave", e->others_leave,
            plural(e->others_leave));
    }
    if (e->own_leave > 0) {
        say(msg, "; %u of its instances will leave other nodes", e->own_leave);
    }
    if (e->loser.text[0] != '\0') {
        say(msg, "; warning: this takes nodes from %s", e->loser.text);
    }
    if (e->nodes + e->pools == 0 && e->confined) {
        say(msg, "; warning: it is confined, so it can run nothing");
    } else if (e->nodes + e->pools > 0 && e->common == 0) {
        say(msg, "; warning: all nodes are reserved");
    }
}

struct status reservation_change_check(const struct core *c, const struct command_setting *change,
                                       bool force, struct errmsg *msg)
{
    struct effect e = {.nodes = 0};
    const bool lists = setting_of_namespace(change->key, RESERVED_NODES_WORD, &e.space);
    (void)setting_subject(change->key, NAMESPACE_SETTINGS, &e.space);
    struct node_selector unknown = {""};
    const char *list = lists ? change->value : "";
    for (struct node_selector s; node_selectors_next(&list, &s);) {
        const struct name owner = reserved_nodes_find(c->reservations, s.text);
        if (!force && owner.text[0] != '\0' && strcmp(owner.text, e.space.text) != 0) {
            return status_fail(msg, STATUS_CONFLICT,
                               "%s is reserved already for %s; to move it, add --force", s.text,
                               owner.text);
        }
        unknown = is_known(&c->catalog, s) ? unknown : s;
    }
    e.confined = lists ? reserved_nodes_confine(&c->catalog, e.space.text)
                       : strcmp(change->value, "yes") == 0;
    effect_count(c, change, &e);
    effect_say(&e, msg);
    if (unknown.text[0] != '\0') {
        say(msg, "; warning: %s matches nothing yet%s", unknown.text,
            strchr(unknown.text, '=') != nullptr ? " (labels in agent.yaml do not count)" : "");
    }
    return status_ok();
}
