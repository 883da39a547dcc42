#include "proto/log_cursor.h"

#include "common/mem.h"

#include <stdio.h>

void log_data_skip(struct log_data *d, uint64_t offset)
{
    uint64_t gap = d->offset > offset ? d->offset - offset : 0;
    uint64_t old = offset > d->offset ? offset - d->offset : 0;
    size_t size = old < d->data.size ? (size_t)old : d->data.size;
    d->missed = d->missed < gap ? d->missed : gap;
    if (size > 0) {
        d->offset += size;
        d->data = bytes_of(d->data.data + size, d->data.size - size);
    }
}

void log_data_omit(struct log_data *d, bool overtakes)
{
    d->missed += d->data.size;
    d->offset += d->data.size;
    d->data = bytes_of(nullptr, 0);
    d->marks_count = 0;
    if (overtakes && (d->missed > 0 || d->ended)) {
        d->missed = d->offset; /* The reader's cursor subtracts what it has. */
    }
    if (overtakes && d->end && (d->code == STATUS_OK || d->code == STATUS_NOT_FOUND)) {
        d->code = STATUS_UNAVAILABLE;
        d->message = "the log is incomplete: too many responses wait for a slow connection to the "
                     "leader";
    }
}

uint64_t log_data_time(const struct log_data *d, uint64_t offset)
{
    size_t low = 0, high = d->marks_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (d->marks[middle].offset <= offset) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low == 0 ? 0 : d->marks[low - 1].time_ms;
}

static void oldest_forget(struct log_cursor *c)
{
    struct log_place *p = c->places;
    HASH_DEL(c->places, p);
    buffer_close(&p->line);
    mem_free(p);
}

void log_cursor_close(struct log_cursor *c)
{
    while (c->places != nullptr) {
        oldest_forget(c);
    }
    mem_free(c->positions);
    c->positions = nullptr;
}

struct log_place *log_cursor_take(struct log_cursor *c, struct log_data *d)
{
    struct log_place *p;
    HASH_FIND(hh, c->places, &d->instance, sizeof d->instance, p);
    if (p != nullptr) {
        HASH_DEL(c->places, p);
    } else if (id_is_zero(d->instance) || (p = mem_zalloc(1, sizeof *p)) == nullptr) {
        return nullptr;
    } else if (HASH_COUNT(c->places) == LOG_INSTANCES_MAX) {
        oldest_forget(c);
    }
    p->instance = d->instance;
    HASH_ADD(hh, c->places, instance, sizeof p->instance, p);
    log_data_skip(d, p->offset);
    if (d->offset + d->data.size > p->offset) {
        p->offset = d->offset + d->data.size;
    }
    if (d->data.size > 0) {
        (void)snprintf(p->node.text, sizeof p->node.text, "%s", d->node == nullptr ? "" : d->node);
        (void)snprintf(p->function.text, sizeof p->function.text, "%s",
                       d->function == nullptr ? "" : d->function);
    }
    return p;
}

struct status log_cursor_resume(struct log_cursor *c, struct logs *request)
{
    struct log_position *all = mem_zalloc(HASH_COUNT(c->places) + 1, sizeof *all);
    if (all == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    mem_free(c->positions);
    request->positions = c->positions = all;
    request->positions_count = 0;
    for (const struct log_place *p = c->places; p != nullptr; p = p->hh.next) {
        all[request->positions_count++] = (struct log_position){p->instance, p->offset};
    }
    return status_ok();
}
