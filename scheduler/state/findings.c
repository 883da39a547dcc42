/* One finding with its deadline, the table of findings, and its snapshots. */
#include "proto/stored_versions.h"
#include "scheduler/state/settings.h"
#include "scheduler/state/values/state_hash.h"
#include "scheduler/state/vulns.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

/* ---- Deadlines ---- */

struct vuln_deadlines vuln_deadlines_of(const struct catalog *c)
{
    static const char *const defaults[] = {"", "90d", "30d", "7d", "24h"};
    struct vuln_deadlines d = {.ms = {}};
    for (enum vuln_severity s = VULN_LOW; s <= VULN_CRITICAL; s++) {
        char key[32];
        (void)snprintf(key, sizeof key, VULN_SETTINGS "%s", vuln_severity_name(s));
        d.ms[s] = setting_duration_ms(catalog_setting_find(c, key, defaults[s]));
    }
    return d;
}

enum vuln_severity finding_severity(const struct state_finding *f)
{
    return f->rating != VULN_UNRATED ? f->rating : f->severity;
}

/* When a scan raises the severity, the shorter time counts from that scan. */
uint64_t finding_due_ms(const struct state_finding *f, const struct vuln_deadlines *d)
{
    if (f->closed_ms != 0) {
        return f->due_ms;
    }
    if (f->rating != VULN_UNRATED) {
        return f->found_ms + d->ms[f->rating];
    }
    const uint64_t first = f->found_ms + d->ms[f->first_severity];
    const uint64_t raised = f->raised_ms + d->ms[f->severity];
    return first < raised ? first : raised;
}

enum finding_state finding_state_of(const struct state_finding *f, const struct vuln_deadlines *d,
                                    uint64_t now_ms)
{
    const uint64_t due_ms = finding_due_ms(f, d);
    if (f->closed_ms != 0) {
        return f->withdrawn ? FINDING_WITHDRAWN : FINDING_FIXED;
    }
    return now_ms < f->exception_until_ms                      ? FINDING_EXCEPTED
           : now_ms >= due_ms                                  ? FINDING_OVERDUE
           : due_ms - now_ms <= d->ms[finding_severity(f)] / 2 ? FINDING_DUE_SOON
                                                               : FINDING_OPEN;
}

void finding_lateness_keep(const struct catalog *c, struct state_finding *f,
                           const struct vuln_deadlines *d)
{
    if (catalog_cluster_version(c) >= VERSION_19 && f->missed_ms == 0 &&
        finding_state_of(f, d, c->time_ms) == FINDING_OVERDUE) {
        const uint64_t due_ms = finding_due_ms(f, d);
        f->missed_ms = due_ms > f->exception_until_ms ? due_ms : f->exception_until_ms;
    }
}

void vulns_lateness_keep(struct catalog *c)
{
    const struct vuln_deadlines d = vuln_deadlines_of(c);
    for (struct finding_space *s = c->vulns == nullptr ? nullptr : c->vulns->spaces; s != nullptr;
         s = s->hh.next) {
        for (struct catalog_finding *f = s->open; f != nullptr; f = f->next) {
            finding_lateness_keep(c, &f->record, &d);
        }
    }
}

const char *finding_state_name(enum finding_state state)
{
    static const char *const names[FINDING_STATES] = {"open",     "due_soon", "overdue",
                                                      "excepted", "fixed",    "withdrawn"};
    return names[state];
}

/* ---- Names ---- */

bool finding_is_named(const struct state_finding *f, const char *id)
{
    char alias[VULN_ID_BYTES_MAX + 1];
    bool named = strcasecmp(f->id, id) == 0;
    for (const char *rest = f->aliases; !named && vuln_alias_next(&rest, alias);) {
        named = strcasecmp(alias, id) == 0;
    }
    return named;
}

size_t finding_affected(const struct state_finding *f, const struct scan_targets *targets,
                        bool with_nodes, char out[VULN_TEXT_BYTES_MAX + 1])
{
    enum { NAMES_BYTES = VULN_TEXT_BYTES_MAX - 32 };
    size_t count = 0, named = 0, used = 0;
    out[0] = '\0';
    for (size_t at = 0; at < f->inventories.size; at += DIGEST_BYTES) {
        struct digest inventory;
        const struct scan_target *t;
        memcpy(inventory.v, f->inventories.data + at, DIGEST_BYTES);
        size_t left = scan_targets_find(targets, &inventory, f->space, &t);
        for (; left > 0 && (!with_nodes || named == count); left--, t++) {
            const char *kind = subject_kind_name(t->kind);
            if (t->kind == SUBJECT_NODE && !with_nodes) {
                continue;
            }
            if (named == count++ && used + strlen(kind) + strlen(t->name) + 3 <= NAMES_BYTES) {
                used += (size_t)snprintf(out + used, NAMES_BYTES + 1 - used, "%s%s %s",
                                         named++ == 0 ? "" : ", ", kind, t->name);
            }
        }
        count += left;
    }
    if (count > named) {
        (void)snprintf(out + used, VULN_TEXT_BYTES_MAX + 1 - used, " and %zu more", count - named);
    }
    return count;
}

