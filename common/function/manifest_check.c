/* Whether a manifest's values are within their bounds and fit together (manifest.h). Pure. */
#include "common/function/manifest.h"

#include "common/check.h"
#include "common/function/cron.h"
#include "common/function/egress_rule.h"
#include "common/function/image_ref.h"
#include "common/function/manifest_secrets.h"
#include "common/units.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

struct status label_check(const char *key, const char *value, struct errmsg *msg)
{
    struct name name;
    TRY(name_parse("label", key, strlen(key), &name, msg));
    size_t size = strlen(value);
    char quoted[QUOTE_STRING_BYTES];
    text_quote(value, size, quoted);
    if (size == 0 || size > MANIFEST_LABEL_BYTES_MAX) {
        return status_fail(msg, size == 0 ? STATUS_INVALID : STATUS_LIMIT,
                           "a label's value has 1 to %d bytes, this has %zu",
                           MANIFEST_LABEL_BYTES_MAX, size);
    }
    for (size_t i = 0; i < size; i++) {
        char c = value[i];
        bool alnum = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');
        if (!alnum && c != '.' && c != '_' && c != '-') {
            return status_fail(
                msg, STATUS_INVALID,
                "the label value \"%s\" may hold only letters, digits, '.', '_' and '-'", quoted);
        }
    }
    return status_ok();
}

struct range {
    const char *key;
    enum unit unit;
    uint64_t value;
    uint64_t min;
    uint64_t max;
};

static struct status range_check(const struct range *r, struct errmsg *msg)
{
    if (r->value >= r->min && r->value <= r->max) {
        return status_ok();
    }
    char value[UNIT_STRING_BYTES];
    char min[UNIT_STRING_BYTES];
    char max[UNIT_STRING_BYTES];
    unit_format(r->unit, r->value, value);
    unit_format(r->unit, r->min, min);
    unit_format(r->unit, r->max, max);
    return status_fail(msg, STATUS_LIMIT, "%s is out of range; %s to %s are allowed", value, min,
                       max);
}

/* A path inside the code's folder: relative, no empty, "." (but at the start) or ".." parts. */
static bool relative_path(const char *path, size_t size)
{
    size_t at = size >= 2 && path[0] == '.' && path[1] == '/' ? 2 : 0;
    if (at == size) {
        return false;
    }
    while (at <= size) {
        const char *slash = memchr(path + at, '/', size - at);
        size_t end = slash != NULL ? (size_t)(slash - path) : size;
        size_t part = end - at;
        if (part == 0 || (part == 1 && path[at] == '.') ||
            (part == 2 && memcmp(path + at, "..", 2) == 0)) {
            return false;
        }
        at = end + 1;
    }
    return true;
}

static bool identifier(const char *text, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        char c = text[i];
        bool letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_';
        if (!letter && (i == 0 || c < '0' || c > '9')) {
            return false;
        }
    }
    return size > 0;
}

static bool printable(const char *text)
{
    for (; *text != '\0'; text++) {
        if ((unsigned char)*text < ' ' || *text == 0x7F) {
            return false;
        }
    }
    return true;
}

static struct status handler_check(const struct manifest *m, struct errmsg *msg)
{
    if (m->runtime == RUNTIME_COMMAND) {
        return m->handler == NULL
                   ? status_ok()
                   : status_fail(msg, STATUS_INVALID, "goes with runtime, not with command");
    }
    if (m->handler == NULL) {
        return status_fail(msg, STATUS_INVALID, "is missing; the %s runtime needs it",
                           runtime_name(m->runtime));
    }
    size_t size = strlen(m->handler);
    char quoted[QUOTE_STRING_BYTES];
    text_quote(m->handler, size, quoted);
    if (size > MANIFEST_HANDLER_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "has %zu bytes, at most %d are allowed", size,
                           MANIFEST_HANDLER_BYTES_MAX);
    }
    if (m->runtime == RUNTIME_C) {
        return printable(m->handler) && relative_path(m->handler, size)
                   ? status_ok()
                   : status_fail(msg, STATUS_INVALID,
                                 "\"%s\" is not the path of a program inside the folder", quoted);
    }
    const char *colon = strrchr(m->handler, ':');
    size_t file = colon != NULL ? (size_t)(colon - m->handler) : 0;
    if (file <= 3 || memcmp(colon - 3, ".py", 3) != 0 || !relative_path(m->handler, file) ||
        !printable(m->handler) || !identifier(colon + 1, size - file - 1)) {
        return status_fail(msg, STATUS_INVALID, "\"%s\" is not of the form FILE.py:FUNCTION",
                           quoted);
    }
    return status_ok();
}

