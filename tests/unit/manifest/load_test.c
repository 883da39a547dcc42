/* skep.yaml becomes a function_spec. revisions_test.c pins the exact bytes, and
 * tests/integration/bad_input the errors. */
#include "common/function/labels.h"
#include "common/manifest/check.h"
#include "common/manifest/keys.h"
#include "common/manifest/load.h"
#include "common/manifest/root.h"
#include "common/manifest/sizes.h"
#include "common/manifest/web.h"
#include "common/mem.h"
#include "proto/codec.h"
#include "tests/unit/config/folder.h"

#include <stdcountof.h>

static const char whole[] =
    "name: thumbnail\n"
    "runtime: python\n"
    "handler: lib/thumb.py:resize\n"
    "image: default\n"
    "resources: {cpu: 1.5, memory: 128Mi, tmp: 1Mi, processes: 8}\n"
    "scaling: {min: 1, max: 7, concurrency: 3, buffer: 0, idle: 5s, queue: 12}\n"
    "snapshot: none\n"
    "isolation: cell\n"
    "timeout: 2m\n"
    "startup_timeout: 4s\n"
    "stop_grace: 30s\n"
    "network: {egress: none}\n"
    "env: {ZED: \"last\", ALPHA: \"\"}\n"
    "placement: {require: {zone: eu-1, ssd: \"true\"}, prefer: {rack: r1}, spread: row,\n"
    "  anti_affinity: [b, a], priority: 9}\n"
    "retries: {max: 5, backoff: 200ms, factor: 1.5, cap: 90s}\n"
    "limits: {running: 4, rate: 90/m, burst: 7, queue: 1000, queue_age: 1h, poison: 2}\n"
    "schedules:\n"
    "  - {name: nightly, cron: \"30 2 * * *\", payload: '{\"all\": true}', catch_up: 1}\n"
    "  - {name: often, cron: \"@every 90s\"}\n"
    "data_class: phi\n";

static struct arena arena;

static struct status parse(const char *text, struct function_spec *m, struct errmsg *msg)
{
    return manifest_parse("skep.yaml", bytes_of(text, strlen(text)), &arena, m, msg);
}

static struct function_spec parsed(const char *text)
{
    struct function_spec m;
    struct errmsg msg = {""};
    struct status s = parse(text, &m, &msg);
    assert_string_equal(msg.text, "");
    assert_true(status_is_ok(s));
    return m;
}

static void a_handler_may_have_dots(void **)
{
    struct function_spec m = parsed("name: f\nruntime: python\nhandler: f.py:Model.predict\n");
    assert_string_equal(m.handler, "f.py:Model.predict");
}

static void every_key_is_read(void **)
{
    struct function_spec m = parsed(whole);
    assert_string_equal(m.name, "thumbnail");
    assert_string_equal(m.runtime, "python");
    assert_string_equal(m.handler, "lib/thumb.py:resize");
    assert_int_equal(m.cpu_millis, 1500);
    assert_int_equal(m.memory_bytes, 128 << 20);
    assert_int_equal(m.tmp_bytes, 1 << 20);
    assert_int_equal(m.processes_max, 8);
    assert_int_equal(m.scale_min, 1);
    assert_int_equal(m.scale_max, 7);
    assert_int_equal(m.concurrency, 3);
    assert_int_equal(m.idle_ms, 5000);
    assert_int_equal(m.queue_max, 12);
    assert_int_equal(m.timeout_ms, 120000);
    assert_int_equal(m.startup_timeout_ms, 4000);
    assert_int_equal(m.stop_grace_ms, 30000);
    arena_close(&arena);
}

static void pairs_are_sorted_by_key(void **)
{
    struct function_spec m = parsed(whole);
    assert_int_equal(m.env_count, 2);
    assert_string_equal(m.env[0].key, "ALPHA");
    assert_string_equal(m.env[0].value, "");
    assert_string_equal(m.env[1].key, "ZED");
    assert_string_equal(m.env[1].value, "last");
    assert_int_equal(m.require_count, 2);
    assert_int_equal(m.prefer_count, 1);
    assert_string_equal(m.prefer[0].value, "r1");
    assert_string_equal(m.spread, "row");
    assert_int_equal(m.anti_affinity_count, 2);
    assert_string_equal(m.anti_affinity[0].text, "a");
    assert_int_equal(m.priority, 9);
    assert_string_equal(m.require[0].key, "ssd");
    assert_string_equal(m.require[1].value, "eu-1");
    arena_close(&arena);
}

static void defaults_fill_a_short_manifest(void **)
{
    struct function_spec m = parsed("name: f\nruntime: c\nhandler: ./f\n");
    assert_string_equal(m.runtime, "c");
    assert_int_equal(m.cpu_millis, MANIFEST_CPU_MILLIS_DEFAULT);
    assert_true(m.memory_bytes == MANIFEST_MEMORY_BYTES_DEFAULT);
    assert_true(m.tmp_bytes == MANIFEST_TMP_BYTES_DEFAULT);
    assert_int_equal(m.processes_max, MANIFEST_PROCESSES_DEFAULT);
    assert_int_equal(m.scale_min, 0);
    assert_int_equal(m.scale_max, 100);
    assert_int_equal(m.concurrency, 1);
    assert_int_equal(m.idle_ms, 60000);
    assert_int_equal(m.queue_max, 1000);
    assert_int_equal(m.timeout_ms, 300000);
    assert_int_equal(m.startup_timeout_ms, 60000);
    assert_int_equal(m.stop_grace_ms, 0);
    arena_close(&arena);
}

