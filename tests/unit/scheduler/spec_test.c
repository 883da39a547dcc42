/* The validator as the leader calls it. `expect` holds for new and for stored revisions alike. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/function/manifest_limits.h"
#include "scheduler/state/jobs/jobs.h"
#include "scheduler/state/values/function_spec.h"

#include <stdio.h>
#include <string.h>

enum { DAY_MS = 24 * 3600 * 1000, ENV_MAX = 64, STORED_ENV_MAX = 100 };
constexpr uint64_t TIB = UINT64_C(1) << 40;

static uint8_t chunk_digests[(SPEC_CHUNKS_MAX + 1) * DIGEST_BYTES];
static char long_text[MANIFEST_STORED_BYTES_MAX + 2];
static struct pair many_pairs[STORED_ENV_MAX + 1];
static struct text many_texts[MANIFEST_COMMAND_ARGS_MAX + 1];

static struct function_spec good(void)
{
    return (struct function_spec){.name = "thumb",
                                  .runtime = "python",
                                  .handler = "thumb.py:resize",
                                  .cpu_millis = 500,
                                  .memory_bytes = 256 << 20,
                                  .processes_max = 64,
                                  .scale_max = 100,
                                  .concurrency = 1,
                                  .idle_ms = 60000,
                                  .queue_max = 1000,
                                  .timeout_ms = 300000,
                                  .startup_timeout_ms = 60000,
                                  .chunks = {chunk_digests, DIGEST_BYTES},
                                  .package_bytes = 1000};
}

static int fill(void **)
{
    memset(long_text, 'x', sizeof long_text - 1);
    for (size_t i = 0; i < countof(many_pairs); i++) {
        static char keys[STORED_ENV_MAX + 1][8];
        (void)snprintf(keys[i], sizeof keys[i], "k%u", (unsigned)i);
        many_pairs[i] = (struct pair){.key = keys[i], .value = "value"};
    }
    for (size_t i = 0; i < countof(many_texts); i++) {
        many_texts[i].text = "arg";
    }
    return 0;
}

static void expect_as(const struct function_spec *s, enum manifest_age age, enum status_code code,
                      const char *text)
{
    struct errmsg msg = {.text = ""};
    enum status_code got = function_spec_check(s, age, &msg).code;
    if (got != code || strstr(msg.text, text) == nullptr) {
        fail_msg("%s \"%s\", expected %s \"%s\"", status_name(got), msg.text, status_name(code),
                 text);
    }
    assert_int_equal(function_spec_check(s, age, nullptr).code, code);
}

static void expect(const struct function_spec *s, enum status_code code, const char *text)
{
    expect_as(s, MANIFEST_NEW, code, text);
    expect_as(s, MANIFEST_STORED, code, text);
}

static void expect_only_stored(const struct function_spec *s, const char *text)
{
    expect_as(s, MANIFEST_NEW, STATUS_INVALID, text);
    expect_as(s, MANIFEST_STORED, STATUS_OK, "");
}

static void a_good_one_passes(void **)
{
    struct function_spec s = good();
    expect(&s, STATUS_OK, "");
    s.runtime = "c";
    expect(&s, STATUS_OK, "");
}

static void isolation_is_cell_or_gvisor_without_gpus(void **)
{
    struct function_spec s = good();
    s.isolation = "cell";
    expect(&s, STATUS_OK, "");
    s.isolation = "gvisor";
    expect(&s, STATUS_OK, "");
    struct text rule = {.text = "10.0.0.0/8:443/tcp"};
    s.egress = &rule;
    s.egress_count = 1;
    expect(&s, STATUS_OK, "");
    s.gpu_count = 1;
    expect(&s, STATUS_UNSUPPORTED, "resources.gpu: gVisor does not support GPUs");
    s.gpu_count = 0;
    s.isolation = "trusted";
    expect(&s, STATUS_UNSUPPORTED, "isolation: \"trusted\"");
}

static void a_bad_name_is_named(void **)
{
    struct function_spec s = good();
    s.name = "";
    expect(&s, STATUS_INVALID, "name: ");
    s.name = "Upper";
    expect(&s, STATUS_INVALID, "name: ");
    s.name = "../escape";
    expect(&s, STATUS_INVALID, "name: ");
    s.name = long_text;
    expect(&s, STATUS_INVALID, "name: ");
}

static void an_unknown_runtime_is_named(void **)
{
    struct function_spec s = good();
    s.runtime = "cobol";
    expect(&s, STATUS_INVALID, "runtime: \"cobol\" is not python or c");
}

static void a_runtime_needs_a_handler_and_takes_no_command(void **)
{
    struct function_spec s = good();
    s.handler = "";
    expect(&s, STATUS_INVALID, "handler: is missing");
    s.handler = long_text;
    expect(&s, STATUS_INVALID, "handler: has 4097 bytes");
    s = good();
    s.command = many_texts;
    s.command_count = 1;
    expect(&s, STATUS_INVALID, "runtime: cannot be combined with command");
}

static void a_command_has_between_one_and_the_limit_of_words(void **)
{
    struct function_spec s = good();
    s.runtime = "command";
    s.handler = "";
    expect(&s, STATUS_INVALID, "command: the first entry");
    s.command = many_texts;
    s.command_count = MANIFEST_COMMAND_ARGS_MAX;
    expect(&s, STATUS_OK, "");
    s.command_count++;
    expect(&s, STATUS_INVALID, "command: has 63 entries; 1 to 62");
    struct text words[] = {{.text = "thumb"}, {.text = ""}};
    s.command = words;
    s.command_count = 2;
    expect(&s, STATUS_OK, ""); /* An empty argument is one; an empty program is not. */
    words[0].text = "";
    expect(&s, STATUS_INVALID, "command: the first entry, the program, is empty");
    words[0].text = long_text;
    expect(&s, STATUS_INVALID, "command[0]: has 4097 bytes");
}