static struct status command_check(const struct manifest *m, struct errmsg *msg)
{
    if (m->runtime != RUNTIME_COMMAND) {
        return m->command_count == 0
                   ? status_ok()
                   : status_fail(msg, STATUS_INVALID, "goes without runtime and handler");
    }
    if (m->command_count == 0 || m->command_count > MANIFEST_COMMAND_ARGS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "has %zu entries; 1 to %d are allowed",
                           m->command_count, MANIFEST_COMMAND_ARGS_MAX);
    }
    for (size_t i = 0; i < m->command_count; i++) {
        size_t size = strlen(m->command[i]);
        if (size > MANIFEST_COMMAND_ARG_BYTES_MAX) {
            return status_fail(msg, STATUS_LIMIT, "entry %zu has %zu bytes, at most %d are allowed",
                               i + 1, size, MANIFEST_COMMAND_ARG_BYTES_MAX);
        }
    }
    if (m->command[0][0] == '\0') {
        return status_fail(msg, STATUS_INVALID, "the first entry, the program, is empty");
    }
    return status_ok();
}

struct status variable_name_check(const char *name, struct errmsg *msg)
{
    size_t key_size = strlen(name);
    if (!identifier(name, key_size)) {
        return status_fail(
            msg, STATUS_INVALID,
            "a variable's name holds letters, digits and '_' and does not start with a digit");
    }
    if (key_size > MANIFEST_ENV_KEY_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "a variable's name has at most %d bytes",
                           MANIFEST_ENV_KEY_BYTES_MAX);
    }
    if (strncmp(name, "SKEP_", 5) == 0) {
        return status_fail(msg, STATUS_INVALID, "names that start with SKEP_ are set by the agent");
    }
    return status_ok();
}

static struct status env_check(const struct text_pair *pair, struct errmsg *msg)
{
    size_t value_size = strlen(pair->value);
    TRY(variable_name_check(pair->key, msg));
    if (value_size > MANIFEST_ENV_VALUE_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "the value has %zu bytes, at most %d are allowed",
                           value_size, MANIFEST_ENV_VALUE_BYTES_MAX);
    }
    return status_ok();
}

static void key_set(char key[MANIFEST_KEY_BYTES], const char *path)
{
    (void)snprintf(key, MANIFEST_KEY_BYTES, "%s", path);
}

static struct status envs_check(const struct manifest *m, char key[MANIFEST_KEY_BYTES],
                                struct errmsg *msg)
{
    char quoted[QUOTE_STRING_BYTES];
    key_set(key, "env");
    if (m->env_count > MANIFEST_ENV_MAX) {
        return status_fail(msg, STATUS_LIMIT, "has %zu entries, at most %d are allowed",
                           m->env_count, MANIFEST_ENV_MAX);
    }
    for (size_t i = 0; i < m->env_count; i++) {
        text_quote(m->env[i].key, strlen(m->env[i].key), quoted);
        (void)snprintf(key, MANIFEST_KEY_BYTES, "env.%s", quoted);
        TRY(env_check(&m->env[i], msg));
    }
    return status_ok();
}

