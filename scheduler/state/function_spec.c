#include "scheduler/state/function_spec.h"

#include "common/function/cron.h"
#include "common/function/egress_rule.h"
#include "common/function/image_ref.h"
#include "common/function/manifest.h"
#include "common/function/manifest_secrets.h"
#include "common/function/zone.h"
#include "scheduler/state/isolation_policy.h"

#include <inttypes.h>
#include <string.h>

enum { DAY_MS = 24 * 3600 * 1000 };

static struct status check_range(const char *field, uint64_t value, uint64_t min, uint64_t max,
                                 struct errmsg *msg)
{
    if (value < min || value > max) {
        return status_fail(msg, STATUS_INVALID,
                           "%s: %" PRIu64 " is not between %" PRIu64 " and %" PRIu64, field, value,
                           min, max);
    }
    return status_ok();
}

static struct status check_text(const char *field, const char *text, bool required,
                                struct errmsg *msg)
{
    size_t size = strlen(text);
    if (required && size == 0) {
        return status_fail(msg, STATUS_INVALID, "%s: is empty", field);
    }
    if (size > SPEC_TEXT_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "%s: %zu bytes, at most %d are allowed", field, size,
                           SPEC_TEXT_BYTES_MAX);
    }
    return status_ok();
}

static struct status check_pairs(const char *field, const struct pair *pairs, size_t count,
                                 size_t max, struct errmsg *msg)
{
    if (count > max) {
        return status_fail(msg, STATUS_LIMIT, "%s: %zu entries, at most %zu are allowed", field,
                           count, max);
    }
    for (size_t i = 0; i < count; i++) {
        TRY(check_text(field, pairs[i].key, true, msg));
        TRY(check_text(field, pairs[i].value, false, msg));
        if (strchr(pairs[i].key, '=') != NULL) {
            return status_fail(msg, STATUS_INVALID, "%s: key \"%.60s\" holds '='", field,
                               pairs[i].key);
        }
    }
    return status_ok();
}

static struct status check_code(const struct function_spec *s, struct errmsg *msg)
{
    bool command = strcmp(s->runtime, "command") == 0;
    if (!command && strcmp(s->runtime, "python") != 0 && strcmp(s->runtime, "c") != 0) {
        return status_fail(msg, STATUS_INVALID, "runtime: \"%.40s\" is not python, c or command",
                           s->runtime);
    }
    TRY(check_text("handler", s->handler, !command, msg));
    TRY(check_range("command", s->command_count, command ? 1 : 0, command ? SPEC_COMMAND_MAX : 0,
                    msg));
    for (size_t i = 0; i < s->command_count; i++) {
        TRY(check_text("command", s->command[i].text, i == 0, msg));
    }
    struct image_ref ref;
    if (s->image != NULL && s->image[0] != '\0') {
        TRY(status_prefix(msg, image_ref_parse(s->image, &ref, msg), "image"));
    }
    if (s->chunks.size % DIGEST_BYTES != 0) {
        return status_fail(msg, STATUS_INVALID, "chunks: %zu bytes are no list of digests",
                           s->chunks.size);
    }
    uint64_t chunks = s->chunks.size / DIGEST_BYTES;
    TRY(check_range("chunks", chunks, 1, SPEC_CHUNKS_MAX, msg));
    return check_range("package_bytes", s->package_bytes, 1, chunks * CHUNK_BYTES_MAX, msg);
}

static struct status check_schedule(const struct function_spec *s, size_t at, struct errmsg *msg)
{
    const struct schedule_spec *k = &s->schedules[at];
    struct name name;
    struct cron cron;
    TRY(name_parse("schedule name", k->name, strlen(k->name), &name, msg));
    TRY(status_prefix(msg, cron_parse(k->cron, &cron, msg), "schedule %s: cron", name.text));
    if (k->payload.size > SPAWN_INLINE_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "schedule %s: payload of %zu bytes, at most %d",
                           name.text, k->payload.size, SPAWN_INLINE_BYTES_MAX);
    }
    const char *rule = k->zone_rule == NULL ? "" : k->zone_rule;
    const char *overlap = k->overlap == NULL ? "" : k->overlap;
    struct zone zone;
    enum overlap kind;
    if (rule[0] != '\0') {
        TRY(status_prefix(msg, zone_parse(rule, &zone, msg), "schedule %s", name.text));
    }
    if (overlap[0] != '\0') {
        TRY(status_prefix(msg, overlap_parse(overlap, &kind, msg), "schedule %s: overlap",
                          name.text));
    }
    TRY(check_text("schedule timezone", k->timezone == NULL ? "" : k->timezone, rule[0] != '\0',
                   msg));
    for (size_t i = 0; i < at; i++) {
        if (strcmp(s->schedules[i].name, k->name) == 0) {
            return status_fail(msg, STATUS_INVALID, "two schedules are named %s", name.text);
        }
    }
    return check_range("schedule catch_up", k->catch_up, 0, SPEC_CATCH_UP_MAX, msg);
}

