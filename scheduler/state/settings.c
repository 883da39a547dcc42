#include "scheduler/state/settings.h"

#include "common/check.h"
#include "common/dates.h"
#include "common/function/egress_rule.h"
#include "common/function/gpu_names.h"
#include "common/function/labels.h"
#include "common/function/manifest_limits.h"
#include "common/function/web_address.h"
#include "common/ids.h"
#include "common/manifest/rules.h"
#include "common/manifest/volumes.h"
#include "common/mem.h"
#include "common/retention.h"
#include "common/units.h"
#include "common/utf8.h"
#include "proto/builders.h"
#include "proto/routed.h"
#include "scheduler/state/access_reviews.h"
#include "scheduler/state/cluster_architecture.h"
#include "scheduler/state/isolation_policy.h"
#include "scheduler/state/values/node_selectors.h"
#include "scheduler/state/values/port_table.h"

#include <arpa/inet.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

#define ANY ".NAME."
#define GATEWAY_ANY "gateway.NAME."
#define NAMESPACE_ANY "namespace.NAME."
#define TENANT_ANY "tenant.NAME."

static struct status duration_check(const char *value, struct errmsg *msg)
{
    uint64_t ms;
    return unit_parse(UNIT_DURATION, value, strlen(value), &ms, msg);
}

static struct status offline_check(const char *value, struct errmsg *msg)
{
    enum { OFFLINE_MS_MAX = 7 * 24 * 3600 * 1000 };
    TRY(duration_check(value, msg));
    return setting_duration_ms(value) <= OFFLINE_MS_MAX
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "must be at most 168h");
}

static struct status retention_check(const char *value, struct errmsg *msg)
{
    uint64_t ms;
    TRY(unit_parse(UNIT_DURATION, value, strlen(value), &ms, msg));
    return ms >= RETENTION_MS_MIN && ms <= RETENTION_MS_MAX
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "%s is not between 10s and 168h, 7 days", value);
}

static struct status review_check(const char *value, struct errmsg *msg)
{
    uint64_t ms;
    TRY(unit_parse(UNIT_DURATION, value, strlen(value), &ms, msg));
    return ms >= REVIEW_EVERY_MS_MIN && ms <= ACCESS_FOR_MS_MAX
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "%s is not between 1s and ten years", value);
}

/* Whoever may change settings must not be able to erase what he did lately. */
static struct status audit_keep_check(const char *value, struct errmsg *msg)
{
    uint64_t ms;
    TRY(unit_parse(UNIT_DURATION, value, strlen(value), &ms, msg));
    return ms >= AUDIT_KEEP_MS_MIN
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "%s is less than 720h", value);
}

static struct status audit_sign_check(const char *value, struct errmsg *msg)
{
    uint64_t ms;
    TRY(unit_parse(UNIT_DURATION, value, strlen(value), &ms, msg));
    return ms >= AUDIT_SIGN_MS_MIN && ms <= AUDIT_SIGN_MS_MAX
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "%s is not between 1s and 24h", value);
}

static struct status date_check(const char *value, struct errmsg *msg)
{
    uint64_t unix_ms;
    return date_parse(value, &unix_ms, msg);
}

static struct status count_check(const char *value, struct errmsg *msg)
{
    uint64_t count;
    TRY(unit_parse(UNIT_COUNT, value, strlen(value), &count, msg));
    return count < UINT32_MAX
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "%s is more than %u", value, UINT32_MAX - 1);
}

static struct status weight_check(const char *value, struct errmsg *msg)
{
    uint64_t weight;
    TRY(unit_parse(UNIT_COUNT, value, strlen(value), &weight, msg));
    return weight >= 1 && weight <= NAMESPACE_WEIGHT_MAX
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "%s is not between 1 and %d", value,
                             NAMESPACE_WEIGHT_MAX);
}

static struct status cpu_check(const char *value, struct errmsg *msg)
{
    uint64_t millis;
    return unit_parse(UNIT_CPU, value, strlen(value), &millis, msg);
}

