/* Questions about functions: what was deployed, and what became of it. */
#include "common/function/egress_rule.h"
#include "common/function/manifest_limits.h"
#include "scheduler/core/function_names.h"
#include "scheduler/core/functions.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/core/trials.h"
#include "scheduler/state/function_spec.h"
#include "scheduler/state/isolation_policy.h"

#include <stdio.h>
#include <string.h>

static void function_row(const struct core *c, struct table *t, const struct catalog_function *f)
{
    const struct catalog_revision *r = catalog_current(f);
    const struct function_state *soft = function_state_find(c, f->name);
    row_begin(t);
    put(t, "name", VALUE_TEXT, f->name);
    put(t, "runtime", VALUE_TEXT, r->spec.runtime);
    put_digest(t, "revision", &f->current);
    put_number(t, "index", f->index);
    put_number(t, "instances", soft == NULL ? 0 : soft->instances_count);
    put_number(t, "ready", soft == NULL ? 0 : soft->side->ready);
    put_number(t, "starting", soft == NULL ? 0 : soft->side->starting);
    put_number(t, "queued", soft == NULL ? 0 : soft->queued);
    const struct job_function *jobs = jobs_function_find(&c->catalog.jobs, f->name);
    put_number(t, "durable_queued", jobs == NULL ? 0 : jobs->queued);
    put_number(t, "durable_running", jobs == NULL ? 0 : jobs->running);
    put_number(t, "dead", jobs == NULL ? 0 : jobs->dead);
    put_number(t, "serving", soft == NULL ? 0 : function_serving(soft));
}

/* What became of the start of the current revision, and which one serves meanwhile. */
static void put_start(const struct core *c, struct table *t, const char *name)
{
    static const char *const states[] = {"idle", "starting", "waiting", "ready", "failed"};
    const struct function_state *f = function_state_find(c, name);
    if (f == NULL) {
        return;
    }
    const struct trial *k = &f->trial;
    enum trial_state state = trial_state(c, t->now, f);
    put(t, "start", VALUE_TEXT, states[state]);
    char obstacle[REASON_BYTES_MAX];
    trial_obstacle(c, f, obstacle, sizeof obstacle);
    put(t, "start_why", VALUE_TEXT, obstacle);
    if (k->failed_count > 0) {
        put_digest(t, "failed_revision", &k->failed);
        put_number(t, "failed_starts", k->failed_count);
        put(t, "failed_why", VALUE_TEXT, trial_words(c, f));
    }
    if (f->handover.old_serves && f->handover.old > 0) {
        put_digest(t, "serving_revision", &f->handover.revision);
    } else {
        put_digest(t, "serving_revision", &f->side->id);
    }
}

/* All, or the one of that name if it is there. */
struct status ask_functions(const struct core *c, const struct query *q, struct table *t,
                            struct errmsg *msg)
{
    (void)msg;
    if (q->name[0] != '\0') {
        const struct catalog_function *f = catalog_function_find(&c->catalog, q->name);
        if (f != NULL) {
            function_row(c, t, f);
        }
        return status_ok();
    }
    for (struct catalog_function *f = c->catalog.functions; f != NULL; f = f->hh.next) {
        if (gate_sees(c, f->name)) {
            function_row(c, t, f);
        }
    }
    return status_ok();
}

struct status find_function(const struct core *c, const char *name,
                            const struct catalog_function **out, struct errmsg *msg)
{
    *out = catalog_function_find(&c->catalog, name);
    return *out != NULL ? status_ok() : function_unknown(c, name, "", msg);
}

static void put_egress(struct table *t, const struct function_spec *s)
{
    char text[MANIFEST_EGRESS_MAX * EGRESS_RULE_BYTES] = "none";
    size_t used = 0;
    for (size_t i = 0; i < s->egress_count && used < sizeof text; i++) {
        used += (size_t)snprintf(text + used, sizeof text - used, "%s%s", i == 0 ? "" : ",",
                                 s->egress[i].text);
    }
    put(t, "egress", VALUE_TEXT, text);
}

static void put_labels(struct table *t, const char *key, const struct pair *labels, size_t count)
{
    char text[MANIFEST_REQUIRE_MAX * 2 * (MANIFEST_LABEL_BYTES_MAX + 1)] = "";
    for (size_t i = 0, used = 0; i < count && used < sizeof text; i++) {
        used += (size_t)snprintf(text + used, sizeof text - used, "%s%s=%s", i == 0 ? "" : ",",
                                 labels[i].key, labels[i].value);
    }
    put(t, key, VALUE_TEXT, text);
}

static void put_placement(struct table *t, const struct function_spec *s)
{
    char names[MANIFEST_ANTI_AFFINITY_MAX * (NAME_BYTES_MAX + 1)] = "";
    for (size_t i = 0, used = 0; i < s->anti_affinity_count && used < sizeof names; i++) {
        used += (size_t)snprintf(names + used, sizeof names - used, "%s%s", i == 0 ? "" : ",",
                                 s->anti_affinity[i].text);
    }
    put_labels(t, "require", s->require, s->require_count);
    put_labels(t, "prefer", s->prefer, s->prefer_count);
    put(t, "spread", VALUE_TEXT, s->spread);
    put(t, "anti_affinity", VALUE_TEXT, names);
    put_number(t, "priority", spec_priority(s));
}

