/* What is kept: payloads that the state names.
 *
 * A payload lives from its put to the moment when nothing names it:
 *
 *     put (pledged) -> named by an applied command -> dropped -> doomed -> deleted, key first
 *        | every put is withdrawn, and one of them created the file: doomed
 *        | its command is refused: doomed, and pledged until the pledge expires
 *        | never named: an orphan, doomed by a comparison once it is old
 *        named, and not put here -> looked for -> missing -> fetched
 *
 * A doomed payload is deleted when it is not pledged, was not named again meanwhile, no backup that
 * is being made names it, and when all that the log of the start holds has been applied: during a
 * replay, "not named" means nothing. Every comparison lists what the state names and what the store
 * holds, and looks at the difference off the loop; what a command names meanwhile is taken out of
 * its findings, and looked for separately.
 *
 * Equal payloads share one file, and a follower's state may lag. So "not named here" alone never
 * justifies an early deletion: a leader may have counted this copy for another command. */
#include "scheduler/payloads/payloads_internal.h"

#include "common/digests.h"
#include "common/log.h"

#include <string.h>
#include <time.h>

enum {
    PLEDGE_MS = 180 * 1000,     /* longer than any job and its commit */
    ORPHAN_SETTLE_FACTOR = 12,  /* orphans wait so many times settle_ms */
    DELETES_MAX = 512,          /* in flight */
    LOOKS_MAX = 512,            /* a round of maintenance */
    MISSING_RETRY_MS_MIN = 250, /* doubles after each failed fetch */
    MISSING_RETRY_MS = 10 * 1000,
    SYNC_RETRY_MS = 5 * 1000,
};

struct payload_pledge {
    struct digest digest;
    uint32_t count;   /* puts that were not withdrawn, and whose commands were not seen yet */
    uint32_t writing; /* puts that have not ended */
    bool stored;
    bool created; /* the file was not here before these puts */
    bool refused; /* a command for it was refused: only its expiry or another command ends it */
    uint64_t expires_us;
    UT_hash_handle hh;
};

struct payload_doomed {
    struct payloads *p;
    struct digest digest;
    uint64_t due_us;
    bool orphan;
    bool deleting;
    struct payload_op op;
    UT_hash_handle hh;
};

struct payload_missing {
    struct payloads *p;
    struct digest digest;
    uint64_t due_us;
    uint32_t retry_ms;
    uint64_t after_index; /* the entry that follows this one has named it; 0: not known */
    bool confirmed;       /* it is certainly not here */
    bool lost;            /* the others have said that they lack it, too */
    bool was_lost;        /* likewise at some time, though a member may be away now */
    bool looking;         /* op is with the io */
    bool gone;            /* only op keeps it */
    struct payload_op op;
    UT_hash_handle hh;
};

void payloads_pace(struct payloads *p, uint64_t step_ms)
{
    p->step_ms = step_ms;
}

static uint32_t paced(const struct payloads *p, uint32_t ms)
{
    return p->step_ms != 0 && p->step_ms < ms ? (uint32_t)p->step_ms : ms;
}

/* ---- Pledges ---- */

static struct payload_pledge *pledge_find(const struct payloads *p, const struct digest *digest)
{
    struct payload_pledge *g;
    HASH_FIND(hh, p->pledges, digest, sizeof *digest, g);
    return g;
}

static void pledge_free(struct payloads *p, struct payload_pledge *g)
{
    HASH_DEL(p->pledges, g);
    mem_free(g);
}

void keep_pledge(struct payloads *p, const struct digest *digest)
{
    struct payload_pledge *g = pledge_find(p, digest);
    if (g == nullptr) {
        g = mem_must(mem_zalloc(1, sizeof *g));
        g->digest = *digest;
        HASH_ADD(hh, p->pledges, digest, sizeof g->digest, g);
    }
    g->count++;
    g->writing++;
    g->expires_us = payloads_after(p, PLEDGE_MS);
}

/* A command that was to name it is there. True: what was put here for it is on disk. */
static bool pledge_release(struct payloads *p, const struct digest *digest)
{
    struct payload_pledge *g = pledge_find(p, digest);
    bool stored = g != nullptr && g->stored;
    if (g != nullptr && g->count-- <= 1) {
        pledge_free(p, g);
    }
    return stored;
}

