/* Secrets on the leader: what users set, and how running instances come to have it. */
#ifndef SCHEDULER_CORE_SCALING_SECRET_UPDATES_H
#define SCHEDULER_CORE_SCALING_SECRET_UPDATES_H

#include "scheduler/core/base/parts.h"

/* What the leader knows of the secrets of an instance. All zeros: it has none. */
struct secret_updates {
    uint64_t held_index;     /* it has the values of this index of the log; 0: not known */
    uint64_t wanted_index;   /* it is to have those of this one at least */
    uint64_t sent_index;     /* of the last update */
    uint64_t answered_index; /* of the last update that was answered */
    uint64_t again_us;       /* no update is sent before */
    uint64_t waiting_index;  /* the values of this index wait for the streams that began... */
    uint64_t waiting_us;     /* ...up to this time */
    bool outdated;           /* it cannot have them, and another instance takes over */
};

/* Handles a user's secret_put. */
void secret_updates_put(struct core *c, struct core_time now, uint64_t peer,
                        const struct message *m);
/* Called after a command has made a version of that secret. */
void secret_updates_begin(struct core *c, const char *secret);
/* Writes " since secret NAME changed to version N" for the revision's secrets that changed after
 * that time; empty without such secrets. */
void secret_updates_since(const struct core *c, const struct function_spec *spec, uint64_t since_ms,
                          char *out, size_t out_size);

/* Whether the queue to the node has room for the values of a start: many starts at once would
 * overflow it, which ends the connection. */
bool secret_updates_start_fits(const struct core *c, const struct function_spec *spec,
                               const struct node *n);
/* Fills the values for the start of the instance, MANIFEST_SECRETS_MAX at most. Returns how many;
 * none when one is missing, and the agent refuses such a start. */
size_t secret_updates_start(const struct core *c, struct instance *i, struct secret_value *out);
/* Notes that the instance was started by another leader, with values that nobody knows. */
void secret_updates_adopt(const struct core *c, struct instance *i);
/* When secret_updates_look has something to do for the instance; UINT64_MAX: it has not. */
uint64_t secret_updates_due_us(const struct instance *i);
/* Sends the update that is due; lets an outdated instance give way where no node has room. */
void secret_updates_look(struct core *c, struct core_time now, struct instance *i);
/* Handles an agent's secrets_held. */
void secret_updates_held(struct core *c, struct core_time now, uint64_t peer,
                         const struct secrets_held *m);

/* The revision that the instance runs; NULL when the catalog has forgotten it. */
const struct function_spec *secret_updates_spec(const struct core *c, const struct instance *i);

#endif
