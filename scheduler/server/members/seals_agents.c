/* What agents seal their memory snapshots under: secrets that are derived from the data keys, so
 * that they are rotated together, and so that agents learn nothing of the data keys. The leader
 * sends them over the agents' links; agents keep them in memory only. */
#include "common/log.h"
#include "common/mem.h"
#include "scheduler/server/members/seals_internal.h"

#include <stdio.h>

enum { AGENT_SECRETS_MAX = 8, SECRET_ID_BYTES = 24 };

struct derived {
    struct seal_key keys[AGENT_SECRETS_MAX];
    char ids[AGENT_SECRETS_MAX][SECRET_ID_BYTES];
    struct agent_secret secrets[AGENT_SECRETS_MAX];
    size_t count;
};

/* Of the newest data keys, the newest first. */
static struct status derive(const struct server *s, uint32_t newest, struct derived *out)
{
    for (uint32_t id = newest; id > 0 && out->count < AGENT_SECRETS_MAX; id--) {
        AUTO_SEAL_KEY struct seal_key data_key;
        struct seal_key *key = &out->keys[out->count];
        TRY(keyring_find(s->seals->ring, id, &data_key));
        TRY(seal_derive(&data_key, "agents' snapshots", bytes_of(nullptr, 0), key));
        (void)snprintf(out->ids[out->count], SECRET_ID_BYTES, "cluster-%u", id);
        out->secrets[out->count] = (struct agent_secret){.id = out->ids[out->count],
                                                         .key = bytes_of(key->v, sizeof key->v)};
        out->count++;
    }
    return status_ok();
}

void seals_tell_agent(struct server *s, struct session *agent)
{
    const struct data_key *newest = keys_current(&core_catalog(s->core)->keys);
    struct derived d = {.count = 0};
    if (!core_is_leader(s->core) || (s->seals != nullptr && newest == nullptr)) {
        return;
    }
    struct status status = s->seals == nullptr ? status_ok() : derive(s, newest->id, &d);
    if (status_is_ok(status)) {
        const struct message m = {
            .type = MESSAGE_AGENT_SECRETS,
            .agent_secrets = {.secrets = d.secrets, .secrets_count = d.count}};
        session_send(s, agent, &m);
        mem_wipe(s->encode.data, s->encode.size);
    } else {
        LOG_ERROR("an agent gets no secret for its snapshots",
                  LOG_STR("agent", link_peer(agent->link)->name.text),
                  LOG_STR("code", status_name(status.code)));
    }
    mem_wipe(&d, sizeof d);
}

void seals_tell_agents(struct server *s)
{
    for (struct session *p = s->sessions; p != nullptr; p = p->hh.next) {
        if (p->hello && p->who.role == ROLE_AGENT) {
            seals_tell_agent(s, p);
        }
    }
}
