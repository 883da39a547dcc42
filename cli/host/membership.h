/* What this host is in one role, according to its configuration file and certificate.
 *
 * Thread: one, blocking. */
#ifndef CLI_HOST_MEMBERSHIP_H
#define CLI_HOST_MEMBERSHIP_H

#include "cli/host/host.h"
#include "common/pki/pki.h"

struct membership {
    struct name cluster, name;
    char address[CONFIG_ADDRESS_BYTES_MAX + 1]; /* advertised now; may be empty */
    char listen[CONFIG_ADDRESS_BYTES_MAX + 1];  /* may be empty */
    bool has_followed; /* the address is its interface's new one, and the file has the former */
    char data[CONFIG_PATH_BYTES_MAX + 1];
    uint64_t raft_free_min; /* 0 unless it is a scheduler */
    /* With the schedulers that it knows; a scheduler's own address is first. ca_pem is NULL if
     * unreadable; cert_pem is NULL without a usable certificate, and `why` has the reason. */
    struct pki_token credentials;
    struct errmsg why;
};

/* NOT_FOUND when the host lacks the role; errors of the configuration file. Close it in any
 * case. */
struct status membership_read(struct membership *m, const struct host *h, const struct host_role *r,
                              struct errmsg *msg);
void membership_close(struct membership *m);
bool membership_knows(const struct membership *m, const char *scheduler);
void membership_learn(struct membership *m, const char *scheduler);

#endif
