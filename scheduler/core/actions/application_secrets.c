/* The action secret.find: which of an application's own secrets has a value, given by its SHA-256.
 *
 * A deploy stores each new value under a random name, so a revision keeps its values, and a name
 * reveals nothing. With this action, an unchanged value keeps its name, and makes no new revision.
 * The answer confirms a guess, so it is only for those who could read the value by a deploy. */
#include "common/store/digest.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/applications.h"

/* Returns the name as the revision has it; NULL: it names no such secret. */
static const char *revision_search(const struct core *c, const struct catalog_revision *r,
                                   const struct digest *wanted)
{
    for (size_t k = 0; k < r->spec.secrets_count; k++) {
        const char *name = r->spec.secrets[k].name;
        const struct secret *s = secrets_find_for(&c->catalog.secrets, r->spec.name, name);
        if (s == nullptr || s->lease.text[0] == '\0') {
            continue; /* A user manages a permanent secret, and may give it another value. */
        }
        const struct secret_version *v = secret_version_find(s, 0);
        const struct bytes value = bytes_of(v->value, v->size);
        struct digest has;
        if (status_is_ok(digest_of(&value, 1, &has)) && digest_compare(&has, wanted) == 0) {
            return name;
        }
    }
    return nullptr;
}

/* Concurrent deploys can give one value two names, so the current revisions come first. */
static const char *application_search(const struct core *c, const struct application *application,
                                      const struct digest *wanted)
{
    const char *name = nullptr;
    for (size_t k = 0; k < application->count && name == nullptr; k++) {
        name = revision_search(c, catalog_current(application->functions[k]), wanted);
    }
    for (size_t k = 0; k < application->count; k++) {
        for (const struct catalog_revision *r = application->functions[k]->revisions;
             r != nullptr && name == nullptr; r = r->next) {
            name = revision_search(c, r, wanted);
        }
    }
    return name;
}

void application_secrets_find(struct core *c, struct core_time, uint64_t peer,
                              const struct message *m)
{
    const struct access_scope named = access_scope_of(m->admin.name);
    const struct access_scope space = access_scope_namespace(&named);
    struct digest wanted;
    struct errmsg msg = {.text = ""};
    if (!status_is_ok(digest_parse(arg_find(&m->admin, "sha256"), &wanted, &msg))) {
        send_reply(c, peer, m->request, STATUS_INVALID, "sha256: expected 64 hexadecimal digits");
        return;
    }
    struct arena a = {};
    const struct application application = application_find(&c->catalog, m->admin.name, &a);
    const char *name = gate_may(c, MAY(FUNCTION_DEPLOY), &space)
                           ? application_search(c, &application, &wanted)
                           : nullptr;
    send_reply(c, peer, m->request, STATUS_OK, name != nullptr ? name : "");
    arena_close(&a);
}