_Static_assert(MANIFEST_PREFER_MAX == MANIFEST_REQUIRE_MAX, "labels_check has one limit");

static struct status labels_check(const char *path, const struct text_pair *labels, size_t count,
                                  char key[MANIFEST_KEY_BYTES], struct errmsg *msg)
{
    key_set(key, path);
    if (count > MANIFEST_REQUIRE_MAX) {
        return status_fail(msg, STATUS_LIMIT, "has %zu entries, at most %d are allowed", count,
                           MANIFEST_REQUIRE_MAX);
    }
    for (size_t i = 0; i < count; i++) {
        char quoted[QUOTE_STRING_BYTES];
        text_quote(labels[i].key, strlen(labels[i].key), quoted);
        (void)snprintf(key, MANIFEST_KEY_BYTES, "%s.%s", path, quoted);
        TRY(label_check(labels[i].key, labels[i].value, msg));
    }
    return status_ok();
}

static struct status anti_affinity_check(const struct manifest *m, char key[MANIFEST_KEY_BYTES],
                                         struct errmsg *msg)
{
    key_set(key, "placement.anti_affinity");
    if (m->anti_affinity_count > MANIFEST_ANTI_AFFINITY_MAX) {
        return status_fail(msg, STATUS_LIMIT, "has %zu entries, at most %d are allowed",
                           m->anti_affinity_count, MANIFEST_ANTI_AFFINITY_MAX);
    }
    for (size_t i = 0; i < m->anti_affinity_count; i++) {
        const char *text = m->anti_affinity[i];
        struct name name;
        TRY(name_parse("the function's name", text, strlen(text), &name, msg));
        if (i > 0 && strcmp(m->anti_affinity[i - 1], text) == 0) {
            return status_fail(msg, STATUS_INVALID, "%s is there twice", text);
        }
    }
    return status_ok();
}

static struct status placement_check(const struct manifest *m, char key[MANIFEST_KEY_BYTES],
                                     struct errmsg *msg)
{
    const struct range priority = {"placement.priority", UNIT_COUNT, m->priority,
                                   MANIFEST_PRIORITY_MIN, MANIFEST_PRIORITY_MAX};
    TRY(labels_check("placement.require", m->require, m->require_count, key, msg));
    TRY(labels_check("placement.prefer", m->prefer, m->prefer_count, key, msg));
    key_set(key, "placement.spread");
    if (m->spread != NULL) {
        struct name name;
        TRY(name_parse("label", m->spread, strlen(m->spread), &name, msg));
    }
    key_set(key, priority.key);
    TRY(range_check(&priority, msg));
    return anti_affinity_check(m, key, msg);
}

static struct status schedule_check(const struct manifest_schedule *s, size_t at,
                                    char key[MANIFEST_KEY_BYTES], struct errmsg *msg)
{
    struct name name;
    struct cron cron;
    const struct range catch_up = {"", UNIT_COUNT, s->catch_up, 0, MANIFEST_CATCH_UP_MAX};
    (void)snprintf(key, MANIFEST_KEY_BYTES, "schedules[%zu].name", at);
    TRY(name_parse("the schedule's name", s->name.text, strnlen(s->name.text, sizeof s->name.text),
                   &name, msg));
    (void)snprintf(key, MANIFEST_KEY_BYTES, "schedules[%zu].cron", at);
    TRY(cron_parse(s->cron, &cron, msg));
    (void)snprintf(key, MANIFEST_KEY_BYTES, "schedules[%zu].catch_up", at);
    TRY(range_check(&catch_up, msg));
    (void)snprintf(key, MANIFEST_KEY_BYTES, "schedules[%zu].payload", at);
    if (strlen(s->payload) > MANIFEST_SCHEDULE_PAYLOAD_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "has %zu bytes, at most %d are allowed",
                           strlen(s->payload), MANIFEST_SCHEDULE_PAYLOAD_BYTES_MAX);
    }
    return status_ok();
}

