/* packages.python: reads the inputs, chooses the installer, and finishes the layer's tree. */
#include "cli/packages/python.h"
#include "cli/common/programs.h"
#include "cli/packages/uv.h"

#include "common/function/credential_file.h"
#include "common/function/layer_kind.h"
#include "common/manifest/build_keys.h"
#include "common/manifest/root.h"
#include "common/mem.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* ---- Inputs ---- */

struct status python_project_ask(struct build *b, const char *const *words, json_t **out)
{
    char *text = nullptr;
    TRY(build_python(b, program_pyproject, words, &text));
    *out = json_loads(text, 0, nullptr);
    return *out != nullptr ? status_ok()
                           : status_fail(b->msg, STATUS_FAILED, "python3 gave no answer in JSON");
}

static const char *answer_text(struct build *b, const json_t *answer, const char *key)
{
    const char *text = json_string_value(json_object_get(answer, key));
    return text != nullptr ? build_text(b, "%s", text) : nullptr;
}

/* A project outside the function's directory is not uploaded. */
static void own_package_note(struct build *b, const json_t *package)
{
    struct python_build *p = b->own;
    const char *home = build_home(b, p->pyproject);
    if (strstr(home, "..") != nullptr) {
        return;
    }
    const bool has_src = access(build_path(b, build_text(b, "%ssrc/.", home)), F_OK) == 0;
    p->package = build_json_text(b, package);
    if (has_src || (home[0] != '\0' && json_is_object(package))) {
        p->place = build_text(b, "%s/%s%s", spec_code_folder(b->project->spec), home,
                              has_src ? "src" : "");
    }
    build_variant(b, p->package);
    build_variant(b, p->place);
}

/* lock_name: NULL, or the name of the tool's lock file that the manifest asks for. */
static struct status pyproject_read(struct build *b, const char *lock_name, struct words *wanted)
{
    struct python_build *p = b->own;
    json_auto_t *answer = nullptr;
    char *text;
    TRY(build_read(b, p->pyproject, &text));
    TRY(python_project_ask(
        b,
        (const char *[]){"read", build_path(b, p->pyproject), b->project->python_version, nullptr},
        &answer));
    const char *error = answer_text(b, answer, "error"), *root = answer_text(b, answer, "root");
    const char *refusal = answer_text(b, answer, "refusal");
    const char *objection = answer_text(b, answer, "objection");
    if (error != nullptr || root == nullptr) {
        return status_fail(b->msg, STATUS_INVALID, "%s: %s", p->pyproject,
                           error != nullptr ? error : "cannot be read");
    }
    const char *home = build_home(b, p->pyproject);
    const bool is_member = lock_name == nullptr && strcmp(root, ".") != 0;
    python_tool_find(b, is_member ? build_text(b, "%s%s/", home, root) : home, lock_name,
                     answer_text(b, answer, "tool"));
    if (refusal != nullptr && p->tool == nullptr) {
        return status_fail(b->msg, STATUS_INVALID, "%s: %s", p->pyproject, refusal);
    }
    b->native.required = refusal != nullptr || lock_name != nullptr;
    b->native.project = text;
    b->objection =
        objection != nullptr ? build_text(b, "%s: %s", p->pyproject, objection) : nullptr;
    p->wrong_python = answer_text(b, answer, "wrong_python");
    own_package_note(b, json_object_get(answer, "own"));
    words_add(b, wanted, answer_text(b, answer, "dependencies"));
    return status_ok();
}

static struct status file_read_wanted(struct build *b, struct words *wanted)
{
    struct python_build *p = b->own;
    const char *home = build_home(b, b->file), *name = b->file + strlen(home);
    const char *extension = strrchr(name, '.');
    name = strcmp(name, "Pipfile") == 0 ? "Pipfile.lock" : name;
    if (python_tool_reads(name)) {
        const char *pyproject = build_text(b, "%spyproject.toml", home);
        if (access(build_path(b, pyproject), F_OK) == 0) {
            p->pyproject = pyproject;
            return pyproject_read(b, name, wanted);
        }
        python_tool_find(b, home, name, nullptr);
        b->native.required = true;
    } else if (extension != nullptr && strcmp(extension, ".toml") == 0) {
        p->pyproject = b->file;
        return pyproject_read(b, nullptr, wanted);
    } else {
        words_add(b, wanted, build_text(b, "-r %s", b->file));
    }
    return status_ok();
}