static void chunks_and_package_must_fit_each_other(void **)
{
    struct function_spec s = good();
    s.chunks.size = DIGEST_BYTES + 1;
    expect(&s, STATUS_INVALID, "chunks: 33 bytes are not 1 to 1024 digests");
    s.chunks.size = 0;
    expect(&s, STATUS_INVALID, "chunks: 0 bytes");
    s.chunks.size = SPEC_CHUNKS_MAX * DIGEST_BYTES;
    expect(&s, STATUS_OK, "");
    s.chunks.size += DIGEST_BYTES;
    expect(&s, STATUS_INVALID, "chunks: 32800 bytes");
    s = good();
    s.package_bytes = 0;
    expect(&s, STATUS_INVALID, "package_bytes: 0 is not between 1 and 262144");
    s.package_bytes = CHUNK_BYTES_MAX;
    expect(&s, STATUS_OK, "");
    s.package_bytes++;
    expect(&s, STATUS_INVALID, "package_bytes: 262145 is not between 1 and 262144");
}

/* Each number at its limits and one beyond. */
#define RANGE(age, field, name, min, max)                                                          \
    do {                                                                                           \
        struct function_spec s = good();                                                           \
        s.field = (max);                                                                           \
        expect_as(&s, age, STATUS_OK, "");                                                         \
        s.field++;                                                                                 \
        expect_as(&s, age, STATUS_INVALID, name ": ");                                             \
        s.field = (min);                                                                           \
        expect_as(&s, age, STATUS_OK, "");                                                         \
        s.field--;                                                                                 \
        expect_as(&s, age, STATUS_INVALID, name ": ");                                             \
    } while (0)

static void numbers_are_held_to_their_ranges(void **)
{
    RANGE(MANIFEST_NEW, cpu_millis, "resources.cpu", 10, 1024000);
    RANGE(MANIFEST_NEW, memory_bytes, "resources.memory", 4 << 20, 16 * TIB);
    RANGE(MANIFEST_NEW, tmp_bytes, "resources.tmp", 64 << 10, TIB);
    RANGE(MANIFEST_NEW, processes_max, "resources.processes", 1, 4096);
    RANGE(MANIFEST_NEW, scale_max, "scaling.max", 1, 10000);
    RANGE(MANIFEST_NEW, scale_min, "scaling.min", 0, 100);
    RANGE(MANIFEST_NEW, concurrency, "scaling.concurrency", 1, 1000);
    RANGE(MANIFEST_NEW, queue_max, "scaling.queue", 1, 100000);
    RANGE(MANIFEST_NEW, idle_ms, "scaling.idle", 100, DAY_MS);
    RANGE(MANIFEST_NEW, timeout_ms, "timeout", 100, DAY_MS);
    RANGE(MANIFEST_NEW, startup_timeout_ms, "startup_timeout", 100, DAY_MS);
    RANGE(MANIFEST_NEW, stop_grace_ms, "stop_grace", 100, 300000);
}

