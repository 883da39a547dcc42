#include "scheduler/state/domains.h"

#include "common/manifest/web.h"
#include "common/mem.h"
#include "scheduler/state/access_internal.h"
#include "scheduler/state/access_private.h"
#include "scheduler/state/settings.h"
#include "scheduler/state/values/state_hash.h"

#include <string.h>

/* ---- Finding ---- */

static struct domain *find(const struct catalog *c, const char *name)
{
    struct domain *d;
    HASH_FIND_STR(c->domains, name, d);
    return d;
}

const struct domain *domains_find(const struct catalog *c, const char *name)
{
    return find(c, name);
}

const struct domain *domains_covering(const struct catalog *c, const char *host)
{
    char wildcard[WEB_HOST_BYTES_MAX + 2];
    web_wildcard_of(host, wildcard);
    const struct domain *d = find(c, host);
    return d != nullptr ? d : find(c, wildcard);
}

bool domains_grant(const struct catalog *c, const char *function, const char *host)
{
    struct name space;
    qname_namespace(function, &space);
    const struct domain *d = domains_covering(c, host);
    return d != nullptr && strcmp(d->record.space, space.text) == 0;
}

/* ---- Conflicts between functions ---- */

static const char *host_shared(const struct function_spec *a, const struct function_spec *b)
{
    for (size_t i = 0; i < a->web_hosts_count; i++) {
        for (size_t k = 0; k < b->web_hosts_count; k++) {
            if (strcmp(a->web_hosts[i].text, b->web_hosts[k].text) == 0) {
                return a->web_hosts[i].text;
            }
        }
    }
    return nullptr;
}

static const char *path_shared(const struct function_spec *a, const struct function_spec *b)
{
    size_t ours_count, theirs_count;
    const struct text *ours = spec_web_paths(a, &ours_count);
    const struct text *theirs = spec_web_paths(b, &theirs_count);
    for (size_t i = 0; i < ours_count; i++) {
        for (size_t k = 0; k < theirs_count; k++) {
            if (web_paths_equal(ours[i].text, theirs[k].text)) {
                return ours[i].text;
            }
        }
    }
    return nullptr;
}

/* Functions of other namespaces do not count: at most one namespace is served on a host. */
struct status domains_check_routes(const struct catalog *c, const struct function_spec *spec,
                                   struct errmsg *msg)
{
    if (spec->web_hosts_count == 0) {
        return status_ok();
    }
    for (size_t i = 0; i < spec->web_hosts_count; i++) {
        const char *host = spec->web_hosts[i].text;
        if (domains_covering(c, host) != nullptr && !domains_grant(c, spec->name, host)) {
            return status_fail(msg, STATUS_CONFLICT, "web.hosts: %s belongs to another namespace",
                               host);
        }
    }
    struct name own, other;
    qname_namespace(spec->name, &own);
    for (const struct catalog_function *f = c->functions; f != nullptr; f = f->hh.next) {
        qname_namespace(f->name, &other);
        if (strcmp(own.text, other.text) != 0 || strcmp(f->name, spec->name) == 0) {
            continue;
        }
        const struct function_spec *theirs = &catalog_current(f)->spec;
        const char *host = host_shared(spec, theirs);
        const char *path = host != nullptr ? path_shared(spec, theirs) : nullptr;
        if (path == nullptr && catalog_canary(f) != nullptr) {
            theirs = &catalog_canary(f)->spec;
            host = host_shared(spec, theirs);
            path = host != nullptr ? path_shared(spec, theirs) : nullptr;
        }
        if (path != nullptr) {
            return status_fail(msg, STATUS_CONFLICT,
                               "function %s already serves %s%s; change web.hosts or web.paths",
                               f->name, host, path);
        }
    }
    return status_ok();
}

/* ---- Changes ---- */

static void changed(struct catalog *c)
{
    c->domains_index = c->index;
    c->routes_index = c->index;
}

static void drop(struct catalog *c, struct domain *d)
{
    HASH_DEL(c->domains, d);
    mem_wipe((void *)(uintptr_t)d->record.key, strlen(d->record.key));
    arena_close(&d->arena);
    mem_free(d);
    changed(c);
}

static const char *copy(struct arena *a, const char *text)
{
    return mem_must(arena_text(a, text, strlen(text)));
}

/* r may borrow from the domain that it replaces. */
static void put(struct catalog *c, const struct state_domain *r)
{
    struct domain *before = find(c, r->host), *d = mem_must(mem_zalloc(1, sizeof *d));
    d->record = *r;
    d->record.host = copy(&d->arena, r->host);
    d->record.space = copy(&d->arena, r->space);
    d->record.certificate = copy(&d->arena, r->certificate);
    d->record.key = copy(&d->arena, r->key);
    if (before != nullptr) {
        drop(c, before);
    }
    HASH_ADD_KEYPTR(hh, c->domains, d->record.host, strlen(d->record.host), d);
    changed(c);
}

void domains_close(struct catalog *c)
{
    while (c->domains != nullptr) {
        drop(c, c->domains);
    }
}

static struct status record_check(const struct state_domain *r, struct errmsg *msg)
{
    TRY(web_domain_check(r->host, msg));
    if (strlen(r->certificate) > DOMAIN_CERTIFICATE_BYTES_MAX ||
        strlen(r->key) > DOMAIN_KEY_BYTES_MAX) {
        return status_fail(msg, STATUS_INVALID,
                           "a certificate chain has at most %d bytes, and a key at most %d",
                           DOMAIN_CERTIFICATE_BYTES_MAX, DOMAIN_KEY_BYTES_MAX);
    }
    return (r->certificate[0] == '\0') == (r->key[0] == '\0')
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "give both a certificate and its key");
}

