#include "scheduler/state/releases.h"

#include "common/manifest/web.h"
#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/function_spec.h"
#include "scheduler/state/isolation_policy.h"
#include "scheduler/state/revision_history.h"

#include <stdio.h>
#include <string.h>

struct catalog_revision *catalog_canary(const struct catalog_function *f)
{
    return f->release != NULL && release_is_open(&f->release->record)
               ? catalog_revision_find(f, &f->release->record.revision)
               : NULL;
}

uint32_t release_weight(const struct state_release *r)
{
    return r->state == RELEASE_SHIFTING ? r->steps[r->step].weight
           : r->state == RELEASE_DONE   ? RELEASE_WEIGHT_ALL
                                        : 0;
}

const char *release_state_name(const struct state_release *r)
{
    static const char *const names[] = {[RELEASE_STARTING] = "starting",
                                        [RELEASE_SHIFTING] = "running",
                                        [RELEASE_DONE] = "promoted",
                                        [RELEASE_BACK] = "rolled_back",
                                        [RELEASE_SUPERSEDED] = "superseded"};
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
    (void)snprintf(out, size, "%s", text == NULL ? "" : text);
}

/* The lists of `from` are within their limits. */
static void record_put(struct catalog_function *f, const struct state_release *from)
{
    struct catalog_release *r = mem_must(mem_zalloc(1, sizeof *r));
    r->record = *from;
    for (size_t k = 0; k < from->steps_count; k++) {
        r->steps[k] = from->steps[k];
    }
    for (size_t k = 0; k < from->figures_count; k++) {
        r->figures[k] = from->figures[k];
    }
    text_put(r->by, sizeof r->by, from->by);
    text_put(r->ended_by, sizeof r->ended_by, from->ended_by);
    text_put(r->reason, sizeof r->reason, from->reason);
    r->record.steps = r->steps;
    r->record.figures = r->figures;
    r->record.by = r->by;
    r->record.ended_by = r->ended_by;
    r->record.reason = r->reason;
    mem_free(f->release);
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
    const bool has_canary = catalog_revision_find(f, &r->revision) != NULL &&
                            digest_compare(&r->revision, &f->current) != 0;
    if (from->release_count > 1 || r->state < RELEASE_STARTING || r->state > RELEASE_SUPERSEDED ||
        !status_is_ok(release_steps_check(r->steps, r->steps_count, NULL)) ||
        r->step >= r->steps_count || !figures_are_valid(r->figures_count) ||
        (release_is_open(r) && !has_canary)) {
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
    while (above != NULL && above != current) {
        above = above->next;
    }
    return above != NULL && !r->rolled_back;
}

/* The only function that changes the state of an open release. */
static void move(const struct catalog *c, struct catalog_function *f, const char *by,
                 const struct command_release_move *m)
{
    struct catalog_revision *canary = catalog_canary(f);
    struct state_release next = f->release->record;
    next.state = m->state;
    next.moves++;
    next.moved_ms = c->time_ms;
    if (m->state == RELEASE_SHIFTING) {
        next.step = m->step;
    } else {
        next.ended_by = by;
        next.cause = m->cause;
        next.reason = m->reason;
        next.figures = m->figures;
        next.figures_count = m->figures_count;
        canary->rolled_back = m->state != RELEASE_DONE && !is_below_current(f, canary);
    }
    record_put(f, &next);
}

/* ---- Deploys and rollbacks ---- */

bool releases_wanted(const struct catalog_function *f, const struct command_deploy *d)
{
    return d->steps_count > 0 && f != NULL && digest_compare(&f->current, &d->revision) != 0;
}

/* Requests are admitted and stored by the current revision's settings, before a side is chosen. */
struct status releases_check(const struct catalog_function *f, const struct command_deploy *d,
                             struct errmsg *msg)
{
    TRY(status_prefix(msg, release_steps_check(d->steps, d->steps_count, msg), "release.steps"));
    if (!releases_wanted(f, d)) {
        return status_ok();
    }
    const struct function_spec *old = &catalog_current(f)->spec;
    const char *key = old->web != d->spec->web                               ? "web"
                      : spec_is_public(old) != spec_is_public(d->spec)       ? "web.login"
                      : spec_is_sensitive(old) != spec_is_sensitive(d->spec) ? "data_class"
                                                                             : NULL;
    return key == NULL ? status_ok()
                       : status_fail(msg, STATUS_CONFLICT,
                                     "a canary release cannot change %s, because both revisions "
                                     "get the same requests; deploy %s with --at-once",
                                     key, f->name);
}

void releases_yield(const struct catalog *c, struct catalog_function *f, const struct command *cmd,
                    const struct digest *revision)
{
    const struct catalog_revision *canary = catalog_canary(f);
    if (canary == NULL) {
        if (f->release != NULL) {
            f->release->record.followed = true;
        }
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
    const struct state_release *r = catalog_canary(f) == NULL ? NULL : &f->release->record;
    return r != NULL && digest_compare(&r->revision, &d->revision) == 0 && r->hold == d->hold &&
           r->steps_count == d->steps_count &&
           memcmp(r->steps, d->steps, d->steps_count * sizeof *d->steps) == 0;
}

void releases_begin(struct catalog *c, struct catalog_function *f, const struct command *cmd)
{
    const struct command_deploy *d = &cmd->command_deploy;
    struct catalog_revision *before = catalog_canary(f);
    const bool repeated = continues(f, d);
    if (before != NULL) {
        before->rolled_back = !is_below_current(f, before);
    }
    struct catalog_revision *known = catalog_revision_find(f, &d->revision);
    if (known != NULL && is_below_current(f, known)) {
        known->spec.idle_auto = d->spec->idle_auto; /* It is not part of the digest. */
    } else {
        catalog_revision_put_beside(c, f, &d->revision, d->spec);
        revision_history_try(c, catalog_revision_find(f, &d->revision));
    }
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
                                              .by = cmd->by});
    }
}

