#include "scheduler/web/api/params.h"

#include "common/function/web_address.h"
#include "common/percent.h"
#include "common/units.h"
#include "proto/log_cursor.h"
#include "proto/log_search.h"
#include "proto/message.h"
#include "proto/part_list.h"
#include "scheduler/web/base/json_in.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { DAY_MS = 24 * 3600 * 1000, WAIT_MS_MAX = 60 * 1000, TEXT_BYTES_MAX = 200 };
constexpr uint64_t EXACT_MAX = (UINT64_C(1) << 53) - 1; /* in the numbers of JavaScript */

const struct param_row param_rows[PARAMS_COUNT] = {
    [PARAM_LIMIT] = {"limit", PARAM_IS_NUMBER, 1, PARAM_LIMIT_MAX,
                     "Maximum number of rows. Default: 200.", nullptr},
    [PARAM_AFTER] = {"after", PARAM_IS_TEXT, 0, WEB_HOST_BYTES_MAX, /* the longest key of a row */
                     "The `next` value of the previous page.", nullptr},
    [PARAM_NEWEST] = {"newest", PARAM_IS_BOOL, 0, 1, "List the newest first.", nullptr},
    [PARAM_STATE] = {"state", PARAM_IS_TEXT, 0, TEXT_BYTES_MAX,
                     "queued, delayed, running, ending, done, dead or canceled.", nullptr},
    [PARAM_FUNCTION] = {"function", PARAM_IS_TEXT, 0, TEXT_BYTES_MAX, "NAME or NS/NAME.", nullptr},
    [PARAM_NODE] = {"node", PARAM_IS_TEXT, 0, NAME_BYTES_MAX, "A node's name.", nullptr},
    [PARAM_SUBJECT] = {"subject", PARAM_IS_TEXT, 0, TEXT_BYTES_MAX,
                       "A function, node, instance, invocation or pool/NAME.", nullptr},
    [PARAM_NAMESPACE] = {"namespace", PARAM_IS_TEXT, 0, NAME_BYTES_MAX, "Only this namespace.",
                         nullptr},
    [PARAM_INVOCATION] = {"invocation", PARAM_IS_TEXT, 0, TEXT_BYTES_MAX,
                          "Only this invocation or call.", nullptr},
    [PARAM_RANGE_MS] = {"range_ms", PARAM_IS_NUMBER, 60000, UINT64_C(7) * DAY_MS,
                        "How far back the steps go. With it, a step that no leader saw has no "
                        "values. Default: 15 minutes.",
                        nullptr},
    [PARAM_USER] = {"user", PARAM_IS_TEXT, 0, TEXT_BYTES_MAX, "Only this user's records.", nullptr},
    [PARAM_ACTION] = {"action", PARAM_IS_TEXT, 0, TEXT_BYTES_MAX,
                      "Only this action, or those that begin with it and a dot.", nullptr},
    [PARAM_OBJECT] = {"object", PARAM_IS_TEXT, 0, TEXT_BYTES_MAX,
                      "Only this object; NS/ matches all in a namespace.", nullptr},
    [PARAM_GREP] =
        {"grep", PARAM_IS_TEXT, 0, LOG_SEARCH_BYTES_MAX,
         "Only lines that contain this text, in any case; tail_bytes then defaults to 0.", nullptr},
    [PARAM_ATTEMPT] = {"attempt", PARAM_IS_NUMBER, 1, UINT32_MAX, "Only this attempt's lines.",
                       nullptr},
    [PARAM_TOPICS] =
        {"topics", PARAM_IS_TEXT, 1, TEXT_BYTES_MAX,
         "Comma-separated: functions, nodes, alerts, cluster, instances, invocations, why.",
         nullptr},
    [PARAM_PART] = {"part", PARAM_IS_TEXT, 1, PARAM_PART_BYTES_MAX,
                    "One part of a large cluster's metrics: 2/8 is the second of eight.", nullptr},
    [PARAM_REVISION] = {"revision", PARAM_IS_TEXT, 1, 2 * DIGEST_BYTES,
                        "The revision's digest or a prefix of it. Default: the previous revision.",
                        nullptr},
    [PARAM_ON_REVISION] = {"revision", PARAM_IS_TEXT, 1, 2 * DIGEST_BYTES,
                           "Use only this revision: the current or the canary revision.", nullptr},
    [PARAM_CANARY] = {"revision", PARAM_IS_TEXT, 1, 2 * DIGEST_BYTES,
                      "Fail unless the canary revision's digest begins with these digits.",
                      nullptr},
    [PARAM_SCHEDULE] = {"schedule", PARAM_IS_TEXT, 1, NAME_BYTES_MAX,
                        "The schedule's name. Default: the function's only schedule.", nullptr},
    [PARAM_FROM] = {"from", PARAM_IS_TEXT, 1, 2 * DIGEST_BYTES,
                    "A revision's digest or a prefix of it. Default: that of a rollback.", nullptr},
    [PARAM_TO] = {"to", PARAM_IS_TEXT, 1, 2 * DIGEST_BYTES,
                  "A revision's digest or a prefix of it. Default: the current revision or, "
                  "without `from`, the canary revision.",
                  nullptr},
    [PARAM_STEP] = {"step", PARAM_IS_BOOL, 0, 1, "Go only to the next step.", nullptr},
    [PARAM_APPLICATION] = {"application", PARAM_IS_BOOL, 0, 1,
                           "Undo the last deploy of the function's manifest, in all its functions.",
                           nullptr},
    [PARAM_REASON] = {"reason", PARAM_IS_TEXT, 0, TEXT_BYTES_MAX, "A human-readable reason.",
                      nullptr},
    [PARAM_FORGET] = {"forget", PARAM_IS_BOOL, 0, 1,
                      "Delete your own finished invocation with its key, also a dead letter.",
                      nullptr},
    [PARAM_ONCE] = {"once", PARAM_IS_BOOL, 0, 1,
                    "If the function has no retries, do not repeat the invocation after a crash.",
                    nullptr},
    [PARAM_LAZY] = {"lazy", PARAM_IS_BOOL, 0, 1, "Keep the output until its space is needed.",
                    nullptr},
    [PARAM_FORCE] = {"force", PARAM_IS_BOOL, 0, 1,
                     "Delete the pool now, and leave its machines running as plain nodes.",
                     nullptr},
    [PARAM_FOLLOW] = {"follow", PARAM_IS_BOOL, 0, 1, "Keep streaming new lines.", nullptr},
    [PARAM_TAIL_BYTES] = {"tail_bytes", PARAM_IS_NUMBER, 0, EXACT_MAX,
                          "Bytes to read from the end of each log; 0 reads all. Default: 65536.",
                          nullptr},
    [PARAM_TAIL_LINES] = {"tail_lines", PARAM_IS_NUMBER, 1, LOG_TAIL_LINES_MAX,
                          "Only the last so many lines; tail_bytes then defaults to 0.", nullptr},
    [PARAM_SINCE_MS] = {"since_ms", PARAM_IS_NUMBER, 1, EXACT_MAX,
                        "Only lines since this Unix time; tail_bytes then defaults to 0.", nullptr},
    [PARAM_WAIT_MS] = {"wait_ms", PARAM_IS_NUMBER, 0, WAIT_MS_MAX,
                       "How long to wait for the outcome.", nullptr},
    [PARAM_TIMEOUT_MS] = {"timeout_ms", PARAM_IS_NUMBER, 1, DAY_MS,
                          "Time limit of a call, an attempt or a sandbox. Default: the function's "
                          "timeout, and 1 hour for a sandbox.",
                          nullptr},
    [PARAM_PRIORITY] = {"priority", PARAM_IS_NUMBER, 1, SPAWN_PRIORITY_MAX,
                        "9 is the most urgent. Default: 5.", nullptr},
    [PARAM_DELAY_MS] = {"delay_ms", PARAM_IS_NUMBER, 0, SPAWN_DELAY_MS_MAX,
                        "Delay before the first attempt.", nullptr},
    [PARAM_AT_MS] = {"at_ms", PARAM_IS_NUMBER, 1, EXACT_MAX,
                     "Earliest start, as Unix time in milliseconds.", nullptr},
    [PARAM_DEADLINE_MS] = {"deadline_ms", PARAM_IS_NUMBER, 1, EXACT_MAX,
                           "Time limit for all attempts, from now.", nullptr},
    [PARAM_TTL_MS] = {"ttl_ms", PARAM_IS_NUMBER, 1, SPAWN_TTL_MS_MAX,
                      "How long the outcome is kept.", nullptr},
    [PARAM_MIN] = {"min", PARAM_IS_NUMBER, 0, 1000, "Overrides `scaling.min`.", nullptr},
    [PARAM_MAX] = {"max", PARAM_IS_NUMBER, 1, 10000, "Overrides `scaling.max`.", nullptr},
    [PARAM_BUFFER] = {"buffer", PARAM_IS_NUMBER, 0, 1000, "Overrides `scaling.buffer`.", nullptr},
    [PARAM_FOR_MS] =
        {"for_ms", PARAM_IS_NUMBER, 1000, UINT64_C(365) * DAY_MS,
         "When the change or save ends, from now. Default of overrides and saves: never.", nullptr},
    [PARAM_ALL] = {"all", PARAM_IS_BOOL, 0, 1, "Include closed findings.", nullptr},
    [PARAM_SEVERITY] = {"severity", PARAM_IS_TEXT, 1, TEXT_BYTES_MAX,
                        "critical, high, medium, low, or scanner to remove the rating.", nullptr},
    [PARAM_PACKAGE] = {"package", PARAM_IS_TEXT, 1, TEXT_BYTES_MAX, "Only this package.", nullptr},
    [PARAM_IN] = {"in", PARAM_IS_TEXT, 1, NAME_BYTES_MAX, "Only this namespace, or cluster.",
                  nullptr},
    [PARAM_UPLOAD] = {"upload", PARAM_IS_TEXT, 1, UPLOAD_NAME_BYTES_MAX,
                      "The name that you chose for the upload of a payload over 4 MiB.", nullptr},
    [PARAM_UPLOAD_BYTES] = {"upload_bytes", PARAM_IS_NUMBER, PART_BYTES + 1,
                            LARGE_PAYLOAD_BYTES_MAX, "The size of all parts of the upload.",
                            nullptr},
    [PARAM_NUMBER] = {"number", PARAM_IS_NUMBER, 1, PART_LIST_ENTRIES_MAX,
                      "Of a part. Each part but the last has 4 MiB.", nullptr},
    [PARAM_HANDLER] = {"handler", PARAM_IS_BOOL, 0, 1,
                       "Run the function's handler in the sandbox, instead of commands.", nullptr},
    [PARAM_SANDBOX] = {"sandbox", PARAM_IS_TEXT, 1, TEXT_BYTES_MAX,
                       "The invocation that holds the instance. Required.", nullptr},
    [PARAM_INSTANCE] = {"instance", PARAM_IS_TEXT, 1, TEXT_BYTES_MAX,
                        "The ID of the instance. Required.", nullptr},
    [PARAM_SAVED] = {"saved", PARAM_IS_TEXT, 1, NAME_BYTES_MAX, "The name of your saved sandbox.",
                     nullptr},
    [PARAM_SUBDIRECTORY] = {"subdirectory", PARAM_IS_TEXT, 1, NAME_BYTES_MAX,
                            "Mount only this subdirectory of the function's volumes.", nullptr},
    [PARAM_PORTS] = {"ports", PARAM_IS_TEXT, 1, TEXT_BYTES_MAX,
                     "The ports that get a tunnel, such as 8000,8080.", nullptr},
    [PARAM_MONTH] = {"month", PARAM_IS_TEXT, 1, TEXT_BYTES_MAX,
                     "YYYY-MM in UTC, or all. Default: the current month, or all by month.",
                     nullptr},
    [PARAM_BY] = {"by", PARAM_IS_TEXT, 1, TEXT_BYTES_MAX,
                  "namespace, function, month or pool. Default: namespace.", nullptr},
    [PARAM_TRACEPARENT] = {"traceparent", PARAM_IS_TEXT, 0, TEXT_BYTES_MAX,
                           "W3C trace context for the handler. An invalid value is ignored.",
                           "traceparent"},
    [PARAM_TRACESTATE] = {"tracestate", PARAM_IS_TEXT, 0, 8 << 10,
                          "Goes with traceparent. The handler gets up to 512 characters.",
                          "tracestate"},
    [PARAM_TAKES_PARTS] = {"Skep-Parts", PARAM_IS_TEXT, 1, TEXT_BYTES_MAX,
                           "With any value, an outcome omits an output over 4 MiB and has "
                           "`output_parts`. Without it, such an outcome is an error.",
                           "skep-parts"},
    [PARAM_KEY] = {"key", PARAM_IS_TEXT, 1, SPAWN_KEY_BYTES_MAX,
                   "Idempotency key: a repeated spawn returns the original invocation's id.",
                   "idempotency-key"},
    [PARAM_IF_MATCH] = {"If-Match", PARAM_IS_TEXT, 1, TEXT_BYTES_MAX,
                        "ETags, or *. The request fails unless the function has one of them.",
                        "if-match"},
    [PARAM_IF_NONE_MATCH] = {"If-None-Match", PARAM_IS_TEXT, 1, TEXT_BYTES_MAX,
                             "ETags, or *. The request fails if the function has one of them.",
                             "if-none-match"},
};

