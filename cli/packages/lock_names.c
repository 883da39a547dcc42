#include "cli/packages/lock_names.h"

#include "common/check.h"
#include "common/manifest/packages.h"

#include <string.h>

static size_t models_count(const struct function_spec *s, bool folders)
{
    for (size_t i = 0, size; i < s->packages_models_count; i++) {
        if ((packages_model_folder(s->packages_models[i].text, &size) != nullptr) == folders) {
            return s->packages_models_count;
        }
    }
    return 0;
}

const struct text *package_set_list(const struct function_spec *s, enum package_set set,
                                    size_t *count)
{
    const size_t counts[] = {s->image_source_count,   s->packages_debian_count,
                             s->packages_conda_count, s->packages_python_count,
                             s->packages_npm_count,   models_count(s, false),
                             models_count(s, true)};
    const struct text *const lists[] = {s->image_source,    s->packages_debian, s->packages_conda,
                                        s->packages_python, s->packages_npm,    s->packages_models,
                                        s->packages_models};
    *count = counts[set];
    return lists[set];
}

static bool runs_python(const struct function_spec *s)
{
    return strcmp(s->runtime, "python") == 0;
}

bool package_set_adds_python(const struct function_spec *s, enum package_set set)
{
    return set == SET_CONDA ? runs_python(s)
                            : set == SET_DEBIAN && s->packages_conda_count == 0 &&
                                  (runs_python(s) || s->packages_python_count > 0);
}

static bool origins_equal(const struct function_spec *x, const struct function_spec *y)
{
    bool same = strcmp(x->build_from, y->build_from) == 0 &&
                strcmp(x->build_target, y->build_target) == 0 &&
                strcmp(x->build_context, y->build_context) == 0 &&
                x->build_args_count == y->build_args_count;
    for (size_t i = 0; i < x->build_args_count && same; i++) {
        same = strcmp(x->build_args[i].key, y->build_args[i].key) == 0 &&
               strcmp(x->build_args[i].value, y->build_args[i].value) == 0;
    }
    return same;
}

/* Whether y has each step of x that may install another Python. */
static bool has_early_steps_of(const struct function_spec *x, const struct function_spec *y)
{
    bool has = true;
    for (size_t i = 0; i < x->build_steps_count && has; i++) {
        const struct step_spec *s = &x->build_steps[i];
        has = (!s->before_packages && s->dockerfile[0] == '\0') ||
              (i < y->build_steps_count && strcmp(s->run, y->build_steps[i].run) == 0 &&
               strcmp(s->dockerfile, y->build_steps[i].dockerfile) == 0);
    }
    return has;
}

bool package_set_equals(const struct function_spec *x, const struct function_spec *y,
                        enum package_set set)
{
    size_t count, other;
    const struct text *a = package_set_list(x, set, &count), *b = package_set_list(y, set, &other);
    bool same = count == other;
    for (size_t i = 0; i < count && same; i++) {
        same = strcmp(a[i].text, b[i].text) == 0;
    }
    if (set == SET_PIP) {
        return same && strcmp(x->image, y->image) == 0 && strcmp(x->python, y->python) == 0 &&
               origins_equal(x, y) && has_early_steps_of(x, y) && has_early_steps_of(y, x) &&
               package_set_equals(x, y, SET_IMAGE) && package_set_equals(x, y, SET_DEBIAN) &&
               package_set_equals(x, y, SET_CONDA);
    }
    if (!same || count == 0) {
        return same;
    }
    /* conda adds pip where the function needs it. */
    return package_set_adds_python(x, set) == package_set_adds_python(y, set) &&
           (set != SET_DEBIAN || origins_equal(x, y)) &&
           (set != SET_CONDA || (x->packages_python_count > 0) == (y->packages_python_count > 0));
}

/* NULL: the set is a list. */
static const char *file_of(const struct function_spec *s, enum package_set set)
{
    size_t count;
    const struct text *list = package_set_list(s, set, &count);
    return packages_file(list, count);
}

/* A conda environment may have a pip section. */
static bool may_be_built(const struct function_spec *s, enum package_set set)
{
    size_t count;
    (void)package_set_list(s, set, &count);
    return (count > 0 && set != SET_FILES) || (set == SET_PIP && file_of(s, SET_CONDA) != nullptr);
}

static int folder_size(const char *path)
{
    const char *slash = strrchr(path, '/');
    return slash != nullptr ? (int)(slash + 1 - path) : 0;
}

static const char *usual_name(struct build *b, const char *file, enum package_set set)
{
    static const char *const of_lists[] = {"image.lock",        "debian.lock", "environment.lock",
                                           "requirements.lock", "npm.lock",    "models.lock"};
    if (file == nullptr) {
        return of_lists[set];
    }
    if (set == SET_NPM) {
        return build_text(b, "%.*spackage-lock.json", folder_size(file), file);
    }
    const char *dot = strrchr(file, '.');
    const bool cut = dot != nullptr && strchr(dot, '/') == nullptr && strcmp(dot, ".lock") != 0;
    return build_text(b, "%.*s.lock", (int)(cut ? (size_t)(dot - file) : strlen(file)), file);
}