static struct status schedules_check(const struct manifest *m, char key[MANIFEST_KEY_BYTES],
                                     struct errmsg *msg)
{
    key_set(key, "schedules");
    if (m->schedules_count > MANIFEST_SCHEDULES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "has %zu entries, at most %d are allowed",
                           m->schedules_count, MANIFEST_SCHEDULES_MAX);
    }
    for (size_t i = 0; i < m->schedules_count; i++) {
        TRY(schedule_check(&m->schedules[i], i, key, msg));
        for (size_t k = 0; k < i; k++) {
            if (strcmp(m->schedules[k].name.text, m->schedules[i].name.text) == 0) {
                (void)snprintf(key, MANIFEST_KEY_BYTES, "schedules[%zu].name", i);
                return status_fail(msg, STATUS_INVALID, "%s is the name of an earlier one too",
                                   m->schedules[i].name.text);
            }
        }
    }
    return status_ok();
}

static struct status egress_check(const struct manifest *m, char key[MANIFEST_KEY_BYTES],
                                  struct errmsg *msg)
{
    key_set(key, "network.egress");
    if (m->egress_count > MANIFEST_EGRESS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "has %zu rules, at most %d are allowed",
                           m->egress_count, MANIFEST_EGRESS_MAX);
    }
    for (size_t i = 0; i < m->egress_count; i++) {
        struct egress_rule rule;
        char text[EGRESS_RULE_BYTES];
        (void)snprintf(key, MANIFEST_KEY_BYTES, "network.egress[%zu]", i);
        TRY(egress_rule_parse(m->egress[i], &rule, msg));
        egress_rule_format(&rule, text);
        if (strcmp(text, m->egress[i]) != 0) {
            return status_fail(msg, STATUS_INVALID, "is not in its canonical form, %s", text);
        }
        for (size_t k = 0; k < i; k++) {
            if (strcmp(m->egress[k], text) == 0) {
                return status_fail(msg, STATUS_INVALID, "%s is there twice", text);
            }
        }
    }
    return status_ok();
}

static struct status durable_check(const struct manifest *m, char key[MANIFEST_KEY_BYTES],
                                   struct errmsg *msg)
{
    const struct range ranges[] = {
        {"retries.max", UNIT_COUNT, m->retries_max, 0, MANIFEST_RETRIES_MAX},
        {"retries.backoff", UNIT_DURATION, m->retry_backoff_ms, 0, MANIFEST_BACKOFF_MS_MAX},
        {"retries.factor", UNIT_FACTOR, m->retry_factor_milli, MANIFEST_FACTOR_MILLI_MIN,
         MANIFEST_FACTOR_MILLI_MAX},
        {"retries.cap", UNIT_DURATION, m->retry_cap_ms, 0, MANIFEST_BACKOFF_MS_MAX},
        {"limits.running", UNIT_COUNT, m->running_max, 0, MANIFEST_RUNNING_MAX},
        {"limits.rate", UNIT_RATE, m->rate_nano, m->rate_nano == 0 ? 0 : MANIFEST_RATE_NANO_MIN,
         MANIFEST_RATE_NANO_MAX},
        {"limits.burst", UNIT_COUNT, m->rate_burst, 0, MANIFEST_BURST_MAX},
        {"limits.queue", UNIT_COUNT, m->durable_queue_max, 1, MANIFEST_DURABLE_QUEUE_MAX},
        {"limits.queue_age", UNIT_DURATION, m->queue_age_ms,
         m->queue_age_ms == 0 ? 0 : MANIFEST_QUEUE_AGE_MS_MIN, MANIFEST_QUEUE_AGE_MS_MAX},
        {"limits.poison", UNIT_COUNT, m->poison_max, 1, MANIFEST_POISON_MAX},
    };
    for (size_t i = 0; i < sizeof ranges / sizeof ranges[0]; i++) {
        key_set(key, ranges[i].key);
        TRY(range_check(&ranges[i], msg));
    }
    key_set(key, "retries.cap");
    if (m->retry_cap_ms < m->retry_backoff_ms) {
        return status_fail(msg, STATUS_INVALID, "is less than retries.backoff");
    }
    key_set(key, "limits.burst");
    if (m->rate_burst != 0 && m->rate_nano == 0) {
        return status_fail(msg, STATUS_INVALID, "goes with limits.rate");
    }
    return schedules_check(m, key, msg);
}