static struct status given_note(struct params *p, enum param which, struct errmsg *msg)
{
    if ((p->given & PARAM_AT(which)) != 0) {
        return status_fail(msg, STATUS_INVALID, "%s is given twice", param_rows[which].name);
    }
    p->given |= PARAM_AT(which);
    return status_ok();
}

static struct status number_refuse(const struct param_row *row, struct errmsg *msg)
{
    return status_fail(msg, STATUS_INVALID,
                       "%s: a whole number from %" PRIu64 " to %" PRIu64 " is expected", row->name,
                       row->min, row->max);
}

struct status params_number_put(struct params *p, enum param which, uint64_t value,
                                struct errmsg *msg)
{
    if (value < param_rows[which].min || value > param_rows[which].max) {
        return number_refuse(&param_rows[which], msg);
    }
    p->numbers[which] = value;
    return given_note(p, which, msg);
}

struct status params_text_put(struct params *p, enum param which, const char *text, size_t size,
                              struct errmsg *msg)
{
    const struct param_row *row = &param_rows[which];
    if (size < row->min || size > row->max || strlen(text) != size) {
        return status_fail(msg, STATUS_INVALID,
                           "%s: a string of %" PRIu64 " to %" PRIu64
                           " bytes without NUL is expected",
                           row->name, row->min, row->max);
    }
    p->texts[which] = text;
    return given_note(p, which, msg);
}

