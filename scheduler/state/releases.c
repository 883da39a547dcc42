#include "scheduler/state/releases.h"

#include "common/manifest/web.h"
#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/function_changes.h"
#include "scheduler/state/isolation_policy.h"
#include "scheduler/state/revision_history.h"
#include "scheduler/state/values/function_spec.h"

#include <endian.h>
#include <stdio.h>
#include <string.h>

struct catalog_revision *catalog_canary(const struct catalog_function *f)
{
    return f->release != nullptr && release_is_open(&f->release->record)
               ? catalog_revision_find(f, &f->release->record.revision)
               : nullptr;
}

uint64_t release_key(const struct catalog_revision *r)
{
    uint64_t own;
    memcpy(&own, r->id.v, sizeof own);
    return r->application != 0 ? r->application : le64toh(own) | 1;
}

static void members_add(const struct catalog *c, uint64_t application,
                        const struct catalog_function *except, struct release_members *out)
{
    for (struct catalog_function *g = application == 0 ? nullptr : c->functions;
         g != nullptr && out->count < RELEASE_MEMBERS_MAX; g = g->hh.next) {
        const struct catalog_revision *canary = catalog_canary(g);
        if (g != except && canary != nullptr && canary->application == application) {
            out->items[out->count++] = g;
        }
    }
}

void releases_members(const struct catalog *c, const struct catalog_function *f,
                      struct release_members *out)
{
    const struct catalog_revision *canary = catalog_canary(f);
    out->count = 0;
    if (canary != nullptr) {
        out->items[out->count++] = catalog_function_find(c, f->name);
        members_add(c, canary->application, f, out);
    }
}

uint32_t release_weight(const struct state_release *r)
{
    if (r->state == RELEASE_DONE || r->ending == RELEASE_DONE) {
        return RELEASE_WEIGHT_ALL;
    }
    return r->state == RELEASE_SHIFTING && r->ending == 0 ? r->steps[r->step].weight : 0;
}

const char *release_state_name(const struct state_release *r)
{
    static const char *const names[] = {[RELEASE_STARTING] = "starting",
                                        [RELEASE_SHIFTING] = "running",
                                        [RELEASE_DONE] = "promoted",
                                        [RELEASE_BACK] = "rolled_back",
                                        [RELEASE_SUPERSEDED] = "superseded"};
    if (r->ending != 0) {
        return r->ending == RELEASE_DONE ? "promoting" : "rolling_back";
    }
    return r->state == RELEASE_SHIFTING && r->hold ? "held" : names[r->state];
}

const char *release_cause_name(uint32_t cause)
{
    static const char *const names[RELEASE_CAUSES] = {"",      "user",     "failures",
                                                      "start", "capacity", "conflict"};
    return cause < RELEASE_CAUSES ? names[cause] : "";
}

/* ---- The record ---- */

static void text_put(char *out, size_t size, const char *text)
{
    (void)snprintf(out, size, "%s", text == nullptr ? "" : text);
}

/* The lists of `from` are within their limits, and may be those of the record that it replaces. The
 * record keeps its address, since the leader follows the members of a release one by one. */
static void record_put(struct catalog_function *f, const struct state_release *from)
{
    struct catalog_release made = {.record = *from};
    for (size_t k = 0; k < from->steps_count; k++) {
        made.steps[k] = from->steps[k];
    }
    for (size_t k = 0; k < from->figures_count; k++) {
        made.figures[k] = from->figures[k];
    }
    text_put(made.by, sizeof made.by, from->by);
    text_put(made.ended_by, sizeof made.ended_by, from->ended_by);
    text_put(made.reason, sizeof made.reason, from->reason);
    struct catalog_release *r = f->release != nullptr ? f->release : mem_must(mem_alloc(sizeof *r));
    *r = made;
    r->record.steps = r->steps;
    r->record.figures = r->figures;
    r->record.by = r->by;
    r->record.ended_by = r->ended_by;
    r->record.reason = r->reason;
    f->release = r;
}

