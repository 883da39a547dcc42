/* The certificates of http.certificates. Their files are read again when they change, and need not
 * exist at the start: an ACME client writes them once skep-web answers its challenges.
 *
 * Thread: the loop's; blocks on the disk. */
#ifndef SCHEDULER_WEB_PROXY_CERTIFICATE_FILES_H
#define SCHEDULER_WEB_PROXY_CERTIFICATE_FILES_H

#include "common/config/config_web.h"
#include "common/http/certificate.h"

/* Set config, and zero the rest. */
struct certificate_files {
    const struct web_config *config;
    struct {
        uint64_t stamp;
        struct http_certificate *certificate; /* NULL: its files were never usable */
    } pairs[CONFIG_WEB_CERTIFICATES_MAX];
};

/* A number, never 0, that changes when either file is written, replaced or made readable. */
uint64_t certificate_files_stamp(const char *certificate, const char *key);

/* Reads the pairs that have changed. A pair that cannot be used is logged, and the certificate from
 * before stays. */
void certificate_files_look(struct certificate_files *f);
/* Finds the first certificate that covers the host; NULL: none does. */
const struct http_certificate *certificate_files_find(const struct certificate_files *f,
                                                      const char *host);
/* Replaces both values if a certificate expires before *expiry_s, or if that is 0. */
void certificate_files_earliest(const struct certificate_files *f, int64_t *expiry_s,
                                const char **path);
void certificate_files_close(struct certificate_files *f);

#endif
