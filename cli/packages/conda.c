/* packages.conda: micromamba creates an environment for the prefix that the cell has. */
#include "cli/packages/build.h"
#include "cli/packages/conda_channels.h"
#include "cli/packages/lock_names.h"
#include "cli/packages/python.h"

#include "cli/packages/lock_file.h"
#include "common/formats/yamldoc.h"
#include "common/function/layer_kind.h"
#include "common/json_buffer.h"
#include "common/mem.h"

#include <jansson.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Builds for CUDA 12 run on drivers from 525 on, whereas CUDA 13 needs 580. */
#define CUDA_DEFAULT "12.9"
#define TARGET_MARK "# resolved for "

static const struct yamlnode *child_named(const struct yamlnode *map, const char *key)
{
    const struct yamlnode *n = map != nullptr && map->kind == YAMLNODE_MAP ? map->first : nullptr;
    while (n != nullptr && strcmp(n->key, key) != 0) {
        n = n->next;
    }
    return n != nullptr && !n->empty ? n : nullptr;
}

/* pip: where entries of a nested pip section go; NULL: none is allowed. */
static struct status list_take(struct build *b, const struct yamldoc *d,
                               const struct yamlnode *list, struct words *out, struct words *pip)
{
    if (list != nullptr && list->kind != YAMLNODE_LIST) {
        return yamldoc_fail_node(d, list, STATUS_INVALID, b->msg, "must be a list");
    }
    for (const struct yamlnode *n = list != nullptr ? list->first : nullptr; n != nullptr;
         n = n->next) {
        if (pip != nullptr && child_named(n, "pip") != nullptr) {
            TRY(list_take(b, d, child_named(n, "pip"), pip, nullptr));
        } else if (n->kind != YAMLNODE_SCALAR || n->empty ||
                   (pip != nullptr && n->text[0] == '-')) {
            return yamldoc_fail_node(d, n, STATUS_INVALID, b->msg, "must be a single name");
        } else {
            words_add(b, out, build_text(b, "%s", n->text));
        }
    }
    return status_ok();
}

/* Nothing activates the environment, so only the manifest's env sets variables. */
static struct status variables_check(struct build *b, const struct yamldoc *d)
{
    const struct function_spec *spec = b->project->spec;
    const struct yamlnode *all = child_named(d->root, "variables");
    if (all != nullptr && all->kind != YAMLNODE_MAP) {
        return yamldoc_fail_node(d, all, STATUS_INVALID, b->msg, "must be a mapping");
    }
    for (const struct yamlnode *n = all != nullptr ? all->first : nullptr; n != nullptr;
         n = n->next) {
        size_t i = 0;
        while (i < spec->env_count && strcmp(spec->env[i].key, n->key) != 0) {
            i++;
        }
        if (i == spec->env_count) {
            return yamldoc_fail_node(d, n, STATUS_INVALID, b->msg,
                                     "the function would lack it; set it in env of skep.yaml");
        }
    }
    return status_ok();
}

/* The pip section goes into the python layer, which has a lock file of its own. */
static struct status environment_take(struct build *b, const struct yamldoc *d)
{
    const struct yamlnode *dependencies = child_named(d->root, "dependencies");
    if (dependencies == nullptr) {
        return status_fail(b->msg, STATUS_INVALID, "%s: has no dependencies", b->file);
    }
    TRY(variables_check(b, d));
    TRY(list_take(b, d, child_named(d->root, "channels"), &b->options, nullptr));
    return list_take(b, d, dependencies, &b->wanted, &b->project->conda_pip);
}

/* The environment of a function that only needs another Python than its nodes have. */
static void python_only_inputs(struct build *b)
{
    const char *version = b->project->python_version != nullptr ? b->project->python_version : "3";
    b->project->conda_gpu = false;
    lock_file_choose(b, build_text(b, PYTHON_LOCK_FORMAT, version));
    words_add(b, &b->wanted, build_text(b, "python=%s", version));
    build_input(b, b->wanted.items[0]);
}

