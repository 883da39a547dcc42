/* What `skep deploy --plan` lists, and that the table of keys leaves no field of a spec out. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/manifest/load.h"
#include "common/manifest/revision.h"
#include "common/manifest/show.h"
#include "common/mem.h"

#include <stdio.h>
#include <string.h>

static struct arena arena;

static struct function_spec spec_of(const char *keys)
{
    char text[512];
    struct function_spec spec;
    struct errmsg msg = {""};
    (void)snprintf(text, sizeof text, "name: f\nruntime: c\nhandler: f\n%s\n", keys);
    if (!status_is_ok(manifest_parse("f", bytes_of(text, strlen(text)), &arena, &spec, &msg))) {
        fail_msg("%s", msg.text);
    }
    return spec;
}

/* Also asserts that there are changes exactly when the revision is another. */
static void expect_changes(struct function_spec before, struct function_spec after,
                           const char *expected)
{
    struct manifest_setting *old, *new;
    struct manifest_change *c;
    struct digest x, y;
    char text[1024] = "";
    assert_true(status_is_ok(manifest_settings(&before, &arena, &old)));
    assert_true(status_is_ok(manifest_settings(&after, &arena, &new)));
    assert_true(status_is_ok(manifest_diff(old, new, &arena, &c)));
    assert_true(status_is_ok(manifest_revision(&before, &x)));
    assert_true(status_is_ok(manifest_revision(&after, &y)));
    assert_int_equal(c == nullptr, digest_compare(&x, &y) == 0);
    for (; c != nullptr; c = c->next) {
        size_t used = strlen(text);
        (void)snprintf(text + used, sizeof text - used, "%s: %s -> %s;", c->path,
                       c->before == nullptr ? "-"
                       : c->hidden          ? "?"
                                            : c->before,
                       c->after == nullptr ? "-"
                       : c->hidden         ? "?"
                                           : c->after);
    }
    assert_string_equal(text, expected);
}

