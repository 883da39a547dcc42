#include "cli/deploy/release_plan.h"

#include "common/manifest/release.h"
#include "common/manifest/web.h"
#include "common/mem.h"

#include <jansson.h>
#include <string.h>

/* One step more than are allowed suffices for the error. */
static void steps_split(struct deployment *d, const char *text)
{
    struct text *steps = mem_must(arena_zalloc(&d->arena, RELEASE_STEPS_MAX + 1, sizeof *steps));
    size_t count = 0;
    for (bool more = true; more && count <= RELEASE_STEPS_MAX; count++) {
        const size_t size = strcspn(text, ",");
        steps[count].text = mem_must(arena_text(&d->arena, text, size));
        more = text[size] == ',';
        text += size + more;
    }
    d->spec.release_steps = steps;
    d->spec.release_steps_count = count;
}

bool release_plan_take(struct deployment *d, int *code)
{
    const struct options *o = &d->cli->options;
    if (o->at_once != 0 && (o->canary != nullptr || o->hold != 0)) {
        *code = cli_usage("--at-once cannot be combined with --canary or --hold");
        return false;
    }
    if (o->at_once != 0) {
        spec_release_clear(&d->spec);
    }
    if (o->canary != nullptr) {
        steps_split(d, o->canary);
    }
    if (o->hold != 0) {
        d->spec.release_hold = true;
        spec_release_default(&d->spec);
    }
    struct release_step steps[RELEASE_STEPS_MAX];
    struct errmsg msg = {.text = ""};
    size_t count;
    if (!status_is_ok(spec_release_steps(&d->spec, steps, &count, &msg))) {
        *code = cli_usage("--canary: %s", msg.text);
        return false;
    }
    return true;
}

/* What the function's last release means for this deploy. */
static void last_warn(const struct deployment *d, const char *revision)
{
    struct arena a = {};
    struct records rows;
    struct errmsg ignored = {.text = ""};
    if (status_is_ok(cli_records_ask(d->client, "releases", d->spec.name, &a, &rows, &ignored)) &&
        rows.rows_count == 1) {
        const struct record *r = &rows.rows[0];
        const bool same = record_is(r, "revision", revision);
        if (record_is(r, "open", "true") && !same) {
            (void)fprintf(stderr,
                          "warning: the deploy would end the release of canary revision %.12s\n",
                          record_value(r, "revision"));
        } else if (record_is(r, "state", "rolled_back") && same &&
                   !record_is(r, "current_revision", revision)) {
            (void)fputs("warning: this revision was rolled back in a canary release: ", stderr);
            output_text(stderr, record_value(r, "reason"));
            (void)fputc('\n', stderr);
        }
    }
    arena_close(&a);
}

/* The leader's own rule is releases_check. */
static void conflict_warn(const struct deployment *d)
{
    struct arena a = {};
    struct records rows;
    struct errmsg ignored = {.text = ""};
    if (status_is_ok(cli_records_ask(d->client, "function", d->spec.name, &a, &rows, &ignored)) &&
        rows.rows_count == 1) {
        const struct record *r = &rows.rows[0];
        const char *is_public = !d->spec.web ? "" : spec_is_public(&d->spec) ? "true" : "false";
        if (!record_is(r, "public", is_public) ||
            record_is(r, "data_class", "phi") != (strcmp(d->spec.data_class, "phi") == 0)) {
            (void)fputs("warning: the deploy would fail: a canary release cannot change web, "
                        "web.login or data_class; use --at-once\n",
                        stderr);
        }
    }
    arena_close(&a);
}

void release_plan_tell(const struct deployment *d, const struct record *current,
                       const char *revision, json_t *json)
{
    struct release_step steps[RELEASE_STEPS_MAX];
    char text[RELEASE_STEPS_TEXT_BYTES];
    size_t count = 0;
    const bool asked =
        status_is_ok(spec_release_steps(&d->spec, steps, &count, nullptr)) && count > 0;
    const bool begins = asked && current != nullptr && !record_is(current, "revision", revision);
    release_steps_format(steps, count, text);
    if (current != nullptr) {
        last_warn(d, revision);
    }
    if (begins) {
        conflict_warn(d);
    }
    if (json != nullptr) {
        (void)json_object_set_new(
            json, "release",
            begins ? json_pack("{s:s, s:b}", "steps", text, "hold", d->spec.release_hold)
                   : json_null());
    } else if (begins) {
        (void)printf("release: a canary release with the steps %s%s\n", text,
                     d->spec.release_hold ? ", each held until skep release promote" : "");
    } else if (asked && current == nullptr) {
        (void)puts("release: none, because there is no old revision to compare with");
    }
}
