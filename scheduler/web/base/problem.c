#include "scheduler/web/base/problem.h"

#include "scheduler/web/base/page_login.h"

#include <stdio.h>

unsigned problem_status(const struct problem *p)
{
    static const unsigned statuses[STATUS_CODE_MAX_] = {
        [STATUS_INVALID] = 400, [STATUS_DENIED] = 403,      [STATUS_NOT_FOUND] = 404,
        [STATUS_EXISTS] = 409,  [STATUS_CONFLICT] = 409,    [STATUS_CANCELED] = 409,
        [STATUS_LIMIT] = 429,   [STATUS_UNSUPPORTED] = 501, [STATUS_FAILED] = 502,
        [STATUS_CRASHED] = 502, [STATUS_UNAVAILABLE] = 503, [STATUS_TIMEOUT] = 504,
        [STATUS_UNKNOWN] = 504,
    };
    unsigned status = p->status != 0        ? p->status
                      : p->verdict.stranger ? 401
                                            : statuses[p->verdict.code];
    return status != 0 ? status : 500;
}

/* 0: asking again is of no use. */
static uint32_t problem_retry_ms(const struct problem *p)
{
    unsigned status = problem_status(p);
    return status == 429 || status == 503 ? verdict_retry_ms(&p->verdict) : 0;
}

void problem_write(struct json_out *o, const struct problem *p)
{
    const struct verdict *v = &p->verdict;
    json_out_begin(o, nullptr, '{');
    json_out_text(o, "title", status_text(v->code));
    json_out_number(o, "status", problem_status(p));
    json_out_text(o, "code", status_name(v->code));
    json_out_text(o, "detail", v->text[0] != '\0' ? v->text : status_text(v->code));
    if (!id_is_zero(p->invocation)) {
        json_out_id(o, "invocation", p->invocation, INVOCATION_PREFIX);
    }
    if (p->output.size > 0) {
        json_out_base64(o, "output_base64", p->output);
    }
    if (p->key != nullptr) {
        json_out_text(o, "key", p->key);
    }
    if (problem_retry_ms(p) != 0) {
        json_out_number(o, "retry_after_ms", problem_retry_ms(p));
    }
    json_out_end(o, '}');
}

void problem_respond(struct http_request *r, const struct problem *p)
{
    struct json_out o = {};
    struct http_header header = {}, second = {};
    char seconds[16];
    if (problem_retry_ms(p) != 0) {
        (void)snprintf(seconds, sizeof seconds, "%u", (problem_retry_ms(p) - 1) / 1000 + 1);
        header = (struct http_header){"retry-after", seconds};
    } else if (problem_status(p) == 401) {
        header = (struct http_header){"www-authenticate", "Bearer realm=\"skep\""};
        second = p->of_cookie     ? (struct http_header){"set-cookie", PAGE_COOKIE_CLEARED}
                 : p->of_function ? (struct http_header){"www-authenticate", "Basic realm=\"skep\""}
                                  : second;
    } else if (p->allow != nullptr) {
        header = (struct http_header){"allow", p->allow};
    } else if (p->status == 415) {
        header = (struct http_header){"accept-encoding", "identity"};
    }
    const struct http_header headers[] = {header, second};
    problem_write(&o, p);
    http_respond(r,
                 &(struct http_answer){.status = problem_status(p),
                                       .type = PROBLEM_TYPE,
                                       .headers = headers,
                                       .headers_count = (size_t)(header.name != nullptr) +
                                                        (second.name != nullptr),
                                       .body = bytes_of(o.text.data, o.failed ? 0 : o.text.size)});
    json_out_close(&o);
}