static struct status conda_inputs(struct build *b)
{
    const struct project *p = b->project;
    if (p->spec->packages_conda_count == 0) {
        python_only_inputs(b);
        return status_ok();
    }
    words_add_all(b, &b->wanted, b->named.items);
    if (b->file != nullptr) {
        struct yamldoc *d;
        char *text;
        TRY(build_read(b, b->file, &text));
        TRY(yamldoc_parse(&d, build_path(b, b->file), bytes_of(text, strlen(text)), b->msg));
        const struct status taken = environment_take(b, d);
        yamldoc_close(d);
        TRY(taken);
    }
    b->asked = build_text(b, "%s%s", words_join(b, &b->options), words_join(b, &b->wanted));
    const size_t python_at = b->wanted.count;
    if (package_set_adds_python(p->spec, SET_CONDA)) {
        words_add(b, &b->wanted, "python>=3.11"); /* Existing lock files have it in their inputs. */
    }
    if (p->spec->packages_python_count > 0 || p->conda_pip.count > 0) {
        words_add(b, &b->wanted, "pip");
    }
    build_input(b, words_join(b, &b->options));
    build_input(b, words_join(b, &b->wanted));
    if (package_set_adds_python(p->spec, SET_CONDA)) {
        b->wanted.items[python_at] = "python>=3.10"; /* What the runner needs. */
    }
    return status_ok();
}

/* The variable is always set, so that this machine's driver does not decide the builds. */
static const char *cuda_setting(struct build *b)
{
    const char *value = getenv(CUDA_VARIABLE);
    value = value != nullptr ? value : b->project->conda_gpu ? CUDA_DEFAULT : "";
    return build_text(b, CUDA_VARIABLE "=%.*s", (int)strcspn(value, "\r\n"), value);
}

/* Returns the first line of a new lock. */
static const char *target_line(struct build *b)
{
    return build_text(b, TARGET_MARK "%s with %s\n", b->project->conda_gpu ? "GPUs" : "CPUs",
                      cuda_setting(b));
}

static bool has_target(const char *lock)
{
    return strncmp(lock, TARGET_MARK, strlen(TARGET_MARK)) == 0;
}

/* A lock keeps its CUDA version on machines that do not set the variable. */
static bool conda_lock_is_stale(struct build *b, const char *lock)
{
    const char *line = target_line(b);
    const size_t compared = getenv(CUDA_VARIABLE) != nullptr ? strlen(line) : strcspn(line, "=");
    return has_target(lock) && strncmp(lock, line, compared) != 0;
}

static const char *locked_python(struct build *b, const char *lock)
{
    static const char mark[] = "/python-3.";
    const char *found = strstr(lock, mark);
    return found != nullptr ? build_python_version(b, found + strlen(mark) - strlen("3."))
                            : nullptr;
}

/* The runner needs Python 3.10. */
static bool conda_lock_serves(struct build *b, const char *lock)
{
    const char *python = locked_python(b, lock);
    return !conda_lock_is_stale(b, lock) &&
           (!words_have(&b->wanted, "pip") || strstr(lock, "/pip-") != nullptr) &&
           (!package_set_adds_python(b->project->spec, SET_CONDA) ||
            (python != nullptr && strlen(python) == strlen("3.10")));
}

/* A lock lists URLs that end in NAME-VERSION-BUILD. */
static void cpu_builds_warn(struct build *b)
{
    const struct words lines = build_lines(b, b->lock);
    const char *cpu = nullptr;
    for (size_t i = 0; i < lines.count; i++) {
        const char *file = strrchr(lines.items[i], '/');
        const char *build = file != nullptr ? strrchr(file, '-') : nullptr;
        if (build != nullptr && strstr(build, "cuda") != nullptr) {
            return;
        }
        cpu = build != nullptr && strstr(build, "cpu") != nullptr ? file + 1 : cpu;
    }
    if (cpu != nullptr) {
        (void)fprintf(stderr,
                      "warning: %s pins the CPU build %.*s for a function with a GPU; delete the "
                      "file to resolve the packages for CUDA\n",
                      b->lock_name, (int)strcspn(cpu, "#"), cpu);
    }
}

static struct status lock_export(struct build *b)
{
    /* micromamba runs the environment's pip, whose bytecode would make this layer differ from
     * those that are built from the lock. */
    const char *said = build_ask(b, (const char *[]){"env", "PYTHONDONTWRITEBYTECODE=1",
                                                     "micromamba", "env", "export", "--prefix",
                                                     b->tree, "--explicit", "--md5", nullptr});
    const char *list = said != nullptr ? strstr(said, "@EXPLICIT") : nullptr;
    b->lock = list != nullptr ? build_text(b, "%s%s", target_line(b), conda_channels_lock(b, list))
                              : nullptr;
    return b->lock != nullptr
               ? status_ok()
               : status_fail(b->msg, STATUS_FAILED, "micromamba env export --explicit failed");
}

