/* A signed head: a scheduler's word that the audit log of its cluster had these records at that
 * time. It is one line of JSON, with the scheduler's certificate, and is signed as a backup is
 * (common/backup/signature.h), over the SHA-256 of
 *
 *     "skep audit KIND 1\nCLUSTER\nFIRST\nNUMBER\nHEAD\nTIME_MS\n"
 *
 * KIND is "export" in the head that ends a user's reading, and "head" in an hourly one.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_AUDIT_AUDIT_HEAD_H
#define COMMON_AUDIT_AUDIT_HEAD_H

#include "common/buffer.h"
#include "common/ids.h"
#include "common/status.h"

#define AUDIT_HEAD_SUFFIX ".skephead"
enum { AUDIT_HEAD_BYTES_MAX = 32 << 10 };

struct audit_head {
    struct name cluster;
    uint64_t first, number; /* the oldest record that was kept, and the newest */
    struct digest head;     /* of the newest */
    uint64_t time_ms;
    bool of_export;
    struct name signer; /* set by audit_head_check */
};

/* Appends the text, without a newline or a NUL. INVALID for a key that cannot sign, NOMEM. */
struct status audit_head_sign(const struct audit_head *h, const char *cert_pem, const char *key_pem,
                              struct buffer *out, struct errmsg *msg);
/* Reads a text. CORRUPT: it is none, or no scheduler signed it for whom a CA of ca_pem vouched at
 * its time. NOMEM. */
struct status audit_head_check(struct bytes text, const char *ca_pem, struct audit_head *out,
                               struct errmsg *msg);

#endif
