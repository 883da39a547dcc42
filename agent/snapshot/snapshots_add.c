/* Adds snapshots to the table: those that this node creates, and those that it fetches. */
#include "agent/snapshot/snapshots_internal.h"

#include "agent/snapshot/store/node.h"
#include "common/check.h"
#include "common/function/image_ref.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

bool snapshots_wanted(const struct snapshots *t, const struct digest *revision)
{
    const struct snapshots_entry *e = snapshots_find(t, revision);
    if (e == nullptr) {
        return true;
    }
    if (e->making || snapshots_now_ms() < e->again_ms) {
        return false;
    }
    return e->renew ||
           (e->state == SNAPSHOT_OFFERED ? snapshots_now_ms() >= e->made_ms + SNAPSHOT_RENEW_MS
                                         : e->state != SNAPSHOT_REFUSED);
}

/* Room for one more: the longest unused that nothing is done with goes. */
static void table_trim(struct snapshots *t)
{
    struct snapshots_entry *e;
    struct snapshots_entry *next;
    HASH_ITER(hh, t->entries, e, next) {
        if (HASH_COUNT(t->entries) < SNAPSHOTS_MAX) {
            return;
        }
        if (e->works == 0 && !e->making && e->waits == nullptr) {
            snapshots_entry_free(e);
        }
    }
}

struct status snapshots_making(struct snapshots *t, const struct start *s, const char *how)
{
    struct snapshots_entry *e = snapshots_find(t, &s->revision);
    if (e == nullptr) {
        table_trim(t);
        e = snapshots_entry_new(t, &s->revision);
        if (e == nullptr) {
            return status_of(STATUS_NOMEM);
        }
        snapshots_settings_of(t, s, e->settings);
    }
    (void)snprintf(e->function.text, sizeof e->function.text, "%s", s->spec->name);
    e->making = true;
    e->node = t->node_key;
    memcpy(e->node.settings, e->settings, sizeof e->settings);
    e->secrets = snapshots_secrets_digest(s);
    e->hook_failures = 0;
    e->renew = false;
    if (e->state != SNAPSHOT_OFFERED) {
        snapshots_state_set(e, SNAPSHOT_MAKING, how);
    }
    return status_ok();
}

void snapshots_not_made(struct snapshots *t, const struct digest *revision, bool refused,
                        const char *why)
{
    struct snapshots_entry *e = snapshots_find(t, revision);
    if (e == nullptr) {
        return;
    }
    e->making = false;
    t->changed = true; /* The leader repeats a deletion that was refused meanwhile. */
    snapshots_again_later(e);
    if (e->state == SNAPSHOT_MAKING) {
        snapshots_state_set(e, refused ? SNAPSHOT_REFUSED : SNAPSHOT_QUARANTINED, why);
    }
}

void snapshots_trial_failed(struct snapshots *t, const struct digest *revision, const char *why)
{
    snapshots_not_made(t, revision, false, why);
    struct snapshots_entry *e = snapshots_find(t, revision);
    if (e != nullptr && e->state == SNAPSHOT_QUARANTINED) {
        e->faulty = true;
    }
}

/* What a snapshot for that start depends on here. */
static struct status key_of(const struct snapshots *t, const struct snapshot_key *node,
                            const struct start *s, struct snapshot_key *out, struct errmsg *msg)
{
    struct image_ref ref = {.pinned = false};
    if (s->spec->image != nullptr && s->spec->image[0] != '\0') {
        TRY(image_ref_parse(s->spec->image, &ref, msg));
    }
    snapshot_key_of(node, &s->revision, &ref.digest, out);
    if (spec_is_gvisors(s->spec)) {
        snapshot_key_gvisor(out, t->gvisor);
    }
    return status_ok();
}

