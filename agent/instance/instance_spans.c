/* Records where in its log each attempt of an instance begins and ends. */
#include "agent/instance/instance.h"
#include "agent/instance/pipe_probe.h"

#include <stdio.h>

static void log_path(const struct agent_instance *i, char out[INSTANCE_PATH_BYTES_MAX + 8])
{
    (void)snprintf(out, INSTANCE_PATH_BYTES_MAX + 8, "%s/log", i->folder);
}

/* An adopted instance without the file has a supervisor that does not know CELL_LOG. */
void instance_spans_open(struct agent_instance *i)
{
    char log[INSTANCE_PATH_BYTES_MAX + 8];
    log_path(i, log);
    loggauge_close(&i->gauge);
    if (log_spans_open(&i->spans, log, i->program != nullptr)) {
        (void)!status_is_ok(cell_client_send(&i->client, CELL_LOG, nullptr));
    }
}

/* Returns the offset of the next byte that the instance prints. */
static uint64_t edge_find(struct agent_instance *i, uint32_t *flags)
{
    if (i->gauge.word != nullptr) {
        const struct loggauge_reading r = loggauge_look(&i->gauge, pipe_probe_measure);
        *flags |= (r.certain ? 0 : LOG_SPAN_UNCERTAIN) | (i->mask.count > 0 ? LOG_SPAN_MASKED : 0);
        return r.offset;
    }
    char log[INSTANCE_PATH_BYTES_MAX + 8];
    struct logring ring = {};
    log_path(i, log);
    uint64_t end = status_is_ok(logring_open(&ring, log, nullptr)) ? logring_end(&ring) : 0;
    logring_close(&ring);
    *flags |= LOG_SPAN_UNCERTAIN;
    return end;
}

/* A look costs a system call, so attempts that begin or end together share one. It must have been
 * made after the runner's last packets were received, since output precedes its result. */
static uint64_t edge_share(struct agent_instance *i, bool shares, uint32_t *flags)
{
    struct instance_edge *e = &i->edge;
    const uint64_t now_ms = uv_now(i->table->config.loop);
    if (!shares || e->at_ms != now_ms || e->receives != i->channel.receives) {
        *e = (struct instance_edge){.at_ms = now_ms, .receives = i->channel.receives};
        e->offset = edge_find(i, &e->flags);
    }
    *flags |= e->flags;
    return e->offset;
}

void instance_span_begin(struct agent_instance *i, struct id128 invocation, uint32_t attempt)
{
    if (i->spans.file != nullptr) {
        bool alone = attempt_file_slots(&i->attempts) - i->attempts.free_count == 1;
        uint32_t flags = alone ? 0 : LOG_SPAN_SHARED;
        uint64_t offset = edge_share(i, !alone, &flags);
        log_spans_begin(&i->spans, invocation, attempt, offset, flags);
    }
}

void instance_span_end(struct agent_instance *i, struct id128 invocation, uint32_t attempt)
{
    if (i->spans.file != nullptr) {
        uint32_t flags = 0;
        uint64_t offset = edge_share(i, true, &flags);
        log_spans_end(&i->spans, invocation, attempt, offset, flags);
    }
}
