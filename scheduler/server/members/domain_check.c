/* The part of `skep domain add` that needs OpenSSL and the cluster key: the certificate must be one
 * that skep-web can serve for the domain. The core makes the command. */
#include "common/dates.h"
#include "common/function/web_address.h"
#include "common/http/certificate.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/server/base/server_internal.h"
#include "scheduler/server/members/seals.h"
#include "scheduler/state/domains.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

static struct status certificate_check(struct server *s, const struct admin *a,
                                       uint64_t *expires_ms, struct errmsg *msg)
{
    const char *chain = arg_find(a, "certificate"), *key = arg_find(a, "key");
    TRY(web_domain_check(a->name, msg));
    if (chain[0] == '\0' && key[0] == '\0') {
        return status_ok();
    }
    if (seals_keyring(s) == nullptr) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "a domain's key needs encryption at rest: skep key create FILE, and "
                           "name that file in seal.cluster_key of every scheduler");
    }
    if (strlen(chain) > DOMAIN_CERTIFICATE_BYTES_MAX || strlen(key) > DOMAIN_KEY_BYTES_MAX) {
        return status_fail(msg, STATUS_INVALID,
                           "a certificate chain has at most %d bytes, and a key at most %d",
                           DOMAIN_CERTIFICATE_BYTES_MAX, DOMAIN_KEY_BYTES_MAX);
    }
    struct http_certificate *certificate = nullptr;
    TRY(http_certificate_new(chain, key, &certificate, msg));
    const bool covers = http_certificate_covers(certificate, a->name);
    const int64_t expires_s = http_certificate_expiry_s(certificate);
    http_certificate_free(certificate);
    *expires_ms = expires_s > 0 ? (uint64_t)expires_s * 1000 : 0;
    if (!covers) {
        return status_fail(msg, STATUS_INVALID,
                           "the certificate does not have %s among its alternative names", a->name);
    }
    char date[DATE_STRING_BYTES];
    date_format(*expires_ms, date);
    return *expires_ms > server_now(s).unix_ms
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "the certificate expired at %s", date);
}

void domain_check_add(struct server *s, struct session *from, const struct message *m)
{
    struct errmsg msg = {.text = ""};
    uint64_t expires_ms = 0;
    const struct status status =
        core_is_leader(s->core) ? certificate_check(s, &m->admin, &expires_ms, &msg) : status_ok();
    if (!status_is_ok(status)) {
        session_reply(s, from, m->request, status.code, msg.text);
        return;
    }
    char expires[24];
    (void)snprintf(expires, sizeof expires, "%" PRIu64, expires_ms);
    struct pair args[] = {{.key = "namespace", .value = arg_find(&m->admin, "namespace")},
                          {.key = "certificate", .value = arg_find(&m->admin, "certificate")},
                          {.key = "key", .value = arg_find(&m->admin, "key")},
                          {.key = "expires_ms", .value = expires}};
    struct message checked = *m;
    checked.admin.args = args;
    checked.admin.args_count = countof(args);
    core_receive(s->core, server_now(s), from->handle, &checked);
}