enum param param_find(param_set allowed, const char *name)
{
    unsigned i = 0;
    while (i < PARAMS_COUNT &&
           ((allowed & PARAM_AT(i)) == 0 || strcmp(param_rows[i].name, name) != 0)) {
        i++;
    }
    return (enum param)i;
}

static struct status value_put(struct params *p, enum param which, char *text, struct errmsg *msg)
{
    const struct param_row *row = &param_rows[which];
    size_t size;
    if (!percent_decode(text, &size)) {
        return status_fail(msg, STATUS_INVALID, "%s: two digits must follow '%%'", row->name);
    }
    if (row->kind == PARAM_IS_TEXT) {
        return params_text_put(p, which, text, size, msg);
    }
    if (row->kind == PARAM_IS_BOOL) {
        bool yes = strcmp(text, "true") == 0;
        return strlen(text) == size && (yes || strcmp(text, "false") == 0)
                   ? params_number_put(p, which, yes, msg)
                   : status_fail(msg, STATUS_INVALID, "%s: true or false is expected", row->name);
    }
    for (; text[0] == '0' && isdigit((unsigned char)text[1]); text++) {
        size--; /* JSON has no leading zeros. */
    }
    uint64_t value = 0;
    return json_in_whole(bytes_of(text, size), &value) ? params_number_put(p, which, value, msg)
                                                       : number_refuse(row, msg);
}

