/* Connections between schedulers: dials each member twice, once for small messages and once for
 * bulk data, and tracks the connections that members make to this scheduler.
 *
 * Thread: the loop's. */
#include "common/log.h"
#include "scheduler/server/base/server_internal.h"

#include <stdio.h>
#include <string.h>

/* The dialler's tag names the member and says which of its two connections this is. */
static uint64_t tag_of(uint64_t member_id, bool bulk)
{
    return (member_id & ~UINT64_C(1)) | (bulk ? 1 : 0);
}

static void outbound_drop(struct server *s, struct outbound *o)
{
    LOG_INFO("stop dialling", LOG_STR("scheduler", o->address));
    link_hub_undial(s->hub, o->address, tag_of(o->member_id, false));
    link_hub_undial(s->hub, o->address, tag_of(o->member_id, true));
    for (int i = 0; i < 2; i++) {
        if (o->sessions[i] != NULL) {
            o->sessions[i]->outbound = NULL;
        }
    }
    *o = (struct outbound){.used = false};
}

static void outbound_dial(struct server *s, uint64_t member_id, const char *name,
                          const char *address)
{
    struct outbound *o = NULL;
    for (size_t i = 0; i < OUTBOUND_MAX && o == NULL; i++) {
        o = s->outbound[i].used ? NULL : &s->outbound[i];
    }
    if (o == NULL) {
        return;
    }
    *o = (struct outbound){.used = true, .member_id = member_id};
    (void)snprintf(o->name, sizeof o->name, "%s", name);
    (void)snprintf(o->address, sizeof o->address, "%s", address);
    struct identity expect = {.cluster = s->own.cluster, .role = ROLE_SCHEDULER};
    (void)snprintf(expect.name.text, sizeof expect.name.text, "%s", name);
    for (int bulk = 0; bulk < 2; bulk++) {
        struct errmsg msg = {.text = ""};
        struct status dialled =
            link_hub_dial(s->hub, address, &expect, tag_of(member_id, bulk == 1), &msg);
        if (!status_is_ok(dialled)) {
            LOG_ERROR("cannot dial", LOG_STR("scheduler", address), LOG_STR("why", msg.text));
        }
    }
}

static struct outbound *outbound_find(struct server *s, uint64_t member_id)
{
    for (size_t i = 0; i < OUTBOUND_MAX; i++) {
        if (s->outbound[i].used && s->outbound[i].member_id == member_id) {
            return &s->outbound[i];
        }
    }
    return NULL;
}

/* The newest connection that this scheduler made to us. */
static struct session *inbound_find(const struct server *s, uint64_t member_id)
{
    struct session *p;
    DL_FOREACH(s->inbound, p) {
        if (member_id_of(link_peer(p->link)->name.text) == member_id) {
            return p;
        }
    }
    return NULL;
}

/* One that waits to be added dials those of its configuration, who may all have been replaced: the
 * leader is answered over the connection that it made. */
struct session *members_session(struct server *s, uint64_t member_id, bool bulk)
{
    const struct outbound *o = outbound_find(s, member_id);
    struct session *dialled = o == NULL ? NULL : o->sessions[bulk ? 1 : 0];
    return dialled != NULL ? dialled : inbound_find(s, member_id);
}

void members_connected(struct server *s, struct session *p)
{
    DL_APPEND2(s->schedulers, p, scheduler_prev, scheduler_next);
    if (!link_dialled(p->link)) {
        DL_PREPEND(s->inbound, p);
        return;
    }
    uint64_t tag = link_tag(p->link);
    for (size_t i = 0; i < OUTBOUND_MAX; i++) {
        struct outbound *o = &s->outbound[i];
        if (!o->used || (o->member_id & ~UINT64_C(1)) != (tag & ~UINT64_C(1))) {
            continue;
        }
        /* The handshake compares names, but a name may not be known before the log is applied. */
        if (member_id_of(link_peer(p->link)->name.text) != o->member_id) {
            link_close(p->link, false, "another scheduler answers at a member's address");
            return;
        }
        p->outbound = o;
        o->sessions[tag & 1] = p;
        (void)snprintf(o->name, sizeof o->name, "%s", link_peer(p->link)->name.text);
        versions_tell(s);
        return;
    }
    link_close(p->link, false, "no longer a member");
}

void members_disconnected(struct server *s, struct session *p)
{
    if (p->scheduler_prev != NULL) {
        DL_DELETE2(s->schedulers, p, scheduler_prev, scheduler_next);
        p->scheduler_prev = NULL;
    }
    if (p->prev != NULL) {
        DL_DELETE(s->inbound, p);
        p->prev = NULL;
    }
    for (int i = 0; p->outbound != NULL && i < 2; i++) {
        if (p->outbound->sessions[i] == p) {
            p->outbound->sessions[i] = NULL;
        }
    }
    p->outbound = NULL;
}

const struct session *members_dialled(struct server *s, uint64_t id)
{
    const struct outbound *o = outbound_find(s, id);
    return o == NULL ? NULL : o->sessions[0];
}

bool members_is_connected(struct server *s, uint64_t id)
{
    return members_dialled(s, id) != NULL;
}

/* The members that Raft knows, else the peers of the configuration. */
static size_t wanted_members(struct server *s, struct replica_member out[REPLICA_MEMBERS_MAX])
{
    size_t count = replica_members(s->replica, out);
    if (count > 0) {
        return count;
    }
    for (size_t i = 0; i < s->config->peers_count && count < REPLICA_MEMBERS_MAX; i++) {
        out[count].id = member_id_of(s->config->peers[i].id.text);
        (void)snprintf(out[count].address, sizeof out[count].address, "%s",
                       s->config->peers[i].address);
        out[count++].role = REPLICA_VOTER;
    }
    return count;
}

void members_dial(struct server *s)
{
    struct replica_member members[REPLICA_MEMBERS_MAX];
    size_t count = wanted_members(s, members);
    for (size_t i = 0; i < OUTBOUND_MAX; i++) {
        struct outbound *o = &s->outbound[i];
        bool wanted = false;
        for (size_t k = 0; k < count; k++) {
            wanted = wanted ||
                     (o->member_id == members[k].id && strcmp(o->address, members[k].address) == 0);
        }
        if (o->used && !wanted) {
            outbound_drop(s, o);
        }
    }
    for (size_t k = 0; k < count; k++) {
        if (members[k].id != member_id_of(s->config->id.text) &&
            outbound_find(s, members[k].id) == NULL) {
            outbound_dial(s, members[k].id, members_name(s, members[k].id), members[k].address);
        }
    }
}

uint64_t members_silent_ms(struct server *s, uint64_t member_id, uint64_t now_us)
{
    struct outbound *o = outbound_find(s, member_id);
    if (o == NULL) {
        return 1;
    }
    if (o->sessions[0] != NULL) {
        o->silent_since_us = 0;
        return 0;
    }
    if (o->silent_since_us == 0) {
        o->silent_since_us = now_us;
    }
    return (now_us - o->silent_since_us) / 1000 + 1;
}