static struct status gpu_check(const struct manifest *m, char key[MANIFEST_KEY_BYTES],
                               struct errmsg *msg)
{
    const struct range ranges[] = {
        {"resources.gpu.count", UNIT_COUNT, m->gpu_count, 0, MANIFEST_GPU_COUNT_MAX},
        {"resources.gpu.memory", UNIT_BYTES, m->gpu_memory_bytes,
         m->gpu_memory_bytes == 0 ? 0 : MANIFEST_GPU_MEMORY_BYTES_MIN,
         MANIFEST_GPU_MEMORY_BYTES_MAX},
    };
    for (size_t i = 0; i < sizeof ranges / sizeof ranges[0]; i++) {
        key_set(key, ranges[i].key);
        TRY(range_check(&ranges[i], msg));
    }
    key_set(key, "resources.gpu.model");
    if (m->gpu_model == NULL) {
        return status_ok();
    }
    size_t size = strlen(m->gpu_model);
    if (size == 0 || size > MANIFEST_GPU_MODEL_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "has %zu bytes; 1 to %d are allowed", size,
                           MANIFEST_GPU_MODEL_BYTES_MAX);
    }
    for (size_t i = 0; i < size; i++) {
        if (m->gpu_model[i] < ' ' || m->gpu_model[i] > '~') {
            return status_fail(msg, STATUS_INVALID, "holds other than printable ASCII");
        }
    }
    return status_ok();
}

static struct status gpu_share_check(const struct manifest *m, char key[MANIFEST_KEY_BYTES],
                                     struct errmsg *msg)
{
    key_set(key, "resources.gpu.share");
    if (m->gpu_share_millis == 0) {
        return status_ok();
    }
    if (m->gpu_share_millis >= MANIFEST_GPU_WHOLE_MILLIS) {
        return status_fail(msg, STATUS_LIMIT,
                           "must be below 1, as 250m or 0.25; leave it out for a whole device");
    }
    if (m->gpu_count != 1) {
        return status_fail(msg, STATUS_INVALID,
                           "is a part of one device; it does not go with count %" PRIu32,
                           m->gpu_count);
    }
    if (m->isolation == ISOLATION_GVISOR) {
        return status_fail(msg, STATUS_INVALID,
                           "does not go with isolation gvisor, which hands no GPUs to functions");
    }
    if (m->snapshot == SNAPSHOT_MEMORY) {
        return status_fail(msg, STATUS_INVALID,
                           "does not go with snapshot memory: a snapshot is made and tried on a "
                           "device that nobody else holds");
    }
    return status_ok();
}

/* What a snapshot may not hold, and what would gain nothing by one. */
static struct status snapshot_check(const struct manifest *m, char key[MANIFEST_KEY_BYTES],
                                    struct errmsg *msg)
{
    key_set(key, "snapshot");
    if (m->snapshot != SNAPSHOT_MEMORY) {
        return status_ok();
    }
    if (m->data_class == DATA_CLASS_PHI) {
        return status_fail(msg, STATUS_INVALID,
                           "memory does not go with data_class phi: a snapshot keeps what is in "
                           "the memory of an instance");
    }
    if (m->runtime == RUNTIME_COMMAND) {
        return status_fail(msg, STATUS_INVALID,
                           "memory does not go with command: each invocation is a process of its "
                           "own, which nothing has prepared");
    }
    return status_ok();
}