static void stored_numbers_keep_their_wider_ranges(void **)
{
    RANGE(MANIFEST_STORED, cpu_millis, "resources.cpu", 1, 1024000);
    RANGE(MANIFEST_STORED, memory_bytes, "resources.memory", 4 << 20, 16 * TIB);
    RANGE(MANIFEST_STORED, tmp_bytes, "resources.tmp", 0, 16 * TIB);
    RANGE(MANIFEST_STORED, processes_max, "resources.processes", 1, 32768);
    RANGE(MANIFEST_STORED, scale_max, "scaling.max", 1, 10000);
    RANGE(MANIFEST_STORED, scale_min, "scaling.min", 0, 100);
    RANGE(MANIFEST_STORED, concurrency, "scaling.concurrency", 1, 1024);
    RANGE(MANIFEST_STORED, queue_max, "scaling.queue", 1, 100000);
    RANGE(MANIFEST_STORED, idle_ms, "scaling.idle", 100, UINT64_C(30) * DAY_MS);
    RANGE(MANIFEST_STORED, timeout_ms, "timeout", 1, DAY_MS);
    RANGE(MANIFEST_STORED, startup_timeout_ms, "startup_timeout", 1, DAY_MS);
    RANGE(MANIFEST_STORED, stop_grace_ms, "stop_grace", 0, 300000);
}

#define ONLY_STORED(key, ...)                                                                      \
    do {                                                                                           \
        struct function_spec s = good();                                                           \
        __VA_ARGS__;                                                                               \
        expect_only_stored(&s, key ": ");                                                          \
    } while (0)

static void what_earlier_leaders_took_is_valid_only_when_stored(void **)
{
    struct pair reserved = {.key = "SKEP_X", .value = ""}, label = {.key = "A b", .value = ""};
    struct pair twice[] = {{.key = "A", .value = "1"}, {.key = "A", .value = "2"}};
    struct text rules[] = {{"10.0.0.0/8:443/tcp"}, {"10.0.0.0/8:443/tcp"}, {"10.0.0.0/8:443"}};
    ONLY_STORED("handler", s.handler = "../thumb.py:resize");
    ONLY_STORED("handler", s.handler = long_text + 1);
    ONLY_STORED("handler", s.runtime = "command", s.command = many_texts, s.command_count = 1);
    ONLY_STORED("env.SKEP_X", s.env = &reserved, s.env_count = 1);
    ONLY_STORED("env.A", s.env = twice, s.env_count = 2);
    ONLY_STORED("placement.require.A b", s.require = &label, s.require_count = 1);
    ONLY_STORED("network.egress[1]", s.egress = rules, s.egress_count = 2);
    ONLY_STORED("network.egress[0]", s.egress = rules + 2, s.egress_count = 1);
    ONLY_STORED("scaling.min", s.scale_min = s.scale_max = 10000);
    ONLY_STORED("retries.cap", s.retry_backoff_ms = 1);
    ONLY_STORED("limits.burst", s.rate_burst = 1);
    ONLY_STORED("limits.rate", s.rate_rest = 1);
    ONLY_STORED("limits.rate", s.rate_milli = 1000000000, s.rate_rest = 999999);
    ONLY_STORED("limits.queue_age", s.queue_age_ms = 1);
    ONLY_STORED("resources.gpu.memory", s.gpu_count = 1, s.gpu_memory_bytes = 1);
}