static void durable_work_has_its_keys(void **)
{
    struct function_spec m = parsed(whole);
    assert_int_equal(m.retries_max, 5);
    assert_int_equal(m.retry_backoff_ms, 200);
    assert_int_equal(m.retry_factor_milli, 1500);
    assert_int_equal(m.retry_cap_ms, 90000);
    assert_int_equal(m.running_max, 4);
    assert_int_equal(spec_rate_nano(&m), 1500000000);
    assert_int_equal(m.rate_burst, 7);
    assert_int_equal(m.durable_queue_max, 1000);
    assert_int_equal(m.queue_age_ms, 3600000);
    assert_int_equal(m.poison_max, 2);
    assert_string_equal(m.data_class, "phi");
    assert_int_equal(m.schedules_count, 2);
    assert_string_equal(m.schedules[0].name, "nightly");
    assert_string_equal(m.schedules[0].cron, "30 2 * * *");
    assert_true(bytes_equal(m.schedules[0].payload, bytes_of("{\"all\": true}", 13)));
    assert_int_equal(m.schedules[0].catch_up, 1);
    assert_int_equal(m.schedules[1].payload.size, 0);
    assert_int_equal(m.schedules[1].catch_up, 0);
    arena_close(&arena);
}

#define SMALL "name: f\nruntime: c\nhandler: f\n"

static void what_generators_write_is_read(void **)
{
    struct function_spec m =
        parsed(SMALL "image: null\nenv:\nschedules: []\ntimeout: ~\nscaling: {min: , max: 7}\n"
                     "network: {egress: off}\nsnapshot: false\nisolation: \"cell\"\n");
    assert_string_equal(m.image, "");
    assert_int_equal(m.env_count, 0);
    assert_int_equal(m.schedules_count, 0);
    assert_int_equal(m.scale_max, 7);
    assert_int_equal(m.egress_count, 0);
    assert_string_equal(m.snapshot, "");
    arena_close(&arena);
    static const char *const none[] = {"none", "No", "false", "OFF", "[]", "null"};
    for (size_t i = 0; i < countof(none); i++) {
        char text[128];
        (void)snprintf(text, sizeof text, SMALL "network: {egress: %s}\n", none[i]);
        m = parsed(text);
        assert_int_equal(m.egress_count, 0);
        arena_close(&arena);
    }
    /* json.dumps of Python writes an emoji as two escapes. */
    m = parsed("{\"name\": \"f\", \"runtime\": \"c\", \"handler\": \"f\", \"image\": null, "
               "\"env\": {\"A\": \"\\\\ud83d \\ud83d\\ude00\\u2028\\ufeff\\n\"}}");
    assert_string_equal(m.env[0].value, "\\ud83d \xf0\x9f\x98\x80\xe2\x80\xa8\xef\xbb\xbf\n");
    arena_close(&arena);
}

static void a_schedule_has_a_zone_and_an_overlap(void **)
{
    struct function_spec m =
        parsed(SMALL "schedules:\n"
                     "  - {name: a, cron: '0 9 * * mon-fri', timezone: Europe/Berlin}\n"
                     "  - {name: b, cron: '@daily', timezone: UTC, overlap: skip}\n"
                     "  - {name: c, cron: '@every 1h', timezone: Asia/Tokyo}\n");
    assert_string_equal(m.schedules[0].timezone, "Europe/Berlin");
    assert_string_equal(m.schedules[0].zone_rule, "CET-1CEST,M3.5.0,M10.5.0/3");
    assert_string_equal(m.schedules[0].overlap, "");
    assert_string_equal(m.schedules[1].timezone, "");
    assert_string_equal(m.schedules[1].overlap, "skip");
    arena_close(&arena);
}

static void slow_rates_are_kept_exactly(void **)
{
    static const struct {
        const char *text;
        uint64_t nano;
    } rates[] = {{"7/h", 1944444}, {"5/h", 1388889}, {"1/d", 11574}, {"100/m", 1666000000}};
    for (size_t i = 0; i < countof(rates); i++) {
        char text[128];
        (void)snprintf(text, sizeof text, "name: f\nruntime: c\nhandler: f\nlimits: {rate: %s}\n",
                       rates[i].text);
        struct function_spec m = parsed(text);
        assert_int_equal(spec_rate_nano(&m), rates[i].nano);
        arena_close(&arena);
    }
}

static void durable_work_has_its_defaults(void **)
{
    struct function_spec m = parsed("name: f\nruntime: c\nhandler: f\n");
    assert_int_equal(m.retries_max, 2);
    assert_int_equal(m.retry_backoff_ms, 1000);
    assert_int_equal(m.retry_factor_milli, 2000);
    assert_int_equal(m.retry_cap_ms, 60000);
    assert_int_equal(m.running_max, 0);
    assert_int_equal(spec_rate_nano(&m), 0);
    assert_int_equal(m.rate_burst, 0);
    assert_int_equal(m.durable_queue_max, 1000000);
    assert_int_equal(m.queue_age_ms, 0);
    assert_int_equal(m.poison_max, 3);
    assert_string_equal(m.data_class, "internal");
    assert_int_equal(m.schedules_count, 0);
    arena_close(&arena);
}