static struct status bytes_check(const char *value, struct errmsg *msg)
{
    uint64_t bytes;
    return unit_parse(UNIT_BYTES, value, strlen(value), &bytes, msg);
}

static struct status reclaim_check(const char *value, struct errmsg *msg)
{
    uint64_t ms;
    TRY(unit_parse(UNIT_DURATION, value, strlen(value), &ms, msg));
    return ms >= RECLAIM_MS_MIN && ms <= RECLAIM_MS_MAX
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "%s is not between 1s and 168h, 7 days", value);
}

static struct status vuln_time_check(const char *value, struct errmsg *msg)
{
    uint64_t ms;
    TRY(unit_parse(UNIT_DURATION, value, strlen(value), &ms, msg));
    return ms <= UINT64_C(365) * 24 * 3600 * 1000
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "%s is more than 365d", value);
}

static struct status stop_timeout_check(const char *value, struct errmsg *msg)
{
    uint64_t ms;
    TRY(unit_parse(UNIT_DURATION, value, strlen(value), &ms, msg));
    return ms <= STOP_TIMEOUT_MS_MAX
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "%s is more than 1h", value);
}

/* Billionths a second. A number without "/s" is a rate too, that of a second. */
static struct status rate_parse(const char *value, uint64_t *nano, struct errmsg *msg)
{
    uint64_t milli;
    struct status s = unit_parse(UNIT_RATE, value, strlen(value), nano, msg);
    if (status_is_ok(s) ||
        !status_is_ok(unit_parse(UNIT_FACTOR, value, strlen(value), &milli, nullptr))) {
        return s;
    }
    *nano = milli < UINT64_MAX / MANIFEST_RATE_MILLI ? milli * MANIFEST_RATE_MILLI : UINT64_MAX;
    return status_ok();
}

static struct status rate_check(const char *value, struct errmsg *msg)
{
    uint64_t nano;
    TRY(rate_parse(value, &nano, msg));
    return nano == 0 || (nano >= MANIFEST_RATE_NANO_MIN && nano <= MANIFEST_RATE_NANO_MAX)
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "%s is not between 1/d and 1000000/s, nor 0",
                             value);
}

/* It stands in tables, and in one line with more. */
static struct status reason_check(const char *value, struct errmsg *msg)
{
    const char *at = value;
    for (size_t size = 1; size > 0; at += size) {
        bool control = (unsigned char)*at < ' ' || *at == 0x7F;
        size = control ? 0 : utf8_size(at);
    }
    return *at == '\0' && at - value <= HOLD_BYTES_MAX
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "write a reason: one line of at most %d bytes",
                             HOLD_BYTES_MAX);
}

static struct status policy_check(const char *value, struct errmsg *msg)
{
    if (strcmp(value, "room") == 0 || strcmp(value, "fgd") == 0 || strcmp(value, "best-fit") == 0) {
        return status_ok();
    }
    char quoted[QUOTE_STRING_BYTES];
    text_quote(value, strlen(value), quoted);
    return status_fail(msg, STATUS_INVALID, "\"%s\" is not room, fgd or best-fit", quoted);
}

static struct status yes_or_no_check(const char *value, struct errmsg *msg)
{
    return strcmp(value, "yes") == 0 || strcmp(value, "no") == 0
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "write yes or no");
}

static struct status architecture_check(const char *value, struct errmsg *msg)
{
    const struct architecture *found = architecture_find(value);
    if (found == nullptr || strcmp(found->name, value) != 0) {
        return status_fail(msg, STATUS_INVALID, "write x86-64 or arm64");
    }
    return status_ok();
}

static struct status logs_check(const char *value, struct errmsg *msg)
{
    return strcmp(value, "journal") == 0 || strcmp(value, "node") == 0
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "write journal or node");
}

