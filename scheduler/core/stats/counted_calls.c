#include "scheduler/core/stats/counted_calls.h"

#include "common/share.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/stats/activity.h"

#include <string.h>

struct counted_call {
    struct id128 invocation;
    uint64_t counted_us;
    struct counted_share *share;
    struct counted_call *prev, *next; /* of the share */
    UT_hash_handle hh;
};

static void call_forget(struct counted_calls *all, struct counted_call *call)
{
    DL_DELETE(call->share->calls, call);
    call->share->count--;
    HASH_DEL(all->by_id, call);
    mem_free(call);
}

bool counted_calls_have(const struct core *c, struct id128 invocation)
{
    const struct counted_call *call;
    HASH_FIND(hh, c->activities->counted.by_id, &invocation, sizeof invocation, call);
    return call != nullptr;
}

void counted_calls_add(struct core *c, struct core_time now, const char *function,
                       struct id128 invocation)
{
    struct counted_calls *all = &c->activities->counted;
    struct counted_call *call =
        counted_calls_have(c, invocation) ? nullptr : mem_zalloc(1, sizeof *call);
    if (call == nullptr) {
        return;
    }
    struct name space;
    qname_namespace(function, &space);
    struct counted_share *share =
        &all->shares[hash_fnv1a(HASH_FNV1A, space.text, strlen(space.text)) % COUNTED_CALLS_SHARES];
    *call =
        (struct counted_call){.invocation = invocation, .counted_us = now.mono_us, .share = share};
    HASH_ADD(hh, all->by_id, invocation, sizeof invocation, call);
    DL_APPEND(share->calls, call);
    share->count++;
    if (!share_fits((struct share_use){share->count, HASH_COUNT(all->by_id)}, COUNTED_CALLS_MAX)) {
        call_forget(all, share->calls);
    }
}

void counted_calls_expire(struct counted_calls *all, struct core_time now)
{
    while (all->by_id != nullptr && now.mono_us - all->by_id->counted_us >= COUNTED_CALLS_KEPT_US) {
        call_forget(all, all->by_id);
    }
}

void counted_calls_close(struct counted_calls *all)
{
    while (all->by_id != nullptr) {
        call_forget(all, all->by_id);
    }
}
