#include "scheduler/state/function_changes.h"

#include "proto/stored_versions.h"
#include "scheduler/state/releases.h"
#include "scheduler/state/values/state_hash.h"

#include <stdio.h>
#include <string.h>

#define BY_UPGRADE "upgrade" /* A user is ROLE/NAME. */

enum { BY_BYTES = sizeof((struct catalog_revision *)nullptr)->by };

const char *function_changes_author(const char *by)
{
    const char *slash = strchr(by, '/');
    return slash != nullptr ? slash + 1 : "";
}

/* The items may borrow from the changes that they replace. */
static void changes_put(struct catalog_function *f, const struct function_change *items,
                        size_t count)
{
    size_t bytes = sizeof *f->changes + count * sizeof *items;
    for (size_t k = 0; k < count; k++) {
        bytes += strnlen(items[k].by, BY_BYTES - 1) + 1;
    }
    struct function_changes *made = mem_must(mem_zalloc(1, bytes));
    char *texts = (char *)(made->items + count);
    for (made->count = 0; made->count < count; made->count++) {
        const struct function_change *from = &items[made->count];
        const size_t size = strnlen(from->by, BY_BYTES - 1);
        made->items[made->count] = *from;
        made->items[made->count].by = memcpy(texts, from->by, size);
        texts += size + 1;
    }
    mem_free(f->changes);
    f->changes = made;
}

static void change_add(struct catalog_function *f, const struct function_change *change)
{
    struct function_change items[FUNCTION_CHANGES_MAX];
    const size_t before = f->changes == nullptr ? 0 : f->changes->count;
    size_t count = 0;
    for (size_t k = before == FUNCTION_CHANGES_MAX; k < before; k++) {
        items[count++] = f->changes->items[k];
    }
    /* A job that deploys every function after every commit would displace the real changes. */
    if (count > 0 && change->kind == CHANGE_DEPLOY && items[count - 1].kind == CHANGE_DEPLOY &&
        digest_compare(&items[count - 1].revision, &change->revision) == 0) {
        return;
    }
    items[count++] = *change;
    changes_put(f, items, count);
}

/* Returns the function's name, or NULL for a command that is not recorded. A revision of zeros
 * stands for the current revision. */
static const char *change_of(const struct command *cmd, struct function_change *out)
{
    switch (cmd->type) {
    case COMMAND_DEPLOY:
        out->kind = CHANGE_DEPLOY;
        out->revision = cmd->command_deploy.revision;
        return cmd->command_deploy.spec->name;
    case COMMAND_FUNCTION_ROLLBACK:
        out->kind = CHANGE_ROLLBACK;
        return cmd->command_function_rollback.name;
    case COMMAND_FUNCTION_RESTART:
        out->kind = CHANGE_RESTART;
        return cmd->command_function_restart.name;
    default:
        return nullptr;
    }
}

/* The end of a staged deploy is no change of its own, unless it has failed. */
static void release_follow(const struct catalog *c, struct catalog_function *f)
{
    const struct state_release *r = &f->release->record;
    if (r->state == RELEASE_BACK || (r->state == RELEASE_DONE && r->steps_count > 0)) {
        change_add(f, &(struct function_change){.time_ms = c->time_ms,
                                                .by = r->ended_by,
                                                .kind = r->state == RELEASE_DONE ? CHANGE_PROMOTE
                                                                                 : CHANGE_ABORT,
                                                .revision = r->revision});
    }
}

static void others_follow(struct catalog *c, const struct command *cmd,
                          struct function_change change)
{
    for (struct catalog_function *f = cmd->type == COMMAND_RELEASE_MOVE ? c->functions : nullptr;
         f != nullptr; f = f->hh.next) {
        if (f->moved_index == c->index) {
            release_follow(c, f);
        }
    }
    const struct command_function_rollback *r = &cmd->command_function_rollback;
    for (size_t k = 0; cmd->type == COMMAND_FUNCTION_ROLLBACK && k < r->others_count; k++) {
        change.revision = r->others[k].revision;
        change_add(catalog_function_find(c, r->others[k].name), &change);
    }
}

void function_changes_follow(struct catalog *c, const struct command *cmd)
{
    struct function_change change = {.time_ms = c->time_ms,
                                     .by = cmd->by == nullptr ? "" : cmd->by};
    const char *name = change_of(cmd, &change);
    struct catalog_function *f = name == nullptr ? nullptr : catalog_function_find(c, name);
    if (catalog_cluster_version(c) < VERSION_10) {
        return;
    }
    others_follow(c, cmd, change);
    if (f == nullptr) {
        return;
    }
    change.revision = digest_is_zero(&change.revision) ? f->current : change.revision;
    struct catalog_revision *r = catalog_revision_find(f, &change.revision);
    /* A run ends with the right of its last deployer. */
    const bool is_run = f->lease.text[0] != '\0' && catalog_cluster_version(c) >= VERSION_22;
    if (r != nullptr && change.kind == CHANGE_DEPLOY && (r->index == c->index || is_run)) {
        (void)snprintf(r->by, sizeof r->by, "%s", change.by);
    }
    change_add(f, &change);
}

void function_changes_add_narrowing(const struct catalog *c, struct catalog_function *f,
                                    const struct digest *revision)
{
    const struct function_change change = {
        .kind = CHANGE_RESTART, .time_ms = c->time_ms, .revision = *revision, .by = BY_UPGRADE};
    change_add(f, &change);
}

bool function_changes_has_narrowing(const struct catalog_function *f, const struct digest *revision,
                                    uint64_t since_ms)
{
    for (size_t k = 0; f->changes != nullptr && k < f->changes->count; k++) {
        const struct function_change *item = &f->changes->items[k];
        if (item->time_ms >= since_ms && strcmp(item->by, BY_UPGRADE) == 0 &&
            digest_compare(&item->revision, revision) == 0) {
            return true;
        }
    }
    return false;
}

struct status function_changes_import(struct catalog_function *f, const struct state_function *from,
                                      struct errmsg *msg)
{
    bool valid = from->changes_count <= FUNCTION_CHANGES_MAX;
    for (size_t k = 0; valid && k < from->changes_count; k++) {
        valid = from->changes[k].kind >= CHANGE_DEPLOY && from->changes[k].kind < CHANGE_KINDS;
    }
    if (!valid) {
        return status_fail(msg, STATUS_CORRUPT, "function %s has invalid changes", f->name);
    }
    if (from->changes_count > 0) {
        changes_put(f, from->changes, from->changes_count);
    }
    return status_ok();
}

uint64_t function_changes_digest(const struct catalog_function *f, uint64_t hash)
{
    for (size_t k = 0; f->changes != nullptr && k < f->changes->count; k++) {
        const struct function_change *item = &f->changes->items[k];
        const uint64_t numbers[] = {item->time_ms, item->kind};
        hash = state_hash(hash, numbers, sizeof numbers);
        hash = state_hash(hash, &item->revision, sizeof item->revision);
        hash = state_hash(hash, item->by, strlen(item->by) + 1);
    }
    for (const struct catalog_revision *r = f->revisions; r != nullptr; r = r->next) {
        hash = r->by[0] == '\0' ? hash : state_hash(hash, r->by, strlen(r->by));
    }
    return hash;
}