static struct status required_check(const char *value, struct errmsg *msg)
{
    return strcmp(value, "required") == 0 || strcmp(value, "optional") == 0
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "write required or optional");
}

static struct status builder_cpu_check(const char *value, struct errmsg *msg)
{
    uint64_t millis;
    TRY(unit_parse(UNIT_CPU, value, strlen(value), &millis, msg));
    return millis >= 100 && millis <= 1024000
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "%s is not between 100m and 1024", value);
}

static struct status volumes_size_check(const char *value, struct errmsg *msg)
{
    uint64_t bytes;
    TRY(unit_parse(UNIT_BYTES, value, strlen(value), &bytes, msg));
    if (bytes < VOLUME_BYTES_MIN || bytes > VOLUME_BYTES_MAX) {
        return status_fail(msg, STATUS_INVALID, "%s is not between 16Mi and 8Ti", value);
    }
    return status_ok();
}

static struct status builder_bytes_check(const char *value, struct errmsg *msg)
{
    uint64_t bytes;
    TRY(unit_parse(UNIT_BYTES, value, strlen(value), &bytes, msg));
    return bytes >= UINT64_C(64) << 20 && bytes <= UINT64_C(1) << 40
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "%s is not between 64Mi and 1Ti", value);
}

struct status setting_egress_parse(const char *value, struct setting_egress *out,
                                   struct errmsg *msg)
{
    out->count = 0;
    for (const char *at = strcmp(value, "none") == 0 ? "" : value;
         *(at += strspn(at, ", ")) != '\0'; at += strcspn(at, ", ")) {
        char text[2 * EGRESS_RULE_BYTES];
        struct egress_rule rule;
        (void)snprintf(text, sizeof text, "%.*s", (int)strcspn(at, ", "), at);
        TRY(egress_rule_parse(text, &rule, msg));
        TRY(egress_rule_check_use(&rule, msg));
        if (out->count == MANIFEST_EGRESS_MAX) {
            return status_fail(msg, STATUS_INVALID, "has more than %d rules", MANIFEST_EGRESS_MAX);
        }
        egress_rule_format(&rule, out->rules[out->count]);
        for (size_t i = 0; i < out->count; i++) {
            if (strcmp(out->rules[i], out->rules[out->count]) == 0) {
                return status_fail(msg, STATUS_INVALID, "%s is listed twice", out->rules[i]);
            }
        }
        out->count++;
    }
    return status_ok();
}

bool setting_egress_is_wanted(const struct function_spec *spec)
{
    return spec->egress_count == 1 && strcmp(spec->egress->text, EGRESS_DEFAULT) == 0;
}

struct status setting_egress_apply(const char *value, struct arena *a, struct function_spec *spec,
                                   struct errmsg *msg)
{
    struct setting_egress *egress = mem_must(arena_alloc(a, sizeof *egress));
    TRY(setting_egress_parse(value, egress, msg));
    spec->egress = mem_must(arena_zalloc(a, egress->count + 1, sizeof *spec->egress));
    for (size_t i = 0; i < egress->count; i++) {
        spec->egress[i].text = egress->rules[i];
    }
    spec->egress_count = egress->count;
    spec->egress_optional = egress->count > 0;
    return status_ok();
}

static struct status egress_check(const char *value, struct errmsg *msg)
{
    struct setting_egress egress;
    return setting_egress_parse(value, &egress, msg);
}

static struct status nodes_check(const char *value, struct errmsg *msg)
{
    const char *equals = strchr(value, '=');
    struct name part;
    if (equals == nullptr) {
        return status_fail(msg, STATUS_INVALID, "write a label of the nodes, as KEY=VALUE");
    }
    TRY(name_parse("the label's key", value, (size_t)(equals - value), &part, msg));
    return label_check(part.text, equals + 1, msg);
}

static struct status ports_check(const char *value, struct errmsg *msg)
{
    struct port_range range;
    return port_range_parse(value, &range, msg);
}

