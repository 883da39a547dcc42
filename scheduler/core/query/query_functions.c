/* Questions about functions: what was deployed, and what became of it. */
#include "common/manifest/show.h"
#include "common/manifest/web.h"
#include "proto/builders.h"
#include "proto/nested.h"
#include "scheduler/core/access/function_names.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/access/revision_rights.h"
#include "scheduler/core/cluster/deploy_leases.h"
#include "scheduler/core/health/trials.h"
#include "scheduler/core/model/applications.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/revision_notes.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/core/scaling/prefetch.h"

#include <string.h>

void put_internal(const struct core *c, struct table *t, const char *function)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, function);
    /* The sandboxes of build steps outlive their functions, whose names no deploy can take. */
    if (f != nullptr ? function_is_internal(f) : builder_named(function) == BUILDER_STEP) {
        put_bool(t, "internal", true);
    }
}

void function_row_begin(const struct core *c, struct table *t, const struct catalog_function *f)
{
    const struct catalog_revision *r = catalog_current(f);
    const struct function_state *soft = function_state_find(c, f->name);
    row_begin(t);
    put(t, "name", VALUE_TEXT, f->name);
    put(t, "runtime", VALUE_TEXT, r->spec.runtime);
    put_digest(t, "revision", &f->current);
    put_number(t, "index", f->index);
    put_number(t, "instances", soft == nullptr ? 0 : soft->instances_count);
    put_number(t, "ready", soft == nullptr ? 0 : soft->side->ready);
    put_number(t, "starting", soft == nullptr ? 0 : soft->side->starting);
    put_number(t, "queued", soft == nullptr ? 0 : soft->queued + soft->named);
    const struct job_function *jobs = jobs_function_find(&c->catalog.jobs, f->name);
    put_number(t, "durable_queued", jobs == nullptr ? 0 : jobs->queued);
    put_number(t, "durable_running", jobs == nullptr ? 0 : jobs->running);
    put_number(t, "dead", jobs == nullptr ? 0 : jobs->dead);
    put_number(t, "serving", soft == nullptr ? 0 : function_serving(soft));
    if (r->spec.web) {
        put_bool(t, "public", spec_is_public(&r->spec));
    }
    if (nested_has_application(&r->spec)) {
        const struct access_scope scope = access_scope_of(f->name);
        put(t, "application", VALUE_TEXT,
            gate_reads_code(c, &scope) ? r->spec.application : "(private)");
    }
    if (f->lease.text[0] != '\0') {
        put(t, "lease", VALUE_TEXT, f->lease.text);
        put_bool(t, "lease_detached", f->lease_detached);
        put_number(t, "ends_in_ms", deploy_leases_left_ms(c, t->now, f));
    }
    put_health(c, t, soft);
    put_internal(c, t, f->name);
}

/* The fetch that the function's next instance waits for. */
static void put_fetch(struct table *t, const struct function_state *f)
{
    const struct instance *i = trial_fetching(t->now, f);
    if (i == nullptr) {
        return;
    }
    const bool is_prefetch = i->state != INSTANCE_STARTING;
    const struct fetch_meter *m = &i->fetch;
    if (is_prefetch) {
        m = &prefetch_running(t->now, i->node, f)->meter;
    }
    put(t, "fetch_node", VALUE_TEXT, i->node->name);
    put_bool(t, "fetch_ahead", is_prefetch);
    put(t, "fetch_source", VALUE_TEXT, m->source.text);
    put_number(t, "fetch_bytes", m->bytes);
    put_number(t, "fetched_bytes", m->done_bytes);
    const uint64_t left_us = fetch_meter_left_us(m);
    if (left_us > 0) {
        put_number(t, "fetch_bytes_per_second", (uint64_t)m->bytes_per_second);
        put_number(t, "fetch_left_ms", left_us / 1000);
    }
}

