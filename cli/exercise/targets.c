#include "cli/exercise/targets.h"

#include "common/mem.h"
#include "proto/drill.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { NAMES_SHOWN = 8, LABEL_BYTES = 512 };

bool step_has_target(const struct trial_step *s, const char *prefix, const char *name)
{
    for (size_t i = 0; i < s->targets_count; i++) {
        const char *own = target_strip(s->targets[i], prefix);
        if (own != NULL && strcmp(own, name) == 0) {
            return true;
        }
    }
    return false;
}

bool trial_has_target(const struct trial *t, const char *prefix, const char *name)
{
    for (size_t i = 0; i < t->steps_count; i++) {
        if (step_has_target(&t->steps[i], prefix, name)) {
            return true;
        }
    }
    return false;
}

const char *trial_function(const struct trial *t)
{
    for (size_t i = 0; i < t->steps_count; i++) {
        if (step_hits_function(t->steps[i].step) && t->steps[i].targets_count > 0) {
            return target_strip(t->steps[i].targets[0], TARGET_FUNCTION);
        }
    }
    return NULL;
}

const char *targets_text(struct trial *t, const char *const *targets, size_t count)
{
    const char *text = "";
    for (size_t i = 0; i < count && i < NAMES_SHOWN; i++) {
        text = trial_text(t, "%s%s%s", text, i == 0 ? "" : ", ", targets[i]);
    }
    return count > NAMES_SHOWN ? trial_text(t, "%s and %zu more", text, count - NAMES_SHOWN) : text;
}

/* ---- Selectors ---- */

struct choice {
    struct trial *trial;
    struct trial_step *step;
    const struct view *view;
    struct errmsg *msg;
};

static struct status add(const struct choice *c, const char *prefix, const char *name)
{
    struct trial_step *s = c->step;
    if (step_has_target(s, prefix, name)) {
        return status_ok();
    }
    if (s->targets_count == EXERCISE_TARGETS_MAX) {
        return status_fail(c->msg, STATUS_LIMIT, "more than %d targets", EXERCISE_TARGETS_MAX);
    }
    s->targets[s->targets_count++] = trial_text(c->trial, "%s%s", prefix, name);
    return status_ok();
}

static struct status follower_add(const struct choice *c)
{
    const struct view *v = c->view;
    for (const struct view_scheduler *s = v->schedulers; s < v->schedulers + v->schedulers_count;
         s++) {
        if (s->voter && s->answered && !view_is_leader(v, s->name.text) &&
            !step_has_target(c->step, TARGET_SCHEDULER, s->name.text)) {
            return add(c, TARGET_SCHEDULER, s->name.text);
        }
    }
    return status_fail(c->msg, STATUS_NOT_FOUND, "the cluster has no follower");
}

static struct status schedulers_add(const struct choice *c, const struct selector *on)
{
    const struct view *v = c->view;
    for (size_t i = 0; i < on->schedulers_count; i++) {
        if (view_scheduler_find(v, on->schedulers[i]) == NULL) {
            return status_fail(c->msg, STATUS_NOT_FOUND, "no scheduler is named %s",
                               on->schedulers[i]);
        }
        TRY(add(c, TARGET_SCHEDULER, on->schedulers[i]));
    }
    TRY(on->follower ? follower_add(c) : status_ok());
    for (size_t i = 0; on->all_schedulers && i < v->schedulers_count; i++) {
        TRY(add(c, TARGET_SCHEDULER, v->schedulers[i].name.text));
    }
    return on->leader ? add(c, TARGET_SCHEDULER, v->leader.text) : status_ok();
}

static struct status labeled_add(const struct choice *c, const struct selector *on)
{
    char label[LABEL_BYTES];
    bool any = false;
    (void)snprintf(label, sizeof label, ",%s=%s,", on->label_key, on->label_value);
    for (size_t i = 0; i < c->view->nodes_count; i++) {
        const struct view_node *n = &c->view->nodes[i];
        if (n->state < VIEW_AWAY && n->labels != NULL && strstr(n->labels, label) != NULL) {
            any = true;
            TRY(add(c, TARGET_AGENT, n->name.text));
        }
    }
    return any ? status_ok()
               : status_fail(c->msg, STATUS_NOT_FOUND, "no connected node has the label %s=%s",
                             on->label_key, on->label_value);
}

