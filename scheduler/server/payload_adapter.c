#include "scheduler/server/payload_adapter.h"

#include "common/seal/payload_name.h"
#include "common/seal/payload_seal.h"
#include "proto/stored_versions.h"
#include "scheduler/core/invocations/payload_parts.h"
#include "scheduler/payloads/payloads.h"
#include "scheduler/server/archive/backup_make.h"
#include "scheduler/server/base/answers.h"
#include "scheduler/server/base/server_internal.h"
#include "scheduler/server/members/seals.h"
#include "scheduler/state/values/function_spec.h"

#include <stdio.h>
#include <string.h>

/* ---- The environment ---- */

static uint64_t now_us(void *data)
{
    return server_now(data).mono_us;
}

static bool leader(void *data)
{
    const struct server *s = data;
    return core_is_leader(s->core);
}

static bool transferring(void *data)
{
    const struct server *s = data;
    return replica_is_transferring(s->replica);
}

static bool settled(void *data)
{
    return server_is_caught_up(data);
}

static uint64_t applied_index(void *data)
{
    const struct server *s = data;
    return core_catalog(s->core)->index;
}

static size_t majority(void *data)
{
    return members_majority(data);
}

static size_t others(void *data, struct payloads_other out[PAYLOADS_OTHERS_MAX])
{
    const struct server *s = data;
    struct replica_member members[REPLICA_MEMBERS_MAX];
    size_t count = replica_members(s->replica, members), used = 0;
    for (size_t i = 0; i < OUTBOUND_MAX && used < PAYLOADS_OTHERS_MAX; i++) {
        const struct outbound *o = &s->outbound[i];
        if (!o->used) {
            continue;
        }
        const struct session *bulk = o->sessions[1];
        struct payloads_other other = {.member = o->member_id,
                                       .peer = bulk != nullptr && bulk->hello ? bulk->handle : 0};
        for (size_t k = 0; k < count; k++) {
            other.voter =
                other.voter || (members[k].id == o->member_id && members[k].role == REPLICA_VOTER);
        }
        out[used++] = other;
    }
    return used;
}

static bool peer_open(void *data, uint64_t peer)
{
    return session_find(data, peer) != nullptr;
}

static uint64_t peer_queued(void *data, uint64_t peer)
{
    const struct session *p = session_find(data, peer);
    return p == nullptr ? 0 : answers_queued_bytes(p);
}

static void send_to(void *data, uint64_t peer, const struct message *m)
{
    struct session *to = session_find(data, peer);
    if (to != nullptr) {
        session_send(data, to, m);
    }
}

static void to_core(void *data, uint64_t peer, const struct message *m)
{
    struct server *s = data;
    if (session_find(s, peer) != nullptr) {
        core_receive(s->core, server_now(s), peer, m);
    }
}

static void input_sent(void *data, const struct message *m)
{
    struct server *s = data;
    core_input_sent(s->core, server_now(s), m);
}

static void input_lost(void *data, uint64_t peer, const struct message *m)
{
    struct server *s = data;
    if (session_find(s, peer) != nullptr) {
        core_input_lost(s->core, server_now(s), peer, &m->result);
    }
}

static void output_waits(void *data, uint64_t peer, const struct message *m, const char *why)
{
    struct server *s = data;
    if (session_find(s, peer) != nullptr) {
        core_output_waits(s->core, server_now(s), peer, &m->result, why);
    }
}

static void no_space(void *data, uint64_t peer, const struct message *m, const char *why)
{
    struct server *s = data;
    if (m->type == MESSAGE_SPAWN) {
        core_input_refused(s->core, m->spawn.function);
    } else if (m->type == MESSAGE_PART_PUT) {
        core_input_refused(s->core, payloads_function(s->payloads, m));
        payload_parts_refused(s->core, server_now(s), &m->part_put, why);
    } else if (session_find(s, peer) != nullptr) {
        core_output_refused(s->core, server_now(s), peer, &m->result, why);
    }
}

static const char *leader_address(void *data)
{
    return members_leader_address(data);
}

static enum payloads_class function_class(void *data, const char *function)
{
    const struct server *s = data;
    const struct catalog_function *f = catalog_function_find(core_catalog(s->core), function);
    if (f == nullptr) {
        return PAYLOADS_UNKNOWN;
    }
    return spec_is_sensitive(&catalog_current(f)->spec) ? PAYLOADS_SENSITIVE : PAYLOADS_ORDINARY;
}

static bool invocation_sensitive(void *data, struct id128 invocation)
{
    const struct server *s = data;
    return core_invocation_sensitive(s->core, invocation);
}

static const char *invocation_function(void *data, struct id128 invocation)
{
    const struct server *s = data;
    return core_invocation_function(s->core, invocation);
}

static struct status check(void *data, uint64_t peer, const struct message *m,
                           const struct payloads_storing *storing, struct errmsg *msg)
{
    struct server *s = data;
    const struct core_storing others = {storing->bytes, storing->own_bytes, storing->own_spawns};
    if (m->type == MESSAGE_PART_PUT) {
        return payload_parts_check(s->core, server_now(s), peer, &m->part_put, &others, msg);
    }
    return m->type == MESSAGE_SPAWN
               ? core_spawn_check(s->core, server_now(s), peer, &m->spawn, &others, msg)
               : core_output_check(s->core, server_now(s), m->result.invocation,
                                   m->result.output_bytes, &others, msg);
}

static bool is_named(void *data, const struct digest *payload)
{
    const struct server *s = data;
    return core_payload_named(s->core, payload);
}

