#include "scheduler/state/secrets.h"

#include "common/function/manifest_limits.h"
#include "common/function/variable_set.h"
#include "proto/stored_versions.h"
#include "scheduler/state/catalog.h"
#include "scheduler/state/namespace_limits.h"
#include "scheduler/state/revision_history.h"
#include "scheduler/state/values/deploy_lease.h"
#include "scheduler/state/values/state_hash.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* Room for a namespace, a slash and a name, of which no secret has that much. */
enum { QUALIFIED_BYTES = 2 * (NAME_BYTES_MAX + 1) };

/* ---- Lookup ---- */

static struct secret *find(const struct secret_table *t, const char *name)
{
    struct secret *s;
    HASH_FIND_STR(t->secrets, name, s);
    return s;
}

const struct secret *secrets_find(const struct secret_table *t, const char *name)
{
    return find(t, name);
}

/* A name with a slash of its own gets a second one, and is no secret's. */
static void qualify(const char *function, const char *name, char out[QUALIFIED_BYTES])
{
    struct name space;
    qname_namespace(function, &space);
    bool plain = strcmp(space.text, NAMESPACE_DEFAULT) == 0 && strchr(name, '/') == nullptr;
    (void)snprintf(out, QUALIFIED_BYTES, "%s%s%s", plain ? "" : space.text, plain ? "" : "/", name);
}

struct secret *secrets_find_for(const struct secret_table *t, const char *function,
                                const char *name)
{
    char qualified[QUALIFIED_BYTES];
    qualify(function, name, qualified);
    return find(t, qualified);
}

const struct secret_version *secret_version_find(const struct secret *s, uint32_t number)
{
    for (size_t i = s->count; i-- > 0;) {
        if (number == 0 || s->versions[i].number == number) {
            return &s->versions[i];
        }
    }
    return nullptr;
}

bool secret_is_used_by(const struct secret *s, const char *function, const struct secret_use *use)
{
    char qualified[QUALIFIED_BYTES];
    qualify(function, use->name, qualified);
    return strcmp(qualified, s->name) == 0;
}

const char *secrets_of_namespace(const struct secret_table *t, const char *space)
{
    for (const struct secret *s = t->secrets; s != nullptr; s = s->hh.next) {
        struct name its;
        qname_namespace(s->name, &its);
        if (strcmp(its.text, space) == 0) {
            return s->name;
        }
    }
    return nullptr;
}

/* ---- What functions get ---- */

static bool fits_variable(struct bytes value)
{
    return value.size <= SECRET_VARIABLE_BYTES_MAX && memchr(value.data, 0, value.size) == nullptr;
}

static struct status variables_check(const char *name, struct bytes value, struct errmsg *msg)
{
    size_t size;
    return status_prefix(msg, variable_set_parse(value, nullptr, &size, msg),
                         "secret %s is not a .env file or a flat JSON object", name);
}

static struct status resolve(const struct secret_table *t, const char *function,
                             const struct secret_use *use, struct secret_value *out,
                             struct errmsg *msg)
{
    char name[QUALIFIED_BYTES];
    qualify(function, use->name, name);
    const struct secret *s = find(t, name);
    if (s == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "there is no secret %s; create it: skep secret set %s --file FILE", name,
                           name);
    }
    const struct secret_version *v = secret_version_find(s, use->version);
    if (v == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "secret %s has no version %" PRIu32 "; see skep secret list %s", name,
                           use->version, name);
    }
    *out = (struct secret_value){.name = use->name,
                                 .env = use->variables ? VARIABLE_SET_MARK : use->env,
                                 .value = bytes_of(v->value, v->size)};
    TRY(use->variables ? variables_check(name, out->value, msg) : status_ok());
    if (use->env[0] != '\0' && !fits_variable(out->value)) {
        return status_fail(msg, STATUS_INVALID,
                           "secret %s cannot be an environment variable, which holds at most %d "
                           "bytes and no NUL; omit env to get a file",
                           name, SECRET_VARIABLE_BYTES_MAX);
    }
    return status_ok();
}