static void pledges_expire(struct payloads *p, uint64_t now_us)
{
    struct payload_pledge *g, *next;
    HASH_ITER(hh, p->pledges, g, next) {
        if (now_us >= g->expires_us) {
            pledge_free(p, g);
        }
    }
}

/* ---- Missing ---- */

static struct payload_missing *missing_find(const struct payloads *p, const struct digest *digest)
{
    struct payload_missing *x;
    HASH_FIND(hh, p->missing, digest, sizeof *digest, x);
    return x;
}

static void missing_free(struct payloads *p, struct payload_missing *x)
{
    if (!x->gone) {
        x->gone = true;
        p->missing_count -= x->confirmed;
        HASH_DEL(p->missing, x);
    }
    if (!x->looking) {
        mem_free(x);
    }
}

static void missing_confirm(struct payloads *p, struct payload_missing *x, uint64_t due_us)
{
    p->missing_count += !x->confirmed;
    x->confirmed = true;
    x->due_us = due_us;
}

static struct payload_missing *missing_put(struct payloads *p, const struct digest *digest,
                                           uint64_t due_us)
{
    struct payload_missing *x = missing_find(p, digest);
    if (x == nullptr) {
        x = mem_must(mem_zalloc(1, sizeof *x));
        x->p = p;
        x->digest = *digest;
        x->due_us = due_us;
        HASH_ADD(hh, p->missing, digest, sizeof x->digest, x);
    }
    return x;
}

void keep_lacking(struct payloads *p, const struct digest *digest)
{
    uint64_t now_us = p->env.now_us(p->env.data);
    missing_confirm(p, missing_put(p, digest, now_us), now_us);
}

void keep_not_found(struct payloads *p, const struct digest *digest)
{
    if (p->env.is_named(p->env.data, digest)) {
        (void)missing_put(p, digest, p->env.now_us(p->env.data));
    }
}

/* Returns false when no further fetch can start. */
static bool missing_ask_for(struct payloads *p, bool was_lost, uint64_t now_us)
{
    for (struct payload_missing *x = p->missing; x != nullptr; x = x->hh.next) {
        if (x->looking || !x->confirmed || now_us < x->due_us || x->was_lost != was_lost) {
            continue;
        }
        if (!fetch_start(p, &x->digest, true)) {
            return false;
        }
        x->due_us = now_us + (uint64_t)MISSING_RETRY_MS * 1000;
    }
    return true;
}

/* Asks others for as much as may be fetched at once. Lost payloads come last. */
static void missing_ask(struct payloads *p, uint64_t now_us)
{
    if (missing_ask_for(p, false, now_us)) {
        (void)missing_ask_for(p, true, now_us);
    }
}

void keep_seen_elsewhere(struct payloads *p, const struct digest *digest)
{
    struct payload_missing *x = missing_find(p, digest);
    if (x != nullptr) {
        x->lost = x->was_lost = false;
    }
}

void keep_fetched(struct payloads *p, const struct digest *digest, bool found, bool lost)
{
    struct payload_missing *x = missing_find(p, digest);
    if (x != nullptr && found) {
        missing_free(p, x);
        missing_ask(p, p->env.now_us(p->env.data));
    } else if (x != nullptr) {
        x->retry_ms = x->retry_ms == 0 ? MISSING_RETRY_MS_MIN : 2 * x->retry_ms;
        x->retry_ms = x->retry_ms < MISSING_RETRY_MS ? x->retry_ms : MISSING_RETRY_MS;
        missing_confirm(p, x, payloads_after(p, x->retry_ms));
        x->lost = lost;
        HASH_DEL(p->missing, x); /* The others get their turn first. */
        HASH_ADD(hh, p->missing, digest, sizeof x->digest, x);
        if (lost && !x->was_lost) {
            x->was_lost = true;
            (void)missing_ask_for(p, false, p->env.now_us(p->env.data));
        }
    }
}