static bool figures_are_valid(size_t count)
{
    return count == 0 || count == RELEASE_SIDES;
}

struct status releases_import(struct catalog_function *f, const struct state_function *from,
                              struct errmsg *msg)
{
    const struct state_release *r = from->release;
    if (from->release_count == 0) {
        return status_ok();
    }
    const bool has_canary = catalog_revision_find(f, &r->revision) != nullptr &&
                            digest_compare(&r->revision, &f->current) != 0;
    const bool has_step =
        r->step < r->steps_count || (r->step == 0 && r->state != RELEASE_SHIFTING);
    const bool may_end =
        r->ending == 0 ||
        (release_is_open(r) && (r->ending == RELEASE_DONE || r->ending == RELEASE_BACK));
    if (from->release_count > 1 || r->state < RELEASE_STARTING || r->state > RELEASE_SUPERSEDED ||
        !status_is_ok(release_steps_check(r->steps, r->steps_count, nullptr)) || !has_step ||
        !may_end || !figures_are_valid(r->figures_count) || (release_is_open(r) && !has_canary)) {
        return status_fail(msg, STATUS_CORRUPT, "function %s has an invalid release", f->name);
    }
    record_put(f, r);
    return status_ok();
}

/* Whether a rollback could reach the revision. Such a canary keeps its place in the history until
 * it is promoted, so a release that is given up leaves the target of a rollback as it was. */
static bool is_below_current(const struct catalog_function *f, const struct catalog_revision *r)
{
    const struct catalog_revision *above = r->next, *current = catalog_current(f);
    while (above != nullptr && above != current) {
        above = above->next;
    }
    return above != nullptr && !r->rolled_back;
}

static void moved_note(struct catalog *c, struct catalog_function *f)
{
    f->moved_index = c->moved_index = c->index;
}

/* The only function that changes the state of an open release. */
static void move(struct catalog *c, struct catalog_function *f, const char *by,
                 const struct command_release_move *m)
{
    struct catalog_revision *canary = catalog_canary(f);
    struct state_release next = f->release->record;
    const bool ends = m->state >= RELEASE_DONE;
    if (ends && next.ending != m->state) { /* Otherwise it completes what was decided before. */
        next.ended_by = by;
        next.cause = m->cause;
        next.reason = m->reason;
        next.figures = m->figures;
        next.figures_count = m->figures_count;
    }
    next.moves++;
    next.moved_ms = c->time_ms;
    next.step = ends ? next.step : m->step;
    next.ending = ends && m->gradual ? m->state : 0;
    next.state = next.ending != 0 ? next.state : m->state;
    next.pending = m->state == RELEASE_STARTING;
    if (!release_is_open(&next)) {
        canary->rolled_back = m->state != RELEASE_DONE && !is_below_current(f, canary);
    }
    record_put(f, &next);
    moved_note(c, f);
}

/* A reason about one member must not reach the readers of another namespace. */
static const char *reason_for(const struct catalog_function *f,
                              const struct catalog_function *about, const char *reason)
{
    struct name own, other;
    qname_namespace(f->name, &own);
    qname_namespace(about->name, &other);
    return strcmp(own.text, other.text) == 0
               ? reason
               : "a function of its manifest in another namespace has ended the release";
}

/* Moves the members of f's release other than f. */
static void others_move(struct catalog *c, const struct catalog_function *f, const char *by,
                        const struct command_release_move *m)
{
    struct release_members members;
    releases_members(c, f, &members);
    for (size_t k = 1; k < members.count; k++) {
        struct command_release_move own = *m;
        own.reason = reason_for(members.items[k], f, m->reason);
        move(c, members.items[k], by, &own);
    }
}

