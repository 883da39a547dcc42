#include "cli/exercise/hosts.h"

#include "cli/common/cli.h"
#include "cli/dev/dev_folder.h"
#include "cli/exercise/targets.h"
#include "common/mem.h"

#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <utlist.h>

static const char *name_of(const char *target)
{
    return strchr(target, '/') + 1;
}

void hosts_add(struct exercise_trial *t, const char *target, const char *machine)
{
    t->daemons =
        mem_must(mem_grow(t->daemons, t->daemons_count, &t->daemons_capacity, sizeof *t->daemons));
    t->daemons[t->daemons_count++] = (struct trial_daemon){.target = trial_text(t, "%s", target),
                                                           .machine = trial_text(t, "%s", machine)};
}

/* The number in a name that skep dev has given; NULL: the name is of another form. */
static const char *dev_number(const char *name)
{
    const char *number = name + 1;
    const bool is_numbered = number[0] != '\0' && number[strspn(number, "0123456789")] == '\0';
    return is_numbered ? number : nullptr;
}

static bool share_host(const struct exercise_trial *t, const struct trial_daemon *a,
                       const struct trial_daemon *b)
{
    const char *first = name_of(a->target), *second = name_of(b->target);
    if (strcmp(t->cluster, DEV_NAME) == 0) {
        const bool are_numbered = dev_number(first) != nullptr && dev_number(second) != nullptr;
        return strcmp(first + are_numbered, second + are_numbered) == 0;
    }
    if (a->machine[0] == '\0' || b->machine[0] == '\0') {
        return strcmp(first, second) == 0;
    }
    return strcmp(a->machine, b->machine) == 0;
}

static int kind_rank(const char *target)
{
    if (target_strip(target, TARGET_SCHEDULER) != nullptr) {
        return 0;
    }
    return target_strip(target, TARGET_AGENT) != nullptr ? 1 : 2;
}

static int by_kind_and_name(const void *a, const void *b)
{
    const struct trial_daemon *first = a, *second = b;
    const int order = kind_rank(first->target) - kind_rank(second->target);
    return order != 0 ? order : strcmp(first->target, second->target);
}

void hosts_group(struct exercise_trial *t)
{
    if (t->daemons_count == 0) {
        return;
    }
    qsort(t->daemons, t->daemons_count, sizeof *t->daemons, by_kind_and_name);
    for (struct trial_daemon *d = t->daemons; d < t->daemons + t->daemons_count; d++) {
        const struct trial_daemon *first = t->daemons;
        while (!share_host(t, first, d)) {
            first++;
        }
        d->host = first == d ? name_of(d->target) : first->host;
    }
}

static void daemon_take(void *data, const struct record *row)
{
    struct exercise_trial *t = data;
    const char *role = record_value(row, "role");
    hosts_add(t, trial_text(t, "%s/%s", role, record_value(row, "name")),
              record_value(row, "machine"));
}

/* The view shows the other kinds for any set of targets, and not only for one machine.
 * The exercise visits the URLs itself. */
void hosts_holding_add(struct exercise_trial *t, const struct record *row)
{
    static const char *const in_view[] = {"everything", "quorum", "gateway", "nodes", "urls"};
    const char *host = hosts_find(t, record_value(row, "machine"));
    for (size_t i = 0; i < countof(in_view); i++) {
        host = record_is(row, "kind", in_view[i]) ? nullptr : host;
    }
    if (host == nullptr) {
        return;
    }
    struct trial_holding *h = mem_must(arena_alloc(&t->arena, sizeof *h));
    *h = (struct trial_holding){.host = host,
                                .what = trial_text(t, "%s", record_value(row, "what")),
                                .remedy = trial_text(t, "%s", record_value(row, "remedy")),
                                .is_data = record_is(row, "kind", "shared_volumes") ||
                                           record_is(row, "kind", "backups")};
    LL_APPEND(t->holdings, h);
}

bool hosts_holds_data(const struct exercise_trial *t, const char *host)
{
    for (const struct trial_holding *h = t->holdings; h != nullptr; h = h->next) {
        if (h->host == host && h->is_data) {
            return true;
        }
    }
    return false;
}

static void holding_take(void *data, const struct record *row)
{
    hosts_holding_add(data, row);
}

struct status hosts_read(struct exercise_trial *t, struct leader_link *link, struct errmsg *msg)
{
    TRY(leader_link_rows(link, (struct query){.what = "daemons", .name = ""}, CLIENT_CONNECT_MS,
                         daemon_take, t, msg));
    hosts_group(t);
    return leader_link_rows(link, (struct query){.what = "single_points", .name = ""},
                            CLIENT_CONNECT_MS, holding_take, t, msg);
}