bool payloads_lost(struct payloads *p, const struct digest *payload)
{
    struct payloads_other others[PAYLOADS_OTHERS_MAX];
    const struct payload_missing *x = missing_find(p, payload);
    if ((x != nullptr && x->lost) || p->env.others(p->env.data, others) == 0) {
        return true;
    }
    keep_lacking(p, payload);
    return false;
}

void payloads_report(const struct payloads *p, struct member_report *r)
{
    r->complete_index = p->reconciled ? r->complete_index : 0;
    r->payloads_missing = 0;
    r->payloads_lost = 0;
    for (const struct payload_missing *x = p->missing; x != nullptr; x = x->hh.next) {
        /* A backup may ask for a payload that the state has dropped since. */
        if (!p->env.is_named(p->env.data, &x->digest)) {
            continue;
        }
        r->payloads_missing += x->confirmed;
        r->payloads_lost += x->was_lost;
        if (!x->was_lost && x->after_index < r->complete_index) {
            r->complete_index = x->after_index;
        }
    }
}

static void on_looked(struct payload_op *op)
{
    struct payload_missing *x = op->owner;
    struct payloads *p = x->p;
    x->looking = false;
    if (x->gone || p->closing || status_is_ok(op->status)) {
        missing_free(p, x);
        return;
    }
    missing_confirm(p, x, p->env.now_us(p->env.data));
}

/* Looks for what was named. */
static void missing_look(struct payloads *p, uint64_t now_us)
{
    size_t left = LOOKS_MAX;
    struct payload_missing *x, *next;
    HASH_ITER(hh, p->missing, x, next) {
        if (left == 0) {
            return;
        }
        if (x->looking || x->confirmed || now_us < x->due_us) {
            continue;
        }
        left--;
        x->looking = true;
        x->op = (struct payload_op){
            .kind = PAYLOAD_OP_HAS, .digest = x->digest, .done = on_looked, .owner = x};
        payload_io_do(p->io, &x->op);
    }
}

/* ---- Doomed ---- */

static struct payload_doomed *doomed_find(const struct payloads *p, const struct digest *digest)
{
    struct payload_doomed *d;
    HASH_FIND(hh, p->doomed, digest, sizeof *digest, d);
    return d;
}

static void doomed_free(struct payloads *p, struct payload_doomed *d)
{
    HASH_DEL(p->doomed, d);
    mem_free(d);
}

static void doom(struct payloads *p, const struct digest *digest, bool orphan)
{
    struct payload_doomed *d = doomed_find(p, digest);
    if (d != nullptr) {
        return;
    }
    d = mem_must(mem_zalloc(1, sizeof *d));
    d->p = p;
    d->digest = *digest;
    d->orphan = orphan;
    d->due_us = payloads_after(p, paced(p, p->config.drop_ms));
    HASH_ADD(hh, p->doomed, digest, sizeof d->digest, d);
}

static void on_deleted(struct payload_op *op)
{
    struct payload_doomed *d = op->owner;
    struct payloads *p = d->p;
    if (!p->closing && !status_is_ok(op->status)) {
        LOG_ERROR("a payload cannot be deleted", LOG_STR("why", op->message.text));
    }
    p->stats.deleted += status_is_ok(op->status);
    p->sync_due = true;
    doomed_free(p, d);
}

static void on_synced(struct payload_op *op)
{
    struct payloads *p = op->owner;
    p->syncing = false;
    if (!p->closing && !status_is_ok(op->status)) {
        LOG_ERROR("deletions of payloads cannot be synced", LOG_STR("why", op->message.text));
        p->sync_due = true;
        p->sync_us = payloads_after(p, SYNC_RETRY_MS);
    }
    mem_free(op);
}

static void sync_step(struct payloads *p, uint64_t now_us)
{
    const struct digest none = {};
    struct payload_op *op = p->syncing || !p->sync_due || now_us < p->sync_us
                                ? nullptr
                                : payload_op_new(PAYLOAD_OP_SYNC, &none, nullptr, on_synced, p);
    if (op != nullptr) {
        p->syncing = true;
        p->sync_due = false;
        payload_io_do(p->io, op);
    }
}