/* What became of the start of the current revision, and which one serves meanwhile. */
static void put_start(const struct core *c, struct table *t, const char *name)
{
    static const char *const states[] = {"idle", "starting", "waiting", "ready", "failed"};
    const struct function_state *f = function_state_find(c, name);
    if (f == nullptr) {
        return;
    }
    const struct trial *k = &f->trial;
    enum trial_state state = trial_state(c, t->now, f);
    put(t, "start", VALUE_TEXT, states[state]);
    char obstacle[REASON_BYTES_MAX];
    trial_obstacle(c, f, obstacle, sizeof obstacle);
    put(t, "start_why", VALUE_TEXT, obstacle);
    put_fetch(t, f);
    const struct listeners *listeners = trial_listeners(f);
    if (listeners != nullptr) {
        char ports[LISTENERS_TEXT_BYTES];
        listeners_list(listeners, ports);
        put(t, "start_ports", VALUE_TEXT, ports);
    }
    /* An absent field after an eviction tells a waiting command that the leader has changed. */
    if (eviction_is_for_current(f) || (f->eviction.is_replaced && state == TRIAL_IDLE)) {
        put_bool(t, "start_evicted", !f->eviction.is_replaced);
    }
    const struct obstacles *o = &f->obstacles;
    if (state == TRIAL_WAITING && f->pending_us != 0) {
        put_bool(t, "start_needs_operator", o->never || (o->unmounted && o->boot_ms == 0));
    }
    char stall[2 * REASON_BYTES_MAX];
    const char *stalled = trial_stall(c, f, gate_reads_words(c, name), stall, sizeof stall);
    const char *trial = trial_start_text(f);
    put(t, "trial", VALUE_TEXT, trial);
    if (strcmp(trial, "skipped") == 0) {
        put(t, "trial_why", VALUE_TEXT, f->pending_why);
    } else if (trial_start_awaits_builder(t->now, f)) {
        put(t, "trial_why", VALUE_TEXT, "a builder holds the capacity that the instance needs");
    }
    put(t, "rollout", VALUE_TEXT, rollout_state(c, t->now, f));
    if (stalled[0] != '\0') {
        put(t, "stalled", VALUE_TEXT, stalled);
        put(t, "stalled_why", VALUE_TEXT, stall);
    }
    if (f->restart.began_ms != 0) {
        put(t, "restart", VALUE_TEXT, restart_state(c, t->now, f));
        put_number(t, "restarted_ms", f->restart.began_ms);
    }
    if (restart_fails_for_canary(f)) {
        put(t, "restart_why", VALUE_TEXT, "the canary revision fails; see skep release status");
    }
    if (k->failed_count > 0 || k->unplaced) {
        put_digest(t, "failed_revision", &k->failed);
        put_number(t, "failed_starts", k->failed_count);
        put(t, "failed_why", VALUE_TEXT, trial_words(c, f));
    }
    if (k->failed_count > 0) {
        char instance[ID_STRING_BYTES];
        id_format(k->failed_instance, INSTANCE_PREFIX, instance);
        put(t, "failed_instance", VALUE_TEXT, instance);
    }
    if (f->handover.old_serves && f->handover.old > 0) {
        put_digest(t, "serving_revision", &f->handover.revision);
    } else {
        put_digest(t, "serving_revision", &f->side->id);
    }
    if (f->trial_start.is_inherited) {
        put_bool(t, "trial_inherited", true);
    }
    if (f->side->load_us > 0) {
        put_number(t, "load_us", f->side->load_us);
    }
    if (f->side->notice[0] != '\0' && gate_reads_words(c, name)) {
        put(t, "start_notice", VALUE_TEXT, f->side->notice);
    }
    if (f->current != nullptr) {
        put_snapshot_state(c, t, f->current);
    }
}

void put_calls_fail(const struct core *c, struct table *t, const struct function_state *f)
{
    struct calls_verdict v;
    const bool fails = f != nullptr && failing_calls_explain(c, t->now, f, &v);
    put_bool(t, "calls_fail", fails);
    if (fails) {
        put(t, "calls_fail_why", VALUE_TEXT, v.text);
        put(t, "calls_fail_command", VALUE_TEXT, v.command);
    }
    if (fails && v.rollback != nullptr) {
        put_digest(t, "rollback_revision", &v.rollback->id);
    }
}

/* All, or the one of that name if it is there. */
struct status ask_functions(const struct core *c, const struct query *q, struct table *t,
                            struct errmsg *)
{
    if (q->name[0] != '\0') {
        const struct catalog_function *f = catalog_function_find(&c->catalog, q->name);
        if (f != nullptr) {
            function_row_begin(c, t, f);
        }
        return status_ok();
    }
    for (struct catalog_function *f = c->catalog.functions; f != nullptr; f = f->hh.next) {
        if (gate_sees(c, f->name)) {
            function_row_begin(c, t, f);
        }
    }
    return status_ok();
}

struct status find_function(const struct core *c, const char *name,
                            const struct catalog_function **out, struct errmsg *msg)
{
    *out = catalog_function_find(&c->catalog, name);
    return *out != nullptr ? status_ok() : function_unknown(c, name, "", msg);
}

/* The settings that outsiders see of a private function: numbers, fixed words, and where it may be
 * placed. A new key with free text is hidden unless it is added here. */
