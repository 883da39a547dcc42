/* The table of manifest keys, preceded by the functions that its rows name. */
#include "common/manifest/keys.h"

#include "common/function/cron.h"
#include "common/function/egress_rule.h"
#include "common/function/image_ref.h"
#include "common/function/labels.h"
#include "common/function/zone.h"
#include "common/manifest/build_keys.h"
#include "common/manifest/key_rows.h"
#include "common/manifest/packages.h"
#include "common/manifest/release.h"
#include "common/manifest/root.h"
#include "common/manifest/rules.h"
#include "common/manifest/sizes.h"
#include "common/manifest/volumes.h"
#include "common/manifest/web.h"
#include "proto/holds.h"

#include <stdcountof.h>
#include <string.h>
#include <strings.h>

/* ---- Checks of a single text ---- */

static struct status function_name_check(const char *text, struct errmsg *msg)
{
    struct name name;
    return qname_parse("the function's name", text, strlen(text), &name, msg);
}

static struct status callee_check(const char *text, struct errmsg *msg)
{
    return function_name_check(qname_strip_default(text), msg);
}

static struct status schedule_name_check(const char *text, struct errmsg *msg)
{
    struct name name;
    return name_parse("the schedule's name", text, strlen(text), &name, msg);
}

static struct status secret_name_check(const char *text, struct errmsg *msg)
{
    struct name name;
    if (strchr(text, '/') != nullptr) {
        return status_fail(msg, STATUS_INVALID,
                           "a function can use only the secrets of its own namespace; name the "
                           "secret without a namespace");
    }
    return name_parse("the secret's name", text, strlen(text), &name, msg);
}

static struct status label_key_check(const char *text, struct errmsg *msg)
{
    struct name name;
    return name_parse("label", text, strlen(text), &name, msg);
}

static struct status image_check(const char *text, struct errmsg *msg)
{
    struct image_ref ref;
    return image_ref_parse(text, &ref, msg);
}

static struct status cron_check(const char *text, struct errmsg *msg)
{
    struct cron cron;
    return cron_parse(text, &cron, msg);
}

static struct status zone_rule_check(const char *text, struct errmsg *msg)
{
    struct zone zone;
    return zone_parse(text, &zone, msg);
}

static struct status zone_exceptions_check(const char *text, struct errmsg *msg)
{
    struct zone zone;
    return zone_parse_exceptions(text, &zone, msg);
}

static struct status egress_check(const char *text, struct errmsg *msg)
{
    struct egress_rule rule;
    if (strcmp(text, EGRESS_DEFAULT) == 0) {
        return status_ok();
    }
    TRY(egress_rule_parse(text, &rule, msg));
    return egress_rule_check_use(&rule, msg);
}

static struct status ascii_check(const char *text, struct errmsg *msg)
{
    for (; *text != '\0'; text++) {
        if (*text < ' ' || *text > '~') {
            return status_fail(msg, STATUS_INVALID, "may contain only printable ASCII");
        }
    }
    return status_ok();
}

static struct status interpreter_check(const char *text, struct errmsg *msg)
{
    TRY(ascii_check(text, msg));
    const bool is_name = strpbrk(text, "/ ") == nullptr;
    return is_name || (text[0] == '/' && text[strlen(text) - 1] != '/')
               ? status_ok()
               : status_fail(msg, STATUS_INVALID,
                             "is neither an absolute path, such as /opt/venv/bin/python, nor a "
                             "name, such as python3.12");
}

static struct status isolation_offered(const char *text, struct errmsg *msg)
{
    return strcmp(text, "trusted") != 0
               ? status_ok()
               : status_fail(msg, STATUS_UNSUPPORTED,
                             "\"trusted\" is not offered: every function runs in a sandbox");
}

static struct status variable_check(const char *name, struct errmsg *msg)
{
    if (!manifest_is_identifier(name)) {
        return status_fail(msg, STATUS_INVALID,
                           "the name of an environment variable consists of letters, digits and "
                           "'_', and does not start with a digit");
    }
    if (strlen(name) > MANIFEST_ENV_KEY_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT,
                           "the name of an environment variable has at most %d bytes",
                           MANIFEST_ENV_KEY_BYTES_MAX);
    }
    if (strncmp(name, "SKEP_", 5) == 0) {
        return status_fail(msg, STATUS_INVALID, "names that start with SKEP_ are set by the agent");
    }
    return status_ok();
}

/* The end of the name decides: TOKEN_URL and PASSWORD_FILE hold none, nor does MAX_TOKENS. */
bool variable_sounds_secret(const char *name)
{
    static const char *const ends[] = {"PASSWORD",   "PASSWD",      "PASSPHRASE", "_PASS",
                                       "SECRET",     "TOKEN",       "API_KEY",    "APIKEY",
                                       "SECRET_KEY", "PRIVATE_KEY", "ACCESS_KEY"};
    size_t size = strlen(name);
    for (size_t i = 0; i < countof(ends); i++) {
        size_t end = strlen(ends[i]);
        if (size >= end && strcasecmp(name + size - end, ends[i]) == 0) {
            return true;
        }
    }
    return false;
}

struct status manifest_env_check(const char *key, const char *, struct errmsg *msg)
{
    return variable_check(key, msg);
}

/* ---- Stored forms and computed defaults ---- */

static_assert((int)MANIFEST_REWRITE_BYTES > (int)CRON_TEXT_BYTES_MAX &&
                  (int)MANIFEST_REWRITE_BYTES >= (int)EGRESS_RULE_BYTES,
              "every rewritten text fits");

static struct status egress_rewrite(const char *text, char *out, struct errmsg *msg)
{
    struct egress_rule rule;
    if (strcmp(text, EGRESS_DEFAULT) == 0) {
        memcpy(out, EGRESS_DEFAULT, sizeof EGRESS_DEFAULT);
        return status_ok();
    }
    TRY(egress_rule_parse(text, &rule, msg));
    egress_rule_format(&rule, out);
    return status_ok();
}

static struct status cron_rewrite(const char *text, char *out, struct errmsg *msg)
{
    return cron_write(text, out, msg);
}

uint64_t spec_rate_nano(const struct function_spec *spec)
{
    return spec->rate_milli * MANIFEST_RATE_MILLI + spec->rate_rest;
}

