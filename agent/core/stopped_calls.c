#include "agent/core/stopped_calls.h"

#include <string.h>

static size_t victim_find(const struct stopped_calls *s)
{
    size_t victim = 0, most = 0;
    for (size_t i = 0; s->count - i > most; i++) {
        size_t count = 0;
        for (size_t k = i; k < s->count; k++) {
            count += strcmp(s->spaces[k].text, s->spaces[i].text) == 0;
        }
        victim = count > most ? i : victim;
        most = count > most ? count : most;
    }
    return victim;
}

void stopped_calls_add(struct stopped_calls *s, struct id128 invocation, const char *function)
{
    if (s->count == STOPPED_CALLS_MAX) {
        const size_t at = victim_find(s), behind = --s->count - at;
        memmove(s->calls + at, s->calls + at + 1, behind * sizeof s->calls[0]);
        memmove(s->spaces + at, s->spaces + at + 1, behind * sizeof s->spaces[0]);
    }
    s->calls[s->count] = (struct attempt_report){.invocation = invocation};
    qname_namespace(function, &s->spaces[s->count++]);
}