static bool shows_outside(const struct manifest_key *k)
{
    return k->words != nullptr || k->number_field != nullptr ||
           strncmp(k->path, "placement.", strlen("placement.")) == 0 ||
           strncmp(k->path, "resources.", strlen("resources.")) == 0;
}

static struct status put_keys(struct table *t, const struct function_spec *s, bool whole,
                              struct buffer *text)
{
    for (const struct manifest_key *k = manifest_keys; k->path != nullptr; k++) {
        if (k->shown_if != nullptr && !k->shown_if(s)) {
            continue;
        }
        if (k->number_field != nullptr) {
            put_number(t, k->number_field, manifest_number_show(k, s));
        }
        if (k->kind == MANIFEST_SWITCH && k->text_field != nullptr) {
            put_bool(t, k->text_field, *(const bool *)((const char *)s + k->offset));
        } else if (k->text_field != nullptr) {
            TRY(manifest_text_show(k, s, text));
            put(t, k->text_field, VALUE_TEXT,
                whole || shows_outside(k) ? (const char *)text->data : "(private)");
        }
    }
    return status_ok();
}

struct status ask_function(const struct core *c, const struct query *q, struct table *t,
                           struct errmsg *msg)
{
    const struct catalog_function *f;
    TRY(find_function(c, q->name, &f, msg));
    const struct function_spec *s = &catalog_current(f)->spec;
    function_row_begin(c, t, f);
    put_start(c, t, f->name);
    put_calls_fail(c, t, function_state_find(c, f->name));
    put_canary(t, f);
    put_application(c, t, f);
    put_scale_bounds(c, t, f);
    put_number(t, "package_bytes", s->package_bytes);
    struct buffer text = {};
    const struct access_scope scope = access_scope_of(f->name);
    put_url(c, t, s, gate_reads_code(c, &scope));
    struct status shown = put_keys(t, s, gate_reads_code(c, &scope), &text);
    buffer_close(&text);
    return shown;
}

/* For `skep deploy --plan`; q->after has the client's digests. The answer confirms a guess at a
 * hidden value, so the query needs the permission to deploy as well as that to read. */
struct status ask_function_settings(const struct core *c, const struct query *q, struct table *t,
                                    struct errmsg *msg)
{
    const struct catalog_function *f;
    struct manifest_setting *s, *files;
    const char *digests = q->after != nullptr ? q->after : "";
    const struct access_scope scope = access_scope_of(q->name);
    if (!gate_may(c, MAY(FUNCTION_READ), &scope)) {
        return status_fail(msg, STATUS_DENIED, "the settings of a function require function.read");
    }
    TRY(find_function(c, q->name, &f, msg));
    if (strlen(digests) > MANIFEST_DIGESTS_BYTES_MAX) {
        return status_fail(msg, STATUS_INVALID, "after: has more than %d bytes",
                           MANIFEST_DIGESTS_BYTES_MAX);
    }
    TRY(manifest_settings(&catalog_current(f)->spec, &t->arena, &s));
    TRY(manifest_files_setting(&catalog_current(f)->spec, &t->arena, &files));
    manifest_settings_conceal(s, digests);
    manifest_settings_conceal(files, digests);
    for (; s != nullptr; s = s->next) {
        row_begin(t);
        put(t, "key", VALUE_TEXT, s->path);
        put(t, "value", VALUE_TEXT, s->value);
        put_bool(t, "sensitive", s->hidden);
        if (files != nullptr) {
            put_bool(t, "same_files", files->value[0] != '\0');
        }
    }
    return status_ok();
}

/* The row of the manifest's table that has the setting; NULL: the setting is the code. */
static const struct manifest_key *key_of(const struct manifest_setting *s)
{
    for (const struct manifest_key *k = manifest_keys; k->path != nullptr; k++) {
        const size_t size = strlen(k->path);
        const bool has_entries = k->kind == MANIFEST_PAIRS || k->kind == MANIFEST_RECORDS;
        if (strncmp(s->path, k->path, size) == 0 &&
            (s->path[size] == '\0' || (has_entries && strchr(".[", s->path[size]) != nullptr))) {
            return k;
        }
    }
    return nullptr;
}

/* Unlike shows_outside, it hides the entries of a list whose length is shown. */
static bool setting_shows_outside(const struct manifest_key *k)
{
    return k->kind == MANIFEST_NUMBER || k->kind == MANIFEST_SWITCH ||
           (shows_outside(k) && k->number_field == nullptr);
}