/* From 0.1/s on, thousandths are precise to 1%. Finer rates would change revisions. */
static void rate_set(struct function_spec *spec, uint64_t nano)
{
    spec->rate_milli = (uint32_t)(nano / MANIFEST_RATE_MILLI);
    spec->rate_rest = spec->rate_milli >= 100 ? 0 : (uint32_t)(nano % MANIFEST_RATE_MILLI);
}

enum { CONCURRENCY_MAX = 1000 };

static uint64_t burst_default(const struct function_spec *spec)
{
    const uint64_t one = 1000 * MANIFEST_RATE_MILLI;
    return (spec_rate_nano(spec) + one - 1) / one;
}

/* The most slots with which one batch runs at a time. The spare slots gather the next batch. */
static uint64_t concurrency_default(const struct function_spec *spec)
{
    const uint64_t slots = spec->batch_max > 0 ? 2 * (uint64_t)spec->batch_max - 1 : 1;
    return slots < CONCURRENCY_MAX ? slots : CONCURRENCY_MAX;
}

static uint64_t cap_default(const struct function_spec *spec)
{
    return spec->retry_backoff_ms > 60000 ? spec->retry_backoff_ms : 60000;
}

/* ---- Fields of `skep function show` ---- */

static bool has_gpus(const struct function_spec *spec)
{
    return spec->gpu_count > 0;
}

static bool has_web_port(const struct function_spec *spec)
{
    return spec->web_port != 0;
}

static bool has_web_metrics(const struct function_spec *spec)
{
    return spec->web_metrics != nullptr && spec->web_metrics[0] != '\0';
}

static bool is_web(const struct function_spec *spec)
{
    return spec->web;
}

static bool has_sandbox_section(const struct function_spec *spec)
{
    return spec->sandbox_max != 0;
}

bool spec_admits_invokers(const struct function_spec *spec)
{
    return has_sandbox_section(spec) &&
           (spec->sandbox_invokers == nullptr || strcmp(spec->sandbox_invokers, "no") != 0);
}

static bool has_cpu_limit(const struct function_spec *spec)
{
    return spec_cpu_limit(spec) != 0;
}

/* A plan names a limit only if it differs from the request. */
static struct status limit_show(enum unit unit, uint64_t limit, struct buffer *out)
{
    char text[UNIT_STRING_BYTES];
    unit_format(unit, limit, text);
    return limit == 0 ? status_ok() : buffer_printf(out, "%s", text);
}

static struct status cpu_limit_show(const struct function_spec *spec, struct buffer *out)
{
    return has_cpu_limit(spec) ? limit_show(UNIT_CPU, spec->cpu_limit_millis, out)
                               : buffer_printf(out, "unlimited");
}

static struct status memory_limit_show(const struct function_spec *spec, struct buffer *out)
{
    return limit_show(UNIT_BYTES, spec->memory_limit_bytes, out);
}

/* With GPUs, the limit depends on the node, so this is the lowest limit. */
static uint64_t memory_limit_number(const struct function_spec *spec)
{
    return spec->memory_limit_bytes != 0 ? spec->memory_limit_bytes : spec->memory_bytes;
}

static bool is_sized_by_gpus(const struct function_spec *spec)
{
    return (spec->sizes_omitted & (SIZE_MEMORY_BY_GPUS | SIZE_CPU_BY_GPUS)) != 0;
}

static struct status sized_by_gpus_show(const struct function_spec *spec, struct buffer *out)
{
    const bool memory = (spec->sizes_omitted & SIZE_MEMORY_BY_GPUS) != 0;
    const bool cpu = (spec->sizes_omitted & SIZE_CPU_BY_GPUS) != 0;
    if (memory && cpu) {
        return buffer_printf(out, "memory,cpu");
    }
    if (memory || cpu) {
        return buffer_printf(out, "%s", memory ? "memory" : "cpu");
    }
    return status_ok();
}

static uint64_t rate_milli_show(const struct function_spec *spec)
{
    uint64_t nano = spec_rate_nano(spec);
    uint64_t milli = (nano + MANIFEST_RATE_MILLI / 2) / MANIFEST_RATE_MILLI;
    return nano > 0 && milli == 0 ? 1 : milli;
}

static struct status idle_show(const struct function_spec *spec, struct buffer *out)
{
    char text[UNIT_STRING_BYTES] = "auto";
    if (!spec->idle_auto) {
        unit_format(UNIT_DURATION, spec->idle_ms, text);
    }
    return buffer_printf(out, "%s", text);
}

/* Quotes the word as for a shell, to show where it ends. */
static struct status word_append(struct buffer *out, const char *word)
{
    bool plain = word[0] != '\0' && strpbrk(word, " \t\n'\"\\") == nullptr;
    TRY(buffer_printf(out, "%s%s", out->size == 0 ? "" : " ", plain ? "" : "'"));
    for (const char *at = word; *at != '\0'; at++) {
        TRY(*at == '\'' ? buffer_append(out, "'\\''", 4) : buffer_append(out, at, 1));
    }
    return plain ? status_ok() : buffer_append(out, "'", 1);
}

static struct status words_show(const struct text *words, size_t count, struct buffer *out)
{
    for (size_t i = 0; i < count; i++) {
        TRY(word_append(out, words[i].text));
    }
    return status_ok();
}

static struct status command_show(const struct function_spec *spec, struct buffer *out)
{
    return words_show(spec->command, spec->command_count, out);
}

static struct status server_show(const struct function_spec *spec, struct buffer *out)
{
    return words_show(spec->server, spec->server_count, out);
}

static struct status before_snapshot_show(const struct function_spec *spec, struct buffer *out)
{
    return words_show(spec->before_snapshot, spec->before_snapshot_count, out);
}

static struct status after_restore_show(const struct function_spec *spec, struct buffer *out)
{
    return words_show(spec->after_restore, spec->after_restore_count, out);
}

static struct status root_show(const struct function_spec *spec, struct buffer *out)
{
    return buffer_printf(out, "%s",
                         spec_root_needs_writable(spec)   ? "writable"
                         : spec_root_wants_writable(spec) ? "writable where possible"
                         : spec->root != nullptr          ? spec->root
                                                          : "");
}

static struct status env_show(const struct function_spec *spec, struct buffer *out)
{
    for (size_t i = 0; i < spec->env_count; i++) {
        TRY(word_append(out, spec->env[i].key));
    }
    return status_ok();
}

