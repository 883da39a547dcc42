#include "cli/exercise/targets.h"

#include "cli/exercise/hosts.h"
#include "cli/exercise/urls.h"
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
        if (own != nullptr && strcmp(own, name) == 0) {
            return true;
        }
    }
    return false;
}

bool trial_has_target(const struct exercise_trial *t, const char *prefix, const char *name)
{
    for (size_t i = 0; i < t->steps_count; i++) {
        if (step_has_target(&t->steps[i], prefix, name)) {
            return true;
        }
    }
    return false;
}

bool step_has_kind(const struct trial_step *s, const char *prefix)
{
    for (size_t i = 0; i < s->targets_count; i++) {
        if (target_strip(s->targets[i], prefix) != nullptr) {
            return true;
        }
    }
    return false;
}

bool trial_has_kind(const struct exercise_trial *t, const char *prefix)
{
    for (size_t i = 0; i < t->steps_count; i++) {
        if (step_has_kind(&t->steps[i], prefix)) {
            return true;
        }
    }
    return false;
}

const char *step_nodes_list(const struct trial_step *s, struct buffer *memory)
{
    struct status added = status_ok();
    for (size_t i = 0; i < s->targets_count && status_is_ok(added); i++) {
        const char *node = target_strip(s->targets[i], TARGET_AGENT);
        added = node == nullptr ? added
                                : buffer_printf(memory, "%s%s", memory->size > 0 ? "," : "", node);
    }
    added = status_is_ok(added) ? buffer_append(memory, "", 1) : added;
    return mem_must(status_is_ok(added) ? memory->data : nullptr);
}

const char *targets_text(struct exercise_trial *t, const char *const *targets, size_t count)
{
    const char *text = "";
    for (size_t i = 0; i < count && i < NAMES_SHOWN; i++) {
        text = trial_text(t, "%s%s%s", text, i == 0 ? "" : ", ", targets[i]);
    }
    return count > NAMES_SHOWN ? trial_text(t, "%s and %zu more", text, count - NAMES_SHOWN) : text;
}

/* ---- Selectors ---- */

/* How much the loss of a node proves, by its instances. An earlier count outweighs the later. */
enum { OF_NAMED, OF_CHECKED, WITH_TRAFFIC, OF_ANY, WORTHS };
struct worth {
    uint64_t counts[WORTHS];
    bool has_sandboxes; /* that --except does not let end; also elsewhere in a zone to be chosen */
};

