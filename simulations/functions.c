#include "simulations/functions.h"

#include "common/function/manifest_limits.h"
#include "common/manifest/load.h"
#include "scheduler/state/values/function_spec.h"

#include <stdarg.h>
#include <string.h>

const struct function functions[FUNCTIONS_COUNT] = {
    {.name = "fast",
     .phi = true,
     .cpu_millis = 100,
     .memory_mib = 64,
     .scale_max = 20,
     .concurrency = 4,
     .queue_max = 200,
     .idle_ms = 2000,
     .timeout_ms = 5000,
     .startup_timeout_ms = 3000,
     .start_ms_min = 5,
     .start_ms_max = 80,
     .run_us_min = 300,
     .run_us_max = 20000},
    {.name = "slow",
     .cpu_millis = 250,
     .memory_mib = 128,
     .scale_max = 12,
     .concurrency = 1,
     .queue_max = 50,
     .idle_ms = 1500,
     .timeout_ms = 8000,
     .startup_timeout_ms = 3000,
     .start_ms_min = 100,
     .start_ms_max = 900,
     .run_us_min = 100000,
     .run_us_max = 900000},
    {.name = "flaky",
     .phi = true,
     .cpu_millis = 150,
     .memory_mib = 64,
     .scale_max = 10,
     .concurrency = 2,
     .queue_max = 100,
     .idle_ms = 1000,
     .timeout_ms = 4000,
     .startup_timeout_ms = 2000,
     .start_ms_min = 10,
     .start_ms_max = 200,
     .run_us_min = 1000,
     .run_us_max = 60000,
     .fails = 150,
     .crashes = 40,
     .hangs = 10,
     .retries = 3,
     .backoff_ms_min = 100,
     .backoff_ms_max = 1000},
    {.name = "stuck",
     .cpu_millis = 100,
     .memory_mib = 32,
     .scale_max = 8,
     .concurrency = 3,
     .queue_max = 20,
     .idle_ms = 1000,
     .timeout_ms = 700,
     .startup_timeout_ms = 1500,
     .start_ms_min = 10,
     .start_ms_max = 300,
     .run_us_min = 1000,
     .run_us_max = 100000,
     .hangs = 60,
     .retries = 1,
     .backoff_ms_min = 50,
     .backoff_ms_max = 50,
     .running_max = 4},
    {.name = "stillborn",
     .cpu_millis = 100,
     .memory_mib = 32,
     .scale_max = 6,
     .concurrency = 2,
     .queue_max = 40,
     .idle_ms = 800,
     .timeout_ms = 6000,
     .startup_timeout_ms = 800,
     .start_ms_min = 20,
     .start_ms_max = 400,
     .run_us_min = 1000,
     .run_us_max = 30000,
     .start_fails = 300,
     .start_hangs = 50},
    {.name = "warm",
     .cpu_millis = 100,
     .memory_mib = 48,
     .scale_min = 3,
     .scale_max = 10,
     .concurrency = 2,
     .queue_max = 50,
     .idle_ms = 1000,
     .timeout_ms = 5000,
     .startup_timeout_ms = 3000,
     .start_ms_min = 20,
     .start_ms_max = 300,
     .run_us_min = 1000,
     .run_us_max = 50000},
    {.name = "big",
     .cpu_millis = 900,
     .memory_mib = 400,
     .scale_max = 6,
     .concurrency = 1,
     .queue_max = 10,
     .idle_ms = 500,
     .timeout_ms = 6000,
     .startup_timeout_ms = 3000,
     .start_ms_min = 50,
     .start_ms_max = 400,
     .run_us_min = 20000,
     .run_us_max = 300000,
     .zone = "a"},
    {.name = "narrow",
     .phi = true,
     .cpu_millis = 50,
     .memory_mib = 16,
     .scale_max = 4,
     .concurrency = 4,
     .queue_max = 50,
     .idle_ms = 1000,
     .timeout_ms = 3000,
     .startup_timeout_ms = 3000,
     .retries = 2,
     .backoff_ms_min = 200,
     .backoff_ms_max = 2000,
     .running_max = 3,
     .poison_max = 2,
     .start_ms_min = 5,
     .start_ms_max = 100,
     .run_us_min = 1000,
     .run_us_max = 200000,
     .fails = 30,
     .crashes = 20},
};

