/* The certificate of an agent or skep-web: read at start, and replaced on the disk by each renewal,
 * which is due daily, or when two thirds of its life are over.
 *
 * Whenever the process is killed, the disk holds one certificate and key that fit together
 * (pki_pair_write).
 *
 * Thread: the loop's; reads and writes small files. */
#ifndef COMMON_JOIN_CERTIFICATE_H
#define COMMON_JOIN_CERTIFICATE_H

#include "common/config/config.h"
#include "common/net/tls.h"
#include "common/pki/identity.h"
#include "common/status.h"
#include "proto/message.h"

struct certificate {
    const struct config_identity *files; /* borrowed */
    char *ca;
    char *cert;
    char *key;
    struct identity identity;
};

/* Reads and checks the three files, and finishes an interrupted renewal. Errors of pki_read and
 * pki_check; DENIED for a certificate of another role, cluster or name than expected. */
struct status certificate_open(struct certificate *c, const struct config_identity *files,
                               const struct identity *expect, int64_t now_s, struct errmsg *msg);
/* Frees the certificates and the key. Safe on zeroed memory and twice. */
void certificate_close(struct certificate *c);
struct tls_identity certificate_tls(const struct certificate *c);
/* Whether the certificate is due for renewal, as pki_due and pki_due_daily judge. */
bool certificate_due(const struct certificate *c, int64_t now_s);
/* Puts the certificate of a scheduler's answer into use and onto the disk, with the key that
 * belongs to it (taken: freed in any case). DENIED when the scheduler has not signed; DENIED or
 * INVALID when they do not fit together, IO; nothing has changed then. */
struct status certificate_answer(struct certificate *c, const struct message *answer,
                                 char *key_taken, int64_t now_s, struct errmsg *msg);

#endif