static void each_named(void *data, void (*fn)(void *arg, const struct digest *payload), void *arg)
{
    const struct server *s = data;
    core_payloads(s->core, fn, arg);
}

/* A state of format 1 has payloads with plain names, which are renamed after its migration. */
static bool names_keyed(void *data)
{
    const struct server *s = data;
    return core_cluster_version(s->core) >= VERSION_5;
}

static bool in_use(void *data, const struct digest *payload)
{
    return makings_name(data, payload);
}

/* ---- Sealing ---- */

static struct status seal(void *data, const struct digest *digest, struct bytes plain,
                          struct buffer *file, struct buffer *key_file)
{
    return payload_seal(seals_keyring(data), digest, plain, file, key_file);
}

static struct status unseal(void *data, const struct digest *digest, struct bytes file,
                            struct bytes key_file, struct buffer *plain)
{
    return payload_open(seals_keyring(data), digest, file, key_file, plain);
}

static_assert((int)PAYLOAD_STORE_NAME_BYTES == (int)PAYLOAD_NAME_BYTES, "one name");

static struct status name(void *data, const struct digest *digest,
                          uint8_t out[PAYLOAD_STORE_NAME_BYTES])
{
    struct server *s = data;
    return payload_name_make(&s->payload_names, digest, out);
}

static struct status named(void *data, const uint8_t id[PAYLOAD_STORE_NAME_BYTES],
                           struct digest *out)
{
    struct server *s = data;
    return payload_name_open(&s->payload_names, id, out);
}

/* ---- Opening ---- */

static uint64_t room_of(const struct scheduler_config *c)
{
    uint64_t room = c->send_queue_bytes / 2;
    return room < PAYLOAD_ROOM_BYTES ? room : PAYLOAD_ROOM_BYTES;
}

struct status payload_adapter_open(struct server *s, struct errmsg *msg)
{
    static const struct payloads_env env = {.now_us = now_us,
                                            .leader = leader,
                                            .transferring = transferring,
                                            .settled = settled,
                                            .index = applied_index,
                                            .majority = majority,
                                            .others = others,
                                            .peer_open = peer_open,
                                            .peer_queued = peer_queued,
                                            .outcomes_queued = answers_outcome_bytes,
                                            .send = send_to,
                                            .core = to_core,
                                            .input_sent = input_sent,
                                            .input_lost = input_lost,
                                            .output_waits = output_waits,
                                            .no_space = no_space,
                                            .leader_address = leader_address,
                                            .function_class = function_class,
                                            .invocation_sensitive = invocation_sensitive,
                                            .invocation_function = invocation_function,
                                            .check = check,
                                            .is_named = is_named,
                                            .each_named = each_named,
                                            .names_keyed = names_keyed,
                                            .in_use = in_use};
    char folder[CONFIG_PATH_BYTES_MAX + 16];
    (void)snprintf(folder, sizeof folder, "%s/payloads", s->config->data);
    struct payload_store_config store = {.folder = folder,
                                         .bytes_max = s->config->payload_bytes_max,
                                         .free_bytes_min = s->config->free_bytes_min};
    if (seals_keyring(s) != nullptr) {
        payload_names_init(&s->payload_names, seals_keyring(s));
        store.sealing = (struct payload_sealing){.data = s,
                                                 .seal = seal,
                                                 .open = unseal,
                                                 .shred = payload_key_shred,
                                                 .name = name,
                                                 .named = named};
    }
    TRY(payload_store_open(&s->payload_store, &store, msg));
    struct payloads_env own = env;
    own.data = s;
    const struct payloads_config config = {.room_bytes = room_of(s->config)};
    s->payloads = payloads_new(s->loop, s->payload_store, &own, &config);
    return s->payloads != nullptr ? status_ok() : status_fail(msg, STATUS_NOMEM, "out of memory");
}

/* ---- Events ---- */

/* Users put payloads to restore a backup: before its state is there, or what it names. */
static bool restores(const struct server *s, const struct message *m)
{
    return catalog_is_empty(core_catalog(s->core)) ||
           core_payload_named(s->core, &m->payload_put.digest);
}

void payload_adapter_receive(struct server *s, struct session *from, const struct message *m)
{
    if (m->type == MESSAGE_PAYLOAD_PUT && from->who.role == ROLE_USER && !restores(s, m)) {
        session_reply(s, from, m->request, STATUS_DENIED,
                      "payloads can be uploaded only into an empty cluster, to restore a backup");
        return;
    }
    payloads_receive(s->payloads, from->handle, m);
}

void payload_adapter_dropped(void *data, const struct digest *payload)
{
    struct server *s = data;
    if (s->payloads != nullptr) { /* The core is older, and outlives it. */
        payloads_dropped(s->payloads, payload);
    }
}

void payload_adapter_applied(struct server *s, const struct command *cmd, struct status applied)
{
    void (*ended)(struct payloads *, const struct digest *) =
        status_is_ok(applied) ? payloads_named : payloads_refused;
    if (cmd->type == COMMAND_SPAWN) {
        ended(s->payloads, &cmd->command_spawn.payload_ref);
    } else if (cmd->type == COMMAND_FINISH) {
        ended(s->payloads, &cmd->command_finish.output_ref);
    } else if (cmd->type == COMMAND_PART) {
        ended(s->payloads, &cmd->command_part.ref);
    } else if (cmd->type == COMMAND_RESTORE) {
        payloads_restored(s->payloads);
    }
}