/* ---- The table ---- */

/* Each expands the record's rows, so that no field is left out. */
#define EACH_FIELD(action) FIELDS_state_finding(action, , )
#define COPY(kind, name) COPY_##kind(name)
#define COPY_STR(name) r->name = mem_must(mem_strdup(r->name == nullptr ? "" : r->name));
#define COPY_BYTES(name)                                                                           \
    r->name.data = r->name.size == 0 ? nullptr : mem_must(mem_dup(r->name.data, r->name.size));
#define COPY_U32(name)
#define COPY_U64(name)
#define COPY_BOOL(name)
#define FREE(kind, name) FREE_##kind(name)
#define FREE_STR(name) mem_free((void *)(uintptr_t)r->name);
#define FREE_BYTES(name) mem_free((void *)(uintptr_t)r->name.data);
#define FREE_U32(name)
#define FREE_U64(name)
#define FREE_BOOL(name)
#define MIX(kind, name) MIX_##kind(name)
#define MIX_STR(name) h = state_hash(h, r->name, strlen(r->name) + 1);
#define MIX_BYTES(name) h = state_hash(h, r->name.data, r->name.size);
#define MIX_U32(name) h = state_hash_word(h, r->name);
/* Replicas of older builds compare their digests, and lack missed_ms. */
#define MIX_U64(name)                                                                              \
    h = &r->name == &r->missed_ms && r->name == 0 ? h : state_hash_word(h, r->name);
#define MIX_BOOL(name) MIX_U32(name)

void finding_text_set(const char **field, const char *text)
{
    const char *copy = mem_must(mem_strdup(text == nullptr ? "" : text));
    mem_free((void *)(uintptr_t)*field);
    *field = copy;
}

struct finding_space *finding_space_find(const struct vulns *v, const char *space)
{
    struct finding_space *s;
    HASH_FIND_STR(v->spaces, space, s);
    return s;
}

struct catalog_finding *finding_find(const struct finding_space *s, const char *id,
                                     const char *package)
{
    char key[FINDING_KEY_BYTES];
    struct catalog_finding *f = nullptr;
    (void)snprintf(key, sizeof key, "%s %s", id, package);
    if (s != nullptr) {
        HASH_FIND_STR(s->index, key, f);
    }
    return f;
}

struct catalog_finding *finding_add(struct vulns *v, const struct state_finding *from)
{
    struct finding_space *s = finding_space_find(v, from->space);
    if (s == nullptr) {
        s = mem_must(mem_zalloc(1, sizeof *s));
        (void)snprintf(s->name.text, sizeof s->name.text, "%s", from->space);
        HASH_ADD_STR(v->spaces, name.text, s);
    }
    struct catalog_finding *earlier = finding_find(s, from->id, from->package);
    if (earlier != nullptr) {
        HASH_DEL(s->index, earlier);
        earlier->indexed = false;
    }
    struct catalog_finding *f = mem_must(mem_zalloc(1, sizeof *f));
    struct state_finding *r = &f->record;
    *r = *from;
    EACH_FIELD(COPY)
    char key[FINDING_KEY_BYTES];
    (void)snprintf(key, sizeof key, "%s %s", r->id, r->package);
    f->key = mem_must(mem_strdup(key));
    f->indexed = true;
    HASH_ADD_KEYPTR(hh, s->index, f->key, strlen(f->key), f);
    struct catalog_finding **list = r->closed_ms != 0 ? &s->closed : &s->open;
    DL_APPEND(*list, f);
    s->bytes += FINDING_BYTES + r->inventories.size;
    v->bytes += FINDING_BYTES + r->inventories.size;
    return f;
}

