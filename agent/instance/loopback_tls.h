/* Makes the certificate with which an instance of a Python application serves its siblings' URLs on
 * its own loopback (clients/python/skep/app/siblings.py). Python's standard library cannot make
 * certificates. The CA is new for each instance, and its key is discarded after one signature, so
 * the cluster trusts none of this.
 *
 * Thread: any; no shared state. */
#ifndef AGENT_INSTANCE_LOOPBACK_TLS_H
#define AGENT_INSTANCE_LOOPBACK_TLS_H

#include "common/status.h"

/* The function's variable that lists the hosts, with commas. */
#define LOOPBACK_HOSTS_VARIABLE "_SKEP_LOOPBACK_HOSTS"

/* PEM texts. All zeros is empty. */
struct loopback_tls {
    char *ca, *certificate, *key;
};

/* INVALID, NOMEM. */
struct status loopback_tls_open(struct loopback_tls *out, const char *hosts, struct errmsg *msg);
void loopback_tls_close(struct loopback_tls *t);

#endif
