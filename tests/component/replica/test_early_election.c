/* Elections after closed connections, with real replicas under the virtual clock. */
#include "common/mem.h"
#include "simulations/raft/sim_io.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <stdio.h>
#include <cmocka.h>

enum { IDS = 7, PACKETS_MAX = 512, SEEDS = 40, ELECTION_MS = 500, SOON_MS = 60 };

struct packet {
    uint64_t from, to;
    void *data;
    size_t size;
};

struct node {
    struct net *net;
    struct replica *replica;
    uint64_t id;
};

/* A packet takes one millisecond. */
struct net {
    struct sim_raft *world;
    struct replica_member members[IDS];
    struct node nodes[IDS]; /* by id */
    uint64_t count;
    struct packet packets[PACKETS_MAX];
    size_t packets_count;
    bool cut[IDS][IDS];
    uint64_t leader, term; /* the first ones */
};

static void on_send(void *data, uint64_t to, const char *, bool, struct bytes message)
{
    const struct node *from = data;
    struct net *n = from->net;
    assert_true(n->packets_count < PACKETS_MAX);
    n->packets[n->packets_count++] =
        (struct packet){from->id, to, mem_must(mem_dup(message.data, message.size)), message.size};
}

static void on_apply(void *, uint64_t, uint64_t, struct bytes)
{
}

static void on_proposed(void *, uint64_t, struct status, uint64_t)
{
}

static void on_role(void *, const struct replica_status *)
{
}

static void *on_pin(void *)
{
    return nullptr;
}

static struct status on_encode(void *, const void *, struct parts *)
{
    return status_of(STATUS_INTERNAL);
}

static void on_unpin(void *, void *)
{
}

static struct status on_restore(void *, struct bytes)
{
    return status_of(STATUS_CORRUPT);
}

static void on_fatal(void *, const char *why)
{
    fail_msg("%s", why);
}

static void run(struct net *n, uint64_t ms)
{
    for (; ms > 0; ms--) {
        for (size_t i = 0; i < n->packets_count; i++) {
            const struct packet *p = &n->packets[i];
            struct replica *to = n->nodes[p->to].replica;
            if (to != nullptr && !n->cut[p->from][p->to] && !n->cut[p->to][p->from]) {
                assert_true(status_is_ok(replica_receive(to, p->from, n->members[p->from].address,
                                                         bytes_of(p->data, p->size))));
            }
            mem_free(p->data);
        }
        n->packets_count = 0;
        sim_raft_advance(n->world, sim_raft_now_us(n->world) + 1000);
    }
}

/* 0: none. */
static uint64_t leader_of(const struct net *n)
{
    for (uint64_t id = 1; id <= n->count; id++) {
        if (n->nodes[id].replica != nullptr && replica_status(n->nodes[id].replica).leader) {
            return id;
        }
    }
    return 0;
}

static uint64_t term_of(const struct net *n, uint64_t id)
{
    return replica_status(n->nodes[id].replica).term;
}

/* The members without a vote have the lowest ids. Returns once a leader is established. */
static struct net *net_new(uint64_t seed, uint64_t voters, uint64_t standbys)
{
    struct net *n = mem_must(mem_zalloc(1, sizeof *n));
    n->world = sim_raft_new(seed);
    n->count = voters + standbys;
    for (uint64_t id = 1; id <= n->count; id++) {
        n->members[id] = (struct replica_member){
            .id = id, .role = id <= standbys ? REPLICA_STANDBY : REPLICA_VOTER};
        (void)snprintf(n->members[id].address, sizeof n->members[id].address, "sim:%u",
                       (unsigned)id);
    }
    for (uint64_t id = 1; id <= n->count; id++) {
        n->nodes[id] = (struct node){.net = n, .id = id};
        const struct replica_config config = {
            .id = id, .address = n->members[id].address, .election_timeout_ms = ELECTION_MS};
        const struct replica_events events = {.data = &n->nodes[id],
                                              .send = on_send,
                                              .on_apply = on_apply,
                                              .on_proposed = on_proposed,
                                              .on_role = on_role,
                                              .snapshot_pin = on_pin,
                                              .snapshot_encode = on_encode,
                                              .snapshot_unpin = on_unpin,
                                              .restore = on_restore,
                                              .on_fatal = on_fatal};
        assert_true(
            status_is_ok(sim_raft_bootstrap(n->world, &config, &n->members[1], n->count, nullptr)));
        assert_true(status_is_ok(
            replica_open_sim(&n->nodes[id].replica, n->world, &config, &events, nullptr)));
        run(n, 7); /* Real members do not tick at the same moment. */
    }
    run(n, 10 * ELECTION_MS + seed);
    n->leader = leader_of(n);
    assert_int_not_equal(n->leader, 0);
    n->term = term_of(n, n->leader);
    return n;
}

