#include "scheduler/web/proxy/request_records.h"

#include "common/duration_bucket.h"
#include "common/log.h"
#include "common/manifest/web.h"
#include "common/mem.h"
#include "common/share.h"
#include "common/units.h"
#include "proto/sandbox_tunnel.h"
#include "scheduler/web/base/request_trace.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

enum { LOGGED_PATH_BYTES = 512 };

/* All bytes of it are the key. */
struct count_key {
    char function[NAME_BYTES_MAX + 1];
    uint64_t status, latency_us, bucket;
};

struct request_count {
    struct count_key key;
    uint32_t count;
    uint64_t us;
    UT_hash_handle hh;
};

struct request_share {
    struct name space;
    uint32_t counts;
    UT_hash_handle hh;
};

/* Rounds up to two digits. The bounds of the leader's histogram have two digits too, so all
 * requests of a count lie in one of its buckets. */
static uint64_t latency_round(uint64_t us)
{
    uint64_t unit = 1;
    while (us / unit >= 100) {
        unit *= 10;
    }
    return (us + unit - 1) / unit * unit;
}

/* Takes the place of a new count from the share of the function's namespace. */
static bool share_take(struct request_records *r, const char *function)
{
    struct name space;
    struct request_share *s;
    qname_namespace(function, &space);
    HASH_FIND_STR(r->shares, space.text, s);
    if (s == nullptr) {
        if ((s = mem_zalloc(1, sizeof *s)) == nullptr) {
            return false;
        }
        s->space = space;
        HASH_ADD_STR(r->shares, space.text, s);
    }
    const struct share_use use = {s->counts + 1, HASH_COUNT(r->counts) + 1};
    const bool fits = share_fits(use, REQUEST_COUNTS_MAX);
    s->counts += fits;
    return fits;
}

static void count_add(struct request_records *r, const struct function_report *report)
{
    const uint64_t us = report->head_us != 0 ? report->head_us : report->total_us;
    struct count_key key = {
        .status = report->status, .latency_us = latency_round(us), .bucket = duration_bucket(us)};
    memcpy(key.function, report->function, strnlen(report->function, NAME_BYTES_MAX));
    struct request_count *c;
    HASH_FIND(hh, r->counts, &key, sizeof key, c);
    if (c == nullptr && share_take(r, report->function) &&
        (c = mem_zalloc(1, sizeof *c)) != nullptr) {
        c->key = key;
        HASH_ADD(hh, r->counts, key, sizeof key, c);
    }
    if (c != nullptr) {
        c->count++;
        c->us += us;
    }
}

/* A client may put a token anywhere. */
static void text_mask(const char *text, char *out, size_t size)
{
    (void)snprintf(out, size, "%s", text);
    for (char *at = strstr(out, "skep_"); at != nullptr; at = strstr(at, "skep_")) {
        at += strlen("skep_");
        const size_t digits = strspn(at, "0123456789abcdef");
        memset(at, '*', digits >= 8 || at[digits] == '\0' ? digits : 0);
    }
}

void request_records_log(const struct function_report *report, bool with_path)
{
    const struct http_request *r = report->http;
    char host[WEB_HOST_BYTES_MAX + 8], path[LOGGED_PATH_BYTES], invocation[ID_STRING_BYTES] = "";
    text_mask(r->host, host, sizeof host);
    sandbox_tunnel_mask(host);
    text_mask(with_path ? r->path : "", path, sizeof path);
    if (id_compare(report->invocation, (struct id128){}) != 0) {
        id_format(report->invocation, INVOCATION_PREFIX, invocation);
    }
    struct trace_context trace;
    char trace_id[TRACE_ID_STRING_BYTES];
    trace_context_id(request_trace(r, &trace), trace_id);
    const struct log_field fields[] = {LOG_STR("function", report->function),
                                       LOG_STR("client", r->address),
                                       LOG_STR("method", r->method),
                                       LOG_UINT("status", report->status),
                                       LOG_STR("code", status_name(report->code)),
                                       LOG_UINT("received", report->received_bytes),
                                       LOG_UINT("sent", report->sent_bytes),
                                       LOG_UINT("head_us", report->head_us),
                                       LOG_UINT("total_us", report->total_us),
                                       LOG_STR("invocation", invocation),
                                       LOG_STR("trace_id", trace_id),
                                       LOG_STR("host", host),
                                       LOG_STR("path", path)};
    log_write(LOG_LEVEL_INFO, "request", fields, countof(fields));
}

void request_records_add(struct request_records *r, const struct function_report *report)
{
    if (report->function[0] != '\0') {
        count_add(r, report);
    }
}

static void counts_clear(struct request_records *r)
{
    struct request_count *c, *next;
    HASH_ITER(hh, r->counts, c, next) {
        HASH_DEL(r->counts, c);
        mem_free(c);
    }
    struct request_share *s, *following;
    HASH_ITER(hh, r->shares, s, following) {
        HASH_DEL(r->shares, s);
        mem_free(s);
    }
}

/* A report that fails is lost, like the counts of a leader that has gone. */
static void on_reported(struct upstream_request *, const struct message *)
{
}

void request_records_send(struct request_records *r, struct upstream *u)
{
    struct message m = {.type = MESSAGE_WEB_REPORT};
    struct web_report *report = &m.web_report;
    if (r->counts == nullptr || r->report.upstream != nullptr ||
        (report->counts = mem_zalloc(HASH_COUNT(r->counts), sizeof report->counts[0])) == nullptr) {
        return;
    }
    for (const struct request_count *c = r->counts; c != nullptr; c = c->hh.next) {
        report->counts[report->counts_count++] =
            (struct web_count){.function = c->key.function,
                               .status = (uint32_t)c->key.status,
                               .count = c->count,
                               .us = c->us};
    }
    r->report = (struct upstream_request){.answered = on_reported};
    if (status_is_ok(upstream_request_start(u, &r->report, &m, nullptr))) {
        counts_clear(r);
    }
    mem_free(report->counts);
}

void request_records_close(struct request_records *r)
{
    upstream_request_cancel(&r->report);
    counts_clear(r);
}