struct choice {
    struct exercise_trial *trial;
    struct trial_step *step;
    const struct view *view;
    const struct worth *worths; /* of the view's nodes */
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
        if (view_scheduler_find(v, on->schedulers[i]) == nullptr) {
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

/* The node's ",KEY=VALUE," in its labels; NULL: it has no such label. */
static const char *label_find(struct exercise_trial *t, const struct view_node *n, const char *key)
{
    const char *at = n->labels != nullptr ? strstr(n->labels, trial_text(t, ",%s=", key)) : nullptr;
    return at == nullptr ? nullptr : trial_text(t, "%.*s", (int)strcspn(at + 1, ",") + 2, at);
}

static void sandboxes_mark(struct exercise_trial *t, const struct view *v,
                           const struct selector *on, struct worth *worths)
{
    for (const struct trial_sandbox *box = t->sandboxes; box != nullptr; box = box->hh.next) {
        const struct view_node *n = view_node_find(v, box->node);
        if (n == nullptr || box->is_excepted || worths[n - v->nodes].has_sandboxes) {
            continue;
        }
        worths[n - v->nodes].has_sandboxes = true;
        const char *zone = on->label_key != nullptr ? label_find(t, n, on->label_key) : nullptr;
        for (size_t i = 0; zone != nullptr && i < v->nodes_count; i++) {
            if (v->nodes[i].labels != nullptr && strstr(v->nodes[i].labels, zone) != nullptr) {
                worths[i].has_sandboxes = true;
            }
        }
    }
}

static struct worth *worths_count(struct exercise_trial *t, const struct view *v,
                                  const struct selector *on)
{
    const char *function = on->function;
    struct worth *worths = mem_must(arena_zalloc(&t->arena, v->nodes_count + 1, sizeof *worths));
    for (size_t i = 0; i < v->nodes_count; i++) {
        worths[i].counts[OF_ANY] = v->nodes[i].instances;
    }
    for (size_t i = 0; i < t->instances_count; i++) {
        const struct trial_instance *each = &t->instances[i];
        const struct view_node *n = view_node_find(v, each->node);
        if (n != nullptr) {
            uint64_t *counts = worths[n - v->nodes].counts;
            counts[OF_NAMED] += function != nullptr && strcmp(each->function, function) == 0;
            counts[OF_CHECKED] += each->is_checked;
            counts[WITH_TRAFFIC] += each->has_traffic;
        }
    }
    sandboxes_mark(t, v, on, worths);
    return worths;
}

/* A node without sandboxes comes first, unless the fault would then miss the function that the user
 * has asked about. */
static bool is_worth_more(const struct worth *a, const struct worth *b)
{
    for (size_t aim = OF_NAMED; aim <= OF_CHECKED; aim++) {
        if ((a->counts[aim] > 0) != (b->counts[aim] > 0)) {
            return a->counts[aim] > 0;
        }
        if (a->counts[aim] > 0) {
            break;
        }
    }
    if (a->has_sandboxes != b->has_sandboxes) {
        return b->has_sandboxes;
    }
    size_t i = 0;
    while (i < WORTHS - 1 && a->counts[i] == b->counts[i]) {
        i++;
    }
    return a->counts[i] > b->counts[i];
}

/* The ready node whose loss proves the most, and that is no target yet; NULL: there is none. */
static const struct view_node *best_find(const struct choice *c)
{
    const struct view *v = c->view;
    const struct view_node *best = nullptr;
    for (size_t i = 0; i < v->nodes_count; i++) {
        const struct view_node *n = &v->nodes[i];
        if (n->state == VIEW_READY &&
            (best == nullptr || is_worth_more(&c->worths[i], &c->worths[best - v->nodes])) &&
            !step_has_target(c->step, TARGET_AGENT, n->name.text)) {
            best = n;
        }
    }
    return best;
}

/* Checks that have not run yet may still start the function. */
static struct status aim_check(const struct choice *c, const char *function)
{
    const struct exercise_trial *t = c->trial;
    bool runs = function == nullptr || (t->exercise->checks_count > 0 && !t->checks_ran);
    for (size_t i = 0; i < c->view->nodes_count && !runs; i++) {
        runs = c->view->nodes[i].state == VIEW_READY && c->worths[i].counts[OF_NAMED] > 0;
    }
    return runs ? status_ok()
                : status_fail(c->msg, STATUS_NOT_FOUND,
                              "no ready node runs a function named %s; call it, or give --check",
                              function);
}

/* The value that the function's node has for the label. */
static struct status label_choose(const struct choice *c, const struct selector *on,
                                  const char **value)
{
    TRY(aim_check(c, on->function));
    const struct view_node *n = best_find(c);
    const char *at = n != nullptr ? label_find(c->trial, n, on->label_key) : nullptr;
    if (at == nullptr) {
        return status_fail(c->msg, STATUS_NOT_FOUND, "the node of %s has no label %s", on->function,
                           on->label_key);
    }
    at += strlen(on->label_key) + strlen(",=");
    *value = trial_text(c->trial, "%.*s", (int)strcspn(at, ","), at);
    return status_ok();
}

static struct status labeled_add(const struct choice *c, const struct selector *on)
{
    char label[LABEL_BYTES];
    bool any = false;
    const char *value = on->label_value;
    TRY(value == nullptr ? label_choose(c, on, &value) : status_ok());
    (void)snprintf(label, sizeof label, ",%s=%s,", on->label_key, value);
    for (size_t i = 0; i < c->view->nodes_count; i++) {
        const struct view_node *n = &c->view->nodes[i];
        if (n->state < VIEW_AWAY && n->labels != nullptr && strstr(n->labels, label) != nullptr) {
            any = true;
            TRY(add(c, TARGET_AGENT, n->name.text));
        }
    }
    return any ? status_ok()
               : status_fail(c->msg, STATUS_NOT_FOUND, "no connected node has the label %s=%s",
                             on->label_key, value);
}

static struct status best_add(const struct choice *c, const struct selector *on)
{
    const struct view *v = c->view;
    uint64_t ready = 0;
    TRY(aim_check(c, on->function));
    for (size_t i = 0; i < v->nodes_count; i++) {
        ready += v->nodes[i].state == VIEW_READY;
    }
    uint64_t wanted = on->any_nodes + (ready * on->share_nodes + SHARE_WHOLE - 1) / SHARE_WHOLE;
    wanted = wanted == 0 ? 1 : wanted;
    for (uint64_t k = 0; k < wanted; k++) {
        const struct view_node *best = best_find(c);
        if (best == nullptr) {
            return status_fail(c->msg, STATUS_NOT_FOUND,
                               "too few nodes are ready: %" PRIu64 " of %" PRIu64, k, wanted);
        }
        TRY(add(c, TARGET_AGENT, best->name.text));
    }
    return status_ok();
}

/* Why a daemon's loss proves much. A higher bit outweighs all lower ones. */
enum merit {
    MERIT_LEADS = 1 << 0,
    MERIT_GETS_URL_FIRST = 1 << 1,
    MERIT_NO_SANDBOXES = 1 << 2,
    MERIT_RUNS_CHECKED = 1 << 3,
    MERIT_SCHEDULER = 1 << 4,
    MERIT_GATEWAY = 1 << 5,
    MERIT_HAS_URL_ALONE = 1 << 6,
    MERIT_HAS_DATA_ALONE = 1 << 7,
    MERIT_RUNS_NAMED = 1 << 8,
};

static unsigned gateway_merits(const struct choice *c, const char *name)
{
    const struct trial_url *url = urls_find(c->trial, URL_OF_INVITATIONS);
    unsigned merits = MERIT_GATEWAY;
    if (url != nullptr && url_needs_gateway(url, name)) {
        merits |= MERIT_HAS_URL_ALONE;
    }
    if (url != nullptr && strcspn(url->gateways, ",") == strlen(name) &&
        strncmp(url->gateways, name, strlen(name)) == 0) {
        merits |= MERIT_GETS_URL_FIRST;
    }
    return merits;
}

static unsigned host_merits(const struct choice *c, const char *host)
{
    const struct exercise_trial *t = c->trial;
    unsigned merits = MERIT_NO_SANDBOXES | (hosts_holds_data(t, host) ? MERIT_HAS_DATA_ALONE : 0U);
    for (const struct trial_daemon *d = t->daemons; d < t->daemons + t->daemons_count; d++) {
        if (d->host != host) {
            continue;
        }
        const char *scheduler = target_strip(d->target, TARGET_SCHEDULER);
        const char *gateway = target_strip(d->target, TARGET_GATEWAY);
        const struct view_node *n = view_node_find(c->view, target_strip(d->target, TARGET_AGENT));
        if (scheduler != nullptr) {
            merits |= MERIT_SCHEDULER | (view_is_leader(c->view, scheduler) ? MERIT_LEADS : 0U);
        } else if (gateway != nullptr) {
            merits |= gateway_merits(c, gateway);
        } else if (n != nullptr) {
            const struct worth *w = &c->worths[n - c->view->nodes];
            merits |= w->counts[OF_NAMED] > 0 ? MERIT_RUNS_NAMED : 0U;
            merits |= w->counts[OF_CHECKED] > 0 ? MERIT_RUNS_CHECKED : 0U;
            merits &= w->has_sandboxes ? ~(unsigned)MERIT_NO_SANDBOXES : ~0U;
        }
    }
    return merits;
}

static struct status gateways_add(const struct choice *c, const struct selector *on)
{
    const struct view *v = c->view;
    for (size_t i = 0; i < on->gateways_count; i++) {
        const struct view_gateway *g = view_gateway_find(v, on->gateways[i]);
        if (g == nullptr || !g->is_ready) {
            return status_fail(c->msg, STATUS_NOT_FOUND,
                               "no connected gateway is named %s; see skep gateway list",
                               on->gateways[i]);
        }
        TRY(add(c, TARGET_GATEWAY, g->name.text));
    }
    if (!on->any_gateway) {
        return status_ok();
    }
    const char *best = nullptr;
    for (const struct view_gateway *g = v->gateways; g < v->gateways + v->gateways_count; g++) {
        if (g->is_ready &&
            (best == nullptr || gateway_merits(c, g->name.text) > gateway_merits(c, best))) {
            best = g->name.text;
        }
    }
    return best != nullptr ? add(c, TARGET_GATEWAY, best)
                           : status_fail(c->msg, STATUS_NOT_FOUND, "no gateway is connected");
}

/* host: as the trial's daemons have it. */
static struct status host_add(const struct choice *c, const char *host)
{
    const struct exercise_trial *t = c->trial;
    for (const struct trial_daemon *d = t->daemons; d < t->daemons + t->daemons_count; d++) {
        TRY(d->host == host ? add(c, "", d->target) : status_ok());
    }
    return status_ok();
}

static struct status hosts_choose(const struct choice *c, const struct selector *on)
{
    const struct exercise_trial *t = c->trial;
    if ((on->any_host || on->hosts_count > 0) && t->daemons_count == 0) {
        return status_fail(c->msg, STATUS_NOT_FOUND, "the leader lists no hosts");
    }
    for (size_t i = 0; i < on->hosts_count; i++) {
        const char *host = hosts_find(t, on->hosts[i]);
        if (host == nullptr) {
            return status_fail(c->msg, STATUS_NOT_FOUND,
                               "no connected scheduler, node or gateway is named %s", on->hosts[i]);
        }
        TRY(host_add(c, host));
    }
    if (!on->any_host) {
        return status_ok();
    }
    TRY(aim_check(c, on->function));
    const char *best = nullptr;
    unsigned most = 0;
    for (const struct trial_daemon *d = t->daemons; d < t->daemons + t->daemons_count; d++) {
        const unsigned merits = host_merits(c, d->host);
        if (best == nullptr || merits > most) {
            best = d->host;
            most = merits;
        }
    }
    return host_add(c, best);
}

static struct status step_resolve(const struct choice *c, const char *probe)
{
    const struct selector *on = &c->step->step->on;
    if (step_hits_function(c->step->step)) {
        return add(c, TARGET_FUNCTION, on->function != nullptr ? on->function : probe);
    }
    TRY(hosts_choose(c, on));
    TRY(schedulers_add(c, on));
    for (size_t i = 0; i < on->nodes_count; i++) {
        const struct view_node *n = view_node_find(c->view, on->nodes[i]);
        if (n == nullptr) {
            return status_fail(c->msg, STATUS_NOT_FOUND, "no node is named %s", on->nodes[i]);
        }
        if (n->state >= VIEW_AWAY) {
            return status_fail(c->msg, STATUS_NOT_FOUND, "node %s is %s", on->nodes[i],
                               view_state_name(n->state));
        }
        TRY(add(c, TARGET_AGENT, on->nodes[i]));
    }
    TRY(on->label_key != nullptr ? labeled_add(c, on) : status_ok());
    TRY(on->any_nodes + on->share_nodes > 0 ? best_add(c, on) : status_ok());
    return gateways_add(c, on);
}

struct status targets_resolve(struct exercise_trial *t, const struct view *v, const char *probe,
                              struct errmsg *msg)
{
    for (struct trial_step *s = t->steps; s < t->steps + t->steps_count; s++) {
        const struct choice c = {.trial = t,
                                 .step = s,
                                 .view = v,
                                 .worths = worths_count(t, v, &s->step->on),
                                 .msg = msg};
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
static bool is_out(const struct exercise_trial *t, size_t step, const char *prefix,
                   const char *name)
{
    for (size_t i = step + 1; i-- > 0 && t->steps[i].step->fault != STEP_WAIT;) {
        if (step_removes(t->steps[i].step) && step_has_target(&t->steps[i], prefix, name)) {
            return true;
        }
    }
    return false;
}

size_t targets_voters_left(const struct exercise_trial *t, const struct view *v)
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

uint64_t targets_spare_left(const struct exercise_trial *t, const struct view *v)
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
