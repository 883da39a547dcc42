/* Severities of vulnerabilities, and the limits of what a scan reports.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_VULN_VULN_TERMS_H
#define COMMON_VULN_VULN_TERMS_H

#include <stdint.h>

/* The log and the state store these numbers. */
enum vuln_severity { VULN_UNRATED, VULN_LOW, VULN_MEDIUM, VULN_HIGH, VULN_CRITICAL };

enum {
    VULN_ID_BYTES_MAX = 63,
    VULN_TEXT_BYTES_MAX = 214,     /* of each other text; npm allows names of this length */
    VULN_REPORT_MATCHES_MAX = 500, /* in one message */
};

/* "low" to "critical"; "" for any other number. */
const char *vuln_severity_name(uint32_t severity);
/* Ignores case. VULN_UNRATED for any other text. */
enum vuln_severity vuln_severity_parse(const char *text);
/* Letters, digits and "-_.:", at least 1 and at most VULN_ID_BYTES_MAX. */
bool vuln_id_is_valid(const char *id);
/* One line of UTF-8, of at most VULN_TEXT_BYTES_MAX. */
bool vuln_text_is_valid(const char *text);
/* Copies the next word of a list that spaces separate, and moves *list past it. False at its
 * end. */
bool vuln_alias_next(const char **list, char out[VULN_ID_BYTES_MAX + 1]);

#endif