/* Words are quoted as for a shell, so that it shows where each ends. */
static struct status word_append(struct buffer *text, const char *word)
{
    bool plain = word[0] != '\0' && strpbrk(word, " \t\n'\"\\") == NULL;
    TRY(buffer_printf(text, "%s%s", text->size == 0 ? "" : " ", plain ? "" : "'"));
    for (const char *at = word; *at != '\0'; at++) {
        TRY(*at == '\'' ? buffer_append(text, "'\\''", 4) : buffer_append(text, at, 1));
    }
    return plain ? status_ok() : buffer_append(text, "'", 1);
}

/* Puts the text, and empties it. */
static struct status put_buffer(struct table *t, const char *key, struct buffer *text)
{
    TRY(buffer_append(text, "", 1));
    put(t, key, VALUE_TEXT, (const char *)text->data);
    text->size = 0;
    return status_ok();
}

/* The values of variables and the payloads of schedules may be secrets, and are left out. */
static struct status put_lists(struct table *t, const struct function_spec *s, struct buffer *text)
{
    for (size_t i = 0; i < s->command_count; i++) {
        TRY(word_append(text, s->command[i].text));
    }
    TRY(put_buffer(t, "command", text));
    for (size_t i = 0; i < s->env_count; i++) {
        TRY(word_append(text, s->env[i].key));
    }
    TRY(put_buffer(t, "env_names", text));
    for (size_t i = 0; i < s->secrets_count; i++) {
        const struct secret_use *use = &s->secrets[i];
        TRY(buffer_printf(text, "%s%s%s%s", i == 0 ? "" : " ", use->env,
                          use->env[0] == '\0' ? "" : "=", use->name));
        TRY(use->version == 0 ? status_ok() : buffer_printf(text, "@%u", use->version));
    }
    TRY(put_buffer(t, "secrets", text));
    for (size_t i = 0; i < s->schedules_count; i++) {
        const struct schedule_spec *k = &s->schedules[i];
        TRY(buffer_printf(text, "%s%s (%s, payload of %zu bytes)", i == 0 ? "" : "; ", k->name,
                          k->cron, k->payload.size));
    }
    return put_buffer(t, "schedule_list", text);
}

struct status ask_function(const struct core *c, const struct query *q, struct table *t,
                           struct errmsg *msg)
{
    const struct catalog_function *f;
    TRY(find_function(c, q->name, &f, msg));
    const struct function_spec *s = &catalog_current(f)->spec;
    function_row(c, t, f);
    put_start(c, t, f->name);
    put(t, "handler", VALUE_TEXT, s->handler);
    put_number(t, "cpu_millis", s->cpu_millis);
    put_number(t, "memory_bytes", s->memory_bytes);
    put_number(t, "tmp_bytes", s->tmp_bytes);
    put_number(t, "processes_max", s->processes_max);
    put_number(t, "scale_min", s->scale_min);
    put_number(t, "scale_max", s->scale_max);
    put_number(t, "concurrency", s->concurrency);
    put_number(t, "idle_ms", s->idle_ms);
    put_number(t, "queue_max", s->queue_max);
    put_number(t, "timeout_ms", s->timeout_ms);
    put_number(t, "startup_timeout_ms", s->startup_timeout_ms);
    put_number(t, "stop_grace_ms",
               s->stop_grace_ms == 0 ? MANIFEST_STOP_GRACE_MS_DEFAULT : s->stop_grace_ms);
    put_number(t, "package_bytes", s->package_bytes);
    put_number(t, "retries_max", s->retries_max);
    put_number(t, "retry_backoff_ms", s->retry_backoff_ms);
    put_number(t, "retry_factor_milli", s->retry_factor_milli);
    put_number(t, "retry_cap_ms", s->retry_cap_ms);
    put_number(t, "running_max", s->running_max);
    put_rate(t, spec_rate_nano(s));
    put_number(t, "rate_burst", s->rate_burst);
    put_number(t, "durable_queue_max", s->durable_queue_max);
    put_number(t, "queue_age_ms", s->queue_age_ms);
    put_number(t, "poison_max", s->poison_max);
    put_number(t, "schedules", s->schedules_count);
    struct buffer text = {0};
    struct status listed = put_lists(t, s, &text);
    buffer_close(&text);
    TRY(listed);
    put(t, "isolation", VALUE_TEXT, isolation_is_gvisor(s) ? "gvisor" : "cell");
    put(t, "data_class", VALUE_TEXT, s->data_class[0] == '\0' ? "internal" : s->data_class);
    put(t, "snapshot", VALUE_TEXT, s->snapshot[0] == '\0' ? "none" : s->snapshot);
    put_egress(t, s);
    put(t, "image", VALUE_TEXT, s->image[0] == '\0' ? IMAGE_DEFAULT : s->image);
    put_number(t, "gpu_count", s->gpu_count);
    if (s->gpu_count > 0) {
        put(t, "gpu_model", VALUE_TEXT, s->gpu_model);
        put_number(t, "gpu_memory_bytes", s->gpu_memory_bytes);
        put_number(t, "gpu_share_millis",
                   s->gpu_share_millis == 0 ? MANIFEST_GPU_WHOLE_MILLIS : s->gpu_share_millis);
    }
    put_placement(t, s);
    return status_ok();
}

struct status ask_history(const struct core *c, const struct query *q, struct table *t,
                          struct errmsg *msg)
{
    const struct catalog_function *f;
    TRY(find_function(c, q->name, &f, msg));
    struct catalog_revision *r;
    DL_FOREACH(f->revisions, r) {
        row_begin(t);
        put_digest(t, "revision", &r->id);
        put_number(t, "index", r->index);
        put_number(t, "time_ms", r->time_ms);
        put_bool(t, "current", digest_compare(&r->id, &f->current) == 0);
    }
    return status_ok();
}