static void doomed_step(struct payloads *p, uint64_t now_us)
{
    uint64_t settled_us = now_us - p->unsettled_us,
             settle_us = (uint64_t)paced(p, p->config.settle_ms * ORPHAN_SETTLE_FACTOR) * 1000 /
                         ORPHAN_SETTLE_FACTOR;
    size_t left = DELETES_MAX;
    struct payload_doomed *d, *next;
    HASH_ITER(hh, p->doomed, d, next) {
        /* The table is in the order of the due times, and deletions under way count too. */
        if (left == 0 || settled_us < settle_us || now_us < d->due_us) {
            return;
        }
        left -= d->deleting;
        if (d->deleting || pledge_find(p, &d->digest) != nullptr ||
            (d->orphan && settled_us < settle_us * ORPHAN_SETTLE_FACTOR) ||
            p->env.in_use(p->env.data, &d->digest)) {
            continue;
        }
        left--;
        d->deleting = true;
        d->op = (struct payload_op){
            .kind = PAYLOAD_OP_DELETE, .digest = d->digest, .done = on_deleted, .owner = d};
        payload_io_do(p->io, &d->op);
    }
}

/* ---- Comparing state and store ---- */

/* What a command named or dropped while a comparison was under way. */
struct changed {
    struct digest digest;
    UT_hash_handle hh;
};

struct payload_reconcile {
    struct payloads *p;
    struct payload_op op;
    struct digests named, orphans, missing; /* named: sorted on the thread */
    bool *found;                            /* of named */
    int64_t old_s;                          /* put before this Unix time: old */
    struct changed *changed;
    bool cancelled; /* the state was replaced meanwhile */
    struct status status, renamed;
    struct errmsg message, why_not_renamed;
};

static void reconcile_free(struct payload_reconcile *r)
{
    struct changed *c, *next;
    HASH_ITER(hh, r->changed, c, next) {
        HASH_DEL(r->changed, c);
        mem_free(c);
    }
    digests_close(&r->named);
    digests_close(&r->orphans);
    digests_close(&r->missing);
    mem_free(r->found);
    mem_free(r);
}

static void reconcile_changed(struct payloads *p, const struct digest *digest)
{
    struct changed *c = nullptr;
    if (p->reconcile == nullptr) {
        return;
    }
    HASH_FIND(hh, p->reconcile->changed, digest, sizeof *digest, c);
    if (c == nullptr) {
        c = mem_must(mem_zalloc(1, sizeof *c));
        c->digest = *digest;
        HASH_ADD(hh, p->reconcile->changed, digest, sizeof c->digest, c);
    }
}

static bool look_at(void *data, const struct digest *digest, uint64_t, int64_t written_s)
{
    struct payload_reconcile *r = data;
    const struct digest *named = digests_find(&r->named, digest);
    if (named != nullptr) {
        r->found[named - r->named.items] = true;
    } else if (written_s < r->old_s && !status_is_ok(digests_add(&r->orphans, digest))) {
        r->status = status_fail(&r->message, STATUS_NOMEM, "out of memory");
        return false;
    }
    return true;
}

/* On a thread. */
static void reconcile_work(void *owner)
{
    struct payload_reconcile *r = owner;
    digests_sort(&r->named);
    r->found = mem_zalloc(r->named.count, sizeof *r->found);
    if (r->found == nullptr) {
        r->status = status_fail(&r->message, STATUS_NOMEM, "out of memory");
        return;
    }
    r->renamed = payload_store_rename(r->p->store, &r->why_not_renamed);
    struct status status = payload_store_each(r->p->store, look_at, r, &r->message);
    r->status = status_is_ok(r->status) ? status : r->status;
    for (size_t i = 0; i < r->named.count && status_is_ok(r->status); i++) {
        if (!r->found[i] && !status_is_ok(digests_add(&r->missing, &r->named.items[i]))) {
            r->status = status_fail(&r->message, STATUS_NOMEM, "out of memory");
        }
    }
}

static bool was_changed(const struct payload_reconcile *r, const struct digest *digest)
{
    struct changed *c;
    HASH_FIND(hh, r->changed, digest, sizeof *digest, c);
    return c != nullptr;
}

