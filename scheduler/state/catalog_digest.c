/* The digest by which replicas are compared: all that a state snapshot holds goes into it. */
#include "scheduler/state/catalog_internal.h"

#include "common/function/labels.h"
#include "proto/stored_versions.h"
#include "scheduler/state/access_internal.h"
#include "scheduler/state/backup_spec.h"
#include "scheduler/state/domains.h"
#include "scheduler/state/exercises.h"
#include "scheduler/state/function_changes.h"
#include "scheduler/state/jobs/jobs_uploads.h"
#include "scheduler/state/pool_certificates.h"
#include "scheduler/state/pools_internal.h"
#include "scheduler/state/releases.h"
#include "scheduler/state/revision_history.h"
#include "scheduler/state/values/state_hash.h"
#include "scheduler/state/values/usage_ledger.h"
#include "scheduler/state/vulns.h"

#include <string.h>

static uint64_t hash_text(uint64_t h, const char *text)
{
    return state_hash(h, text, strlen(text) + 1);
}

/* A specification, made from its rows like the codec, so that no field can be left out. */
#define ROW_DIGEST_U32(name) h = state_hash(h, &m->name, sizeof m->name);
#define ROW_DIGEST_U64(name) h = state_hash(h, &m->name, sizeof m->name);
#define ROW_DIGEST_BOOL(name) h = state_hash(h, &m->name, sizeof m->name);
#define ROW_DIGEST_STR(name) h = hash_text(h, m->name == nullptr ? "" : m->name);
#define ROW_DIGEST_BYTES(name)                                                                     \
    h = state_hash(state_hash(h, &m->name.size, sizeof m->name.size), m->name.data, m->name.size);
