/* Which versions the schedulers read: what each said in its last hello, who is let in by it, and
 * the core's news of it.
 *
 *     hello -> noted -> reads the cluster's version: a session like any other
 *                    -> does not: told to upgrade, closed; as if it were down for all others
 *     the version rises -> sessions of those who do not read it are closed */
#include "common/log.h"
#include "scheduler/server/base/server_internal.h"

#include <stdio.h>
#include <string.h>

static struct heard *heard_find(struct server *s, const char *name)
{
    for (size_t i = 0; i < HEARD_MAX; i++) {
        if (strcmp(s->heard[i].name, name) == 0) {
            return &s->heard[i];
        }
    }
    return nullptr;
}

/* Of strangers the one that was heard first makes way. A member stays: it may not say hello again
 * for months. */
static struct heard *heard_place(struct server *s)
{
    struct heard *h;
    do {
        h = &s->heard[s->heard_next++ % HEARD_MAX];
    } while (members_has(s, member_id_of(h->name)));
    return h;
}

static void note(struct server *s, const struct session *p)
{
    const char *name = link_peer(p->link)->name.text;
    struct heard *h = heard_find(s, name);
    h = h == nullptr ? heard_place(s) : h;
    *h = (struct heard){.speaks = p->speaks};
    (void)snprintf(h->name, sizeof h->name, "%s", name);
    (void)snprintf(h->build, sizeof h->build, "%s", p->build);
}

static struct status check(const struct server *s, const char *name, struct version_range speaks,
                           const char *build, struct errmsg *msg)
{
    char who[sizeof "scheduler " + NAME_BYTES_MAX];
    (void)snprintf(who, sizeof who, "scheduler %s", name);
    return version_check_member(core_version_needed(s->core), who, speaks, build, msg);
}

struct status versions_hello(struct server *s, const struct session *p, struct errmsg *msg)
{
    if (link_peer(p->link)->role != ROLE_SCHEDULER) {
        return status_ok();
    }
    note(s, p);
    return check(s, link_peer(p->link)->name.text, p->speaks, p->build, msg);
}

struct status versions_check_joiner(const struct server *s, const struct session *p,
                                    const char *name, struct errmsg *msg)
{
    return check(s, name, p->speaks, p->build, msg);
}

struct status versions_check_known(struct server *s, const char *name, struct errmsg *msg)
{
    const struct heard *h = heard_find(s, name);
    return h == nullptr ? status_ok() : check(s, name, h->speaks, h->build, msg);
}

uint64_t versions_voter_below(struct server *s, uint32_t version)
{
    struct replica_member members[REPLICA_MEMBERS_MAX];
    const size_t count = replica_members(s->replica, members);
    for (const struct replica_member *m = members; m < members + count; m++) {
        const struct session *p = members_session(s, m->id, false);
        if (m->role == REPLICA_VOTER && p != nullptr && p->speaks.max < version) {
            return m->id;
        }
    }
    return 0;
}

void versions_tell(struct server *s)
{
    struct replica_member members[REPLICA_MEMBERS_MAX];
    struct core_member told[REPLICA_MEMBERS_MAX];
    size_t count = replica_members(s->replica, members);
    for (size_t i = 0; i < count; i++) {
        if (members[i].id == member_id_of(s->config->id.text)) {
            told[i] =
                (struct core_member){s->config->id.text, build_version, version_own.max, true};
            continue;
        }
        const char *name = members_name(s, members[i].id);
        const struct heard *h = name[0] == '\0' ? nullptr : heard_find(s, name);
        told[i] = (struct core_member){.name = name,
                                       .build = h == nullptr ? "" : h->build,
                                       .reads = h == nullptr ? 0 : h->speaks.max,
                                       .connected = members_is_connected(s, members[i].id)};
    }
    core_members(s->core, server_now(s), told, count);
}

void versions_risen(struct server *s)
{
    struct errmsg msg = {.text = ""};
    for (struct session *p = s->sessions; p != nullptr; p = p->hh.next) {
        const struct identity *who = link_peer(p->link);
        if (p->hello && who->role == ROLE_SCHEDULER &&
            !status_is_ok(check(s, who->name.text, p->speaks, p->build, &msg))) {
            session_refuse(s, p, 0, STATUS_UNSUPPORTED, msg.text);
        }
    }
    LOG_INFO("cluster version", LOG_UINT("version", core_cluster_version(s->core)));
}