static void others_end(struct catalog *c, const struct catalog_function *f,
                       const struct command *cmd)
{
    const bool back = cmd->type == COMMAND_FUNCTION_ROLLBACK;
    char reason[CATALOG_TEXT_BYTES_MAX];
    (void)snprintf(reason, sizeof reason, "%s, which is part of the same release, was %s", f->name,
                   back                          ? "rolled back"
                   : cmd->type == COMMAND_DEPLOY ? "deployed"
                                                 : "deleted");
    others_move(c, f, cmd->by,
                &(struct command_release_move){.state = back ? RELEASE_BACK : RELEASE_SUPERSEDED,
                                               .cause = RELEASE_CAUSE_USER,
                                               .reason = reason});
}

/* ---- Deploys and rollbacks ---- */

bool releases_wanted(const struct catalog_function *f, const struct command_deploy *d)
{
    return (d->steps_count > 0 || d->staged) && f != nullptr &&
           digest_compare(&f->current, &d->revision) != 0;
}

static bool has_steps_of(const struct state_release *r, const struct command_deploy *d)
{
    return r->hold == d->hold && r->steps_count == d->steps_count &&
           (d->steps_count == 0 ||
            memcmp(r->steps, d->steps, d->steps_count * sizeof *d->steps) == 0);
}

/* Whether the function's part of that deploy is current, or may still become so. */
static bool takes_part(const struct catalog_function *f, uint64_t application)
{
    const struct state_release *r = f->release == nullptr ? nullptr : &f->release->record;
    const struct catalog_revision *tried =
        r == nullptr ? nullptr : catalog_revision_find(f, &r->revision);
    const bool given_up = tried != nullptr && tried->application == application &&
                          r->state > RELEASE_DONE && !r->followed;
    return f->application == application && !given_up;
}

static struct status application_check(const struct catalog *c, const struct catalog_function *f,
                                       const struct command_deploy *d, struct errmsg *msg)
{
    uint32_t others = 0, members = 0;
    bool same_steps = true;
    for (const struct catalog_function *g = c->functions; g != nullptr; g = g->hh.next) {
        const struct catalog_revision *canary = g == f ? nullptr : catalog_canary(g);
        others += g != f && takes_part(g, d->application);
        if (canary != nullptr && canary->application == d->application) {
            members++;
            same_steps = same_steps && has_steps_of(&g->release->record, d);
        }
    }
    if (others >= RELEASE_MEMBERS_MAX || members >= RELEASE_MEMBERS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "an application has at most %d functions",
                           RELEASE_MEMBERS_MAX);
    }
    if (releases_wanted(f, d) && !same_steps) {
        return status_fail(msg, STATUS_INVALID,
                           "the functions of an application must have the same release steps");
    }
    return others + 1 >= d->functions
               ? status_ok()
               : status_fail(msg, STATUS_CONFLICT,
                             "another change of the application's functions has interrupted the "
                             "deploy; run it again");
}

/* Requests are admitted and stored by the current revision's settings, before a side is chosen. */
struct status releases_check(const struct catalog *c, const struct catalog_function *f,
                             const struct command_deploy *d, struct errmsg *msg)
{
    TRY(status_prefix(msg, release_steps_check(d->steps, d->steps_count, msg), "release.steps"));
    TRY(d->application != 0 ? application_check(c, f, d, msg) : status_ok());
    if (!releases_wanted(f, d) || d->steps_count == 0) {
        return status_ok();
    }
    const struct function_spec *old = &catalog_current(f)->spec;
    const char *key = old->web != d->spec->web                               ? "web"
                      : spec_is_public(old) != spec_is_public(d->spec)       ? "web.login"
                      : spec_is_sensitive(old) != spec_is_sensitive(d->spec) ? "data_class"
                                                                             : nullptr;
    return key == nullptr ? status_ok()
                          : status_fail(msg, STATUS_CONFLICT,
                                        "a canary release cannot change %s, because both revisions "
                                        "get the same requests; deploy %s with --at-once",
                                        key, f->name);
}