/* The ready nodes with the most instances, whose loss proves the most. */
static struct status busiest_add(const struct choice *c, const struct selector *on)
{
    const struct view *v = c->view;
    uint64_t ready = 0;
    for (size_t i = 0; i < v->nodes_count; i++) {
        ready += v->nodes[i].state == VIEW_READY;
    }
    uint64_t wanted = on->any_nodes + (ready * on->share_nodes + SHARE_WHOLE - 1) / SHARE_WHOLE;
    wanted = wanted == 0 ? 1 : wanted;
    for (uint64_t k = 0; k < wanted; k++) {
        const struct view_node *best = NULL;
        for (size_t i = 0; i < v->nodes_count; i++) {
            const struct view_node *n = &v->nodes[i];
            if (n->state == VIEW_READY && (best == NULL || n->instances > best->instances) &&
                !step_has_target(c->step, TARGET_AGENT, n->name.text)) {
                best = n;
            }
        }
        if (best == NULL) {
            return status_fail(c->msg, STATUS_NOT_FOUND,
                               "too few nodes are ready: %" PRIu64 " of %" PRIu64, k, wanted);
        }
        TRY(add(c, TARGET_AGENT, best->name.text));
    }
    return status_ok();
}

static struct status step_resolve(const struct choice *c, const char *probe)
{
    const struct selector *on = &c->step->step->on;
    if (step_hits_function(c->step->step)) {
        return add(c, TARGET_FUNCTION, on->function != NULL ? on->function : probe);
    }
    TRY(schedulers_add(c, on));
    for (size_t i = 0; i < on->nodes_count; i++) {
        const struct view_node *n = view_node_find(c->view, on->nodes[i]);
        if (n == NULL) {
            return status_fail(c->msg, STATUS_NOT_FOUND, "no node is named %s", on->nodes[i]);
        }
        if (n->state >= VIEW_AWAY) {
            return status_fail(c->msg, STATUS_NOT_FOUND, "node %s is %s", on->nodes[i],
                               view_state_name(n->state));
        }
        TRY(add(c, TARGET_AGENT, on->nodes[i]));
    }
    TRY(on->label_key != NULL ? labeled_add(c, on) : status_ok());
    return on->any_nodes + on->share_nodes > 0 ? busiest_add(c, on) : status_ok();
}

struct status targets_resolve(struct trial *t, const struct view *v, const char *probe,
                              struct errmsg *msg)
{
    for (struct trial_step *s = t->steps; s < t->steps + t->steps_count; s++) {
        const struct choice c = {.trial = t, .step = s, .view = v, .msg = msg};
        s->targets = mem_must(arena_zalloc(&t->arena, EXERCISE_TARGETS_MAX, sizeof *s->targets));
        struct status resolved = step_resolve(&c, probe);
        if (!status_is_ok(resolved)) {
            return status_prefix(msg, resolved, "%s:%u", t->exercise->path, s->step->line);
        }
    }
    return status_ok();
}

/* ---- What is left ---- */

/* A target may still be out of service when the next step begins, unless that step is a wait. */
static bool is_out(const struct trial *t, size_t step, const char *prefix, const char *name)
{
    for (size_t i = step + 1; i-- > 0 && t->steps[i].step->fault != STEP_WAIT;) {
        if (step_removes(t->steps[i].step) && step_has_target(&t->steps[i], prefix, name)) {
            return true;
        }
    }
    return false;
}

size_t targets_voters_left(const struct trial *t, const struct view *v)
{
    size_t worst = v->schedulers_count;
    for (size_t step = 0; step < t->steps_count; step++) {
        size_t left = 0;
        for (size_t i = 0; i < v->schedulers_count; i++) {
            const struct view_scheduler *s = &v->schedulers[i];
            left += view_scheduler_counts(s) && !is_out(t, step, TARGET_SCHEDULER, s->name.text);
        }
        worst = left < worst ? left : worst;
    }
    return worst;
}

static uint64_t free_share(uint64_t capacity, uint64_t reserved)
{
    return reserved >= capacity
               ? 0
               : (uint64_t)((double)(capacity - reserved) / (double)capacity * SHARE_WHOLE);
}

uint64_t targets_spare_left(const struct trial *t, const struct view *v)
{
    uint64_t worst = SHARE_WHOLE;
    for (size_t step = 0; step == 0 || step < t->steps_count; step++) {
        struct view_node sum = {.cpu = 0};
        for (size_t i = 0; i < v->nodes_count; i++) {
            const struct view_node *n = &v->nodes[i];
            const bool out = t->steps_count > 0 && is_out(t, step, TARGET_AGENT, n->name.text);
            sum.cpu += n->state == VIEW_READY && !out ? n->cpu : 0;
            sum.memory += n->state == VIEW_READY && !out ? n->memory : 0;
            sum.cpu_reserved += n->cpu_reserved;
            sum.memory_reserved += n->memory_reserved;
        }
        const uint64_t cpu = free_share(sum.cpu, sum.cpu_reserved),
                       memory = free_share(sum.memory, sum.memory_reserved);
        worst = cpu < worst ? cpu : worst;
        worst = memory < worst ? memory : worst;
    }
    return worst;
}
