#include "scheduler/server/agent_sessions.h"

#include "common/log.h"
#include "common/silence.h"
#include "scheduler/core/nodes/conflicts.h"
#include "scheduler/server/base/server_internal.h"

#include <stdio.h>
#include <string.h>

enum {
    /* What a process sent before it died may still arrive, but not this many heartbeats. */
    HEARTBEATS_OF_THE_LIVING = 2,
    /* After a scheduler's restart or an outage, all agents have connected again by then. */
    RECONNECT_MS = 5000,
    /* A longer pause between heartbeats may be this scheduler's own. */
    BEAT_US_MAX = 1000000,
};

static struct session *holder_of(const struct server *s, const struct session *p)
{
    return session_find(s, core_node_peer(s->core, p->who.name.text));
}

static void hold(struct server *s, struct session *p)
{
    if (p->agent.standby) {
        DL_DELETE2(s->standby, p, aside_prev, aside_next);
    }
    p->agent.standby = false;
    core_peer_open(s->core, server_now(s), p->handle, &p->who);
    core_agent_speaks(s->core, p->handle, p->speaks.max);
    core_agent_build(s->core, p->handle, p->build);
}

static void stand_by(struct server *s, struct session *p, const struct session *holder)
{
    p->agent.standby = true;
    p->agent.told = false;
    p->agent.rival = holder->handle;
    p->agent.rival_heartbeats = holder->agent.heartbeats;
    DL_APPEND2(s->standby, p, aside_prev, aside_next);
}

static void displace(struct server *s, struct session *holder, struct session *p)
{
    core_peer_close(s->core, server_now(s), holder->handle);
    stand_by(s, holder, p);
    hold(s, p);
}

/* A copy of a running virtual machine has the same boot number, but another address. */
static bool is_same_process(const struct session *a, const struct session *b)
{
    const char *address = link_address(a->link), *port = strrchr(address, ':');
    return a->agent.boot != 0 && a->agent.boot == b->agent.boot && port != nullptr &&
           strncmp(address, link_address(b->link), (size_t)(port - address) + 1) == 0;
}

void agent_sessions_hello(struct server *s, struct session *p, const struct hello *hello)
{
    uint64_t now_us = server_now(s).mono_us;
    struct session *holder = holder_of(s, p);
    p->agent = (struct session_agent){.boot = hello->boot, .term = hello->term, .since_us = now_us};
    if (holder == nullptr) {
        hold(s, p);
    } else if (is_same_process(holder, p)) {
        LOG_WARN("agent reconnected", LOG_STR("name", p->who.name.text),
                 LOG_STR("old", link_address(holder->link)), LOG_STR("new", link_address(p->link)));
        link_close(holder->link, true, "replaced by a newer connection of this node");
        hold(s, p);
    } else if (p->agent.term > holder->agent.term &&
               now_us - holder->agent.since_us < RECONNECT_MS * UINT64_C(1000)) {
        displace(s, holder, p); /* It was the node before, and the clone only dialled faster. */
    } else {
        stand_by(s, p, holder);
    }
}

static void report_clone(struct server *s, struct session *p, const struct session *holder)
{
    conflicts_cloned_node(s->core, server_now(s), p->who.name.text, link_address(holder->link),
                          link_address(p->link));
    if (p->agent.told) {
        return;
    }
    p->agent.told = true;
    s->refused_hello++;
    LOG_WARN("agent refused: another agent has its name", LOG_STR("name", p->who.name.text),
             LOG_STR("holder", link_address(holder->link)),
             LOG_STR("refused", link_address(p->link)));
    char text[ERRMSG_BYTES_MAX];
    (void)snprintf(text, sizeof text,
                   "the agent at %s is node %s: join this host under another name",
                   link_address(holder->link), p->who.name.text);
    const struct message m = {.type = MESSAGE_REPLY,
                              .reply = {.code = STATUS_EXISTS, .message = text}};
    session_send(s, p, &m);
}

/* A node that has rebooted, or whose NAT has changed its address, does not wait for the end of its
 * old connection. */
static void standby_heartbeat(struct server *s, struct session *p, uint64_t passed_us)
{
    struct session *holder = holder_of(s, p);
    if (holder != nullptr) {
        holder->agent.silent_us += passed_us < BEAT_US_MAX ? passed_us : BEAT_US_MAX;
    }
    if (holder == nullptr) {
        hold(s, p);
    } else if (holder->agent.silent_us >= SILENCE_SHORT_MS * UINT64_C(1000)) {
        link_close(holder->link, false, "silent, and another connection has its name");
    } else if (p->agent.leased && !holder->agent.leased && !core_is_leader(s->core)) {
        displace(s, holder, p); /* The leader chose this agent, and its successor must, too. */
    } else if (holder->handle != p->agent.rival) {
        p->agent.rival = holder->handle;
        p->agent.rival_heartbeats = holder->agent.heartbeats;
    } else if (holder->agent.heartbeats - p->agent.rival_heartbeats >= HEARTBEATS_OF_THE_LIVING) {
        report_clone(s, p, holder);
    }
}

bool agent_sessions_admit(struct server *s, struct session *p, const struct message *m)
{
    if (m->type == MESSAGE_HEARTBEAT) {
        const uint64_t now_us = server_now(s).mono_us, passed_us = now_us - p->agent.beat_us;
        p->agent.beat_us = now_us;
        p->agent.silent_us = 0;
        p->stopping = m->heartbeat.stopping;
        p->agent.heartbeats++;
        p->agent.leased = m->heartbeat.leased;
        if (p->agent.standby) {
            standby_heartbeat(s, p, passed_us);
        }
    }
    /* Until a follower has learned the leader's choice, the node itself may stand by there. */
    return !p->agent.standby || m->type == MESSAGE_CHUNK_GET || m->type == MESSAGE_RENEW;
}

void agent_sessions_closed(struct server *s, struct session *p)
{
    if (p->agent.standby) {
        DL_DELETE2(s->standby, p, aside_prev, aside_next);
        return;
    }
    for (struct session *q = s->standby; q != nullptr && !s->closing; q = q->aside_next) {
        if (strcmp(q->who.name.text, p->who.name.text) == 0 && holder_of(s, q) == nullptr) {
            hold(s, q);
            return;
        }
    }
}