static void environment_is_held_to_its_limits(void **)
{
    struct function_spec s = good();
    s.env = many_pairs;
    s.env_count = ENV_MAX;
    expect(&s, STATUS_OK, "");
    s.env_count++;
    expect_only_stored(&s, "env: has 65 entries; 0 to 64 are allowed");
    s.env_count = STORED_ENV_MAX;
    expect_only_stored(&s, "env: has 100 entries");
    s.env_count++;
    expect(&s, STATUS_INVALID, "env: has 101 entries");
    struct pair pair = {.key = "", .value = "x"};
    s.env = &pair;
    s.env_count = 1;
    expect(&s, STATUS_INVALID, "env.: ");
    pair.key = "A=B";
    expect(&s, STATUS_INVALID, "env.A=B: ");
    pair = (struct pair){.key = "A", .value = ""};
    expect(&s, STATUS_OK, "");
    pair.value = long_text;
    expect(&s, STATUS_INVALID, "env.A: has 4097 bytes");
}

static void required_labels_are_held_to_their_limits(void **)
{
    struct function_spec s = good();
    s.require = many_pairs;
    s.require_count = MANIFEST_REQUIRE_MAX;
    expect(&s, STATUS_OK, "");
    s.require_count++;
    expect(&s, STATUS_INVALID, "placement.require: has 17 entries; 0 to 16 are allowed");
}

static void durable_work_has_bounds(void **)
{
    struct function_spec s = good();
    s.retries_max = 100;
    s.retry_backoff_ms = DAY_MS;
    s.retry_factor_milli = 100000;
    s.retry_cap_ms = DAY_MS;
    s.running_max = 100000;
    s.rate_milli = 1000000000;
    s.rate_burst = 1000000;
    s.durable_queue_max = 4000000;
    s.queue_age_ms = 7ULL * DAY_MS;
    s.poison_max = 100;
    s.data_class = "phi";
    expect(&s, STATUS_OK, "");
    s.retries_max++;
    expect(&s, STATUS_INVALID, "retries.max");
    s = good();
    s.retry_backoff_ms = DAY_MS + 1;
    expect(&s, STATUS_INVALID, "retries.backoff");
    s = good();
    s.retry_factor_milli = 1000 - 1;
    expect(&s, STATUS_INVALID, "retries.factor");
    s.retry_factor_milli = 100000 + 1;
    expect(&s, STATUS_INVALID, "retries.factor");
    s = good();
    s.retry_cap_ms = UINT64_MAX;
    expect(&s, STATUS_INVALID, "retries.cap");
    s = good();
    s.running_max = UINT32_MAX;
    expect(&s, STATUS_INVALID, "limits.running");
    s = good();
    s.rate_milli = UINT32_MAX;
    expect(&s, STATUS_INVALID, "limits.rate");
    s.rate_milli = 1;
    s.rate_rest = 999999;
    expect(&s, STATUS_OK, "");
    s.rate_rest++;
    expect(&s, STATUS_INVALID, "limits.rate");
    s = good();
    s.rate_burst = UINT32_MAX;
    expect(&s, STATUS_INVALID, "limits.burst");
    s = good();
    s.durable_queue_max = UINT32_MAX;
    expect(&s, STATUS_INVALID, "limits.queue");
    s = good();
    s.queue_age_ms = UINT64_MAX;
    expect(&s, STATUS_INVALID, "limits.queue_age");
    s = good();
    s.poison_max = 100 + 1;
    expect(&s, STATUS_INVALID, "limits.poison");
    s = good();
    s.data_class = "secret";
    expect(&s, STATUS_INVALID, "data_class");
}

