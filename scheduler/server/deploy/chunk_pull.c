#include "scheduler/server/deploy/chunk_pull.h"

#include "common/log.h"
#include "scheduler/server/base/offload.h"
#include "scheduler/server/deploy/chunk_copier.h"
#include "scheduler/server/deploy/chunk_queue.h"
#include "scheduler/server/deploy/chunk_scan.h"

#include <string.h>

enum {
    ASKS_MAX = 16,
    STEPS_MAX = 16384, /* in one turn of the loop */
    /* After a pass without progress, the pause is so many times the duration of its scan. */
    PAUSE_FACTOR = 10,
};
constexpr uint64_t SECOND_US = 1000000;
#define ASK_US (20 * SECOND_US)
#define LOST_SCAN_US (5 * SECOND_US)
#define FULL_SCAN_US (3600 * SECOND_US)

/*     IDLE -> SCANNING -> COPYING -> FETCHING -> IDLE */
enum stage { STAGE_IDLE, STAGE_SCANNING, STAGE_COPYING, STAGE_FETCHING };

/* What is known of a missing chunk in this pass. */
enum fate { FATE_UNKNOWN, FATE_FETCHED, FATE_LOST };

struct chunk_ask {
    uint64_t request; /* 0: unused */
    uint64_t peer, deadline_us;
    size_t chunk;   /* its position in the scan's list */
    unsigned tried; /* places of server.outbound */
    bool doubt;     /* a member has not said that it lacks the chunk */
};

struct chunk_pull_pass {
    struct chunk_scan scan;
    struct offload offload;
    struct status status;
    struct errmsg msg;
    uint64_t chunks_index, applied_index, began_us;
    bool full;
    bool lists_only; /* There is no space for other chunks. */
    bool obsolete;   /* the state was replaced meanwhile */
    uint8_t *fates;  /* an enum fate for each missing chunk */
    bool *copied;    /* for each missing chunk */
    struct chunk_copy copy;
    unsigned sources_tried;
    size_t next;
    struct chunk_ask asks[ASKS_MAX];
};

struct chunk_pull {
    enum stage stage;
    struct chunk_pull_pass pass;
    bool has_space;
    bool full_due;
    uint64_t verified_index; /* catalog.chunks_index at the last complete scan */
    uint64_t complete_index;
    uint64_t misses; /* of the store, when the last full scan began */
    uint64_t full_scan_us, pause_until_us;
    struct digests lost;                /* sorted */
    uint64_t missing_count, lost_count; /* of the last scan */
    uint64_t fetched_count;             /* since then */
    struct digests lost_revisions;
    char lost_owners[MEMBER_TEXT_BYTES];
    void (*stopped)(struct server *s);
};

static void pass_end(struct chunk_pull *p)
{
    chunk_scan_close(&p->pass.scan);
    mem_free(p->pass.fates);
    mem_free(p->pass.copied);
    p->pass.fates = nullptr;
    p->pass.copied = nullptr;
    p->stage = STAGE_IDLE;
}

/* ---- Fetching ---- */

/* Asks the next member, or ends the ask. Every second chunk takes the members in reverse order, to
 * spread the load. */
static void ask_next(struct server *s, struct chunk_ask *a)
{
    struct chunk_pull_pass *pass = &s->pull->pass;
    while (a->tried < OUTBOUND_MAX) {
        const size_t step = a->tried++;
        const struct outbound *o = &s->outbound[a->chunk % 2 == 0 ? step : OUTBOUND_MAX - 1 - step];
        struct session *to = o->used ? o->sessions[1] : nullptr;
        if (to == nullptr || !to->hello) {
            a->doubt = a->doubt || o->used;
            continue;
        }
        a->request = ++s->request_last;
        a->peer = to->handle;
        a->deadline_us = server_now(s).mono_us + ASK_US;
        const struct message get = {.type = MESSAGE_CHUNK_GET,
                                    .request = a->request,
                                    .chunk_get = {.digest = pass->scan.missing.items[a->chunk]}};
        session_send(s, to, &get);
        return;
    }
    a->request = 0;
    pass->fates[a->chunk] = a->doubt ? FATE_UNKNOWN : FATE_LOST;
}

