#include "scheduler/server/deploy/upload_tickets.h"

#include "common/check.h"
#include "common/share.h"

#include <inttypes.h>
#include <openssl/crypto.h>
#include <openssl/rand.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <utlist.h>

#define NO_TICKET "the upload has ended, or this scheduler is not the leader"

struct upload_ticket {
    struct digest number;
    struct identity holder;
    struct access_scope space;
    uint64_t left_bytes;
    _Atomic uint64_t charged_bytes;
    struct upload_ticket *prev, *next;
};

struct upload_tickets {
    pthread_mutex_t lock;
    pthread_cond_t batch_ended;
    struct upload_ticket *tickets;
    struct upload_batch *batches;
    struct digests arrivals;
};

struct status upload_tickets_open(struct upload_tickets **out, struct errmsg *msg)
{
    struct upload_tickets *all = mem_zalloc(1, sizeof *all);
    if (all == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    CHECK(pthread_mutex_init(&all->lock, nullptr) == 0);
    CHECK(pthread_cond_init(&all->batch_ended, nullptr) == 0);
    *out = all;
    return status_ok();
}

void upload_tickets_close(struct upload_tickets *all)
{
    if (all == nullptr) {
        return;
    }
    CHECK(all->tickets == nullptr);
    CHECK(all->batches == nullptr);
    (void)pthread_cond_destroy(&all->batch_ended);
    (void)pthread_mutex_destroy(&all->lock);
    digests_close(&all->arrivals);
    mem_free(all);
}

static void lock(struct upload_tickets *all)
{
    CHECK(pthread_mutex_lock(&all->lock) == 0);
}

static void unlock(struct upload_tickets *all)
{
    CHECK(pthread_mutex_unlock(&all->lock) == 0);
}

static bool is_holder(const struct upload_ticket *t, const struct identity *peer)
{
    return t->holder.role == peer->role && strcmp(t->holder.name.text, peer->name.text) == 0;
}

/* ---- For the loop ---- */

struct upload_ticket *upload_ticket_issue(struct upload_tickets *all, const struct identity *holder,
                                          const struct access_scope *space, uint64_t bytes)
{
    struct upload_ticket *t = mem_zalloc(1, sizeof *t);
    if (t == nullptr || RAND_bytes(t->number.v, DIGEST_BYTES) != 1) {
        mem_free(t);
        return nullptr;
    }
    t->holder = *holder;
    t->space = *space;
    t->left_bytes = bytes;
    lock(all);
    DL_APPEND(all->tickets, t);
    unlock(all);
    return t;
}

const struct digest *upload_ticket_number(const struct upload_ticket *t)
{
    return &t->number;
}

uint64_t upload_ticket_settle(struct upload_ticket *t)
{
    return atomic_exchange(&t->charged_bytes, 0);
}

uint64_t upload_ticket_revoke(struct upload_tickets *all, struct upload_ticket *t)
{
    lock(all);
    DL_DELETE(all->tickets, t);
    unlock(all);
    const uint64_t charged = upload_ticket_settle(t);
    mem_free(t);
    return charged;
}

bool upload_tickets_held_by(struct upload_tickets *all, const struct identity *peer)
{
    lock(all);
    const struct upload_ticket *t = all->tickets;
    while (t != nullptr && !is_holder(t, peer)) {
        t = t->next;
    }
    unlock(all);
    return t != nullptr;
}

struct digests upload_tickets_take_arrivals(struct upload_tickets *all)
{
    lock(all);
    const struct digests taken = all->arrivals;
    all->arrivals = (struct digests){.count = 0};
    unlock(all);
    return taken;
}

/* ---- For lanes ---- */

static struct upload_ticket *ticket_find(const struct upload_tickets *all,
                                         const struct identity *peer, const struct digest *number)
{
    for (struct upload_ticket *t = all->tickets; t != nullptr; t = t->next) {
        if (is_holder(t, peer) && CRYPTO_memcmp(t->number.v, number->v, DIGEST_BYTES) == 0) {
            return t;
        }
    }
    return nullptr;
}

static bool batch_fits(const struct upload_tickets *all, const struct access_scope *space)
{
    struct share_use use = {.own = 1, .total = 1};
    for (const struct upload_batch *b = all->batches; b != nullptr; b = b->next) {
        use.own += strcmp(b->space.text, space->text) == 0;
        use.total++;
    }
    return share_fits(use, UPLOAD_BATCHES_MAX);
}

struct status upload_batch_begin(struct upload_tickets *all, struct upload_batch *batch,
                                 const struct identity *peer, const struct digest *number,
                                 struct errmsg *msg)
{
    lock(all);
    const struct upload_ticket *t = ticket_find(all, peer, number);
    if (t == nullptr) {
        unlock(all);
        return status_fail(msg, STATUS_DENIED, NO_TICKET);
    }
    batch->space = t->space;
    while (!batch_fits(all, &batch->space)) {
        CHECK(pthread_cond_wait(&all->batch_ended, &all->lock) == 0);
    }
    DL_APPEND(all->batches, batch);
    unlock(all);
    return status_ok();
}

struct status upload_tickets_charge(struct upload_tickets *all, const struct identity *peer,
                                    const struct digest *number, uint64_t bytes, struct errmsg *msg)
{
    struct status s = status_ok();
    lock(all);
    struct upload_ticket *t = ticket_find(all, peer, number);
    if (t == nullptr) {
        s = status_fail(msg, STATUS_DENIED, NO_TICKET);
    } else if (bytes > t->left_bytes) {
        s = status_fail(msg, STATUS_LIMIT,
                        "the chunk has %" PRIu64 " bytes, and the upload has reserved only %" PRIu64
                        " more",
                        bytes, t->left_bytes);
    } else {
        t->left_bytes -= bytes;
        t->charged_bytes += bytes;
    }
    unlock(all);
    return s;
}

void upload_batch_end(struct upload_tickets *all, struct upload_batch *batch,
                      const struct digest *stored, size_t count)
{
    lock(all);
    DL_DELETE(all->batches, batch);
    CHECK(pthread_cond_broadcast(&all->batch_ended) == 0);
    for (size_t i = 0; i < count && all->arrivals.count < UPLOAD_ARRIVALS_MAX; i++) {
        (void)!status_is_ok(digests_add(&all->arrivals, &stored[i]));
    }
    unlock(all);
}
