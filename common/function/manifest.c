#include "common/function/manifest.h"

#include "common/check.h"
#include "common/mem.h"
#include "common/units.h"

#include <string.h>

static const char *const runtime_names[RUNTIME_COUNT_] = {
    [RUNTIME_PYTHON] = "python",
    [RUNTIME_C] = "c",
    [RUNTIME_COMMAND] = "command",
};

const char *runtime_name(enum runtime runtime)
{
    CHECK((size_t)runtime < RUNTIME_COUNT_);
    return runtime_names[runtime];
}

struct status runtime_parse(const char *text, enum runtime *out, struct errmsg *msg)
{
    for (size_t i = 0; i < RUNTIME_COUNT_; i++) {
        if (strcmp(text, runtime_names[i]) == 0) {
            *out = (enum runtime)i;
            return status_ok();
        }
    }
    char quoted[QUOTE_STRING_BYTES];
    text_quote(text, strlen(text), quoted);
    return status_fail(msg, STATUS_INVALID,
                       "\"%s\" is not a runtime; there are python, c and command", quoted);
}

static const char *const data_class_names[DATA_CLASS_COUNT_] = {
    [DATA_CLASS_PUBLIC] = "public",
    [DATA_CLASS_INTERNAL] = "internal",
    [DATA_CLASS_PHI] = "phi",
};

const char *data_class_name(enum data_class data_class)
{
    CHECK((size_t)data_class < DATA_CLASS_COUNT_);
    return data_class_names[data_class];
}

struct status data_class_parse(const char *text, enum data_class *out, struct errmsg *msg)
{
    for (size_t i = 0; i < DATA_CLASS_COUNT_; i++) {
        if (strcmp(text, data_class_names[i]) == 0) {
            *out = (enum data_class)i;
            return status_ok();
        }
    }
    char quoted[QUOTE_STRING_BYTES];
    text_quote(text, strlen(text), quoted);
    return status_fail(msg, STATUS_INVALID,
                       "\"%s\" is not a class of data; there are public, internal and phi", quoted);
}

static const char *const isolation_names[ISOLATION_COUNT_] = {
    [ISOLATION_CELL] = "cell",
    [ISOLATION_GVISOR] = "gvisor",
};

const char *isolation_name(enum isolation_kind isolation)
{
    CHECK((size_t)isolation < ISOLATION_COUNT_);
    return isolation_names[isolation];
}

struct status isolation_parse(const char *text, enum isolation_kind *out, struct errmsg *msg)
{
    for (size_t i = 0; i < ISOLATION_COUNT_; i++) {
        if (strcmp(text, isolation_names[i]) == 0) {
            *out = (enum isolation_kind)i;
            return status_ok();
        }
    }
    if (strcmp(text, "trusted") == 0) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "\"trusted\" is not offered: no function runs with less than a cell");
    }
    char quoted[QUOTE_STRING_BYTES];
    text_quote(text, strlen(text), quoted);
    return status_fail(msg, STATUS_INVALID, "\"%s\" is no isolation; there are cell and gvisor",
                       quoted);
}

static const char *const snapshot_names[SNAPSHOT_COUNT_] = {
    [SNAPSHOT_NONE] = "none",
    [SNAPSHOT_MEMORY] = "memory",
};

const char *snapshot_kind_name(enum snapshot_kind snapshot)
{
    CHECK((size_t)snapshot < SNAPSHOT_COUNT_);
    return snapshot_names[snapshot];
}

struct status snapshot_kind_parse(const char *text, enum snapshot_kind *out, struct errmsg *msg)
{
    for (size_t i = 0; i < SNAPSHOT_COUNT_; i++) {
        if (strcmp(text, snapshot_names[i]) == 0) {
            *out = (enum snapshot_kind)i;
            return status_ok();
        }
    }
    char quoted[QUOTE_STRING_BYTES];
    text_quote(text, strlen(text), quoted);
    return status_fail(msg, STATUS_INVALID, "\"%s\" is no snapshot; there are none and memory",
                       quoted);
}

static const char *const overlap_names[OVERLAP_COUNT_] = {
    [OVERLAP_QUEUE] = "queue",
    [OVERLAP_SKIP] = "skip",
    [OVERLAP_REPLACE] = "replace",
};

const char *overlap_name(enum overlap overlap)
{
    CHECK((size_t)overlap < OVERLAP_COUNT_);
    return overlap_names[overlap];
}

