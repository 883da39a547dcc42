#include "scheduler/server/archive/backup_fetch.h"

#include "common/mem.h"
#include "scheduler/backup/target.h"
#include "scheduler/server/archive/backup_settings.h"
#include "scheduler/server/base/offload.h"

#include <stdlib.h>
#include <string.h>

struct fetching {
    const struct scheduler_config *scheduler;
    struct config_backup config;
    struct target_entry entry;
    struct offload offload;
    atomic_bool canceled;
    struct made_backup made;
    struct errmsg msg;
    made_fn done;
    struct backup_stream *stream;
    bool objects;
    size_t first_object;
};

static void fetching_free(struct fetching *f)
{
    config_backup_close(&f->config);
    mem_free(f);
}

/* A failure discards the bytes that are not sent yet. So the stream ends cleanly before a damaged
 * object, and fails only for the request that begins with that object. */
static struct status objects_pass(struct fetching *f, struct target *t, struct backup_sink sink)
{
    struct backup_objects table = {.count = 0};
    struct buffer object = {};
    struct status s = object_store_table(t, f->entry.name, &table, &f->msg);
    for (size_t i = f->first_object; i < table.count && status_is_ok(s); i++) {
        object.size = 0;
        s = object_store_get(t, &table.items[i], &object, &f->msg);
        if (s.code == STATUS_CORRUPT && i > f->first_object) {
            s = status_ok();
            break;
        }
        s = status_is_ok(s) ? sink.write(sink.data, bytes_of(object.data, object.size), &f->msg)
                            : s;
    }
    buffer_close(&object);
    backup_objects_close(&table);
    return s;
}

static void on_thread(void *data)
{
    struct fetching *f = data;
    struct target *t = nullptr;
    const struct backup_sink sink = backup_stream_sink(f->stream, &f->offload);
    struct status s = target_open(&t, &f->config, &f->scheduler->cluster, &f->canceled, &f->msg);
    if (status_is_ok(s)) {
        s = f->objects ? objects_pass(f, t, sink) : target_get(t, f->entry.name, sink, &f->msg);
    }
    if (status_is_ok(s) && f->stream->size == 0) {
        s = status_fail(&f->msg, STATUS_CORRUPT, "%s %s", f->entry.name,
                        f->objects ? "has no such object" : "is empty");
    }
    target_close(t);
    f->made.status = s;
}

static void on_awake(void *data)
{
    const struct fetching *f = data;
    f->stream->ready(f->stream->data);
}

static void on_done(void *data)
{
    struct fetching *f = data;
    f->made.why = status_is_ok(f->made.status) ? "" : f->msg.text;
    f->done(f->stream->data, &f->made);
    fetching_free(f);
}

struct status fetching_start(struct server *s, const char *name, struct backup_stream *stream,
                             made_fn done, struct fetching **out, struct errmsg *msg)
{
    struct fetching *f = mem_zalloc(1, sizeof *f);
    if (f == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    f->scheduler = s->config;
    f->made.status = status_fail(&f->msg, STATUS_UNAVAILABLE, "cannot start a thread");
    f->done = done;
    f->stream = stream;
    const char *infix = strstr(name, OBJECT_REQUEST_INFIX);
    const size_t name_size = infix != nullptr ? (size_t)(infix - name) : strlen(name);
    f->objects = infix != nullptr;
    f->first_object =
        infix != nullptr ? strtoul(infix + strlen(OBJECT_REQUEST_INFIX), nullptr, 10) : 0;
    f->offload = (struct offload){.work = on_thread, .awake = on_awake, .done = on_done, .data = f};
    backup_settings_copy(s, &f->config);
    struct status status;
    if (f->config.to == nullptr) {
        status = status_fail(msg, STATUS_NOT_FOUND, BACKUP_SETTINGS_NONE);
    } else if (!target_name_parse(&s->config->cluster, name, name_size, &f->entry)) {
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
