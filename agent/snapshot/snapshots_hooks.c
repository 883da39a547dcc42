/* Failures of a function's restore hook. The hook usually connects to something, so the cause may
 * be an outage or a wrong password instead of the snapshot. And what a start says about the
 * world outside: other secrets, or a restart of the function. */
#include "agent/snapshot/snapshots_internal.h"

#include "common/function/manifest_limits.h"
#include "common/store/digest.h"

#include <inttypes.h>
#include <stdio.h>

struct digest snapshots_secrets_digest(const struct start *s)
{
    struct bytes values[MANIFEST_SECRETS_MAX];
    struct digest sum;
    size_t count = 0;
    for (; count < s->secrets_count && count < MANIFEST_SECRETS_MAX; count++) {
        values[count] = s->secrets[count].value;
    }
    return count > 0 && status_is_ok(digest_of(values, count, &sum)) ? sum : (struct digest){};
}

void snapshots_hook_failed(struct snapshots *t, const struct start *s, uint64_t begun_us,
                           const char *reason)
{
    struct snapshots_entry *e = snapshots_find(t, &s->revision);
    if (e == nullptr || e->state != SNAPSHOT_OFFERED || begun_us < e->hook_failed_us) {
        return;
    }
    e->secrets = snapshots_secrets_digest(s);
    e->hook_failed_us = uv_hrtime() / 1000;
    if (++e->hook_failures >= SNAPSHOT_HOOK_FAILURES_MAX) {
        snapshots_failed(t, &s->revision, reason);
    }
}

void snapshots_resumed(struct snapshots *t, const struct digest *revision, bool moved)
{
    struct snapshots_entry *e = snapshots_find(t, revision);
    if (e == nullptr) {
        return;
    }
    e->hook_failures = 0;
    e->moved = moved;
    /* A snapshot that has served for a while ends the backoff. Otherwise, rare bad inputs would
     * lengthen it for good. */
    const uint64_t now_ms = snapshots_now_ms();
    if (e->first_resumed_ms == 0) {
        e->first_resumed_ms = now_ms;
    } else if (e->state == SNAPSHOT_OFFERED && now_ms >= e->first_resumed_ms + SNAPSHOT_AGAIN_MS) {
        e->quarantines = 0;
    }
}

void snapshots_check_rotation(struct snapshots *t, const struct start *s)
{
    struct snapshots_entry *e = snapshots_find(t, &s->revision);
    if (e == nullptr || e->making || (e->hook_failures == 0 && e->again_ms == 0)) {
        return;
    }
    struct digest now = snapshots_secrets_digest(s);
    if (digest_compare(&now, &e->secrets) != 0) {
        e->secrets = now;
        e->hook_failures = 0;
        e->again_ms = 0;
    }
}

/* Empty without a restart and with a read-only root, as in the keys of earlier builds. */
void snapshots_settings_of(const struct snapshots *t, const struct start *s,
                           char out[SNAPSHOT_KEY_PART_BYTES])
{
    out[0] = '\0';
    if (s->restarted_ms != 0) {
        (void)snprintf(out, SNAPSHOT_KEY_PART_BYTES, "restart %" PRIu64, s->restarted_ms);
    }
    char identity[SNAPSHOT_IDENTITY_BYTES];
    if (t->config.identity != nullptr && t->config.identity(t->config.gone_data, s, identity)) {
        const size_t used = strlen(out);
        (void)snprintf(out + used, SNAPSHOT_KEY_PART_BYTES - used, "%s(writable root, IDs %.204s)",
                       used > 0 ? " " : "", identity);
    }
}

void snapshots_settings_changed(struct snapshots_entry *e)
{
    const bool same_root =
        strcmp(strchrnul(e->key.settings, '('), strchrnul(e->settings, '(')) == 0;
    snapshots_stale(e->table, &e->revision,
                    same_root ? "the function was restarted"
                              : "the function now has another kind of root or another user");
}

void snapshots_check_restart(struct snapshots *t, const struct start *s)
{
    struct snapshots_entry *e = t == nullptr ? nullptr : snapshots_find(t, &s->revision);
    char settings[SNAPSHOT_KEY_PART_BYTES];
    if (e == nullptr) {
        return;
    }
    snapshots_settings_of(t, s, settings);
    if (strcmp(e->settings, settings) != 0) {
        memcpy(e->settings, settings, sizeof settings);
        e->tries = 0;
        e->quarantines = 0;
        e->again_ms = 0;
        snapshots_settings_changed(e);
    }
}
