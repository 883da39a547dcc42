#include "cli/common/cluster_context.h"

#include "common/mem.h"
#include "common/pki/pki.h"

#include <stdio.h>
#include <string.h>

/* A context that is logged out has no certificate; skep login names it after its cluster. */
static bool context_is_for(const struct context *k, const char *cluster)
{
    char *cert = nullptr;
    struct identity who;
    const bool known = status_is_ok(pki_read(k->cert, false, &cert, nullptr)) &&
                       status_is_ok(pki_identity_of(cert, &who, nullptr));
    mem_free(cert);
    return strcmp(known ? who.cluster.text : k->name, cluster) == 0;
}

static bool same_ca(const struct context *a, const struct context *b)
{
    char *first = nullptr, *second = nullptr;
    const bool same = status_is_ok(pki_read(a->ca, false, &first, nullptr)) &&
                      status_is_ok(pki_read(b->ca, false, &second, nullptr)) &&
                      strcmp(first, second) == 0;
    mem_free(first);
    mem_free(second);
    return same;
}

struct status context_of_cluster(const struct context_config *c, const char *cluster,
                                 const struct context **out, struct errmsg *msg)
{
    const struct context *last = nullptr, *current = nullptr, *namesake = nullptr;
    char names[ERRMSG_BYTES_MAX / 2] = "";
    size_t count = 0;
    bool one_cluster = true;
    for (uint32_t i = 0; i < c->contexts_count; i++) {
        const struct context *k = &c->contexts[i];
        if (!context_is_for(k, cluster)) {
            continue;
        }
        const size_t used = strlen(names);
        (void)snprintf(names + used, sizeof names - used, "%s%s", count++ > 0 ? ", " : "", k->name);
        one_cluster = one_cluster && (last == nullptr || same_ca(last, k));
        current = c->current != nullptr && strcmp(k->name, c->current) == 0 ? k : current;
        namesake = strcmp(k->name, cluster) == 0 ? k : namesake;
        last = k;
    }
    if (count == 0) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "there is no context for cluster %.63s; add one with skep join or skep "
                           "login, or omit --context if SKEP_URL leads to it",
                           cluster);
    }
    *out = count == 1 ? last : current != nullptr ? current : namesake;
    if (*out == nullptr || !one_cluster) {
        return status_fail(msg, STATUS_INVALID, "several %s %.63s; give --context one of: %s",
                           one_cluster ? "contexts are for cluster" : "clusters are named", cluster,
                           names);
    }
    return status_ok();
}
