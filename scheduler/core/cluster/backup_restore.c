#include "scheduler/core/cluster/backup_restore.h"

#include "common/dates.h"
#include "common/mem.h"
#include "proto/codec.h"
#include "proto/stored_versions.h"
#include "scheduler/core/base/clock.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/health/trials.h"
#include "scheduler/core/invocations/function_sync.h"
#include "scheduler/core/invocations/holds.h"
#include "scheduler/core/invocations/tenants.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/releases/release_runs.h"
#include "scheduler/state/catalog_restore.h"
#include "scheduler/state/settings.h"
#include "scheduler/state/values/function_spec.h"

#include <endian.h>
#include <inttypes.h>
#include <string.h>

enum { FRAME_HEAD = 4, FRAME_MAX = RESTORE_BYTES_MAX, DAY_MS = 24 * 3600 * 1000 };

/* Never changed once made; a pin shares it. */
struct restore_piece {
    struct restore_piece *next;
    uint32_t refs;
    uint32_t size;
    uint8_t bytes[];
};

struct restore_pin {
    struct id128 id;
    uint64_t total;
    struct restore_piece *first;
    uint64_t pieces;
};

/* ---- Pieces ---- */

static struct restore_piece *piece_release(struct restore_piece *p)
{
    struct restore_piece *next = p->next;
    CHECK(p->refs > 0);
    if (--p->refs == 0) {
        mem_free(p);
    }
    return next;
}

void restore_close(struct backup_restore *r)
{
    for (struct restore_piece *p = r->first; p != nullptr;) {
        p = piece_release(p);
    }
    *r = (struct backup_restore){.total = 0};
}

/* Out of memory ends the process, as everywhere in the apply. */
static void piece_add(struct backup_restore *r, struct bytes data)
{
    struct restore_piece *p = mem_must(mem_alloc(sizeof *p + data.size));
    p->next = nullptr;
    p->refs = 1;
    p->size = (uint32_t)data.size;
    memcpy(p->bytes, data.data, data.size);
    if (r->last == nullptr) {
        r->first = p;
    } else {
        r->last->next = p;
    }
    r->last = p;
    r->size += data.size;
}

/* ---- Putting the state together ---- */

/* A job's frame and where its invocation stands in the order. */
struct restored_job {
    uint64_t index, created_ms, place;
    struct bytes frame; /* of the backup, unless it was changed */
    bool changed;
    size_t offset; /* of the changed ones */
};

struct restored_jobs {
    struct restored_job *items;
    size_t count;
    struct buffer changed; /* blobs */
};

static void jobs_release(struct restored_jobs *l)
{
    mem_free(l->items);
    buffer_close(&l->changed);
}

static int by_index(const void *a, const void *b)
{
    const struct restored_job *x = a, *y = b;
    if (x->index != y->index) {
        return x->index < y->index ? -1 : 1;
    }
    if (x->created_ms != y->created_ms) { /* An earlier restore gave them one index. */
        return x->created_ms < y->created_ms ? -1 : 1;
    }
    return x->place < y->place ? -1 : x->place > y->place;
}

/* Reads one frame; no job may stand behind the command that restores it. */
static struct status job_read(struct restored_jobs *l, struct bytes frame, uint64_t index_max,
                              struct arena *a, struct errmsg *msg)
{
    struct restored_job *to = &l->items[l->count];
    struct state_job j;
    TRY(state_job_decode(frame, a, &j, msg));
    *to = (struct restored_job){
        .index = j.index, .created_ms = j.created_ms, .place = l->count, .frame = frame};
    l->count++;
    if (j.index <= index_max) {
        return status_ok();
    }
    struct buffer again = {};
    j.index = index_max;
    struct status s = state_job_encode(&j, &again);
    to->changed = true;
    to->offset = l->changed.size;
    s = status_is_ok(s) ? buffer_put_blob(&l->changed, bytes_of(again.data, again.size)) : s;
    buffer_close(&again);
    return s;
}

/* All jobs in their order. The caller releases them, whatever is answered. */
static struct status jobs_read(struct reader *in, uint64_t count, uint64_t index_max,
                               struct restored_jobs *out, struct errmsg *msg)
{
    struct arena a = {.bytes_max = SIZE_MAX / 2};
    struct status s = status_ok();
    if (count > in->rest.size / FRAME_HEAD) {
        return status_fail(msg, STATUS_CORRUPT, "the backup's state is truncated");
    }
    out->items = mem_must(mem_zalloc((size_t)count, sizeof *out->items));
    while (out->count < count && status_is_ok(s)) {
        struct bytes frame = reader_blob(in, FRAME_MAX);
        s = in->failed ? status_fail(msg, STATUS_CORRUPT, "the backup's state is truncated")
                       : job_read(out, frame, index_max, &a, msg);
        arena_reset(&a);
    }
    arena_close(&a);
    if (status_is_ok(s) && count > 0) {
        qsort(out->items, out->count, sizeof *out->items, by_index);
    }
    return status_is_ok(s) || s.code == STATUS_NOMEM ? s : status_of(STATUS_CORRUPT);
}

