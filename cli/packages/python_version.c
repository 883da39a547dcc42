/* Chooses the Python that a function's packages are installed for, and where that Python comes
 * from. */
#include "cli/packages/lock_file.h"
#include "cli/packages/lock_names.h"
#include "cli/packages/python.h"
#include "cli/packages/uv.h"

#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { RUNNER_MINOR_MIN = 10 };

static bool has_file(struct build *b, const char *name)
{
    return access(build_path(b, name), F_OK) == 0;
}

static long minor_of(const char *version)
{
    return strtol(version + strlen("3."), nullptr, 10);
}

/* Returns the version, or NULL. A shim of pyenv chooses its interpreter by the working directory,
 * so *path is that of the interpreter itself. */
static const char *program_ask(struct build *b, const char *name, const char **path)
{
    const char *said =
        build_ask(b, WORDS("/usr/bin/env", "--chdir", b->project->folder, name, "-ISc",
                           "import sys; print(sys.version.split()[0], sys.executable, end='')"));
    const char *space = said != nullptr ? strchr(said, ' ') : nullptr;
    *path = space != nullptr ? space + 1 : nullptr;
    return build_python_version(b, said);
}

const char *python_program_find(struct build *b)
{
    const char *version = b->project->python_version, *program = b->project->conda_python;
    const char *const names[] = {"/usr/bin/python3", build_text(b, "python%s", version), "python3"};
    for (size_t i = 0; i < countof(names) && program == nullptr; i++) {
        const char *path, *found = program_ask(b, names[i], &path);
        program = found != nullptr && strcmp(found, version) == 0 ? path : nullptr;
    }
    return program;
}

/* ---- What the project asks for ---- */

struct python_version_wish {
    const char *own;      /* this machine's version */
    const char *named;    /* by the version file; or NULL */
    struct words allowed; /* without a named version: by that file's range and requires-python */
};

static const char *pyproject_path(struct build *b)
{
    const char *file = b->file != nullptr ? b->file : "", *home = build_home(b, file);
    const char *extension = strrchr(file, '.');
    if (python_tool_reads(file + strlen(home))) {
        return build_path(b, build_text(b, "%spyproject.toml", home));
    }
    return extension != nullptr && strcmp(extension, ".toml") == 0 ? build_path(b, file) : "";
}

/* The version file has a version such as 3.11 or cpython@3.11, or a range. */
static struct status wish_read(struct build *b, struct python_version_wish *w)
{
    const char *path, *line = "";
    if ((w->own = program_ask(b, uv_host_python(b), &path)) == nullptr) {
        return status_fail(b->msg, STATUS_UNSUPPORTED,
                           "python3 is not installed; on Debian: apt install python3%s",
                           build_tool_hint());
    }
    if (has_file(b, PYTHON_VERSION_FILE)) {
        char *text;
        TRY(build_read(b, PYTHON_VERSION_FILE, &text));
        const struct words lines = build_lines(b, text);
        line = lines.count > 0 ? lines.items[0] : "?";
        w->named = build_python_version(b, line + strspn(line, "cpython@-= "));
    }
    if (w->named != nullptr) {
        return status_ok();
    }
    json_auto_t *answer = nullptr;
    TRY(python_project_ask(b, WORDS("allowed", line, pyproject_path(b), w->own), &answer));
    const char *allowed = json_string_value(json_object_get(answer, "allowed"));
    w->allowed = build_lines(b, allowed != nullptr ? allowed : "");
    return w->allowed.count > 0
               ? status_ok()
               : status_fail(b->msg, STATUS_INVALID,
                             PYTHON_VERSION_FILE ": is neither a version nor a range of Python 3; "
                                                 "write a version such as 3.12");
}

bool python_is_given(const struct function_spec *s)
{
    return s->packages_conda_count > 0 || s->python[0] != '\0' || s->image[0] != '\0' ||
           s->image_source_count > 0 || s->packages_debian_count > 0;
}