/* A lost chunk stays lost while a member is away. */
static void fetch_end(struct chunk_pull *p)
{
    struct digests lost = {.count = 0};
    struct status s = status_ok();
    for (size_t i = 0; i < p->pass.scan.missing.count && status_is_ok(s); i++) {
        const struct digest *d = &p->pass.scan.missing.items[i];
        if (p->pass.fates[i] == FATE_LOST ||
            (p->pass.fates[i] == FATE_UNKNOWN && digests_find(&p->lost, d) != nullptr)) {
            s = digests_add(&lost, d);
        }
    }
    digests_close(&p->lost);
    p->lost = lost;
    pass_end(p);
}

/* A collection needs the chunk lists to free space, so they are stored even without space. */
static bool is_list(const struct chunk_pull *p, const struct digest *chunk)
{
    return p->stage == STAGE_FETCHING && digests_find(&p->pass.scan.lists, chunk) != nullptr;
}

void chunk_pull_continue(struct server *s)
{
    struct chunk_pull *p = s->pull;
    if (p->stage != STAGE_FETCHING || s->closing) {
        return;
    }
    struct chunk_pull_pass *pass = &p->pass;
    const size_t count = pass->scan.missing.count;
    const bool writer_free = chunk_queue_bytes(s) < (uint64_t)ASKS_MAX * CHUNK_BYTES;
    size_t open = 0, steps = 0;
    for (struct chunk_ask *a = pass->asks; a < pass->asks + ASKS_MAX; a++) {
        for (; a->request == 0 && writer_free && pass->next < count && steps < STEPS_MAX; steps++) {
            *a = (struct chunk_ask){.chunk = pass->next++};
            if (pass->copied != nullptr && pass->copied[a->chunk]) {
                pass->fates[a->chunk] = FATE_FETCHED;
            } else if (!pass->lists_only || is_list(p, &pass->scan.missing.items[a->chunk])) {
                ask_next(s, a);
            }
        }
        open += a->request != 0;
    }
    if (open == 0 && pass->next == count) {
        fetch_end(p);
    }
}

void chunk_pull_receive(struct server *s, const struct message *m)
{
    struct chunk_pull *p = s->pull;
    const struct chunk_data *answer = &m->chunk_data;
    const bool list = is_list(p, &answer->digest);
    if (answer->code == STATUS_OK && (p->has_space || list)) {
        chunk_queue_put(s, 0, 0, &answer->digest, answer->data, list);
    } else if (answer->code == STATUS_OK && p->stage == STAGE_FETCHING) {
        /* Without space, a pass can only find out that all missing chunks are lost. */
        p->pass.lists_only = true;
    }
    for (size_t i = 0; p->stage == STAGE_FETCHING && m->request != 0 && i < ASKS_MAX; i++) {
        struct chunk_ask *a = &p->pass.asks[i];
        if (a->request == m->request && answer->code == STATUS_OK) {
            a->request = 0;
            p->pass.fates[a->chunk] = FATE_FETCHED;
            p->fetched_count += p->has_space;
        } else if (a->request == m->request) {
            a->doubt |= answer->code != STATUS_NOT_FOUND && answer->code != STATUS_CORRUPT;
            ask_next(s, a);
        }
    }
    chunk_pull_continue(s);
}

static void asks_expire(struct server *s, uint64_t now_us)
{
    for (size_t i = 0; i < ASKS_MAX; i++) {
        struct chunk_ask *a = &s->pull->pass.asks[i];
        if (a->request != 0 && (now_us >= a->deadline_us || session_find(s, a->peer) == nullptr)) {
            a->doubt = true;
            ask_next(s, a);
        }
    }
}

/* ---- Copying ---- */

/* Goes over the members twice, and takes the leader only in the second round. NULL: the end. */
static const struct outbound *source_next(struct server *s)
{
    struct chunk_pull_pass *pass = &s->pull->pass;
    const uint64_t leader = replica_status(s->replica).leader_id;
    while (pass->sources_tried < 2 * OUTBOUND_MAX) {
        const unsigned step = pass->sources_tried++;
        const struct outbound *o = &s->outbound[step % OUTBOUND_MAX];
        if ((o->member_id == leader) == (step >= OUTBOUND_MAX) && chunk_copier_reaches(s, o)) {
            return o;
        }
    }
    return nullptr;
}

static void on_copied(void *data);

