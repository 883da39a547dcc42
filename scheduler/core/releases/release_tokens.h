/* What keeps a browser on its side of a release: a token that the gateway keeps in a cookie.
 *
 *     bits 63 to 20: of the release's key; 19 to 5: a number for the browser; 4 to 1: the release's
 *     moves when the token was made; 0: the canary's side
 *
 * A browser moves only from the old side to the canary's, and only when it opens a page. */
#ifndef SCHEDULER_CORE_RELEASES_RELEASE_TOKENS_H
#define SCHEDULER_CORE_RELEASES_RELEASE_TOKENS_H

#include "scheduler/core/base/parts.h"

/* The call's token for the function's release; 0: it has none. */
uint64_t release_token_find(const struct function_state *f, const struct call *m);
/* Whether a request with that token must stay on its side. */
bool release_token_binds(struct core_time now, const struct function_state *f, uint64_t token,
                         bool opens_page);
static inline bool release_token_is_canary(uint64_t token)
{
    return (token & 1) != 0;
}
static inline uint32_t release_token_browser(uint64_t token)
{
    return (uint32_t)(token >> 5) & 0x7fff;
}
/* The token for the response to an HTTP request, whose status is known; 0: it needs no new one. */
uint64_t release_token_next(const struct attempt *a);

#endif