void finding_remove(struct vulns *v, struct finding_space *s, struct catalog_finding *f)
{
    const struct state_finding *r = &f->record;
    struct catalog_finding **list = r->closed_ms != 0 ? &s->closed : &s->open;
    DL_DELETE(*list, f);
    if (f->indexed) {
        HASH_DEL(s->index, f);
    }
    s->bytes -= FINDING_BYTES + r->inventories.size;
    v->bytes -= FINDING_BYTES + r->inventories.size;
    EACH_FIELD(FREE)
    mem_free(f->key);
    mem_free(f);
    if (s->open == nullptr && s->closed == nullptr) {
        HASH_DEL(v->spaces, s);
        mem_free(s);
    }
}

static void findings_clear(struct vulns *v)
{
    while (v->spaces != nullptr) {
        struct finding_space *s = v->spaces;
        finding_remove(v, s, s->closed != nullptr ? s->closed : s->open);
    }
}

void vulns_close(struct catalog *c)
{
    if (c->vulns != nullptr) {
        findings_clear(c->vulns);
        inventories_close(&c->vulns->inventories);
        mem_free(c->vulns);
        c->vulns = nullptr;
    }
}

uint64_t vulns_bytes(const struct catalog *c)
{
    return c->vulns == nullptr ? 0 : c->vulns->bytes + c->vulns->inventories.bytes;
}

/* ---- Snapshots ---- */

static void list_export(const struct catalog_finding *f, struct state_vulns *out)
{
    for (; f != nullptr; f = f->next) {
        out->findings[out->findings_count++] = f->record;
    }
}

struct status vulns_export(const struct catalog *c, struct arena *a, struct state *out)
{
    const struct vulns *v = c->vulns;
    if (v == nullptr) {
        return status_ok();
    }
    struct state_vulns *to = arena_zalloc(a, 1, sizeof *to);
    struct state_finding *findings = arena_zalloc(a, v->bytes / FINDING_BYTES, sizeof *findings);
    if (to == nullptr || findings == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    *to = (struct state_vulns){.findings = findings,
                               .scanned_ms = v->scanned_ms,
                               .scanner = v->scanner.text,
                               .scanned_by = v->scanned_by,
                               .forgotten = v->forgotten};
    for (const struct finding_space *s = v->spaces; s != nullptr; s = s->hh.next) {
        list_export(s->closed, to);
        list_export(s->open, to);
    }
    out->vulns = to;
    out->vulns_count = 1;
    return inventories_export(&v->inventories, a, to);
}

static bool record_is_valid(const struct state_finding *r)
{
    return strlen(r->space) <= NAME_BYTES_MAX && vuln_id_is_valid(r->id) &&
           vuln_text_is_valid(r->package) && r->inventories.size % DIGEST_BYTES == 0 &&
           r->severity <= VULN_CRITICAL && r->first_severity <= VULN_CRITICAL &&
           r->rating <= VULN_CRITICAL;
}

static struct status table_import(struct vulns *v, const struct state_vulns *from,
                                  struct errmsg *msg)
{
    for (size_t i = 0; i < from->findings_count; i++) {
        if (!record_is_valid(&from->findings[i])) {
            return status_fail(msg, STATUS_CORRUPT, "finding %zu is malformed", i);
        }
        (void)finding_add(v, &from->findings[i]);
    }
    v->scanned_ms = from->scanned_ms;
    v->forgotten = from->forgotten;
    (void)snprintf(v->scanner.text, sizeof v->scanner.text, "%s", from->scanner);
    (void)snprintf(v->scanned_by, sizeof v->scanned_by, "%s", from->scanned_by);
    return inventories_import(&v->inventories, from, msg);
}

struct status vulns_import(struct catalog *c, const struct state *s, struct errmsg *msg)
{
    return s->vulns_count == 0 ? status_ok() : table_import(vulns_of(c), s->vulns, msg);
}

static uint64_t list_digest(const struct catalog_finding *f, uint64_t h)
{
    for (; f != nullptr; f = f->next) {
        const struct state_finding *r = &f->record;
        EACH_FIELD(MIX)
    }
    return h;
}

uint64_t vulns_digest(const struct catalog *c, uint64_t h)
{
    const struct vulns *v = c->vulns;
    if (v == nullptr) {
        return h;
    }
    for (const struct finding_space *s = v->spaces; s != nullptr; s = s->hh.next) {
        h = list_digest(s->open, list_digest(s->closed, h));
    }
    h = state_hash_word(state_hash_word(h, v->scanned_ms), v->forgotten);
    h = state_hash(h, v->scanner.text, strlen(v->scanner.text));
    return inventories_digest(&v->inventories, state_hash(h, v->scanned_by, strlen(v->scanned_by)));
}