struct status manifest_check(const struct manifest *m, char key[MANIFEST_KEY_BYTES],
                             struct errmsg *msg)
{
    CHECK((size_t)m->runtime < RUNTIME_COUNT_);
    struct name name;
    key_set(key, "name");
    TRY(qname_parse("the function's name", m->name.text, strnlen(m->name.text, sizeof m->name.text),
                    &name, msg));
    key_set(key, "handler");
    TRY(handler_check(m, msg));
    key_set(key, "command");
    TRY(command_check(m, msg));
    key_set(key, "image");
    struct image_ref ref;
    TRY(m->image == NULL ? status_ok() : image_ref_parse(m->image, &ref, msg));
    const struct range ranges[] = {
        {"resources.cpu", UNIT_CPU, m->cpu_millis, MANIFEST_CPU_MILLIS_MIN,
         MANIFEST_CPU_MILLIS_MAX},
        {"resources.memory", UNIT_BYTES, m->memory_bytes, MANIFEST_MEMORY_BYTES_MIN,
         MANIFEST_MEMORY_BYTES_MAX},
        {"resources.tmp", UNIT_BYTES, m->tmp_bytes, MANIFEST_TMP_BYTES_MIN, MANIFEST_TMP_BYTES_MAX},
        {"resources.processes", UNIT_COUNT, m->processes_max, MANIFEST_PROCESSES_MIN,
         MANIFEST_PROCESSES_MAX},
        {"scaling.min", UNIT_COUNT, m->scale_min, 0, MANIFEST_SCALE_MIN_MAX},
        {"scaling.max", UNIT_COUNT, m->scale_max, 1, MANIFEST_SCALE_MAX_MAX},
        {"scaling.concurrency", UNIT_COUNT, m->concurrency, 1, MANIFEST_CONCURRENCY_MAX},
        {"scaling.idle", UNIT_DURATION, m->idle_ms, MANIFEST_IDLE_MS_MIN, MANIFEST_IDLE_MS_MAX},
        {"scaling.queue", UNIT_COUNT, m->queue_max, 1, MANIFEST_QUEUE_MAX},
        {"timeout", UNIT_DURATION, m->timeout_ms, MANIFEST_TIMEOUT_MS_MIN, MANIFEST_TIMEOUT_MS_MAX},
        {"startup_timeout", UNIT_DURATION, m->startup_timeout_ms, MANIFEST_STARTUP_TIMEOUT_MS_MIN,
         MANIFEST_STARTUP_TIMEOUT_MS_MAX},
        {"stop_grace", UNIT_DURATION, m->stop_grace_ms, MANIFEST_STOP_GRACE_MS_MIN,
         MANIFEST_STOP_GRACE_MS_MAX},
    };
    for (size_t i = 0; i < sizeof ranges / sizeof ranges[0]; i++) {
        key_set(key, ranges[i].key);
        TRY(range_check(&ranges[i], msg));
    }
    key_set(key, "scaling.min");
    if (m->scale_min > m->scale_max) {
        return status_fail(msg, STATUS_INVALID,
                           "%" PRIu32 " is more than scaling.max, which is %" PRIu32, m->scale_min,
                           m->scale_max);
    }
    key_set(key, "scaling.concurrency");
    if (m->runtime == RUNTIME_COMMAND && m->concurrency != 1) {
        return status_fail(msg, STATUS_INVALID,
                           "must be 1 with command: each invocation is a process of its own");
    }
    TRY(gpu_check(m, key, msg));
    TRY(gpu_share_check(m, key, msg));
    TRY(durable_check(m, key, msg));
    TRY(egress_check(m, key, msg));
    TRY(snapshot_check(m, key, msg));
    TRY(envs_check(m, key, msg));
    TRY(manifest_secrets_check(m, key, msg));
    return placement_check(m, key, msg);
}
