/* What each namespace has of the payloads on their way in and out. */
#include "scheduler/payloads/payloads_internal.h"

struct payload_share *share_hold(struct payloads *p, const char *function)
{
    struct name space;
    struct payload_share *s;
    qname_namespace(function, &space);
    HASH_FIND_STR(p->shares, space.text, s);
    if (s == nullptr) {
        s = mem_must(mem_zalloc(1, sizeof *s));
        s->space = space;
        HASH_ADD_STR(p->shares, space.text, s);
    }
    s->holders++;
    return s;
}

void share_release(struct payloads *p, struct payload_share *s)
{
    if (--s->holders == 0) {
        HASH_DEL(p->shares, s);
        mem_free(s);
    }
}