/* Into the table, which is empty, and empty again after a failure. */
static struct status jobs_fill(struct job_table *t, const struct restored_jobs *l, uint64_t now_ms,
                               struct errmsg *msg)
{
    struct status s = status_ok();
    for (size_t i = 0; i < l->count && status_is_ok(s); i++) {
        struct bytes frame = l->items[i].frame;
        if (l->items[i].changed) {
            size_t at = l->items[i].offset;
            struct reader in = reader_of(bytes_of(l->changed.data + at, l->changed.size - at));
            frame = reader_blob(&in, FRAME_MAX);
        }
        s = jobs_load(t, frame, now_ms, msg);
    }
    if (!status_is_ok(s)) {
        jobs_clear(t);
    }
    return s;
}

static struct status state_load(struct core *c, struct core_time now, struct bytes collected,
                                const struct command *cmd, struct errmsg *msg)
{
    struct arena a = {.bytes_max = SIZE_MAX / 2};
    struct state from;
    struct restored_jobs jobs = {.count = 0};
    struct reader in = reader_of(collected);
    struct bytes head = reader_blob(&in, FRAME_MAX);
    struct status s = in.failed ? status_fail(msg, STATUS_CORRUPT, "the state is truncated")
                                : state_decode(head, &a, &from, msg);
    /* Members of earlier builds cannot read it: all refuse it, so that all have the same state. */
    uint32_t has = catalog_cluster_version(&c->catalog);
    if (status_is_ok(s) && from.cluster_version > has) {
        s = status_fail(msg, STATUS_UNSUPPORTED,
                        "the backup is of cluster version %u, this cluster has %u: upgrade its "
                        "schedulers, and run `skep cluster finalize`",
                        from.cluster_version, has);
    }
    if (status_is_ok(s)) {
        s = jobs_read(&in, from.jobs_count, c->catalog.index, &jobs, msg);
    }
    if (status_is_ok(s)) {
        s = jobs_fill(&c->catalog.jobs, &jobs, durable_wall_ms(c, now), msg);
    }
    if (status_is_ok(s)) {
        s = catalog_restore(&c->catalog, &from, cmd, msg);
        if (!status_is_ok(s)) {
            jobs_clear(&c->catalog.jobs);
        }
    }
    if (status_is_ok(s)) {
        holds_restored(c, now, &from, cmd->command_restore.kind != RESTORE_OTHER_CA);
    }
    jobs_release(&jobs);
    arena_close(&a);
    return s;
}

/* All pieces are there. */
static struct status finish(struct core *c, struct core_time now, const struct command *cmd,
                            struct errmsg *msg)
{
    struct buffer collected = {};
    struct status s = buffer_reserve(&collected, (size_t)c->restore.size);
    for (const struct restore_piece *p = c->restore.first; p != nullptr && status_is_ok(s);
         p = p->next) {
        s = buffer_append(&collected, p->bytes, p->size);
    }
    restore_close(&c->restore);
    if (status_is_ok(s)) {
        s = state_load(c, now, bytes_of(collected.data, collected.size), cmd, msg);
    }
    buffer_close(&collected);
    CHECK(s.code != STATUS_NOMEM); /* A replica that cannot follow must stop. */
    if (status_is_ok(s)) {
        tenants_limits(c);
        retention_watch_again(c);
        nodes_sync(c); /* The reservations hold before any function starts. */
        function_states_sync(c, now);
        /* Nobody has deployed them here: as for a new leader, only their records count. */
        for (struct function_state *f = c->functions; f != nullptr; f = f->hh.next) {
            trial_begin(c, f);
            release_run_restored(f);
        }
    }
    return s;
}

/* ---- Applying ---- */

void restore_check(struct core *c)
{
    if (c->restore.total != 0 && !catalog_is_empty(&c->catalog)) {
        restore_close(&c->restore);
    }
}

