/* What the leader writes of access by itself: the roots of a new cluster, when tokens and users
 * were last seen, when bindings were last used, and the uses that mode enforce would refuse. Notes
 * are gathered and proposed once a second. A note that is lost is made again by the next
 * request. */
#ifndef SCHEDULER_CORE_ACCESS_ACCESS_NOTES_H
#define SCHEDULER_CORE_ACCESS_ACCESS_NOTES_H

#include "scheduler/core/base/parts.h"

struct peer;

enum {
    ACCESS_NOTES_MAX = 1024,
    ACCESS_NOTES_US = 1000 * 1000,
    ACCESS_SEEN_MS = 60 * 1000,          /* how exact a last use is */
    ACCESS_HOLDER_SEEN_MS = 3600 * 1000, /* the same of an ordinary user */
    ACCESS_USED_MS = 24 * 3600 * 1000,   /* the same of a permission's */
};

/* All zeros is empty. */
struct access_notes {
    struct access_use *waiting;
    struct binding_note *bindings;
    struct certificate_note *certificates;
    uint64_t next_us;
    bool sending;
};

/* scope: empty for "somewhere". */
void access_note(struct core *c, const char *user, const struct access_scope *scope,
                 unsigned permission, uint64_t now_ms);
/* Notes a request of the token, or without a token of the named user, whose record u may be
 * NULL. */
void access_note_seen(struct core *c, const struct access_token *k, const struct access_user *u,
                      const char *name, uint64_t now_ms);
/* Notes that the binding has allowed a request, unless it has a use of the last day. */
void access_note_binding(struct core *c, const struct access_binding *b, uint64_t now_ms);
/* Notes the certificate that the user has shown, unless it has a use of the last day. */
void access_note_certificate(struct core *c, const struct peer *p, uint64_t now_ms);
/* On the leader. */
void access_notes_tick(struct core *c, struct core_time now);
void access_notes_close(struct access_notes *n);

#endif
