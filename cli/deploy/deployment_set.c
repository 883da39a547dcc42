#include "cli/deploy/deployment_set.h"

#include "cli/deploy/deploy_warnings.h"
#include "common/mem.h"
#include "proto/nested.h"

#include <stdlib.h>
#include <string.h>

/* ---- Selecting ---- */

static void selected_load(struct deployment *d, size_t at)
{
    const struct deployment_function *f = &d->functions[at];
    d->at = at;
    d->spec = f->spec;
    deployment_code_choose(d);
    memcpy(d->layers, f->layers, sizeof d->layers);
    d->layers_count = f->layers_count;
    memcpy(d->revision, f->revision, sizeof d->revision);
    d->index = f->index;
}

void deployment_select(struct deployment *d, size_t at)
{
    struct deployment_function *f = &d->functions[d->at];
    f->spec = d->spec;
    memcpy(f->layers, d->layers, sizeof f->layers);
    f->layers_count = d->layers_count;
    memcpy(f->revision, d->revision, sizeof f->revision);
    f->index = d->index;
    selected_load(d, at);
}

bool deployment_each(struct deployment *d, bool (*step)(struct deployment *d, int *code), int *code)
{
    bool ok = true;
    for (size_t i = 0; i < d->functions_count && ok; i++) {
        deployment_select(d, i);
        ok = step(d, code);
    }
    return ok;
}

static int by_name(const void *a, const void *b)
{
    return strcmp(((const struct deployment_function *)a)->spec.name,
                  ((const struct deployment_function *)b)->spec.name);
}

void deployment_sort(struct deployment *d)
{
    deployment_select(d, 0);
    qsort(d->functions, d->functions_count, sizeof *d->functions, by_name);
    selected_load(d, 0);
}

/* ---- Choosing ---- */

static void function_add(struct deployment *d, size_t place, struct deployment_choice choice,
                         bool *seen)
{
    const struct manifest_functions *m = &d->manifest;
    if (seen[place]) {
        return;
    }
    seen[place] = true;
    for (size_t i = 0; i < m->count; i++) {
        if (choice.to_call
                ? nested_reaches(&m->specs[place], &m->specs[i])
                : choice.function == nullptr && nested_names(&m->specs[place], m->specs[i].name)) {
            function_add(d, i, choice, seen);
        }
    }
    d->functions[d->functions_count++] =
        (struct deployment_function){.spec = m->specs[place], .place = place};
}

static struct status fail_with_names(const struct manifest_functions *m, const char *wanted,
                                     struct errmsg *msg)
{
    char names[ERRMSG_BYTES_MAX / 2] = "";
    size_t used = 0;
    for (size_t i = 0; i < m->count && used < sizeof names; i++) {
        used += (size_t)snprintf(names + used, sizeof names - used, "%s%s", i > 0 ? ", " : "",
                                 m->specs[i].name);
    }
    const char *more = used < sizeof names ? "" : "...";
    return wanted == nullptr
               ? status_fail(msg, STATUS_INVALID,
                             MANIFEST_FILE " has several functions; choose with --function: %s%s",
                             names, more)
               : status_fail(msg, STATUS_INVALID,
                             "--function: %.64s is unknown or ambiguous; " MANIFEST_FILE
                             " has %s%s",
                             wanted, names, more);
}

/* A name may leave out its namespace if no other function has the same name. Returns m->count if
 * there is no such function. */
static size_t place_of(const struct manifest_functions *m, const char *wanted)
{
    size_t place = m->count, found = 0;
    for (size_t i = 0; i < m->count; i++) {
        const char *slash = strchr(m->specs[i].name, '/');
        if (strcmp(m->specs[i].name, qname_strip_default(wanted)) == 0) {
            return i;
        }
        if (slash != nullptr && strcmp(slash + 1, wanted) == 0) {
            place = found++ == 0 ? i : m->count;
        }
    }
    return place;
}

struct status deployment_choose(struct deployment *d, struct deployment_choice choice,
                                struct errmsg *msg)
{
    const struct manifest_functions *m = &d->manifest;
    bool seen[MANIFEST_FUNCTIONS_MAX] = {false};
    for (size_t i = 0; i < m->count; i++) {
        if (place_of(m, m->specs[i].name) != i) {
            return status_fail(msg, STATUS_INVALID, MANIFEST_FILE ": two functions are named %s",
                               m->specs[i].name);
        }
    }
    d->named = choice.function != nullptr ? place_of(m, choice.function) : 0;
    if (d->named == m->count || (choice.to_call && choice.function == nullptr && m->count > 1)) {
        return fail_with_names(m, choice.function, msg);
    }
    d->functions = mem_must(arena_zalloc(&d->arena, m->count, sizeof *d->functions));
    for (size_t i = 0; i < m->count; i++) {
        if (choice.function == nullptr || i == d->named) {
            function_add(d, i, choice, seen);
        }
    }
    selected_load(d, 0);
    return status_ok();
}

/* ---- Warnings ---- */

static bool function_warn(struct deployment *d, int *code)
{
    char *text = nullptr;
    size_t size = 0;
    FILE *lines = mem_must(open_memstream(&text, &size));
    deploy_warnings_of_function(lines, &d->spec, &d->code->files);
    (void)fclose(lines);
    for (char *rest = text, *line; (line = strsep(&rest, "\n")) != nullptr && line[0] != '\0';) {
        (void)fprintf(stderr, "%s: %s\n", d->spec.name, line);
    }
    free(text);
    *code = CLI_DONE;
    return true;
}

void deployment_warn(struct deployment *d)
{
    int code;
    deploy_warnings_print(stderr, d->manifest.several ? nullptr : &d->spec, &d->code->files,
                          &d->told_of_credentials);
    (void)(d->manifest.several && deployment_each(d, function_warn, &code));
}
