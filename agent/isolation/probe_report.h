/* Decodes a probe's answer: its lines (agent/probe/probe.h), which are as untrusted as those of
 * any function.
 *
 * Thread: any; no shared state. */
#ifndef AGENT_ISOLATION_PROBE_REPORT_H
#define AGENT_ISOLATION_PROBE_REPORT_H

#include "common/buffer.h"
#include "common/status.h"
#include "proto/message.h"

enum { PROBE_REPORT_BYTES_MAX = 64 << 10 };

struct probe_report {
    /* their texts point into the report: do not copy it */
    struct isolation_result results[ISOLATION_RESULTS_MAX];
    size_t count;
    char checks[ISOLATION_RESULTS_MAX][ISOLATION_CHECK_BYTES];
    char details[ISOLATION_RESULTS_MAX][ISOLATION_DETAIL_BYTES];
};

/* Decodes a probe's answer. INVALID for text that is no line of a probe, and for a check that is
 * told twice; LIMIT for too many lines or too long ones; *out has no results then. Bytes of details
 * that are not printable become '?'. */
struct status probe_report_decode(struct bytes text, struct probe_report *out, struct errmsg *msg);
/* Marks each result that tells the nonce as breached, whatever its verdict: the probe has read the
 * bait. */
void probe_report_prove(struct probe_report *r, const char *nonce);
/* Says something else about a check of the report; detail is cut to its room. */
void probe_report_set(struct probe_report *r, const char *check, uint32_t verdict,
                      const char *detail);
/* Takes the results of another instance, as far as they apply to its group (probe_applies). Those
 * from gVisor get the names gvisor-NAME. */
void probe_report_merge(struct probe_report *r, const struct probe_report *found, const char *group,
                        bool gvisor);
/* Gives the same result to all checks of such an instance. */
void probe_report_set_group(struct probe_report *r, const char *group, bool gvisor,
                            uint32_t verdict, const char *detail);
/* Adds that the probe did not run under gVisor, and why, as the check "gvisor". */
void probe_report_no_gvisor(struct probe_report *r, const char *why);
/* Adds each check of the table that the report lacks, as not run, as far as there is room. */
void probe_report_complete(struct probe_report *r);

#endif
