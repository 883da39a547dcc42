#include "scheduler/server/archive/backup_versions.h"

#include "common/log.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/server/archive/backup_settings.h"
#include "scheduler/server/archive/backups_internal.h"

/* The interval while there is a problem or the check fails. */
enum { RETRY_MS = 60 * 1000 };

static void on_thread(void *data)
{
    struct backup_versions *v = &((struct backups *)data)->versions;
    v->status = s3_versions_find(&v->target, &v->canceled, &v->found, &v->msg);
}

static void on_checked(void *data)
{
    struct backups *b = data;
    struct backup_versions *v = &b->versions;
    v->running = false;
    if (status_is_ok(v->status)) {
        s3_versions_explain(&v->found, v->problem, sizeof v->problem);
    } else if (v->status.code != STATUS_CANCELED) {
        LOG_WARN("cannot check the bucket for old versions", LOG_STR("to", v->target.to),
                 LOG_STR("why", v->msg.text));
    }
    backups_ended(b);
}

static bool is_due(const struct backups *b, const struct retention *r, uint64_t now_us)
{
    const struct backup_versions *v = &b->versions;
    const bool retry = v->problem[0] != '\0' || !status_is_ok(v->status);
    const uint64_t interval_ms = retry && RETRY_MS < r->step_ms ? RETRY_MS : r->step_ms;
    return v->checked_us == 0 || v->removed != b->removed || v->found.limit_ms != r->limit_ms ||
           now_us >= v->checked_us + interval_ms * 1000;
}

void backup_versions_tick(struct server *s, uint64_t now_us)
{
    struct backups *b = s->backups;
    struct backup_versions *v = &b->versions;
    if (v->running || s->stopping) {
        return;
    }
    if (!backup_settings_are(s, &v->target)) {
        config_backup_close(&v->target);
        backup_settings_copy(s, &v->target);
        v->checked_us = 0;
    }
    if (!core_is_leader(s->core) || v->target.to == nullptr ||
        config_backup_is_folder(&v->target)) {
        v->problem[0] = '\0';
        v->checked_us = 0;
        return;
    }
    const struct retention r = core_retention(s->core);
    if (is_due(b, &r, now_us)) {
        v->checked_us = now_us;
        v->removed = b->removed;
        v->found = (struct s3_versions){.cluster = &s->config->cluster,
                                        .now_ms = server_now(s).unix_ms,
                                        .limit_ms = r.limit_ms};
        v->status = status_of(STATUS_UNAVAILABLE);
        v->offload = (struct offload){.work = on_thread, .done = on_checked, .data = b};
        v->running = status_is_ok(offload_start(&v->offload, s->loop, nullptr));
        b->under_way += v->running;
    }
}

void backup_versions_recheck(struct server *s)
{
    s->backups->versions.checked_us = 0;
}

void backup_versions_stop(struct server *s)
{
    atomic_store(&s->backups->versions.canceled, true);
}

void backup_versions_close(struct server *s)
{
    config_backup_close(&s->backups->versions.target);
}
