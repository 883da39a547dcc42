#include "scheduler/replica/early_election.h"

#include "scheduler/replica/guard_internal.h"

enum {
    TURNS_PER_HEARTBEAT = 4, /* between the first requests of two voters */
    ASKS_PER_HEARTBEAT = 2,
    /* A voter that notices no closed connection grants a pre-vote only after one timeout. */
    ELECTION_TIMEOUTS_MAX = 2,
};

static uint64_t now_of(struct guard *g)
{
    return g->io.time(&g->io);
}

static uint64_t heartbeat_part_ms(const struct raft *r, unsigned parts)
{
    return (r->heartbeat_timeout + parts - 1) / parts;
}

bool early_election_begin(struct early_election *e, struct guard *g, raft_id closed)
{
    struct raft *r = g->raft;
    if (r->state != RAFT_FOLLOWER || r->follower_state.current_leader.id != closed) {
        return false;
    }
    const uint64_t now_ms = now_of(g);
    if (now_ms - r->election_timer_start < r->election_timeout) {
        r->election_timer_start = now_ms - r->election_timeout;
    }
    bool votes = false;
    unsigned before = 0;
    for (unsigned i = 0; i < r->configuration.n; i++) {
        const struct raft_server *s = &r->configuration.servers[i];
        votes = votes || (s->role == RAFT_VOTER && s->id == r->id);
        before += s->role == RAFT_VOTER && s->id != closed && s->id < r->id;
    }
    *e = (struct early_election){
        .term = votes ? r->current_term : 0,
        .next_term = r->current_term + 1,
        .ask_ms = now_ms + before * heartbeat_part_ms(r, TURNS_PER_HEARTBEAT),
        .end_ms = now_ms + (uint64_t)r->election_timeout * ELECTION_TIMEOUTS_MAX};
    return true;
}

/* Ends the early election when its reason is gone. */
static bool goes_on(struct early_election *e, struct guard *g)
{
    if (e->term == 0) {
        return false;
    }
    const struct raft *r = g->raft;
    const uint64_t now_ms = now_of(g);
    const bool leaderless = r->state == RAFT_FOLLOWER
                                ? now_ms - r->election_timer_start >= r->election_timeout
                                : r->state == RAFT_CANDIDATE && r->candidate_state.in_pre_vote;
    if (!leaderless || r->current_term != e->term || now_ms >= e->end_ms) {
        e->term = 0;
    }
    return e->term != 0;
}

uint64_t early_election_step(struct early_election *e, struct guard *g)
{
    if (!goes_on(e, g)) {
        return 0;
    }
    struct raft *r = g->raft;
    const uint64_t now_ms = now_of(g);
    if (now_ms < e->ask_ms) {
        return e->ask_ms - now_ms;
    }
    if (g->unfinished > 0) {
        return 0; /* The guard allows no candidacy yet. The end of the write causes a step. */
    }
    /* libraft's randomized timeout is less than two election timeouts. */
    r->election_timer_start = now_ms - 2 * (uint64_t)r->election_timeout;
    guard_tick(g);
    e->ask_ms = now_ms + heartbeat_part_ms(r, ASKS_PER_HEARTBEAT);
    return e->ask_ms - now_ms;
}

bool early_election_contest(struct early_election *e, struct guard *g,
                            const struct raft_request_vote *request)
{
    struct raft *r = g->raft;
    if (!request->pre_vote || !goes_on(e, g) || request->term != e->term + 1 || g->unfinished > 0) {
        return false;
    }
    const uint64_t index = raft_last_index(r), term = guard_term_of(&r->log, index);
    const bool better = term != request->last_log_term     ? term > request->last_log_term
                        : index != request->last_log_index ? index > request->last_log_index
                                                           : r->id < request->candidate_id;
    /* The sender has lost the leader too, so it would grant a request now. */
    e->ask_ms = better ? 0 : now_of(g) + r->heartbeat_timeout;
    return better;
}

void early_election_rejected(const struct early_election *e, struct guard *g, raft_id member)
{
    struct raft *r = g->raft;
    if (r->state != RAFT_LEADER || r->current_term != e->next_term || now_of(g) >= e->end_ms) {
        return;
    }
    for (unsigned i = 0; i < r->configuration.n; i++) {
        if (r->configuration.servers[i].id == member) {
            r->leader_state.progress[i].last_send = now_of(g) - r->heartbeat_timeout;
        }
    }
}