struct status python_version_settle(struct build *b)
{
    struct project *p = b->project;
    const char *slash = strrchr(p->spec->python, '/');
    const char *name = slash != nullptr ? slash + 1 : p->spec->python;
    if (p->conda_python == nullptr && strncmp(name, "python", strlen("python")) == 0) {
        const char *named = build_python_version(b, name + strlen("python"));
        p->python_version = named != nullptr ? named : p->python_version;
    }
    if (p->python_version == nullptr) {
        struct python_version_wish w = {};
        TRY(wish_read(b, &w));
        p->python_version = w.named != nullptr ? w.named : w.own;
    }
    return status_ok();
}

const char *python_version_text(struct build *b)
{
    const char *source =
        python_is_given(b->project->spec)  ? "for the manifest's interpreter"
        : has_file(b, PYTHON_VERSION_FILE) ? "from " PYTHON_VERSION_FILE
        : b->project->conda_lock != nullptr
            ? "which the project requires"
            : "the default; if your project needs another, write it into " PYTHON_VERSION_FILE;
    return build_text(b, "Python %s, %s", b->project->python_version, source);
}

/* ---- The nodes' Python or conda's ---- */

enum conda_use { CONDA_NO, CONDA_IF_INSTALLED, CONDA_REQUIRED };

/* For a project that names no version. A lock file keeps the version that it was written for, and
 * a project's own tool needs an interpreter on this machine. */
static struct status default_choose(struct build *b, const struct python_version_wish *w,
                                    const struct words *nodes, enum conda_use *use)
{
    const bool allows_own = words_have(&w->allowed, w->own);
    const char *of_nodes = nullptr;
    b->project->python_version = w->own;
    if (allows_own && (nodes->count == 0 || words_have(nodes, w->own))) {
        return status_ok();
    }
    for (size_t i = 0; i < nodes->count && of_nodes == nullptr; i++) {
        of_nodes = words_have(&w->allowed, nodes->items[i]) ? nodes->items[i] : nullptr;
    }
    TRY(b->ecosystem->inputs(b));
    if (allows_own && of_nodes == nullptr) {
        *use = CONDA_REQUIRED;
    } else if (allows_own && b->native.lock_name != nullptr) {
        *use = CONDA_IF_INSTALLED;
    } else if (!lock_file_holds(b)) {
        b->project->python_version = of_nodes != nullptr ? of_nodes : w->allowed.items[0];
        *use = CONDA_REQUIRED;
    }
    return status_ok();
}

struct status python_version_choose(struct build *b, const struct words *nodes, bool *from_conda)
{
    struct python_version_wish w = {};
    TRY(wish_read(b, &w));
    enum conda_use use = w.named != nullptr && nodes->count > 0 ? CONDA_REQUIRED : CONDA_NO;
    b->project->python_version = w.named;
    TRY(w.named == nullptr ? default_choose(b, &w, nodes, &use) : status_ok());
    const char *version = b->project->python_version;
    const char *usual_lock = build_text(b, PYTHON_LOCK_FORMAT, version);
    *from_conda = has_file(b, lock_name_for(b, usual_lock, architecture_own()));
    if (*from_conda || use == CONDA_NO || words_have(nodes, version)) {
        return status_ok();
    }
    const bool is_too_old = minor_of(version) < RUNNER_MINOR_MIN;
    *from_conda = !is_too_old && build_has_tool(b, "micromamba");
    if (*from_conda) {
        return status_ok();
    }
    const char *text = build_text(
        b, "the project needs Python %s, but the nodes have %s. %s%s", version,
        nodes->count > 0 ? nodes->items[0] : w.own,
        is_too_old ? "Skep brings only Python 3.10 or later"
                   : "Skep brings it with micromamba, which is not installed; " MICROMAMBA_ADVICE,
        is_too_old ? "" : build_tool_hint());
    if (use == CONDA_REQUIRED) {
        return status_fail(b->msg, STATUS_INVALID, "%s. Or let %s allow the nodes' version", text,
                           has_file(b, PYTHON_VERSION_FILE) ? PYTHON_VERSION_FILE
                                                            : "requires-python");
    }
    (void)fprintf(stderr, "warning: %s\n", text);
    return status_ok();
}