static struct status secrets_show(const struct function_spec *spec, struct buffer *out)
{
    for (size_t i = 0; i < spec->secrets_count; i++) {
        const struct secret_use *use = &spec->secrets[i];
        TRY(buffer_printf(out, "%s%s%s%s", i == 0 ? "" : " ", use->variables ? "*" : use->env,
                          use->env[0] != '\0' || use->variables ? "=" : "", use->name));
        TRY(use->version == 0 ? status_ok() : buffer_printf(out, "@%u", use->version));
    }
    return status_ok();
}

static struct status schedules_show(const struct function_spec *spec, struct buffer *out)
{
    for (size_t i = 0; i < spec->schedules_count; i++) {
        const struct schedule_spec *s = &spec->schedules[i];
        TRY(buffer_printf(out, "%s%s (%s, payload of %zu bytes)", i == 0 ? "" : "; ", s->name,
                          s->cron, s->payload.size));
    }
    return status_ok();
}

/* ---- The table ---- */

#define SECOND UINT64_C(1000)
#define HOUR (3600 * SECOND)
#define DAY (24 * HOUR)
constexpr uint64_t KIB = UINT64_C(1) << 10;
constexpr uint64_t MIB = UINT64_C(1) << 20;
constexpr uint64_t TIB = UINT64_C(1) << 40;