struct status secrets_resolve(const struct secret_table *t, const struct function_spec *spec,
                              struct secret_value *out, struct errmsg *msg)
{
    if (spec->secrets_count > MANIFEST_SECRETS_MAX) {
        return status_fail(msg, STATUS_INVALID, "a function has at most %d secrets",
                           MANIFEST_SECRETS_MAX);
    }
    for (size_t i = 0; i < spec->secrets_count; i++) {
        TRY(resolve(t, spec->name, &spec->secrets[i], &out[i], msg));
    }
    return status_ok();
}

struct status secrets_are_there(const struct secret_table *t, const struct function_spec *spec,
                                struct errmsg *msg)
{
    struct secret_value values[MANIFEST_SECRETS_MAX];
    return secrets_resolve(t, spec, values, msg);
}

/* How current revisions and canaries use a secret. Every revision that may serve pins versions. */
struct uses {
    const char *function; /* the first that does; NULL: none does */
    const char *variable; /* the first that has the newest version as a variable */
    const char *set;      /* the first that has it as a set of variables */
    bool pinned[CATALOG_SECRET_VERSIONS_MAX];
};

static void use_note(struct uses *u, const struct secret *s, const char *function,
                     const struct secret_use *use)
{
    const struct secret_version *v = secret_version_find(s, use->version);
    u->function = u->function != nullptr ? u->function : function;
    if (use->version != 0 && v != nullptr) {
        u->pinned[v - s->versions] = true;
    } else if (use->version == 0 && use->env[0] != '\0' && u->variable == nullptr) {
        u->variable = function;
    } else if (use->version == 0 && use->variables && u->set == nullptr) {
        u->set = function;
    }
}

/* r may be NULL. */
static void uses_note(struct uses *u, const struct secret *s, const struct catalog_revision *r)
{
    for (size_t i = 0; r != nullptr && i < r->spec.secrets_count; i++) {
        if (secret_is_used_by(s, r->spec.name, &r->spec.secrets[i])) {
            use_note(u, s, r->spec.name, &r->spec.secrets[i]);
        }
    }
}

static void serving_pins_note(struct uses *u, const struct secret *s,
                              const struct catalog_function *f)
{
    struct uses all = *u;
    for (const struct catalog_revision *r = f->revisions; r != nullptr; r = r->next) {
        if (r->spec.secrets_count > 0 && revision_history_may_serve(f, r)) {
            uses_note(&all, s, r);
        }
    }
    memcpy(u->pinned, all.pinned, sizeof u->pinned);
}

static struct uses uses_of(const struct catalog *c, const struct secret *s)
{
    struct uses u = {.function = nullptr};
    for (const struct catalog_function *f = c->functions; f != nullptr; f = f->hh.next) {
        uses_note(&u, s, catalog_current(f));
        uses_note(&u, s, catalog_canary(f));
        if (catalog_cluster_version(c) >= VERSION_20) {
            serving_pins_note(&u, s, f);
        }
    }
    return u;
}

/* ---- References ---- */

static struct status references_check(const struct secret *s, struct bytes value,
                                      struct errmsg *msg)
{
    char names[VARIABLE_SET_NAMES_BYTES];
    if (!variable_set_find_references(value, names)) {
        return status_ok();
    }
    return status_fail(msg, STATUS_INVALID,
                       "secret %s: " VARIABLE_SET_REFERENCE_TEXT ", and run skep secret set again",
                       s->name, names);
}

struct status secrets_check_references(const struct secret_table *t,
                                       const struct function_spec *spec, struct errmsg *msg)
{
    for (size_t i = 0; i < spec->secrets_count; i++) {
        const struct secret_use *use = &spec->secrets[i];
        const struct secret *s =
            use->variables ? secrets_find_for(t, spec->name, use->name) : nullptr;
        const struct secret_version *v =
            s != nullptr ? secret_version_find(s, use->version) : nullptr;
        TRY(v != nullptr ? references_check(s, bytes_of(v->value, v->size), msg) : status_ok());
    }
    return status_ok();
}