/* Copies from the next member, or goes on to the next stage. */
static void copy_next(struct server *s)
{
    struct chunk_pull *p = s->pull;
    struct chunk_pull_pass *pass = &p->pass;
    const bool has_space = p->has_space && pass->copy.refusal.text[0] == '\0';
    const bool worthwhile = p->missing_count > p->lost_count + p->fetched_count + ASKS_MAX;
    const struct outbound *source = nullptr;
    if (pass->copied != nullptr && has_space && worthwhile) {
        source = source_next(s);
    }
    if (source == nullptr) {
        p->stage = STAGE_FETCHING;
        chunk_pull_continue(s);
        return;
    }
    p->stage = STAGE_COPYING;
    pass->copy = (struct chunk_copy){.kind = CHUNK_COPY_CATCH_UP,
                                     .source = source,
                                     .digests = pass->scan.missing.items,
                                     .count = pass->scan.missing.count,
                                     .held = pass->copied,
                                     .done = on_copied,
                                     .data = s};
    chunk_copier_add(s, &pass->copy);
}

static void on_copied(void *data)
{
    struct server *s = data;
    s->pull->fetched_count += s->pull->pass.copy.held_count;
    copy_next(s);
}

/* ---- Scanning ---- */

static void on_thread(void *data)
{
    struct server *s = data;
    struct chunk_pull_pass *pass = &s->pull->pass;
    pass->status = chunk_scan_run(&pass->scan, s->chunks, &s->pull->lost, &pass->msg);
}

static void damaged_remove(struct server *s, const struct digests *damaged)
{
    struct buffer list = {};
    for (size_t i = 0; i < damaged->count; i++) {
        (void)!status_is_ok(chunk_store_get(s->chunks, &damaged->items[i], &list, nullptr));
    }
    buffer_close(&list);
}

static void scan_take(struct chunk_pull *p)
{
    struct chunk_pull_pass *pass = &p->pass;
    struct chunk_scan *scan = &pass->scan;
    if (scan->missing.count == scan->lost_count) {
        p->verified_index = pass->chunks_index;
        p->complete_index = pass->applied_index;
        p->full_due = p->full_due && !pass->full;
    } else if (pass->chunks_index == p->verified_index) {
        p->complete_index = 0; /* Old data is missing. */
    }
    if (scan->lost_count > p->lost_count) {
        LOG_ERROR("no scheduler has some chunks", LOG_UINT("chunks", scan->lost_count),
                  LOG_STR("of", scan->lost_owners));
    }
    p->missing_count = scan->missing.count;
    p->lost_count = scan->lost_count;
    p->fetched_count = 0;
    memcpy(p->lost_owners, scan->lost_owners, sizeof p->lost_owners);
    digests_close(&p->lost_revisions);
    p->lost_revisions = scan->lost_revisions;
    scan->lost_revisions = (struct digests){.count = 0};
}

static void on_scanned(void *data)
{
    struct server *s = data;
    struct chunk_pull *p = s->pull;
    struct chunk_pull_pass *pass = &p->pass;
    if (p->stopped != nullptr || pass->obsolete) {
        pass_end(p);
        if (p->stopped != nullptr) {
            p->stopped(s);
        }
        return;
    }
    const uint64_t now_us = server_now(s).mono_us;
    const size_t missing = pass->scan.missing.count;
    pass->fates = status_is_ok(pass->status) ? mem_zalloc(missing + 1, 1) : nullptr;
    if (pass->fates == nullptr || (missing == p->missing_count && (pass->full || missing > 0))) {
        p->pause_until_us = now_us + SECOND_US + PAUSE_FACTOR * (now_us - pass->began_us);
    }
    if (pass->fates == nullptr) {
        LOG_WARN("cannot compare the chunks with the state", LOG_STR("why", pass->msg.text));
        p->complete_index = 0;
        pass_end(p);
        return;
    }
    damaged_remove(s, &pass->scan.damaged);
    scan_take(p);
    pass->copied = mem_zalloc(missing + 1, sizeof *pass->copied);
    copy_next(s);
}

static void scan_start(struct server *s, uint64_t applied_index, bool full)
{
    struct chunk_pull *p = s->pull;
    const struct catalog *c = core_catalog(s->core);
    p->pass =
        (struct chunk_pull_pass){.offload = {.work = on_thread, .done = on_scanned, .data = s},
                                 .status = status_of(STATUS_NOMEM),
                                 .msg = {"out of memory or threads"},
                                 .chunks_index = c->chunks_index,
                                 .applied_index = applied_index,
                                 .began_us = server_now(s).mono_us,
                                 .full = full};
    if (full) {
        p->full_due = true;
        p->misses = chunk_store_misses(s->chunks);
        p->full_scan_us = p->pass.began_us;
    }
    p->stage = STAGE_SCANNING;
    struct status opened = chunk_scan_open(&p->pass.scan, c, full ? 0 : p->verified_index);
    for (const struct chunk_scan *pin = s->collector.pins; full && pin != nullptr;
         pin = pin->next) {
        opened = status_is_ok(opened) ? chunk_scan_extend(&p->pass.scan, pin) : opened;
    }
    if (!status_is_ok(opened) || !status_is_ok(offload_start(&p->pass.offload, s->loop, nullptr))) {
        pass_end(p);
    }
}