#define PACKAGES(kind_)                                                                            \
    LIST("packages." #kind_, TEXTS, packages_##kind_, 0, PACKAGES_MAX), .flags = KEY_MAY_BE_FILE,  \
        .bytes_max = PACKAGES_TEXT_BYTES_MAX, .check = packages_entry_check,                       \
        .expected = "a file name or a list of packages", .text_field = "packages_" #kind_

static struct status release_step_check(const char *text, struct errmsg *msg)
{
    uint32_t weight;
    return release_weight_parse(text, &weight, msg);
}

/* clang-format off */
#define RECORD struct schedule_spec
static const struct manifest_key schedule_keys[] = {
    {TEXT("name", name), .flags = KEY_REQUIRED, .check = schedule_name_check,
     .help = "Name, unique within the function."},
    {TEXT("cron", cron), .flags = KEY_REQUIRED, .rewrite = cron_rewrite, .check = cron_check,
     .help = "Cron expression in quotes, or `\"@every 90s\"`."},
    {FIELD("payload", MANIFEST_BYTES, payload), .flags = KEY_SENSITIVE,
     .bytes_max = SPAWN_INLINE_BYTES_MAX,
     .help = "Input of each invocation."},
    {NUMBER("catch_up", catch_up, COUNT, 0, MANIFEST_CATCH_UP_MAX),
     .help = "Missed times to run after an outage."},
    {TEXT("timezone", timezone), .default_text = "UTC", .bytes_max = ZONE_TEXT_BYTES_MAX,
     .flags = KEY_ZERO_IS_DEFAULT | KEY_STORED_LOOSE,
     .help = "Time zone, such as `Europe/Berlin`."},
    {TEXT("zone_rule", zone_rule), .flags = KEY_DERIVED, .check = zone_rule_check},
    {TEXT("zone_exceptions", zone_exceptions), .flags = KEY_DERIVED,
     .bytes_max = ZONE_EXCEPTIONS_BYTES_MAX, .check = zone_exceptions_check},
    {TEXT("overlap", overlap), WORDS("queue", "skip", "replace"), .default_text = "queue",
     .flags = KEY_ZERO_IS_DEFAULT,
     .help = "What happens if the previous invocation has not finished."},
    {0},
};
#undef RECORD

#define RECORD struct secret_use
static const struct manifest_key secret_keys[] = {
    {TEXT("name", name), .flags = KEY_REQUIRED, .check = secret_name_check,
     .help = "Name of the secret."},
    {NUMBER("version", version, COUNT, 1, UINT32_MAX), .flags = KEY_ZERO_IS_UNSET,
     .default_help = "newest",
     .help = "Version to use."},
    {TEXT("env", env), .check = variable_check,
     .help = "Environment variable that receives the value instead of a file. Not with "
             "`snapshot: memory` or gVisor."},
    {SWITCH("variables", variables),
     .help = "The secret is a `.env` file or a flat JSON object, whose variables are set in the "
             "environment."},
    {0},
};
const struct manifest_key manifest_step_secret_keys[] = {
    {TEXT("name", name), .flags = KEY_REQUIRED, .check = secret_name_check,
     .help = "Name of the secret."},
    {TEXT("env", env), .check = variable_check,
     .help = "Environment variable that receives the value instead of a file."},
    {SWITCH("variables", variables),
     .help = "The secret is a `.env` file or a flat JSON object, whose variables are set in the "
             "environment."},
    {0},
};
#undef RECORD

#define RECORD struct volume_use
static const struct manifest_key volume_keys[] = {
    {TEXT("path", path), .flags = KEY_REQUIRED | KEY_DERIVED, .bytes_max = VOLUME_PATH_BYTES_MAX,
     .check = volumes_image_path_check},
    {TEXT("cache", cache), .check = volumes_name_check,
     .help = "Name of a cache that the namespace's functions share on a node."},
    {NUMBER("size", bytes, BYTES, VOLUME_BYTES_MIN, VOLUME_BYTES_MAX), .flags = KEY_ZERO_IS_UNSET,
     .help = "Size of the cache; required with `cache`."},
    {TEXT("directory", directory), .check = volumes_name_check,
     .help = "Name of a directory that `agent.yaml` offers to the namespace."},
    {TEXT("shared", shared), .check = volumes_shared_check,
     .help = "Name of a volume that the namespace's functions share on all nodes."},
    {SWITCH("write", write), .default_help = "`yes` with `shared`, otherwise `no`",
     .help = "Mounts the directory or shared volume writable."},
    {SWITCH("exec", exec),
     .default_help = "as `resources.tmp_exec` for a cache or shared volume with GPUs, else `no`",
     .help = "Lets the function run programs and load libraries from it."},
    {TEXT("subdirectory", subdirectory), WORDS("required", "owner"),
     .help = "Only sandboxes mount the volume, each "
"[a subdirectory](../guides/sandboxes.md#give-each-customer-a-directory). "
"With `owner`, its name begins with that of the sandbox's owner."},
    {0},
};
#undef RECORD

#define RECORD struct function_spec
const struct manifest_key manifest_keys[] = {
    {FIELD("name", MANIFEST_TEXT, name), .flags = KEY_REQUIRED, .check = function_name_check,
     .help = "`NAME`, or `NAMESPACE/NAME` outside the [namespace](../operate/access-control.md) "
             "`default`. Each part consists of `a-z 0-9 . _ -` and starts with a letter or digit; "
             "63 bytes in total."},
    {FIELD("runtime", MANIFEST_TEXT, runtime), .check = manifest_runtime_check,
     .help = "`python` or `c`. Set either `runtime` and `handler`, or `command`, or `server`. "
             "Without them, the function runs the entry point of its `image`."},
    {TEXT("handler", handler), .bytes_max = 511, .flags = KEY_STORED_LOOSE,
     .help = "`FILE.py:FUNCTION` or `FILE.py:CLASS.METHOD` for Python, `./PROGRAM` for C."},
    {TEXT("python", python), .bytes_max = 255, .check = interpreter_check,
     .default_help = "`python3` on the image's `PATH`",
     .help = "Interpreter: an absolute path, or a name on `PATH`."},
    {TEXT("arguments", arguments), WORDS("payload", "named"), .default_text = "payload",
     .flags = KEY_ZERO_IS_DEFAULT,
     .help = "`named` passes the keys of a JSON object as keyword arguments. Python only."},
    {NUMBER("batch.max", batch_max, COUNT, 1, 1000), .default_help = "no batching",
     .flags = KEY_ZERO_IS_UNSET,
     .help = "Maximum number of inputs that the handler gets as one list. Python only."},
    {NUMBER("batch.wait", batch_wait_ms, DURATION, 0, 60 * SECOND), .default_number = 0,
     .flags = KEY_WITH_SECTION,
     .help = "How long the first input of a batch waits for others, even if the handler is free."},
    {LIST("command", TEXTS, command, 1, MANIFEST_COMMAND_ARGS_MAX), .bytes_max = 4095,
     .flags = KEY_ZERO_IS_UNSET | KEY_STORED_LOOSE, .expected = "a list, such as [./program, arg]",
     .text_field = "command", .show_text = command_show,
     .help = "Program and arguments. Each invocation is a process that reads stdin and writes "
             "stdout. `scaling.concurrency` must be 1."},
    {LIST("server", TEXTS, server, 1, MANIFEST_COMMAND_ARGS_MAX), .bytes_max = 4095,
     .flags = KEY_ZERO_IS_UNSET, .expected = "a list, such as [node, app.js]",
     .text_field = "server", .show_text = server_show,
     .help = "Program and arguments of an HTTP server that listens on `$PORT` or `$SKEP_SOCKET`."},
    {TEXT("image", image), .default_text = IMAGE_DEFAULT, .flags = KEY_ZERO_IS_DEFAULT,
     .check = image_check,
     .help = "Root file system: `NAME` or `NAME@sha256:DIGEST` of an imported "
             "[image](../guides/images.md), `docker://NAME` in a registry, `./Dockerfile`, or "
             "[`skep:debian`](../guides/builds.md#the-default-base-image). "
             "`default` is the node's own."},
    {LIST("image_source", TEXTS, image_source, 0, 1), .flags = KEY_DERIVED,
     .check = registry_reference_check, .text_field = "image_source"},
    {TEXT("build.from", build_from), .flags = KEY_DERIVED,
     .bytes_max = PACKAGES_TEXT_BYTES_MAX, .check = build_keys_from_check,
     .shown_if = spec_is_built},
    {LIST("build.args", PAIRS, build_args, 0, 64), .bytes_max = MANIFEST_ENV_VALUE_BYTES_MAX,
     .flags = KEY_SENSITIVE, .check_pair = manifest_env_check,
     .help = "Values for the `ARG` instructions of the Dockerfile."},
    {TEXT("build.context", build_context), .flags = KEY_ZERO_IS_DEFAULT,
     .bytes_max = PACKAGES_TEXT_BYTES_MAX, .check = build_keys_context_check,
     .shown_if = spec_has_context, .default_help = "the function's directory",
     .help = "Subdirectory from which the Dockerfile and the steps copy, such as `./api`."},
    {TEXT("build.target", build_target), .bytes_max = 127,
     .check = ascii_check, .shown_if = spec_has_dockerfile, .default_help = "the last stage",
     .help = "Stage of the Dockerfile that becomes the image."},
    {LIST("build.steps", RECORDS, build_steps, 0, MANIFEST_STEPS_MAX), .entry = build_keys_of_step,
     .flags = KEY_SHORTHAND, .expected = "a list, such as [make install]",
     .number_field = "build_steps", .shown_if = spec_is_built,
     .help = "[Build steps](../guides/builds.md) that change the image, or else `skep:debian`. A "
             "text is short for `{run: TEXT}`."},
    {PACKAGES(python),
     .help = "Python [packages](../guides/packages.md), a requirements file, "
             "`pyproject.toml` or a lock file."},
    {PACKAGES(conda), .help = "conda packages, or an environment file. Sets the interpreter."},
    {PACKAGES(debian),
     .help = "Debian packages, or a file that lists them. An `image` must have apt."},
    {PACKAGES(npm), .help = "npm packages, or a `package.json`."},
    {LIST("packages.scripts", TEXTS, packages_scripts, 0, PACKAGES_MAX),
     .bytes_max = PACKAGES_TEXT_BYTES_MAX, .check = packages_script_check,
     .expected = "a list of npm packages, such as [better-sqlite3]",
     .text_field = "packages_scripts",
     .help = "npm packages whose install scripts run during the deploy."},
    {LIST("packages.models", TEXTS, packages_models, 0, LAYERS_MAX),
     .bytes_max = PACKAGES_TEXT_BYTES_MAX, .check = packages_model_check,
     .expected = "a list of models, such as [sentence-transformers/all-MiniLM-L6-v2]",
     .text_field = "packages_models",
     .help = "Models of the Hugging Face Hub, or directories with weights."},
    {SWITCH("packages.isolated", packages_isolated),
     .help = "Hides the node's Python packages from the function."},
    {LIST("layers", PAIRS, layers, 0, LAYERS_MAX), .flags = KEY_DERIVED,
     .check_pair = packages_layer_check, .text_field = "layers"},

    {NUMBER("resources.cpu", cpu_millis, CPU, 10, 1024000), .stored = {1, 1024000},
     .default_number = MANIFEST_CPU_MILLIS_DEFAULT, .flags = KEY_HAS_LIMIT,
     .default_help = "request 500m, no limit",
     .help = "CPUs of an instance: `[REQUEST, LIMIT]`, or one value for both, such as `500m` or "
             "`1.5`. LIMIT may be `auto`. See [CPU and memory](../guides/resources.md)."},
    {NUMBER("resources.cpu.limit", cpu_limit_millis, CPU, 10, CPU_LIMIT_NONE),
     .flags = KEY_DERIVED | KEY_ZERO_IS_UNSET,
     .shown_if = has_cpu_limit, .show_number = spec_cpu_limit, .show_text = cpu_limit_show},
    {NUMBER("resources.memory", memory_bytes, BYTES, MANIFEST_MEMORY_BYTES_MIN,
            MANIFEST_MEMORY_BYTES_MAX), .default_number = MANIFEST_MEMORY_BYTES_DEFAULT,
     .flags = KEY_HAS_LIMIT,
     .default_help = "request 256Mi, limit 4Gi or half of a smaller node; with GPUs, request "
                     "4Gi, limit their part of the node",
     .help = "Memory of the whole cell: `[REQUEST, LIMIT]`, or one value for both. LIMIT may be "
             "`auto`."},
    {NUMBER("resources.memory.limit", memory_limit_bytes, BYTES, MANIFEST_MEMORY_BYTES_MIN,
            MANIFEST_MEMORY_BYTES_MAX),
     .flags = KEY_DERIVED | KEY_ZERO_IS_UNSET,
     .show_number = memory_limit_number, .show_text = memory_limit_show},
    {.path = "resources.sized_by_gpus", .kind = MANIFEST_NUMBER, .unit = UNIT_COUNT,
     .offset = offsetof(struct function_spec, sizes_omitted), .size = sizeof(uint32_t),
     .range = {0, UINT32_MAX}, .flags = KEY_DERIVED,
     .text_field = "sized_by_gpus", .shown_if = is_sized_by_gpus, .show_text = sized_by_gpus_show},
    {NUMBER("resources.tmp", tmp_bytes, BYTES, 64 * KIB, MANIFEST_TMP_BYTES_MAX),
     .stored = {0, 16 * TIB},
     .default_number = MANIFEST_TMP_BYTES_DEFAULT, .flags = KEY_ZERO_IS_UNSET,
     .default_help = "half the memory limit, at least 64Mi",
     .help = "Size of `/tmp`. Its files count against `resources.memory`."},
    {SWITCH("resources.tmp_exec", tmp_exec),
     .default_help = "yes with Python, packages, an image or a GPU",
     .help = "Lets the function run programs and load libraries from `/tmp`."},
    {SWITCH("resources.terminal", terminal),
     .help = "Lets the function open pseudo-terminals. [Shells](../guides/sandboxes.md) and "
             "gVisor always can."},
    {NUMBER("resources.disk", disk_bytes, BYTES, VOLUME_BYTES_MIN, VOLUME_BYTES_MAX),
     .flags = KEY_ZERO_IS_UNSET, .default_help = "none",
     .help = "Size of the instance's scratch disk at `/scratch`."},
    {NUMBER("resources.processes", processes_max, COUNT, 1, 4096), .stored = {1, 32768},
     .default_number = MANIFEST_PROCESSES_DEFAULT,
     .default_help = "1024; 4096 with a GPU",
     .help = "Maximum number of processes and threads, for each GPU if there are several. A "
             "`scaling.concurrency` above 1 and `web.connections` are added to it."},
    {NUMBER("resources.gpu.count", gpu_count, COUNT, 1, MANIFEST_GPU_COUNT_MAX),
     .default_number = 1, .flags = KEY_WITH_SECTION | KEY_ZERO_IS_UNSET,
     .default_help = "1 with `resources.gpu`, else none",
     .help = "[GPUs](../guides/gpus.md) per instance. Not with gVisor."},
    {TEXT("resources.gpu.model", gpu_model), .bytes_max = MANIFEST_GPU_MODEL_BYTES_MAX,
     .check = ascii_check, .shown_if = has_gpus, .default_help = "any",
     .help = "GPU model, such as `H100`, a MIG profile, or alternatives: `\"H100,A100-80GB\"`. The "
             "setting `gpu.names` may replace it."},
    {NUMBER("resources.gpu.memory", gpu_memory_bytes, BYTES, MIB, 16 * TIB),
     .stored = {0, 16 * TIB}, .flags = KEY_ZERO_IS_UNSET, .shown_if = has_gpus,
     .default_help = "any",
     .help = "Minimum memory of each GPU."},
    {NUMBER("resources.gpu.share", gpu_share_millis, CPU, 1, MANIFEST_GPU_WHOLE_MILLIS - 1),
     .default_number = MANIFEST_GPU_WHOLE_MILLIS, .flags = KEY_ZERO_IS_DEFAULT,
     .expected = "a share of a GPU, such as 250m or 0.25; omit the key for a whole GPU",
     .shown_if = has_gpus, .default_help = "whole GPU",
     .help = "Fraction of one GPU, such as `250m` or `0.25`. Instances of this function share the "
             "GPU. Not with a `count` above 1 or `snapshot: memory`."},

    {NUMBER("scaling.min", scale_min, COUNT, 0, 1000), .stored = {0, MANIFEST_SCALE_MAX_MAX},
     .help = "Minimum number of instances."},
    {NUMBER("scaling.max", scale_max, COUNT, 1, MANIFEST_SCALE_MAX_MAX), .default_number = 100,
     .help = "Maximum number of instances."},
    {NUMBER("scaling.concurrency", concurrency, COUNT, 1, CONCURRENCY_MAX), .stored = {1, 1024},
     .default_of = concurrency_default,
     .default_help = "1; 64 with `web` or `server`; with `batch`, twice `batch.max` minus 1",
     .help = "Invocations that an instance serves concurrently."},
    {NUMBER("scaling.idle", idle_ms, DURATION, 100, DAY), .stored = {100, 30 * DAY},
     .default_number = 60 * SECOND, .default_text = "auto",
     .text_field = "idle_setting", .show_text = idle_show,
     .help = "Idle time after which an instance may stop. `auto` learns the time from the "
             "function's load."},
    {TEXT("scaling.warm", warm), WORDS("low", "normal", "high"), .default_text = "normal",
     .flags = KEY_ZERO_IS_DEFAULT,
     .help = "How much memory `idle: auto` spends to avoid cold starts."},
    {NUMBER("scaling.queue", queue_max, COUNT, 1, MANIFEST_QUEUE_MAX), .default_number = 1000,
     .help = "Calls that may wait for an instance. Further calls are rejected."},
    {NUMBER("scaling.buffer", scale_buffer, COUNT, 0, 1000),
     .help = "Idle instances to keep ready while the function has work."},
    {SWITCH("scaling.ignore_errors", ignore_errors),
     .help = "Errors and HTTP statuses from 500 on never get an instance "
             "[replaced](../guides/scaling.md#when-an-instance-keeps-failing). Timeouts still do."},

    {NUMBER("timeout", timeout_ms, DURATION, 100, DAY), .stored = {1, DAY},
     .default_number = 300 * SECOND,
     .help = "Time limit of one attempt. `skep call --timeout` limits queueing and attempt "
             "together."},
    {NUMBER("startup_timeout", startup_timeout_ms, DURATION, 100, DAY), .stored = {1, DAY},
     .default_number = 60 * SECOND, .default_help = "10m",
     .help = "Time limit for an instance to become ready, excluding downloads."},
    {NUMBER("stop_grace", stop_grace_ms, DURATION, 100, MANIFEST_STOP_GRACE_MS_MAX),
     .stored = {0, MANIFEST_STOP_GRACE_MS_MAX}, .default_number = MANIFEST_STOP_GRACE_MS_DEFAULT,
     .flags = KEY_ZERO_IS_DEFAULT,
     .help = "Time from SIGTERM to SIGKILL when an attempt times out or is canceled, or its "
             "instance stops."},
    {NUMBER("stream_grace", stream_grace_ms, DURATION, 100, MANIFEST_STREAM_GRACE_MS_MAX),
     .default_number = MANIFEST_STREAM_GRACE_MS_DEFAULT,
     .flags = KEY_ZERO_IS_DEFAULT,
     .help = "Time that open streams and WebSockets get when a replacement or a higher priority "
             "[needs their instance's capacity](../guides/scaling.md#when-an-instance-leaves)."},

    {NUMBER("retries.max", retries_max, COUNT, 0, 100), .default_number = 2,
     .help = "Retries of a failed [durable invocation](../guides/async-invocations.md)."},
    {NUMBER("retries.backoff", retry_backoff_ms, DURATION, 0, DAY), .default_number = SECOND,
     .help = "Delay before the first retry."},
    {NUMBER("retries.factor", retry_factor_milli, FACTOR, 1000, 100000), .default_number = 2000,
     .flags = KEY_ZERO_IS_UNSET,
     .help = "Multiplier for each further delay."},
    {NUMBER("retries.cap", retry_cap_ms, DURATION, 0, DAY), .default_of = cap_default,
     .default_help = "1m, or a longer `backoff`",
     .help = "Maximum delay; not below `backoff`."},

    {NUMBER("limits.running", running_max, COUNT, 1, 100000), .flags = KEY_ZERO_IS_UNSET,
     .help = "Maximum number of concurrent durable attempts."},
    {NUMBER("limits.rate", rate_milli, RATE, MANIFEST_RATE_NANO_MIN, MANIFEST_RATE_NANO_MAX),
     .stored = {0, MANIFEST_RATE_NANO_MAX + MANIFEST_RATE_MILLI - 1}, .flags = KEY_ZERO_IS_UNSET,
     .get = spec_rate_nano, .set = rate_set, .show_number = rate_milli_show, .text_field = "rate",
     .help = "Rate limit for starting durable attempts, such as `10/s`, `600/m` or `0.5/s`."},
    {NUMBER("limits.burst", rate_burst, COUNT, 1, 1000000), .flags = KEY_ZERO_IS_UNSET,
     .default_of = burst_default, .default_help = "one second of `rate`, at least 1",
     .help = "Attempts that may start together after a pause. Requires `rate`."},
    {NUMBER("limits.queue", durable_queue_max, COUNT, 1, 4000000), .default_number = 1000000,
     .flags = KEY_ZERO_IS_UNSET,
     .help = "Durable invocations that may be queued. Further spawns are rejected."},
    {NUMBER("limits.queue_age", queue_age_ms, DURATION, 100, 7 * DAY), .stored = {0, 7 * DAY},
     .flags = KEY_ZERO_IS_UNSET,
     .help = "A durable invocation that has waited longer when it could first start is dead."},
    {NUMBER("limits.poison", poison_max, COUNT, 1, 100), .default_number = 3,
     .flags = KEY_ZERO_IS_UNSET,
     .help = "Instance crashes after which an input is poison and is not retried."},

    {LIST("schedules", RECORDS, schedules, 0, SCHEDULES_MAX), .entry = schedule_keys,
     .expected = "a list, such as [{name: nightly, cron: \"0 2 * * *\"}]",
     .number_field = "schedules", .text_field = "schedule_list", .show_text = schedules_show,
     .help = "Cron schedules that spawn durable invocations."},
    {NUMBER("sandbox.max", sandbox_max, COUNT, 1, MANIFEST_SCALE_MAX_MAX),
     .default_number = HOLD_MAX_DEFAULT,
     .flags = KEY_WITH_SECTION | KEY_ZERO_IS_UNSET,
     .help = "Maximum number of [sandboxes](../guides/sandboxes.md) and shells."},
    {TEXT("sandbox.invokers", sandbox_invokers), WORDS("yes", "no"), .default_text = "yes",
     .flags = KEY_ZERO_IS_DEFAULT,
     .shown_if = has_sandbox_section, .default_help = "`yes` with any `sandbox` section",
     .help = "Lets invokers create sandboxes, and requires `isolation`. Deployers always can."},
    {NUMBER("sandbox.idle", sandbox_idle_ms, DURATION, 5 * SECOND, 24 * 3600 * SECOND),
     .default_number = HOLD_IDLE_MS_DEFAULT, .flags = KEY_ZERO_IS_DEFAULT,
     .help = "A sandbox ends after this time without a call or a running command."},
    {TEXT("data_class", data_class), WORDS("public", "internal", "phi"), .default_text = "internal",
     .help = "Classification of payloads. `phi` is protected health information."},
    {TEXT("isolation", isolation), WORDS("cell", "gvisor"), .default_text = "cell",
     .flags = KEY_ZERO_IS_DEFAULT, .check = isolation_offered,
     .help = "Sandbox type. `gvisor` runs only on nodes that have [gVisor](../operate/gvisor.md)."},
    {TEXT("root", root), WORDS("writable", "read-only"),
     .show_text = root_show,
     .default_help = "writable for an image's entry point, a built image, and a `sandbox` with an "
                     "image",
     .help = "`writable` lets each instance change its own copy of the image, with the image's "
             "users. It also excludes nodes that cannot mount such a root, which the default "
             "only avoids."},
    {TEXT("code", code), WORDS("/app", "/opt/code"), .default_text = "/app",
     .flags = KEY_ZERO_IS_DEFAULT, .shown_if = spec_code_is_apart,
     .help = "Where the function's directory is mounted. `/opt/code` "
             "[leaves `/app` to the image](../guides/images.md#keep-the-images-app)."},
    {TEXT("snapshot", snapshot), WORDS("none", "memory"), .default_text = "none",
     .flags = KEY_ZERO_IS_DEFAULT | KEY_MAY_BE_OFF,
     .help = "`memory` starts instances from a [memory snapshot](../guides/cold-starts.md). Not "
             "with `command` or `data_class: phi`."},
    {LIST("before_snapshot", TEXTS, before_snapshot, 1, MANIFEST_HOOK_WORDS_MAX),
     .bytes_max = MANIFEST_ENV_VALUE_BYTES_MAX, .flags = KEY_ZERO_IS_UNSET,
     .expected = "a list, such as [./sleep.sh, $PORT]", .text_field = "before_snapshot",
     .show_text = before_snapshot_show,
     .help = "A server's [command](../guides/cold-starts.md#hooks-of-a-server) that runs "
             "before the snapshot is taken."},
    {LIST("after_restore", TEXTS, after_restore, 1, MANIFEST_HOOK_WORDS_MAX),
     .bytes_max = MANIFEST_ENV_VALUE_BYTES_MAX, .flags = KEY_ZERO_IS_UNSET,
     .expected = "a list, such as [./wake.sh, $PORT]", .text_field = "after_restore",
     .show_text = after_restore_show,
     .help = "A server's [command](../guides/cold-starts.md#hooks-of-a-server) that runs "
             "in each restored instance, before it gets requests."},
    {LIST("env", PAIRS, env, 0, 64), .stored = {0, 100}, .bytes_max = MANIFEST_ENV_VALUE_BYTES_MAX,
     .flags = KEY_SENSITIVE | KEY_STORED_LOOSE, .check_pair = manifest_env_check,
     .text_field = "env_names", .show_text = env_show,
     .help = "Environment variables. Names must not start with `SKEP_`."},
    {LIST("secrets", RECORDS, secrets, 0, MANIFEST_SECRETS_MAX), .entry = secret_keys,
     .flags = KEY_SHORTHAND,
     .expected = "a list of secret names, such as [db]",
     .text_field = "secrets", .show_text = secrets_show,
     .help = "[Secrets](../guides/secrets.md) of the function's namespace. The entry `db` is short "
             "for `{name: db}` and becomes the file `/run/secrets/db`."},
    {LIST("volumes", RECORDS, volumes, 0, VOLUMES_MAX), .entry = volume_keys,
     .flags = KEY_KEYED,
     .expected = "a mapping of paths to volumes, such as {/models: {cache: weights, size: 10Gi}}",
     .text_field = "volumes", .show_text = volumes_show,
     .help = "[Volumes](../guides/volumes.md) by their paths in the cell."},
    {FIELD("application", MANIFEST_TEXT, application), .check = volumes_name_check,
     .help = "Name of an [application](../guides/calling-functions.md#applications), whose "
             "functions may call each other. A deploy deletes those that have left the manifest."},
    {LIST("calls", TEXTS, calls, 0, MANIFEST_CALLS_MAX),
     .expected = "a list of function names, such as [square, shop/resize]", .check = callee_check,
     .text_field = "calls",
     .help = "[Functions that this function may call](../guides/calling-functions.md). A name "
             "without a namespace is in the function's own."},
    {LIST("network.egress", TEXTS, egress, 0, MANIFEST_EGRESS_MAX), .default_text = "none",
     .flags = KEY_MAY_BE_OFF,
     .singles = (const char *const[]){EGRESS_INTERNET, EGRESS_DEFAULT, nullptr},
     .expected = "none or a list of rules, such as [\"10.0.0.0/8:443\"], or internet",
     .rewrite = egress_rewrite, .check = egress_check, .text_field = "egress",
     .help = "[Destinations](../guides/egress.md) that the function may reach: `internet`, or "
             "`RANGE:PORT[-PORT][/tcp\\|/udp]`. `default` is `internet` within the "
             "namespace's limit, and sets `network.optional`."},
    {SWITCH("network.optional", egress_optional),
     .help = "Lets instances run without egress on nodes that cannot provide it. Other nodes are "
             "preferred."},
    {SWITCH("network.interfaces", interfaces), .default_help = "`yes` with an image, else `no`",
     .help = "Lets the function list its network interfaces, as `torch.distributed` does. "
             "Functions with GPUs always can."},

    {TEXT("web.as", web_as), WORDS("request", "wsgi", "asgi"), .default_text = "request",
     .flags = KEY_ZERO_IS_DEFAULT, .shown_if = is_web,
     .default_help = "from the signature",
     .help = "How a Python handler takes HTTP requests. Any `web` section, even `web: {}`, gives "
             "the function a URL."},
    {TEXT("web.login", web_login), WORDS("token", "none"), .default_text = "token",
     .flags = KEY_ZERO_IS_DEFAULT, .shown_if = is_web,
     .help = "`none` lets anybody send requests, and requires the `function.publish` permission."},
    {LIST("web.hosts", TEXTS, web_hosts, 0, WEB_HOSTS_MAX), .check = web_host_check,
     .expected = "a list of host names, such as [shop.example.org]", .shown_if = is_web,
     .text_field = "web_hosts",
     .help = "Host names besides the default host, from the domains of the namespace."},
    {LIST("web.paths", TEXTS, web_paths, 0, WEB_PATHS_MAX), .check = web_path_check,
     .bytes_max = WEB_PATH_BYTES_MAX, .expected = "a list of paths, such as [/api]",
     .shown_if = is_web, .text_field = "web_paths", .default_help = "`[/]`",
     .help = "Path prefixes that the function serves. The longest match on a host wins."},
    {NUMBER("web.idle", web_idle_ms, DURATION, SECOND, DAY), .default_number = WEB_IDLE_MS_DEFAULT,
     .flags = KEY_ZERO_IS_DEFAULT, .shown_if = is_web,
     .help = "A response or WebSocket ends after this time without a byte in either direction. "
             "Where `timeout` applies, the time counts from the first byte of the body."},
    {TEXT("web.ready", web_ready), .check = web_ready_check, .bytes_max = WEB_PATH_BYTES_MAX,
     .default_help = "`http`", .shown_if = spec_is_server,
     .help = "When a `server` is ready. `http`: `GET /` gets any status but 503. A path, such as "
             "`/health`: a GET of that path gets 2xx, and a server whose path "
             "[keeps failing](../guides/web-apps.md#health) later is replaced. `port`: the server "
             "accepts a connection."},
    {NUMBER("web.port", web_port, COUNT, 1, UINT16_MAX),
     .flags = KEY_ZERO_IS_UNSET, .shown_if = has_web_port,
     .default_help = "`$PORT`, or the image's exposed port",
     .help = "The [port](../guides/images.md#the-port) of a `server` that gets the requests. It "
             "does not change a `PORT` that the image or `env` sets."},
    {TEXT("web.metrics", web_metrics), .check = web_metrics_check, .bytes_max = WEB_PATH_BYTES_MAX,
     .flags = KEY_ZERO_IS_DEFAULT, .shown_if = has_web_metrics,
     .help = "The path at which a `server` has Prometheus metrics, such as `/metrics`. Skep "
             "[offers them for each instance](../operate/monitoring.md#a-servers-own-metrics) to "
             "those who may view the function."},
    {SWITCH("web.affinity", web_affinity), .shown_if = is_web,
     .help = "Sends all requests of a client to [the same instance]"
"(../guides/web-apps.md#sessions)."},
    {NUMBER("web.connections", web_connections, COUNT, 1, WEB_CONNECTIONS_DEFAULT),
     .flags = KEY_ZERO_IS_UNSET, .shown_if = is_web,
     .default_help = "900; none with `scaling.concurrency`",
     .help = "WebSockets and long GET responses that an instance serves in addition to "
             "`scaling.concurrency`."},

    {LIST("placement.require", PAIRS, require, 0, MANIFEST_REQUIRE_MAX), .check_pair = label_check,
     .flags = KEY_STORED_LOOSE, .text_field = "require",
     .help = "Labels that a node [must have](../operate/nodes.md#label-a-node), such as "
             "`{zone: a}`."},
    {LIST("placement.prefer", PAIRS, prefer, 0, MANIFEST_PREFER_MAX), .check_pair = label_check,
     .text_field = "prefer",
     .help = "Labels. Among nodes with capacity, those with more of these labels come first."},
    {TEXT("placement.spread", spread), .check = label_key_check,
     .help = "A label key, or `node`. The next instance goes to the label value or node with the "
             "fewest instances, if it has capacity."},
    {LIST("placement.anti_affinity", TEXTS, anti_affinity, 0, MANIFEST_ANTI_AFFINITY_MAX),
     .expected = "a list of function names, such as [other]", .check = function_name_check,
     .text_field = "anti_affinity",
     .help = "Functions of the same namespace that never share a node with this function."},
    {NUMBER("placement.priority", priority, COUNT, 1, MANIFEST_PRIORITY_MAX),
     .default_number = MANIFEST_PRIORITY_DEFAULT, .flags = KEY_ZERO_IS_DEFAULT,
     .help = "Preemption priority. When no node has capacity, instances of lower priority are "
             "evicted. Values above 5 require the `placement.priority` permission."},

    {LIST("release.steps", TEXTS, release_steps, 1, RELEASE_STEPS_MAX), .flags = KEY_ZERO_IS_UNSET,
     .check = release_step_check, .expected = "a list of percentages, such as [10%, 50%]",
     .default_help = "`[10%, 50%]`",
     .help = "Shares of the invocations in a [canary release](../guides/canary-releases.md). "
             "Without the section `release`, a deploy has none."},
    {FIELD("release.hold", MANIFEST_SWITCH, release_hold), .default_text = "no", WORDS("yes", "no"),
     .help = "Each step waits for `skep release promote`."},
    {0},
};
/* clang-format on */

/* ---- Access to the fields ---- */

uint64_t manifest_number_get(const struct manifest_key *k, const void *record)
{
    const void *field = (const char *)record + k->offset;
    if (k->get != nullptr) {
        return k->get(record);
    }
    return k->size == sizeof(uint32_t) ? *(const uint32_t *)field : *(const uint64_t *)field;
}

void manifest_number_set(const struct manifest_key *k, void *record, uint64_t value)
{
    void *field = (char *)record + k->offset;
    if (k->set != nullptr) {
        k->set(record, value);
    } else if (k->size == sizeof(uint32_t)) {
        *(uint32_t *)field = (uint32_t)value;
    } else {
        *(uint64_t *)field = value;
    }
}

struct bytes manifest_text_get(const struct manifest_key *k, const void *record)
{
    const void *field = (const char *)record + k->offset;
    if (k->kind == MANIFEST_BYTES) {
        return *(const struct bytes *)field;
    }
    const char *text = *(const char *const *)field;
    return text == nullptr ? bytes_of("", 0) : bytes_of(text, strlen(text));
}

const void *manifest_list_get(const struct manifest_key *k, const void *record, size_t *count)
{
    const void *entries;
    memcpy(&entries, (const char *)record + k->offset, sizeof entries);
    memcpy(count, (const char *)record + k->count_offset, sizeof *count);
    return entries;
}