void releases_yield(struct catalog *c, struct catalog_function *f, const struct command *cmd,
                    const struct digest *revision)
{
    const struct catalog_revision *canary = catalog_canary(f);
    if (canary == nullptr) {
        if (f->release != nullptr) {
            f->release->record.followed = true;
        }
        return;
    }
    others_end(c, f, cmd);
    if (revision == nullptr) {
        return;
    }
    struct command_release_move m = {.state = RELEASE_DONE, .cause = RELEASE_CAUSE_USER};
    if (digest_compare(&canary->id, revision) != 0) {
        const bool deploys = cmd->type == COMMAND_DEPLOY;
        m.state = deploys ? RELEASE_SUPERSEDED : RELEASE_BACK;
        m.reason = deploys ? "another revision was deployed" : "the function was rolled back";
    }
    move(c, f, cmd->by, &m);
}

/* A deploy that is repeated, perhaps after a lost answer, must not begin again. */
static bool continues(const struct catalog_function *f, const struct command_deploy *d)
{
    const struct catalog_revision *canary = catalog_canary(f);
    return canary != nullptr && digest_compare(&canary->id, &d->revision) == 0 &&
           canary->application == d->application && has_steps_of(&f->release->record, d) &&
           f->release->record.ending != RELEASE_BACK;
}

void releases_begin(struct catalog *c, struct catalog_function *f, const struct command *cmd)
{
    const struct command_deploy *d = &cmd->command_deploy;
    struct catalog_revision *before = catalog_canary(f);
    const bool repeated = continues(f, d);
    if (before != nullptr && before->application != d->application) {
        others_end(c, f, cmd);
    }
    if (before != nullptr) {
        before->rolled_back = !is_below_current(f, before);
    }
    struct catalog_revision *known = catalog_revision_find(f, &d->revision);
    if (known != nullptr && is_below_current(f, known)) {
        known->spec.idle_auto = d->spec->idle_auto; /* It is not part of the digest. */
    } else {
        catalog_revision_deploy(c, f, d, true);
        revision_history_try(c, catalog_revision_find(f, &d->revision));
    }
    catalog_revision_find(f, &d->revision)->application = d->application;
    f->index = c->index;
    if (!repeated) {
        record_put(f, &(struct state_release){.id = c->index,
                                              .revision = d->revision,
                                              .from = f->current,
                                              .steps = d->steps,
                                              .steps_count = d->steps_count,
                                              .hold = d->hold,
                                              .state = RELEASE_STARTING,
                                              .began_ms = c->time_ms,
                                              .moved_ms = c->time_ms,
                                              .pending = d->application != 0,
                                              .by = cmd->by});
        others_move(c, f, cmd->by, &(struct command_release_move){.state = RELEASE_STARTING});
    }
}

void releases_complete(struct catalog *c, const struct command_deploy *d)
{
    struct release_members members = {.count = 0};
    members_add(c, d->functions == 0 ? 0 : d->application, nullptr, &members);
    for (size_t k = 0; k < members.count; k++) {
        members.items[k]->release->record.pending = false;
        moved_note(c, members.items[k]);
    }
}

/* ---- Moves ---- */

static struct status move_check(const struct catalog_function *f,
                                const struct command_release_move *m, struct errmsg *msg)
{
    const struct state_release *r = catalog_canary(f) == nullptr ? nullptr : &f->release->record;
    if (r != nullptr && r->pending && m->state != RELEASE_BACK) {
        return status_fail(msg, STATUS_CONFLICT,
                           "the deploy of the other functions of %s has not finished; run it again",
                           f->name);
    }
    if (r == nullptr || r->id != m->id ||
        (m->cause != RELEASE_CAUSE_USER && r->moves != m->moves) ||
        (m->state == RELEASE_SHIFTING &&
         (r->ending != 0 || m->step != (r->state == RELEASE_STARTING ? 0 : r->step + 1)))) {
        return status_fail(msg, STATUS_CONFLICT,
                           "the release of %s has changed meanwhile; see skep release status %s",
                           f->name, f->name);
    }
    const bool known = m->state == RELEASE_SHIFTING
                           ? m->step < r->steps_count
                           : m->state == RELEASE_DONE || m->state == RELEASE_BACK;
    return known && m->cause < RELEASE_CAUSES && figures_are_valid(m->figures_count)
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "the release of %s cannot move there", f->name);
}