#define RESIDENT(text, count, cpu, mib)                                                            \
    .name = (text), .cpu_millis = (cpu), .memory_mib = (mib), .scale_min = (count),                \
    .scale_max = (count), .concurrency = 1, .queue_max = 1, .idle_ms = 1000, .timeout_ms = 5000,   \
    .startup_timeout_ms = 3000, .start_ms_min = 10, .start_ms_max = 300

const struct function residents[RESIDENTS_COUNT] = {
    {RESIDENT("wide", 28, 100, 64), .spread = "rack"},
    {RESIDENT("single", 40, 200, 32), .shuns = "single"},
    {RESIDENT("cat", 30, 150, 100), .shuns = "dog"},
    {RESIDENT("dog", 30, 300, 50)},
    /* These want more than there is, and partly the same. */
    {RESIDENT("store", 40, 1500, 700), .disk = "ssd", .priority = 3},
    {RESIDENT("index", 12, 500, 900), .disk = "ssd", .zone = "b", .priority = 7},
    {RESIDENT("train", 4, 400, 200), .gpu_count = 2, .priority = 8},
    {RESIDENT("infer", 14, 50, 32), .gpu_count = 1, .gpu_share_millis = 300},
    {RESIDENT("render", 40, 200, 64), .gpu_count = 1, .priority = 2},
    /* These fit nowhere. */
    {RESIDENT("giant", 2, 64000, 64), .priority = 9},
    {RESIDENT("stranger", 2, 100, 64), .zone = "c"},
};

void function_parse(struct world *w, struct arena *a, struct function *out, const char *format, ...)
{
    char yaml[1024];
    struct errmsg msg = {.text = ""};
    struct function_spec *spec = mem_must(arena_zalloc(a, 1, sizeof *spec));
    va_list args;
    va_start(args, format);
    (void)vsnprintf(yaml, sizeof yaml, format, args);
    va_end(args);
    world_trace(w, "manifest %s", yaml);
    CHECK(status_is_ok(manifest_parse(MANIFEST_FILE, bytes_of(yaml, strlen(yaml)), a, spec, &msg)));
    const bool spreads = spec->spread != nullptr && spec->spread[0] != '\0';
    *out = (struct function){.name = spec->name,
                             .drawn = spec,
                             .cpu_millis = spec->cpu_millis,
                             .memory_mib = (uint32_t)(spec->memory_bytes >> 20),
                             .disk_mib = (uint32_t)(spec->disk_bytes >> 20),
                             .directory = spec->volumes_count > 0,
                             .spread = spreads ? spec->spread : nullptr,
                             .gpu_count = spec->gpu_count,
                             .gpu_share_millis = spec->gpu_share_millis,
                             .priority =
                                 spec->priority != 0 ? spec->priority : MANIFEST_PRIORITY_DEFAULT,
                             .scale_min = spec->scale_min,
                             .scale_max = spec->scale_max,
                             .concurrency = spec->concurrency,
                             .idle_ms = spec->idle_auto ? 0 : (uint32_t)spec->idle_ms,
                             .timeout_ms = (uint32_t)spec->timeout_ms,
                             .startup_timeout_ms = (uint32_t)spec->startup_timeout_ms,
                             .backoff_ms_max = (uint32_t)spec->retry_cap_ms,
                             .start_fails = 50,
                             .start_hangs = 10,
                             .fails = 50,
                             .crashes = 10,
                             .hangs = 10,
                             .tree = out->tree};
}

