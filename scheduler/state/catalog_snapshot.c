/* The catalog as plain structs, and back: for state snapshots and for backups. */
#include "scheduler/state/catalog_internal.h"

#include "scheduler/state/access_internal.h"
#include "scheduler/state/backup_spec.h"
#include "scheduler/state/domains.h"
#include "scheduler/state/exercises.h"
#include "scheduler/state/function_changes.h"
#include "scheduler/state/jobs/jobs_uploads.h"
#include "scheduler/state/node_labels.h"
#include "scheduler/state/pool_certificates.h"
#include "scheduler/state/pools_internal.h"
#include "scheduler/state/releases.h"
#include "scheduler/state/revision_history.h"
#include "scheduler/state/values/deploy_lease.h"
#include "scheduler/state/values/usage_ledger.h"
#include "scheduler/state/vulns.h"

#include <stdio.h>
#include <string.h>

#define EXPORT_BEGIN(field, table)                                                                 \
    out->field##_count = HASH_COUNT(c->table);                                                     \
    out->field = arena_zalloc(a, out->field##_count, sizeof out->field[0]);                        \
    if (out->field == nullptr) {                                                                   \
        return status_of(STATUS_NOMEM);                                                            \
    }

static struct status export_function(struct catalog_function *f, struct arena *a,
                                     struct state_function *out)
{
    out->name = f->name;
    out->current = f->current;
    out->index = f->index;
    out->finished_order = f->finished_order;
    out->created_ms = f->created_ms;
    out->application = f->application;
    out->restarted_ms = f->restarted_ms;
    out->restart_finished_ms = f->restart_finished_ms;
    out->lease = f->lease.text;
    out->lease_detached = f->lease_detached;
    out->deleting = f->deleting;
    out->overrides = f->overrides.items;
    out->overrides_count = f->overrides.count;
    out->changes = f->changes == nullptr ? nullptr : f->changes->items;
    out->changes_count = f->changes == nullptr ? 0 : f->changes->count;
    out->release = f->release == nullptr ? nullptr : &f->release->record;
    out->release_count = f->release != nullptr;
    struct catalog_revision *r;
    int count;
    DL_COUNT(f->revisions, r, count);
    out->revisions = arena_zalloc(a, (size_t)count, sizeof out->revisions[0]);
    if (out->revisions == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    DL_FOREACH(f->revisions, r) {
        out->revisions[out->revisions_count++] =
            (struct state_revision){.revision = r->id,
                                    .spec = &r->spec,
                                    .index = r->index,
                                    .time_ms = r->time_ms,
                                    .proof = r->proof,
                                    .by = r->by,
                                    .order = r->order,
                                    .application = r->application,
                                    .deployed_ms = r->deployed_ms,
                                    .rolled_back = r->rolled_back};
    }
    return status_ok();
}

static struct status export_texts(const struct catalog_setting *table, struct arena *a,
                                  struct pair **out, size_t *count)
{
    *count = 0;
    *out = arena_zalloc(a, HASH_COUNT(table), sizeof **out);
    if (*out == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (const struct catalog_setting *s = table; s != nullptr; s = s->hh.next) {
        (*out)[(*count)++] = (struct pair){.key = s->key, .value = s->value};
    }
    return status_ok();
}

struct status catalog_export(const struct catalog *c, struct arena *a, struct state *out)
{
    *out = (struct state){.index = c->index,
                          .time_ms = c->time_ms,
                          .cluster_version = c->cluster_version,
                          .input_secret =
                              bytes_of(c->jobs.secret, c->jobs.has_secret ? JOB_SECRET_BYTES : 0)};
    size_t i = 0;
    EXPORT_BEGIN(functions, functions)
    for (struct catalog_function *f = c->functions; f != nullptr; f = f->hh.next) {
        TRY(export_function(f, a, &out->functions[i++]));
    }
    i = 0;
    EXPORT_BEGIN(nodes, nodes)
    for (struct catalog_node *n = c->nodes; n != nullptr; n = n->hh.next) {
        out->nodes[i] = (struct state_node){.name = n->name,
                                            .mode = n->mode,
                                            .index = n->index,
                                            .reason = n->reason,
                                            .until_ms = n->until_ms};
        TRY(node_labels_export(n, a, &out->nodes[i++]));
    }
    i = 0;
    EXPORT_BEGIN(tokens, tokens)
    for (struct catalog_token *t = c->tokens; t != nullptr; t = t->hh.next) {
        out->tokens[i++] = (struct state_token){.id = t->id,
                                                .role = t->role,
                                                .name = t->name,
                                                .expires_ms = t->expires_ms,
                                                .provisional = t->provisional,
                                                .used_by = t->used_by,
                                                .used_family = t->used_family,
                                                .by = t->by,
                                                .grant = t->grant,
                                                .family = t->family,
                                                .ended = t->ended,
                                                .pool = t->pool,
                                                .uses = t->uses,
                                                .uses_max = t->uses_max};
    }
    i = 0;
    EXPORT_BEGIN(given, revoked)
    out->given_count = 0;
    EXPORT_BEGIN(revoked, revoked)
    for (struct catalog_revoked *r = c->revoked; r != nullptr; r = r->hh.next) {
        out->revoked[i++] =
            (struct state_revoked){.what = r->what, .reason = r->reason, .time_ms = r->time_ms};
        if (r->kept[0] != '\0') {
            out->given[out->given_count++] = (struct pair){.key = r->what, .value = r->kept};
        }
    }
    i = 0;
    EXPORT_BEGIN(schedules, jobs.schedules)
    for (struct job_schedule *s = c->jobs.schedules; s != nullptr; s = s->hh.next) {
        const char *slash = strrchr(s->key, '/'); /* The function's name may have one. */
        out->schedules[i].function = arena_text(a, s->key, (size_t)(slash - s->key));
        out->schedules[i].name = slash + 1;
        out->schedules[i++].fired_ms = s->fired_ms;
    }
    out->jobs_count = HASH_COUNT(c->jobs.jobs);
    out->jobs_late = c->jobs.late;
    TRY(jobs_uploads_export(&c->jobs, a, out));
    TRY(pool_certificates_export(c, a, out));
    TRY(keys_export(&c->keys, a, out));
    TRY(audit_chain_export(&c->audit, a, out));
    TRY(access_export(&c->access, a, out));
    TRY(images_export(&c->images, a, out));
    out->clock_ahead_ms = c->clock_ahead_ms;
    out->clock_since_ms = c->clock_since_ms;
    out->retention_began_ms = c->jobs.retention_began_ms;
    out->lease_term = c->lease_term.term;
    out->leases_kept = bytes_of(c->lease_term.kept.data, c->lease_term.kept.size);
    TRY(secrets_export(&c->secrets, a, out));
    TRY(domains_export(c, a, out));
    TRY(port_table_export(&c->ports, a, out));
    TRY(webhook_table_export(&c->webhooks, a, out));
    TRY(export_texts(c->gateways, a, &out->gateways, &out->gateways_count));
    TRY(usage_ledger_export(c->usage, a, out));
    TRY(pools_export(c, a, out));
    TRY(exercises_export(c, a, out));
    TRY(vulns_export(c, a, out));
    backup_spec_export(c, out);
    out->schedulers_most = c->schedulers_most;
    TRY(export_texts(c->settings, a, &out->settings, &out->settings_count));
    return export_texts(c->schedulers, a, &out->schedulers, &out->schedulers_count);
}

static struct status import_function(struct catalog *c, const struct state_function *from,
                                     struct errmsg *msg)
{
    struct name name;
    TRY(qname_parse("function name", from->name, strlen(from->name), &name, msg));
    TRY(deploy_lease_check("function", from->name, nullptr, from->lease, msg));
    struct catalog_function *f = mem_must(mem_zalloc(1, sizeof *f));
    memcpy(f->name, name.text, sizeof f->name);
    f->current = from->current;
    f->index = from->index;
    f->finished_order = from->finished_order;
    f->created_ms = from->created_ms;
    f->application = from->application;
    f->restarted_ms = from->restarted_ms;
    f->restart_finished_ms = from->restart_finished_ms;
    f->lease = deploy_lease_of(from->lease);
    f->lease_detached = from->lease_detached;
    f->deleting = from->deleting;
    HASH_ADD_STR(c->functions, name, f);
    if (!status_is_ok(
            scale_overrides_put(&f->overrides, from->overrides, from->overrides_count, nullptr))) {
        return status_fail(msg, STATUS_CORRUPT, "function %s has an invalid override", f->name);
    }
    for (size_t i = 0; i < from->revisions_count; i++) {
        const struct state_revision *r = &from->revisions[i];
        catalog_revision_put(c, f, &r->revision, r->spec, r->index, r->time_ms);
        if (r->proof > PROOF_SERVED) {
            return status_fail(msg, STATUS_CORRUPT, "function %s has an invalid history", f->name);
        }
        struct catalog_revision *kept = catalog_revision_find(f, &r->revision);
        kept->proof = r->proof;
        kept->order = r->order;
        kept->application = r->application;
        kept->deployed_ms = r->deployed_ms;
        kept->rolled_back = r->rolled_back;
        (void)snprintf(kept->by, sizeof kept->by, "%s", r->by == nullptr ? "" : r->by);
    }
    TRY(function_changes_import(f, from, msg));
    return catalog_revision_find(f, &f->current) != nullptr
               ? releases_import(f, from, msg)
               : status_fail(msg, STATUS_CORRUPT, "function %s lacks its current revision",
                             f->name);
}

static struct status import_node(struct catalog *c, const struct state_node *from,
                                 struct errmsg *msg)
{
    struct name name;
    TRY(name_parse("node name", from->name, strlen(from->name), &name, msg));
    if (strlen(from->reason) >= CATALOG_TEXT_BYTES_MAX) {
        return status_fail(msg, STATUS_CORRUPT, "node %s has a reason that is too long", name.text);
    }
    struct catalog_node *n = mem_must(mem_zalloc(1, sizeof *n));
    memcpy(n->name, name.text, sizeof n->name);
    n->mode = from->mode;
    n->until_ms = from->until_ms;
    n->index = from->index;
    (void)snprintf(n->reason, sizeof n->reason, "%s", from->reason);
    HASH_ADD_STR(c->nodes, name, n);
    return node_labels_put(c, n, from->labels, from->labels_count, msg);
}

static struct status import_token(struct catalog *c, const struct state_token *from,
                                  struct errmsg *msg)
{
    struct catalog_token t = {.expires_ms = from->expires_ms,
                              .provisional = from->provisional,
                              .uses = from->uses,
                              .uses_max = from->uses_max};
    TRY(catalog_take_text("token id", from->id, t.id, sizeof t.id, msg));
    TRY(catalog_take_text("token role", from->role, t.role, sizeof t.role, msg));
    TRY(catalog_take_text("token name", from->name, t.name, sizeof t.name, msg));
    TRY(catalog_take_text("token used by", from->used_by, t.used_by, sizeof t.used_by, msg));
    TRY(catalog_take_text("token's creator", from->by, t.by, sizeof t.by, msg));
    TRY(catalog_take_text("token's grant", from->grant, t.grant, sizeof t.grant, msg));
    TRY(catalog_take_text("token's family", from->family, t.family, sizeof t.family, msg));
    TRY(catalog_take_text("token's end", from->ended, t.ended, sizeof t.ended, msg));
    TRY(catalog_take_text("token's pool", from->pool, t.pool, sizeof t.pool, msg));
    TRY(catalog_take_text("joiner's family", from->used_family == nullptr ? "" : from->used_family,
                          t.used_family, sizeof t.used_family, msg));
    struct catalog_token *kept = mem_must(mem_dup(&t, sizeof t));
    HASH_ADD_STR(c->tokens, id, kept);
    return status_ok();
}

static struct status import_revoked(struct catalog *c, const struct state_revoked *from,
                                    struct errmsg *msg)
{
    struct catalog_revoked r = {.time_ms = from->time_ms};
    TRY(catalog_take_text("revoked", from->what, r.what, sizeof r.what, msg));
    TRY(catalog_take_text("reason", from->reason, r.reason, sizeof r.reason, msg));
    struct catalog_revoked *kept = mem_must(mem_dup(&r, sizeof r));
    HASH_ADD_STR(c->revoked, what, kept);
    return status_ok();
}

static struct status import_given(struct catalog *c, const struct pair *from, struct errmsg *msg)
{
    struct catalog_revoked *r;
    HASH_FIND_STR(c->revoked, from->key, r);
    if (r == nullptr) {
        return status_fail(msg, STATUS_CORRUPT, "%.80s was reissued, but not revoked", from->key);
    }
    return catalog_take_text("family", from->value, r->kept, sizeof r->kept, msg);
}

static struct status import_all(struct catalog *c, const struct state *s, struct errmsg *msg)
{
    for (size_t i = 0; i < s->functions_count; i++) {
        TRY(import_function(c, &s->functions[i], msg));
    }
    for (size_t i = 0; i < s->nodes_count; i++) {
        TRY(import_node(c, &s->nodes[i], msg));
    }
    for (size_t i = 0; i < s->tokens_count; i++) {
        TRY(import_token(c, &s->tokens[i], msg));
    }
    for (size_t i = 0; i < s->revoked_count; i++) {
        TRY(import_revoked(c, &s->revoked[i], msg));
    }
    for (size_t i = 0; i < s->given_count; i++) {
        TRY(import_given(c, &s->given[i], msg));
    }
    for (size_t i = 0; i < s->settings_count; i++) {
        TRY(catalog_setting_load(c, s->settings[i].key, s->settings[i].value, msg));
    }
    struct name name;
    for (size_t i = 0; i < s->schedules_count; i++) {
        const struct state_schedule *k = &s->schedules[i];
        TRY(qname_parse("schedule's function", k->function, strlen(k->function), &name, msg));
        TRY(name_parse("schedule", k->name, strlen(k->name), &name, msg));
        jobs_fired(&c->jobs, k->function, k->name, k->fired_ms);
    }
    c->clock_ahead_ms = s->clock_ahead_ms;
    c->clock_since_ms = s->clock_since_ms;
    c->jobs.late = s->jobs_late;
    TRY(status_prefix(msg, jobs_secret_take(&c->jobs, s->input_secret), "secret of inputs"));
    TRY(jobs_uploads_import(&c->jobs, s, msg));
    TRY(pool_certificates_import(c, s, msg));
    TRY(keys_import(&c->keys, s, msg));
    TRY(audit_chain_import(&c->audit, s, msg));
    TRY(images_import(&c->images, s, msg));
    c->jobs.retention_began_ms = s->retention_began_ms;
    TRY(lease_term_set(&c->lease_term, s->lease_term, s->leases_kept, msg));
    TRY(access_import(&c->access, s, msg));
    TRY(secrets_import(&c->secrets, s, msg));
    TRY(domains_import(c, s, msg));
    TRY(port_table_import(&c->ports, s, msg));
    TRY(webhook_table_import(&c->webhooks, s, msg));
    for (size_t i = 0; i < s->gateways_count; i++) {
        const char *key = s->gateways[i].key;
        TRY(name_parse("gateway name", key, strlen(key), &name, msg));
        TRY(catalog_texts_put(&c->gateways, CATALOG_GATEWAYS_MAX, "gateway", key, "", msg));
    }
    usage_ledger_import(&c->usage, s);
    TRY(pools_import(c, s, msg));
    TRY(exercises_import(c, s, msg));
    TRY(vulns_import(c, s, msg));
    TRY(backup_spec_import(c, s, msg));
    c->schedulers_most = s->schedulers_most;
    for (size_t i = 0; i < s->schedulers_count; i++) {
        const struct pair *p = &s->schedulers[i];
        TRY(catalog_texts_put(&c->schedulers, CATALOG_SCHEDULERS_MAX, "scheduler", p->key, p->value,
                              msg));
    }
    return status_ok();
}

struct status catalog_import(struct catalog *c, const struct state *s, struct errmsg *msg)
{
    catalog_close(c);
    struct status status = import_all(c, s, msg);
    if (!status_is_ok(status)) {
        catalog_close(c);
        return status_of(STATUS_CORRUPT);
    }
    c->index = s->index;
    c->time_ms = s->time_ms;
    c->chunks_index = s->index;
    c->revoked_index = s->index;
    catalog_version_put(c, s->cluster_version);
    return status_ok();
}
