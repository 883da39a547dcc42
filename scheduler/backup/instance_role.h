/* The temporary credentials of an EC2 instance's role, from the metadata service (IMDSv2). Only
 * this process's environment can change the service's address, so a cluster's users cannot.
 *
 * Thread: one at a time, blocking. */
#ifndef SCHEDULER_BACKUP_INSTANCE_ROLE_H
#define SCHEDULER_BACKUP_INSTANCE_ROLE_H

#include "scheduler/backup/s3.h"

/* Unix times. All zeros: nothing was fetched yet. */
struct instance_role {
    uint64_t refresh_ms, expires_ms;
};

/* Replaces *c if it expires soon; libcurl must be loaded. While *c is valid, a failure of the
 * service is not an error. INVALID, UNAVAILABLE, CORRUPT, NOMEM. */
struct status instance_role_refresh(struct instance_role *r, uint64_t now_ms,
                                    struct s3_credentials *c, struct errmsg *msg);
/* Decodes the service's JSON document. CORRUPT. */
struct status instance_role_parse(struct bytes document, struct s3_credentials *out,
                                  uint64_t *expires_ms, struct errmsg *msg);

#endif