static void a_rate_without_a_burst_allows_a_second_at_once(void **)
{
    struct function_spec m = parsed("name: f\nruntime: c\nhandler: f\nlimits: {rate: 12.5/s}\n");
    assert_int_equal(m.rate_burst, 13);
    arena_close(&arena);
    m = parsed("name: f\nruntime: c\nhandler: f\nlimits: {rate: 5/m}\n");
    assert_int_equal(m.rate_burst, 1);
    arena_close(&arena);
}

static void a_long_backoff_raises_the_default_cap(void **)
{
    struct function_spec m = parsed("name: f\nruntime: c\nhandler: f\nretries: {backoff: 5m}\n");
    assert_int_equal(m.retry_cap_ms, 300000);
    arena_close(&arena);
}

static void schedules_from_a_peer_are_checked(void **)
{
    char key[MANIFEST_KEY_BYTES];
    struct errmsg msg = {""};
    struct function_spec m = parsed(whole);
    m.schedules[1].cron = "#every 90s";
    assert_int_equal(manifest_check(&m, MANIFEST_NEW, key, &msg).code, STATUS_INVALID);
    assert_string_equal(key, "schedules[1].cron");
    m.schedules[1].cron = "@every 90s";
    m.schedules[1].catch_up = MANIFEST_CATCH_UP_MAX + 1;
    assert_int_equal(manifest_check(&m, MANIFEST_NEW, key, &msg).code, STATUS_LIMIT);
    assert_string_equal(key, "schedules[1].catch_up");
    arena_close(&arena);
}

static void a_command_needs_no_runtime(void **)
{
    struct function_spec m = parsed("name: f\ncommand: [./thumb, \"\", --fast]\n");
    assert_string_equal(m.runtime, "command");
    assert_string_equal(m.handler, "");
    assert_int_equal(m.command_count, 3);
    assert_string_equal(m.command[0].text, "./thumb");
    assert_string_equal(m.command[1].text, "");
    assert_string_equal(m.command[2].text, "--fast");
    arena_close(&arena);
}

static void a_server_has_commands_for_its_snapshot(void **)
{
    const struct function_spec m = parsed("name: f\nserver: [./engine]\nsnapshot: memory\n"
                                          "before_snapshot: [./sleep, $PORT]\n"
                                          "after_restore: [./wake]\n");
    assert_int_equal(m.before_snapshot_count, 2);
    assert_string_equal(m.before_snapshot[1].text, "$PORT");
    assert_int_equal(m.after_restore_count, 1);
    assert_string_equal(m.after_restore[0].text, "./wake");
    arena_close(&arena);
}

static void a_server_is_a_web_function(void **)
{
    struct function_spec m = parsed("name: f\nserver: [node, app.js]\nsnapshot: memory\n");
    assert_string_equal(m.runtime, "server");
    assert_true(m.web && m.server_count == 2);
    assert_int_equal(m.concurrency, 64);
    m = parsed("name: f\nimage: shop\nweb: {}\nscaling: {concurrency: 1}\n");
    assert_string_equal(m.runtime, "server");
    assert_true(m.server_count == 0 && m.concurrency == 1);
    assert_int_equal(parsed("name: f\nruntime: python\nhandler: f.py:f\nweb: {}\n").concurrency,
                     64);
    arena_close(&arena);
}

static void an_image_without_a_program_is_a_job(void **)
{
    struct function_spec m = parsed("name: f\nimage: report\n");
    assert_string_equal(m.runtime, "command");
    assert_true(m.command_count == 0 && spec_runs_entrypoint(&m));
    m = parsed("name: f\nimage: report\ncommand: [date]\n");
    assert_false(spec_runs_entrypoint(&m));
    assert_string_equal(parsed("name: f\nbuild: {steps: [{entrypoint: [date]}]}\n").runtime,
                        "command");
    arena_close(&arena);
}

/* The leader describes functions by a few keys, as in the query for offers. */
static void a_spec_without_a_runtime_runs_no_entry_point(void **)
{
    const struct function_spec specs[] = {
        {.isolation = "gvisor"}, {.web = true}, {.image = "report", .sizes_omitted = SIZE_ROOT}};
    for (size_t i = 0; i < countof(specs); i++) {
        assert_false(spec_runs_entrypoint(&specs[i]));
        assert_false(spec_runs_image_as_built(&specs[i]));
        assert_false(spec_root_wants_writable(&specs[i]));
    }
}

static void a_context_has_one_spelling(void **)
{
    const char *const rows[][2] = {{"./api/", "api"}, {"a//./b/.", "a/b"}, {"./", "."}};
    for (size_t i = 0; i < countof(rows); i++) {
        char text[128];
        (void)snprintf(text, sizeof text, "name: f\nimage: ./Dockerfile\nbuild: {context: %s}\n",
                       rows[i][0]);
        assert_string_equal(parsed(text).build_context, rows[i][1]);
    }
    arena_close(&arena);
}

static void bounds_themselves_are_allowed(void **)
{
    (void)parsed(
        "name: f\nruntime: c\nhandler: f\nresources: {cpu: 10m, memory: 4Mi, tmp: 64Ki, processes: "
        "1}\n"
        "scaling: {min: 0, max: 1, concurrency: 1000, idle: 100ms, queue: 1}\ntimeout: 100ms\n");
    arena_close(&arena);
    (void)parsed("name: f\nruntime: c\nhandler: f\nresources: {cpu: 1024, memory: 16Ti, tmp: 1Ti, "
                 "processes: 4096}\n"
                 "scaling: {min: 1000, max: 10000, idle: 24h, queue: 100000}\ntimeout: "
                 "24h\nstartup_timeout: 1h\n");
    arena_close(&arena);
}

