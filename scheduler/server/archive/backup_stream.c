#include "scheduler/server/archive/backup_stream.h"

#include "common/check.h"

#include <string.h>

void backup_stream_init(struct backup_stream *s, void (*ready)(void *data), void *data)
{
    s->ready = ready;
    s->data = data;
    CHECK(uv_sem_init(&s->released, 0) == 0);
}

void backup_stream_close(struct backup_stream *s)
{
    uv_sem_destroy(&s->released);
}

static struct status stream_write(void *data, struct bytes bytes, struct errmsg *msg)
{
    struct backup_stream *s = data;
    for (size_t at = 0; at < bytes.size;) {
        if (atomic_load(&s->canceled)) {
            return status_fail(msg, STATUS_CANCELED, "the backup was canceled");
        }
        const size_t space = sizeof s->piece - s->size;
        const size_t size = bytes.size - at < space ? bytes.size - at : space;
        memcpy(s->piece + s->size, bytes.data + at, size);
        s->size += size;
        at += size;
        if (at < bytes.size) {
            atomic_store(&s->full, true);
            offload_wake(s->producer);
            uv_sem_wait(&s->released);
        }
    }
    return status_ok();
}

struct backup_sink backup_stream_sink(struct backup_stream *s, struct offload *producer)
{
    s->producer = producer;
    return (struct backup_sink){.data = s, .write = stream_write};
}

void backup_stream_release(struct backup_stream *s)
{
    s->size = 0;
    atomic_store(&s->full, false);
    uv_sem_post(&s->released);
}

void backup_stream_cancel(struct backup_stream *s)
{
    atomic_store(&s->canceled, true);
    uv_sem_post(&s->released);
}