static void net_free(struct net *n)
{
    sim_raft_free(n->world);
    for (size_t i = 0; i < n->packets_count; i++) {
        mem_free(n->packets[i].data);
    }
    mem_free(n);
}

/* The id of the first leader's k-th follower, from 0. */
static uint64_t follower(const struct net *n, uint64_t k)
{
    return k + 1 < n->leader ? k + 1 : k + 2;
}

static void leader_dies(struct net *n)
{
    sim_raft_crash(n->world, n->leader);
    n->nodes[n->leader].replica = nullptr;
    run(n, 1);
}

static void notices(struct net *n, uint64_t k)
{
    (void)replica_member_closed(n->nodes[follower(n, k)].replica, n->leader);
}

static void assert_one_election_within(struct net *n, uint64_t ms)
{
    run(n, ms);
    assert_int_not_equal(leader_of(n), 0);
    assert_int_equal(term_of(n, leader_of(n)), n->term + 1);
}

static void a_dead_leader_is_replaced_long_before_the_timeout(void **)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct net *n = net_new(seed, seed % 2 == 0 ? 3 : 5, seed % 3 == 0);
        leader_dies(n);
        for (uint64_t k = 0; k + 1 < n->count; k++) {
            notices(n, k);
        }
        assert_one_election_within(n, SOON_MS);
        net_free(n);
    }
}

/* Whatever the delay, the two neither wait for a timeout nor split the vote. */
static void followers_that_notice_at_different_times_elect_once(void **)
{
    for (uint64_t seed = 0; seed < 2 * SEEDS; seed++) {
        struct net *n = net_new(seed + 1, 3, 0);
        leader_dies(n);
        notices(n, seed % 2);
        run(n, seed / 2);
        notices(n, 1 - seed % 2);
        assert_one_election_within(n, SOON_MS);
        net_free(n);
    }
}

static void the_follower_with_the_longer_log_wins_out_of_turn(void **)
{
    struct net *n = net_new(1, 3, 0);
    n->cut[n->leader][follower(n, 0)] = true;
    assert_true(status_is_ok(replica_propose(n->nodes[n->leader].replica, 1, bytes_of("x", 1))));
    run(n, 20);
    leader_dies(n);
    notices(n, 0);
    notices(n, 1);
    assert_one_election_within(n, SOON_MS);
    assert_int_equal(leader_of(n), follower(n, 1));
    net_free(n);
}

static void beside_a_voter_that_notices_nothing_the_election_takes_one_timeout(void **)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct net *n = net_new(seed, 3, 0);
        leader_dies(n);
        notices(n, seed % 2);
        assert_one_election_within(n, ELECTION_MS + SOON_MS);
        net_free(n);
    }
}

static void a_reset_of_a_minority_changes_no_term(void **)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct net *n = net_new(seed, seed % 2 == 0 ? 3 : 5, 0);
        for (uint64_t k = 0; k < n->count / 2; k++) {
            const uint64_t id = follower(n, (seed / 2 + k) % (n->count - 1));
            n->cut[n->leader][id] = true;
            assert_true(replica_member_closed(n->nodes[id].replica, n->leader));
        }
        run(n, seed * seed); /* until the connections are back: up to three timeouts */
        for (uint64_t id = 1; id <= n->count; id++) {
            n->cut[n->leader][id] = false;
        }
        run(n, 3 * ELECTION_MS);
        for (uint64_t id = 1; id <= n->count; id++) {
            assert_int_equal(term_of(n, id), n->term);
            assert_int_equal(replica_status(n->nodes[id].replica).leader_id, n->leader);
        }
        net_free(n);
    }
}

/* The first follower has heard the leader again when the second one asks. */
static void resets_one_after_the_other_change_no_term(void **)
{
    struct net *n = net_new(1, 3, 0);
    for (uint64_t k = 0; k < 20; k++) {
        notices(n, k % 2);
        run(n, SOON_MS);
    }
    assert_int_equal(leader_of(n), n->leader);
    assert_int_equal(term_of(n, n->leader), n->term);
    net_free(n);
}

static void only_the_connections_to_the_leader_count(void **)
{
    struct net *n = net_new(1, 3, 0);
    assert_false(replica_member_closed(n->nodes[follower(n, 0)].replica, follower(n, 1)));
    assert_false(replica_member_closed(n->nodes[n->leader].replica, follower(n, 0)));
    net_free(n);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_dead_leader_is_replaced_long_before_the_timeout),
        cmocka_unit_test(followers_that_notice_at_different_times_elect_once),
        cmocka_unit_test(the_follower_with_the_longer_log_wins_out_of_turn),
        cmocka_unit_test(beside_a_voter_that_notices_nothing_the_election_takes_one_timeout),
        cmocka_unit_test(a_reset_of_a_minority_changes_no_term),
        cmocka_unit_test(resets_one_after_the_other_change_no_term),
        cmocka_unit_test(only_the_connections_to_the_leader_count),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