static void each_changed_key_has_its_old_and_new_value(void **)
{
    static const char *const rows[][3] = {
        {"", "timeout: 5m\nstop_grace: 2s\nsnapshot: off", ""},
        {"", "code: /opt/code", "code.path: /app -> /opt/code;"},
        {"timeout: 10s", "timeout: 20s", "timeout: 10s -> 20s;"},
        {"", "stop_grace: 3s\nisolation: gvisor",
         "stop_grace: 2s -> 3s;isolation: cell -> gvisor;"},
        {"", "limits: {rate: 7/h}", "limits.rate: none -> 7/h;limits.burst: none -> 1;"},
        {"", "network: {egress: ['10.0.0.0/8:443']}",
         "network.egress: none -> 10.0.0.0/8:443/tcp;"},
        {"placement: {require: {a: x, b: y}}", "placement: {require: {b: z}}",
         "placement.require.a: x -> -;placement.require.b: y -> z;"},
        {"env: {A: x, B: y}", "env: {A: x, B: z, C: ''}", "env.B: ? -> ?;env.C: - -> ?;"},
        {"secrets: [a, b]", "secrets: [b, a]", "secrets[0].name: a -> b;secrets[1].name: b -> a;"},
        {"schedules: [{name: a, cron: '@daily', payload: x}]",
         "schedules: [{name: a, cron: '@hourly', payload: y}]",
         "schedules[0].cron: @daily -> @hourly;schedules[0].payload: ? -> ?;"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        expect_changes(spec_of(rows[i][0]), spec_of(rows[i][1]), rows[i][2]);
    }
}

static void other_chunks_or_another_order_are_other_code(void **)
{
    static const struct digest chunks[] = {{{1}}, {{2}}, {{1}}};
    struct function_spec before = spec_of(""), after = before;
    before.chunks = bytes_of(chunks, 2 * DIGEST_BYTES);
    after.chunks = bytes_of(chunks + 1, 2 * DIGEST_BYTES);
    expect_changes(before, after, "code: ? -> ?;");
    after.chunks = bytes_of(chunks, DIGEST_BYTES);
    expect_changes(before, after, "code: ? -> ?;");
}

static void sensitive_values_are_in_no_setting(void **)
{
    struct manifest_setting *s;
    struct function_spec spec =
        spec_of("env: {A: hush}\nschedules: [{name: a, cron: '@daily', payload: hush}]");
    unsigned hidden = 0;
    assert_true(status_is_ok(manifest_settings(&spec, &arena, &s)));
    for (; s != nullptr; s = s->next) {
        assert_null(strstr(s->value, "hush"));
        hidden += s->hidden;
    }
    assert_int_equal(hidden, 3); /* with the code */
}

/* The digests of hidden settings that a client with these guesses gets back. */
static unsigned confirmed(const char *stored, const char *guess, const char *second_guess)
{
    const struct function_spec specs[] = {spec_of(guess), spec_of(second_guess), spec_of(stored)};
    struct manifest_setting *s;
    struct buffer digests = {};
    for (size_t i = 0; i < 2; i++) {
        digests.size -= i; /* the NUL */
        assert_true(status_is_ok(manifest_settings(&specs[i], &arena, &s)));
        assert_true(status_is_ok(manifest_digests_write(s, &digests)));
    }
    assert_true(status_is_ok(manifest_settings(&specs[2], &arena, &s)));
    manifest_settings_conceal(s, (const char *)digests.data);
    buffer_close(&digests);
    unsigned count = 0;
    for (; s != nullptr; s = s->next) {
        assert_true(s->hidden || s->value[0] != '\0');
        count += s->hidden && s->value[0] != '\0' && strcmp(s->path, MANIFEST_SETTING_CODE) != 0;
    }
    return count;
}

static void a_digest_is_only_confirmed_and_only_at_the_first_guess(void **)
{
    const char *stored = "env: {A: x, AB: y}\nschedules: [{name: a, cron: '@daily', payload: z}]";
    assert_int_equal(confirmed(stored, "", ""), 0);
    assert_int_equal(confirmed(stored, stored, ""), 3);
    assert_int_equal(confirmed(stored, "env: {A: y, AB: y}", ""), 1);
    assert_int_equal(confirmed(stored, "env: {A: y}", "env: {A: x}"), 0);
}

static void out_of_memory_is_reported(void **)
{
    const struct function_spec spec = spec_of("env: {A: x}\nsecrets: [a]");
    for (unsigned delay = 0, delivered = 1; delivered > 0; delay++) {
        struct arena a = {};
        struct manifest_setting *settings;
        mem_fault(delay, 1);
        struct status s = manifest_settings(&spec, &a, &settings);
        delivered = mem_fault_clear();
        assert_int_equal(s.code, delivered > 0 ? STATUS_NOMEM : STATUS_OK);
        arena_close(&a);
    }
}

static void expect_row(const struct manifest_key *keys, size_t offset, const char *field)
{
    unsigned rows = 0;
    for (const struct manifest_key *k = keys; k->path != nullptr; k++) {
        rows += k->offset == offset;
    }
    bool keyless = strcmp(field, "chunks") == 0 || strcmp(field, "package_bytes") == 0 ||
                   strcmp(field, "rate_rest") == 0 || strcmp(field, "idle_auto") == 0 ||
                   strcmp(field, "web") == 0 || strcmp(field, "builder") == 0 ||
                   strcmp(field, "builds_for") == 0 || strcmp(field, "files_digest") == 0;
    if (rows != (keyless ? 0 : 1)) {
        fail_msg("the field %s has %u rows in common/manifest/keys.c", field, rows);
    }
}

/* A field without a row would reach the log unchecked. */
static void every_field_has_one_row(void **state)
{
    (void)state;
#define ROW(kind, name) expect_row(manifest_keys, offsetof(struct function_spec, name), #name);
    FIELDS_function_spec(ROW, ROW, ROW)
}

static void every_row_is_complete(const struct manifest_key *keys)
{
    for (const struct manifest_key *k = keys; k->path != nullptr; k++) {
        bool listed = (k->flags & KEY_DERIVED) == 0;
        bool bounded = k->bytes_max != 0 || k->words != nullptr || k->check != nullptr ||
                       k->check_pair != nullptr;
        bool fits =
            k->get != nullptr || k->size == 8 || (k->range.max | k->stored.max) <= UINT32_MAX;
        if ((listed && k->help == nullptr) || (k->kind == MANIFEST_NUMBER && !fits) ||
            (k->kind == MANIFEST_PAIRS && k->check_pair == nullptr) ||
            (listed && k->kind != MANIFEST_NUMBER && k->kind != MANIFEST_RECORDS && !bounded)) {
            fail_msg("the row %s lacks help, a bound or a wide enough field", k->path);
        }
        if (k->kind == MANIFEST_RECORDS) {
            assert_true(k->text_field == nullptr || k->show_text != nullptr);
            every_row_is_complete(k->entry);
        }
    }
}

static void the_table_is_well_formed(void **)
{
    every_row_is_complete(manifest_keys);
}

static int arena_free(void **)
{
    arena_close(&arena);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_changed_key_has_its_old_and_new_value),
        cmocka_unit_test(other_chunks_or_another_order_are_other_code),
        cmocka_unit_test(sensitive_values_are_in_no_setting),
        cmocka_unit_test(a_digest_is_only_confirmed_and_only_at_the_first_guess),
        cmocka_unit_test(out_of_memory_is_reported),
        cmocka_unit_test(every_field_has_one_row),
        cmocka_unit_test(the_table_is_well_formed),
    };
    return cmocka_run_group_tests(tests, nullptr, arena_free);
}
