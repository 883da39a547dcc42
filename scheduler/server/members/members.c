/* Who is a member, by Raft's configuration. member_changes.c changes it. */
#include "scheduler/server/base/server_internal.h"

/* Before the log is applied the catalog is empty; whoever is connected has proven its name. */
const char *members_name(struct server *s, uint64_t id)
{
    for (struct catalog_setting *k = core_catalog(s->core)->schedulers; k != nullptr;
         k = k->hh.next) {
        if (member_id_of(k->key) == id) {
            return k->key;
        }
    }
    for (size_t i = 0; i < s->config->peers_count; i++) {
        if (member_id_of(s->config->peers[i].id.text) == id) {
            return s->config->peers[i].id.text;
        }
    }
    const struct session *p = members_session(s, id, false);
    return p == nullptr ? "" : link_peer(p->link)->name.text;
}

bool members_has(const struct server *s, uint64_t id)
{
    struct replica_member members[REPLICA_MEMBERS_MAX];
    size_t count = replica_members(s->replica, members);
    for (size_t i = 0; i < count; i++) {
        if (members[i].id == id) {
            return true;
        }
    }
    return false;
}

uint32_t members_voters(struct server *s)
{
    struct replica_member members[REPLICA_MEMBERS_MAX];
    size_t count = replica_members(s->replica, members);
    uint32_t voters = 0;
    for (size_t i = 0; i < count; i++) {
        voters += members[i].role == REPLICA_VOTER;
    }
    return voters;
}

size_t members_majority(struct server *s)
{
    return members_voters(s) / 2 + 1;
}
