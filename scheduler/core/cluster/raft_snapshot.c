/* Snapshots of the replicated state: pin -> encode elsewhere -> unpin; and restore. */
#include "common/mem.h"
#include "proto/codec.h"
#include "scheduler/core/base/clock.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/function_sync.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/nodes.h"

#include <string.h>

enum { FRAME_BYTES_MAX = RESTORE_BYTES_MAX, JOB_FRAME_BYTES_MAX = 1 << 20 };

struct core_pin {
    struct buffer catalog; /* encoded when pinned: it is small beside the invocations */
    struct restore_pin *restore;
    struct job_pin *jobs;
    bool has_uploads;
    bool has_credentials; /* of the backup schedule */
};

struct core_pin *core_pin(struct core *c)
{
    struct core_pin *p = mem_zalloc(1, sizeof *p);
    struct arena a = {.bytes_max = SIZE_MAX / 2};
    struct state state;
    struct status s =
        p == nullptr ? status_of(STATUS_NOMEM) : catalog_export(&c->catalog, &a, &state);
    if (status_is_ok(s)) {
        s = state_encode(&state, &p->catalog);
        CHECK(s.code != STATUS_UNSUPPORTED); /* Members that read no more are possible. */
    }
    arena_close(&a);
    if (status_is_ok(s)) {
        p->jobs = jobs_pin(&c->catalog.jobs);
        s = p->jobs == nullptr ? status_of(STATUS_NOMEM) : s;
    }
    if (!status_is_ok(s)) {
        if (p != nullptr) {
            buffer_close(&p->catalog);
        }
        mem_free(p);
        return nullptr;
    }
    p->has_credentials = c->catalog.backup != nullptr && c->catalog.backup->credentials[0] != '\0';
    p->has_uploads = c->catalog.jobs.uploads != nullptr;
    p->restore = restore_pin(&c->restore);
    return p;
}

struct status core_pin_encode(const struct core_pin *p, struct parts *out)
{
    TRY(parts_put_blob(out, bytes_of(p->catalog.data, p->catalog.size)));
    TRY(jobs_pin_encode(p->jobs, out));
    return restore_pin_encode(p->restore, out);
}

/* The first frame of a backup, which holds neither markers, uploads nor the credentials of its own
 * target; idle: nor any other invocation. */
static struct status head_encode(const struct core_pin *p, bool idle, struct parts *out)
{
    struct arena a = {.bytes_max = SIZE_MAX / 2};
    struct errmsg msg = {.text = ""};
    struct buffer head = {};
    struct state state;
    struct status s = state_decode(bytes_of(p->catalog.data, p->catalog.size), &a, &state, &msg);
    if (status_is_ok(s)) {
        state.jobs_count = idle ? 0 : state.jobs_count - jobs_pin_markers(p->jobs);
        state.uploads_count = 0;
        if (idle) {
            state.input_secret = (struct bytes){}; /* the first spawn brings another one */
        }
        for (size_t i = 0; i < state.backup_count; i++) {
            state.backup[i].credentials = "";
        }
        s = state_encode(&state, &head);
    }
    if (status_is_ok(s)) {
        s = parts_put_blob(out, bytes_of(head.data, head.size));
    }
    buffer_close(&head);
    arena_close(&a);
    return s;
}

struct status core_pin_encode_work(const struct core_pin *p, struct parts *out)
{
    if (jobs_pin_markers(p->jobs) == 0 && !p->has_credentials && !p->has_uploads) {
        return core_pin_encode(p, out);
    }
    TRY(head_encode(p, false, out));
    return jobs_pin_encode_work(p->jobs, out);
}

struct status core_pin_encode_idle(const struct core_pin *p, struct parts *out)
{
    return head_encode(p, true, out);
}

void core_unpin(struct core *c, struct core_pin *p)
{
    jobs_unpin(&c->catalog.jobs, p->jobs);
    buffer_close(&p->catalog);
    restore_unpin(p->restore);
    mem_free(p);
}

static struct status restore_state(struct core *c, struct bytes frame, uint64_t *jobs,
                                   struct errmsg *msg)
{
    struct arena a = {.bytes_max = SIZE_MAX / 2};
    struct state state;
    struct status s = state_decode(frame, &a, &state, msg);
    if (status_is_ok(s)) {
        s = catalog_import(&c->catalog, &state, msg);
        *jobs = state.jobs_count;
    }
    arena_close(&a);
    return s;
}

struct status core_restore(struct core *c, struct core_time now, struct bytes snapshot,
                           struct errmsg *msg)
{
    for (struct function_state *f = c->functions; f != nullptr; f = function_state_next(f)) {
        f->current = nullptr;
        f->jobs = nullptr; /* The table goes away; function_states_sync finds its successor. */
    }
    decisions_forget(c, nullptr); /* The snapshot does not say which names have changed hands. */
    c->attempt_leases.node_removed_us = now.mono_us; /* Nor which nodes have been removed. */
    struct reader r = reader_of(snapshot);
    struct bytes frame = reader_blob(&r, FRAME_BYTES_MAX);
    uint64_t jobs = 0;
    struct status s = r.failed ? status_fail(msg, STATUS_CORRUPT, "the snapshot is truncated")
                               : restore_state(c, frame, &jobs, msg);
    clock_seen(c, now);
    uint64_t wall_ms = durable_wall_ms(c, now);
    for (; status_is_ok(s) && jobs > 0; jobs--) {
        frame = reader_blob(&r, JOB_FRAME_BYTES_MAX);
        s = r.failed ? status_fail(msg, STATUS_CORRUPT, "the snapshot is truncated")
                     : jobs_load(&c->catalog.jobs, frame, wall_ms, msg);
    }
    if (status_is_ok(s)) {
        jobs_order(&c->catalog.jobs); /* Frames come by slot, and slots are used again. */
        s = restore_load(&c->restore, r.rest, msg);
    }
    if (!status_is_ok(s)) {
        catalog_close(&c->catalog);
        s = status_of(s.code == STATUS_UNSUPPORTED ? s.code : STATUS_CORRUPT);
    }
    function_states_sync(c, now);
    nodes_sync(c);
    return s;
}

void core_payloads(const struct core *c, void (*fn)(void *data, const struct digest *payload),
                   void *data)
{
    for (const struct job_payload *p = c->catalog.jobs.payloads; p != nullptr; p = p->hh.next) {
        fn(data, &p->digest);
    }
}

void core_payloads_of_work(const struct core *c,
                           void (*fn)(void *data, const struct digest *payload), void *data)
{
    for (const struct job_payload *p = c->catalog.jobs.payloads; p != nullptr; p = p->hh.next) {
        if (!p->marker && p->refs > p->upload_refs) {
            fn(data, &p->digest);
        }
    }
}

bool core_payload_named(const struct core *c, const struct digest *payload)
{
    const struct job_payload *p;
    HASH_FIND(hh, c->catalog.jobs.payloads, payload, sizeof *payload, p);
    return p != nullptr;
}

const char *core_invocation_function(const struct core *c, struct id128 invocation)
{
    const struct job *j = jobs_find(&c->catalog.jobs, invocation);
    const struct attempt *call = j == nullptr ? attempt_find(c, invocation) : nullptr;
    return j != nullptr ? j->function->name : call != nullptr ? call->function->name : "";
}