#define ROW_DIGEST_F(kind, name) ROW_DIGEST_##kind(name)
#define ROW_DIGEST_L(type, name)                                                                   \
    h = state_hash(h, &m->name##_count, sizeof m->name##_count);                                   \
    for (size_t i = 0; i < m->name##_count; i++) {                                                 \
        h = digest_##type(h, &m->name[i]);                                                         \
    }
#define ROW_DIGESTER(type)                                                                         \
    static uint64_t digest_##type(uint64_t h, const struct type *m)                                \
    {                                                                                              \
        FIELDS_##type(ROW_DIGEST_F, ROW_DIGEST_L, ROW_DIGEST_M) return h;                          \
    }

ROW_DIGESTER(text)
ROW_DIGESTER(pair)
ROW_DIGESTER(schedule_spec)
ROW_DIGESTER(secret_use)
ROW_DIGESTER(volume_use)
ROW_DIGESTER(step_spec)
#define ROW_DIGEST_DIGEST(name) h = state_hash(h, &m->name, sizeof m->name);
ROW_DIGESTER(function_spec)
ROW_DIGESTER(image_group)
ROW_DIGESTER(image_run)
ROW_DIGESTER(image_spec)
ROW_DIGESTER(release_step)
ROW_DIGESTER(release_figures)
ROW_DIGESTER(state_release)
#define ROW_DIGEST_M(type, name) h = digest_##type(h, m->name);
ROW_DIGESTER(machine_size)
ROW_DIGESTER(pool_spec)
ROW_DIGESTER(state_pool)
ROW_DIGESTER(state_machine)
#define ROW_DIGEST_ID(name) h = state_hash(h, &m->name, sizeof m->name);
ROW_DIGESTER(state_exercise)

/* The number of entries comes first: one table cannot pass for the next. */
static uint64_t hash_count(uint64_t h, unsigned count)
{
    return state_hash(h, &count, sizeof count);
}

static uint64_t hash_settings(uint64_t h, const struct catalog_setting *table)
{
    h = hash_count(h, HASH_COUNT(table));
    for (const struct catalog_setting *s = table; s != nullptr; s = s->hh.next) {
        h = hash_text(hash_text(h, s->key), s->value);
    }
    return h;
}

static uint64_t hash_pools(uint64_t h, const struct catalog *c)
{
    for (struct catalog_pool *p = c->pools; p != nullptr; p = p->hh.next) {
        const struct state_pool record = pool_record(p);
        h = digest_state_pool(h, &record);
    }
    for (const struct catalog_machine *m = c->machines; m != nullptr; m = m->hh.next) {
        const struct state_machine record = machine_record(m);
        h = digest_state_machine(h, &record);
    }
    return h;
}

static uint64_t hash_lease(uint64_t h, const struct catalog_function *f)
{
    if (f->lease.text[0] == '\0') {
        return h;
    }
    return hash_count(hash_count(hash_text(h, f->lease.text), f->lease_detached), f->deleting);
}

static uint64_t hash_tokens(uint64_t h, const struct catalog *c)
{
    h = hash_count(h, HASH_COUNT(c->tokens));
    for (struct catalog_token *t = c->tokens; t != nullptr; t = t->hh.next) {
        h = hash_text(hash_text(hash_text(h, t->id), t->role), t->name);
        h = hash_text(hash_text(hash_text(h, t->used_by), t->by), t->grant);
        h = hash_text(hash_text(h, t->family), t->ended);
        h = t->used_family[0] == '\0' ? h : hash_text(h, t->used_family);
        h = hash_count(hash_count(hash_text(h, t->pool), t->uses), t->uses_max);
        h = state_hash(h, &t->expires_ms, sizeof t->expires_ms);
        h = t->provisional ? hash_text(h, "provisional") : h;
    }
    return h;
}

/* Field by field: struct padding is not part of the state. */
uint64_t catalog_digest(const struct catalog *c)
{
    uint64_t h = 1;
    h = state_hash(h, &c->index, sizeof c->index);
    h = state_hash(h, &c->time_ms, sizeof c->time_ms);
    h = state_hash(h, &c->cluster_version, sizeof c->cluster_version);
    h = state_hash(h, c->jobs.secret, sizeof c->jobs.secret);
    h = hash_count(h, HASH_COUNT(c->functions));
    for (struct catalog_function *f = c->functions; f != nullptr; f = f->hh.next) {
        h = hash_text(h, f->name);
        h = state_hash(h, &f->current, sizeof f->current);
        h = state_hash(h, &f->index, sizeof f->index);
        h = function_changes_digest(f, h);
        h = f->created_ms == 0 ? h : state_hash(h, &f->created_ms, sizeof f->created_ms);
        h = state_hash(h, f->overrides.items, f->overrides.count * sizeof f->overrides.items[0]);
        const uint64_t restart[] = {f->restarted_ms, f->restart_finished_ms};
        h = f->restarted_ms == 0 ? h : state_hash(h, restart, sizeof restart);
        h = f->application == 0 ? h : state_hash(h, &f->application, sizeof f->application);
        h = hash_lease(h, f);
        h = f->release == nullptr ? h : digest_state_release(h, &f->release->record);
        struct catalog_revision *r;
        DL_FOREACH(f->revisions, r) {
            h = state_hash(h, &r->id, sizeof r->id);
            h = state_hash(h, &r->index, sizeof r->index);
            h = state_hash(h, &r->time_ms, sizeof r->time_ms);
            h = digest_function_spec(h, &r->spec);
            const uint64_t deploy[] = {r->application, r->deployed_ms};
            h = f->application == 0 ? h : state_hash(h, deploy, sizeof deploy);
            const uint64_t record[] = {r->proof, r->order, r->rolled_back, f->finished_order};
            h = c->cluster_version < VERSION_10 ? h : state_hash(h, record, sizeof record);
        }
    }
    h = hash_count(h, HASH_COUNT(c->nodes));
    for (struct catalog_node *n = c->nodes; n != nullptr; n = n->hh.next) {
        h = hash_text(h, n->name);
        h = state_hash(h, &n->mode, sizeof n->mode);
        h = state_hash(h, &n->index, sizeof n->index);
        h = hash_text(h, n->reason);
        h = n->until_ms == 0 ? h : state_hash(h, &n->until_ms, sizeof n->until_ms);
        for (size_t i = 0; i < n->labels_count; i++) {
            h = hash_text(hash_text(h, n->labels[i].key), n->labels[i].value);
        }
    }
    h = hash_tokens(h, c);
    h = pool_certificates_digest(c, h);
    h = hash_count(h, HASH_COUNT(c->revoked));
    for (struct catalog_revoked *r = c->revoked; r != nullptr; r = r->hh.next) {
        h = hash_text(hash_text(hash_text(h, r->what), r->reason), r->kept);
        h = state_hash(h, &r->time_ms, sizeof r->time_ms);
    }
    const uint64_t jobs[] = {HASH_COUNT(c->jobs.jobs), c->jobs.sum, c->jobs.late, c->jobs.bytes};
    h = jobs_uploads_digest(&c->jobs, state_hash(h, jobs, sizeof jobs));
    for (const struct job_schedule *s = c->jobs.schedules; s != nullptr; s = s->hh.next) {
        h = state_hash(hash_text(h, s->key), &s->fired_ms, sizeof s->fired_ms);
    }
    h = hash_count(h, HASH_COUNT(c->images.images));
    for (const struct catalog_image *i = c->images.images; i != nullptr; i = i->hh.next) {
        h = digest_image_spec(h, &i->spec);
        h = i->used_ms != 0 ? state_hash_word(h, i->used_ms) : h;
        h = state_hash(state_hash(h, &i->index, sizeof i->index), &i->time_ms, sizeof i->time_ms);
    }
    const uint64_t collects[] = {c->images.collect_index, c->images.collect_before_ms};
    h = state_hash(h, collects, sizeof collects);
    if (c->jobs.retention_began_ms != 0) {
        h = state_hash(h, &c->jobs.retention_began_ms, sizeof c->jobs.retention_began_ms);
    }
    if (c->lease_term.term != 0) { /* Replicas of older versions compute the same digest. */
        h = state_hash(h, &c->lease_term.term, sizeof c->lease_term.term);
        h = state_hash(h, c->lease_term.kept.data, c->lease_term.kept.size);
    }
    if (c->clock_ahead_ms != 0) {
        h = state_hash_word(state_hash_word(h, c->clock_ahead_ms), c->clock_since_ms);
    }
    h = audit_chain_digest(&c->audit, h);
    h = vulns_digest(c, h);
    h = hash_pools(h, c);
    for (const struct catalog_exercise *e = c->exercises; e != nullptr; e = e->next) {
        h = digest_state_exercise(h, &e->record);
    }
    h = access_digest(h, &c->access);
    h = domains_digest(c, secrets_digest(&c->secrets, h));
    h = port_table_digest(&c->ports, h);
    h = webhook_table_digest(&c->webhooks, h);
    h = c->gateways == nullptr ? h : hash_settings(h, c->gateways);
    h = usage_ledger_digest(c->usage, h);
    h = hash_count(backup_spec_digest(c, h), c->schedulers_most);
    h = state_hash(h, &c->keys.count, sizeof c->keys.count);
    for (size_t i = 0; i < c->keys.count; i++) {
        const struct data_key *k = &c->keys.items[i];
        h = hash_text(state_hash(h, k->wrapped, k->wrapped_size), k->wrapped_by);
        h = state_hash(state_hash(h, &k->time_ms, sizeof k->time_ms), &k->index, sizeof k->index);
        h = k->reencrypts ? hash_text(h, "reencrypts") : h;
    }
    return hash_settings(hash_settings(h, c->settings), c->schedulers);
}
