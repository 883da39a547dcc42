/* Schedulers that are no members, or have no vote yet: what members tell them, and what they make
 * of it. A further hello says it, which schedulers that know nothing of this overlook.
 *
 *     one that is to be added -> is told the wrapped data keys, before the log: they may be wrapped
 *     anew since, and the cluster key that the log names destroyed
 *     one that was removed -> is told where the log has the members without it -> it stands in its
 *     own, older list, and nobody leads it any more
 *     both -> send whoever asks them on to a member
 *
 * Thread: the loop's. */
#include "common/log.h"
#include "common/mem.h"
#include "scheduler/server/base/server_internal.h"
#include "scheduler/server/members/seals.h"

#include <string.h>

static bool is_scheduler(const struct session *p)
{
    return link_peer(p->link)->role == ROLE_SCHEDULER;
}

static bool votes(const struct server *s, uint64_t id)
{
    struct replica_member members[REPLICA_MEMBERS_MAX];
    size_t count = replica_members(s->replica, members);
    for (size_t i = 0; i < count; i++) {
        if (members[i].id == id) {
            return members[i].role == REPLICA_VOTER;
        }
    }
    return false;
}

/* Is it to have the log? Who was removed, or has only joined, gets no keys. */
static bool needs_keys(const struct server *s, const char *name)
{
    struct catalog_setting *known;
    HASH_FIND_STR(core_catalog(s->core)->schedulers, name, known);
    return known != nullptr && !votes(s, member_id_of(name));
}

void nonmembers_tell(struct server *s, struct session *p)
{
    uint64_t id = member_id_of(link_peer(p->link)->name.text);
    struct buffer keys = {};
    if (!is_scheduler(p) || votes(s, id)) {
        return;
    }
    p->told_keys = needs_keys(s, link_peer(p->link)->name.text);
    struct status status = p->told_keys ? seals_keys(s, &keys) : status_ok();
    if (!status_is_ok(status)) {
        p->told_keys = false; /* The next look tries again. */
        LOG_WARN("cannot send the data keys to a scheduler",
                 LOG_STR("scheduler", link_peer(p->link)->name.text),
                 LOG_STR("code", status_name(status.code)));
    }
    p->told_index = replica_outside_index(s->replica, id);
    session_hello(s, p, p->told_index, bytes_of(keys.data, keys.size));
    buffer_close(&keys);
}

void nonmembers_tell_named(struct server *s, const char *name)
{
    struct session *p, *next;
    HASH_ITER(hh, s->sessions, p, next) {
        if (p->carrier == nullptr && strcmp(link_peer(p->link)->name.text, name) == 0) {
            nonmembers_tell(s, p);
        }
    }
}

static bool is_outside(const struct server *s)
{
    struct replica_status st = replica_status(s->replica);
    return !st.leader && st.leader_id == 0 && s->outside_index > replica_members_index(s->replica);
}

static void tell_news(struct server *s, struct session *p)
{
    const char *name = link_peer(p->link)->name.text;
    if (replica_outside_index(s->replica, member_id_of(name)) > p->told_index ||
        (!p->told_keys && needs_keys(s, name))) {
        nonmembers_tell(s, p);
    }
}

void nonmembers_tick(struct server *s)
{
    for (struct session *p = s->schedulers; p != nullptr; p = p->scheduler_next) {
        tell_news(s, p);
    }
    bool outside = is_outside(s);
    if (outside && !s->outside && members_has(s, member_id_of(s->config->id.text))) {
        LOG_WARN("this scheduler was removed from the cluster: stop it, or wipe it and add it "
                 "again");
    }
    s->outside = outside;
    /* The core sends agents and people on, too. */
    if (strcmp(s->sent_on, nonmembers_way(s)) != 0) {
        (void)snprintf(s->sent_on, sizeof s->sent_on, "%s", nonmembers_way(s));
        members_role(s);
    }
}

static bool is_peer(const struct server *s, const char *name)
{
    bool known = members_has(s, member_id_of(name));
    for (size_t i = 0; i < s->config->peers_count && !known; i++) {
        known = strcmp(s->config->peers[i].id.text, name) == 0;
    }
    return known;
}

void nonmembers_hear(struct server *s, struct session *from, const struct hello *hello)
{
    const char *name = link_peer(from->link)->name.text;
    if (!is_scheduler(from)) {
        return;
    }
    from->outside = hello->outside_index != 0;
    /* Of those whom this scheduler knows as members: not of another one that waits to be added. */
    if (is_peer(s, name) && hello->outside_index > s->outside_index) {
        s->outside_index = hello->outside_index;
    }
    if (hello->keys.size == 0 || replica_status(s->replica).last_index != 0) {
        return; /* Whoever has a log has its keys. */
    }
    struct errmsg msg = {.text = ""};
    struct status taken = seals_take_keys(s, hello->keys, &msg);
    if (!status_is_ok(taken)) {
        LOG_WARN("cannot use the cluster's data keys", LOG_STR("from", name),
                 LOG_STR("code", status_name(taken.code)), LOG_STR("why", msg.text));
    }
}