static void reconcile_take(struct payloads *p, const struct payload_reconcile *r)
{
    uint64_t now_us = p->env.now_us(p->env.data);
    size_t orphans = 0, missing = 0;
    for (size_t i = 0; i < r->orphans.count; i++) {
        if (!was_changed(r, &r->orphans.items[i])) {
            doom(p, &r->orphans.items[i], true);
            orphans++;
        }
    }
    for (size_t i = 0; i < r->missing.count; i++) {
        if (!was_changed(r, &r->missing.items[i])) {
            struct payload_missing *x = missing_put(p, &r->missing.items[i], now_us);
            if (!x->confirmed && !x->looking) {
                missing_confirm(p, x, now_us);
            }
            missing++;
        }
    }
    if (orphans > 0 || missing > 0) {
        LOG_INFO("payloads compared with the state", LOG_UINT("named", r->named.count),
                 LOG_UINT("missing", missing), LOG_UINT("orphans", orphans));
    }
}

static void on_reconciled(struct payload_op *op)
{
    struct payload_reconcile *r = op->owner;
    struct payloads *p = r->p;
    p->reconcile = nullptr;
    if (status_is_ok(op->status) && !p->closing) {
        p->reconciled_us = p->env.now_us(p->env.data);
        if (!status_is_ok(r->renamed)) { /* They are found by both names: the comparison counts. */
            LOG_ERROR("payload file names still reveal their digests",
                      LOG_STR("why", r->why_not_renamed.text));
        }
        if (r->cancelled) {
            p->reconcile_due = true;
        } else if (status_is_ok(r->status)) {
            p->reconciled = true;
            reconcile_take(p, r);
        } else {
            LOG_ERROR("payloads cannot be compared with the state",
                      LOG_STR("why", r->message.text));
        }
    }
    reconcile_free(r);
}

static void add_named(void *arg, const struct digest *payload)
{
    struct payload_reconcile *r = arg;
    if (!status_is_ok(digests_add(&r->named, payload))) {
        r->cancelled = true;
    }
}

/* The named ones alone are collected on the loop. */
static void reconcile_step(struct payloads *p, uint64_t now_us, bool settled)
{
    const uint64_t every_ms = paced(p, p->reconciled ? p->config.reconcile_ms : SYNC_RETRY_MS);
    bool due = p->reconcile_due || now_us - p->reconciled_us >= every_ms * 1000;
    if (!due || !settled || p->reconcile != nullptr) {
        return;
    }
    p->reconcile_due = false;
    p->reconciled_us = now_us;
    struct payload_reconcile *r = mem_zalloc(1, sizeof *r);
    if (r == nullptr) {
        return;
    }
    r->p = p;
    r->status = status_ok();
    r->renamed = status_ok();
    r->old_s = (int64_t)time(nullptr) - (int64_t)(paced(p, p->config.orphan_ms) / 1000);
    p->env.each_named(p->env.data, add_named, r);
    r->op = (struct payload_op){
        .kind = PAYLOAD_OP_CALL, .call = reconcile_work, .done = on_reconciled, .owner = r};
    p->reconcile = r;
    payload_io_do(p->io, &r->op);
}

/* ---- Events ---- */

/* Ends a pledge whose puts were all withdrawn. A file that was here before them stays. */
static void pledge_settle(struct payloads *p, struct payload_pledge *g)
{
    if (g->count > 0 || g->writing > 0 || g->refused || p->closing) {
        return;
    }
    if (g->created && !p->env.is_named(p->env.data, &g->digest)) {
        cache_drop(p, &g->digest);
        doom(p, &g->digest, false);
    }
    pledge_free(p, g);
}

void keep_put_ended(struct payloads *p, const struct payload_op *put)
{
    struct payload_pledge *g = pledge_find(p, &put->digest);
    struct payload_missing *x = missing_find(p, &put->digest);
    if (x != nullptr && status_is_ok(put->status) && doomed_find(p, &put->digest) == nullptr) {
        missing_free(p, x);
    }
    if (g != nullptr) {
        g->writing -= g->writing > 0;
        g->stored = g->stored || status_is_ok(put->status);
        g->created = g->created || (status_is_ok(put->status) && !put->existed);
        pledge_settle(p, g);
    }
}