/* The cluster may have changed since the deploy. by: ROLE/NAME of who answers for the promotion. */
static struct status promotion_check(const struct catalog *c, const struct function_spec *spec,
                                     const char *by, struct errmsg *msg)
{
    TRY(catalog_spec_usable(c, spec, msg));
    return isolation_allow(c, spec, function_changes_author(by), msg);
}

/* *last is the member that was checked last. */
static struct status promotions_check(const struct catalog *c,
                                      const struct release_members *members, const char *user,
                                      const struct catalog_function **last, struct errmsg *msg)
{
    for (size_t k = 0; k < members->count; k++) {
        const struct catalog_function *f = members->items[k];
        const struct state_release *r = &f->release->record;
        const bool asked = r->ending == RELEASE_DONE && r->cause == RELEASE_CAUSE_USER;
        *last = f;
        TRY(promotion_check(c, &catalog_canary(f)->spec,
                            user != nullptr ? user
                            : asked         ? r->ended_by
                                            : r->by,
                            msg));
    }
    return status_ok();
}

static void figures_choose(struct command_release_move *m, const char *function)
{
    m->figures_count = 0;
    for (size_t k = 0; k < m->members_count; k++) {
        const struct release_member *member = &m->members[k];
        if (strcmp(member->name, function) == 0 && figures_are_valid(member->figures_count)) {
            m->figures = member->figures;
            m->figures_count = member->figures_count;
        }
    }
}

/* After a gradual end, the old instances must take no invocation in a rolling update: their
 * children would reach the new revisions. */
static void promote(struct catalog *c, struct catalog_function *f, struct catalog_revision *canary,
                    bool gradual)
{
    catalog_revision_put(c, f, &canary->id, &canary->spec, c->index, c->time_ms);
    catalog_revision_use(c, f, canary);
    canary->deployed_ms = f->application != 0 ? c->time_ms : 0;
    if (gradual && canary->proof == PROOF_SERVED) {
        f->finished_order = canary->order;
    }
}

struct status releases_apply_move(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    struct command_release_move m = cmd->command_release_move;
    const struct catalog_function *named = catalog_function_find(c, m.name);
    if (named == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no function is named %.80s", m.name);
    }
    TRY(move_check(named, &m, msg));
    struct release_members members;
    releases_members(c, named, &members);
    const bool by_user = m.cause == RELEASE_CAUSE_USER;
    struct errmsg why = {.text = ""};
    const struct catalog_function *refused = named;
    const struct status usable =
        m.state == RELEASE_DONE
            ? promotions_check(c, &members, by_user ? cmd->by : nullptr, &refused, &why)
            : status_ok();
    if (!status_is_ok(usable) && by_user) {
        return status_fail(msg, usable.code, "%s", why.text);
    }
    if (!status_is_ok(usable)) {
        m.gradual = m.gradual || named->release->record.ending != 0;
        m.state = RELEASE_BACK;
        m.cause = RELEASE_CAUSE_CONFLICT;
    }
    for (size_t k = 0; k < members.count; k++) {
        struct catalog_function *f = members.items[k];
        struct catalog_revision *canary = catalog_canary(f);
        const bool was_ending = f->release->record.ending != 0;
        /* The index is what users pass to --check-index, so the leader's moves leave it. */
        const uint64_t index = by_user ? c->index : f->index;
        m.reason = status_is_ok(usable) ? m.reason : reason_for(f, refused, why.text);
        if (k > 0) {
            figures_choose(&m, f->name);
        }
        /* A restored backup may have members whose steps differ. */
        if (m.state != RELEASE_SHIFTING || m.step < f->release->record.steps_count) {
            move(c, f, cmd->by, &m);
        }
        if (f->release->record.state == RELEASE_DONE) {
            promote(c, f, canary, was_ending);
        }
        f->index = index;
    }
    return status_ok();
}