struct status snapshots_put(struct snapshots *t, const struct start *s, const char *gpus,
                            struct cell_restore *files, struct errmsg *msg)
{
    struct snapshots_entry *e = snapshots_find(t, &s->revision);
    struct stat st;
    CHECK(e != nullptr && e->making);
    if (fstat(files->memory_fd, &st) != 0) {
        return status_fail(msg, STATUS_IO, "the memory's file: %s", strerror(errno));
    }
    if ((uint64_t)st.st_blocks * BLOCK_BYTES > t->config.memory_bytes_max) {
        return status_fail(msg, STATUS_LIMIT,
                           "it takes %llu MiB of memory, limits.snapshot_memory "
                           "is %llu MiB",
                           (unsigned long long)st.st_blocks * BLOCK_BYTES >> 20,
                           (unsigned long long)t->config.memory_bytes_max >> 20);
    }
    TRY(key_of(t, &e->node, s, &e->key, msg));
    (void)snprintf(e->key.gpu_driver, sizeof e->key.gpu_driver, "%s", gpus);
    struct digest name;
    TRY(snapshot_key_digest(&e->key, &name, msg));
    if (digest_compare(&name, &e->name) != 0) { /* What is on the disk is of another key. */
        snapshots_disk_forget(e, &e->name);
        e->name = (struct digest){};
    }
    snapshots_files_close(e);
    e->touched = spec_is_gvisors(s->spec);
    snapshots_files_take(e, *files);
    *files = (struct cell_restore){-1, -1};
    e->making = false;
    e->tries = 0;
    e->again_ms = 0;
    if (e->state == SNAPSHOT_OFFERED) { /* Its predecessor has lasted until the renewal. */
        e->quarantines = 0;
    }
    e->moved = false;
    e->unmovable[0] = '\0';
    e->made_ms = snapshots_now_ms();
    e->memory_bytes = (uint64_t)st.st_size;
    snapshots_state_set(e, SNAPSHOT_OFFERED, "");
    t->config.gone(t->config.gone_data, &e->revision);
    t->made++;
    snapshots_trim(t, e);
    if (snapshots_still_fits(e)) {
        snapshots_budget_put(e);
    }
    return status_ok();
}

/* ---- From other nodes ---- */

struct snapshot_store *snapshots_store(const struct snapshots *t)
{
    return t->store;
}

struct status snapshots_name(const struct snapshots *t, const struct start *s, struct digest *name,
                             struct errmsg *msg)
{
    struct snapshot_key key;
    TRY(key_of(t, &t->node_key, s, &key, msg));
    snapshots_settings_of(t, s, key.settings);
    return snapshot_key_digest(&key, name, msg);
}

bool snapshots_missing(const struct snapshots *t, const struct digest *revision)
{
    const struct snapshots_entry *e = snapshots_find(t, revision);
    return t->known && t->store != nullptr && strcmp(t->sealed_by, NODE_SECRET) != 0 &&
           (e == nullptr ||
            (!e->making && !e->renew && e->tries == 0 && e->state != SNAPSHOT_OFFERED));
}

bool snapshots_fetched(struct snapshots *t, const struct digest *revision,
                       const struct digest *name)
{
    struct snapshots_entry *e = snapshots_find(t, revision);
    struct snapshot_info info;
    if (e == nullptr || !status_is_ok(snapshot_store_find(t->store, name, &info))) {
        snapshots_not_fetched(t, revision, "it was evicted from the disk");
        return false;
    }
    if (digest_compare(&e->name, name) != 0) {
        snapshots_disk_forget(e, &e->name);
    }
    snapshots_info_take(e, &info);
    e->making = false;
    snapshots_state_set(e, SNAPSHOT_OFFERED, "");
    if (!snapshots_still_fits(e)) {
        return false;
    }
    (void)snapshots_open_begin(e);
    if (t->config.came != nullptr) {
        t->config.came(t->config.gone_data, revision);
    }
    return true;
}

void snapshots_not_fetched(struct snapshots *t, const struct digest *revision, const char *why)
{
    struct snapshots_entry *e = snapshots_find(t, revision);
    if (e != nullptr) {
        e->making = false;
        snapshots_state_set(e, 0, why);
    }
}