static void schedules_have_bounds(void **)
{
    static uint8_t payload[SPAWN_INLINE_BYTES_MAX + 1];
    static const char *const names[] = {"a", "b", "c", "d", "e", "f", "g", "h", "i",
                                        "j", "k", "l", "m", "n", "o", "p", "q"};
    struct schedule_spec rows[SCHEDULES_MAX + 1];
    struct function_spec s = good();
    for (size_t i = 0; i <= SCHEDULES_MAX; i++) {
        rows[i] = (struct schedule_spec){.name = names[i],
                                         .cron = "*/5 * * * *",
                                         .payload = bytes_of(payload, SPAWN_INLINE_BYTES_MAX),
                                         .catch_up = MANIFEST_CATCH_UP_MAX};
    }
    s.schedules = rows;
    s.schedules_count = SCHEDULES_MAX;
    expect(&s, STATUS_OK, "");
    s.schedules_count++;
    expect(&s, STATUS_INVALID, "schedules");
    s.schedules_count = 2;
    rows[1].name = "a";
    expect(&s, STATUS_INVALID, "two schedules are named a");
    rows[1].name = "";
    expect(&s, STATUS_INVALID, "schedules[1].name");
    rows[1].name = "b";
    rows[1].cron = "0 0 31 2 *";
    expect(&s, STATUS_INVALID, "schedules[1].cron: \"0 0 31 2 *\" never matches a date");
    rows[1].cron = "@daily";
    rows[1].payload.size++;
    expect(&s, STATUS_INVALID, "schedules[1].payload");
    rows[1].payload.size--;
    rows[1].catch_up++;
    expect(&s, STATUS_INVALID, "catch_up");
}

static void gpus_have_bounds(void **)
{
    struct function_spec s = good();
    s.gpu_count = MANIFEST_GPU_COUNT_MAX;
    s.gpu_model = "H100";
    s.gpu_memory_bytes = 16 * TIB;
    expect(&s, STATUS_OK, "");
    s.gpu_memory_bytes++;
    expect(&s, STATUS_INVALID, "resources.gpu.memory");
    s.gpu_memory_bytes = 0;
    s.gpu_count++;
    expect(&s, STATUS_INVALID, "resources.gpu.count");
    s.gpu_count = 0;
    expect(&s, STATUS_INVALID, "resources.gpu.count");
    s.gpu_count = 1;
    s.gpu_model = "H\n100";
    expect(&s, STATUS_INVALID, "resources.gpu.model");
    char model[MANIFEST_GPU_MODEL_BYTES_MAX + 2];
    memset(model, 'x', sizeof model - 1);
    model[sizeof model - 1] = '\0';
    s.gpu_model = model;
    expect(&s, STATUS_INVALID, "resources.gpu.model");
}

static void a_slow_rate_loses_no_fractions(void **)
{
    const struct function_spec spec = {.rate_milli = 1, .rate_rest = 944444}; /* 7/h */
    struct job_bucket bucket = {};
    unsigned taken = 0;
    for (uint64_t ms = 1; ms <= 10 * 3600 * 1000; ms += 700) {
        taken += bucket_take(&bucket, spec_rate_nano(&spec), 1, ms * 1000);
    }
    assert_int_equal(taken, 70); /* The first at once, the last one just not yet. */
}

static void a_share_is_a_part_of_one_device_without_a_snapshot(void **)
{
    struct function_spec s = good();
    s.gpu_share_millis = MANIFEST_GPU_WHOLE_MILLIS - 1;
    expect(&s, STATUS_INVALID,
           "resources.gpu.share: is a fraction of one GPU and cannot be combined with count 0");
    s.gpu_count = 2;
    expect(&s, STATUS_INVALID,
           "resources.gpu.share: is a fraction of one GPU and cannot be combined with count 2");
    s.gpu_count = 1;
    expect(&s, STATUS_OK, "");
    s.snapshot = "memory";
    expect(&s, STATUS_INVALID, "resources.gpu.share: cannot be combined with snapshot memory");
    s.snapshot = "";
    s.gpu_share_millis++;
    expect(&s, STATUS_INVALID, "resources.gpu.share");
}

