/* Builds the specification of an instance's cell: its mounts, environment, limits and program. */
#include "agent/instance/instance_files.h"

#include "agent/cell/common/cell_client.h"
#include "agent/instance/apt_settings.h"
#include "agent/instance/image_settings.h"
#include "agent/instance/loopback_tls.h"
#include "agent/instance/terminal_limit.h"
#include "agent/instance/workstation_spec.h"
#include "agent/runners/command/hub_cache.h"
#include "agent/runners/runner_args.h"
#include "common/cleanup.h"
#include "common/function/image_ref.h"
#include "common/function/manifest_limits.h"
#include "common/host_programs.h"
#include "common/manifest/root.h"
#include "common/manifest/sizes.h"
#include "common/manifest/web.h"
#include "common/mem.h"
#include "common/runner/probe_result.h"
#include "common/runner/runner_variables.h"
#include "common/runner/server_hooks.h"
#include "common/runner/step_sandbox.h"
#include "common/runner/workstation.h"
#include "common/units.h"
#include "proto/builders.h"
#include "proto/nested.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

enum { CELL_STOP_MARGIN_MS = 1000, CELL_STOP_MS_LEAST = 5000 };

/* Code, runners, the resolver's file, and layers or a builder's programs. */
enum { MOUNTS_PLAIN = 3 + LAYER_KINDS };

/* Of an image's variables together, so that there is room for the function's. */
enum { IMAGE_ENV_BYTES_MAX = CELL_SPEC_BYTES_MAX / 2 };
static_assert((int)IMAGE_TEXT_BYTES_MAX < (int)CELL_VARIABLE_BYTES_MAX, "a cell takes any ENV");

/* cell_spec's heap parts, of fixed size: filled from the front. */
struct spec_parts {
    struct cell_spec spec;
    struct cell_mount *mounts;  /* CELL_MOUNTS_MAX when there are GPUs, MOUNTS_PLAIN otherwise */
    struct cell_mount *devices; /* CELL_DEVICES_MAX, or NULL */
    char *env[CELL_ENV_MAX];
    char env_text[CELL_ENV_MAX][CELL_VARIABLE_BYTES_MAX]; /* last: only the used ones are wiped */
};

static bool has_layer(const struct instance_place *place, enum layer_kind kind)
{
    for (size_t k = 0; k < place->layers_count; k++) {
        if (layer_kind_find(place->layers[k].key) == kind) {
            return true;
        }
    }
    return false;
}

static bool env_has(const struct spec_parts *p, const char *key)
{
    size_t size = strlen(key);
    for (size_t i = 0; i < p->spec.env_count; i++) {
        if (strncmp(p->env[i], key, size) == 0 && p->env[i][size] == '=') {
            return true;
        }
    }
    return false;
}

static struct status env_add(struct spec_parts *p, const char *key, const char *value,
                             struct errmsg *msg)
{
    if (p->spec.env_count >= CELL_ENV_MAX) {
        return status_fail(msg, STATUS_LIMIT, "env: more than %d variables", CELL_ENV_MAX);
    }
    char *at = p->env_text[p->spec.env_count];
    int n = snprintf(at, sizeof p->env_text[0], "%s=%s", key, value);
    if (n < 0 || (size_t)n >= sizeof p->env_text[0]) {
        return status_fail(msg, STATUS_LIMIT, "env: %.64s is too long", key);
    }
    p->env[p->spec.env_count++] = at;
    return status_ok();
}

static bool env_is_there(const struct spec_parts *p, const char *text)
{
    size_t key = (size_t)(strchr(text, '=') - text) + 1;
    for (size_t i = 0; i < p->spec.env_count; i++) {
        if (strncmp(p->env[i], text, key) == 0) {
            return true;
        }
    }
    return false;
}

/* Adds a directory to a variable that lists directories. */
static struct status env_extend(struct spec_parts *p, const char *key, const char *folder,
                                bool first, struct errmsg *msg)
{
    const size_t size = strlen(key);
    for (size_t i = 0; i < p->spec.env_count; i++) {
        if (strncmp(p->env[i], key, size) != 0 || p->env[i][size] != '=') {
            continue;
        }
        char old[sizeof p->env_text[0]];
        (void)snprintf(old, sizeof old, "%s", p->env[i] + size + 1);
        int n = snprintf(p->env[i], sizeof old, "%s=%s%s%s", key, first ? folder : old,
                         old[0] != '\0' ? ":" : "", first ? old : folder);
        return n >= 0 && (size_t)n < sizeof old
                   ? status_ok()
                   : status_fail(msg, STATUS_LIMIT, "env: %s is too long", key);
    }
    return env_add(p, key, folder, msg);
}

/* Returns the value of a variable in the manifest, or NULL. */
static const char *manifest_variable(const struct function_spec *f, const char *key)
{
    for (size_t i = 0; i < f->env_count; i++) {
        if (strcmp(f->env[i].key, key) == 0) {
            return f->env[i].value;
        }
    }
    return nullptr;
}

/* What CDI files say comes last: the function's variables and ours are there already. */
static struct status gpu_env_fill(struct spec_parts *p, const struct gpu_edits *gpu,
                                  struct errmsg *msg)
{
    if (gpu->libcuda != nullptr && !env_has(p, "TRITON_LIBCUDA_PATH")) {
        /* Otherwise Triton runs ldconfig, which not every image has. */
        TRY(env_add(p, "TRITON_LIBCUDA_PATH", CELL_DRIVER_LIBRARIES, msg));
    }
    for (size_t i = 0; i < gpu->edits.env_count; i++) {
        const char *text = gpu->edits.env[i];
        char key[CDI_TEXT_BYTES_MAX + 1];
        const char *equals = strchr(text, '=');
        (void)snprintf(key, sizeof key, "%.*s", (int)(equals - text), text);
        if (!env_is_there(p, text)) {
            const bool moved = strcmp(key, "NVIDIA_CTK_LIBCUDA_DIR") == 0;
            TRY(env_add(p, key, moved ? CELL_DRIVER_LIBRARIES : equals + 1, msg));
        }
    }
    TRY(gpu->libraries ? env_extend(p, "LD_LIBRARY_PATH", CELL_DRIVER_LIBRARIES, false, msg)
                       : status_ok());
    return gpu->programs ? env_extend(p, "PATH", CELL_DRIVER_PROGRAMS, false, msg) : status_ok();
}