static void isolation_is_cell_or_gvisor(void **)
{
    struct function_spec m = parsed("name: f\nruntime: c\nhandler: f\n");
    assert_string_equal(m.isolation, "");
    arena_close(&arena);
    m = parsed("name: f\nruntime: c\nhandler: f\nisolation: gvisor\n");
    assert_string_equal(m.isolation, "gvisor");
    arena_close(&arena);
    struct errmsg msg = {""};
    struct status s = parse("name: f\nruntime: c\nhandler: f\nisolation: trusted\n", &m, &msg);
    assert_int_equal(s.code, STATUS_UNSUPPORTED);
    assert_non_null(strstr(msg.text, "skep.yaml:4: isolation: \"trusted\" is not offered"));
    s = parse("name: f\nruntime: c\nhandler: f\nisolation: runc\n", &m, &msg);
    assert_int_equal(s.code, STATUS_INVALID);
}

/* A revision of before gVisor keeps its digest; one under gVisor is another. */
static void isolation_shows_in_the_encoding_only_where_it_is_gvisor(void **)
{
    struct function_spec m = parsed("name: f\nruntime: c\nhandler: f\n");
    struct buffer text = {};
    assert_true(status_is_ok(function_spec_encode(&m, &text)));
    assert_null(memmem(text.data, text.size, "cell", 4));
    m.isolation = "gvisor";
    assert_true(status_is_ok(function_spec_encode(&m, &text)));
    assert_non_null(memmem(text.data, text.size, "gvisor", 6));
    buffer_close(&text);
    arena_close(&arena);
}

static void a_snapshot_is_none_or_memory(void **)
{
    struct function_spec m = parsed("name: f\nruntime: c\nhandler: f\n");
    assert_string_equal(m.snapshot, "");
    arena_close(&arena);
    m = parsed("name: f\nruntime: c\nhandler: f\nsnapshot: memory\n");
    assert_string_equal(m.snapshot, "memory");
    struct buffer text = {};
    assert_true(status_is_ok(function_spec_encode(&m, &text)));
    assert_non_null(memmem(text.data, text.size, "memory", 6));
    buffer_close(&text);
    arena_close(&arena);
    struct errmsg msg = {""};
    struct status s = parse("name: f\nruntime: c\nhandler: f\nsnapshot: disk\n", &m, &msg);
    assert_int_equal(s.code, STATUS_INVALID);
    assert_non_null(strstr(msg.text, "skep.yaml:4: snapshot: \"disk\" is not none or memory"));
}

/* What must not be kept, and what has nothing to keep. */
static void a_memory_snapshot_goes_with_neither_phi_nor_command(void **)
{
    static const struct {
        const char *text, *says;
    } cases[] = {
        {"name: f\nruntime: c\nhandler: f\nsnapshot: memory\ndata_class: phi\n", "data_class phi"},
        {"name: f\ncommand: [./f]\nsnapshot: memory\n", "memory cannot be combined with command"},
    };
    for (size_t i = 0; i < countof(cases); i++) {
        struct function_spec m;
        struct errmsg msg = {""};
        assert_int_equal(parse(cases[i].text, &m, &msg).code, STATUS_INVALID);
        assert_non_null(strstr(msg.text, cases[i].says));
    }
}

static void a_buffer_is_loaded(void **)
{
    struct function_spec m;
    struct errmsg msg = {""};
    struct status s = parse("name: f\nruntime: c\nhandler: f\nscaling: {buffer: 1}\n", &m, &msg);
    assert_int_equal(s.code, STATUS_OK);
    assert_int_equal(m.scale_buffer, 1);
}

#define SECRETS_MANIFEST(secrets)                                                                  \
    "name: f\nruntime: c\nhandler: f\nenv: {A: b}\nsecrets: " secrets "\n"

static void secrets_are_files_or_variables(void **)
{
    struct function_spec m =
        parsed(SECRETS_MANIFEST("[db, {name: tls, version: 3}, {name: db, env: URL}]"));
    assert_int_equal(m.secrets_count, 3);
    assert_string_equal(m.secrets[0].name, "db");
    assert_int_equal(m.secrets[0].version, 0);
    assert_string_equal(m.secrets[0].env, "");
    assert_int_equal(m.secrets[1].version, 3);
    assert_string_equal(m.secrets[2].env, "URL");
    arena_close(&arena);
}

