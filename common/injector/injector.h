/* Injects the faults of exercises into this daemon's own process, as far as its configuration
 * allows. A fault exists only in memory and ends by the monotonic clock, so neither the loss of
 * whoever ordered it nor a restart leaves anything to undo.
 *
 *     injector_new -> injector_take* -> injector_close
 *
 * Thread: the loop's. A process has one injector. */
#ifndef COMMON_INJECTOR_INJECTOR_H
#define COMMON_INJECTOR_INJECTOR_H

#include "proto/message.h"

struct injector;
struct uv_loop_s;

enum { INJECTOR_STEPS_MAX = 16 }; /* that are remembered */

/* The texts are borrowed until injector_close. */
struct injector_config {
    uint32_t allow;          /* drill.allow: a set of enum fault_kind */
    const char *file;        /* the configuration file, for refusals */
    const char *data;        /* the data directory */
    bool has_log;            /* a scheduler: disk faults apply */
    uint64_t free_bytes_min; /* raft.free_min */
    /* Of a gateway: silences its HTTP server, or ends that silence. NULL in other daemons. */
    void (*cut_clients)(void *owner, bool is_cut);
    void *owner;
};

/* NULL: out of memory. */
struct injector *injector_new(struct uv_loop_s *loop, const struct injector_config *config);
/* Ends all faults. The loop frees the injector later. Safe on NULL. */
void injector_close(struct injector *j);

/* Obeys a drill whose sender is authorized. An ordered fault starts in a later turn of the loop, so
 * that the answer leaves first. out->message is valid until the next call. With NULL for the
 * injector, as in a daemon that is stopping, the answer is a refusal. */
void injector_take(struct injector *j, const struct drill *d, struct drill_state *out);

#endif