/* The interpreter that the environment links to, as a path in the instance. Empty if the layer
 * extends another environment: an image's has no known path, and conda's packages find their
 * libraries and data by sys.prefix. */
static const char *base_python(struct build *b)
{
    const struct function_spec *s = b->project->spec;
    if (s->python[0] != '\0') {
        return "";
    }
    if (b->project->conda_lock != nullptr) {
        const bool is_bare =
            s->packages_conda_count == 0 ||
            (s->packages_conda_count == 1 &&
             strncmp(s->packages_conda[0].text, "python=", strlen("python=")) == 0);
        return is_bare ? LAYER_CONDA_FOLDER "/bin/python3" : "";
    }
    const bool is_debian = s->packages_debian_count > 0 && !spec_is_built(s);
    return is_debian || !python_is_given(s)
               ? build_text(b, "/usr/bin/python%s", b->project->python_version)
               : "";
}

static const char *system_packages(struct build *b)
{
    const struct function_spec *s = b->project->spec;
    return s->packages_isolated && !python_is_given(s) ? "false" : "true";
}

static struct status python_inputs(struct build *b)
{
    const struct project *project = b->project;
    struct python_build *p = mem_must(arena_zalloc(&b->project->arena, 1, sizeof *p));
    struct words wanted = {};
    *p = (struct python_build){.package = "null", .place = ""};
    b->own = p;
    TRY(python_version_settle(b));
    TRY(b->file != nullptr ? file_read_wanted(b, &wanted) : status_ok());
    if (p->tool != nullptr && project->conda_pip.count > 0) {
        b->native.usable = false;
        b->native.advice = "move the pip section of the conda environment into the project";
    }
    words_add_all(b, &wanted, b->named.items);
    words_add_all(b, &wanted, project->conda_pip.items);
    TRY(requirements_scan(b, &wanted));
    build_input(b, project->python_version);
    const bool has_conda =
        project->conda_lock != nullptr && project->spec->packages_conda_count > 0;
    build_input(b, has_conda ? project->conda_lock : "");
    build_variant(b, build_text(b, "venv %s %s", base_python(b), system_packages(b)));
    return status_ok();
}

/* ---- Lock files of earlier versions ---- */

/* Whether the text has the value of a variable in a URL of these lines. */
static bool has_secret_of(struct build *b, const char *text, const struct words *lines)
{
    for (size_t i = 0; i < lines->count; i++) {
        const char *at = strstr(lines->items[i], "://");
        at = at != nullptr ? at : strstr(lines->items[i], "@");
        for (; at != nullptr && (at = strstr(at, "${")) != nullptr; at++) {
            const char *value = getenv(build_text(b, "%.*s", (int)strcspn(at + 2, "}"), at + 2));
            if (value != nullptr && value[0] != '\0' && strstr(text, value) != nullptr) {
                return true;
            }
        }
    }
    return false;
}

static const char *option_flaw(struct build *b, const char *line)
{
    const char *value = line + strcspn(line, " ="), *host = strstr(line, "://");
    value += strspn(value, " =");
    if (value[0] == '/' || strncmp(value, "file:", strlen("file:")) == 0) {
        return "an absolute path";
    }
    size_t size;
    if (credential_token_find(value, &size) != nullptr) {
        return "a URL that may have a token in its path";
    }
    const char *login =
        host != nullptr ? build_text(b, "%.*s", (int)strcspn(host + 3, "/"), host + 3) : "";
    return strncmp(value, "http", strlen("http")) == 0 && strchr(login, '@') != nullptr &&
                   strstr(login, "${") == nullptr
               ? "a password or token, which you should revoke"
               : nullptr;
}