static struct status check_durable(const struct function_spec *s, struct errmsg *msg)
{
    const char *class = s->data_class == NULL ? "" : s->data_class;
    TRY(check_range("retries.max", s->retries_max, 0, SPEC_RETRIES_MAX, msg));
    TRY(check_range("retries.backoff", s->retry_backoff_ms, 0, DAY_MS, msg));
    TRY(check_range("retries.factor", s->retry_factor_milli,
                    s->retry_factor_milli == 0 ? 0 : SPEC_FACTOR_MILLI_MIN, SPEC_FACTOR_MILLI_MAX,
                    msg));
    TRY(check_range("retries.cap", s->retry_cap_ms, 0, DAY_MS, msg));
    TRY(check_range("limits.running", s->running_max, 0, SPEC_RUNNING_MAX, msg));
    TRY(check_range("limits.rate", s->rate_milli, 0, SPEC_RATE_MILLI_MAX, msg));
    TRY(check_range("limits.rate", s->rate_rest, 0, MANIFEST_RATE_MILLI - 1, msg));
    TRY(check_range("limits.burst", s->rate_burst, 0, SPEC_BURST_MAX, msg));
    TRY(check_range("limits.queue", s->durable_queue_max, 0, SPEC_DURABLE_QUEUE_MAX, msg));
    TRY(check_range("limits.queue_age", s->queue_age_ms, 0, UINT64_C(7) * DAY_MS, msg));
    TRY(check_range("limits.poison", s->poison_max, 0, SPEC_POISON_MAX, msg));
    if (class[0] != '\0' && strcmp(class, "public") != 0 && strcmp(class, "internal") != 0 &&
        strcmp(class, "phi") != 0) {
        return status_fail(msg, STATUS_INVALID,
                           "data_class: \"%.40s\" is not public, internal or phi", class);
    }
    if (s->schedules_count > SCHEDULES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "schedules: %zu entries, at most %d are allowed",
                           s->schedules_count, SCHEDULES_MAX);
    }
    for (size_t i = 0; i < s->schedules_count; i++) {
        TRY(check_schedule(s, i, msg));
    }
    return status_ok();
}

static struct status check_egress(const struct function_spec *s, struct errmsg *msg)
{
    TRY(check_range("network.egress", s->egress_count, 0, MANIFEST_EGRESS_MAX, msg));
    for (size_t i = 0; i < s->egress_count; i++) {
        struct egress_rule rule;
        TRY(status_prefix(msg, egress_rule_parse(s->egress[i].text, &rule, msg), "network.egress"));
        TRY(status_prefix(msg, egress_rule_check_use(&rule, msg), "network.egress"));
    }
    return status_ok();
}

static struct status check_gpu(const struct function_spec *s, struct errmsg *msg)
{
    const char *model = s->gpu_model == NULL ? "" : s->gpu_model;
    TRY(check_range("resources.gpu.count", s->gpu_count, 0, MANIFEST_GPU_COUNT_MAX, msg));
    TRY(check_range("resources.gpu.memory", s->gpu_memory_bytes, 0, MANIFEST_GPU_MEMORY_BYTES_MAX,
                    msg));
    if (strlen(model) > MANIFEST_GPU_MODEL_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "resources.gpu.model: more than %d bytes",
                           MANIFEST_GPU_MODEL_BYTES_MAX);
    }
    for (const char *at = model; *at != '\0'; at++) {
        if (*at < ' ' || *at > '~') {
            return status_fail(msg, STATUS_INVALID,
                               "resources.gpu.model: holds other than printable ASCII");
        }
    }
    if (s->gpu_count == 0 && (model[0] != '\0' || s->gpu_memory_bytes != 0)) {
        return status_fail(msg, STATUS_INVALID, "resources.gpu.count: 0 of a kind that is named");
    }
    return status_ok();
}