/* ---- Moves ---- */

static struct status move_check(const struct catalog_function *f,
                                const struct command_release_move *m, struct errmsg *msg)
{
    const struct state_release *r = catalog_canary(f) == NULL ? NULL : &f->release->record;
    if (r == NULL || r->id != m->id || (m->cause != RELEASE_CAUSE_USER && r->moves != m->moves) ||
        (m->state == RELEASE_SHIFTING &&
         m->step != (r->state == RELEASE_STARTING ? 0 : r->step + 1))) {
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
    const char *slash = strchr(by, '/');
    TRY(catalog_spec_usable(c, spec, msg));
    return isolation_allow(c, spec, slash != NULL ? slash + 1 : "", msg);
}

struct status releases_apply_move(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    struct command_release_move m = cmd->command_release_move;
    struct catalog_function *f = catalog_function_find(c, m.name);
    if (f == NULL) {
        return status_fail(msg, STATUS_NOT_FOUND, "no function is named %.80s", m.name);
    }
    TRY(move_check(f, &m, msg));
    struct catalog_revision *canary = catalog_canary(f);
    const bool by_user = m.cause == RELEASE_CAUSE_USER;
    struct errmsg why = {.text = ""};
    const char *by = by_user && cmd->by != NULL ? cmd->by : f->release->by;
    const struct status usable =
        m.state == RELEASE_DONE ? promotion_check(c, &canary->spec, by, &why) : status_ok();
    if (!status_is_ok(usable) && by_user) {
        return status_fail(msg, usable.code, "%s", why.text);
    }
    if (!status_is_ok(usable)) {
        m.state = RELEASE_BACK;
        m.cause = RELEASE_CAUSE_CONFLICT;
        m.reason = why.text;
    }
    /* The index is what users pass to --check-index, so the leader's moves leave it. */
    const uint64_t index = by_user ? c->index : f->index;
    move(c, f, cmd->by, &m);
    if (m.state == RELEASE_DONE) {
        catalog_revision_put(c, f, &canary->id, &canary->spec, c->index, c->time_ms);
        catalog_revision_use(c, f, canary);
    }
    f->index = index;
    return status_ok();
}
