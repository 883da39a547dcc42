#include "scheduler/core/releases/release_tokens.h"

#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/releases/release_groups.h"
#include "scheduler/core/releases/release_sides.h"
#include "scheduler/core/releases/release_split.h"

#include <endian.h>
#include <string.h>

enum { KEY_SHIFT = 20, MOVES_MASK = 15, STARVED_US = 30000000 };

uint64_t release_token_find(const struct function_state *f, const struct call *m)
{
    uint64_t token;
    for (size_t at = 0; release_group_splits(f->release_group) && m->kind == ITEM_KIND_HTTP &&
                        at + sizeof token <= m->release_tokens.size;
         at += sizeof token) {
        memcpy(&token, m->release_tokens.data + at, sizeof token);
        if (le64toh(token) >> KEY_SHIFT == f->release_group->key >> KEY_SHIFT) {
            return le64toh(token);
        }
    }
    return 0;
}

/* A few clients that all began on the old side would leave the canary without any result. */
bool release_token_binds(struct core_time now, const struct function_state *f, uint64_t token,
                         bool opens_page)
{
    const struct release_group *g = f->release_group;
    const struct state_release *r = release_group_record(g);
    if (release_token_is_canary(token)) {
        return release_split_keeps_browsers(f);
    }
    const bool starved = !r->hold && now.mono_us - g->canary_us >= STARVED_US;
    const bool may_move =
        opens_page && (starved || (token >> 1 & MOVES_MASK) != (r->moves & MOVES_MASK));
    return r->ending != RELEASE_DONE && !may_move &&
           (f->canary == nullptr || !release_split_overflows(f));
}

/* An error keeps nobody on a side. */
uint64_t release_token_next(const struct attempt *a)
{
    const struct release_group *g = a->function->release_group;
    const uint64_t before = a->release.token;
    if (a->stream.http_status == 0 || a->stream.http_status >= 400 ||
        !release_tag_decides(a->function, a->release.tag) || a->release.by != SIDE_BY_SPLIT) {
        return 0;
    }
    const uint64_t browser = release_token_browser(before != 0 ? before : a->id.low);
    const uint64_t token = g->key >> KEY_SHIFT << KEY_SHIFT | browser << 5 |
                           (release_group_record(g)->moves & MOVES_MASK) << 1 |
                           a->release.tag.canary;
    return token != before ? token : 0;
}