static struct status hosts_check(const char *value, struct errmsg *msg)
{
    for (const char *at = value; *(at += strspn(at, ", ")) != '\0'; at += strcspn(at, ", ")) {
        char host[WEB_HOST_BYTES_MAX + 2];
        struct in6_addr address;
        (void)snprintf(host, sizeof host, "%.*s", (int)strcspn(at, ", "), at);
        if (inet_pton(strchr(host, ':') != nullptr ? AF_INET6 : AF_INET, host, &address) != 1) {
            TRY(host[0] == '*' ? web_domain_check(host, msg) : web_base_check(host, msg));
        }
    }
    return status_ok();
}

#define BUILDER_VARIABLE_ROW "builder.env.NAME"

static bool is_builder_variable(const char *key)
{
    const size_t head = strlen(BUILDER_ENV_SETTINGS);
    return strncmp(key, BUILDER_ENV_SETTINGS, head) == 0 && manifest_is_identifier(key + head) &&
           strlen(key + head) <= MANIFEST_ENV_KEY_BYTES_MAX &&
           strncmp(key + head, "SKEP_", strlen("SKEP_")) != 0;
}

static struct status variable_check(const char *value, struct errmsg *msg)
{
    return strpbrk(value, "\r\n") == nullptr && utf8_is_valid(value, strlen(value))
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "write one line of UTF-8");
}