struct status secrets_check_next_references(const struct catalog *c, const char *name,
                                            struct bytes value, struct errmsg *msg)
{
    const struct secret *s = find(&c->secrets, name);
    return s != nullptr && uses_of(c, s).set != nullptr ? references_check(s, value, msg)
                                                        : status_ok();
}

/* ---- Changes ---- */

static void version_drop(struct secret_table *t, struct secret *s, size_t at)
{
    struct secret_version *v = &s->versions[at];
    t->bytes -= v->size;
    mem_wipe(v->value, v->size);
    mem_free(v->value);
    s->count--;
    memmove(v, v + 1, (s->count - at) * sizeof *v);
}

static void version_add(struct secret_table *t, struct secret *s,
                        const struct state_secret_version *from)
{
    CHECK(s->count < CATALOG_SECRET_VERSIONS_MAX);
    struct secret_version *v = &s->versions[s->count++];
    *v = (struct secret_version){.number = from->version,
                                 .value = mem_must(mem_dup(from->value.data, from->value.size)),
                                 .size = from->value.size,
                                 .index = from->index,
                                 .time_ms = from->time_ms};
    (void)snprintf(v->by, sizeof v->by, "%s", from->by == nullptr ? "" : from->by);
    t->bytes += v->size;
}

/* The caller adds a version. */
static struct secret *secret_new(struct secret_table *t, const char *name)
{
    struct secret *s = mem_must(mem_zalloc(1, sizeof *s));
    (void)snprintf(s->name, sizeof s->name, "%s", name);
    HASH_ADD_STR(t->secrets, name, s);
    return s;
}

static void secret_free(struct secret_table *t, struct secret *s)
{
    while (s->count > 0) {
        version_drop(t, s, s->count - 1);
    }
    HASH_DEL(t->secrets, s);
    mem_free(s);
}

void secrets_close(struct secret_table *t)
{
    struct secret *s, *next;
    HASH_ITER(hh, t->secrets, s, next) {
        secret_free(t, s);
    }
}

struct status secret_check(const char *name, struct bytes value, struct errmsg *msg)
{
    struct name parsed;
    TRY(qname_parse("secret name", name, strlen(name), &parsed, msg));
    if (value.size == 0) {
        return status_fail(msg, STATUS_INVALID, "the value of secret %s is empty", name);
    }
    if (value.size > SECRET_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "a secret has at most %d bytes, this has %zu",
                           SECRET_BYTES_MAX, value.size);
    }
    return status_ok();
}

/* The versions that a new one displaces. */
struct drops {
    bool versions[CATALOG_SECRET_VERSIONS_MAX];
    uint64_t bytes;
};

/* Adds the oldest version that nothing pins. False: there is none. */
static bool drops_add(struct drops *d, const struct secret *s, const struct uses *u)
{
    for (size_t i = 0; i < s->count; i++) {
        if (!u->pinned[i] && !d->versions[i]) {
            d->versions[i] = true;
            d->bytes += s->versions[i].size;
            return true;
        }
    }
    return false;
}

/* Whether all values fit the cluster, before version 10. */
static struct status cluster_fits(const struct catalog *c, uint64_t freed, size_t size,
                                  struct errmsg *msg)
{
    if (c->secrets.bytes - freed + size <= CATALOG_SECRET_BYTES_MAX) {
        return status_ok();
    }
    return status_fail(msg, STATUS_LIMIT,
                       "all secrets with their versions would have more than %d MiB; delete "
                       "those that are not needed",
                       CATALOG_SECRET_BYTES_MAX >> 20);
}

/* A rotation must work at the namespace's bound, too: it drops the secret's older versions, and a
 * value that is longer than those may use the reserve. */
