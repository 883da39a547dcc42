/* The index of an evidence export. index.md shows what index.json holds. */
#include "cli/evidence/bundle.h"

#include "cli/common/cli.h"
#include "common/dates.h"
#include "common/mem.h"

#include <string.h>

static const char notice[] =
    "This directory holds records of one Skep cluster as input for an audit. It is not a "
    "certification or an attestation, and does not state that any control is met.";

static const char *const state_names[] = {
    [BUNDLE_WRITTEN] = "written", [BUNDLE_MISSING] = "missing", [BUNDLE_UNREADABLE] = "unreadable"};

/* ---- JSON ---- */

static size_t source_of(const char *file)
{
    size_t i = 0;
    while (strcmp(evidence_sources[i].file, file) != 0) {
        i++;
        CHECK(i < evidence_sources_count);
    }
    return i;
}

static void gaps_add(const struct bundle *b, size_t source, json_t *list)
{
    for (size_t i = 0; i < json_array_size(b->files[source].gaps); i++) {
        (void)json_array_append_new(
            list, mem_must(json_pack("{s:s, s:O}", "file", b->sources[source].file, "gap",
                                     json_array_get(b->files[source].gaps, i))));
    }
}

static json_t *control_json(const struct bundle *b, const struct control *c)
{
    json_t *files = mem_must(json_array()), *gaps = mem_must(json_array());
    for (size_t i = 0; i < CONTROL_FILES_MAX && c->files[i] != nullptr; i++) {
        size_t source = source_of(c->files[i]);
        if (b->files[source].state == BUNDLE_WRITTEN) {
            (void)json_array_append_new(files, json_string(c->files[i]));
        }
        gaps_add(b, source, gaps);
    }
    return mem_must(json_pack("{s:s, s:s, s:s, s:o, s:o, s:s}", "framework", c->framework,
                              "control", c->id, "about", c->about, "files", files, "gaps", gaps,
                              "operator_supplies",
                              c->operator_supplies == nullptr ? "" : c->operator_supplies));
}

static json_t *index_json(const struct bundle *b)
{
    json_t *files = mem_must(json_array()), *gaps = mem_must(json_array());
    json_t *controls = mem_must(json_array());
    for (size_t i = 0; i < b->count; i++) {
        const struct evidence_source *s = &b->sources[i];
        (void)json_array_append_new(
            files, mem_must(json_pack("{s:s, s:s, s:s, s:I}", "file", s->file, "about", s->about,
                                      "state", state_names[b->files[i].state], "rows",
                                      (json_int_t)b->files[i].rows)));
        gaps_add(b, i, gaps);
    }
    for (size_t i = 0; i < evidence_controls_count; i++) {
        (void)json_array_append_new(controls, control_json(b, &evidence_controls[i]));
    }
    return mem_must(
        json_pack("{s:i, s:s, s:s, s:I, s:I, s:I, s:I, s:o, s:o, s:o}", "format", 1, "notice",
                  notice, "cluster", b->cluster, "since_ms", (json_int_t)b->since_ms, "until_ms",
                  (json_int_t)b->until_ms, "first_record", (json_int_t)b->first, "last_record",
                  (json_int_t)b->last, "gaps", gaps, "controls", controls, "files", files));
}

/* ---- Markdown ---- */

static const char *text_of(const json_t *object, const char *key)
{
    return json_string_value(json_object_get(object, key));
}

static void gaps_print(FILE *to, const json_t *gaps)
{
    (void)fprintf(to, "\n## Gaps\n\n%s", json_array_size(gaps) == 0 ? "None were found.\n" : "");
    for (size_t i = 0; i < json_array_size(gaps); i++) {
        (void)fprintf(to, "- `%s`: ", text_of(json_array_get(gaps, i), "file"));
        output_text(to, text_of(json_array_get(gaps, i), "gap"));
        (void)fputc('\n', to);
    }
}