/* The settings of the current revision. A sensitive one has no value. */
struct status ask_function_manifest(const struct core *c, const struct query *q, struct table *t,
                                    struct errmsg *msg)
{
    const struct catalog_function *f;
    struct manifest_setting *s;
    TRY(find_function(c, q->name, &f, msg));
    TRY(manifest_settings(&catalog_current(f)->spec, &t->arena, &s));
    const struct access_scope scope = access_scope_of(f->name);
    const bool whole = gate_reads_code(c, &scope);
    for (const struct manifest_key *before = nullptr; s != nullptr; s = s->next) {
        const struct manifest_key *k = key_of(s);
        /* The names of entries are private too, so one row stands for all of a key. */
        const bool withheld = k != nullptr && !whole && !setting_shows_outside(k);
        if (k != nullptr && !(withheld && k == before)) {
            row_begin(t);
            put(t, "key", VALUE_TEXT, withheld ? k->path : s->path);
            put(t, "value", VALUE_TEXT, withheld || s->hidden ? "" : s->value);
            put_bool(t, "sensitive", withheld || s->hidden);
        }
        before = k;
    }
    return status_ok();
}

static void change_row(struct table *t, const struct manifest_change *change)
{
    row_begin(t);
    put(t, "key", VALUE_TEXT, change->path);
    put(t, "change", VALUE_TEXT,
        change->before == nullptr  ? "added"
        : change->after == nullptr ? "removed"
                                   : "changed");
    put(t, "from", VALUE_TEXT, change->hidden || change->before == nullptr ? "" : change->before);
    put(t, "to", VALUE_TEXT, change->hidden || change->after == nullptr ? "" : change->after);
    put_bool(t, "sensitive", change->hidden);
}

/* From the revision q->after, by default that of a rollback, to q->object, by default the current
 * one. */
struct status ask_function_diff(const struct core *c, const struct query *q, struct table *t,
                                struct errmsg *msg)
{
    const struct catalog_function *f;
    TRY(find_function(c, q->name, &f, msg));
    const struct access_scope scope = access_scope_of(f->name);
    if (!gate_reads_code(c, &scope)) {
        return status_fail(msg, STATUS_DENIED,
                           "only members of a private namespace can compare its revisions");
    }
    const struct catalog_revision *from = nullptr, *to = catalog_current(f);
    if (query_has(q->object)) {
        TRY(revision_choose(c, f, q->object, &to, msg));
    } else if (!query_has(q->after) && catalog_canary(f) != nullptr) {
        to = catalog_canary(f); /* A rollback would keep the current revision. */
    }
    TRY(revision_choose(c, f, query_has(q->after) ? q->after : "", &from, msg));
    struct manifest_setting *before, *after;
    struct manifest_change *change;
    TRY(manifest_settings(&from->spec, &t->arena, &before));
    TRY(manifest_settings(&to->spec, &t->arena, &after));
    TRY(manifest_diff(before, after, &t->arena, &change));
    if (to->spec.files_digest.size > 0 &&
        bytes_equal(from->spec.files_digest, to->spec.files_digest)) {
        manifest_diff_drop_code(&change);
    }
    for (; change != nullptr; change = change->next) {
        change_row(t, change);
    }
    return status_ok();
}

void put_revision(const struct core *c, struct table *t, const struct catalog_function *f,
                  const struct catalog_revision *r)
{
    static const char *const proofs[] = {[PROOF_UNKNOWN] = "unknown",
                                         [PROOF_UNTRIED] = "untried",
                                         [PROOF_FAILED] = "failed",
                                         [PROOF_SERVED] = "served"};
    const struct function_state *soft = function_state_find(c, f->name);
    const struct catalog_revision *canary = catalog_canary(f);
    const struct catalog_revision *previous =
        canary != nullptr ? catalog_current(f) : revision_previous(soft, f);
    put_digest(t, "revision", &r->id);
    put_number(t, "index", r->index);
    put_number(t, "time_ms", r->time_ms);
    put_bool(t, "current", digest_compare(&r->id, &f->current) == 0);
    const enum revision_proof proof = revision_proof(soft, r);
    const bool was_current = r->order != 0;
    put(t, "state", VALUE_TEXT, proof == PROOF_SERVED && !was_current ? "started" : proofs[proof]);
    put_bool(t, "rolled_back", r != canary && revision_is_rolled_back(soft, r));
    put_bool(t, "rollback_target", r == previous);
    put_revision_authors(t, f, r);
    if (r == canary) {
        put_bool(t, "canary", true);
    }
}

struct status ask_history(const struct core *c, const struct query *q, struct table *t,
                          struct errmsg *msg)
{
    const struct catalog_function *f;
    TRY(find_function(c, q->name, &f, msg));
    for (const struct catalog_revision *r = f->revisions; r != nullptr; r = r->next) {
        row_begin(t);
        put_revision(c, t, f, r);
    }
    return status_ok();
}