static struct status rotation_fits(const struct catalog *c, const struct secret *s,
                                   const struct uses *u, size_t size, struct drops *d,
                                   struct errmsg *msg)
{
    struct name space;
    qname_namespace(s->name, &space);
    if (size <= d->bytes || status_is_ok(namespace_fits(c, STORED_SECRET_BYTES, space.text,
                                                        size - d->bytes, nullptr))) {
        return status_ok();
    }
    const struct stored_use use = namespace_use(c, STORED_SECRET_BYTES, space.text);
    const uint64_t left = use.bound > use.used ? use.bound - use.used : 0;
    while (size > d->bytes + left && drops_add(d, s, u)) {
    }
    if (size <= d->bytes || use.used + size - d->bytes <= use.bound + SECRET_ROTATION_BYTES) {
        return status_ok();
    }
    return namespace_fits(c, STORED_SECRET_BYTES, space.text, size - d->bytes, msg);
}

/* Whether the secret can have that next version. */
static struct status next_check(const struct catalog *c, const struct secret *s, struct bytes value,
                                struct drops *d, struct errmsg *msg)
{
    const struct uses u = uses_of(c, s);
    if (u.variable != nullptr && !fits_variable(value)) {
        return status_fail(msg, STATUS_INVALID,
                           "function %s uses the secret as an environment variable, which holds at "
                           "most %d bytes and no NUL",
                           u.variable, SECRET_VARIABLE_BYTES_MAX);
    }
    if (u.set != nullptr) {
        TRY(status_prefix(msg, variables_check(s->name, value, msg), "function %s needs variables",
                          u.set));
    }
    if (s->versions[s->count - 1].number == UINT32_MAX) {
        return status_fail(msg, STATUS_LIMIT, "secret %s has reached the highest version number",
                           s->name);
    }
    if (s->count == CATALOG_SECRET_VERSIONS_MAX && !drops_add(d, s, &u)) {
        return status_fail(msg, STATUS_LIMIT,
                           "functions use all %d versions of secret %s, which is the limit",
                           CATALOG_SECRET_VERSIONS_MAX, s->name);
    }
    return catalog_cluster_version(c) < VERSION_10 ? cluster_fits(c, d->bytes, value.size, msg)
                                                   : rotation_fits(c, s, &u, value.size, d, msg);
}

static struct status first_check(const struct catalog *c, const struct command_secret_put *put,
                                 struct errmsg *msg)
{
    struct name space;
    qname_namespace(put->name, &space);
    if (!access_has_namespace(&c->access, space.text)) {
        return status_fail(
            msg, STATUS_NOT_FOUND,
            "no namespace is named %s; a root user can create it: skep namespace create %s",
            space.text, space.text);
    }
    if (catalog_cluster_version(c) >= VERSION_10) {
        TRY(namespace_fits(c, STORED_SECRETS, space.text, 1, msg));
        return namespace_fits(c, STORED_SECRET_BYTES, space.text, put->value.size, msg);
    }
    if (HASH_COUNT(c->secrets.secrets) >= CATALOG_SECRETS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "the cluster has %d secrets, which is the limit",
                           CATALOG_SECRETS_MAX);
    }
    return cluster_fits(c, 0, put->value.size, msg);
}

struct status secrets_put(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_secret_put *put = &cmd->command_secret_put;
    struct secret_table *t = &c->secrets;
    TRY(secret_check(put->name, put->value, msg));
    struct secret *s = find(t, put->name);
    TRY(deploy_lease_check("secret", put->name, s != nullptr ? &s->lease : nullptr, put->lease,
                           msg));
    struct drops drops = {.bytes = 0};
    TRY(s == nullptr ? first_check(c, put, msg) : next_check(c, s, put->value, &drops, msg));
    const struct state_secret_version made = {
        .version = s == nullptr ? 1 : s->versions[s->count - 1].number + 1,
        .value = put->value,
        .index = c->index,
        .time_ms = c->time_ms,
        .by = cmd->by};
    for (size_t i = s == nullptr ? 0 : s->count; i-- > 0;) {
        if (drops.versions[i]) {
            version_drop(t, s, i);
        }
    }
    s = s != nullptr ? s : secret_new(t, put->name);
    s->lease = deploy_lease_of(put->lease);
    version_add(t, s, &made);
    if (msg != nullptr) {
        (void)snprintf(msg->text, sizeof msg->text, "%" PRIu32, made.version);
    }
    return status_ok();
}

