/* The decoder of what osv-scanner, trivy and grype write as JSON, and of CISA's list of known
 * exploited vulnerabilities.
 *
 * Thread: any; no shared state. */
#ifndef CLI_VULN_SCAN_RESULT_H
#define CLI_VULN_SCAN_RESULT_H

#include "common/vuln/package_inventory.h"
#include "proto/message.h"

enum { SCAN_RESULT_BYTES_MAX = 256 << 20, SCAN_RESULT_MATCHES_MAX = 50000 };

/* A set of CVE numbers. All zeros is an empty one. */
struct exploited_list {
    struct json_t *ids;
};

/* INVALID, LIMIT, NOMEM. *out is written only on success. */
struct status exploited_list_parse(struct bytes json, struct exploited_list *out,
                                   struct errmsg *msg);
void exploited_list_close(struct exploited_list *l);

/* A match has the same ID and package from each scanner: its CVE number if it has exactly one, and
 * the source package. Each pair is listed once. */
struct scan_result {
    const char *scanner;
    struct vuln_match *matches; /* those with a fix, as vuln_report_check accepts them */
    size_t count;
    uint32_t unfixed;
    struct arena arena;
};

/* inventory: the checked text that was scanned. INVALID for what is not a whole report of a known
 * scanner, LIMIT, NOMEM. *out is written only on success. */
struct status scan_result_parse(struct bytes json, struct bytes inventory,
                                const struct exploited_list *exploited, struct scan_result *out,
                                struct errmsg *msg);
void scan_result_close(struct scan_result *r);

#endif
