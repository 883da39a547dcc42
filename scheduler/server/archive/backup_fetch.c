#include "scheduler/server/archive/backup_fetch.h"

#include "common/mem.h"
#include "scheduler/backup/target.h"
#include "scheduler/server/archive/backup_settings.h"
#include "scheduler/server/base/offload.h"

#include <stdio.h>
#include <string.h>

struct fetching {
    const struct scheduler_config *scheduler;
    struct config_backup config;
    struct target_entry entry;
    struct offload offload;
    atomic_bool canceled;
    struct made made;
    struct errmsg msg;
    made_fn done;
    void *data;
};

static void fetching_free(struct fetching *f)
{
    config_backup_close(&f->config);
    mem_free(f);
}

static void on_thread(void *data)
{
    struct fetching *f = data;
    struct target *t = NULL;
    char temporary[CONFIG_PATH_BYTES_MAX + sizeof "/" BACKUP_TMP_FOLDER];
    (void)snprintf(temporary, sizeof temporary, "%s/" BACKUP_TMP_FOLDER, f->scheduler->data);
    struct status s = target_open(&t, &f->config, &f->scheduler->cluster, &f->canceled, &f->msg);
    if (status_is_ok(s)) {
        s = target_get(t, f->entry.name, temporary, &f->made.fd, &f->made.bytes, &f->msg);
    }
    target_close(t);
    f->made.status = s;
}

static void on_done(void *data)
{
    struct fetching *f = data;
    f->made.why = f->msg.text;
    f->done(f->data, &f->made);
    fetching_free(f);
}

struct status fetching_start(struct server *s, const char *name, made_fn done, void *data,
                             struct fetching **out, struct errmsg *msg)
{
    struct fetching *f = mem_zalloc(1, sizeof *f);
    if (f == NULL) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    f->scheduler = s->config;
    f->made.fd = -1;
    f->done = done;
    f->data = data;
    f->offload = (struct offload){.work = on_thread, .done = on_done, .data = f};
    backup_settings_copy(s, &f->config);
    struct status status;
    if (f->config.to == NULL) {
        status = status_fail(msg, STATUS_NOT_FOUND, BACKUP_SETTINGS_NONE);
    } else if (!target_name_parse(&s->config->cluster, name, strlen(name), &f->entry)) {
        status = status_fail(msg, STATUS_NOT_FOUND,
                             "that is not a backup of cluster %s: see skep backup list, or give "
                             "its s3:// address and --credentials",
                             s->config->cluster.text);
    } else {
        status = offload_start(&f->offload, s->loop, msg);
    }
    if (!status_is_ok(status)) {
        fetching_free(f);
        return status;
    }
    *out = f;
    return status_ok();
}

void fetching_cancel(struct fetching *f)
{
    atomic_store(&f->canceled, true);
}