void keep_withdrawn(struct payloads *p, const struct digest *digest)
{
    struct payload_pledge *g = pledge_find(p, digest);
    if (g != nullptr) {
        g->count -= g->count > 0;
        pledge_settle(p, g);
    }
}

void payloads_named(struct payloads *p, const struct digest *payload)
{
    if (p->closing || digest_is_zero(payload)) {
        return;
    }
    reconcile_changed(p, payload);
    struct payload_doomed *d = doomed_find(p, payload);
    if (d != nullptr && !d->deleting) {
        doomed_free(p, d);
    }
    struct payload_pledge *g = pledge_find(p, payload);
    if (g != nullptr) {
        g->refused = false;
    }
    /* The replay of the log names every payload. The first comparison covers those, but not the
     * payloads that are named while it runs. */
    if (pledge_release(p, payload) || (!p->reconciled && p->reconcile == nullptr)) {
        return;
    }
    struct payload_missing *x = missing_find(p, payload);
    if (x == nullptr || x->was_lost) { /* The same bytes may have been stored again elsewhere. */
        x = missing_put(p, payload, payloads_after(p, p->config.check_ms));
        x->after_index = p->env.index(p->env.data) - 1;
        x->lost = x->was_lost = false;
    }
}

/* A command does not say whether its put came here, so the pledge may be that of another command
 * with the same payload, which is still to come. */
void payloads_refused(struct payloads *p, const struct digest *payload)
{
    struct payload_pledge *g = p->closing ? nullptr : pledge_find(p, payload);
    if (g == nullptr) {
        return;
    }
    if (!g->refused &&
        (doomed_find(p, payload) != nullptr || p->env.is_named(p->env.data, payload))) {
        (void)pledge_release(p, payload); /* An invocation decides when the file goes. */
        return;
    }
    g->count -= g->count > 0;
    if (!g->refused) {
        g->refused = true;
        doom(p, payload, true);
    }
}

void payloads_dropped(struct payloads *p, const struct digest *payload)
{
    if (p->closing) {
        return;
    }
    reconcile_changed(p, payload);
    cache_drop(p, payload);
    struct payload_missing *x = missing_find(p, payload);
    if (x != nullptr) {
        missing_free(p, x);
    }
    doom(p, payload, false);
}

void payloads_restored(struct payloads *p)
{
    struct payload_doomed *d, *next_doomed;
    struct payload_missing *x, *next_missing;
    HASH_ITER(hh, p->doomed, d, next_doomed) {
        if (!d->deleting) {
            doomed_free(p, d);
        }
    }
    HASH_ITER(hh, p->missing, x, next_missing) {
        missing_free(p, x);
    }
    if (p->reconcile != nullptr) {
        p->reconcile->cancelled = true;
    }
    p->reconcile_due = true;
    p->reconciled = false;
    p->unsettled_us = p->env.now_us(p->env.data);
}

void keep_maintain(struct payloads *p)
{
    uint64_t now_us = p->env.now_us(p->env.data);
    if (now_us - p->maintained_us < (uint64_t)MAINTAIN_MS * 1000) {
        return;
    }
    p->maintained_us = now_us;
    bool settled = p->env.settled(p->env.data);
    if (!settled) {
        p->unsettled_us = now_us;
    }
    if (!p->names_keyed && p->env.names_keyed(p->env.data)) {
        payload_store_key_names(p->store);
        p->names_keyed = true;
        p->reconcile_due = true; /* It renames what is there. */
    }
    pledges_expire(p, now_us);
    reconcile_step(p, now_us, settled);
    missing_look(p, now_us);
    missing_ask(p, now_us);
    doomed_step(p, now_us);
    sync_step(p, now_us);
}

/* After the io: no operation holds anything. */
void keep_close(struct payloads *p)
{
    struct payload_pledge *g, *next_pledge;
    struct payload_doomed *d, *next_doomed;
    struct payload_missing *x, *next_missing;
    HASH_ITER(hh, p->pledges, g, next_pledge) {
        pledge_free(p, g);
    }
    HASH_ITER(hh, p->doomed, d, next_doomed) {
        doomed_free(p, d);
    }
    HASH_ITER(hh, p->missing, x, next_missing) {
        missing_free(p, x);
    }
    CHECK(p->reconcile == nullptr);
}
