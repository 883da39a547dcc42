/* The steps of a stop, each bounded in time:
 *
 *     FLUSH     a leader commits the last usage, and the audit log's last counts
 *     TRANSFER  it transfers leadership, so that new calls are served at once
 *     CALLS     running calls end (scheduler/core/cluster/shutdown.h); elected again -> FLUSH
 *     RECOUNT   a leader without a successor commits the counts of those calls
 *     LINGER    the port is closed; clients that have just connected are sent to the leader
 *     FAREWELL  clients read their last answers and the farewell (proto/farewell.h) */
#include "scheduler/server/stopping.h"

#include "common/log.h"
#include "common/mem.h"
#include "proto/farewell.h"
#include "scheduler/core/cluster/shutdown.h"
#include "scheduler/core/stats/usage_totals.h"
#include "scheduler/server/archive/audit_files.h"
#include "scheduler/server/base/server_internal.h"
#include "scheduler/server/member_reports.h"

enum step { STEP_FLUSH, STEP_TRANSFER, STEP_CALLS, STEP_RECOUNT, STEP_LINGER, STEP_FAREWELL };

enum {
    /* Followers with stalled disks answer heartbeats and store nothing: a flush would not end. */
    FLUSH_MS = 5000,
    TRANSFERS_MAX = 3, /* Schedulers that stop together could pass leadership around for ever. */
    LINGER_MS = 100,
    ANSWERS_MS = 10000, /* for answers that wait for a slow connection */
    FAREWELL_MS = 1000, /* without progress; an idle client reads nothing */
};

struct stopping {
    enum step step;
    uint64_t since_us; /* when the step began */
    bool busy;         /* a flush or a transfer is under way */
    bool hurry;
    unsigned transfers;
    uint64_t transfer_term;
    uint64_t unsent_bytes;
};

static void step_enter(struct server *s, enum step step)
{
    s->stop->step = step;
    s->stop->since_us = server_now(s).mono_us;
}

static uint64_t step_ms(const struct server *s)
{
    return (server_now(s).mono_us - s->stop->since_us) / 1000;
}

static void on_flushed(struct server *s)
{
    s->stop->busy = false;
}

static void flush_begin(struct server *s, enum step step)
{
    step_enter(s, step);
    s->stop->busy = true;
    usage_flush(s->core, server_now(s));
    audit_files_flush(s, on_flushed);
}

static bool flush_is_over(struct server *s)
{
    if (s->stop->busy && step_ms(s) >= FLUSH_MS) {
        LOG_WARN("the audit log's last counts were not committed", LOG_UINT("waited_ms", FLUSH_MS));
        audit_files_flush_end(s);
    }
    return !s->stop->busy && (!usage_is_flushing(s->core) || step_ms(s) >= FLUSH_MS);
}

static void on_transferred(void *data, struct status status, const char *message)
{
    struct server *s = data;
    LOG_INFO("leadership handed over", LOG_STR("outcome", status_name(status.code)),
             LOG_STR("why", message));
    s->stop->busy = false;
}

/* Once in each term that this scheduler leads. */
static bool transfer_is_due(struct server *s)
{
    const struct replica_status st = replica_status(s->replica);
    return st.leader && st.term != s->stop->transfer_term && s->stop->transfers < TRANSFERS_MAX &&
           members_majority(s) > 1;
}

static void transfer_begin(struct server *s)
{
    step_enter(s, STEP_TRANSFER);
    if (transfer_is_due(s)) {
        s->stop->transfers++;
        s->stop->transfer_term = replica_status(s->replica).term;
        s->stop->busy = true;
        replica_transfer(s->replica, member_reports_successor(s), on_transferred, s);
    }
}

static void calls_begin(struct server *s)
{
    step_enter(s, STEP_CALLS);
    const struct core_stats stats = core_stats(s->core);
    if (stats.running > 0 || shutdown_former_calls(s->core) > 0) {
        LOG_INFO("waiting for running calls; a second signal ends the wait");
    }
}

static bool is_client(const struct session *p)
{
    return p->carrier == nullptr && (p->who.role == ROLE_USER || p->who.role == ROLE_WEB);
}

static size_t clients_count(const struct server *s, uint64_t *unsent_bytes)
{
    size_t count = 0;
    *unsent_bytes = 0;
    for (const struct session *p = s->sessions; p != nullptr; p = p->hh.next) {
        if (is_client(p)) {
            count++;
            *unsent_bytes += fair_queue_queued_bytes(&p->queue);
        }
    }
    return count;
}

static void farewell_send(struct server *s)
{
    const bool clean = shutdown_is_clean(s->core);
    const struct message m =
        farewell_make(core_is_leader(s->core) ? "" : members_leader_address(s));
    for (struct session *p = s->sessions; p != nullptr; p = p->hh.next) {
        if (is_client(p)) {
            if (fair_queue_flush(&p->queue) && clean) {
                session_send(s, p, &m);
            }
            link_close(p->link, true, "the scheduler stops");
        }
    }
    step_enter(s, STEP_FAREWELL);
}

static bool farewell_is_over(struct server *s)
{
    uint64_t unsent_bytes;
    const size_t clients = clients_count(s, &unsent_bytes);
    if (unsent_bytes != s->stop->unsent_bytes) {
        s->stop->unsent_bytes = unsent_bytes;
        step_enter(s, STEP_FAREWELL); /* The links end it after their own timeout at the latest. */
    }
    return clients == 0 || step_ms(s) >= FAREWELL_MS;
}

void stopping_begin(struct server *s)
{
    if (s->stop != nullptr) {
        s->stop->hurry = true;
        return;
    }
    s->stop = mem_must(mem_zalloc(1, sizeof *s->stop));
    flush_begin(s, STEP_FLUSH);
}

bool stopping_step(struct server *s)
{
    switch (s->stop->step) {
    case STEP_FLUSH:
        if (flush_is_over(s)) {
            transfer_begin(s);
        }
        break;
    case STEP_TRANSFER:
        if (!s->stop->busy) {
            calls_begin(s);
        }
        break;
    case STEP_CALLS:
        if (transfer_is_due(s)) {
            flush_begin(s, STEP_FLUSH);
        } else if (shutdown_step(s->core, server_now(s), s->stop->hurry)) {
            flush_begin(s, STEP_RECOUNT);
        }
        break;
    case STEP_RECOUNT:
        if (flush_is_over(s)) {
            link_hub_unlisten(s->hub);
            step_enter(s, STEP_LINGER);
        }
        break;
    case STEP_LINGER:
        if (step_ms(s) >= (s->answers.bytes > 0 ? ANSWERS_MS : LINGER_MS)) {
            farewell_send(s);
        }
        break;
    case STEP_FAREWELL:
        return farewell_is_over(s);
    }
    return false;
}

bool stopping_refuses_clients(const struct server *s)
{
    return s->stop != nullptr && s->stop->step == STEP_FAREWELL;
}

void stopping_close(struct server *s)
{
    mem_free(s->stop);
    s->stop = nullptr;
}