/* A record also tells how its package was requested, and where this machine caches it. Only what
 * identifies the package stays, so that a lock file gives the same layer everywhere. */
static struct status record_trim(struct build *b, const char *path)
{
    static const char *const kept[] = {"name", "version", "build", "subdir"};
    struct buffer text = {};
    json_t *record = json_load_file(path, 0, nullptr), *trimmed = mem_must(json_object());
    for (size_t i = 0; i < countof(kept); i++) {
        (void)json_object_set(trimmed, kept[i], json_object_get(record, kept[i]));
    }
    struct status s = buffer_append_json(&text, trimmed, JSON_INDENT(2));
    if (status_is_ok(s) && record != nullptr) {
        s = build_write(b, path, build_text(b, "%.*s\n", (int)text.size, (const char *)text.data));
    }
    buffer_close(&text);
    json_decref(trimmed);
    json_decref(record);
    return s;
}

static struct status records_trim(struct build *b)
{
    const char *folder = build_text(b, "%s/conda-meta", b->tree);
    const struct words names = build_list(b, folder);
    for (size_t i = 0; i < names.count; i++) {
        TRY(record_trim(b, names.items[i]));
    }
    return build_write(b, build_text(b, "%s/history", folder), "");
}

static const char *yaml_list(struct build *b, const struct words *words)
{
    json_auto_t *list = mem_must(json_array());
    for (size_t i = 0; i < words->count; i++) { /* They are valid UTF-8. */
        (void)mem_must(json_array_append_new(list, json_string(words->items[i])) == 0 ? list
                                                                                      : nullptr);
    }
    return build_json_text(b, list);
}

/* The channels are in a file, since their URLs may have credentials, and other users can read the
 * arguments of a process. */
static struct status specs_write(struct build *b, const char **path)
{
    const struct words channels = conda_channels_expand(b);
    if (b->lock != nullptr || b->options.count == 0) {
        *path = build_text(b, "%s/specs.txt", b->work);
        const struct words lines = b->lock != nullptr ? build_lines(b, b->lock) : b->wanted;
        for (size_t i = 0; i < lines.count; i++) {
            lines.items[i] = conda_channels_unlock(b, &channels, lines.items[i]);
        }
        return build_write(b, *path, words_join(b, &lines));
    }
    *path = build_text(b, "%s/specs.yml", b->work);
    return build_write(b, *path,
                       build_text(b, "channels: %s\ndependencies: %s\n", yaml_list(b, &channels),
                                  yaml_list(b, &b->wanted)));
}

static struct status conda_install(struct build *b)
{
    struct words command = {};
    const char *specs;
    TRY(build_need_tool(b, "micromamba", MICROMAMBA_ADVICE));
    TRY(specs_write(b, &specs));
    WORDS_ADD(b, &command, cuda_setting(b), "MAMBA_REGISTER_ENVS=false", "micromamba", "create",
              "--yes", "--no-pyc", "--prefix", b->tree, "--relocate-prefix", LAYER_CONDA_FOLDER,
              "--file", specs);
    if (words_have(&b->options, "nodefaults")) {
        words_add(b, &command, "--override-channels");
    }
    TRY(build_run(b, "micromamba", b->project->folder, &command));
    TRY(b->lock == nullptr ? lock_export(b) : status_ok());
    TRY(records_trim(b));
    build_bytecode(b, build_text(b, "%s/bin/python3", b->tree), build_text(b, "%s/lib", b->tree),
                   LAYER_CONDA_FOLDER "/lib");
    return status_ok();
}

static void conda_announce(struct build *b, const char *tree)
{
    const char *python = locked_python(b, b->lock);
    b->project->conda_lock = b->lock;
    if (b->project->conda_gpu && !has_target(b->lock)) {
        cpu_builds_warn(b);
    }
    if (python != nullptr) {
        b->project->python_version = python;
        b->project->conda_python = build_text(b, "%s/bin/python3", tree);
    }
}

const struct ecosystem ecosystem_conda = {.name = "conda",
                                          .tool = "micromamba",
                                          .lock_fits_one_architecture = true,
                                          .keeps_tree = true,
                                          .lock_is_whole = true,
                                          .settings = WORDS("CONDARC", "MAMBARC"),
                                          .lock_serves = conda_lock_serves,
                                          .inputs = conda_inputs,
                                          .lock_is_stale = conda_lock_is_stale,
                                          .install = conda_install,
                                          .announce = conda_announce};