/* unit: what the value is an amount of; UNIT_COUNT for texts, too. */
static const struct {
    const char *key;
    struct status (*check)(const char *value, struct errmsg *msg);
    enum unit unit;
    const char *unset; /* setting_default */
} settings[] = {
    {REVIEW_SETTING, review_check, UNIT_DURATION, "2160h"},
    {AUDIT_KEEP_SETTING, audit_keep_check, UNIT_DURATION, "9600h"},
    {AUDIT_SIGN_SETTING, audit_sign_check, UNIT_DURATION, "1h"},
    {BACKUP_SINCE_SETTING, date_check, UNIT_COUNT, "auto"},
    {BUILDER_SETTINGS "cpu", builder_cpu_check, UNIT_CPU, "auto"},
    {BUILDER_SETTINGS "disk", builder_bytes_check, UNIT_BYTES, "auto"},
    {BUILDER_SETTINGS "egress", egress_check, UNIT_COUNT, "internet"},
    {BUILDER_SETTINGS "memory", builder_bytes_check, UNIT_BYTES, "auto"},
    {BUILDER_SETTINGS "nodes", nodes_check, UNIT_COUNT, ""},
    {BUILDER_VARIABLE_ROW, variable_check, UNIT_COUNT, ""},
    {OFFLINE_SETTING, offline_check, UNIT_DURATION, "1h"},
    {ARCHITECTURE_SETTING, architecture_check, UNIT_COUNT, "x86-64"},
    {"cluster.finalize_after", duration_check, UNIT_DURATION, "24h"},
    {EXERCISES_SETTING, yes_or_no_check, UNIT_COUNT, "yes"},
    {FUNCTIONS_DOMAIN_SETTING, web_parent_check, UNIT_COUNT, ""},
    {FUNCTIONS_PORTS_SETTING, ports_check, UNIT_COUNT, PORT_RANGE_DEFAULT},
    {GATEWAY_ANY "names", hosts_check, UNIT_COUNT, ""},
    {GATEWAY_NAMES_SETTING, hosts_check, UNIT_COUNT, ""},
    {GPU_NAMES_SETTING, gpu_names_check, UNIT_COUNT, ""},
    {BUILT_IMAGES_SETTING, required_check, UNIT_COUNT, "optional"},
    {"isolation.interval", duration_check, UNIT_DURATION, "10m"},
    {"isolation.metadata", yes_or_no_check, UNIT_COUNT, "no"},
    {ISOLATION_SETTING, isolation_value_check, UNIT_COUNT, "cell"},
    {NAMESPACE_ANY "confined", yes_or_no_check, UNIT_COUNT, "no"},
    {NAMESPACE_ANY "cpu", cpu_check, UNIT_CPU, "unlimited"},
    {NAMESPACE_ANY EGRESS_WORD, egress_check, UNIT_COUNT, ""},
    {NAMESPACE_ANY "gpus", count_check, UNIT_COUNT, "unlimited"},
    {NAMESPACE_ANY "images", bytes_check, UNIT_BYTES, ""},
    {NAMESPACE_ANY "logs", logs_check, UNIT_COUNT, ""},
    {NAMESPACE_ANY "memory", bytes_check, UNIT_BYTES, "unlimited"},
    {NAMESPACE_ANY "nodes", node_selectors_check, UNIT_COUNT, ""},
    {NAMESPACE_ANY "queued", count_check, UNIT_COUNT, ""},
    {NAMESPACE_ANY "running", count_check, UNIT_COUNT, ""},
    {NAMESPACE_ANY "weight", weight_check, UNIT_COUNT, "1"},
    {NAMESPACES_SETTINGS EGRESS_WORD, egress_check, UNIT_COUNT, "unlimited"},
    {NAMESPACES_SETTINGS "images", bytes_check, UNIT_BYTES, "64Gi"},
    {LOGS_SETTING, logs_check, UNIT_COUNT, "node"},
    {NAMESPACES_SETTINGS "queued", count_check, UNIT_COUNT, "unlimited"},
    {NAMESPACES_SETTINGS "running", count_check, UNIT_COUNT, "unlimited"},
    {POLICY_SETTING, policy_check, UNIT_COUNT, "room"},
    {RECLAIM_SETTING, reclaim_check, UNIT_DURATION, "never"},
    {REPLACE_SETTING, date_check, UNIT_COUNT, ""},
    {RETENTION_SETTING, retention_check, UNIT_DURATION, "168h"},
    {"sandboxes.domain", web_parent_check, UNIT_COUNT, ""},
    {"schedulers.dead_after", duration_check, UNIT_DURATION, "0s"},
    {SCHEDULERS_EXPECTED_SETTING, count_check, UNIT_COUNT, "auto"},
    {STOP_TIMEOUT_SETTING, stop_timeout_check, UNIT_DURATION, STOP_TIMEOUT_DEFAULT},
    {SEAL_SETTING, yes_or_no_check, UNIT_COUNT, "no"},
    {TENANT_ANY "isolation", isolation_value_check, UNIT_COUNT, ""},
    {TENANT_ANY "queued", count_check, UNIT_COUNT, "unlimited"},
    {TENANT_ANY "rate", rate_check, UNIT_RATE, "unlimited"},
    {TENANT_ANY "running", count_check, UNIT_COUNT, "unlimited"},
    {TENANT_ANY "weight", count_check, UNIT_COUNT, "1"},
    {SHARED_SETTING, volumes_root_check, UNIT_COUNT, ""},
    {SHARED_SIZE_SETTING, volumes_size_check, UNIT_BYTES, "auto"},
    {VULN_SETTINGS "critical", vuln_time_check, UNIT_DURATION, "24h"},
    {VULN_SETTINGS "high", vuln_time_check, UNIT_DURATION, "7d"},
    {VULN_SETTINGS "low", vuln_time_check, UNIT_DURATION, "90d"},
    {VULN_SETTINGS "medium", vuln_time_check, UNIT_DURATION, "30d"},
    {VULN_SCAN_SETTING, vuln_time_check, UNIT_DURATION, "24h"},
    {HOLD_SETTING, reason_check, UNIT_COUNT, ""},
};
enum { SETTINGS = countof(settings) };

