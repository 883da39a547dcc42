/* A daemon's data directory before and after a join. DATA/pki/token has the ID of the last join
 * token, so that a repeated join succeeds although the token is spent or has expired.
 *
 * Thread: any; blocks on the disk. */
#ifndef COMMON_JOIN_JOIN_DATA_H
#define COMMON_JOIN_JOIN_DATA_H

#include "common/pki/pki.h"

/* After the configuration is written: records the token, and gives what the join has written to the
 * owner of the data directory, which is the user that the daemon runs as. */
struct status join_data_finish(const char *data, const struct pki_token *token, struct errmsg *msg);
bool join_data_has_token(const char *data, const struct pki_token *token);
struct status join_data_forget_token(const char *data, struct errmsg *msg);

/* Prints "joined already" and returns true if this token has joined, under this name (NULL: any),
 * and the configuration and a valid certificate are still there. */
bool join_data_repeats(const char *data, const char *config, const struct pki_token *token,
                       const char *name);

/* Whether one text of CA certificates contains the other. */
bool join_same_ca(const char *a_pem, const char *b_pem);

/* CONFLICT when an agent runs in the data directory and trusts another CA than the token's.
 * config_ca: the CA file that the configuration to be written names so far, or "". *running tells
 * whether an agent runs there. */
struct status join_data_check_agent(const char *data, const char *config_ca,
                                    const struct pki_token *token, bool *running,
                                    struct errmsg *msg);

#endif