static struct status piece_check(const struct core *c, const struct command_restore *p,
                                 struct errmsg *msg)
{
    const struct backup_restore *r = &c->restore;
    if (c->catalog.functions == nullptr && c->catalog.secrets.secrets != nullptr) {
        return status_fail(msg, STATUS_CONFLICT,
                           "this cluster has secrets; a backup includes its secrets and can be "
                           "restored only into an empty cluster");
    }
    if (!catalog_is_empty(&c->catalog)) {
        return status_fail(msg, STATUS_CONFLICT,
                           "this cluster has %u functions and %u durable invocations; a backup can "
                           "be restored only into an empty cluster",
                           HASH_COUNT(c->catalog.functions),
                           (unsigned)jobs_count(&c->catalog.jobs));
    }
    const int max = catalog_cluster_version(&c->catalog) < VERSION_10 ? RESTORE_SMALL_BYTES_MAX
                                                                      : RESTORE_BYTES_MAX;
    if (p->total > (uint64_t)max) {
        return status_fail(msg, STATUS_LIMIT,
                           "the backup's state has %" PRIu64 " bytes; at most %d can be restored",
                           p->total, max);
    }
    if (p->data.size == 0 || p->data.size > RESTORE_PIECE_BYTES_MAX || p->offset > p->total ||
        p->data.size > p->total - p->offset) {
        return status_fail(msg, STATUS_INVALID, "a piece of %zu bytes does not fit here",
                           p->data.size);
    }
    bool same = r->total == p->total && id_compare(r->id, p->restore) == 0;
    if (p->offset != 0 &&
        (!same || (p->offset != r->size && p->offset + p->data.size != r->size))) {
        return status_fail(
            msg, STATUS_CONFLICT,
            "another restore has started, or a piece is missing; restart the restore");
    }
    return status_ok();
}

struct status restore_apply(struct core *c, struct core_time now, const struct command *cmd,
                            struct errmsg *msg)
{
    const struct command_restore *p = &cmd->command_restore;
    struct backup_restore *r = &c->restore;
    if (p->total == 0) {
        restore_close(r);
        return status_ok();
    }
    TRY(piece_check(c, p, msg));
    TRY(catalog_restore_check(&c->catalog, cmd, msg));
    if (p->offset == 0) {
        restore_close(r);
        r->id = p->restore;
        r->total = p->total;
    } else if (p->offset != r->size) {
        return status_ok(); /* The last piece, given again. */
    }
    piece_add(r, p->data);
    return r->size == r->total ? finish(c, now, cmd, msg) : status_ok();
}

/* ---- Judging ---- */

/* Appends the catalog's frame, which may lie across pieces, and what follows in its last piece. */
static struct status head_gather(const struct backup_restore *r, struct bytes last,
                                 struct buffer *out)
{
    const struct restore_piece *p = r->first;
    for (bool more = true; more;) {
        more = p != nullptr;
        TRY(buffer_append(out, more ? p->bytes : last.data, more ? p->size : last.size));
        struct reader in = reader_of(bytes_of(out->data, out->size));
        (void)reader_blob(&in, FRAME_MAX);
        p = more ? p->next : nullptr;
        more = more && in.failed;
    }
    return status_ok();
}

static struct status function_judge(const struct state_function *f, struct errmsg *msg)
{
    for (size_t i = 0; i < f->revisions_count; i++) {
        const struct function_spec *spec = f->revisions[i].spec;
        if (strcmp(spec->name, f->name) != 0) {
            return status_fail(msg, STATUS_INVALID, "function %.80s: a revision belongs to %.80s",
                               f->name, spec->name);
        }
        TRY(status_prefix(msg, function_spec_check(spec, MANIFEST_STORED, msg), "function %s",
                          f->name));
    }
    return status_ok();
}

/* A cluster's time never goes back: with such a one all that ever expires would do so at once. */
static struct status time_judge(const struct state *from, struct errmsg *msg)
{
    uint64_t end_ms = (date_days(DATE_YEAR_MAX, 12, 31) + 1) * DAY_MS;
    return from->time_ms < end_ms
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "the backup's time is after the year %d",
                             DATE_YEAR_MAX);
}