struct status secrets_delete(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const char *name = cmd->command_secret_delete.name;
    struct secret *s = find(&c->secrets, name);
    if (s == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no secret is named %.80s", name);
    }
    TRY(deploy_lease_match(&s->lease, cmd->command_secret_delete.lease, msg));
    const char *function = uses_of(c, s).function;
    if (function != nullptr) {
        return status_fail(msg, STATUS_CONFLICT,
                           "function %s uses secret %s; deploy it without the secret, or delete it",
                           function, name);
    }
    secret_free(&c->secrets, s);
    return status_ok();
}

/* ---- State in and out ---- */

struct status secrets_export(const struct secret_table *t, struct arena *a, struct state *out)
{
    out->secrets_count = 0;
    out->secrets = arena_zalloc(a, HASH_COUNT(t->secrets), sizeof out->secrets[0]);
    if (out->secrets == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (const struct secret *s = t->secrets; s != nullptr; s = s->hh.next) {
        struct state_secret_version *to = arena_zalloc(a, s->count, sizeof *to);
        if (to == nullptr) {
            return status_of(STATUS_NOMEM);
        }
        for (size_t i = 0; i < s->count; i++) {
            const struct secret_version *v = &s->versions[i];
            to[i] = (struct state_secret_version){.version = v->number,
                                                  .value = bytes_of(v->value, v->size),
                                                  .index = v->index,
                                                  .time_ms = v->time_ms,
                                                  .by = v->by};
        }
        out->secrets[out->secrets_count++] = (struct state_secret){
            .name = s->name, .versions = to, .versions_count = s->count, .lease = s->lease.text};
    }
    return status_ok();
}

static struct status import_one(struct secret_table *t, const struct state_secret *from,
                                struct errmsg *msg)
{
    size_t count = from->versions_count;
    bool good = count > 0 && count <= CATALOG_SECRET_VERSIONS_MAX && find(t, from->name) == nullptr;
    for (size_t i = 0; good && i < count; i++) {
        TRY(secret_check(from->name, from->versions[i].value, msg));
        good = from->versions[i].version > (i == 0 ? 0 : from->versions[i - 1].version);
    }
    if (!good) {
        return status_fail(msg, STATUS_CORRUPT,
                           "secret %.80s is listed twice, or has wrong versions", from->name);
    }
    TRY(deploy_lease_check("secret", from->name, nullptr, from->lease, msg));
    struct secret *s = secret_new(t, from->name);
    s->lease = deploy_lease_of(from->lease);
    for (size_t i = 0; i < count; i++) {
        version_add(t, s, &from->versions[i]);
    }
    return status_ok();
}

struct status secrets_import(struct secret_table *t, const struct state *s, struct errmsg *msg)
{
    for (size_t i = 0; i < s->secrets_count; i++) {
        TRY(import_one(t, &s->secrets[i], msg));
    }
    return status_ok();
}

uint64_t secrets_digest(const struct secret_table *t, uint64_t h)
{
    for (const struct secret *s = t->secrets; s != nullptr; s = s->hh.next) {
        h = state_hash(h, s->name, strlen(s->name) + 1);
        h = s->lease.text[0] == '\0' ? h : state_hash(h, s->lease.text, strlen(s->lease.text));
        for (size_t i = 0; i < s->count; i++) {
            const struct secret_version *v = &s->versions[i];
            const uint64_t numbers[] = {v->number, v->size, v->index, v->time_ms};
            h = state_hash(state_hash(h, numbers, sizeof numbers), v->by, strlen(v->by) + 1);
        }
    }
    return h;
}