static struct status check_snapshot(const struct function_spec *s, struct errmsg *msg)
{
    const char *text = s->snapshot == NULL ? "" : s->snapshot;
    enum snapshot_kind kind = SNAPSHOT_NONE;
    if (text[0] != '\0') {
        TRY(status_prefix(msg, snapshot_kind_parse(text, &kind, msg), "snapshot"));
    }
    if (kind == SNAPSHOT_MEMORY && s->data_class != NULL && strcmp(s->data_class, "phi") == 0) {
        return status_fail(msg, STATUS_INVALID, "snapshot: memory does not go with data_class phi");
    }
    return status_ok();
}

static struct status check_gpu_share(const struct function_spec *s, struct errmsg *msg)
{
    TRY(check_range("resources.gpu.share", s->gpu_share_millis, 0, MANIFEST_GPU_WHOLE_MILLIS - 1,
                    msg));
    if (s->gpu_share_millis != 0 && s->gpu_count != 1) {
        return status_fail(msg, STATUS_INVALID,
                           "resources.gpu.share: does not go with count %" PRIu32, s->gpu_count);
    }
    if (s->gpu_share_millis != 0 && s->snapshot != NULL && strcmp(s->snapshot, "memory") == 0) {
        return status_fail(msg, STATUS_INVALID,
                           "resources.gpu.share: does not go with snapshot memory");
    }
    return status_ok();
}

static struct status check_prefer(const struct function_spec *s, struct errmsg *msg)
{
    TRY(check_pairs("placement.prefer", s->prefer, s->prefer_count, MANIFEST_PREFER_MAX, msg));
    for (size_t i = 0; i < s->prefer_count; i++) {
        TRY(status_prefix(msg, label_check(s->prefer[i].key, s->prefer[i].value, msg),
                          "placement.prefer"));
        for (size_t k = 0; k < i; k++) {
            if (strcmp(s->prefer[k].key, s->prefer[i].key) == 0) {
                return status_fail(msg, STATUS_INVALID, "placement.prefer: %s is there twice",
                                   s->prefer[i].key);
            }
        }
    }
    return status_ok();
}

static struct status check_anti_affinity(const struct function_spec *s, struct errmsg *msg)
{
    static const char field[] = "placement.anti_affinity";
    if (s->anti_affinity_count > MANIFEST_ANTI_AFFINITY_MAX) {
        return status_fail(msg, STATUS_LIMIT, "%s: %zu entries, at most %d are allowed", field,
                           s->anti_affinity_count, MANIFEST_ANTI_AFFINITY_MAX);
    }
    struct name own;
    qname_namespace(s->name, &own);
    for (size_t i = 0; i < s->anti_affinity_count; i++) {
        const char *text = s->anti_affinity[i].text;
        struct name name;
        TRY(status_prefix(msg, qname_parse("function name", text, strlen(text), &name, msg), "%s",
                          field));
        /* It keeps the other function away too, which a stranger must not do. */
        qname_namespace(text, &name);
        if (strcmp(name.text, own.text) != 0) {
            return status_fail(msg, STATUS_INVALID, "%s: %s is not in the namespace %s", field,
                               text, own.text);
        }
        for (size_t k = 0; k < i; k++) {
            if (strcmp(s->anti_affinity[k].text, text) == 0) {
                return status_fail(msg, STATUS_INVALID, "%s: %s is there twice", field, text);
            }
        }
    }
    return status_ok();
}

static struct status check_placement(const struct function_spec *s, struct errmsg *msg)
{
    TRY(check_pairs("placement.require", s->require, s->require_count, SPEC_LABELS_MAX, msg));
    TRY(check_prefer(s, msg));
    if (s->spread != NULL && s->spread[0] != '\0') {
        struct name name;
        TRY(status_prefix(msg, name_parse("label", s->spread, strlen(s->spread), &name, msg),
                          "placement.spread"));
    }
    TRY(check_anti_affinity(s, msg));
    return check_range("placement.priority", s->priority, 0, MANIFEST_PRIORITY_MAX, msg);
}

/* After env, isolation and snapshot were checked. */
static struct status check_secrets(const struct function_spec *s, struct errmsg *msg)
{
    struct manifest_secret secrets[MANIFEST_SECRETS_MAX];
    struct text_pair env[SPEC_ENV_MAX];
    char key[MANIFEST_KEY_BYTES];
    TRY(check_range("secrets", s->secrets_count, 0, MANIFEST_SECRETS_MAX, msg));
    for (size_t i = 0; i < s->secrets_count; i++) {
        const struct secret_use *use = &s->secrets[i];
        TRY(status_prefix(msg,
                          manifest_secret_make(use->name, use->version, use->env, &secrets[i], msg),
                          "secrets[%zu]", i));
    }
    for (size_t i = 0; i < s->env_count; i++) {
        env[i] = (struct text_pair){.key = (char *)(uintptr_t)s->env[i].key};
    }
    bool memory = s->snapshot != NULL && strcmp(s->snapshot, "memory") == 0;
    const struct manifest m = {.secrets = secrets,
                               .secrets_count = s->secrets_count,
                               .env = env,
                               .env_count = s->env_count,
                               .isolation =
                                   isolation_is_gvisor(s) ? ISOLATION_GVISOR : ISOLATION_CELL,
                               .snapshot = memory ? SNAPSHOT_MEMORY : SNAPSHOT_NONE};
    struct status checked = manifest_secrets_check(&m, key, msg);
    return status_prefix(msg, checked, "%s", key);
}

