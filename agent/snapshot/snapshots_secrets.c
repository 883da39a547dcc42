/* Opens the store when its encryption secrets arrive, adopts the snapshots in it, and rotates the
 * secret. */
#include "agent/snapshot/snapshots_internal.h"

#include "agent/snapshot/store/node.h"
#include "common/log.h"
#include "common/store/disk_space.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { PATH_BYTES = 4096, SECRETS_MAX = 8 };

/* One of the disk: usable where the node is what it was. */
static void entry_adopt(struct snapshots *t, const struct snapshot_info *info)
{
    struct digest revision;
    if (!status_is_ok(digest_parse(info->key.code, &revision, nullptr)) ||
        snapshots_find(t, &revision) != nullptr) {
        return;
    }
    struct snapshots_entry *e = snapshots_entry_new(t, &revision);
    if (e == nullptr) {
        return;
    }
    snapshots_info_take(e, info);
    memcpy(e->settings, e->key.settings, sizeof e->settings);
    if (info->offer == SNAPSHOT_STORE_QUARANTINED) {
        snapshots_state_set(e, SNAPSHOT_QUARANTINED, info->reason);
        e->faulty = true;
        e->tries = 1; /* What other nodes have may be the same. */
    } else {
        snapshots_state_set(e, SNAPSHOT_OFFERED, "");
        (void)snapshots_still_fits(e);
    }
}

static void secret_take(const struct agent_secret *from, struct snapshot_secret *out)
{
    memcpy(out->bytes, from->key.data, sizeof out->bytes);
    (void)snprintf(out->id, sizeof out->id, "%s", from->id);
}

/* What snapshots are sealed under, the newest first. The node's own secret has no place beside one
 * of the cluster. */
static struct status secrets_find(const struct snapshots *t, const struct agent_secrets *m,
                                  struct snapshot_secret out[SECRETS_MAX], size_t *count,
                                  struct errmsg *msg)
{
    char path[PATH_BYTES];
    (void)snprintf(path, sizeof path, "%s/snapshots.key", t->config.data);
    *count = 1;
    if (m->secrets_count == 0) {
        return snapshot_secret_load(path, out, msg);
    }
    (void)unlink(path);
    *count = m->secrets_count < SECRETS_MAX ? m->secrets_count : SECRETS_MAX;
    for (size_t i = 0; i < *count; i++) {
        if (m->secrets[i].key.size != sizeof out[i].bytes) {
            return status_fail(msg, STATUS_INVALID, "a secret of %zu bytes",
                               m->secrets[i].key.size);
        }
        secret_take(&m->secrets[i], &out[i]);
    }
    return status_ok();
}

/* A new one that was not used yet counts by when it was made. */
static int by_use(const struct snapshots_entry *a, const struct snapshots_entry *b)
{
    uint64_t a_ms = a->used_ms > a->made_ms ? a->used_ms : a->made_ms;
    uint64_t b_ms = b->used_ms > b->made_ms ? b->used_ms : b->made_ms;
    return (a_ms > b_ms) - (a_ms < b_ms);
}

static struct status store_open(struct snapshots *t, const struct snapshot_secret *secrets,
                                size_t count, struct errmsg *msg)
{
    char path[PATH_BYTES];
    (void)snprintf(path, sizeof path, "%s/snapshots", t->config.data);
    const struct snapshot_store_options options = {.folder = path,
                                                   .bytes_max = t->config.disk_bytes_max,
                                                   .free_min = DISK_RESERVE_BYTES,
                                                   .secret = secrets,
                                                   .older = secrets + 1,
                                                   .older_count = count - 1,
                                                   .renew = true};
    struct snapshot_store *store;
    TRY(snapshot_store_open(&store, &options, msg));
    t->store = store;
    if (msg->text[0] != '\0') {
        LOG_WARN("existing snapshots cannot be used", LOG_STR("why", msg->text));
    }
    struct snapshot_info *infos = nullptr;
    size_t found = 0;
    TRY(snapshot_store_list(t->store, &infos, &found));
    for (size_t i = found; i > 0; i--) { /* of two for one revision the later counts */
        entry_adopt(t, &infos[i - 1]);
    }
    HASH_SRT(hh, t->entries, by_use);
    mem_free(infos);
    return status_ok();
}

static void unstored_put(struct snapshots *t)
{
    for (struct snapshots_entry *e = t->entries; e != nullptr; e = e->hh.next) {
        if (e->state == SNAPSHOT_OFFERED && digest_is_zero(&e->name) && e->works == 0) {
            snapshots_state_set(e, SNAPSHOT_OFFERED, "");
            snapshots_budget_put(e);
        }
    }
}

void snapshots_retry(struct snapshots *t)
{
    for (struct snapshots_entry *e = t->entries; e != nullptr; e = e->hh.next) {
        e->again_ms = 0;
    }
    unstored_put(t);
}

static void secrets_use(struct snapshots *t, const struct agent_secrets *m)
{
    struct snapshot_secret secrets[SECRETS_MAX];
    struct errmsg msg = {""};
    size_t count = 0;
    const char *newest = m->secrets_count > 0 ? m->secrets[0].id : NODE_SECRET;
    if (t->config.disk_bytes_max == 0 || strcmp(t->sealed_by, newest) == 0) {
        return;
    }
    struct status s = secrets_find(t, m, secrets, &count, &msg);
    if (status_is_ok(s)) {
        s = t->store == nullptr ? store_open(t, secrets, count, &msg)
                                : snapshot_store_rotate(t->store, &secrets[0]);
    }
    explicit_bzero(secrets, sizeof secrets);
    if (!status_is_ok(s)) {
        LOG_ERROR("snapshots are not kept on the disk", LOG_STR("status", status_name(s.code)),
                  LOG_STR("why", msg.text));
        return;
    }
    (void)snprintf(t->sealed_by, sizeof t->sealed_by, "%s", newest);
    LOG_INFO("snapshots are encrypted", LOG_STR("secret", newest));
    unstored_put(t);
}

void snapshots_secrets(struct snapshots *t, const struct agent_secrets *m)
{
    if (t != nullptr) {
        secrets_use(t, m);
    }
    for (size_t i = 0; i < m->secrets_count; i++) {
        const struct bytes key = m->secrets[i].key;
        if (key.size > 0) {
            mem_wipe((uint8_t *)(uintptr_t)key.data, key.size);
        }
    }
}