/* Is the key that of the row, with any name for NAME? Names may have dots. */
static bool matches(const char *row, const char *key)
{
    const char *any = strstr(row, ANY);
    if (is_builder_variable(row)) {
        return is_builder_variable(key);
    }
    if (any == nullptr) {
        return strcmp(row, key) == 0;
    }
    const size_t head = (size_t)(any - row) + 1;
    const char *last = strrchr(key, '.');
    struct name name;
    return strncmp(key, row, head) == 0 && last >= key + head &&
           strcmp(last + 1, any + strlen(ANY)) == 0 &&
           status_is_ok(
               name_parse("the name", key + head, (size_t)(last - key) - head, &name, nullptr));
}

bool setting_subject(const char *key, const char *prefix, struct name *out)
{
    const size_t head = strlen(prefix);
    const char *last = strrchr(key, '.');
    return strncmp(key, prefix, head) == 0 && last >= key + head &&
           status_is_ok(
               name_parse("the name", key + head, (size_t)(last - key) - head, out, nullptr));
}

/* The length of the key through its last dot. */
static size_t subject_length(const char *key)
{
    return (size_t)(strrchr(key, '.') - key) + 1;
}

static bool shares_first_word(const char *row, const char *key)
{
    return strncmp(row, key, strcspn(row, ".") + 1) == 0;
}

/* The keys that begin with the same word are listed as tenant.NAME.queued|rate. Other subjects
 * with several keys are shortened to audit.*, because all keys do not fit into a message. brief:
 * so are those with one key. Returns the length. */
static size_t keys_list(const char *key, bool brief, char all[ERRMSG_BYTES_MAX])
{
    size_t used = 0;
    for (size_t i = 0; i < SETTINGS; i++) {
        const char *row = settings[i].key;
        const size_t head = subject_length(row);
        const bool joins = i > 0 && strncmp(row, settings[i - 1].key, head) == 0;
        const bool last = i + 1 == SETTINGS || strncmp(row, settings[i + 1].key, head) != 0;
        const bool near = shares_first_word(row, key);
        if (!near && is_builder_variable(row)) {
            continue;
        }
        if (!joins) {
            used += (size_t)snprintf(all + used, ERRMSG_BYTES_MAX - used, "%s%.*s%s",
                                     i == 0 ? "" : ", ", (int)head, row,
                                     near || (last && !brief) ? row + head : "*");
        } else if (near) {
            used += (size_t)snprintf(all + used, ERRMSG_BYTES_MAX - used, "|%s", row + head);
        }
        CHECK(used < ERRMSG_BYTES_MAX);
    }
    return used;
}

static struct status unknown(const char *key, struct errmsg *msg)
{
    char all[ERRMSG_BYTES_MAX], quoted[QUOTE_STRING_BYTES];
    text_quote(key, strlen(key), quoted);
    const size_t head = sizeof "no setting is named \"\"; there are " + strlen(quoted);
    if (head + keys_list(key, false, all) > sizeof all) {
        (void)keys_list(key, true, all);
    }
    return status_fail(msg, STATUS_INVALID, "no setting is named \"%s\"; there are %s", quoted,
                       all);
}

struct status setting_check(const char *key, const char *value, struct errmsg *msg)
{
    if (value[0] == '\0') {
        return status_ok();
    }
    for (size_t i = 0; i < SETTINGS; i++) {
        if (matches(settings[i].key, key)) {
            return status_is_ok(settings[i].check(value, msg))
                       ? status_ok()
                       : status_prefix(msg, status_of(STATUS_INVALID), "%s", key);
        }
    }
    return unknown(key, msg);
}

const char *setting_key(size_t at)
{
    return at < SETTINGS ? settings[at].key : nullptr;
}

struct status setting_default(const char *key, const char **out, struct errmsg *msg)
{
    for (size_t i = 0; i < SETTINGS; i++) {
        if (strcmp(settings[i].key, key) == 0 || matches(settings[i].key, key)) {
            *out = settings[i].unset;
            return status_ok();
        }
    }
    return unknown(key, msg);
}

bool setting_of_namespace(const char *key, const char *word, struct name *space)
{
    const char *last = strrchr(key, '.');
    return last != nullptr && strcmp(last + 1, word) == 0 &&
           setting_subject(key, NAMESPACE_SETTINGS, space);
}

