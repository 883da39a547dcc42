/* A manifest keeps its revision, and `skep function show` keeps its fields. Each file of pinned/ is
 * a manifest with comments that state what is expected:
 *
 *     # revision HEX        SHA-256 of the encoded function_spec, with a fixed package
 *     # show FIELD VALUE    a field of `function show -o json`; text is in quotes
 *
 * A new revision restarts a function at its next deploy, so change a digest only for a default that
 * you mean to change. New fields of `function show` need no pin. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/cleanup.h"
#include "common/function/manifest_load.h"
#include "common/store/digest.h"
#include "proto/codec.h"
#include "scheduler/core/query/query_internal.h"
#include "tests/unit/scheduler/world.h"

#include <glob.h>
#include <stdio.h>
#include <string.h>

/* BEGIN of the copy of the conversion in cli/commands/verb_deploy.c */
#include "common/mem.h"
#include "common/store/chunks.h"
struct deployment {
    struct manifest manifest;
    struct chunk_list chunks;
    struct arena arena;
};

static struct pair *pairs_of(struct arena *a, const struct text_pair *from, size_t count)
{
    struct pair *out = mem_must(arena_zalloc(a, count, sizeof *out));
    for (size_t i = 0; i < count; i++) {
        out[i] = (struct pair){.key = from[i].key, .value = from[i].value};
    }
    return out;
}

static struct text *texts_of(struct arena *a, char *const *from, size_t count)
{
    struct text *out = mem_must(arena_zalloc(a, count, sizeof *out));
    for (size_t i = 0; i < count; i++) {
        out[i].text = from[i];
    }
    return out;
}

/* The manifest names them without the namespace, which is the function's. */
static struct text *anti_affinity_of(struct arena *a, const struct manifest *m)
{
    struct text *out = texts_of(a, m->anti_affinity, m->anti_affinity_count);
    const char *slash = strchr(m->name.text, '/');
    for (size_t i = 0; slash != NULL && i < m->anti_affinity_count; i++) {
        char *name = mem_must(arena_alloc(a, 2 * sizeof m->name));
        (void)snprintf(name, 2 * sizeof m->name, "%.*s/%s", (int)(slash - m->name.text),
                       m->name.text, m->anti_affinity[i]);
        out[i].text = name;
    }
    return out;
}

static struct schedule_spec *schedules_of(struct arena *a, const struct manifest *m)
{
    struct schedule_spec *out = mem_must(arena_zalloc(a, m->schedules_count, sizeof *out));
    for (size_t i = 0; i < m->schedules_count; i++) {
        const struct manifest_schedule *s = &m->schedules[i];
        out[i] = (struct schedule_spec){
            .name = s->name.text,
            .cron = s->cron,
            .payload = bytes_of(s->payload, strlen(s->payload)),
            .catch_up = s->catch_up,
            .timezone = s->timezone == NULL ? "" : s->timezone,
            .zone_rule = s->zone_rule == NULL ? "" : s->zone_rule,
            /* Empty, as clients of before say it. */
            .overlap = s->overlap == OVERLAP_QUEUE ? "" : overlap_name(s->overlap)};
    }
    return out;
}

static struct secret_use *secrets_of(struct arena *a, const struct manifest *m)
{
    struct secret_use *out = mem_must(arena_zalloc(a, m->secrets_count, sizeof *out));
    for (size_t i = 0; i < m->secrets_count; i++) {
        const struct manifest_secret *s = &m->secrets[i];
        out[i] = (struct secret_use){.name = s->name.text, .version = s->version, .env = s->env};
    }
    return out;
}