static void wrong_secrets_are_named(void **)
{
    static const char *const rows[][2] = {
        {SECRETS_MANIFEST("[DB]"), "secrets[0].name: the secret's name"},
        {SECRETS_MANIFEST("[[db]]"), "secrets[0]: must be a mapping"},
        {SECRETS_MANIFEST("[{env: URL}]"), "secrets[0].name: is missing"},
        {SECRETS_MANIFEST("[{name: db, value: x}]"), "secrets[0].value: unknown key"},
        {SECRETS_MANIFEST("[{name: db, env: [A]}]"), "secrets[0].env: must be a single value"},
        {SECRETS_MANIFEST("[{name: db, version: 0}]"), "secrets[0].version: 0 is out of range"},
        {SECRETS_MANIFEST("[{name: db, env: SKEP_A}]"),
         "secrets[0].env: names that start with SKEP_"},
        {SECRETS_MANIFEST("[{name: db, env: A}]"),
         "secrets[0]: the environment variable A is set twice"},
        {SECRETS_MANIFEST("[{name: a, env: B}, {name: b, env: B}]"),
         "secrets[1]: the environment variable B"},
        {SECRETS_MANIFEST("[db, {name: db, version: 3}]"),
         "secrets[1]: an earlier entry is the file"},
        {SECRETS_MANIFEST("[a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p, q]"), "has 17 entries"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        struct function_spec m;
        struct errmsg msg = {""};
        if (status_is_ok(parse(rows[i][0], &m, &msg)) || strstr(msg.text, rows[i][1]) == nullptr) {
            fail_msg("\"%s\" does not hold \"%s\"", msg.text, rows[i][1]);
        }
    }
}

static void some_variables_sound_like_secrets(void **)
{
    assert_true(variable_sounds_secret("PASSWORD"));
    assert_true(variable_sounds_secret("github_token"));
    assert_true(variable_sounds_secret("AWS_SECRET_ACCESS_KEY"));
    assert_false(variable_sounds_secret("MAX_TOKENS"));
    assert_false(variable_sounds_secret("PASSWORD_FILE"));
    assert_false(variable_sounds_secret("BYPASS"));
}

#define GPU_MANIFEST(gpu) "name: f\nruntime: c\nhandler: f\nresources: {gpu: " gpu "}\n"

static void a_gpu_changes_the_defaults_but_no_explicit_value(void **)
{
    static const char text[] =
        "command: [f]\nresources: {gpu: {count: 1}}\nfunctions:\n"
        "  plain: {}\n"
        "  large: {resources: {memory: 32Gi, tmp_exec: yes}}\n"
        "  small: {resources: {memory: 64Mi}}\n"
        "  own: {resources: {memory: 256Mi, tmp: 64Mi, processes: 64, tmp_exec: no}}\n"
        "  cpu: {resources: {gpu: }}\n";
    static const struct {
        uint64_t memory_mib, tmp_mib;
        uint32_t processes;
        bool tmp_exec, implied;
    } rows[] = {{4096, 2048, 4096, true, true},
                {32768, 16384, 4096, true, false},
                {64, 64, 4096, true, true},
                {256, 64, 64, false, false},
                {256, 64, 64, false, false}};
    struct manifest_functions m;
    assert_int_equal(
        manifest_parse_all("f", bytes_of(text, strlen(text)), &arena, &m, nullptr).code, STATUS_OK);
    for (size_t i = 0; i < countof(rows); i++) {
        assert_int_equal(m.specs[i].memory_bytes, rows[i].memory_mib << 20);
        assert_int_equal(m.specs[i].tmp_bytes, rows[i].tmp_mib << 20);
        assert_int_equal(m.specs[i].processes_max, rows[i].processes);
        assert_int_equal(m.specs[i].tmp_exec, rows[i].tmp_exec);
        assert_int_equal(m.specs[i].tmp_exec && (m.sizes_omitted[i] & SIZE_TMP_EXEC) != 0,
                         rows[i].implied);
    }
    arena_close(&arena);
}

static void only_a_sandbox_section_opens_a_function_to_invokers(void **)
{
    assert_int_equal(parsed("name: f\ncommand: [f]\n").sandbox_max, 0);
    const struct function_spec own =
        parsed("name: f\ncommand: [f]\nsandbox: {max: 50, invokers: false}\n");
    assert_int_equal(own.sandbox_max, 50);
    assert_false(spec_admits_invokers(&own));
    assert_int_equal(parsed("name: f\ncommand: [f]\nisolation: cell\nsandbox: {}\n").sandbox_max,
                     10);
    const struct function_spec m =
        parsed("name: f\ncommand: [f]\nisolation: cell\nsandbox: {idle: 9s}\n");
    assert_int_equal(m.sandbox_max, 10);
    assert_int_equal(m.sandbox_idle_ms, 9000);
    arena_close(&arena);
}

static void gpus_are_asked_for_by_model_memory_and_count(void **)
{
    struct function_spec m = parsed(GPU_MANIFEST("{model: H100, memory: 40Gi, count: 2}"));
    assert_int_equal(m.gpu_count, 2);
    assert_string_equal(m.gpu_model, "H100");
    assert_true(m.gpu_memory_bytes == UINT64_C(40) << 30);
    arena_close(&arena);
    m = parsed(GPU_MANIFEST("{memory: 10Gi}"));
    assert_int_equal(m.gpu_count, 1);
    assert_string_equal(m.gpu_model, "");
    arena_close(&arena);
    m = parsed(GPU_MANIFEST("{count: 64}"));
    assert_int_equal(m.gpu_count, 64);
    arena_close(&arena);
    m = parsed("name: f\nruntime: c\nhandler: f\n");
    assert_int_equal(m.gpu_count, 0);
    arena_close(&arena);
}

#define SCALING_MANIFEST(keys) "name: f\nruntime: c\nhandler: f\nscaling: " keys "\n"

static void idle_is_auto_unless_it_names_a_time(void **)
{
    assert_true(parsed(SCALING_MANIFEST("{min: 1}")).idle_auto);
    assert_false(parsed(SCALING_MANIFEST("{idle: 60s}")).idle_auto);
    struct function_spec m = parsed(SCALING_MANIFEST("{idle: auto, warm: high}"));
    assert_true(m.idle_auto);
    assert_int_equal(m.idle_ms, 60000);
    assert_string_equal(m.warm, "high");
    struct errmsg msg = {""};
    assert_int_equal(parse(SCALING_MANIFEST("{idle: 5m, warm: low}"), &m, &msg).code,
                     STATUS_INVALID);
    assert_non_null(strstr(msg.text, "scaling.warm: has no effect with a fixed scaling.idle"));
    assert_int_equal(parse(SCALING_MANIFEST("{warm: hot}"), &m, &msg).code, STATUS_INVALID);
    assert_non_null(strstr(msg.text, "is not low, normal or high"));
    arena_close(&arena);
}

static void a_share_is_written_like_a_cpu_share(void **)
{
    static const struct {
        const char *text;
        uint32_t millis;
    } rows[] = {{GPU_MANIFEST("{share: 250m}"), 250},
                {GPU_MANIFEST("{share: 0.25, model: T4, memory: 10Gi, count: 1}"), 250},
                {GPU_MANIFEST("{share: 1m}"), 1},
                {GPU_MANIFEST("{share: 999m}"), 999}};
    for (size_t i = 0; i < countof(rows); i++) {
        struct function_spec m = parsed(rows[i].text);
        assert_int_equal(m.gpu_share_millis, rows[i].millis);
        assert_int_equal(m.gpu_count, 1);
        arena_close(&arena);
    }
}

static void wrong_gpus_are_refused_by_their_key(void **)
{
    static const char *const rows[][2] = {
        {GPU_MANIFEST("{count: 0}"), "resources.gpu.count"},
        {GPU_MANIFEST("{count: 65}"), "resources.gpu.count"},
        {GPU_MANIFEST("{memory: 1}"), "resources.gpu.memory"},
        {GPU_MANIFEST("{kind: H100}"), "resources.gpu.kind"},
        {GPU_MANIFEST("{share: 0}"), "resources.gpu.share"},
        {GPU_MANIFEST("{share: 0.0001}"), "resources.gpu.share"},
        {GPU_MANIFEST("{share: 4294967546m}"), "resources.gpu.share"},
        {GPU_MANIFEST("{share: 250m}") "isolation: gvisor\n", "resources.gpu.share"},
        {GPU_MANIFEST("{model: \"caf\u00e9\"}"), "resources.gpu.model"},
        {GPU_MANIFEST("\"H100\""), "resources.gpu"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        struct function_spec m;
        struct errmsg msg = {""};
        assert_false(status_is_ok(parse(rows[i][0], &m, &msg)));
        assert_non_null(strstr(msg.text, rows[i][1]));
    }
}

static void a_missing_file_is_not_found(void **)
{
    struct manifest_functions m;
    struct errmsg msg = {""};
    assert_int_equal(manifest_load("/nonexistent/skep.yaml", &arena, &m, &msg).code,
                     STATUS_NOT_FOUND);
    assert_string_equal(msg.text, "/nonexistent/skep.yaml: No such file or directory");
}

static void a_fifo_is_refused_without_waiting(void **)
{
    struct folder f;
    char path[PATH_BYTES];
    char expected[PATH_BYTES + 64];
    struct manifest_functions m;
    struct errmsg msg = {""};
    folder_open(&f);
    assert_int_equal(mkfifo(folder_path(&f, "skep.yaml", path), 0600), 0);
    assert_int_equal(manifest_load(path, &arena, &m, &msg).code, STATUS_INVALID);
    (void)snprintf(expected, sizeof expected, "%s: is not a regular file", path);
    assert_string_equal(msg.text, expected);
    folder_close(&f);
}

static void a_file_over_the_limit_is_refused(void **)
{
    enum { BYTES = (256 << 10) + 1 };
    struct folder f;
    char path[PATH_BYTES];
    char expected[PATH_BYTES + 64];
    struct manifest_functions m;
    struct errmsg msg = {""};
    char *text = malloc(BYTES);
    assert_non_null(text);
    memset(text, '#', BYTES);
    memcpy(text, "name: f\nruntime: c\nhandler: f\n", 30);
    folder_open(&f);
    file_put(&f, "skep.yaml", text, BYTES, 0644);
    folder_path(&f, "skep.yaml", path);
    assert_int_equal(manifest_load(path, &arena, &m, &msg).code, STATUS_LIMIT);
    (void)snprintf(expected, sizeof expected, "%s: has more than 262144 bytes", path);
    assert_string_equal(msg.text, expected);
    file_put(&f, "skep.yaml", text, BYTES - 1, 0644);
    assert_true(status_is_ok(manifest_load(path, &arena, &m, &msg)));
    arena_close(&arena);
    free(text);
    folder_close(&f);
}

static void out_of_memory_anywhere_is_reported_and_leaks_nothing(void **)
{
    unsigned delivered = 1;
    for (unsigned delay = 0; delivered > 0; delay++) {
        struct function_spec m;
        struct errmsg msg = {""};
        arena_close(&arena);
        mem_fault(delay, 1);
        struct status s = parse(whole, &m, &msg);
        delivered = mem_fault_clear();
        if (delivered > 0) {
            assert_int_equal(s.code, STATUS_NOMEM);
            assert_string_equal(msg.text, "skep.yaml: out of memory");
        } else {
            assert_true(status_is_ok(s));
            arena_close(&arena);
        }
        assert_true(delay < 1000);
    }
}

static void encoding_of(const char *text, struct buffer *out)
{
    struct function_spec m = parsed(text);
    assert_true(status_is_ok(function_spec_encode(&m, out)));
    arena_close(&arena);
}

#define PLACED(placement) "name: f\nruntime: c\nhandler: f\nplacement: " placement "\n"

static bool encodings_equal(const char *a, const char *b)
{
    struct buffer x = {}, y = {};
    encoding_of(a, &x);
    encoding_of(b, &y);
    bool equal = x.size == y.size && memcmp(x.data, y.data, x.size) == 0;
    buffer_close(&x);
    buffer_close(&y);
    return equal;
}

static void gpus_change_the_encoding(void **)
{
    static const char *const rows[] = {
        "name: f\nruntime: c\nhandler: f\n", GPU_MANIFEST("{count: 1}"), GPU_MANIFEST("{count: 2}"),
        GPU_MANIFEST("{model: H100}"), GPU_MANIFEST("{memory: 1Gi}")};
    for (size_t i = 0; i < countof(rows); i++) {
        for (size_t k = 0; k < i; k++) {
            assert_false(encodings_equal(rows[i], rows[k]));
        }
    }
}

static void placement_shows_in_the_encoding_where_it_asks_for_something(void **)
{
    static const char *const rows[] = {
        PLACED("{}"),
        PLACED("{require: {a: b}}"),
        PLACED("{prefer: {a: b}}"),
        PLACED("{spread: a}"),
        PLACED("{anti_affinity: [a]}"),
        PLACED("{priority: 1}"),
        GPU_MANIFEST("{count: 1}"),
        GPU_MANIFEST("{share: 250m}"),
    };
    for (size_t i = 0; i < countof(rows); i++) {
        for (size_t k = 0; k < i; k++) {
            assert_false(encodings_equal(rows[i], rows[k]));
        }
    }
    assert_true(encodings_equal(rows[0], PLACED("{prefer: {}, anti_affinity: [], priority: 5}")));
    assert_true(
        encodings_equal(PLACED("{anti_affinity: [a, b]}"), PLACED("{anti_affinity: [b, a]}")));
}

static void the_encoding_ignores_order_and_spelling(void **)
{
    struct buffer a = {};
    struct buffer b = {};
    encoding_of("name: f\nruntime: c\nhandler: f\nresources: {cpu: 1500m, memory: 1Gi}\nenv: {A: "
                "x, B: y}\n",
                &a);
    encoding_of("env:\n  B: \"y\"\n  A: 'x'\nresources:\n  memory: 1024Mi\n  cpu: 1.5\n"
                "handler: f\nruntime: c\nname: f\ntimeout: 300s # the default\n",
                &b);
    assert_true(bytes_equal(bytes_of(a.data, a.size), bytes_of(b.data, b.size)));
    buffer_close(&a);
    buffer_close(&b);
}

static void different_manifests_have_different_encodings(void **)
{
    static const char *const texts[] = {
        "name: f\nruntime: c\nhandler: f\n",
        "name: g\nruntime: c\nhandler: f\n",
        "name: f\nruntime: c\nhandler: g\n",
        "name: f\ncommand: [f]\n",
        "name: f\ncommand: [f, g]\n",
        "name: f\ncommand: [\"f\\n\", g]\n",
        "name: f\nruntime: c\nhandler: f\nenv: {A: x}\n",
        "name: f\nruntime: c\nhandler: f\nenv: {A: \"x\\nkey 1:B\\nvalue 1:y\"}\n",
        "name: f\nruntime: c\nhandler: f\nenv: {A: x, B: y}\n",
        "name: f\nruntime: c\nhandler: f\nplacement: {require: {a: x}}\n",
        "name: f\nruntime: c\nhandler: f\ntimeout: 1s\n",
        "name: f\nruntime: c\nhandler: f\nretries: {max: 1}\n",
        "name: f\nruntime: c\nhandler: f\ndata_class: public\n",
        "name: f\nruntime: c\nhandler: f\nschedules: [{name: a, cron: '@daily'}]\n",
        "name: f\nruntime: c\nhandler: f\nschedules: [{name: a, cron: '@daily', payload: x}]\n",
    };
    enum { COUNT = countof(texts) };
    struct buffer out[COUNT] = {};
    for (size_t i = 0; i < COUNT; i++) {
        encoding_of(texts[i], &out[i]);
        for (size_t k = 0; k < i; k++) {
            assert_false(bytes_equal(bytes_of(out[i].data, out[i].size),
                                     bytes_of(out[k].data, out[k].size)));
        }
    }
    for (size_t i = 0; i < COUNT; i++) {
        buffer_close(&out[i]);
    }
}

static void a_manifest_from_a_peer_is_checked_without_yaml(void **)
{
    char key[MANIFEST_KEY_BYTES];
    struct errmsg msg = {""};
    struct function_spec m = parsed("name: f\nruntime: c\nhandler: f\n");
    assert_true(status_is_ok(manifest_check(&m, MANIFEST_NEW, key, &msg)));
    m.cpu_millis = 0;
    assert_int_equal(manifest_check(&m, MANIFEST_NEW, key, &msg).code, STATUS_LIMIT);
    assert_string_equal(key, "resources.cpu");
    assert_string_equal(msg.text, "0m is out of range; 10m to 1024 are allowed");
    arena_close(&arena);
}

static void a_pair_is_put_once(void **)
{
    struct text_pair *pairs = nullptr;
    size_t count = 0;
    assert_true(status_is_ok(text_pairs_put(&pairs, &count, "b", "1")));
    assert_true(status_is_ok(text_pairs_put(&pairs, &count, "a", "2")));
    assert_int_equal(text_pairs_put(&pairs, &count, "b", "3").code, STATUS_EXISTS);
    assert_int_equal(count, 2);
    assert_string_equal(pairs[0].key, "a");
    assert_string_equal(pairs[1].value, "1");
    text_pairs_close(pairs, count);
}

static void a_name_may_have_a_namespace(void **state)
{
    (void)state;
#define NAMED(name, others)                                                                        \
    "name: " name "\nruntime: c\nhandler: f\nplacement: {anti_affinity: [" others "]}\n"
    assert_true(encodings_equal(NAMED("default/f", "default/g"), NAMED("f", "g")));
    assert_true(encodings_equal(NAMED("a/f", "a/g"), NAMED("a/f", "g")));
    assert_false(encodings_equal(NAMED("a/f", "g"), NAMED("f", "g")));
}

static void a_move_takes_the_anti_affinity_along(void **)
{
    struct function_spec m = parsed(NAMED("f", "default/g"));
    assert_true(status_is_ok(manifest_move(&m, "shop", &arena, nullptr)));
    assert_string_equal(m.name, "shop/f");
    assert_string_equal(m.anti_affinity[0].text, "shop/g");
    m = parsed(NAMED("f", "a123456789b123456789c123456789d123456789e123456789f123456789"));
    assert_int_equal(manifest_move(&m, "shop", &arena, nullptr).code, STATUS_LIMIT);
    arena_close(&arena);
}

static int arena_free(void **)
{
    arena_close(&arena);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_key_is_read),
        cmocka_unit_test(a_handler_may_have_dots),
        cmocka_unit_test(pairs_are_sorted_by_key),
        cmocka_unit_test(idle_is_auto_unless_it_names_a_time),
        cmocka_unit_test(defaults_fill_a_short_manifest),
        cmocka_unit_test(durable_work_has_its_keys),
        cmocka_unit_test(what_generators_write_is_read),
        cmocka_unit_test(a_schedule_has_a_zone_and_an_overlap),
        cmocka_unit_test(slow_rates_are_kept_exactly),
        cmocka_unit_test(durable_work_has_its_defaults),
        cmocka_unit_test(a_rate_without_a_burst_allows_a_second_at_once),
        cmocka_unit_test(a_long_backoff_raises_the_default_cap),
        cmocka_unit_test(schedules_from_a_peer_are_checked),
        cmocka_unit_test(a_command_needs_no_runtime),
        cmocka_unit_test(a_server_has_commands_for_its_snapshot),
        cmocka_unit_test(a_server_is_a_web_function),
        cmocka_unit_test(an_image_without_a_program_is_a_job),
        cmocka_unit_test(a_spec_without_a_runtime_runs_no_entry_point),
        cmocka_unit_test(a_context_has_one_spelling),
        cmocka_unit_test(bounds_themselves_are_allowed),
        cmocka_unit_test(isolation_is_cell_or_gvisor),
        cmocka_unit_test(a_snapshot_is_none_or_memory),
        cmocka_unit_test(a_memory_snapshot_goes_with_neither_phi_nor_command),
        cmocka_unit_test(isolation_shows_in_the_encoding_only_where_it_is_gvisor),
        cmocka_unit_test(a_buffer_is_loaded),
        cmocka_unit_test(secrets_are_files_or_variables),
        cmocka_unit_test(wrong_secrets_are_named),
        cmocka_unit_test(some_variables_sound_like_secrets),
        cmocka_unit_test(a_gpu_changes_the_defaults_but_no_explicit_value),
        cmocka_unit_test(only_a_sandbox_section_opens_a_function_to_invokers),
        cmocka_unit_test(gpus_are_asked_for_by_model_memory_and_count),
        cmocka_unit_test(a_share_is_written_like_a_cpu_share),
        cmocka_unit_test(placement_shows_in_the_encoding_where_it_asks_for_something),
        cmocka_unit_test(wrong_gpus_are_refused_by_their_key),
        cmocka_unit_test(gpus_change_the_encoding),
        cmocka_unit_test(a_missing_file_is_not_found),
        cmocka_unit_test(a_fifo_is_refused_without_waiting),
        cmocka_unit_test(a_file_over_the_limit_is_refused),
        cmocka_unit_test(out_of_memory_anywhere_is_reported_and_leaks_nothing),
        cmocka_unit_test(the_encoding_ignores_order_and_spelling),
        cmocka_unit_test(different_manifests_have_different_encodings),
        cmocka_unit_test(a_move_takes_the_anti_affinity_along),
        cmocka_unit_test(a_manifest_from_a_peer_is_checked_without_yaml),
        cmocka_unit_test(a_pair_is_put_once),
        cmocka_unit_test(a_name_may_have_a_namespace),
    };
    return cmocka_run_group_tests(tests, nullptr, arena_free);
}