bool setting_reserves_nodes(const char *key)
{
    return matches(NAMESPACE_ANY RESERVED_NODES_WORD, key) ||
           matches(NAMESPACE_ANY CONFINED_WORD, key);
}

bool setting_logs_subject(const char *key, struct name *space)
{
    return setting_of_namespace(key, "logs", space);
}

/* By prefix, so that a new key of these groups is guarded from the start. */
bool setting_guards_retention(const char *key)
{
    static const char *const groups[] = {"access.", "audit.", "backup.", "retention.", "seal."};
    for (size_t i = 0; i < countof(groups); i++) {
        if (strncmp(key, groups[i], strlen(groups[i])) == 0) {
            return true;
        }
    }
    return strcmp(key, LOGS_SETTING) == 0 || matches(NAMESPACE_ANY "logs", key);
}

struct status setting_check_date(const char *key, const char *value, uint64_t now_ms,
                                 struct errmsg *msg)
{
    uint64_t ms;
    const bool replaces = strcmp(key, REPLACE_SETTING) == 0;
    if ((replaces || strcmp(key, BACKUP_SINCE_SETTING) == 0) &&
        status_is_ok(date_parse(value, &ms, nullptr)) && ms > now_ms + SETTING_FUTURE_MS_MAX) {
        return status_fail(
            msg, STATUS_INVALID, "%s: %s is in the future, so %s until then", key, value,
            replaces ? "each new machine would be replaced again" : "no backup would be deleted");
    }
    return status_ok();
}

const char *setting_backup_stored(const char *value, uint64_t *made_ms)
{
    char date[DATE_STRING_BYTES] = "";
    size_t size = strcspn(value, " ");
    if (size >= sizeof date || value[size] == '\0') {
        return nullptr;
    }
    memcpy(date, value, size);
    return status_is_ok(date_parse(date, made_ms, nullptr)) ? value + size + 1 : nullptr;
}

/* Digits and a unit, as every version reads them. */
static bool is_plain(enum unit unit, const char *value)
{
    static const char *const units[] = {"", "ms", "s", "m", "h", "/s", "/m", "/h"};
    const char *rest = value + strspn(value, unit == UNIT_RATE ? "0123456789." : "0123456789");
    bool known = false;
    for (size_t i = 0; i < countof(units); i++) {
        known = known || strcmp(rest, units[i]) == 0;
    }
    return known && (unit != UNIT_DURATION || rest[0] != '\0');
}

const char *setting_written(const char *key, const char *value, char out[UNIT_STRING_BYTES])
{
    uint64_t ms;
    static_assert((int)DATE_STRING_BYTES <= (int)UNIT_STRING_BYTES,
                  "a date fits where an amount does");
    if (strcmp(key, BACKUP_SINCE_SETTING) == 0 && status_is_ok(date_parse(value, &ms, nullptr))) {
        date_format(ms, out);
        return out;
    }
    for (size_t i = 0; i < SETTINGS; i++) {
        uint64_t amount;
        if (matches(settings[i].key, key) && settings[i].check != reason_check &&
            settings[i].check != web_parent_check && settings[i].check != variable_check &&
            settings[i].check != node_selectors_check && settings[i].check != hosts_check &&
            !is_plain(settings[i].unit, value) &&
            status_is_ok(unit_parse(settings[i].unit, value, strlen(value), &amount, nullptr))) {
            unit_format(settings[i].unit, amount, out);
            return out;
        }
    }
    return value;
}

uint64_t setting_duration_ms(const char *value)
{
    uint64_t ms;
    return status_is_ok(unit_parse(UNIT_DURATION, value, strlen(value), &ms, nullptr)) ? ms : 0;
}

double setting_number(const char *value)
{
    uint64_t nano;
    return status_is_ok(rate_parse(value, &nano, nullptr)) ? (double)nano / 1e9 : 0;
}
