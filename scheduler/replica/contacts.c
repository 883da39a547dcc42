#include "scheduler/replica/contacts.h"

static struct contact *place_of(struct contacts *c, uint64_t id)
{
    for (size_t i = 0; i < REPLICA_MEMBERS_MAX; i++) {
        if (c->each[i].id == id) {
            return &c->each[i];
        }
    }
    struct contact *made = &c->each[c->next++ % REPLICA_MEMBERS_MAX];
    *made = (struct contact){.id = id};
    return made;
}

void contacts_heard(struct contacts *c, uint64_t id, uint64_t now_ms,
                    const struct raft_append_entries_result *answered)
{
    struct contact *m = place_of(c, id);
    m->heard_ms = now_ms;
    if (answered != nullptr) {
        m->last_index = answered->last_log_index;
    }
}

const struct contact *contacts_find(const struct contacts *c, uint64_t id)
{
    for (size_t i = 0; i < REPLICA_MEMBERS_MAX; i++) {
        if (id != 0 && c->each[i].id == id) {
            return &c->each[i];
        }
    }
    return nullptr;
}

bool contacts_suffice(const struct contacts *c, const struct raft *raft, uint64_t without,
                      uint64_t since_ms, unsigned *voters, unsigned *answering)
{
    *voters = 0;
    *answering = 0;
    for (unsigned i = 0; i < raft->configuration.n; i++) {
        const struct raft_server *s = &raft->configuration.servers[i];
        if (s->role != RAFT_VOTER || s->id == without) {
            continue;
        }
        const struct contact *m = contacts_find(c, s->id);
        *voters += 1;
        *answering += s->id == raft->id || (m != nullptr && m->heard_ms > since_ms) ? 1 : 0;
    }
    return *answering > *voters / 2;
}
