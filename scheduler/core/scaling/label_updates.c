#include "scheduler/core/scaling/label_updates.h"

#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/reserved_nodes.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/state/values/function_spec.h"

#include <string.h>

/* Each argument is a label; an empty value removes it. */
struct status make_node_label(const struct action *a, struct command *out)
{
    if (a->admin->args_count == 0) {
        return status_fail(a->msg, STATUS_INVALID, "give labels: KEY=VALUE, or KEY- to remove one");
    }
    out->type = COMMAND_NODE_LABEL;
    out->command_node_label = (struct command_node_label){
        .name = a->admin->name, .labels = a->admin->args, .labels_count = a->admin->args_count};
    return status_ok();
}

/* NULL: the instance's node has every required label. */
static const struct pair *label_missing(const struct core *c, const struct instance *i)
{
    const struct function_spec *spec = secret_updates_spec(c, i);
    for (size_t k = 0; spec != nullptr && k < spec->require_count; k++) {
        if (!node_has_label(i->node, &spec->require[k])) {
            return &spec->require[k];
        }
    }
    return nullptr;
}

static bool lacks_encryption(const struct core *c, const struct instance *i)
{
    const struct function_spec *spec = secret_updates_spec(c, i);
    if (spec == nullptr || !spec_is_sensitive(spec)) {
        return false;
    }
    for (size_t k = 0; k < spec->volumes_count; k++) {
        if (encryption_refuses_directory(c, i->node, spec, &spec->volumes[k])) {
            return true;
        }
    }
    return encryption_excludes(c, i->node);
}

const char *label_updates_reason(const struct core *c, const struct instance *i)
{
    const char *function = i->function->name;
    return lacks_encryption(c, i) ? "its node lacks the encryption that data_class phi needs"
           : reserved_nodes_exclude(i->node, function)
               ? "its node is reserved for another namespace"
           : !reserved_nodes_admit(&c->catalog, i->node, function)
               ? "its namespace is confined to other nodes"
               : "its node lacks a required label";
}

void label_updates_look(struct core *c, struct core_time now, struct node *n)
{
    for (struct instance *i = n->instances; i != nullptr; i = i->node_next) {
        const struct pair *missing = label_missing(c, i);
        const bool exposed = lacks_encryption(c, i);
        const bool misplaced = missing != nullptr || exposed ||
                               !reserved_nodes_admit(&c->catalog, n, i->function->name);
        if (i->on_own_node || n->reserved_for.text[0] != '\0') {
            fair_share_count(c, i);
        }
        if (misplaced == (i->misplaced_us != 0) && (!exposed || i->leaving.closed)) {
            continue;
        }
        if (misplaced && i->misplaced_us == 0) {
            i->misplaced_us = now.mono_us > 0 ? now.mono_us : 1;
            i->function->outdated++;
        }
        if (exposed) {
            i->leaving.closed = true; /* It gets no further input while a replacement starts. */
            decisions_of(c, now, ABOUT(.function = i->function->name),
                         "an instance on %s is replaced: %s; see skep key status", n->name,
                         label_updates_reason(c, i));
        } else if (missing != nullptr) {
            decisions_of(c, now, ABOUT(.function = i->function->name),
                         "an instance on %s is replaced: the node lacks the label %s=%s", n->name,
                         missing->key, missing->value);
        } else if (misplaced) {
            decisions_of(c, now, ABOUT(.function = i->function->name),
                         "an instance on %s is replaced: %s", n->name, label_updates_reason(c, i));
        } else {
            i->misplaced_us = 0;
            i->function->outdated--;
            i->leaving.closed &= instance_is_leaving(i);
        }
        instance_changed(c, i);
        if (exposed) {
            instance_refile(c, i);
        }
    }
}