/* What the image's makers set, below the function's variables and ours. HOME depends on the user:
 * see image_settings.h. */
static struct status image_env_fill(struct spec_parts *p, const struct start *s, struct errmsg *msg)
{
    size_t room = IMAGE_ENV_BYTES_MAX;
    for (size_t i = 0; i < s->image_env_count; i++) {
        const char *text = s->image_env[i].text;
        const char *equals = strchr(text, '=');
        const size_t size = strlen(text);
        if (equals == nullptr || equals == text || strncmp(text, "HOME=", 5) == 0 ||
            env_is_there(p, text)) {
            continue;
        }
        if (size > room) {
            return status_fail(
                msg, STATUS_LIMIT,
                "the image's ENV values exceed %d KiB together; move the long ones into files",
                IMAGE_ENV_BYTES_MAX >> 10);
        }
        char key[CELL_VARIABLE_BYTES_MAX];
        (void)snprintf(key, sizeof key, "%.*s", (int)(equals - text), text);
        TRY(env_add(p, key, equals + 1, msg));
        room -= size;
    }
    return status_ok();
}

/* Adds those that are not there. */
static struct status env_add_missing(struct spec_parts *p, const struct pair *pairs, size_t count,
                                     struct errmsg *msg)
{
    for (size_t i = 0; i < count; i++) {
        if (!env_has(p, pairs[i].key)) {
            TRY(env_add(p, pairs[i].key, pairs[i].value, msg));
        }
    }
    return status_ok();
}

static bool wants_snapshot(const struct function_spec *f)
{
    return f->snapshot != nullptr && strcmp(f->snapshot, "memory") == 0;
}

static bool may_replace_hub_cache(const struct function_spec *f, const struct instance_place *place)
{
    return manifest_variable(f, "HF_HUB_CACHE") == nullptr && has_layer(place, LAYER_MODELS) &&
           f->builder == BUILDER_NONE;
}

/* Whether the hub's client may add files to the packaged models, and so needs a writable cache. */
static bool extends_models(const struct function_spec *f, const struct instance_place *place)
{
    static const char *const offline_words[] = {"1", "on", "yes", "true"}; /* as the client reads */
    const char *offline = manifest_variable(f, "HF_HUB_OFFLINE");
    if (offline == nullptr || !may_replace_hub_cache(f, place)) {
        return false;
    }
    for (size_t i = 0; i < countof(offline_words); i++) {
        if (strcasecmp(offline, offline_words[i]) == 0) {
            return false;
        }
    }
    return true;
}

static const char *writable_hub_cache(const struct function_spec *f)
{
    return f->disk_bytes > 0 ? SCRATCH_PATH "/huggingface-hub" : "/tmp/huggingface-hub";
}

/* Returns the image's HF_HUB_CACHE, or "". */
static const char *image_hub_cache(const struct start *s)
{
    static const char prefix[] = "HF_HUB_CACHE=";
    for (size_t i = 0; i < s->image_env_count; i++) {
        if (strncmp(s->image_env[i].text, prefix, strlen(prefix)) == 0) {
            return s->image_env[i].text + strlen(prefix);
        }
    }
    return "";
}

/* Adds the image's variables, and those for model libraries. A function's models override its
 * image's cache. Without egress, the Hugging Face client would retry each missing file for many
 * seconds. The telemetry of onnxruntime keeps a database open, which prevents a snapshot. */
static struct status image_and_hub_env_fill(struct spec_parts *p, const struct start *s,
                                            const struct instance_place *place, struct errmsg *msg)
{
    const bool extends = extends_models(s->spec, place);
    const struct pair cache = {.key = "HF_HUB_CACHE",
                               .value =
                                   extends ? writable_hub_cache(s->spec) : LAYER_MODELS_FOLDER};
    const struct pair replaced = {.key = HUB_CACHE_IMAGE_VARIABLE, .value = image_hub_cache(s)};
    const struct pair offline = {.key = "HF_HUB_OFFLINE", .value = "1"};
    const struct pair no_telemetry = {.key = "ORT_DISABLE_TELEMETRY", .value = "1"};
    if (has_layer(place, LAYER_MODELS)) {
        TRY(env_add_missing(p, &cache, 1, msg));
        TRY(env_add_missing(p, &offline, 1, msg));
    }
    if (p->spec.build_step != 0) { /* Each command brings the image's variables. */
        return status_ok();
    }
    if (may_replace_hub_cache(s->spec, place) && replaced.value[0] != '\0') {
        TRY(env_add_missing(p, &replaced, 1, msg));
    }
    TRY(image_env_fill(p, s, msg));
    struct image_variables implied;
    image_settings_variables(s, place, &implied);
    TRY(env_add_missing(p, implied.pairs, implied.count, msg));
    TRY(env_add_missing(p, &no_telemetry, wants_snapshot(s->spec) ? 1 : 0, msg));
    return s->spec->egress_count == 0 && !env_has(p, "HF_ENDPOINT")
               ? env_add_missing(p, &offline, 1, msg)
               : status_ok();
}

