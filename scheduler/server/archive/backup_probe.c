#include "scheduler/server/archive/backup_probe.h"

#include "common/mem.h"
#include "scheduler/backup/s3.h"
#include "scheduler/server/archive/backups_internal.h"
#include "scheduler/server/base/offload.h"

#include <utlist.h>

enum {
    PROBES_MAX = 8,
    PROBE_US = 30 * 1000 * 1000, /* half of the time that the CLI waits */
};

struct backup_probe {
    struct server *server;
    const struct config_backup *target;
    backup_probe_fn done;
    void *data;
    uint64_t deadline_us;
    struct offload offload;
    atomic_bool canceled;
    struct target_list list;
    struct status status;
    struct errmsg msg;
    struct backup_probe *prev, *next;
};

static struct status bucket_write(struct backup_probe *p)
{
    struct s3 *bucket = nullptr;
    TRY(s3_open(&bucket, p->target, &p->canceled, &p->msg));
    const struct status s = s3_probe(bucket, &p->msg);
    s3_close(bucket);
    return s;
}

static void on_thread(void *data)
{
    struct backup_probe *p = data;
    struct target *t = nullptr;
    struct status s =
        target_open(&t, p->target, &p->server->config->cluster, &p->canceled, &p->msg);
    s = status_is_ok(s) ? target_list(t, &p->list, &p->msg) : s;
    if (status_is_ok(s)) {
        s = config_backup_is_folder(p->target) ? target_try(t, &p->msg) : bucket_write(p);
    }
    target_close(t);
    p->status = s;
}

static void on_probed(void *data)
{
    struct backup_probe *p = data;
    struct backups *b = p->server->backups;
    if (atomic_load(&p->canceled)) {
        p->status = status_fail(&p->msg, STATUS_CANCELED, "%s",
                                p->server->stopping ? "the scheduler is stopping"
                                                    : "the target did not respond in time");
    }
    DL_DELETE(b->probes, p);
    p->done(p->data, p->status, p->msg.text, &p->list);
    target_list_close(&p->list);
    mem_free(p);
    backups_ended(b);
}

struct status backup_probe_start(struct server *s, const struct config_backup *target,
                                 backup_probe_fn done, void *data, struct errmsg *msg)
{
    struct backup_probe *p;
    size_t count;
    DL_COUNT(s->backups->probes, p, count);
    if (count == PROBES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "too many concurrent requests; try again");
    }
    if (s->stopping) {
        return status_fail(msg, STATUS_UNAVAILABLE, "the scheduler is stopping");
    }
    p = mem_must(mem_alloc(sizeof *p));
    *p = (struct backup_probe){.server = s,
                               .target = target,
                               .done = done,
                               .data = data,
                               .deadline_us = server_now(s).mono_us + PROBE_US,
                               .offload = {.work = on_thread, .done = on_probed, .data = p}};
    p->status = status_fail(&p->msg, STATUS_UNAVAILABLE, "cannot start a thread");
    const struct status started = offload_start(&p->offload, s->loop, msg);
    if (!status_is_ok(started)) {
        mem_free(p);
        return started;
    }
    DL_APPEND(s->backups->probes, p);
    s->backups->under_way++;
    return started;
}

void backup_probes_tick(struct server *s, uint64_t now_us)
{
    for (struct backup_probe *p = s->backups->probes; p != nullptr; p = p->next) {
        if (now_us >= p->deadline_us) {
            atomic_store(&p->canceled, true);
        }
    }
}