struct status core_restore_judge(const struct core *c, const struct command_restore *p,
                                 struct errmsg *msg)
{
    const struct backup_restore *r = &c->restore;
    TRY(setting_check(HOLD_SETTING, p->hold == nullptr ? "" : p->hold, msg));
    bool last = p->data.size > 0 && p->offset + p->data.size == p->total;
    if (!last || (p->offset != 0 && p->offset != r->size)) {
        return status_ok();
    }
    const struct backup_restore none = {.total = 0};
    struct arena a = {.bytes_max = SIZE_MAX / 2};
    struct buffer gathered = {};
    struct state from = {.functions_count = 0};
    struct status s = head_gather(p->offset == 0 ? &none : r, p->data, &gathered);
    struct reader in = reader_of(bytes_of(gathered.data, gathered.size));
    struct bytes head = status_is_ok(s) ? reader_blob(&in, FRAME_MAX) : bytes_of(nullptr, 0);
    bool read =
        status_is_ok(s) && !in.failed && status_is_ok(state_decode(head, &a, &from, nullptr));
    s = read ? time_judge(&from, msg) : s;
    if (read && status_is_ok(s) && from.secrets_count > 0 && c->catalog.keys.count == 0) {
        s = status_fail(
            msg, STATUS_INVALID,
            "the backup has secrets, and this cluster has no cluster key to encrypt them");
    }
    for (size_t i = 0; read && i < from.domains_count && status_is_ok(s); i++) {
        if (from.domains[i].key[0] != '\0' && c->catalog.keys.count == 0) {
            s = status_fail(msg, STATUS_INVALID,
                            "the backup has the key of a domain, and this cluster has no cluster "
                            "key to encrypt it");
        }
    }
    for (size_t i = 0; read && i < from.functions_count && status_is_ok(s); i++) {
        s = function_judge(&from.functions[i], msg);
    }
    buffer_close(&gathered);
    arena_close(&a);
    return s;
}

/* ---- Snapshots ---- */

struct restore_pin *restore_pin(const struct backup_restore *r)
{
    if (r->first == nullptr) {
        return nullptr;
    }
    struct restore_pin *pin = mem_must(mem_zalloc(1, sizeof *pin));
    *pin = (struct restore_pin){.id = r->id, .total = r->total, .first = r->first};
    for (struct restore_piece *p = r->first; p != nullptr; p = p->next) {
        p->refs++;
        pin->pieces++;
    }
    return pin;
}

/* The link behind the last pinned piece may change meanwhile: it is not read. */
struct status restore_pin_encode(const struct restore_pin *p, struct parts *out)
{
    uint64_t offset = 0;
    const struct restore_piece *piece = p == nullptr ? nullptr : p->first;
    struct buffer frame = {};
    struct status s = status_ok();
    for (uint64_t i = 0; p != nullptr && i < p->pieces && status_is_ok(s); i++) {
        piece = i == 0 ? piece : piece->next;
        const struct command cmd = {
            .type = COMMAND_RESTORE,
            .by = "",
            .command_restore = {.restore = p->id,
                                .offset = offset,
                                .total = p->total,
                                .data = bytes_of(piece->bytes, piece->size)}};
        frame.size = 0;
        s = command_encode(&cmd, &frame);
        struct buffer *to = status_is_ok(s) ? parts_next(out) : nullptr;
        s = status_is_ok(s) && to == nullptr ? status_of(STATUS_NOMEM) : s;
        s = status_is_ok(s) ? buffer_put_blob(to, bytes_of(frame.data, frame.size)) : s;
        offset += piece->size;
    }
    buffer_close(&frame);
    return s;
}

void restore_unpin(struct restore_pin *p)
{
    struct restore_piece *piece = p == nullptr ? nullptr : p->first;
    for (uint64_t i = 0; p != nullptr && i < p->pieces; i++) {
        piece = piece_release(piece);
    }
    mem_free(p);
}

static struct status load_one(struct backup_restore *r, struct bytes frame, struct arena *a,
                              struct errmsg *msg)
{
    struct command cmd;
    TRY(command_decode(frame, a, &cmd, msg));
    const struct command_restore *p = &cmd.command_restore;
    if (cmd.type != COMMAND_RESTORE || p->offset != r->size || p->total == 0 ||
        p->total > RESTORE_BYTES_MAX || p->data.size == 0 || p->data.size > p->total - p->offset ||
        (r->first != nullptr && (r->total != p->total || id_compare(r->id, p->restore) != 0))) {
        return status_fail(msg, STATUS_CORRUPT, "a piece of a restore does not fit");
    }
    r->id = p->restore;
    r->total = p->total;
    piece_add(r, p->data);
    return status_ok();
}

struct status restore_load(struct backup_restore *r, struct bytes frames, struct errmsg *msg)
{
    struct reader in = reader_of(frames);
    struct arena a = {.bytes_max = SIZE_MAX / 2};
    struct status s = status_ok();
    restore_close(r);
    while (in.rest.size > 0 && status_is_ok(s)) {
        struct bytes frame = reader_blob(&in, FRAME_MAX);
        s = in.failed ? status_fail(msg, STATUS_CORRUPT, "the snapshot is truncated")
                      : load_one(r, frame, &a, msg);
        arena_reset(&a);
    }
    arena_close(&a);
    if (!status_is_ok(s)) {
        restore_close(r);
    }
    return s;
}