/* Tells the compilers of GPU kernels where to keep them. */
static struct status kernel_cache_env_fill(struct spec_parts *p, const struct function_spec *f,
                                           struct errmsg *msg)
{
    static const struct pair directories[] = {
        {.key = "CUDA_CACHE_PATH", .value = "cuda"},
        {.key = "FLASHINFER_WORKSPACE_BASE", .value = "flashinfer"},
        {.key = "TORCH_EXTENSIONS_DIR", .value = "torch_extensions"},
        {.key = "TORCHINDUCTOR_CACHE_DIR", .value = "inductor"},
        {.key = "TRITON_CACHE_DIR", .value = "triton"},
        {.key = "VLLM_CACHE_ROOT", .value = "vllm"},
    };
    const char *cache = spec_kernel_cache(f);
    if (cache == nullptr) {
        return status_ok();
    }
    for (size_t i = 0; i < countof(directories); i++) {
        char path[CELL_STRING_BYTES_MAX];
        (void)snprintf(path, sizeof path, "%s/%s", cache, directories[i].value);
        TRY(env_add_missing(p, &(struct pair){.key = directories[i].key, .value = path}, 1, msg));
    }
    return status_ok();
}

/* How the Python runner calls the handler. */
static struct status handler_env_fill(struct spec_parts *p, const struct function_spec *f,
                                      struct errmsg *msg)
{
    char batch[48];
    (void)snprintf(batch, sizeof batch, "%" PRIu32 " %" PRIu64, f->batch_max, f->batch_wait_ms);
    if (f->arguments != nullptr && f->arguments[0] != '\0') {
        TRY(env_add(p, "SKEP_ARGUMENTS", f->arguments, msg));
    }
    if (f->batch_max == 0) {
        return status_ok();
    }
    char retries[16];
    (void)snprintf(retries, sizeof retries, "%" PRIu32, f->retries_max);
    TRY(env_add(p, "SKEP_RETRIES", retries, msg));
    return env_add(p, "SKEP_BATCH", batch, msg);
}

static struct status secrets_env_fill(struct spec_parts *p, const struct function_spec *f,
                                      struct errmsg *msg)
{
    const struct pair variables = {.key = RUNNER_VARIABLES_VARIABLE,
                                   .value = RUNNER_VARIABLES_FILE};
    for (size_t i = 0; i < f->secrets_count; i++) {
        TRY(env_add_missing(p, &variables, f->secrets[i].variables ? 1 : 0, msg));
    }
    return status_ok();
}

static struct status apt_env_fill(struct spec_parts *p, struct errmsg *msg)
{
    struct apt_settings apt;
    apt_settings_read("/etc/apt", &apt);
    TRY(env_add(p, "SKEP_APT_MIRRORS", apt.mirrors, msg));
    return apt.proxy[0] != '\0' ? env_add(p, "SKEP_APT_PROXY", apt.proxy, msg) : status_ok();
}

/* Whether a proxy serves the socket and the base URLs. A Python handler calls its application
 * without one. The driver's state is saved only for process 1, so a handler with a GPU snapshot
 * must remain that process. */
static bool serves_calls(const struct start *s)
{
    const struct function_spec *f = s->spec;
    const bool saves_gpus = s->gpus_count > 0 && wants_snapshot(f);
    const bool is_python = strcmp(f->runtime, "python") == 0;
    return (is_python ? f->calls_count > 0 : nested_may_call(f)) &&
           (!saves_gpus || strcmp(f->runtime, "server") == 0);
}

static struct status calls_env_fill(struct spec_parts *p, const struct function_spec *f,
                                    struct errmsg *msg)
{
    char names[CELL_STRING_BYTES_MAX - sizeof RUNNER_CALLS_VARIABLE] = "";
    size_t used = 0;
    for (size_t i = 0; i < f->calls_count && used + strlen(f->calls[i].text) + 1 < sizeof names;
         i++) {
        used += (size_t)snprintf(names + used, sizeof names - used, "%s%s", i == 0 ? "" : ",",
                                 f->calls[i].text);
    }
    const struct pair variables[] = {{.key = RUNNER_API_VARIABLE, .value = RUNNER_API_SOCKET},
                                     {.key = RUNNER_CALLS_VARIABLE, .value = names}};
    return env_add_missing(p, variables, countof(variables), msg);
}

static struct status hook_env_fill(struct spec_parts *p, const char *prefix,
                                   const struct text *words, size_t count, struct errmsg *msg)
{
    for (size_t i = 0; i < count; i++) {
        char key[MANIFEST_ENV_KEY_BYTES_MAX + 1];
        (void)snprintf(key, sizeof key, "%s%zu", prefix, i);
        TRY(env_add(p, key, words[i].text, msg));
    }
    return status_ok();
}

/* For the instance that a snapshot is taken from. */
static struct status snapshot_env_fill(struct spec_parts *p, const struct function_spec *f,
                                       struct errmsg *msg)
{
    TRY(env_add(p, "SKEP_SNAPSHOT", "memory", msg));
    if (!spec_is_server(f)) {
        return status_ok();
    }
    char startup[24];
    (void)snprintf(startup, sizeof startup, "%" PRIu64, f->startup_timeout_ms);
    TRY(env_add(p, HOOK_STARTUP_VARIABLE, startup, msg));
    TRY(hook_env_fill(p, HOOK_BEFORE_SNAPSHOT_PREFIX, f->before_snapshot, f->before_snapshot_count,
                      msg));
    return hook_env_fill(p, HOOK_AFTER_RESTORE_PREFIX, f->after_restore, f->after_restore_count,
                         msg);
}