const char *hosts_find(const struct exercise_trial *t, const char *name)
{
    const char *found = nullptr;
    for (const struct trial_daemon *d = t->daemons; d < t->daemons + t->daemons_count; d++) {
        if (strcmp(d->host, name) == 0) {
            return d->host;
        }
        if (strcmp(name_of(d->target), name) == 0) {
            found = d->host;
        }
    }
    return found;
}

/* ---- The guard ---- */

static bool is_guarded(const struct exercise_trial *t, const struct trial_step *s)
{
    const bool loses_gateway = step_loses(s->step) && step_has_kind(s, TARGET_GATEWAY);
    return t->exercise->criteria[CRITERION_RTO].set &&
           (loses_gateway || s->step->fault == STEP_HOST_LOST);
}

bool hosts_step_takes_all_gateways(const struct exercise_trial *t, const struct trial_step *s,
                                   const struct view *v)
{
    for (size_t i = 0; i < v->gateways_count; i++) {
        const struct view_gateway *g = &v->gateways[i];
        if (g->is_ready && !step_has_target(s, TARGET_GATEWAY, g->name.text)) {
            return false;
        }
    }
    return is_guarded(t, s) && step_has_kind(s, TARGET_GATEWAY);
}

static bool takes_all_nodes(const struct trial_step *s, const struct view *v)
{
    for (size_t i = 0; i < v->nodes_count; i++) {
        const struct view_node *n = &v->nodes[i];
        if (n->state == VIEW_READY && !step_has_target(s, TARGET_AGENT, n->name.text)) {
            return false;
        }
    }
    return step_has_kind(s, TARGET_AGENT);
}

static bool takes_quorum(const struct trial_step *s, const struct view *v)
{
    size_t voters = 0, left = 0;
    for (size_t i = 0; i < v->schedulers_count; i++) {
        const struct view_scheduler *k = &v->schedulers[i];
        voters += k->voter;
        left += k->voter && !step_has_target(s, TARGET_SCHEDULER, k->name.text);
    }
    return left <= voters / 2;
}

static const char *item_add(struct exercise_trial *t, const char *list, const char *item)
{
    return trial_text(t, "%s%sno %s", list, list[0] != '\0' ? ", " : "", item);
}

/* What the cluster has only on the step's targets; "": nothing. */
static const char *losses_list(struct exercise_trial *t, const struct trial_step *s,
                               const struct view *v)
{
    const char *list = "";
    if (t->exercise->guards.majority && takes_quorum(s, v)) {
        list = item_add(t, list, "quorum of schedulers");
    }
    if (hosts_step_takes_all_gateways(t, s, v)) {
        list = item_add(t, list, "gateway");
    }
    if (takes_all_nodes(s, v)) {
        list = item_add(t, list, "node");
    }
    return list;
}

static bool loses_host(const struct exercise_trial *t, const struct trial_step *s, const char *host)
{
    for (const struct trial_daemon *d = t->daemons; d < t->daemons + t->daemons_count; d++) {
        if (d->host == host && step_has_target(s, "", d->target)) {
            return s->step->fault == STEP_HOST_LOST;
        }
    }
    return false;
}

/* The host's disk stays in use during the fault, so a pass would hide the loss of its data. Returns
 * why the step is refused; "": it is not. Notes what else only the host has. */
static const char *holdings_judge(struct exercise_trial *t, const struct trial_step *s)
{
    const char *refusal = "";
    for (const struct trial_holding *h = t->holdings; h != nullptr; h = h->next) {
        if (!loses_host(t, s, h->host)) {
            continue;
        }
        if (h->is_data) {
            refusal = trial_text(t, "%s%sonly %s has %s: %s", refusal,
                                 refusal[0] != '\0' ? "; " : "", h->host, h->what, h->remedy);
        } else {
            trial_note(t, "Only %s has %s: %s.", h->host, h->what, h->remedy);
        }
    }
    return refusal;
}

void hosts_guard(struct exercise_trial *t, const struct view *v)
{
    const char *refusal = nullptr;
    for (const struct trial_step *s = t->steps; s < t->steps + t->steps_count; s++) {
        if (!is_guarded(t, s) || (refusal != nullptr && refusal[0] != '\0')) {
            continue;
        }
        const char *losses = losses_list(t, s, v);
        refusal = losses[0] == '\0'
                      ? holdings_judge(t, s)
                      : trial_text(t, "without %s, the cluster has %s; " GROWTH_ADVICE,
                                   targets_text(t, s->targets, s->targets_count), losses);
    }
    if (refusal != nullptr) {
        trial_guard(t, "redundant", "nothing only on the targets",
                    refusal[0] == '\0' ? "nothing" : refusal, refusal[0] == '\0');
    }
}
