/* The changes of a custom domain. The leader checks the name, the certificate and the key. */
#include "common/function/web_address.h"
#include "scheduler/state/domains.h"
#include "scheduler/web/api/serve.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

enum { HOST_BYTES = WEB_HOST_BYTES_MAX + 2 }; /* A name that is cut is still too long. */

/* The path's last segment, which may be too long for x->name. Clients may encode a '*'. */
static void host_take(const struct exchange *x, char out[HOST_BYTES])
{
    static const char star[] = "%2a";
    const char *segment = strrchr(x->http->path, '/') + 1;
    const bool encoded = strncasecmp(segment, star, strlen(star)) == 0;
    (void)snprintf(out, HOST_BYTES, "%s%s", encoded ? "*" : "",
                   segment + (encoded ? strlen(star) : 0));
}

/* An empty string is refused: a renewal that has read an empty file must not look successful. */
static struct status body_read(struct exchange *x, struct pair *args, size_t count,
                               struct errmsg *msg)
{
    const struct json_in *body = nullptr;
    TRY(exchange_body(x, &body, msg));
    for (const struct json_in *member = body->first; member != nullptr; member = member->next) {
        size_t at = 0;
        while (at < count && !json_in_is(member, args[at].key)) {
            at++;
        }
        if (at == count || args[at].value[0] != '\0') {
            return exchange_member_refuse(member, "namespace, certificate, key", msg);
        }
        const char *text = (const char *)member->text.data;
        if (member->kind != JSON_IN_STRING || member->text.size == 0 ||
            strlen(text) != member->text.size) {
            return status_fail(msg, STATUS_INVALID, "%s: a string that is not empty is expected",
                               args[at].key);
        }
        if (member->text.size > DOMAIN_CERTIFICATE_BYTES_MAX) {
            return status_fail(msg, STATUS_INVALID, "%s: it has more than %d bytes", args[at].key,
                               DOMAIN_CERTIFICATE_BYTES_MAX);
        }
        args[at].value = text;
    }
    return status_ok();
}

void serve_domain(struct exchange *x)
{
    struct pair args[] = {{.key = "namespace", .value = ""},
                          {.key = "certificate", .value = ""},
                          {.key = "key", .value = ""}};
    const size_t count = x->route->body == ROUTE_OBJECT ? countof(args) : 0;
    struct errmsg msg = {.text = ""};
    const struct status s = count > 0 ? body_read(x, args, count, &msg) : status_ok();
    if (!status_is_ok(s)) {
        exchange_fail(x, s, msg.text);
        return;
    }
    char host[HOST_BYTES];
    host_take(x, host);
    serve_action_on(x, host, args, count);
}