/* Names the instance's GPUs. */
static struct status devices_env_fill(struct spec_parts *p, const struct start *s,
                                      struct errmsg *msg)
{
    char gpus[MANIFEST_ENV_VALUE_BYTES_MAX + 1] = "";
    size_t used = 0;
    for (size_t i = 0; i < s->gpus_count && used < sizeof gpus; i++) {
        used += (size_t)snprintf(gpus + used, sizeof gpus - used, "%s%s", i == 0 ? "" : ",",
                                 s->gpus[i].text);
    }
    if (used >= sizeof gpus) {
        return status_fail(msg, STATUS_LIMIT, "env: the names of the GPUs are too long");
    }
    if (s->gpus_count > 0) {
        TRY(env_add(p, "SKEP_GPUS", gpus, msg));
        if (!env_has(p, "NVIDIA_VISIBLE_DEVICES")) {
            TRY(env_add(p, "NVIDIA_VISIBLE_DEVICES", gpus, msg));
        }
    }
    if (s->spec->gpu_share_millis != 0) {
        char share[UNIT_STRING_BYTES];
        unit_format(UNIT_FACTOR, s->spec->gpu_share_millis, share);
        TRY(env_add(p, "SKEP_GPU_SHARE", share, msg));
    }
    return status_ok();
}

static struct status loopback_env_fill(struct spec_parts *p, const struct function_spec *f,
                                       struct errmsg *msg)
{
    const char *hosts = manifest_variable(f, LOOPBACK_HOSTS_VARIABLE);
    if (hosts == nullptr) {
        return status_ok();
    }
    struct loopback_tls tls;
    TRY(loopback_tls_open(&tls, hosts, msg));
    const struct pair texts[] = {
        {.key = "_SKEP_LOOPBACK_CA", .value = tls.ca},
        {.key = "_SKEP_LOOPBACK_CERTIFICATE", .value = tls.certificate},
        {.key = "_SKEP_LOOPBACK_KEY", .value = tls.key},
    };
    const struct status s = env_add_missing(p, texts, countof(texts), msg);
    loopback_tls_close(&tls);
    return s;
}

static struct status env_fill(struct spec_parts *p, const struct start *s,
                              const struct instance_place *place, struct errmsg *msg)
{
    const struct function_spec *f = s->spec;
    for (size_t i = 0; i < f->env_count; i++) {
        TRY(env_add(p, f->env[i].key, f->env[i].value, msg));
    }
    char concurrency[16];
    char revision[DIGEST_STRING_BYTES];
    (void)snprintf(concurrency, sizeof concurrency, "%u", f->concurrency);
    digest_format(&s->revision, revision);
    char memory[24];
    char node[48];
    const uint64_t limit = spec_memory_limit_on(f, place->node_size);
    (void)snprintf(memory, sizeof memory, "%" PRIu64, limit);
    /* Node takes a quarter of the memory but 256 MiB at least, whatever there is. */
    (void)snprintf(node, sizeof node, "--max-old-space-size=%" PRIu64, (limit >> 20) * 3 / 4);
    const struct pair defaults[] = {
        {.key = "PATH", .value = "/usr/local/bin:/usr/bin:/bin"},
        {.key = "HOME", .value = "/tmp"},
        {.key = "LANG", .value = "C.UTF-8"},
        {.key = "NODE_OPTIONS", .value = node},
    };
    const struct pair ours[] = {
        {.key = "SKEP_FUNCTION", .value = f->name},
        {.key = "SKEP_INSTANCE", .value = p->spec.instance},
        {.key = "SKEP_REVISION", .value = revision},
        {.key = "SKEP_NODE", .value = place->node},
        {.key = "SKEP_CONCURRENCY", .value = concurrency},
        {.key = "SKEP_MEMORY", .value = memory},
    };
    const struct pair of_step[] = {
        {.key = STEP_VARIABLE, .value = "1"},
        {.key = "SKEP_MEMORY", .value = memory},
        {.key = "PATH", .value = STEP_OWN_LIST},
        {.key = "PYTHONPATH", .value = STEP_OWN_LIST},
        {.key = "LD_LIBRARY_PATH", .value = STEP_OWN_LIST},
    };
    const bool is_step = p->spec.build_step != 0;
    if (place->park) {
        TRY(snapshot_env_fill(p, f, msg));
    }
    TRY(handler_env_fill(p, f, msg));
    TRY(secrets_env_fill(p, f, msg));
    TRY(loopback_env_fill(p, f, msg));
    TRY(f->builder != BUILDER_NONE && f->egress_count > 0 ? apt_env_fill(p, msg) : status_ok());
    if (!is_step && f->stop_grace_ms != 0 && strcmp(f->runtime, "command") == 0) {
        char grace[24];
        (void)snprintf(grace, sizeof grace, "%" PRIu64, f->stop_grace_ms);
        TRY(env_add(p, "SKEP_STOP_GRACE_MS", grace, msg));
    }
    if (f->web_connections != 0) {
        char connections[16];
        (void)snprintf(connections, sizeof connections, "%u", f->web_connections);
        TRY(env_add(p, "SKEP_CONNECTIONS", connections, msg));
    }
    if (f->web_port != 0) {
        char port[16];
        (void)snprintf(port, sizeof port, "%u", f->web_port);
        TRY(env_add(p, "SKEP_WEB_PORT", port, msg));
    }
    if (f->web && strcmp(f->runtime, "python") == 0) {
        const bool told = f->web_as != nullptr && f->web_as[0] != '\0';
        TRY(env_add(p, "SKEP_WEB", told ? f->web_as : "request", msg));
        char idle[24];
        (void)snprintf(idle, sizeof idle, "%" PRIu64, f->web_idle_ms);
        TRY(f->web_idle_ms != 0 ? env_add(p, "SKEP_WEB_IDLE_MS", idle, msg) : status_ok());
    }
    if (f->web_ready != nullptr && f->web_ready[0] != '\0') {
        TRY(env_add(p, "SKEP_READY", f->web_ready, msg));
    }
    if (spec_health_lasts(f) && f->web_ready != nullptr && f->web_ready[0] == '/') {
        char interval[16];
        (void)snprintf(interval, sizeof interval, "%d", PROBE_INTERVAL_MS);
        TRY(env_add(p, "SKEP_PROBE_MS", interval, msg));
    }
    if (serves_calls(s) && !is_step && s->hold != HOLD_EXEC) {
        TRY(calls_env_fill(p, f, msg));
    }
    TRY(devices_env_fill(p, s, msg));
    TRY(is_step ? env_add_missing(p, of_step, countof(of_step), msg)
                : env_add_missing(p, ours, countof(ours), msg));
    TRY(image_and_hub_env_fill(p, s, place, msg));
    TRY(kernel_cache_env_fill(p, f, msg));
    TRY(is_step ? status_ok() : env_add_missing(p, defaults, countof(defaults), msg));
    return place->gpu != nullptr ? gpu_env_fill(p, place->gpu, msg) : status_ok();
}