const struct function *function_find(const struct world *w, const char *name)
{
    for (size_t i = 0; i < w->functions_count; i++) {
        if (strcmp(w->functions[i].name, name) == 0) {
            return &w->functions[i];
        }
    }
    for (size_t i = 0; i < RESIDENTS_COUNT; i++) {
        if (strcmp(residents[i].name, name) == 0) {
            return &residents[i];
        }
    }
    return nullptr;
}

struct digest function_revision(const struct function *f, uint32_t version)
{
    struct digest d;
    uint64_t h = UINT64_C(0xcbf29ce484222325);
    for (const char *p = f->name; *p != '\0'; p++) {
        h = (h ^ (uint8_t)*p) * UINT64_C(0x100000001b3);
    }
    for (size_t i = 0; i < sizeof d.v; i++) {
        h = (h ^ version ^ i) * UINT64_C(0x100000001b3);
        d.v[i] = (uint8_t)(h >> 32);
    }
    return d;
}

uint32_t function_canary_version(const struct function *f, const struct digest *revision)
{
    for (uint32_t version = VERSION_CANARY; version < VERSION_CANARY + CANARY_VERSIONS; version++) {
        const struct digest d = function_revision(f, version);
        if (digest_compare(&d, revision) == 0) {
            return version;
        }
    }
    return 0;
}

static void placement_fill(const struct function *f, struct arena *a, struct function_spec *out)
{
    out->require = mem_must(arena_zalloc(a, 2, sizeof *out->require));
    if (f->zone != nullptr) {
        out->require[out->require_count++] = (struct pair){.key = "zone", .value = f->zone};
    }
    if (f->disk != nullptr) {
        out->require[out->require_count++] = (struct pair){.key = "disk", .value = f->disk};
    }
    if (f->shuns != nullptr) {
        out->anti_affinity = mem_must(arena_zalloc(a, 1, sizeof *out->anti_affinity));
        out->anti_affinity[out->anti_affinity_count++].text = f->shuns;
    }
    out->spread = f->spread;
    out->priority = f->priority;
    out->gpu_count = f->gpu_count;
    out->gpu_share_millis = f->gpu_share_millis;
}

static void fixed_fill(const struct function *f, struct arena *a, struct function_spec *out)
{
    *out = (struct function_spec){.name = f->name,
                                  .runtime = "c",
                                  .handler = "handler",
                                  .cpu_millis = f->cpu_millis,
                                  .memory_bytes = (uint64_t)f->memory_mib << 20,
                                  .processes_max = 16,
                                  .scale_min = f->scale_min,
                                  .scale_max = f->scale_max,
                                  .concurrency = f->concurrency,
                                  .idle_ms = f->idle_ms,
                                  .queue_max = f->queue_max,
                                  .timeout_ms = f->timeout_ms,
                                  .startup_timeout_ms = f->startup_timeout_ms,
                                  .retries_max = f->retries,
                                  .retry_backoff_ms = f->backoff_ms_min,
                                  .retry_factor_milli = 2000,
                                  .retry_cap_ms = f->backoff_ms_max,
                                  .running_max = f->running_max,
                                  .poison_max = f->poison_max};
    placement_fill(f, a, out);
}

static void drawn_fill(const struct function *f, uint32_t version, struct function_spec *out)
{
    *out = *f->drawn;
    if (version == VERSION_LAST) {
        out->idle_auto = false;
        out->idle_ms = 1000;
    }
}

void function_spec(const struct function *f, uint32_t version, struct arena *a,
                   struct function_spec *out)
{
    if (f->drawn != nullptr) {
        drawn_fill(f, version, out);
    } else {
        fixed_fill(f, a, out);
    }
    out->package_bytes = 1000 + version;
    uint8_t *chunk = mem_must(arena_alloc(a, DIGEST_BYTES));
    struct digest revision = function_revision(f, version);
    memcpy(chunk, revision.v, DIGEST_BYTES);
    out->chunks = bytes_of(chunk, DIGEST_BYTES);
    struct errmsg msg = {.text = ""};
    struct status checked = function_spec_check(out, MANIFEST_NEW, &msg);
    CHECK(status_is_ok(checked));
}
