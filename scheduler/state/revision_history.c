#include "scheduler/state/revision_history.h"

#include "proto/stored_versions.h"

#include <string.h>

static bool is_recorded(const struct catalog *c)
{
    return catalog_cluster_version(c) >= VERSION_10;
}

/* The order follows the log's index, so that a late record of a deleted function does not apply to
 * a new function of that name. A restored function has orders from another log. */
static void become_current(const struct catalog *c, struct catalog_function *f,
                           struct catalog_revision *current)
{
    uint64_t order = c->index;
    for (const struct catalog_revision *r = f->revisions; r != nullptr; r = r->next) {
        order = r->order >= order ? r->order + 1 : order;
    }
    current->order = order;
    current->rolled_back = false;
    for (struct catalog_revision *r = current->next; r != nullptr; r = r->next) {
        r->rolled_back = true;
    }
    if (f->revisions->next == nullptr) {
        f->finished_order = order; /* There is no revision to take over from. */
    }
}

void revision_history_begin(struct catalog *c)
{
    for (struct catalog_function *f = c->functions; f != nullptr && is_recorded(c);
         f = f->hh.next) {
        if (catalog_current(f)->order == 0) {
            become_current(c, f, catalog_current(f));
        }
    }
}

void revision_history_use(const struct catalog *c, struct catalog_function *f,
                          struct catalog_revision *r)
{
    if (!is_recorded(c) || (r->order != 0 && digest_compare(&f->current, &r->id) == 0)) {
        return;
    }
    if (r->index == c->index && r->order == 0) {
        r->proof = PROOF_UNTRIED;
    }
    become_current(c, f, r);
}

void revision_history_try(const struct catalog *c, struct catalog_revision *r)
{
    r->rolled_back = false;
    if (r->index == c->index && r->order == 0) {
        r->proof = PROOF_UNTRIED;
    }
}

static bool is_listed(struct bytes ids, const struct catalog_revision *r)
{
    for (size_t at = 0; at + DIGEST_BYTES <= ids.size; at += DIGEST_BYTES) {
        if (memcmp(ids.data + at, r->id.v, DIGEST_BYTES) == 0) {
            return true;
        }
    }
    return false;
}

/* The oldest revision that is not current, the target of a rollback, or kept; may be NULL. */
static struct catalog_revision *oldest_unneeded(const struct catalog_function *f, struct bytes kept)
{
    const struct catalog_revision *needed = nullptr, *current = catalog_current(f);
    struct catalog_revision *r = f->revisions;
    for (; r != current; r = r->next) {
        needed = !r->rolled_back && proof_may_have_served(r->proof) ? r : needed;
    }
    for (r = f->revisions; r != nullptr && (r == current || r == needed || is_listed(kept, r));) {
        r = r->next;
    }
    return r;
}

struct catalog_revision *revision_history_expendable_beside(const struct catalog_function *f)
{
    return oldest_unneeded(f, (struct bytes){});
}

struct catalog_revision *revision_history_expendable(const struct catalog *c,
                                                     const struct catalog_function *f)
{
    const struct catalog_revision *needed = nullptr;
    for (const struct catalog_revision *r = f->revisions; r != nullptr; r = r->next) {
        needed = !r->rolled_back && proof_may_have_served(r->proof) ? r : needed;
    }
    return is_recorded(c) && needed == f->revisions ? f->revisions->next : f->revisions;
}

struct catalog_revision *revision_history_displaced(const struct catalog *c,
                                                    const struct catalog_function *f,
                                                    const struct command_deploy *d, bool beside)
{
    int count;
    struct catalog_revision *r;
    DL_COUNT(f->revisions, r, count);
    if (count < CATALOG_REVISIONS_MAX || catalog_revision_find(f, &d->revision) != nullptr) {
        return nullptr;
    }
    r = beside ? revision_history_expendable_beside(f) : revision_history_expendable(c, f);
    struct catalog_revision *unused =
        is_listed(d->in_use, r) ? oldest_unneeded(f, d->in_use) : nullptr;
    return unused != nullptr ? unused : r;
}

const struct catalog_revision *revision_history_replaced(const struct catalog_function *f)
{
    const struct catalog_revision *found = nullptr, *current = catalog_current(f);
    for (const struct catalog_revision *r = f->revisions; r != nullptr; r = r->next) {
        if (r != current && r->order > (found == nullptr ? 0 : found->order)) {
            found = r;
        }
    }
    return found;
}

/* The function's index stays: it is what users pass to --check-index. */
bool revision_history_may_serve(const struct catalog_function *f, const struct catalog_revision *r)
{
    return r == catalog_current(f) || r == catalog_canary(f) ||
           (r->order != 0 && r->order >= f->finished_order && proof_may_have_served(r->proof));
}

struct status revision_history_apply(struct catalog *c, const struct command *cmd,
                                     struct errmsg *msg)
{
    const struct command_revision_record *m = &cmd->command_revision_record;
    struct catalog_function *f = catalog_function_find(c, m->name);
    struct catalog_revision *r = f == nullptr ? nullptr : catalog_revision_find(f, &m->revision);
    if (r == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "function %.80s has no such revision", m->name);
    }
    if (m->proof > PROOF_SERVED || m->finished_order > catalog_current(f)->order ||
        m->restart_finished_ms > f->restarted_ms) {
        return status_fail(msg, STATUS_INVALID, "the record does not match function %s", f->name);
    }
    r->proof = m->proof > r->proof ? m->proof : r->proof;
    if (m->finished_order > f->finished_order) {
        f->finished_order = m->finished_order;
    }
    if (m->restart_finished_ms > f->restart_finished_ms) {
        f->restart_finished_ms = m->restart_finished_ms;
    }
    return status_ok();
}

void revision_history_restart_function(const struct catalog *c, struct catalog_function *f)
{
    /* An instance's ID may bear the time of this command, or that of the restart before. */
    f->restarted_ms = (c->time_ms > f->restarted_ms ? c->time_ms : f->restarted_ms) + 1;
}

struct status revision_history_restart(struct catalog *c, const struct command *cmd,
                                       struct errmsg *msg)
{
    const char *name = cmd->command_function_restart.name;
    struct catalog_function *f = catalog_function_find(c, name);
    if (f == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no function is named %.80s", name);
    }
    revision_history_restart_function(c, f);
    return status_ok();
}