static struct status text_fill(char *to, size_t size, const char *from, const char *what,
                               struct errmsg *msg)
{
    int n = snprintf(to, size, "%s", from);
    if (n < 0 || (size_t)n >= size) {
        return status_fail(msg, STATUS_LIMIT, "%s is too long", what);
    }
    return status_ok();
}

static struct status net_fill(struct spec_parts *p, const struct instance_place *place,
                              struct errmsg *msg)
{
    if (place->netns != nullptr) {
        TRY(text_fill(p->spec.netns, sizeof p->spec.netns, place->netns,
                      "the network namespace's path", msg));
    }
    if (place->resolv == nullptr || place->resolv[0] == '\0') {
        return status_ok();
    }
    struct cell_mount *m = &p->mounts[p->spec.mounts_count++];
    TRY(text_fill(m->source, CELL_STRING_BYTES_MAX, place->resolv, "the resolver's path", msg));
    return text_fill(m->target, CELL_STRING_BYTES_MAX, INSTANCE_RESOLV_FILE,
                     "the resolver's target", msg);
}

/* The first layer of a kind becomes the mount, unless the code is there. An overlay refuses the
 * same directory twice, and the lower one would add nothing. */
static struct status layer_add(struct cell_spec *spec, const char *source, const char *target,
                               struct errmsg *msg)
{
    static_assert((int)LAYERS_MAX <= (int)CELL_LAYERS_MAX, "a cell takes a function's layers");
    bool below = false;
    for (size_t i = 0; i < spec->mounts_count + spec->layers_count; i++) {
        const struct cell_mount *m =
            i < spec->mounts_count ? &spec->mounts[i] : &spec->layers[i - spec->mounts_count];
        if (strcmp(m->target, target) == 0 && strcmp(m->source, source) == 0) {
            return status_ok();
        }
        below = below || strcmp(m->target, target) == 0;
    }
    if (!below && spec->mounts_count == CELL_MOUNTS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "more than %d mounts", CELL_MOUNTS_MAX);
    }
    struct cell_mount *m =
        below ? &spec->layers[spec->layers_count++] : &spec->mounts[spec->mounts_count++];
    TRY(text_fill(m->source, sizeof m->source, source, "a layer's path", msg));
    return text_fill(m->target, sizeof m->target, target, "its target", msg);
}

/* After env_fill. */
static struct status layers_fill(struct spec_parts *p, const struct function_spec *f,
                                 const struct instance_place *place, struct errmsg *msg)
{
    for (enum layer_kind kind = LAYER_KINDS; kind-- > 0;) {
        const char *folder = kind == LAYER_FILES ? spec_code_folder(f) : layer_places[kind].folder;
        for (size_t k = 0; k < place->layers_count; k++) {
            if (layer_kind_find(place->layers[k].key) == kind) {
                TRY(layer_add(&p->spec, place->layers[k].value, folder, msg));
            }
        }
        if (has_layer(place, kind) && layer_places[kind].programs != nullptr) {
            TRY(env_extend(p, "PATH", layer_places[kind].programs, true, msg));
        }
    }
    if (has_layer(place, LAYER_CONDA) && !env_has(p, "CONDA_PREFIX")) {
        TRY(env_add(p, "CONDA_PREFIX", LAYER_CONDA_FOLDER, msg));
    }
    return status_ok();
}

static bool is_python_command(const struct text *words, size_t count)
{
    return count > 0 && strcmp(words[0].text, "python") == 0;
}

/* After layers_fill. agent/runners/python/skep_site.py reads these variables. */
static struct status python_env_fill(struct spec_parts *p, const struct function_spec *f,
                                     const struct instance_place *place, struct errmsg *msg)
{
    const bool has_image = f->image != nullptr && f->image[0] != '\0';
    const bool hides = f->packages_isolated && !has_image && !has_layer(place, LAYER_CONDA);
    const bool has_packages = has_layer(place, LAYER_PYTHON);
    if (hides || (has_image && strcmp(f->runtime, "python") == 0)) {
        TRY(env_add(p, "SKEP_NODE_PACKAGES", hides ? "hidden" : "none", msg));
    }
    if (hides || has_packages) {
        TRY(env_extend(p, "PYTHONPATH", RUNNER_FILES_FOLDER "/site", false, msg));
    }
    TRY(has_packages ? env_extend(p, "PYTHONPATH", LAYER_PYTHON_FOLDER, false, msg) : status_ok());
    const bool runs_python = is_python_command(f->server, f->server_count) ||
                             is_python_command(f->command, f->command_count) ||
                             is_python_command(f->before_snapshot, f->before_snapshot_count) ||
                             is_python_command(f->after_restore, f->after_restore_count);
    return hides || has_packages || runs_python
               ? env_extend(p, "PATH", RUNNER_FILES_FOLDER "/bin", false, msg)
               : status_ok();
}

