/* The recovery file: what a backup does not contain, and a restore needs. One JSON object:
 *
 *     {"format": "skep-recovery-v1", "cluster": NAME, "scheduler": "HOST:PORT",
 *      "emergency_users": [NAME, ...], "ca_cert": PEM, "ca_key": PEM, "cluster_key": TEXT}
 *
 * It has the names of the break-glass users and no certificates, which would expire in the safe:
 * `skep ca unpack` signs them when they are needed.
 *
 * Thread: one, blocking. */
#ifndef CLI_HOST_RECOVERY_FILE_H
#define CLI_HOST_RECOVERY_FILE_H

#include "common/config/config.h"
#include "common/pki/pki.h"

enum { RECOVERY_BYTES_MAX = 64 << 10, RECOVERY_USERS_MAX = 8 };

struct recovery_file {
    struct name cluster;
    char *ca_cert, *ca_key, *cluster_key;
    char scheduler[CONFIG_ADDRESS_BYTES_MAX + 1];
    struct name users[RECOVERY_USERS_MAX];
    size_t users_count;
};

/* The bounded decoder. INVALID, LIMIT; DENIED when the CA has expired. */
struct status recovery_file_parse(struct bytes text, int64_t now_s, struct recovery_file *out,
                                  struct errmsg *msg);
/* The same from a file; - is stdin. */
struct status recovery_file_read(const char *path, struct recovery_file *out, struct errmsg *msg);
/* Writes it atomically, with mode 0600. */
struct status recovery_file_write(const struct recovery_file *f, const char *path,
                                  struct errmsg *msg);
/* Signs a certificate with the file's CA, and sets the CA, certificate and key of *out. The caller
 * closes *out in any case. */
struct status recovery_file_issue(const struct recovery_file *f, enum role role,
                                  const struct name *name, int64_t valid_s, struct pki_token *out,
                                  struct errmsg *msg);
/* Wipes the keys. Safe on zeros and twice. */
void recovery_file_close(struct recovery_file *f);

#endif
