#include "scheduler/web/upstream/open_requests.h"

#include "common/hash.h"
#include "common/share.h"

#include <string.h>

/* "": the message names none. */
static const char *function_of(const struct message *m)
{
    if (m->type == MESSAGE_METRICS_QUERY && m->metrics_query.function != nullptr) {
        return m->metrics_query.function;
    }
    const char *name = m->type == MESSAGE_CALL        ? m->call.function
                       : m->type == MESSAGE_SPAWN     ? m->spawn.function
                       : m->type == MESSAGE_PART_PUT  ? m->part_put.function
                       : m->type == MESSAGE_HOLD_SAVE ? m->hold_save.function
                                                      : nullptr;
    return name != nullptr ? name : "";
}

static uint64_t hash_text(uint64_t hash, const char *text)
{
    return hash_fnv1a(hash, text, strlen(text) + 1);
}

/* The token, the function and the namespace count as one holder, by the mean of what they hold. So
 * a request has capacity unless all three are the same as those of a backlog. */
static bool fits(const struct open_request *r)
{
    struct open_load own = {};
    for (enum open_holder k = OPEN_TOKEN; k < OPEN_ALL; k++) {
        own.count += r->loads[k]->count;
        own.bytes += r->loads[k]->bytes;
    }
    const struct open_load *all = r->loads[OPEN_ALL];
    return share_fits((struct share_use){own.count / 3 + 1, all->count + 1}, OPEN_REQUESTS_MAX) &&
           share_fits((struct share_use){own.bytes / 3 + 1, all->bytes + 1},
                      OPEN_REQUESTS_BYTES_MAX);
}

static struct status check(const struct open_requests *o, const struct open_request *r,
                           const char *function, struct errmsg *msg)
{
    const struct open_load *token = r->loads[OPEN_TOKEN_FUNCTION];
    if (token->count >= OPEN_REQUESTS_MAX / 4 * 3 ||
        token->bytes >= OPEN_REQUESTS_BYTES_MAX / 4 * 3) {
        return status_fail(msg, STATUS_LIMIT,
                           "this token has reached its limit of open requests%s%s",
                           function[0] == '\0' ? "" : " to ", function);
    }
    if (r->loads[OPEN_ALL] == &o->waits ? o->waits.count < OPEN_WAITS_MAX : fits(r)) {
        return status_ok();
    }
    if (function[0] == '\0') {
        return status_fail(msg, STATUS_LIMIT, "skep-web has reached its limit of open requests");
    }
    struct name space;
    qname_namespace(function, &space);
    return status_fail(msg, STATUS_LIMIT,
                       "function %s of namespace %s has reached its limit of open requests in "
                       "skep-web; try again",
                       function, space.text);
}

static void count(const struct open_request *r)
{
    for (enum open_holder k = 0; k < OPEN_HOLDERS; k++) {
        if (r->loads[k] != nullptr) {
            r->loads[k]->count++;
            r->loads[k]->bytes += r->bytes;
        }
    }
}

struct status open_requests_add(struct open_requests *o, const char *credential,
                                const struct message *m, size_t bytes, struct open_request *out,
                                struct errmsg *msg)
{
    const char *function = function_of(m);
    struct name space = {.text = ""};
    if (function[0] != '\0') {
        qname_namespace(function, &space);
    }
    bool waits = m->type == MESSAGE_OUTCOME_QUERY && m->outcome_query.wait_ms > 0;
    uint64_t token = hash_text(HASH_FNV1A, credential);
    const uint64_t hashes[OPEN_ALL] = {[OPEN_TOKEN_FUNCTION] = hash_text(token, function),
                                       [OPEN_TOKEN] = token,
                                       [OPEN_FUNCTION] = hash_text(HASH_FNV1A, function),
                                       [OPEN_NAMESPACE] = hash_text(HASH_FNV1A, space.text)};
    struct open_request r = {.loads = {[OPEN_ALL] = waits ? &o->waits : &o->all}, .bytes = bytes};
    for (enum open_holder k = 0; k < (waits ? OPEN_TOKEN : OPEN_ALL); k++) {
        r.loads[k] = &o->buckets[k][hashes[k] % OPEN_BUCKETS];
    }
    TRY(check(o, &r, function, msg));
    count(&r);
    *out = r;
    return status_ok();
}

/* The client and the tunnel count as one holder, so neither many labels nor many clients of one
 * label take all. The label includes the secret, so a wrong guess counts for another tunnel. */
struct status open_requests_add_lookup(struct open_requests *o, uint64_t client, const char *label,
                                       struct open_request *out, struct errmsg *msg)
{
    struct open_load *of_client = &o->lookup_clients[client % OPEN_BUCKETS];
    struct open_load *of_tunnel = &o->lookup_tunnels[hash_text(HASH_FNV1A, label) % OPEN_BUCKETS];
    const struct share_use use = {.own = (of_client->count + of_tunnel->count) / 2 + 1,
                                  .total = o->lookups.count + 1};
    if (!share_fits(use, OPEN_LOOKUPS_MAX)) {
        return status_fail(msg, STATUS_LIMIT,
                           "too many requests of this client or to this tunnel wait for the "
                           "leader; try again");
    }
    *out = (struct open_request){
        .loads = {[OPEN_TOKEN] = of_client, [OPEN_FUNCTION] = of_tunnel, [OPEN_ALL] = &o->lookups}};
    count(out);
    return status_ok();
}

void open_requests_shrink(struct open_request *r)
{
    for (enum open_holder k = 0; k < OPEN_HOLDERS; k++) {
        if (r->loads[k] != nullptr) {
            r->loads[k]->bytes -= r->bytes;
        }
    }
    r->bytes = 0;
}

void open_requests_remove(const struct open_request *r)
{
    for (enum open_holder k = 0; k < OPEN_HOLDERS; k++) {
        if (r->loads[k] != nullptr) {
            r->loads[k]->count--;
            r->loads[k]->bytes -= r->bytes;
        }
    }
}
