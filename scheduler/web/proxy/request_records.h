/* What is recorded of requests to functions: counts by function, status and latency, which the
 * leader gets once a second, and the access log.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_WEB_PROXY_REQUEST_RECORDS_H
#define SCHEDULER_WEB_PROXY_REQUEST_RECORDS_H

#include "scheduler/web/proxy/function_proxy.h"
#include "scheduler/web/upstream/upstream.h"

/* Of the counts that wait for the leader. Namespaces share it by share_fits, and further kinds are
 * not counted. */
enum { REQUEST_COUNTS_MAX = 20000 };

/* All zeros is empty. */
struct request_records {
    struct request_count *counts;
    struct request_share *shares;
    struct upstream_request report;
};

/* report->function is "" for a request without a route. */
void request_records_add(struct request_records *r, const struct function_report *report);
/* Writes a line of the access log. It has no query, header or error text, which may hold
 * secrets. */
void request_records_log(const struct function_report *report, bool with_path);
/* Sends the counts, unless the last report is still unanswered. */
void request_records_send(struct request_records *r, struct upstream *u);
void request_records_close(struct request_records *r);

#endif
