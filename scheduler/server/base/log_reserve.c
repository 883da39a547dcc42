#include "scheduler/server/base/log_reserve.h"

#include "common/hash.h"
#include "common/mem.h"
#include "common/share.h"
#include "scheduler/core/cluster/member_health.h"
#include "scheduler/core/model/work_in_flight.h"
#include "scheduler/state/access.h"

#include <stdio.h>
#include <string.h>

enum { HOLDER_BYTES = NAME_BYTES_MAX + sizeof "namespace ", SPARE_BYTES = 128 << 20 };

struct log_reserve_holder {
    char name[HOLDER_BYTES];
    uint64_t bytes;
    UT_hash_handle hh;
};

static const char CLUSTER[] = "the cluster", ACCESS[] = "bindings and tokens", LOGINS[] = "logins",
                  AUDIT[] = "audit records", DELETIONS[] = "other deletions";

/* Returns the holder, unless the command names a namespace. NULL: it may not use the reserve. */
static const char *class_of(const struct command *cmd)
{
    switch (cmd->type) {
    case COMMAND_EXPIRE: /* Without work, it is the barrier of a user's read. */
        return cmd->command_expire.max == 0 && cmd->command_expire.cut.size == 0 ? "reads"
                                                                                 : "expiries";
    case COMMAND_CLOCK:
    case COMMAND_IMAGE_GC:
    case COMMAND_LEASE_TERM:
    case COMMAND_NAMESPACE_END:
    case COMMAND_NODE_REMOVE:
    case COMMAND_SCHEDULER_PUT: /* A new scheduler may have a larger disk. */
    case COMMAND_SCHEDULER_REMOVE:
    case COMMAND_REVOKE:
    case COMMAND_ROLE_END:
        return CLUSTER;
    case COMMAND_TOKEN_CREATE:
        return strcmp(cmd->command_token_create.role, "scheduler") == 0 ? CLUSTER : nullptr;
    case COMMAND_TOKEN_USE:
        return strcmp(cmd->command_token_use.role, "scheduler") == 0 ? LOGINS : nullptr;
    case COMMAND_SETTING:
        return strcmp(cmd->command_setting.key, "retention.payloads") == 0 ? CLUSTER : nullptr;
    case COMMAND_USER_PUT:
        return cmd->command_user_put.change == USER_SUSPEND ||
                       cmd->command_user_put.change == USER_REMOVE
                   ? CLUSTER
                   : nullptr;
    case COMMAND_BINDING_END:
    case COMMAND_API_TOKEN_END:
    case COMMAND_API_TOKEN_ROTATE:
    case COMMAND_INVITATION_ACCEPT:
        return ACCESS;
    case COMMAND_SSO_USER:
        return cmd->command_sso_user.change != SSO_LINK ? ACCESS : nullptr;
    case COMMAND_SSO_LOGIN:
    case COMMAND_ACCESS_EMERGENCY:
        return LOGINS;
    case COMMAND_AUDIT:
        return AUDIT;
    case COMMAND_PART:
        return cmd->command_part.drop ? DELETIONS : nullptr;
    case COMMAND_FUNCTION_DELETE:
    case COMMAND_IMAGE_DELETE:
    case COMMAND_SECRET_DELETE:
    case COMMAND_DOMAIN_DELETE:
    case COMMAND_INVOCATION_CANCEL:
    case COMMAND_PURGE:
    case COMMAND_RELEASE:
        return DELETIONS;
    default:
        return nullptr;
    }
}

/* Returns the qualified name of what the command deletes, or of its function; NULL: it has none. */
static const char *object_of(const struct core *c, const struct command *cmd)
{
    switch (cmd->type) {
    case COMMAND_FUNCTION_DELETE:
        return cmd->command_function_delete.name;
    case COMMAND_IMAGE_DELETE:
        return cmd->command_image_delete.name;
    case COMMAND_SECRET_DELETE:
        return cmd->command_secret_delete.name;
    default:
        return work_in_flight_function(c, cmd);
    }
}

static enum log_reserve_verdict charge(struct log_reserve *r, const char *class, const char *object,
                                       uint64_t bytes)
{
    struct log_reserve_holder fresh = {.bytes = 0}, *h;
    if (object != nullptr) {
        struct name space;
        qname_namespace(object, &space);
        (void)snprintf(fresh.name, sizeof fresh.name, "namespace %s", space.text);
    } else {
        (void)snprintf(fresh.name, sizeof fresh.name, "%s", class);
    }
    HASH_FIND_STR(r->holders, fresh.name, h);
    const struct share_use use = {(h == nullptr ? 0 : h->bytes) + bytes, r->bytes + bytes};
    if (!share_fits_within(use, REPLICA_RESERVE_BYTES)) {
        (void)snprintf(r->why.text, sizeof r->why.text,
                       "a scheduler's disk is full, and the log's reserve for %s is used up; free "
                       "disk space",
                       fresh.name);
        return LOG_RESERVE_REFUSED;
    }
    if (h == nullptr) {
        h = mem_must(mem_dup(&fresh, sizeof fresh));
        HASH_ADD_STR(r->holders, name, h);
    }
    h->bytes = use.own;
    r->bytes = use.total;
    return LOG_RESERVE_GRANTED;
}

/* Finds a full follower without which there is no quorum. Followers cannot tell commands apart, so
 * the leader must keep ordinary commands from using up their last space. */
static const struct member_view *full_follower_needed(const struct member_health *h)
{
    const struct member_view *full = nullptr;
    size_t voters = 0, able = 0;
    for (const struct member_view *m = h->members; m < h->members + h->count; m++) {
        voters += m->voter;
        if (m->voter && !m->self && m->storage.report.full) {
            full = m;
        } else {
            able += m->voter && m->connected;
        }
    }
    return 2 * able > voters ? nullptr : full;
}

enum log_reserve_verdict log_reserve_admit(struct log_reserve *r, struct core *c,
                                           const struct replica_status *st,
                                           const struct command *cmd, size_t bytes)
{
    const struct member_view *follower = full_follower_needed(core_member_health(c));
    const bool low = st->disk_low || follower != nullptr;
    r->why.text[0] = '\0';
    /* The leader's snapshot frees nothing on a follower that is too full for a snapshot. */
    const bool renews = st->disk_low || follower == nullptr ||
                        follower->storage.report.free_bytes > st->snapshot_bytes + SPARE_BYTES;
    if (!low || (renews && st->snapshot_index != r->snapshot_index)) {
        log_reserve_close(r);
        r->snapshot_index = st->snapshot_index;
    }
    /* The first scheduler's record ends the founding, whose other commands need space. */
    const bool founds =
        cmd->type == COMMAND_SCHEDULER_PUT && core_catalog(c)->schedulers == nullptr;
    const char *class = low && !founds ? class_of(cmd) : nullptr;
    if (class != nullptr) {
        return charge(r, class, object_of(c, cmd), bytes + LOG_RESERVE_ENTRY_BYTES);
    }
    if (st->disk_low || follower == nullptr) {
        return LOG_RESERVE_ORDINARY;
    }
    (void)snprintf(r->why.text, sizeof r->why.text,
                   "the disk of scheduler %s is nearly full, and no quorum has space; free disk "
                   "space",
                   follower->name.text);
    return LOG_RESERVE_REFUSED;
}

void log_reserve_close(struct log_reserve *r)
{
    struct log_reserve_holder *h, *next;
    HASH_ITER(hh, r->holders, h, next) {
        HASH_DEL(r->holders, h);
        mem_free(h);
    }
    r->bytes = 0;
}