static void control_print(FILE *to, const json_t *control)
{
    const json_t *files = json_object_get(control, "files");
    const json_t *gaps = json_object_get(control, "gaps");
    (void)fprintf(to, "| %s | %s |", text_of(control, "control"), text_of(control, "about"));
    for (size_t i = 0; i < json_array_size(files); i++) {
        const char *file = json_string_value(json_array_get(files, i));
        (void)fprintf(to, "%s [%s](%s)", i == 0 ? "" : ",", file, file);
    }
    (void)fputs(" |", to);
    const char *last = "";
    for (size_t i = 0; i < json_array_size(gaps); i++) {
        const char *file = text_of(json_array_get(gaps, i), "file");
        if (strcmp(file, last) != 0) {
            (void)fprintf(to, "%s `%s`", i == 0 ? "" : ",", file);
        }
        last = file;
    }
    (void)fprintf(to, " | %s |\n", text_of(control, "operator_supplies"));
}

static void controls_print(FILE *to, const json_t *controls)
{
    const char *framework = "";
    for (size_t i = 0; i < json_array_size(controls); i++) {
        const json_t *control = json_array_get(controls, i);
        if (strcmp(framework, text_of(control, "framework")) != 0) {
            framework = text_of(control, "framework");
            (void)fprintf(to,
                          "\n## %s\n\n| control | subject | files | gaps in | not included: the "
                          "operator supplies |\n|---|---|---|---|---|\n",
                          framework);
        }
        control_print(to, control);
    }
}

static void files_print(FILE *to, const struct bundle *b, const char *introduction)
{
    (void)fprintf(to, "\n## Files\n\n%s| file | content | state | rows |\n|---|---|---|---|\n",
                  introduction);
    for (size_t i = 0; i < b->count; i++) {
        (void)fprintf(to, "| `%s` | %s | %s | %llu |\n", b->sources[i].file, b->sources[i].about,
                      state_names[b->files[i].state], (unsigned long long)b->files[i].rows);
    }
}

static struct status markdown_write(const struct bundle *b, const json_t *index, struct errmsg *msg)
{
    FILE *to;
    char since[DATE_STRING_BYTES], until[DATE_STRING_BYTES];
    date_format(b->since_ms, since);
    date_format(b->until_ms, until);
    TRY(bundle_file_open(b, "index.md", &to, msg));
    (void)fprintf(to, "# Evidence for cluster %s\n\n%s\n\nThe period is %s to %s", b->cluster,
                  notice, since, until);
    if (b->first != 0) {
        (void)fprintf(to, ", audit records %llu to %llu", (unsigned long long)b->first,
                      (unsigned long long)b->last);
    }
    (void)fputs(".\n\nTo verify this directory offline, get the cluster's `ca.crt` by a separate "
                "channel, and run:\n\n    skep evidence verify . --ca /path/to/ca.crt\n",
                to);
    gaps_print(to, json_object_get(index, "gaps"));
    controls_print(to, json_object_get(index, "controls"));
    files_print(to, b,
                "A `.json` file shows the state at the time of the export. A `.jsonl` file has the "
                "period's audit records.\n\n");
    return bundle_file_close(b, "index.md", to, msg);
}

static struct status json_write(const struct bundle *b, json_t *index, struct errmsg *msg)
{
    FILE *to;
    TRY(bundle_file_open(b, "index.json", &to, msg));
    bool printed = output_json(to, json_incref(index), JSON_INDENT(2)) == CLI_DONE;
    TRY(bundle_file_close(b, "index.json", to, msg));
    return printed ? status_ok() : status_fail(msg, STATUS_NOMEM, "cannot write index.json");
}

struct status bundle_index_write(const struct bundle *b, struct errmsg *msg)
{
    json_t *index = index_json(b);
    struct status s = markdown_write(b, index, msg);
    s = status_is_ok(s) ? json_write(b, index, msg) : s;
    json_decref(index);
    return s;
}

struct status bundle_index_write_plain(const struct bundle *b, const char *heading,
                                       struct errmsg *msg)
{
    FILE *to;
    TRY(bundle_file_open(b, "index.md", &to, msg));
    json_t *gaps = mem_must(json_array());
    for (size_t i = 0; i < b->count; i++) {
        gaps_add(b, i, gaps);
    }
    (void)fputs(heading, to);
    gaps_print(to, gaps);
    json_decref(gaps);
    files_print(to, b, "");
    return bundle_file_close(b, "index.md", to, msg);
}
