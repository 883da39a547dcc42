/* Questions about secrets: names, versions, and who has which. No answer holds a value, nor its
 * size. */
#include "scheduler/core/access/gate.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/in_use.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/core/scaling/secret_updates.h"

/* *out NULL: the question names none. */
static struct status named(const struct core *c, const struct query *q, const struct secret **out,
                           struct errmsg *msg)
{
    *out = secrets_find(&c->catalog.secrets, q->name);
    return *out != nullptr || q->name[0] == '\0'
               ? status_ok()
               : status_fail(msg, STATUS_NOT_FOUND, "no secret is named %.80s", q->name);
}

/* ---- Secrets and their versions ---- */

/* The functions that use a version, found in one walk for all rows. */
struct users {
    const struct secret_version *version;
    const char *first;
    const struct catalog_function *last;
    uint32_t count;
    UT_hash_handle hh;
};

static void users_note(struct users **all, const struct secret_version *v,
                       const struct catalog_function *f)
{
    struct users *u;
    HASH_FIND_PTR(*all, &v, u);
    if (u == nullptr) {
        u = mem_must(mem_zalloc(1, sizeof *u));
        *u = (struct users){.version = v, .first = f->name};
        HASH_ADD_PTR(*all, version, u);
    }
    u->count += u->last != f;
    u->last = f;
}

/* as_newest: whoever has a version of a secret counts for its newest. */
static struct users *users_find(const struct core *c, struct core_time now, bool as_newest)
{
    struct users *all = nullptr;
    for (const struct catalog_function *f = c->catalog.functions; f != nullptr; f = f->hh.next) {
        for (const struct catalog_revision *r = f->revisions; r != nullptr; r = r->next) {
            if (r->spec.secrets_count == 0 || in_use_revision(c, now, f, r) == IN_USE_NO) {
                continue;
            }
            for (size_t i = 0; i < r->spec.secrets_count; i++) {
                const struct secret_use *use = &r->spec.secrets[i];
                const struct secret *s = secrets_find_for(&c->catalog.secrets, f->name, use->name);
                if (s != nullptr && gate_sees(c, f->name)) {
                    users_note(&all, secret_version_find(s, as_newest ? 0 : use->version), f);
                }
            }
        }
    }
    return all;
}

static void version_row(struct table *t, const struct secret *s, const struct secret_version *v,
                        const struct users *all)
{
    const struct users *u;
    HASH_FIND_PTR(all, &v, u);
    row_begin(t);
    put(t, "name", VALUE_TEXT, s->name);
    put_number(t, "version", v->number);
    put_number(t, "set_ms", v->time_ms);
    put(t, "set_by", VALUE_TEXT, v->by);
    put_number(t, "functions", u == nullptr ? 0 : u->count);
    put(t, "used_by", VALUE_TEXT, u == nullptr ? "" : u->first);
    if (s->lease.text[0] != '\0') {
        put(t, "lease", VALUE_TEXT, s->lease.text);
    }
}

/* All secrets, or the versions of the named secret. */
struct status ask_secrets(const struct core *c, const struct query *q, struct table *t,
                          struct errmsg *msg)
{
    const struct secret *one;
    TRY(named(c, q, &one, msg));
    struct users *all = users_find(c, t->now, one == nullptr);
    for (size_t i = 0; one != nullptr && i < one->count; i++) {
        version_row(t, one, &one->versions[i], all);
    }
    for (const struct secret *s = c->catalog.secrets.secrets; one == nullptr && s != nullptr;
         s = s->hh.next) {
        if (gate_sees(c, s->name)) {
            version_row(t, s, secret_version_find(s, 0), all);
        }
    }
    struct users *u, *next;
    HASH_ITER(hh, all, u, next) {
        HASH_DEL(all, u);
        mem_free(u);
    }
    return status_ok();
}

/* ---- Instances ---- */

/* The version that was the newest at that index; 0: it is not kept, or the index is not known. */
static uint32_t version_at(const struct secret *s, uint64_t index)
{
    for (size_t i = s->count; i-- > 0;) {
        if (s->versions[i].index <= index) {
            return s->versions[i].number;
        }
        if (i > 0 && s->versions[i - 1].number + 1 != s->versions[i].number) {
            break;
        }
    }
    return 0;
}

static void instance_row(struct table *t, const struct instance *i, const struct secret *s,
                         const struct secret_use *use)
{
    const struct secret_updates *r = &i->rotation;
    uint32_t wanted = use->version != 0 ? use->version : secret_version_find(s, 0)->number;
    uint32_t has = use->version != 0 ? use->version : version_at(s, r->held_index);
    char id[ID_STRING_BYTES];
    id_format(i->id, INSTANCE_PREFIX, id);
    row_begin_by(t, id);
    put(t, "name", VALUE_TEXT, s->name);
    put(t, "function", VALUE_TEXT, i->function->name);
    put(t, "instance", VALUE_TEXT, id);
    put(t, "node", VALUE_TEXT, i->node->name);
    put(t, "variable", VALUE_TEXT, use->env);
    put_number(t, "version", has);
    put_number(t, "wanted", wanted);
    put(t, "state", VALUE_TEXT,
        has == wanted                                  ? "current"
        : r->outdated || i->state == INSTANCE_STOPPING ? "replacing"
                                                       : "updating");
}

/* Which versions of secrets the instances have. */
struct status ask_secret_status(const struct core *c, const struct query *q, struct table *t,
                                struct errmsg *msg)
{
    const struct secret *one;
    TRY(named(c, q, &one, msg));
    for (const struct instance *i = c->instances; i != nullptr; i = i->hh.next) {
        const struct function_spec *spec =
            gate_sees(c, i->function->name) ? secret_updates_spec(c, i) : nullptr;
        for (size_t k = 0; spec != nullptr && k < spec->secrets_count; k++) {
            const struct secret_use *use = &spec->secrets[k];
            const struct secret *s = secrets_find_for(&c->catalog.secrets, spec->name, use->name);
            if (s != nullptr && (one == nullptr || s == one)) {
                instance_row(t, i, s, use);
            }
        }
    }
    return status_ok();
}
