/* Small functions on the server's state that every layer uses: the time, random numbers, paths, and
 * where the leader is. */
#include "scheduler/server/base/server_internal.h"

#include "common/pki/pki.h"
#include <errno.h>
#include <openssl/rand.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

struct core_time server_now(const struct server *)
{
    struct timespec t;
    (void)clock_gettime(CLOCK_REALTIME, &t);
    return (struct core_time){.mono_us = uv_hrtime() / 1000,
                              .unix_ms = (uint64_t)t.tv_sec * 1000 + (uint64_t)t.tv_nsec / 1000000};
}

/* FNV-1a: a scheduler's name is its Raft id, so that no number has to be kept in step with it. */
uint64_t member_id_of(const char *name)
{
    uint64_t h = UINT64_C(0xcbf29ce484222325);
    for (; *name != '\0'; name++) {
        h = (h ^ (uint8_t)*name) * UINT64_C(0x100000001b3);
    }
    return h == 0 ? 1 : h;
}

struct status server_make_folder(const char *folder, struct errmsg *msg)
{
    if (mkdir(folder, 0700) != 0 && errno != EEXIST) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", folder, strerror(errno));
    }
    return status_ok();
}

void server_replica_path(const struct server *s, char out[SERVER_PATH_BYTES])
{
    (void)snprintf(out, SERVER_PATH_BYTES, "%s/raft", s->config->data);
}

bool server_founds(const struct server *s)
{
    char folder[SERVER_PATH_BYTES];
    server_replica_path(s, folder);
    return s->config->bootstrap && replica_folder_empty(folder) && !replica_folder_waits(folder);
}

bool server_is_caught_up(struct server *s)
{
    struct replica_status st = replica_status(s->replica);
    if (!s->start_log_known) {
        s->start_log_known = true;
        s->start_log_last = st.last_index;
    }
    /* A new leader may have cut off what the log ended with. */
    uint64_t last = s->start_log_last < st.last_index ? s->start_log_last : st.last_index;
    return (st.leader || st.leader_id != 0) && st.applied_index >= last;
}

/* From a pool: each draw from OpenSSL costs a system call, and every call takes two numbers. */
uint64_t core_env_random(void *data)
{
    struct server *s = data;
    if (s->random_left == 0) {
        CHECK(RAND_bytes((unsigned char *)s->random, sizeof s->random) == 1);
        s->random_left = RANDOM_POOL;
    }
    return s->random[--s->random_left];
}

const char *nonmembers_way(const struct server *s)
{
    for (size_t i = 0; s->outside && i < OUTBOUND_MAX; i++) {
        const struct outbound *o = &s->outbound[i];
        if (o->used && o->sessions[0] != nullptr && o->sessions[0]->outside) {
            return o->address;
        }
    }
    return "";
}

const char *members_recorded(const struct server *s, uint64_t id)
{
    const struct catalog_setting *k = core_catalog(s->core)->schedulers;
    while (k != nullptr && member_id_of(k->key) != id) {
        k = k->hh.next;
    }
    return k != nullptr ? k->value : nullptr;
}

const char *members_address(const struct server *s, uint64_t id, const char *first)
{
    if (id == member_id_of(s->config->id.text) && !config_address_is_any(s->advertised.text)) {
        return s->advertised.text;
    }
    for (const struct outbound *o = s->outbound; o < s->outbound + OUTBOUND_MAX; o++) {
        if (o->used && o->member_id == id && o->sessions[0] != nullptr) {
            return o->address;
        }
    }
    const char *recorded = members_recorded(s, id);
    return recorded != nullptr ? recorded : first;
}

const char *members_leader_address(struct server *s)
{
    struct replica_status st = replica_status(s->replica);
    (void)snprintf(
        s->leader_address, sizeof s->leader_address, "%s",
        st.leader ? members_address(s, member_id_of(s->config->id.text), s->advertised.text)
        : st.leader_address[0] == '\0' ? nonmembers_way(s)
                                       : members_address(s, st.leader_id, st.leader_address));
    return s->leader_address;
}

/* A follower's cluster time may be stale, so it relies on what the leader has recorded. */
bool server_clock_is_unconfirmed(struct server *s)
{
    const struct core_time now = server_now(s);
    return (core_is_leader(s->core) || core_catalog(s->core)->clock_ahead_ms != 0) &&
           now.unix_ms > core_wall_ms(s->core, now) + PKI_BACKDATE_S * UINT64_C(1000);
}
