#include "scheduler/replica/log_origin.h"

#include "proto/version.h"
#include "scheduler/replica/wire_head.h"

enum { FIRST_ENTRY = 1 }; /* the configuration that a bootstrap writes */

static void change(struct log_origin *o, const struct log_origin_record *to)
{
    o->failed = o->failed || !o->store(o->data, to);
    if (!o->failed) {
        o->record = *to;
        replica_catch_up(o->replica, to->catch_up_index);
        o->changed(o->data);
    }
}

static void change_kind(struct log_origin *o, enum cluster_id_kind kind)
{
    struct log_origin_record to = o->record;
    to.cluster.kind = kind;
    change(o, &to);
}

void log_origin_start(struct log_origin *o, struct id128 drawn)
{
    const struct replica_status st = replica_status(o->replica);
    if (o->record.cluster.kind == CLUSTER_ID_NONE) {
        uint32_t kind = st.last_index > FIRST_ENTRY ? CLUSTER_ID_UPGRADING : CLUSTER_ID_PROPOSED;
        change(o, &(struct log_origin_record){.cluster = {.id = drawn, .kind = kind}});
    } else if (!cluster_id_has_log(&o->record.cluster) && st.last_index > FIRST_ENTRY + st.term) {
        /* More than a barrier for each term: a build without IDs has written this log. */
        change_kind(o, CLUSTER_ID_UPGRADING);
    }
}

bool log_origin_meet(struct log_origin *o, const struct cluster_id *peer)
{
    const struct cluster_id *own = &o->record.cluster;
    if (peer->kind == CLUSTER_ID_NONE) {
        return false;
    }
    if (cluster_id_has_log(own) || !cluster_id_has_log(peer)) {
        return !cluster_id_conflicts(own, peer);
    }
    if (id_compare(own->id, peer->id) == 0) {
        change(o, &(struct log_origin_record){.cluster = *peer}); /* We took part in it. */
    } else if (own->kind == CLUSTER_ID_PROPOSED) {
        change_kind(o, CLUSTER_ID_WAITING);
    }
    return true;
}

static void catch_up_check(struct log_origin *o)
{
    if (o->record.catch_up_term != 0 &&
        replica_status(o->replica).commit_index >= o->record.catch_up_index) {
        change(o, &(struct log_origin_record){.cluster = o->record.cluster});
    }
}

/* The leader's ID replaces one that is not permanent. Raft itself rejects a deposed leader. */
static void follow(struct log_origin *o, const struct cluster_id *leader, const struct wire_head *m)
{
    const struct cluster_id *own = &o->record.cluster;
    bool joins = !cluster_id_has_log(own) && cluster_id_has_log(leader);
    if (cluster_id_is_permanent(own) || m->term < replica_status(o->replica).term) {
        return;
    }
    struct log_origin_record to = o->record;
    to.cluster = *leader;
    if (joins) {
        to.catch_up_term = m->term;
        to.catch_up_index = m->index;
    }
    if (!cluster_id_equal(own, &to.cluster)) {
        change(o, &to);
    }
}

static bool admits_leader(struct log_origin *o, const struct cluster_id *peer,
                          const struct wire_head *m)
{
    bool bootstrapping =
        o->record.cluster.kind == CLUSTER_ID_PROPOSED && peer->kind == CLUSTER_ID_PROPOSED;
    if (!bootstrapping && !cluster_id_has_log(peer)) {
        return false;
    }
    follow(o, peer, m);
    return true;
}

/* Whether the two may vote for each other, and count each other's answers. */
static bool are_equals(const struct log_origin *o, const struct cluster_id *peer)
{
    const struct cluster_id *own = &o->record.cluster;
    return cluster_id_has_log(own)
               ? cluster_id_has_log(peer)
               : own->kind == CLUSTER_ID_PROPOSED && peer->kind == CLUSTER_ID_PROPOSED;
}

static bool admits_candidate(const struct log_origin *o, const struct cluster_id *peer,
                             const struct wire_head *m)
{
    const struct log_origin_record *r = &o->record;
    return are_equals(o, peer) &&
           (m->log_term > r->catch_up_term ||
            (m->log_term == r->catch_up_term && m->index >= r->catch_up_index));
}

static bool admits(struct log_origin *o, uint64_t from_id, const struct cluster_id *peer,
                   const struct wire_head *m)
{
    switch (m->type) {
    case WIRE_APPEND:
    case WIRE_PART:
        return admits_leader(o, peer, m);
    case WIRE_VOTE:
        return admits_candidate(o, peer, m);
    case WIRE_APPEND_RESULT:
        if (m->rejected && m->index <= FIRST_ENTRY) {
            replica_member_emptied(o->replica, from_id);
        }
        /* A rejection may carry a higher term, which the leader has to learn. */
        return m->rejected || are_equals(o, peer);
    case WIRE_TIMEOUT_NOW:
        return are_equals(o, peer) && o->record.catch_up_term == 0;
    case WIRE_VOTE_RESULT:
    case WIRE_PART_ACK:
        break;
    }
    return are_equals(o, peer);
}

bool log_origin_admits(struct log_origin *o, uint64_t from_id, const struct cluster_id *peer,
                       struct bytes message)
{
    struct wire_head head;
    if (!log_origin_meet(o, peer)) {
        return false;
    }
    catch_up_check(o);
    /* The replica refuses and counts a malformed message. */
    bool admitted = !wire_peek(message, &head) || admits(o, from_id, peer, &head);
    return admitted && !o->failed;
}

bool log_origin_sends(struct log_origin *o, const struct cluster_id *peer, struct bytes message)
{
    const struct cluster_id *own = &o->record.cluster;
    struct wire_head head;
    catch_up_check(o);
    if (o->failed || cluster_id_conflicts(own, peer) || !wire_peek(message, &head)) {
        return false;
    }
    if (head.type == WIRE_VOTE) {
        return are_equals(o, peer) && o->record.catch_up_term == 0;
    }
    if (head.type == WIRE_APPEND || head.type == WIRE_PART) {
        return cluster_id_has_log(own) || are_equals(o, peer);
    }
    return true;
}

void log_origin_lead(struct log_origin *o, uint32_t cluster_version)
{
    struct log_origin_record to = {.cluster = o->record.cluster};
    if (!replica_status(o->replica).leader) {
        return;
    }
    if (!cluster_id_has_log(&to.cluster)) {
        to.cluster.kind = CLUSTER_ID_BOOTSTRAPPED;
    } else if (to.cluster.kind == CLUSTER_ID_UPGRADING && cluster_version >= VERSION_OLDEST) {
        to.cluster.kind = CLUSTER_ID_UPGRADED;
    }
    if (to.cluster.kind != o->record.cluster.kind || o->record.catch_up_term != 0) {
        change(o, &to);
    }
}