static struct function_spec spec_of(struct deployment *d)
{
    const struct manifest *m = &d->manifest;
    return (struct function_spec){
        .name = m->name.text,
        .runtime = runtime_name(m->runtime),
        .handler = m->handler == NULL ? "" : m->handler,
        .image = m->image == NULL ? "" : m->image,
        .command = texts_of(&d->arena, m->command, m->command_count),
        .command_count = m->command_count,
        .cpu_millis = m->cpu_millis,
        .memory_bytes = m->memory_bytes,
        .tmp_bytes = m->tmp_bytes,
        .processes_max = m->processes_max,
        .scale_min = m->scale_min,
        .scale_max = m->scale_max,
        .concurrency = m->concurrency,
        .idle_ms = m->idle_ms,
        .queue_max = m->queue_max,
        .timeout_ms = m->timeout_ms,
        .startup_timeout_ms = m->startup_timeout_ms,
        /* The usual one is not written, so that older clusters take the function. */
        .stop_grace_ms = m->stop_grace_ms == MANIFEST_STOP_GRACE_MS_DEFAULT ? 0 : m->stop_grace_ms,
        .env = pairs_of(&d->arena, m->env, m->env_count),
        .env_count = m->env_count,
        .secrets = secrets_of(&d->arena, m),
        .secrets_count = m->secrets_count,
        .require = pairs_of(&d->arena, m->require, m->require_count),
        .require_count = m->require_count,
        .prefer = pairs_of(&d->arena, m->prefer, m->prefer_count),
        .prefer_count = m->prefer_count,
        .spread = m->spread == NULL ? "" : m->spread,
        .anti_affinity = anti_affinity_of(&d->arena, m),
        .anti_affinity_count = m->anti_affinity_count,
        .priority = m->priority == MANIFEST_PRIORITY_DEFAULT ? 0 : m->priority,
        .retries_max = m->retries_max,
        .retry_backoff_ms = m->retry_backoff_ms,
        .retry_factor_milli = m->retry_factor_milli,
        .retry_cap_ms = m->retry_cap_ms,
        .running_max = m->running_max,
        .rate_milli = (uint32_t)(m->rate_nano / MANIFEST_RATE_MILLI),
        .rate_rest = (uint32_t)(m->rate_nano % MANIFEST_RATE_MILLI),
        .rate_burst = m->rate_burst,
        .queue_age_ms = m->queue_age_ms,
        .poison_max = m->poison_max,
        .durable_queue_max = m->durable_queue_max,
        .data_class = data_class_name(m->data_class),
        /* Empty, as clients of before say it. */
        .isolation = m->isolation == ISOLATION_CELL ? "" : isolation_name(m->isolation),
        .snapshot = m->snapshot == SNAPSHOT_NONE ? "" : snapshot_kind_name(m->snapshot),
        .schedules = schedules_of(&d->arena, m),
        .schedules_count = m->schedules_count,
        .egress = texts_of(&d->arena, m->egress, m->egress_count),
        .egress_count = m->egress_count,
        .gpu_count = m->gpu_count,
        .gpu_model = m->gpu_model == NULL ? "" : m->gpu_model,
        .gpu_memory_bytes = m->gpu_memory_bytes,
        .gpu_share_millis = m->gpu_share_millis,
        .chunks = bytes_of(d->chunks.digests, d->chunks.count * DIGEST_BYTES),
        .package_bytes = d->chunks.bytes};
}

/* END of the copy */

/* Appends the comments that pin the manifest, a line each. */
static void pins_make(struct world *w, const char *path, struct buffer *out)
{
    static const struct digest chunk = {{1}};
    struct deployment d = {0};
    struct errmsg msg = {""};
    if (!status_is_ok(manifest_load(path, &d.manifest, &msg))) {
        fail_msg("%s", msg.text);
    }
    struct function_spec spec = spec_of(&d);
    spec.chunks = bytes_of(chunk.v, DIGEST_BYTES);
    spec.package_bytes = 1000;

    struct buffer encoded = {0};
    struct digest revision;
    char hex[DIGEST_STRING_BYTES];
    assert_true(status_is_ok(function_spec_encode(&spec, &encoded)));
    const struct bytes part = bytes_of(encoded.data, encoded.size);
    assert_true(status_is_ok(digest_of(&part, 1, &revision)));
    buffer_close(&encoded);
    digest_format(&revision, hex);
    assert_true(status_is_ok(buffer_printf(out, "# revision %s\n", hex)));

    /* The spec stands in for that of "f", so that it needs no namespace, image or secret. */
    const struct catalog_function *f = catalog_function_find(core_catalog(w->core), "f");
    struct function_spec *current = (struct function_spec *)(uintptr_t)&catalog_current(f)->spec;
    const struct function_spec saved = *current;
    struct table t = {.now = w->now};
    *current = spec;
    assert_true(status_is_ok(ask_function(w->core, &(struct query){.name = "f"}, &t, &msg)));
    *current = saved;
    for (size_t i = 0; i < t.rows[0].fields_count; i++) {
        const struct pair *p = &t.rows[0].fields[i];
        const char *quote = p->value_kind == VALUE_TEXT ? "\"" : "";
        assert_true(
            status_is_ok(buffer_printf(out, "# show %s %s%s%s\n", p->key, quote, p->value, quote)));
    }
    assert_true(status_is_ok(buffer_append(out, "", 1)));
    arena_close(&t.arena);
    arena_close(&d.arena);
    manifest_close(&d.manifest);
}

static void pinned_manifests_keep_their_revisions_and_fields(void **state)
{
    glob_t files;
    assert_int_equal(glob(PINNED_DIRECTORY "/*.yaml", 0, NULL, &files), 0);
    size_t revisions = 0, fields = 0;
    for (size_t i = 0; i < files.gl_pathc; i++) {
        struct buffer actual = {0};
        char line[512];
        pins_make(*state, files.gl_pathv[i], &actual);
        AUTO_FILE FILE *f = fopen(files.gl_pathv[i], "re");
        assert_non_null(f);
        while (fgets(line, sizeof line, f) != NULL) {
            bool revision = strncmp(line, "# revision ", 11) == 0;
            bool field = strncmp(line, "# show ", 7) == 0;
            if ((revision || field) && strstr((const char *)actual.data, line) == NULL) {
                fail_msg("%s pins\n%sbut gives\n%s", files.gl_pathv[i], line, actual.data);
            }
            revisions += revision;
            fields += field;
        }
        buffer_close(&actual);
    }
    assert_int_equal(revisions, files.gl_pathc);
    assert_true(fields > 200);
    globfree(&files);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(pinned_manifests_keep_their_revisions_and_fields,
                                        world_setup_led, world_teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