static struct status unknown_refuse(param_set allowed, const char *name, struct errmsg *msg)
{
    char quoted[QUOTE_STRING_BYTES], known[ERRMSG_BYTES_MAX / 2] = "none";
    size_t used = 0;
    for (unsigned i = 0; i < PARAMS_COUNT && used < sizeof known; i++) {
        if ((allowed & PARAM_AT(i)) != 0) {
            used += (size_t)snprintf(known + used, sizeof known - used, "%s%s",
                                     used == 0 ? "" : ", ", param_rows[i].name);
        }
    }
    text_quote(name, strlen(name), quoted);
    return status_fail(msg, STATUS_INVALID, "unknown parameter \"%s\"; this path takes %s", quoted,
                       known);
}

struct status params_read(struct params *p, param_set allowed, const char *query, struct arena *a,
                          struct errmsg *msg)
{
    if (query[0] == '\0') {
        return status_ok();
    }
    for (unsigned i = 0; i < PARAMS_COUNT; i++) {
        allowed &= param_rows[i].header != nullptr ? ~PARAM_AT(i) : ~(param_set)0;
    }
    char *copy = arena_text(a, query, strlen(query)), *rest = nullptr;
    if (copy == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    for (char *name = strtok_r(copy, "&", &rest); name != nullptr;
         name = strtok_r(nullptr, "&", &rest)) {
        char *value = name + strcspn(name, "=");
        if (*value == '=') {
            *value++ = '\0';
        }
        size_t size;
        bool decoded = percent_decode(name, &size) && strlen(name) == size;
        enum param which = decoded ? param_find(allowed, name) : PARAMS_COUNT;
        TRY(which == PARAMS_COUNT ? unknown_refuse(allowed, name, msg)
                                  : value_put(p, which, value, msg));
    }
    return status_ok();
}

const char *params_text(const struct params *p, enum param which)
{
    return p->texts[which] != nullptr ? p->texts[which] : "";
}

uint64_t params_number(const struct params *p, enum param which, uint64_t otherwise)
{
    return (p->given & PARAM_AT(which)) != 0 ? p->numbers[which] : otherwise;
}
