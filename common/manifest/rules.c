#include "common/manifest/rules.h"

#include "common/function/egress_rule.h"
#include "common/function/layer_kind.h"
#include "common/function/web_address.h"
#include "common/manifest/build_keys.h"
#include "common/manifest/release.h"
#include "common/manifest/sizes.h"
#include "common/manifest/volumes.h"
#include "common/manifest/web.h"
#include "proto/nested.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

/* A text that a client does not know is NULL. */
static bool is(const char *text, const char *word)
{
    return strcmp(text == nullptr ? "" : text, word) == 0;
}

/* Names the key that the following failure is about. */
__attribute__((format(printf, 2, 3))) static void blame(const struct manifest_checker *c,
                                                        const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(c->key, MANIFEST_KEY_BYTES, format, args);
    va_end(args);
}

#define REFUSE(c, key, ...)                                                                        \
    (blame(c, "%s", key), status_fail((c)->msg, STATUS_INVALID, __VA_ARGS__))

static bool repeats(const struct text *list, size_t at)
{
    for (size_t i = 0; i < at; i++) {
        if (strcmp(list[i].text, list[at].text) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns the end of the identifier that the text begins with; NULL: there is none. */
static const char *identifier_end(const char *text)
{
    static const char allowed[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_0123456789";
    size_t size = strspn(text, allowed);
    return size > 0 && (text[0] < '0' || text[0] > '9') ? text + size : nullptr;
}

bool manifest_is_identifier(const char *text)
{
    const char *end = identifier_end(text);
    return end != nullptr && *end == '\0';
}

/* One identifier, or several with dots between them. */
static bool is_dotted_name(const char *text)
{
    const char *end = identifier_end(text);
    while (end != nullptr && *end == '.') {
        end = identifier_end(end + 1);
    }
    return end != nullptr && *end == '\0';
}

struct status manifest_runtime_check(const char *text, struct errmsg *msg)
{
    if (is(text, "python") || is(text, "c") || is(text, "command") || is(text, "server")) {
        return status_ok();
    }
    char quoted[QUOTE_STRING_BYTES];
    text_quote(text, strlen(text), quoted);
    return status_fail(msg, STATUS_INVALID,
                       "\"%s\" is not python or c; for other languages, set command: [...]",
                       quoted);
}

/* ---- Rules for every revision ---- */

static struct status server_rules(const struct manifest_checker *c, const struct function_spec *s)
{
    if (!is(s->runtime, "server") || s->command_count > 0) {
        return REFUSE(c, "server", "cannot be combined with %s; remove one of the keys",
                      s->command_count > 0 ? "command" : "runtime");
    }
    if (!is(s->handler, "")) {
        return REFUSE(c, "handler", "belongs with runtime, not with server");
    }
    if (!s->web || (s->server_count == 0 && is(s->image, ""))) {
        return REFUSE(c, "server", "needs a web function with a program or an image");
    }
    if (s->server_count > 0 && s->server[0].text[0] == '\0') {
        return REFUSE(c, "server", "the first entry, the program, is empty");
    }
    return status_ok();
}

static struct status entry_point_rules(const struct manifest_checker *c,
                                       const struct function_spec *s)
{
    bool command = is(s->runtime, "command");
    if (is(s->runtime, "server") || s->server_count > 0) {
        return server_rules(c, s);
    }
    if (is(s->runtime, "") && s->web) {
        return REFUSE(c, "web", "needs runtime: python, server: [...] or an image to run");
    }
    if (is(s->runtime, "")) {
        return REFUSE(c, "runtime",
                      "is missing; set runtime: python, runtime: c or command: [...]");
    }
    if (!command && s->command_count > 0) {
        return REFUSE(c, "runtime", "cannot be combined with command; remove one of the keys");
    }
    if (!command && is(s->handler, "")) {
        return REFUSE(c, "handler", "is missing; the %s runtime needs it", s->runtime);
    }
    if (command && s->command_count == 0 && !is(s->image, "")) {
        return status_ok(); /* It runs the image's entry point. */
    }
    if (command && (s->command_count == 0 || s->command[0].text[0] == '\0')) {
        return REFUSE(c, "command", "the first entry, the program, is empty");
    }
    return status_ok();
}

static struct status size_rules(const struct manifest_checker *c, const struct function_spec *s)
{
    const bool cpu = s->cpu_limit_millis != 0 && s->cpu_limit_millis < s->cpu_millis;
    if (cpu || spec_memory_limit(s) < s->memory_bytes) {
        return REFUSE(c, cpu ? "resources.cpu" : "resources.memory",
                      "the limit is less than the request; write [REQUEST, LIMIT]");
    }
    return s->sizes_omitted > SIZE_ALL ? REFUSE(c, "resources", "has the default of an unknown key")
                                       : status_ok();
}

static struct status gpu_rules(const struct manifest_checker *c, const struct function_spec *s)
{
    if (s->gpu_count == 0 && (!is(s->gpu_model, "") || s->gpu_memory_bytes != 0)) {
        return REFUSE(c, "resources.gpu.count", "is 0 although a model or memory is set");
    }
    if (s->gpu_share_millis != 0 && s->gpu_count != 1) {
        return REFUSE(c, "resources.gpu.share",
                      "is a fraction of one GPU and cannot be combined with count %" PRIu32,
                      s->gpu_count);
    }
    if (s->gpu_share_millis != 0 && is(s->snapshot, "memory")) {
        return REFUSE(
            c, "resources.gpu.share",
            "cannot be combined with snapshot memory: creating a snapshot takes a whole GPU");
    }
    if (s->gpu_count > 0 && is(s->isolation, "gvisor")) {
        blame(c, "resources.gpu%s", s->gpu_share_millis != 0 ? ".share" : "");
        return status_fail(c->msg, s->gpu_share_millis != 0 ? STATUS_INVALID : STATUS_UNSUPPORTED,
                           "gVisor does not support GPUs; use isolation: cell");
    }
    return status_ok();
}

static struct status schedule_rules(const struct manifest_checker *c, const struct function_spec *s)
{
    for (size_t i = 0; i < s->schedules_count; i++) {
        const struct schedule_spec *k = &s->schedules[i];
        if (!is(k->zone_rule, "") && is(k->timezone, "")) {
            blame(c, "schedules[%zu].timezone", i);
            return status_fail(c->msg, STATUS_INVALID, "is missing");
        }
        for (size_t earlier = 0; earlier < i; earlier++) {
            if (is(s->schedules[earlier].name, k->name)) {
                blame(c, "schedules[%zu].name", i);
                return status_fail(c->msg, STATUS_INVALID, "two schedules are named %s", k->name);
            }
        }
    }
    return status_ok();
}

static struct status secret_rules(const struct function_spec *s, size_t at, struct errmsg *msg)
{
    const struct secret_use *use = &s->secrets[at];
    bool file = is(use->env, ""), twice = false;
    if (use->variables && !file) {
        return status_fail(msg, STATUS_INVALID, "variables cannot be combined with env");
    }
    if (use->variables && is(s->snapshot, "memory") && is(s->runtime, "server")) {
        return status_fail(msg, STATUS_INVALID,
                           "variables cannot be combined with server and snapshot memory: the "
                           "server starts before the snapshot, which must not store the values; "
                           "omit one of them");
    }
    if (!file && (is(s->snapshot, "memory") || is(s->isolation, "gvisor"))) {
        return status_fail(msg, STATUS_INVALID,
                           "env cannot be combined with %s would store the value; omit env and "
                           "read /run/secrets/%s",
                           is(s->snapshot, "memory") ? "snapshot memory: the snapshot"
                                                     : "isolation gvisor: runsc",
                           use->name);
    }
    for (size_t i = 0; i < s->env_count && !file; i++) {
        twice = twice || is(use->env, s->env[i].key);
    }
    for (size_t i = 0; i < at; i++) {
        const struct secret_use *earlier = &s->secrets[i];
        twice = twice || (file ? is(earlier->env, "") && is(earlier->name, use->name)
                               : is(earlier->env, use->env));
    }
    if (twice && file) {
        return status_fail(msg, STATUS_INVALID, "an earlier entry is the file /run/secrets/%s",
                           use->name);
    }
    return twice ? status_fail(msg, STATUS_INVALID, "the environment variable %s is set twice",
                               use->env)
                 : status_ok();
}

/* Anti-affinity also keeps the other function away, which another namespace must not do. */
static struct status anti_affinity_rules(const struct manifest_checker *c,
                                         const struct function_spec *s)
{
    struct name own, other;
    qname_namespace(s->name, &own);
    for (size_t i = 0; i < s->anti_affinity_count; i++) {
        const char *name = s->anti_affinity[i].text;
        qname_namespace(name, &other);
        if (!is(other.text, own.text)) {
            return REFUSE(c, "placement.anti_affinity", "%s is not in the namespace %s", name,
                          own.text);
        }
        if (repeats(s->anti_affinity, i)) {
            return REFUSE(c, "placement.anti_affinity", "%s is listed twice", name);
        }
    }
    return status_ok();
}

static struct status web_rules(const struct manifest_checker *c, const struct function_spec *s)
{
    if (!s->web && (!is(s->web_as, "") || !is(s->web_login, "") || s->web_hosts_count > 0 ||
                    s->web_paths_count > 0 || s->web_idle_ms != 0 || s->web_affinity ||
                    s->web_connections != 0 || s->web_port != 0)) {
        return REFUSE(c, "web", "has keys although the function is no web function");
    }
    if (s->web && (is(s->runtime, "c") || is(s->runtime, "command"))) {
        return REFUSE(c, "web", "needs runtime: python, or server: [...] for another program");
    }
    if (!is(s->web_as, "") && !is(s->runtime, "python")) {
        return REFUSE(c, "web.as", "applies only to runtime: python");
    }
    if (!is(s->web_ready, "") && !is(s->runtime, "server")) {
        return REFUSE(c, "web.ready",
                      "applies only to a server; a handler is ready once it has loaded");
    }
    if (s->web_port != 0 && !is(s->runtime, "server")) {
        return REFUSE(c, "web.port", "applies only to a server");
    }
    if (!is(s->web_metrics, "") && !is(s->runtime, "server")) {
        return REFUSE(c, "web.metrics", "applies only to a server");
    }
    if (s->web_connections != 0 && s->web_connections + s->concurrency > WEB_OPEN_MAX) {
        return REFUSE(c, "web.connections", "and scaling.concurrency add up to more than %d",
                      WEB_OPEN_MAX);
    }
    for (size_t i = 0; i < s->web_hosts_count; i++) {
        if (repeats(s->web_hosts, i)) {
            return REFUSE(c, "web.hosts", "%s is listed twice", s->web_hosts[i].text);
        }
    }
    for (size_t i = 0; i < s->web_paths_count; i++) {
        for (size_t earlier = 0; earlier < i; earlier++) {
            if (web_paths_equal(s->web_paths[earlier].text, s->web_paths[i].text)) {
                return REFUSE(c, "web.paths", "%s is listed twice", s->web_paths[i].text);
            }
        }
    }
    return status_ok();
}

static struct status hook_rules(const struct manifest_checker *c, const struct function_spec *s,
                                const char *key, const struct text *words, size_t count)
{
    if (count == 0) {
        return status_ok();
    }
    if (!is(s->runtime, "server")) {
        return REFUSE(c, key, "applies only to a server; a handler defines the hook in its code");
    }
    if (!is(s->snapshot, "memory")) {
        return REFUSE(c, key, "needs snapshot: memory");
    }
    if (words[0].text[0] == '\0') {
        return REFUSE(c, key, "the first entry, the program, is empty");
    }
    return status_ok();
}

/* ---- Rules for new revisions only ---- */

/* A path inside the function's directory: relative, no empty, "." (but at the start) or ".."
 * parts. */
static bool relative_path(const char *path, size_t size)
{
    size_t at = size >= 2 && path[0] == '.' && path[1] == '/' ? 2 : 0;
    if (at == size) {
        return false;
    }
    while (at <= size) {
        const char *slash = memchr(path + at, '/', size - at);
        size_t end = slash != nullptr ? (size_t)(slash - path) : size;
        size_t part = end - at;
        if (part == 0 || (part == 1 && path[at] == '.') ||
            (part == 2 && memcmp(path + at, "..", 2) == 0)) {
            return false;
        }
        at = end + 1;
    }
    return true;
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

static struct status handler_rules(const struct manifest_checker *c, const struct function_spec *s)
{
    const char *handler = s->handler;
    char quoted[QUOTE_STRING_BYTES];
    text_quote(handler, strlen(handler), quoted);
    if (is(s->runtime, "c")) {
        return printable(handler) && relative_path(handler, strlen(handler))
                   ? status_ok()
                   : REFUSE(c, "handler",
                            "\"%s\" is not the path of a program inside the directory", quoted);
    }
    const char *colon = strrchr(handler, ':');
    size_t file = colon != nullptr ? (size_t)(colon - handler) : 0;
    if (file <= 3 || memcmp(colon - 3, ".py", 3) != 0 || !relative_path(handler, file) ||
        !printable(handler) || !is_dotted_name(colon + 1)) {
        return REFUSE(c, "handler", "\"%s\" is not of the form FILE.py:FUNCTION", quoted);
    }
    return status_ok();
}

static struct status command_rules(const struct manifest_checker *c, const struct function_spec *s)
{
    if (!is(s->handler, "")) {
        return REFUSE(c, "handler", "belongs with runtime, not with command");
    }
    if (s->concurrency != 1) {
        return REFUSE(c, "scaling.concurrency",
                      "must be 1 with command: each invocation is a process of its own");
    }
    if (is(s->snapshot, "memory")) {
        return REFUSE(c, "snapshot",
                      "memory cannot be combined with command: each invocation is a new process");
    }
    return status_ok();
}

static struct status python_rules(const struct manifest_checker *c, const struct function_spec *s)
{
    const bool batches = s->batch_max > 0 || s->batch_wait_ms > 0;
    const char *key = !is(s->python, "")      ? "python"
                      : !is(s->arguments, "") ? "arguments"
                      : batches               ? "batch"
                                              : nullptr;
    if (key != nullptr && !is(s->runtime, "python")) {
        return REFUSE(c, key, "requires runtime: python");
    }
    if (s->web && !is(s->arguments, "")) {
        return REFUSE(c, "arguments",
                      "cannot be combined with web: a web function gets HTTP requests");
    }
    if (batches && (is(s->web_as, "wsgi") || is(s->web_as, "asgi"))) {
        return REFUSE(c, "batch",
                      "cannot be combined with web.as: %s; use a plain handler that takes a list, "
                      "or call a function with batch from the application",
                      s->web_as);
    }
    if (batches && s->calls_count > 0 && !nested_has_application(s)) {
        return REFUSE(c, "batch",
                      "cannot be combined with calls: a child belongs to one invocation, and a "
                      "batch has several; with the key application, its calls have no parent");
    }
    if (batches && s->batch_max == 0) {
        return REFUSE(c, "batch.max", "is missing");
    }
    if (s->concurrency < s->batch_max) {
        return REFUSE(c, "scaling.concurrency",
                      "%" PRIu32 " is less than batch.max, which is %" PRIu32
                      ", so no batch could fill up; remove the key or raise it",
                      s->concurrency, s->batch_max);
    }
    if (batches && s->batch_wait_ms >= s->timeout_ms) {
        return REFUSE(c, "batch.wait", "must be shorter than timeout, which includes the wait");
    }
    return status_ok();
}

static struct status egress_rules(const struct manifest_checker *c, const struct function_spec *s)
{
    for (size_t i = 0; i < s->egress_count; i++) {
        struct egress_rule rule;
        char text[EGRESS_RULE_BYTES];
        blame(c, "network.egress[%zu]", i);
        if (is(s->egress[i].text, EGRESS_DEFAULT)) {
            return s->egress_count == 1
                       ? status_ok()
                       : status_fail(c->msg, STATUS_INVALID,
                                     EGRESS_DEFAULT " cannot be combined with other rules");
        }
        TRY(egress_rule_parse(s->egress[i].text, &rule, c->msg));
        egress_rule_format(&rule, text);
        if (!is(s->egress[i].text, text)) {
            return status_fail(c->msg, STATUS_INVALID, "is not in its canonical form, %s", text);
        }
        if (repeats(s->egress, i)) {
            return status_fail(c->msg, STATUS_INVALID, "%s is listed twice", text);
        }
    }
    return status_ok();
}

static struct status new_rules(const struct manifest_checker *c, const struct function_spec *s)
{
    TRY(python_rules(c, s));
    if (!is(s->runtime, "server")) {
        TRY(is(s->runtime, "command") ? command_rules(c, s) : handler_rules(c, s));
    }
    if (s->retry_cap_ms < s->retry_backoff_ms) {
        return REFUSE(c, "retries.cap", "is less than retries.backoff");
    }
    if (s->rate_burst != 0 && spec_rate_nano(s) == 0) {
        return REFUSE(c, "limits.burst", "requires limits.rate");
    }
    if (s->packages_scripts_count > 0 && s->packages_npm_count == 0) {
        return REFUSE(c, "packages.scripts", "needs packages.npm");
    }
    TRY(build_keys_rules(c, s));
    if (is(s->root, "writable") && s->builder == 0 && is(s->image, "") &&
        s->packages_debian_count == 0) {
        return REFUSE(c, "root", "writable needs an image; set image or packages.debian");
    }
    return egress_rules(c, s);
}

struct status manifest_rules_check(const struct manifest_checker *c, const struct function_spec *s)
{
    TRY(entry_point_rules(c, s));
    if (s->scale_min > s->scale_max) {
        return REFUSE(c, "scaling.min", "%" PRIu32 " is more than scaling.max, which is %" PRIu32,
                      s->scale_min, s->scale_max);
    }
    if (s->rate_rest >= MANIFEST_RATE_MILLI) {
        return REFUSE(c, "limits.rate", "its remainder is not below a thousandth");
    }
    if (is(s->snapshot, "memory") && is(s->data_class, "phi")) {
        return REFUSE(c, "snapshot",
                      "memory cannot be combined with data_class phi: a snapshot stores the memory "
                      "of an instance");
    }
    TRY(size_rules(c, s));
    TRY(gpu_rules(c, s));
    TRY(schedule_rules(c, s));
    TRY(web_rules(c, s));
    TRY(hook_rules(c, s, "before_snapshot", s->before_snapshot, s->before_snapshot_count));
    TRY(hook_rules(c, s, "after_restore", s->after_restore, s->after_restore_count));
    for (size_t i = 0; i < s->secrets_count; i++) {
        blame(c, "secrets[%zu]", i);
        TRY(secret_rules(s, i, c->msg));
    }
    TRY(volumes_rules(c, s));
    TRY(anti_affinity_rules(c, s));
    struct release_step steps[RELEASE_STEPS_MAX];
    size_t steps_count;
    blame(c, "release.steps");
    TRY(spec_release_steps(s, steps, &steps_count, c->msg));
    return c->age == MANIFEST_STORED ? status_ok() : new_rules(c, s);
}