/* The node's own skep, with the programs and libraries that an archive brings for it. */
static struct status builder_fill(struct spec_parts *p, const struct function_spec *f,
                                  struct errmsg *msg)
{
    static const char *const parts[] = {"/bin/skep", "/lib/skep"};
    char prefix[PATH_MAX] = "";
    (void)host_own_prefix(prefix);
    for (size_t i = 0; i < countof(parts); i++) {
        struct cell_mount *m = &p->mounts[p->spec.mounts_count];
        const int size = snprintf(m->source, sizeof m->source, "%s%s", prefix, parts[i]);
        if ((size_t)size < sizeof m->source && access(m->source, X_OK) == 0) {
            (void)snprintf(m->target, sizeof m->target, BUILDER_PREFIX "%s", parts[i]);
            p->spec.mounts_count++;
        } else if (i == 0) {
            return status_fail(msg, STATUS_UNSUPPORTED,
                               "a deploy in the cluster needs the program skep beside skep-agent");
        }
    }
    return env_add(p, BUILDER_VARIABLE, builder_name(f->builder), msg);
}

static struct status volumes_fill(struct spec_parts *p, const struct instance_place *place,
                                  struct errmsg *msg)
{
    if (p->spec.mounts_count + place->volumes_count > CELL_MOUNTS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "more than %d mounts", CELL_MOUNTS_MAX);
    }
    for (size_t i = 0; i < place->volumes_count; i++) {
        p->mounts[p->spec.mounts_count++] = place->volumes[i];
    }
    p->spec.file_bytes_max = place->file_bytes_max;
    return status_ok();
}

static struct status path_fill(struct cell_mount *to, const struct cdi_path *from,
                               struct errmsg *msg)
{
    TRY(text_fill(to->source, CELL_STRING_BYTES_MAX, from->outside, "a GPU's path", msg));
    return text_fill(to->target, CELL_STRING_BYTES_MAX, from->inside, "a GPU's path", msg);
}

static struct status gpu_fill(struct spec_parts *p, const struct gpu_edits *gpu, struct errmsg *msg)
{
    const struct cdi_edits *e = &gpu->edits;
    struct cell_spec *spec = &p->spec;
    if (e->mounts_count + spec->mounts_count > CELL_MOUNTS_MAX ||
        e->nodes_count > CELL_DEVICES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "GPU: %zu mounts and %zu nodes, at most %zu and %d",
                           e->mounts_count, e->nodes_count, CELL_MOUNTS_MAX - spec->mounts_count,
                           CELL_DEVICES_MAX);
    }
    for (size_t i = 0; i < e->mounts_count; i++) {
        TRY(path_fill(&p->mounts[spec->mounts_count++], &e->mounts[i], msg));
    }
    for (size_t i = 0; i < e->nodes_count; i++) {
        TRY(path_fill(&p->devices[spec->devices_count++], &e->nodes[i], msg));
    }
    for (size_t i = 0; i < gpu->links_count; i++) {
        TRY(path_fill(&spec->driver_links[spec->driver_links_count++], &gpu->links[i], msg));
    }
    spec->driver_branch = gpu->compat_driver;
    spec->devices = p->devices;
    spec->gpu = e->nodes_count > 0;
    return status_ok();
}

struct program {
    const struct text *words;
    size_t count;
    const char *workdir; /* NULL: the cell's */
};

/* A server or a command without a program is its image's entry point. */
static struct program program_of(const struct start *s)
{
    const struct function_spec *f = s->spec;
    const bool is_job = strcmp(f->runtime, "command") == 0 && f->command_count == 0;
    if (strcmp(f->runtime, "server") != 0 && !is_job) {
        return (struct program){f->command, f->command_count, nullptr};
    }
    if (f->server_count > 0) {
        return (struct program){f->server, f->server_count, nullptr};
    }
    const bool has_workdir = s->image_workdir != nullptr && s->image_workdir[0] == '/';
    return (struct program){s->image_entrypoint, s->image_entrypoint_count,
                            has_workdir ? s->image_workdir : "/"};
}

void instance_sizes_fill(struct cell_spec *spec, const struct function_spec *f,
                         struct node_size node)
{
    spec->node_memory_bytes = node.memory_bytes;
    spec->memory_bytes = spec_memory_limit_on(f, node);
    const bool may_grow = f->memory_limit_bytes != 0 || spec->memory_bytes > f->memory_bytes;
    spec->memory_request_bytes = may_grow ? f->memory_bytes : 0;
    spec->memory_default = may_grow && (f->sizes_omitted & SIZE_MEMORY) != 0;
    spec->cpu_millis = f->cpu_millis;
    spec->cpu_seen_millis = spec_cpu_seen_on(f, node);
    spec->tmp_bytes = spec_tmp_bytes_on(f, node);
}

static struct status root_fill(struct cell_spec *spec, const struct instance_place *place,
                               struct errmsg *msg)
{
    spec->writable_root = place->writable_root;
    spec->root_layers = place->root_layers;
    spec->root_layers_count = place->root_layers_count;
    spec->step_mounts = place->step_mounts;
    spec->step_mounts_count = place->step_mounts_count;
    spec->id_ranges_first = place->id_ranges_first;
    spec->id_ranges_count = place->id_ranges_count;
    return text_fill(spec->root_disk, sizeof spec->root_disk,
                     place->root_disk == nullptr ? "" : place->root_disk, "the scratch disk's path",
                     msg);
}

/* Without the code, the runners are the first mount. Packages also need their usual path. */
static void step_runners_move(struct cell_spec *spec, const struct instance_place *place)
{
    if (place->layers_count > 0) {
        spec->mounts[spec->mounts_count++] = spec->mounts[0];
    }
    (void)snprintf(spec->mounts[0].target, sizeof spec->mounts[0].target, STEP_RUNNERS_FOLDER);
}