struct status function_spec_check(const struct function_spec *s, struct errmsg *msg)
{
    struct name name;
    TRY(qname_parse("function name", s->name, strlen(s->name), &name, msg));
    TRY(check_code(s, msg));
    TRY(check_range("resources.cpu", s->cpu_millis, 1, SPEC_CPU_MILLIS_MAX, msg));
    TRY(check_range("resources.memory", s->memory_bytes, SPEC_MEMORY_BYTES_MIN,
                    SPEC_MEMORY_BYTES_MAX, msg));
    TRY(check_range("resources.tmp", s->tmp_bytes, 0, SPEC_MEMORY_BYTES_MAX, msg));
    TRY(check_range("resources.processes", s->processes_max, 1, SPEC_PROCESSES_MAX, msg));
    TRY(check_range("scaling.max", s->scale_max, 1, SPEC_SCALE_MAX, msg));
    TRY(check_range("scaling.min", s->scale_min, 0, s->scale_max, msg));
    TRY(check_range("scaling.concurrency", s->concurrency, 1, SPEC_CONCURRENCY_MAX, msg));
    TRY(check_range("scaling.queue", s->queue_max, 1, SPEC_QUEUE_MAX, msg));
    TRY(check_range("scaling.idle", s->idle_ms, 100, UINT64_C(30) * DAY_MS, msg));
    TRY(check_range("timeout", s->timeout_ms, 1, DAY_MS, msg));
    TRY(check_range("startup_timeout", s->startup_timeout_ms, 1, DAY_MS, msg));
    TRY(check_range("stop_grace", s->stop_grace_ms, 0, MANIFEST_STOP_GRACE_MS_MAX, msg));
    TRY(check_gpu(s, msg));
    TRY(check_gpu_share(s, msg));
    TRY(check_durable(s, msg));
    TRY(check_egress(s, msg));
    TRY(isolation_check(s, msg));
    TRY(check_snapshot(s, msg));
    TRY(check_pairs("env", s->env, s->env_count, SPEC_ENV_MAX, msg));
    TRY(check_secrets(s, msg));
    return check_placement(s, msg);
}

uint32_t spec_priority(const struct function_spec *spec)
{
    return spec->priority == 0 ? MANIFEST_PRIORITY_DEFAULT : spec->priority;
}

uint64_t spec_rate_nano(const struct function_spec *s)
{
    return s->rate_milli * MANIFEST_RATE_MILLI + s->rate_rest;
}

bool spec_is_sensitive(const struct function_spec *spec)
{
    return spec->data_class != NULL && strcmp(spec->data_class, "phi") == 0;
}

/* ---- Its size, made from its rows like the codec, so that no field can be left out. ---- */

#define ROW_BYTES_U32(name)
#define ROW_BYTES_U64(name)
#define ROW_BYTES_STR(name) n += m->name == NULL ? 0 : strlen(m->name);
#define ROW_BYTES_BYTES(name) n += m->name.size;
#define ROW_BYTES_F(kind, name) ROW_BYTES_##kind(name)
#define ROW_BYTES_L(type, name)                                                                    \
    for (size_t i = 0; i < m->name##_count; i++) {                                                 \
        n += bytes_##type(&m->name[i]);                                                            \
    }
#define ROW_COUNTER(type)                                                                          \
    static uint64_t bytes_##type(const struct type *m)                                             \
    {                                                                                              \
        uint64_t n = 0;                                                                            \
        FIELDS_##type(ROW_BYTES_F, ROW_BYTES_L, ROW_BYTES_M) return n;                             \
    }
ROW_COUNTER(text)
ROW_COUNTER(pair)
ROW_COUNTER(schedule_spec)
ROW_COUNTER(secret_use)
ROW_COUNTER(function_spec)

uint64_t function_spec_bytes(const struct function_spec *spec)
{
    return bytes_function_spec(spec);
}
