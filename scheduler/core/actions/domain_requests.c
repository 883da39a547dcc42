#include "scheduler/core/actions/domain_requests.h"

#include "common/dates.h"
#include "common/manifest/web.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/access/demands.h"
#include "scheduler/core/access/gateways.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/state/domains.h"

#include <stdio.h>
#include <stdlib.h>

/* ---- Actions ---- */

/* domain_check_add has read the certificate, and has set expires_ms. A wildcard may cover default
 * hosts: it then supplies their certificate. */
struct status make_domain_add(const struct action *a, struct command *out)
{
    const struct admin *m = a->admin;
    const bool renews = domain_renewed_by(&a->core->catalog, m) != nullptr;
    const char *space = arg_find(m, "namespace");
    TRY(web_domain_check(m->name, a->msg));
    const struct gateway *g =
        renews || m->name[0] == '*' ? nullptr : gateways_reserving(a->core, m->name);
    if (g != nullptr) {
        return status_fail(a->msg, STATUS_CONFLICT,
                           "skep-web %s has %s as a name of the API or below its functions.domain "
                           "or sandboxes.domain",
                           g->name.text, m->name);
    }
    out->type = COMMAND_DOMAIN_PUT;
    out->command_domain_put =
        (struct command_domain_put){.host = m->name,
                                    .space = renews             ? ""
                                             : space[0] != '\0' ? space
                                                                : NAMESPACE_DEFAULT,
                                    .certificate = arg_find(m, "certificate"),
                                    .key = arg_find(m, "key"),
                                    .expires_ms = strtoull(arg_find(m, "expires_ms"), nullptr, 10)};
    return status_ok();
}

struct status make_domain_remove(const struct action *a, struct command *out)
{
    out->type = COMMAND_DOMAIN_DELETE;
    out->command_domain_delete.host = a->admin->name;
    return status_ok();
}

/* ---- The alert ---- */

void certificate_alerts(struct core *c, struct core_time now)
{
    char date[DATE_STRING_BYTES];
    const struct state_domain *first = nullptr;
    struct alert_found found = {
        .kind = ALERT_CERTIFICATE_EXPIRES, .object = "cluster", .command = "skep domain list"};
    for (const struct domain *d = c->catalog.domains; d != nullptr; d = d->hh.next) {
        const struct state_domain *r = &d->record;
        if (r->expires_ms != 0 && now.unix_ms + CERTIFICATE_WARN_MS >= r->expires_ms) {
            first = first == nullptr || r->expires_ms < first->expires_ms ? r : first;
            found.count++;
        }
    }
    if (first != nullptr) {
        date_format(first->expires_ms, date);
        alert_raise(c, now, &found,
                    "the certificate of %s %s %s%s; replace it with skep domain add", first->host,
                    first->expires_ms > now.unix_ms ? "expires at" : "expired at", date,
                    found.count > 1 ? ", and others follow within 14 days" : "");
    }
    for (const struct gateway *g = c->gateways; g != nullptr; g = g->next) {
        struct errmsg missing;
        if (!status_is_ok(gateway_certificate_check(c, g, &missing))) {
            found = (struct alert_found){.kind = ALERT_CERTIFICATE_MISSING,
                                         .object = g->name.text,
                                         .command = "skep setting list"};
            alert_raise(c, now, &found, "%s", missing.text);
        }
        const uint64_t expires_ms = g->said.expires_ms;
        if (expires_ms != 0 && now.unix_ms + CERTIFICATE_WARN_MS >= expires_ms) {
            found = (struct alert_found){.kind = ALERT_CERTIFICATE_EXPIRES,
                                         .object = g->name.text,
                                         .command = "skep cluster status"};
            date_format(expires_ms, date);
            alert_raise(c, now, &found, "the certificate %s of skep-web %s %s %s; renew that file",
                        g->said.certificate, g->name.text,
                        expires_ms > now.unix_ms ? "expires at" : "expired at", date);
        }
    }
}
