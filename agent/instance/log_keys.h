/* The keys of encrypted logs (agent/cell/common/logring.h): of every log in a cluster with a key,
 * and elsewhere of the logs of functions with `data_class: phi`.
 *
 * Each log has a random key, which lies in the log's own file, itself sealed (common/seal/seal.h)
 * under a secret that the leader sends and agents keep in memory only, a secret of each data key of
 * the cluster. In a cluster without a cluster key the node has a secret of its own, in the file
 * DATA/logs.key.
 *
 * Thread: the loop's. */
#ifndef AGENT_INSTANCE_LOG_KEYS_H
#define AGENT_INSTANCE_LOG_KEYS_H

#include "agent/cell/common/logring.h"
#include "proto/message.h"

struct log_keys;

/* data: the agent's folder. A secret of the node's own that is there already is read. NOMEM; DENIED
 * when others may read that file, CORRUPT, IO. */
struct status log_keys_open(struct log_keys **out, const char *data, struct errmsg *msg);
/* Wipes and frees; NULL is fine. */
void log_keys_close(struct log_keys *k);

/* Takes the secrets as the leader sends them, the newest first, in place of those it sent before;
 * without one the node makes its own. m is borrowed and unchanged. On a failure those of before
 * stay. NOMEM, INVALID; errors of the file as above. */
struct status log_keys_take(struct log_keys *k, const struct agent_secrets *m, struct errmsg *msg);

/* Whether the last leader said that the cluster has a key. */
bool log_keys_of_cluster(const struct log_keys *k);

/* The leader sends only the newest secrets, and a log may outlive any number of rotations. Whether
 * the last log_keys_take brought a new secret, and some logs may need log_keys_rewrap. */
bool log_keys_are_aging(const struct log_keys *k);
/* Encrypts the log's key with the newest secret, if its secret is in the older half. The ring is
 * open for reading, by that path. CORRUPT, NOMEM, IO. */
struct status log_keys_rewrap(struct log_keys *k, struct logring *ring, const char *path,
                              struct errmsg *msg);

/* Makes the seal of a new log. UNAVAILABLE while the node has no secret; NOMEM, IO. The owner wipes
 * it. */
struct status log_keys_make(struct log_keys *k, struct logring_seal *out, struct errmsg *msg);
/* Makes a ring readable; one that is not sealed is readable already. UNAVAILABLE while the node has
 * no secret, NOT_FOUND when it has others than the log's, CORRUPT, NOMEM. */
struct status log_keys_unlock(struct log_keys *k, struct logring *ring, struct errmsg *msg);

#endif