static struct status place_check(const struct catalog *c, const struct state_domain *r,
                                 struct errmsg *msg)
{
    if (!access_has_namespace(&c->access, r->space)) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "no namespace is named %.80s; see skep namespace list", r->space);
    }
    for (const struct domain *d = c->domains; d != nullptr; d = d->hh.next) {
        const struct state_domain *other = &d->record;
        if (strcmp(other->space, r->space) != 0 &&
            (web_domain_covers(other->host, r->host) || web_domain_covers(r->host, other->host))) {
            return status_fail(msg, STATUS_CONFLICT,
                               "domain %s belongs to namespace %s; remove that domain first",
                               other->host, other->space);
        }
    }
    return find(c, r->host) != nullptr || HASH_COUNT(c->domains) < DOMAINS_MAX
               ? status_ok()
               : status_fail(msg, STATUS_LIMIT, "the cluster has %d domains, which is the limit",
                             DOMAINS_MAX);
}

static struct status unknown(const char *name, struct errmsg *msg)
{
    return status_fail(msg, STATUS_NOT_FOUND, "no domain is named %.253s; see skep domain list",
                       name);
}

struct status domains_apply_put(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_domain_put *m = &cmd->command_domain_put;
    const struct domain *before = find(c, m->host);
    if (m->space[0] == '\0' && before == nullptr) {
        return unknown(m->host, msg);
    }
    const struct state_domain r = {.host = m->host,
                                   .space = m->space[0] != '\0' ? m->space : before->record.space,
                                   .certificate = m->certificate,
                                   .key = m->key,
                                   .expires_ms = m->expires_ms,
                                   .time_ms = c->time_ms};
    TRY(record_check(&r, msg));
    TRY(place_check(c, &r, msg));
    if (before != nullptr && r.certificate[0] != '\0') {
        access_private_host_changed(c, access_actor(cmd), r.space, "replaced the certificate of",
                                    r.host);
    }
    if (before == nullptr || r.certificate[0] != '\0') {
        put(c, &r);
    }
    return status_ok();
}

struct status domains_apply_delete(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    struct domain *d = find(c, cmd->command_domain_delete.host);
    if (d == nullptr) {
        return unknown(cmd->command_domain_delete.host, msg);
    }
    access_private_host_changed(c, access_actor(cmd), d->record.space, "removed the domain",
                                d->record.host);
    drop(c, d);
    return status_ok();
}

void domains_follow_sandboxes(struct catalog *c, const struct command *cmd, const char *before)
{
    const char *now = cmd->command_setting.value;
    const bool moved = now[0] != '\0' && strcmp(before, now) != 0;
    for (const struct access_namespace *n = c->access.namespaces; n != nullptr && moved;
         n = n->hh.next) {
        access_private_host_changed(c, access_actor(cmd), n->name, "moved the URLs of sandboxes to",
                                    now);
    }
}

/* A name below functions.domain is a default host, whichever namespace has it as a domain. */
void domains_follow_setting(struct catalog *c, const struct command *cmd, const char *before)
{
    const char *now = cmd->command_setting.value;
    if (strcmp(before, now) == 0) {
        return;
    }
    for (const struct domain *d = c->domains; d != nullptr && now[0] != '\0'; d = d->hh.next) {
        if (web_host_is_within(d->record.host, now) && strcmp(d->record.host, now) != 0) {
            access_private_host_changed(c, access_actor(cmd), d->record.space,
                                        "set " FUNCTIONS_DOMAIN_SETTING " to", now);
        }
    }
    for (const struct catalog_function *f = c->functions; f != nullptr && before[0] != '\0';
         f = f->hh.next) {
        struct name space;
        qname_namespace(f->name, &space);
        if (catalog_current(f)->spec.web) {
            access_private_host_changed(c, access_actor(cmd), space.text,
                                        "moved the default hosts from", before);
        }
    }
}

void domains_namespace_end(struct catalog *c, const char *space)
{
    struct domain *d, *next;
    HASH_ITER(hh, c->domains, d, next) {
        if (strcmp(d->record.space, space) == 0) {
            drop(c, d);
        }
    }
}

/* ---- Snapshots and backups ---- */

struct status domains_export(const struct catalog *c, struct arena *a, struct state *out)
{
    out->domains = arena_zalloc(a, HASH_COUNT(c->domains) + 1, sizeof out->domains[0]);
    if (out->domains == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (const struct domain *d = c->domains; d != nullptr; d = d->hh.next) {
        out->domains[out->domains_count++] = d->record;
    }
    return status_ok();
}

struct status domains_import(struct catalog *c, const struct state *s, struct errmsg *msg)
{
    for (size_t i = 0; i < s->domains_count; i++) {
        TRY(status_prefix(msg, record_check(&s->domains[i], msg), "domain"));
        put(c, &s->domains[i]);
    }
    c->domains_index = s->index;
    c->routes_index = c->rights_index = s->index;
    return status_ok();
}

void domains_put_if_free(struct catalog *c, const struct state_domain *r)
{
    if (find(c, r->host) == nullptr && status_is_ok(place_check(c, r, nullptr))) {
        put(c, r);
    }
}

uint64_t domains_digest(const struct catalog *c, uint64_t h)
{
    for (const struct domain *d = c->domains; d != nullptr; d = d->hh.next) {
        const struct state_domain *r = &d->record;
        const uint64_t numbers[] = {r->expires_ms, r->time_ms, strlen(r->certificate),
                                    strlen(r->key)};
        h = state_hash(state_hash(h, r->host, strlen(r->host) + 1), r->space, strlen(r->space) + 1);
        h = state_hash(h, numbers, sizeof numbers);
    }
    return h;
}