static const char *python_lock_flaw(struct build *b, const char *lock)
{
    const struct python_build *p = b->own;
    const struct words lines = build_lines(b, lock);
    for (size_t i = 0; i < lines.count; i++) {
        const char *url = strstr(lines.items[i], " @ ");
        const char *query = url != nullptr ? strchr(url, '?') : nullptr;
        if (lines.items[i][0] == '-' && option_flaw(b, lines.items[i]) != nullptr) {
            return option_flaw(b, lines.items[i]);
        }
        if (url != nullptr && strncmp(url, " @ file:", strlen(" @ file:")) == 0) {
            return "an absolute path";
        }
        if (query != nullptr && strstr(query, "${") == nullptr &&
            has_secret_of(b, url, &p->requirements)) {
            return "the value of a variable, which you should revoke if it is a token";
        }
    }
    return nullptr;
}

/* ---- Installing ---- */

/* The scripts name the interpreter of this machine: in their first line or, if its path is long,
 * in three lines for the shell. */
static struct status script_adapt(struct build *b, const char *path)
{
    static const char shell[] = "#!/bin/sh\n'''exec' ", shell_end[] = "\n' '''";
    struct bytes raw;
    struct stat st;
    if (lstat(path, &st) != 0 || S_ISLNK(st.st_mode) ||
        !status_is_ok(build_read_raw(b, path, &raw))) {
        return status_ok();
    }
    const char *text = (const char *)raw.data;
    const char *rest = text + strcspn(text, "\n"), *end = strstr(text, shell_end);
    if (strlen(text) != raw.size || strncmp(text, "#!", 2) != 0) {
        return status_ok();
    }
    if (strncmp(text, shell, strlen(shell)) == 0 && end != nullptr) {
        rest = end + strlen(shell_end);
    } else if (memmem(text, (size_t)(rest - text), "python", strlen("python")) == nullptr) {
        return status_ok();
    }
    return build_write(b, path, build_text(b, "#!/usr/bin/env python3%s", rest));
}

static struct status tree_finish(struct build *b)
{
    const struct python_build *p = b->own;
    char *local = nullptr;
    TRY(build_python(b, program_site_tree,
                     WORDS("finish", b->work, p->package, p->place, b->project->python_version,
                           base_python(b), system_packages(b)),
                     &local));
    /* Skep's own lock file has the digests of local files. */
    b->unstable = b->unstable || strstr(local, "directory") != nullptr ||
                  (b->foreign && strstr(local, "file") != nullptr);
    const struct words paths = build_list(b, build_text(b, "%s/bin", b->tree));
    for (size_t i = 0; i < paths.count; i++) {
        TRY(script_adapt(b, paths.items[i]));
    }
    return status_ok();
}

static struct status python_install(struct build *b)
{
    struct python_build *p = b->own;
    const char *version = b->project->python_version;
    p->program = python_program_find(b);
    (void)fprintf(stderr, "packages.python: using %s\n", python_version_text(b));
    const struct status s =
        b->native.lock_name != nullptr ? python_tool_run(b) : uv_install_lock(b);
    if (s.code == STATUS_FAILED && b->lock == nullptr) {
        const struct errmsg why = *b->msg;
        return status_fail(b->msg, s.code, "%s. The target is %s", why.text,
                           python_version_text(b));
    }
    TRY(s);
    TRY(tree_finish(b));
    b->python = p->program;
    if (p->program == nullptr) {
        b->inferior = true;
        (void)fprintf(stderr,
                      "warning: this machine has no python%s, so the layer has no bytecode and "
                      "cold starts are slower\n",
                      version);
    }
    return status_ok();
}

const struct ecosystem ecosystem_python = {.name = "python",
                                           .tool = "uv",
                                           .lock_fits_one_architecture = true,
                                           .runs_git = true,
                                           .settings = WORDS("PIP_CONFIG_FILE"),
                                           .inputs = python_inputs,
                                           .lock_flaw = python_lock_flaw,
                                           .install = python_install};