static bool is_complete(const struct server *s)
{
    const struct chunk_pull *p = s->pull;
    return p->complete_index != 0 && p->verified_index == core_catalog(s->core)->chunks_index;
}

void chunk_pull_tick(struct server *s, uint64_t applied_index, bool has_space)
{
    struct chunk_pull *p = s->pull;
    const uint64_t now_us = server_now(s).mono_us;
    p->has_space = has_space;
    p->complete_index = is_complete(s) ? applied_index : p->complete_index;
    if (p->stage == STAGE_FETCHING) {
        asks_expire(s, now_us);
        chunk_pull_continue(s);
    }
    if (p->stage != STAGE_IDLE) {
        return;
    }
    const bool paused = now_us < p->pause_until_us;
    const bool recheck =
        !paused && (p->misses != chunk_store_misses(s->chunks) ||
                    now_us - p->full_scan_us >= (p->lost_count > 0 ? LOST_SCAN_US : FULL_SCAN_US));
    /* Only a scan that has failed or found chunks missing makes a new deploy wait. */
    const bool unfinished =
        p->full_due || p->missing_count > p->lost_count || !status_is_ok(p->pass.status);
    if (recheck || (unfinished ? !paused : !is_complete(s))) {
        scan_start(s, applied_index, recheck || p->full_due || p->lost_count > 0);
    }
}

/* The log indexes in a backup are another cluster's, so everything is scanned. */
void chunk_pull_restored(struct server *s)
{
    struct chunk_pull *p = s->pull;
    p->complete_index = p->pause_until_us = 0;
    p->full_due = p->pass.obsolete = true;
}

void chunk_pull_repaired(struct server *s, const struct digest *owner)
{
    struct digests *lost = &s->pull->lost_revisions;
    size_t kept = 0;
    for (size_t i = 0; i < lost->count; i++) {
        if (digest_compare(&lost->items[i], owner) != 0) {
            lost->items[kept++] = lost->items[i];
        }
    }
    lost->count = kept;
}

void chunk_pull_report(const struct server *s, struct member_report *r)
{
    const struct chunk_pull *p = s->pull;
    /* Fetched chunks may fail to be stored, so the count reaches zero only by a scan. */
    const uint64_t copied = p->stage == STAGE_COPYING ? p->pass.copy.held_count : 0;
    const uint64_t least = p->lost_count + (p->missing_count > p->lost_count),
                   left = p->missing_count - p->fetched_count - copied;
    r->chunks_missing = left > least ? left : least;
    r->chunks_lost = p->lost_count;
    if (!is_complete(s) && p->complete_index < r->complete_index) {
        r->complete_index = p->complete_index;
    }
}

bool chunk_pull_is_lost(const struct server *s, const struct digest *chunk)
{
    return digests_find(&s->pull->lost, chunk) != nullptr;
}

struct status chunk_pull_lost(const struct server *s, struct digests *out)
{
    for (size_t i = 0; i < s->pull->lost.count; i++) {
        TRY(digests_add(out, &s->pull->lost.items[i]));
    }
    return status_ok();
}

const char *chunk_pull_lost_owners(const struct server *s)
{
    return s->pull->lost_owners;
}

const struct digests *chunk_pull_lost_revisions(const struct server *s)
{
    return &s->pull->lost_revisions;
}

/* ---- Life ---- */

struct status chunk_pull_open(struct server *s, struct errmsg *msg)
{
    s->pull = mem_zalloc(1, sizeof *s->pull);
    if (s->pull == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    s->pull->full_due = true;
    return status_ok();
}

void chunk_pull_stop(struct server *s, void (*next)(struct server *s))
{
    s->pull->stopped = next;
    atomic_store(&s->pull->pass.scan.canceled, true);
    if (s->pull->stage != STAGE_SCANNING) {
        next(s);
    }
}

void chunk_pull_close(struct server *s)
{
    if (s->pull != nullptr) {
        pass_end(s->pull);
        digests_close(&s->pull->lost);
        digests_close(&s->pull->lost_revisions);
        mem_free(s->pull);
        s->pull = nullptr;
    }
}
