/* The canonical text of a manifest, from which its revision is made (manifest.h). Pure. */
#include "common/function/manifest.h"

#include "common/mem.h"

#include <inttypes.h>
#include <string.h>

/* KEY SIZE:BYTES and a newline: no text can be mistaken for another key. */
static struct status put_text(struct buffer *out, const char *key, const char *text)
{
    return buffer_printf(out, "%s %zu:%s\n", key, strlen(text), text);
}

static struct status put_number(struct buffer *out, const char *key, uint64_t value)
{
    return buffer_printf(out, "%s %" PRIu64 "\n", key, value);
}

static struct status put_pairs(struct buffer *out, const char *key, const struct text_pair *pairs,
                               size_t count)
{
    TRY(put_number(out, key, count));
    for (size_t i = 0; i < count; i++) {
        TRY(put_text(out, "key", pairs[i].key));
        TRY(put_text(out, "value", pairs[i].value));
    }
    return status_ok();
}

/* Only what is not as by default, so that a manifest without these keys keeps its text. */
static struct status put_placement(const struct manifest *m, struct buffer *out)
{
    if (m->prefer_count > 0) {
        TRY(put_pairs(out, "prefer", m->prefer, m->prefer_count));
    }
    if (m->spread != NULL) {
        TRY(put_text(out, "spread", m->spread));
    }
    for (size_t i = 0; i < m->anti_affinity_count; i++) {
        TRY(put_text(out, "anti_affinity", m->anti_affinity[i]));
    }
    if (m->priority != MANIFEST_PRIORITY_DEFAULT) {
        TRY(put_number(out, "priority", m->priority));
    }
    if (m->gpu_share_millis != 0) {
        TRY(put_number(out, "gpu_share_millis", m->gpu_share_millis));
    }
    return status_ok();
}

static struct status canonical(const struct manifest *m, struct buffer *out)
{
    TRY(buffer_printf(out, "skep-manifest 2\n"));
    TRY(put_text(out, "name", m->name.text));
    TRY(put_text(out, "runtime", runtime_name(m->runtime)));
    TRY(put_text(out, "handler", m->handler != NULL ? m->handler : ""));
    TRY(m->image == NULL ? status_ok() : put_text(out, "image", m->image));
    TRY(put_number(out, "command", m->command_count));
    for (size_t i = 0; i < m->command_count; i++) {
        TRY(put_text(out, "argument", m->command[i]));
    }
    const struct {
        const char *key;
        uint64_t value;
    } numbers[] = {
        {"cpu_millis", m->cpu_millis},
        {"memory_bytes", m->memory_bytes},
        {"tmp_bytes", m->tmp_bytes},
        {"processes_max", m->processes_max},
        {"scale_min", m->scale_min},
        {"scale_max", m->scale_max},
        {"concurrency", m->concurrency},
        {"idle_ms", m->idle_ms},
        {"queue_max", m->queue_max},
        {"timeout_ms", m->timeout_ms},
        {"startup_timeout_ms", m->startup_timeout_ms},
        {"retries_max", m->retries_max},
        {"retry_backoff_ms", m->retry_backoff_ms},
        {"retry_factor_milli", m->retry_factor_milli},
        {"retry_cap_ms", m->retry_cap_ms},
        {"running_max", m->running_max},
        {"rate_milli", m->rate_nano / MANIFEST_RATE_MILLI},
        {"rate_burst", m->rate_burst},
        {"durable_queue_max", m->durable_queue_max},
        {"queue_age_ms", m->queue_age_ms},
        {"poison_max", m->poison_max},
    };
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
        TRY(put_number(out, numbers[i].key, numbers[i].value));
    }
    /* Without those that are as by default the text is what it was before there were any. */
    if (m->stop_grace_ms != MANIFEST_STOP_GRACE_MS_DEFAULT) {
        TRY(put_number(out, "stop_grace_ms", m->stop_grace_ms));
    }
    if (m->rate_nano % MANIFEST_RATE_MILLI != 0) {
        TRY(put_number(out, "rate_rest", m->rate_nano % MANIFEST_RATE_MILLI));
    }
    TRY(put_text(out, "data_class", data_class_name(m->data_class)));
    if (m->isolation != ISOLATION_CELL) {
        TRY(put_text(out, "isolation", isolation_name(m->isolation)));
    }
    if (m->snapshot != SNAPSHOT_NONE) {
        TRY(put_text(out, "snapshot", snapshot_kind_name(m->snapshot)));
    }
    TRY(put_number(out, "schedules", m->schedules_count));
    for (size_t i = 0; i < m->schedules_count; i++) {
        TRY(put_text(out, "schedule", m->schedules[i].name.text));
        TRY(put_text(out, "cron", m->schedules[i].cron));
        TRY(put_text(out, "payload", m->schedules[i].payload));
        TRY(put_number(out, "catch_up", m->schedules[i].catch_up));
        if (m->schedules[i].timezone != NULL) {
            TRY(put_text(out, "timezone", m->schedules[i].timezone));
            TRY(put_text(out, "zone_rule", m->schedules[i].zone_rule));
        }
        if (m->schedules[i].overlap != OVERLAP_QUEUE) {
            TRY(put_text(out, "overlap", overlap_name(m->schedules[i].overlap)));
        }
    }
    TRY(put_pairs(out, "env", m->env, m->env_count));
    TRY(put_pairs(out, "require", m->require, m->require_count));
    TRY(put_placement(m, out));
    /* Only where there are some, so that what needs none keeps its digest. */
    for (size_t i = 0; i < m->egress_count; i++) {
        TRY(put_text(out, "egress", m->egress[i]));
    }
    for (size_t i = 0; i < m->secrets_count; i++) {
        TRY(put_text(out, "secret", m->secrets[i].name.text));
        TRY(put_number(out, "version", m->secrets[i].version));
        TRY(put_text(out, "variable", m->secrets[i].env));
    }
    if (m->gpu_count == 0) {
        return status_ok();
    }
    TRY(put_number(out, "gpu_count", m->gpu_count));
    TRY(put_text(out, "gpu_model", m->gpu_model != NULL ? m->gpu_model : ""));
    return put_number(out, "gpu_memory_bytes", m->gpu_memory_bytes);
}

struct status manifest_canonical(const struct manifest *m, struct buffer *out)
{
    size_t before = out->size;
    struct status s = canonical(m, out);
    if (!status_is_ok(s)) {
        out->size = before;
    }
    return s;
}