/* The sets are numbered by function, then by kind. names has those before `at`. */
static const char *name_choose(struct build *b, const struct function_spec *const *sorted,
                               const char *const *names, size_t at)
{
    const struct function_spec *s = sorted[at / PACKAGE_SETS];
    const enum package_set set = (enum package_set)(at % PACKAGE_SETS);
    const char *file = file_of(s, set), *name = usual_name(b, file, set);
    for (size_t i = set; i < at; i += PACKAGE_SETS) {
        if (names[i] != nullptr && package_set_equals(sorted[i / PACKAGE_SETS], s, set)) {
            return names[i];
        }
    }
    for (size_t i = 0; i < at;) {
        if (names[i] == nullptr || strcmp(names[i], name) != 0) {
            i++;
            continue;
        }
        const char *taken_by =
            file_of(sorted[i / PACKAGE_SETS], (enum package_set)(i % PACKAGE_SETS));
        const char *whole = file != nullptr ? build_text(b, "%s.lock", file) : name;
        if (strlen(whole) > strlen(name) && (taken_by == nullptr || strcmp(taken_by, file) != 0)) {
            name = whole;
        } else {
            const char *slash = strchr(s->name, '/');
            name = build_text(b, "%.*s%s.%s", folder_size(name), name,
                              slash != nullptr ? slash + 1 : s->name, name + folder_size(name));
        }
        i = 0; /* The name has grown, so the search ends. */
    }
    return name;
}

/* A run of a Python application appends -rHEX or -dev-USER to the names of the application and of
 * its functions. That suffix would sort f-b before f, and so give each the other's lock file. */
static size_t size_without_run_suffix(const struct function_spec *s)
{
    enum { RUN_DIGITS = 6 };
    const size_t size = strlen(s->name);
    const char *end = s->application != nullptr ? strchr(s->application, '-') : nullptr;
    for (; end != nullptr; end = strchr(end + 1, '-')) {
        const size_t end_size = strlen(end);
        const bool is_of_run = end[1] == 'r' && end_size == 2 + RUN_DIGITS &&
                               strspn(end + 2, "0123456789abcdef") == RUN_DIGITS;
        const bool is_of_serve = strncmp(end, "-dev-", strlen("-dev-")) == 0;
        const bool ends_name = end_size < size && strcmp(s->name + size - end_size, end) == 0;
        if ((is_of_run || is_of_serve) && ends_name) {
            return size - end_size;
        }
    }
    return size;
}

static int name_compare(const struct function_spec *x, const struct function_spec *y)
{
    const size_t x_size = size_without_run_suffix(x), y_size = size_without_run_suffix(y);
    const int order = strncmp(x->name, y->name, x_size < y_size ? x_size : y_size);
    if (order != 0) {
        return order;
    }
    if (x_size != y_size) {
        return x_size < y_size ? -1 : 1;
    }
    return strcmp(x->name, y->name);
}

/* The number of functions that come before m->specs[place] by name. */
static size_t rank_of(const struct manifest_functions *m, size_t place)
{
    size_t rank = 0;
    for (size_t i = 0; i < m->count; i++) {
        const int order = name_compare(&m->specs[i], &m->specs[place]);
        rank += order < 0 || (order == 0 && i < place);
    }
    return rank;
}

const char *lock_name_of(struct build *b, const struct manifest_functions *m, size_t place,
                         enum package_set set)
{
    const char *names[MANIFEST_FUNCTIONS_MAX * PACKAGE_SETS] = {nullptr};
    const struct function_spec *sorted[MANIFEST_FUNCTIONS_MAX] = {nullptr};
    for (size_t i = 0; i < m->count; i++) {
        sorted[rank_of(m, i)] = &m->specs[i];
    }
    const size_t wanted = rank_of(m, place) * PACKAGE_SETS + set;
    for (size_t at = 0; at < wanted; at++) {
        if (may_be_built(sorted[at / PACKAGE_SETS], (enum package_set)(at % PACKAGE_SETS))) {
            names[at] = name_choose(b, sorted, names, at);
        }
    }
    return set != SET_FILES ? name_choose(b, sorted, names, wanted) : nullptr;
}

const char *lock_name_for(struct build *b, const char *usual,
                          const struct architecture *architecture)
{
    if (architecture == &ARCHITECTURE_X86_64) {
        return usual;
    }
    const char *ending = strrchr(usual, '.');
    CHECK(ending != nullptr);
    return build_text(b, "%.*s.%s.lock", (int)(ending - usual), usual, architecture->name);
}