static struct status spec_fill(struct spec_parts *p, const struct start *s,
                               const struct instance_place *place, struct errmsg *msg)
{
    const struct function_spec *f = s->spec;
    struct cell_spec *spec = &p->spec;
    spec->mounts = p->mounts;
    spec->mounts_count = 2;
    spec->env = p->env;
    spec->build_step = f->builder == BUILDER_STEP;
    id_format(s->instance, INSTANCE_PREFIX, spec->instance);
    TRY(text_fill(spec->hostname, sizeof spec->hostname, place->node, "the node's name", msg));
    TRY(text_fill(spec->root, sizeof spec->root, place->root == nullptr ? "" : place->root,
                  "cells.root", msg));
    TRY(root_fill(spec, place, msg));
    TRY(text_fill(spec->etc, sizeof spec->etc, place->etc == nullptr ? "" : place->etc, "cells.etc",
                  msg));
    TRY(text_fill(p->mounts[0].source, CELL_STRING_BYTES_MAX, place->code, "the code's path", msg));
    TRY(text_fill(p->mounts[0].target, CELL_STRING_BYTES_MAX, spec_code_folder(f),
                  "the code's target", msg));
    TRY(text_fill(p->mounts[1].source, CELL_STRING_BYTES_MAX, place->runners, "the runners' path",
                  msg));
    TRY(text_fill(p->mounts[1].target, CELL_STRING_BYTES_MAX, RUNNER_FILES_FOLDER,
                  "the runners' target", msg));
    TRY(text_fill(spec->workdir, sizeof spec->workdir, spec_code_folder(f), "the working directory",
                  msg));
    TRY(text_fill(spec->cgroup, sizeof spec->cgroup, place->cgroup, "the cgroup's path", msg));
    TRY(net_fill(p, place, msg));
    TRY(text_fill(spec->runsc, sizeof spec->runsc, place->runsc == nullptr ? "" : place->runsc,
                  "gvisor.program", msg));
    TRY(text_fill(spec->platform, sizeof spec->platform,
                  place->platform == nullptr ? "" : place->platform, "the platform", msg));
    instance_sizes_fill(spec, f, place->node_size);
    if (place->park && place->runsc != nullptr && place->runsc[0] != '\0') {
        spec->memory_bytes *= 2; /* What runsc writes of it is memory of the same sandbox. */
    }
    spec->cpu_later = place->cpu_later || f->cpu_limit_millis != 0;
    spec->pids_max = f->processes_max != 0 ? f->processes_max : MANIFEST_PROCESSES_DEFAULT;
    spec->pids_max *= f->gpu_count > 1 ? f->gpu_count : 1;        /* Each GPU has its own worker. */
    const uint32_t threads = f->concurrency + f->web_connections; /* the runner's */
    spec->pids_max += threads > 1 ? threads : 0;
    /* For a stop in order. The agent kills earlier what it ends by force. */
    uint64_t stop_ms = f->stop_grace_ms + CELL_STOP_MARGIN_MS;
    spec->stop_ms = stop_ms > CELL_STOP_MS_LEAST ? (uint32_t)stop_ms : CELL_STOP_MS_LEAST;
    spec->tmp_exec = f->tmp_exec;
    spec->terminal = f->terminal;
    if (f->terminal) {
        terminal_limit_raise(TERMINAL_SETTINGS);
    }
    spec->interfaces = f->interfaces || s->gpus_count > 0;
    if (place->gpu != nullptr) {
        TRY(gpu_fill(p, place->gpu, msg));
    }
    spec->gpu_simulated = s->gpus_count > 0 && spec->gpu == 0;
    TRY(volumes_fill(p, place, msg));
    TRY(env_fill(p, s, place, msg));
    TRY(builder_runs_skep(f->builder) ? builder_fill(p, f, msg) : layers_fill(p, f, place, msg));
    TRY(image_settings_apply(s, place, spec, msg));
    TRY(python_env_fill(p, f, place, msg));
    if (spec->build_step != 0) {
        step_runners_move(spec, place);
    }
    return status_ok();
}

bool spec_watches_volume(const struct volume_use *v)
{
    return !volume_is_cache(v) || !v->exec || strcmp(v->cache, "kernels") != 0;
}

bool spec_has_secret_files(const struct function_spec *spec)
{
    for (size_t i = 0; i < spec->secrets_count; i++) {
        if (spec->secrets[i].env[0] == '\0') {
            return true;
        }
    }
    return false;
}

/* A name is looked for on the cell's PATH. */
static const char *python_of(const struct function_spec *f, const struct instance_place *place,
                             char own[HOST_PYTHON_BYTES])
{
    if (f->python != nullptr && f->python[0] != '\0') {
        return f->python;
    }
    if (has_layer(place, LAYER_CONDA)) {
        return LAYER_CONDA_FOLDER "/bin/python3";
    }
    if (f->image != nullptr && f->image[0] != '\0') {
        return "python3";
    }
    return strcmp(f->runtime, "python") != 0 ? nullptr : host_python(own);
}

/* Has the program start behind agent/runners/command/hub_cache.h. The cell borrows `words`. */
static struct status hub_cache_args_fill(struct cell_spec *spec, const char *cache,
                                         char *words[static CELL_ARGS_MAX], struct errmsg *msg)
{
    const char *const head[HUB_CACHE_WORDS] = {RUNNER_FILES_FOLDER "/skep-command-runner",
                                               RUNNER_HUB_CACHE_OPTION, cache};
    const size_t count = countof(head);
    if (count + spec->args_count > CELL_ARGS_MAX) {
        return status_fail(
            msg, STATUS_LIMIT,
            "command: %zu words too many for a writable hub cache; move them into a script",
            count + spec->args_count - CELL_ARGS_MAX);
    }
    memcpy(words, head, sizeof head);
    memcpy(words + count, spec->args, spec->args_count * sizeof *words);
    spec->args = words;
    spec->args_count += count;
    return status_ok();
}

