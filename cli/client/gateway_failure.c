#include "cli/client/gateway_failure.h"

#include "common/units.h"
#include "proto/frames.h"

#include <jansson.h>
#include <string.h>

static bool type_is(const char *header, const char *type)
{
    return strcspn(header, "; ") == strlen(type) && strncasecmp(header, type, strlen(type)) == 0;
}

bool gateway_has_frames(unsigned status, const char *type)
{
    return status == 200 && type_is(type, FRAMES_TYPE);
}

static void refuse(struct gateway_failure *f, struct status s)
{
    f->fate = GATEWAY_REFUSED;
    f->code = s.code;
}

static void connection_judge(const struct https_post *p, struct gateway_failure *f)
{
    if (p->failure == HTTPS_UNTRUSTED) {
        refuse(f,
               status_fail(&f->why, STATUS_DENIED,
                           "%s; for a private CA, set SKEP_CA to its certificate file", p->error));
    } else if (p->failure == HTTPS_UNUSABLE) {
        refuse(f, status_fail(&f->why, STATUS_UNSUPPORTED, "%s; check SKEP_URL and SKEP_CA",
                              p->error));
    } else {
        status_ignore(
            status_fail(&f->why, f->code, "%s",
                        p->failure == HTTPS_BROKEN ? p->error : "the response lacks an answer"));
    }
    if (p->sent) {
        f->fate = GATEWAY_LOST;
        f->code = STATUS_UNAVAILABLE;
    }
}

/* skep-web answers with a problem only before it has passed anything on. False: the body is not
 * one of its problems. */
static bool problem_judge(const struct https_post *p, struct gateway_failure *f)
{
    json_t *body = p->received.size == 0
                       ? nullptr
                       : json_loadb((const char *)p->received.data, p->received.size, 0, nullptr);
    const char *name = json_string_value(json_object_get(body, "code"));
    const char *detail = json_string_value(json_object_get(body, "detail"));
    enum status_code code = STATUS_INVALID;
    while (name != nullptr && code < STATUS_CODE_MAX_ && strcmp(status_name(code), name) != 0) {
        code++;
    }
    f->reached = name != nullptr && detail != nullptr && code < STATUS_CODE_MAX_ &&
                 p->status >= 400 && p->status != 502 && p->status != 504;
    if (f->reached && p->status == 404) {
        refuse(f, status_fail(&f->why, STATUS_UNSUPPORTED,
                              "SKEP_URL must not end in /api/v1 or another path that no proxy "
                              "removes (%s)",
                              detail));
    } else if (f->reached && (p->status == 408 || p->status == 429 || p->status == 503)) {
        status_ignore(status_fail(&f->why, f->code, "%s", detail));
    } else if (f->reached) {
        refuse(f, status_fail(&f->why, code, "%s", detail));
    }
    json_decref(body);
    return f->reached;
}

/* A proxy's 5xx does not tell whether it had passed the request on. */
static void proxy_judge(const struct https_post *p, const char *location, struct gateway_failure *f)
{
    const unsigned status = p->status;
    char quoted[QUOTE_STRING_BYTES];
    text_quote(location, strcspn(location, "?#"), quoted);
    if (status >= 500 || status == 408 || status == 429) {
        f->fate = status >= 500 ? GATEWAY_LOST : GATEWAY_AGAIN;
        status_ignore(
            status_fail(&f->why, f->code, "a proxy answered HTTP %u in place of skep-web", status));
    } else if (status == 413) {
        refuse(f, status_fail(&f->why, STATUS_LIMIT,
                              "a proxy refused a request of %zu bytes (HTTP 413); allow 8 MiB "
                              "there, in nginx with client_max_body_size",
                              p->body.size));
    } else if (status == 401 || status == 403 || status == 407) {
        refuse(f,
               status_fail(&f->why, STATUS_DENIED, "a proxy denied the request (HTTP %u)", status));
    } else if (status >= 300 && status < 400) {
        refuse(f, status_fail(&f->why, STATUS_UNSUPPORTED,
                              "it redirects to \"%s\" (HTTP %u), and the token is not sent on; "
                              "check SKEP_URL",
                              quoted, status));
    } else {
        refuse(f,
               status_fail(&f->why, STATUS_UNSUPPORTED,
                           "the response (HTTP %u) is not from skep-web; check SKEP_URL", status));
    }
}

struct gateway_failure gateway_failure_of(const struct https_post *p, const char *type,
                                          const char *location)
{
    struct gateway_failure f = {.fate = GATEWAY_AGAIN, .code = STATUS_UNAVAILABLE};
    if (p->status == 0 || gateway_has_frames(p->status, type)) {
        connection_judge(p, &f);
    } else if (!type_is(type, "application/problem+json") || !problem_judge(p, &f)) {
        proxy_judge(p, location, &f);
    }
    return f;
}
