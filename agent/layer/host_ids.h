/* Which IDs of the host an instance's users and groups have, if it has more than one.
 *
 * Thread: any; no shared state. */
#ifndef AGENT_LAYER_HOST_IDS_H
#define AGENT_LAYER_HOST_IDS_H

#include <stdint.h>

/* ID N is first + N. If `shared` is not 0, it replaces the host's IDs of `user` and `group`. */
struct host_ids {
    uint32_t first;
    uint32_t shared; /* the namespace's user (agent/cell/namespace_user.h) */
    uint32_t user, group;
};

uint32_t host_ids_user(struct host_ids ids, uint32_t inside);
uint32_t host_ids_group(struct host_ids ids, uint32_t inside);
/* The inverses. An ID that the instance does not have becomes 0. */
uint32_t host_ids_inside_user(struct host_ids ids, uint32_t host);
uint32_t host_ids_inside_group(struct host_ids ids, uint32_t host);

/* The upper directory of a writable root records IDs with `shared`, for the programs that pack it.
 * The instance cannot read or change that record. False with errno. */
bool host_ids_record(struct host_ids ids, const char *upper);
/* Leaves *out unchanged if the directory has no record. False with errno. */
bool host_ids_recall(int upper, struct host_ids *out);

#endif