static struct status spec_write(struct spec_parts *p, const struct start *s,
                                const struct instance_place *place, uint32_t uid, int *fd,
                                struct errmsg *msg)
{
    TRY(spec_fill(p, s, place, msg));
    p->spec.gpu |= place->gpu_files;
    if (workstation_spec_applies(s)) {
        workstation_spec_fill(&p->spec, s->spec);
    }
    p->spec.uid = uid;
    p->spec.walls_not_needed = place->walls_not_needed;
    p->spec.io_bps = place->io_bps;
    p->spec.secret_files = p->spec.build_step == 0 && spec_has_secret_files(s->spec);
    p->spec.secrets_follow = place->secrets_follow;
    p->spec.secrets_watched = place->secrets_watched;
    if (place->log_seal != nullptr) {
        logring_seal_format(place->log_seal, p->spec.log_seal);
    }
    if (s->journal) {
        char revision[DIGEST_STRING_BYTES];
        digest_format(&s->revision, revision);
        (void)snprintf(p->spec.journal_function, sizeof p->spec.journal_function, "%s",
                       s->spec->name);
        (void)snprintf(p->spec.journal_revision, sizeof p->spec.journal_revision, "%.12s",
                       revision);
    }
    const struct program program = program_of(s);
    const char *words[RUNNER_ARGS_MAX + 1] = {nullptr};
    if (program.count > RUNNER_ARGS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "command: more than %d words", RUNNER_ARGS_MAX);
    }
    for (size_t i = 0; i < program.count; i++) {
        words[i] = program.words[i].text;
    }
    char python[HOST_PYTHON_BYTES];
    const struct runner_recipe recipe = {
        .runtime = s->spec->runtime,
        .handler = s->spec->handler,
        .command = program.count > 0 ? words : nullptr,
        .command_count = program.count,
        .code = spec_code_folder(s->spec),
        .workdir = program.workdir != nullptr ? program.workdir : p->spec.workdir,
        .python = python_of(s->spec, place, python),
        .has_calls = serves_calls(s),
    };
    struct runner_args args = {};
    TRY(runner_args_make(&recipe, &args, msg));
    /* runsc has a restorer of its own, and wants to hear what the sandbox ran. */
    bool by_us = place->restore && p->spec.runsc[0] == '\0';
    const char *own = by_us                     ? RUNNER_FILES_FOLDER "/skep-restore"
                      : s->hold != HOLD_EXEC    ? nullptr
                      : p->spec.build_step != 0 ? STEP_RUNNERS_FOLDER "/skep-exec-runner"
                                                : RUNNER_FILES_FOLDER "/skep-exec-runner";
    char *alone[] = {(char *)(uintptr_t)own, (char *)(uintptr_t)WORKSTATION_OPTION};
    const size_t alone_count = p->spec.workstation != 0 && p->spec.runsc[0] == '\0' ? 2 : 1;
    p->spec.args = own != nullptr ? alone : args.items;
    p->spec.args_count = own != nullptr ? alone_count : args.count;
    p->spec.restore = place->restore;
    p->spec.park = place->park;
    for (size_t i = 0; i < s->spec->volumes_count; i++) {
        p->spec.notes_lookups |= place->park && spec_watches_volume(&s->spec->volumes[i]);
    }
    struct status status = status_ok();
    char *with_cache[CELL_ARGS_MAX];
    const bool has_image = place->root != nullptr && place->root[0] != '\0';
    /* The image may have models too. A command that is too long for the words runs without them. */
    const bool joins_models = has_image && may_replace_hub_cache(s->spec, place) &&
                              p->spec.args_count + HUB_CACHE_WORDS <= CELL_ARGS_MAX;
    /* A snapshot has the cache already. */
    if ((joins_models || extends_models(s->spec, place)) && !by_us) {
        status = hub_cache_args_fill(&p->spec, writable_hub_cache(s->spec), with_cache, msg);
    }
    if (status_is_ok(status)) {
        status = cell_spec_memory(&p->spec, fd, msg);
    }
    runner_args_close(&args);
    return status;
}

struct status instance_files_write(const char *folder, const struct start *s,
                                   const struct instance_place *place,
                                   const struct instance_meta *meta, int *spec_fd,
                                   struct errmsg *msg)
{
    AUTO_CLOSE int fd = -1;
    struct spec_parts *p = mem_zalloc(1, sizeof *p);
    if (p == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    bool gpus = s->gpus_count > 0;
    p->mounts =
        mem_zalloc(gpus ? CELL_MOUNTS_MAX : MOUNTS_PLAIN + place->volumes_count, sizeof *p->mounts);
    p->devices = gpus ? mem_zalloc(CELL_DEVICES_MAX, sizeof *p->devices) : nullptr;
    p->spec.layers = mem_zalloc(place->layers_count, sizeof *p->spec.layers);
    p->spec.driver_links = mem_zalloc(place->gpu != nullptr ? place->gpu->links_count : 0,
                                      sizeof *p->spec.driver_links);
    const bool allocated = p->mounts != nullptr && p->spec.layers != nullptr &&
                           p->spec.driver_links != nullptr && (!gpus || p->devices != nullptr);
    struct status status = allocated ? spec_write(p, s, place, meta->uid, &fd, msg)
                                     : status_fail(msg, STATUS_NOMEM, "out of memory");
    mem_free(p->spec.driver_links);
    mem_free(p->mounts);
    mem_free(p->spec.layers);
    mem_free(p->devices);
    mem_wipe(p, offsetof(struct spec_parts, env_text) + p->spec.env_count * sizeof p->env_text[0]);
    mem_free(p);
    TRY(status);
    TRY(instance_meta_write(folder, meta, msg));
    *spec_fd = fd_steal(&fd);
    return status_ok();
}