struct status overlap_parse(const char *text, enum overlap *out, struct errmsg *msg)
{
    for (size_t i = 0; i < OVERLAP_COUNT_; i++) {
        if (strcmp(text, overlap_names[i]) == 0) {
            *out = (enum overlap)i;
            return status_ok();
        }
    }
    char quoted[QUOTE_STRING_BYTES];
    text_quote(text, strlen(text), quoted);
    return status_fail(msg, STATUS_INVALID, "\"%s\" is not queue, skip or replace", quoted);
}

void manifest_init(struct manifest *m)
{
    *m = (struct manifest){
        .cpu_millis = MANIFEST_CPU_MILLIS_DEFAULT,
        .memory_bytes = MANIFEST_MEMORY_BYTES_DEFAULT,
        .tmp_bytes = MANIFEST_TMP_BYTES_DEFAULT,
        .processes_max = MANIFEST_PROCESSES_DEFAULT,
        .scale_min = MANIFEST_SCALE_MIN_DEFAULT,
        .scale_max = MANIFEST_SCALE_MAX_DEFAULT,
        .concurrency = MANIFEST_CONCURRENCY_DEFAULT,
        .idle_ms = MANIFEST_IDLE_MS_DEFAULT,
        .queue_max = MANIFEST_QUEUE_DEFAULT,
        .timeout_ms = MANIFEST_TIMEOUT_MS_DEFAULT,
        .startup_timeout_ms = MANIFEST_STARTUP_TIMEOUT_MS_DEFAULT,
        .stop_grace_ms = MANIFEST_STOP_GRACE_MS_DEFAULT,
        .retries_max = MANIFEST_RETRIES_DEFAULT,
        .retry_backoff_ms = MANIFEST_BACKOFF_MS_DEFAULT,
        .retry_factor_milli = MANIFEST_FACTOR_MILLI_DEFAULT,
        .retry_cap_ms = MANIFEST_CAP_MS_DEFAULT,
        .durable_queue_max = MANIFEST_DURABLE_QUEUE_DEFAULT,
        .poison_max = MANIFEST_POISON_DEFAULT,
        .priority = MANIFEST_PRIORITY_DEFAULT,
        .data_class = DATA_CLASS_INTERNAL,
        .isolation = ISOLATION_CELL,
    };
}

void text_pairs_close(struct text_pair *pairs, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        mem_free(pairs[i].key);
        mem_free(pairs[i].value);
    }
    mem_free(pairs);
}

void manifest_close(struct manifest *m)
{
    mem_free(m->handler);
    mem_free(m->image);
    for (size_t i = 0; i < m->command_count; i++) {
        mem_free(m->command[i]);
    }
    mem_free(m->command);
    text_pairs_close(m->env, m->env_count);
    text_pairs_close(m->require, m->require_count);
    text_pairs_close(m->prefer, m->prefer_count);
    mem_free(m->spread);
    for (size_t i = 0; i < m->anti_affinity_count; i++) {
        mem_free(m->anti_affinity[i]);
    }
    mem_free(m->anti_affinity);
    for (size_t i = 0; i < m->egress_count; i++) {
        mem_free(m->egress[i]);
    }
    mem_free(m->egress);
    for (size_t i = 0; i < m->schedules_count; i++) {
        mem_free(m->schedules[i].cron);
        mem_free(m->schedules[i].payload);
        mem_free(m->schedules[i].timezone);
        mem_free(m->schedules[i].zone_rule);
    }
    mem_free(m->schedules);
    mem_free(m->secrets);
    mem_free(m->gpu_model);
    *m = (struct manifest){0};
}

struct status text_pairs_put(struct text_pair **pairs, size_t *count, const char *key,
                             const char *value)
{
    size_t at = 0;
    while (at < *count && strcmp((*pairs)[at].key, key) < 0) {
        at++;
    }
    if (at < *count && strcmp((*pairs)[at].key, key) == 0) {
        return status_of(STATUS_EXISTS);
    }
    struct text_pair pair = {mem_strdup(key), mem_strdup(value)};
    struct text_pair *grown = pair.key != NULL && pair.value != NULL
                                  ? mem_realloc(*pairs, (*count + 1) * sizeof *grown)
                                  : NULL;
    if (grown == NULL) {
        mem_free(pair.key);
        mem_free(pair.value);
        return status_of(STATUS_NOMEM);
    }
    memmove(grown + at + 1, grown + at, (*count - at) * sizeof *grown);
    grown[at] = pair;
    *pairs = grown;
    (*count)++;
    return status_ok();
}