static void the_keys_of_placement_have_bounds(void **)
{
    enum { OVER = MANIFEST_ANTI_AFFINITY_MAX + 1 };
    char names[OVER][8];
    struct text others[OVER];
    struct pair labels[OVER];
    for (unsigned i = 0; i < OVER; i++) {
        (void)snprintf(names[i], sizeof names[i], "n%u", i);
        others[i].text = names[i];
        labels[i] = (struct pair){.key = names[i], .value = "a"};
    }
    struct function_spec full = good();
    assert_int_equal(spec_priority(&full), MANIFEST_PRIORITY_DEFAULT);
    full.prefer = labels;
    full.prefer_count = MANIFEST_PREFER_MAX;
    full.anti_affinity = others;
    full.anti_affinity_count = MANIFEST_ANTI_AFFINITY_MAX;
    full.spread = "zone";
    full.priority = MANIFEST_PRIORITY_MAX;
    expect(&full, STATUS_OK, "");
    assert_int_equal(spec_priority(&full), MANIFEST_PRIORITY_MAX);
    struct function_spec s = full;
    s.prefer_count++;
    expect(&s, STATUS_INVALID, "placement.prefer");
    s = full;
    s.anti_affinity_count++;
    expect(&s, STATUS_INVALID, "placement.anti_affinity");
    s = full;
    s.priority++;
    expect(&s, STATUS_INVALID, "placement.priority");
    s = full;
    s.spread = "A zone";
    expect(&s, STATUS_INVALID, "placement.spread");
    others[1].text = "n0";
    expect(&full, STATUS_INVALID, "placement.anti_affinity: n0 is listed twice");
    others[1].text = "b/n1";
    expect(&full, STATUS_INVALID, "placement.anti_affinity: b/n1 is not in the namespace default");
    s = full;
    s.name = "b/f";
    s.anti_affinity = &others[1];
    s.anti_affinity_count = 1;
    expect(&s, STATUS_OK, "");
    others[1].text = "No name";
    expect(&full, STATUS_INVALID, "placement.anti_affinity");
    others[1].text = "n1";
    labels[1].key = "n0";
    expect(&full, STATUS_INVALID, "placement.prefer.n0: is set twice");
    labels[0].value = "a b";
    expect(&full, STATUS_INVALID, "placement.prefer");
}

static void secrets_are_checked_as_in_a_manifest(void **)
{
    struct secret_use uses[MANIFEST_SECRETS_MAX + 1] = {{.name = "db", .env = "URL"}};
    struct function_spec s = good();
    s.secrets = uses;
    s.secrets_count = 1;
    expect(&s, STATUS_OK, "");
    s.snapshot = "memory";
    expect(&s, STATUS_INVALID, "secrets[0]: env cannot be combined with snapshot memory");
    s.snapshot = "";
    s.isolation = "gvisor";
    expect(&s, STATUS_INVALID, "secrets[0]: env cannot be combined with isolation gvisor");
    s.isolation = "";
    uses[0].name = "other/db";
    expect(&s, STATUS_INVALID,
           "secrets[0].name: a function can use only the secrets of its own namespace");
    s.secrets_count = MANIFEST_SECRETS_MAX + 1;
    expect(&s, STATUS_INVALID, "secrets: has 17 entries; 0 to 16");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(secrets_are_checked_as_in_a_manifest),
        cmocka_unit_test(a_slow_rate_loses_no_fractions),
        cmocka_unit_test(a_good_one_passes),
        cmocka_unit_test(isolation_is_cell_or_gvisor_without_gpus),
        cmocka_unit_test(a_bad_name_is_named),
        cmocka_unit_test(durable_work_has_bounds),
        cmocka_unit_test(schedules_have_bounds),
        cmocka_unit_test(gpus_have_bounds),
        cmocka_unit_test(a_share_is_a_part_of_one_device_without_a_snapshot),
        cmocka_unit_test(the_keys_of_placement_have_bounds),
        cmocka_unit_test(an_unknown_runtime_is_named),
        cmocka_unit_test(a_runtime_needs_a_handler_and_takes_no_command),
        cmocka_unit_test(a_command_has_between_one_and_the_limit_of_words),
        cmocka_unit_test(chunks_and_package_must_fit_each_other),
        cmocka_unit_test(stored_numbers_keep_their_wider_ranges),
        cmocka_unit_test(what_earlier_leaders_took_is_valid_only_when_stored),
        cmocka_unit_test(numbers_are_held_to_their_ranges),
        cmocka_unit_test(environment_is_held_to_its_limits),
        cmocka_unit_test(required_labels_are_held_to_their_limits),
    };
    return cmocka_run_group_tests_name("spec", tests, fill, nullptr);
}
