#include "common/net/lane_internal.h"

#include "common/check.h"
#include "common/mem.h"
#include "common/net/link_fault.h"
#include "common/net/link_internal.h"

#include <string.h>
#include <sys/socket.h>
#include <utlist.h>

static void lock(struct lanes *lanes)
{
    CHECK(pthread_mutex_lock(&lanes->lock) == 0);
}

static void unlock(struct lanes *lanes)
{
    CHECK(pthread_mutex_unlock(&lanes->lock) == 0);
}

/* ---- On any thread ---- */

void lanes_hold(struct lanes *lanes)
{
    lock(lanes);
    lanes->references++;
    unlock(lanes);
}

void lanes_release(struct lanes *lanes)
{
    if (lanes == nullptr) {
        return;
    }
    lock(lanes);
    const bool is_last = --lanes->references == 0;
    unlock(lanes);
    if (!is_last) {
        return;
    }
    CHECK(lanes->all == nullptr);
    SSL_CTX_free(lanes->tls);
    CHECK(pthread_cond_destroy(&lanes->reviewed) == 0);
    CHECK(pthread_mutex_destroy(&lanes->lock) == 0);
    mem_free(lanes);
}

struct status lanes_tls_open(struct lane *l, const struct identity *expect, struct errmsg *msg)
{
    struct lanes *lanes = l->lanes;
    struct status s = status_of(STATUS_CANCELED);
    lock(lanes);
    if (lanes->wake != nullptr) {
        const struct tls_check check = {.cluster = lanes->cluster, .expect = *expect};
        s = tls_conn_open(&l->tls, lanes->tls, false, &check);
    }
    unlock(lanes);
    if (status_is_ok(s) && SSL_set_tlsext_host_name(l->tls.ssl, TLS_NAME_LANE) != 1) {
        s = status_of(STATUS_NOMEM);
    }
    if (!status_is_ok(s)) {
        return status_fail(msg, s.code, "%s", status_text(s.code));
    }
    return status_ok();
}

struct status lanes_add(struct lane *l, struct errmsg *msg)
{
    struct lanes *lanes = l->lanes;
    /* A busy lane would otherwise allocate its buffers for each record. */
    (void)SSL_clear_mode(l->tls.ssl, SSL_MODE_RELEASE_BUFFERS);
    lock(lanes);
    DL_APPEND(lanes->all, l);
    l->is_listed = true;
    if (lanes->wake == nullptr) {
        l->verdict = LANE_SHUT;
    } else if (l->link == nullptr && lanes->needs_review) {
        lanes->has_new = true;
        CHECK(uv_async_send(lanes->wake) == 0);
    } else {
        l->verdict = LANE_ACCEPTED;
    }
    while (l->verdict == LANE_NEW) {
        CHECK(pthread_cond_wait(&lanes->reviewed, &lanes->lock) == 0);
    }
    unlock(lanes);
    return lane_interruption(l, msg);
}

void lanes_remove(struct lane *l)
{
    if (!l->is_listed) {
        return;
    }
    lock(l->lanes);
    DL_DELETE(l->lanes->all, l);
    unlock(l->lanes);
}

/* ---- On the loop ---- */

struct lanes *lanes_new(void)
{
    struct lanes *lanes = mem_zalloc(1, sizeof *lanes);
    if (lanes == nullptr) {
        return nullptr;
    }
    CHECK(pthread_mutex_init(&lanes->lock, nullptr) == 0);
    CHECK(pthread_cond_init(&lanes->reviewed, nullptr) == 0);
    lanes->references = 1;
    return lanes;
}

struct lanes *link_hub_lanes(struct link_hub *hub)
{
    lanes_hold(hub->lanes);
    return hub->lanes;
}

void lanes_follow(struct link_hub *hub)
{
    struct lanes *lanes = hub->lanes;
    CHECK(SSL_CTX_up_ref(hub->tls) == 1);
    lock(lanes);
    SSL_CTX_free(lanes->tls);
    lanes->tls = hub->tls;
    lanes->cluster = hub->own.cluster;
    lanes->needs_review = hub->events.allow != nullptr;
    lanes->wake = hub->closing ? nullptr : &hub->wake;
    unlock(lanes);
}

/* The socket's shutdown wakes the lane's thread, and tells the peer. */
static void lane_end(struct lane *l, enum lane_verdict verdict)
{
    l->verdict = verdict;
    (void)shutdown(l->fd, SHUT_RDWR);
}

void lanes_shut(struct link_hub *hub)
{
    struct lanes *lanes = hub->lanes;
    lock(lanes);
    lanes->wake = nullptr;
    for (struct lane *l = lanes->all; l != nullptr; l = l->next) {
        lane_end(l, LANE_SHUT);
    }
    CHECK(pthread_cond_broadcast(&lanes->reviewed) == 0);
    unlock(lanes);
}

static bool is_allowed(const struct link_hub *hub, const struct lane *l)
{
    if (hub->events.allow != nullptr && !hub->events.allow(hub->events.data, &l->peer)) {
        return false;
    }
    return l->link == nullptr || hub->lane_service.admits(hub->lane_service.data, &l->peer);
}

static void lane_review(const struct link_hub *hub, struct lane *l)
{
    if (l->verdict == LANE_REFUSED || l->verdict == LANE_SHUT) {
        return;
    }
    if (!is_allowed(hub, l)) {
        lane_end(l, LANE_REFUSED);
        return;
    }
    const struct link_fault *fault = link_fault_active;
    const bool is_affected = fault != nullptr && fault->affects(fault->data, &l->peer);
    l->is_cut = is_affected && fault->delay_ms == 0;
    l->delay_ms = is_affected ? fault->delay_ms : 0;
    l->verdict = LANE_ACCEPTED;
}

bool lanes_review(struct link_hub *hub)
{
    struct lanes *lanes = hub->lanes;
    lock(lanes);
    lanes->has_new = false;
    for (struct lane *l = lanes->all; l != nullptr; l = l->next) {
        lane_review(hub, l);
    }
    const bool has_lanes = lanes->all != nullptr;
    CHECK(pthread_cond_broadcast(&lanes->reviewed) == 0);
    unlock(lanes);
    return has_lanes;
}

static bool is_machine(enum role role)
{
    return role == ROLE_SCHEDULER || role == ROLE_AGENT;
}

/* Replication must go on however many nodes fetch, so schedulers are only bounded each. */
bool lanes_have_capacity(struct lanes *lanes, const struct identity *peer)
{
    unsigned served = 0;
    unsigned of_users = 0;
    unsigned of_peer = 0;
    lock(lanes);
    for (const struct lane *l = lanes->all; l != nullptr; l = l->next) {
        if (l->link != nullptr) {
            served++;
            of_users += !is_machine(l->peer.role);
            of_peer +=
                l->peer.role == peer->role && strcmp(l->peer.name.text, peer->name.text) == 0;
        }
    }
    unlock(lanes);
    if (of_peer >= LANES_OF_PEER_MAX) {
        return false;
    }
    if (!is_machine(peer->role) && of_users >= LANES_SERVED_MAX / 2) {
        return false;
    }
    return peer->role == ROLE_SCHEDULER || served < LANES_SERVED_MAX;
}
