/* Has uv, Poetry or PDM install its own lock file into a temporary virtual environment. An exported
 * requirements file would lose which index each package comes from, and the tool's credentials. */
#include "cli/common/programs.h"
#include "cli/packages/git_logins.h"
#include "cli/packages/python.h"
#include "cli/packages/uv.h"

#include <errno.h>
#include <limits.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define EXPORTED " > requirements.txt`, and name that file in packages.python"

struct python_tool {
    const char *lock_name, *program, *export;
    const char *const *install; /* NULL: Skep does not run this tool */
    bool is_uv;                 /* finds a Python and builds directories itself */
};

/* The first lock file that exists decides. Each command but the fourth fails if the file is out of
 * date. */
static const struct python_tool tools[] = {
    {"uv.lock", "uv", "uv export --frozen --no-default-groups --no-emit-project",
     WORDS("sync", "--locked", "--no-default-groups", "--no-install-project"), true},
    {"poetry.lock", "poetry", "poetry export --only main",
     WORDS("install", "--only", "main", "--no-root", "--no-interaction"), false},
    {"pdm.lock", "pdm", "pdm export --prod",
     WORDS("install", "--check", "--frozen-lockfile", "--prod", "--no-self", "--no-editable"),
     false},
    {"pylock.toml", "uv", "pip freeze", WORDS("pip", "sync", "pylock.toml"), true},
    {"Pipfile.lock", "pipenv", "pipenv requirements", nullptr, false},
};
enum { TOOLS = countof(tools) };

bool python_tool_reads(const char *file_name)
{
    size_t i = 0;
    while (i < TOOLS && strcmp(tools[i].lock_name, file_name) != 0) {
        i++;
    }
    return i < TOOLS;
}

void python_tool_find(struct build *b, const char *root, const char *named, const char *program)
{
    struct python_build *p = b->own;
    for (const struct python_tool *t = tools; t < tools + TOOLS && p->tool == nullptr; t++) {
        const char *path = build_text(b, "%s%s", root, t->lock_name);
        if (named != nullptr ? strcmp(named, t->lock_name) == 0
                             : t->install != nullptr &&
                                   (program == nullptr || strcmp(program, t->program) == 0) &&
                                   access(build_path(b, path), F_OK) == 0) {
            p->tool = t;
            b->native = (struct native_lock){
                .lock_name = path,
                .tool = t->program,
                .usable = t->install != nullptr &&
                          build_has_tool(b, t->is_uv ? uv_program(b) : t->program),
                .advice = build_text(b, "%srun `%s" EXPORTED,
                                     t->install != nullptr
                                         ? build_text(b, "install %s, or elsewhere ", t->program)
                                         : "",
                                     t->export)};
        }
    }
}

/* ---- Files that the tools must not read as they are ---- */

static bool is_decodable(struct build *b, const char *path)
{
    struct bytes raw;
    return !status_is_ok(build_read_raw(b, path, &raw)) ||
           (raw.size == strlen((const char *)raw.data) && raw.data[0] < 0x80);
}

static bool has_git_login(struct build *b, const char *path)
{
    char *text;
    return status_is_ok(build_read(b, path, &text)) && git_logins_exist(text);
}

/* Makes `mirror` + `folder` a directory whose entries, like those of its parents, link to the real
 * ones, so that relative paths lead where they should. */
static struct status mirror_make(struct build *b, const char *mirror, const char *folder)
{
    for (size_t size = 0;; size += 1 + strcspn(folder + size + 1, "/")) {
        const char *copy = build_text(b, "%s%.*s", mirror, (int)size, folder);
        const struct words entries = build_list(b, build_text(b, "%.*s/.", (int)size, folder));
        (void)unlink(copy);
        if (mkdir(copy, 0700) != 0 && errno != EEXIST) {
            return build_file_fail(b, copy);
        }
        for (size_t i = 0; i < entries.count; i++) {
            const char *link = build_text(b, "%s%s", copy, strrchr(entries.items[i], '/'));
            if (symlink(entries.items[i], link) != 0 && errno != EEXIST) {
                return build_file_fail(b, link);
            }
        }
        if (folder[size] == '\0') {
            return status_ok();
        }
    }
}

static struct status folder_resolve(struct build *b, const char *file, const char **out)
{
    char real[PATH_MAX];
    if (realpath(build_path(b, build_text(b, "%s.", build_home(b, file))), real) == nullptr) {
        return build_file_fail(b, file);
    }
    *out = build_text(b, "%s", real);
    return status_ok();
}

/* Returns the directory in which the tool runs: the project's, or a mirror whose files are in
 * UTF-8, and have aliases for their logins. The lock of Poetry or PDM has a digest of the URLs,
 * which an alias would change. Poetry runs no git by default. */
static struct status home_prepare(struct build *b, const char **home)
{
    const struct python_build *p = b->own;
    const char *const files[] = {p->pyproject != nullptr ? p->pyproject : b->lock_name,
                                 b->lock_name};
    const char *mirror = build_text(b, "%s/mirror", b->work), *folder = "";
    TRY(folder_resolve(b, files[0], home));
    const bool has_login = has_git_login(b, files[0]) || has_git_login(b, files[1]);
    if (has_login && strcmp(p->tool->program, "pdm") == 0) {
        return status_fail(
            b->msg, STATUS_INVALID,
            "pdm would show the login of a Git URL in a command line; remove it from %s and %s, "
            "and use a Git credential helper",
            files[0], files[1]);
    }
    const bool needs_aliases = has_login && p->tool->is_uv;
    if (!needs_aliases && is_decodable(b, files[0]) && is_decodable(b, files[1])) {
        return status_ok();
    }
    TRY(mirror_make(b, mirror, *home));
    *home = build_text(b, "%s%s", mirror, *home);
    for (size_t i = 0; i < 2; i++) {
        char *text;
        TRY(folder_resolve(b, files[i], &folder));
        TRY(build_read(b, files[i], &text));
        const char *copy = text;
        TRY(needs_aliases ? git_logins_hide(b, text, &copy) : status_ok());
        TRY(build_write(
            b, build_text(b, "%s%s/%s", mirror, folder, files[i] + strlen(build_home(b, files[i]))),
            copy));
    }
    return status_ok();
}

/* ---- Installing ---- */

/* Each tool installs into the active environment, unless one of the user's settings names
 * another. */
static struct status tool_run(struct build *b, const char *venv, const char *home,
                              const char *const *words)
{
    const struct python_build *p = b->own;
    struct words command = {};
    WORDS_ADD(b, &command, "--unset=CONDA_DEFAULT_ENV", "--unset=UV_FROZEN",
              "--unset=UV_SYSTEM_PYTHON", "--unset=PYTHONPATH",
              build_text(b, "VIRTUAL_ENV=%s", venv),
              build_text(b, "UV_PROJECT_ENVIRONMENT=%s", venv),
              build_text(b, "UV_PYTHON=%s/bin/python", venv), "UV_LINK_MODE=hardlink",
              "UV_COMPILE_BYTECODE=0", build_text(b, "POETRY_VIRTUALENVS_PATH=%s/none", b->work),
              build_text(b, "PDM_PYTHON=%s/bin/python", venv), "PDM_CHECK_UPDATE=0",
              "PDM_INSTALL_CACHE=0");
    if (p->tool->is_uv) {
        TRY(uv_project_words(b, &command));
    } else {
        words_add(b, &command, p->tool->program);
    }
    words_add_all(b, &command, words);
    return build_run(b, p->tool->program, home, &command);
}

static struct status venv_make(struct build *b, const char *venv)
{
    struct python_build *p = b->own;
    struct words command = {};
    const char *version = b->project->python_version;
    if (p->program != nullptr) {
        WORDS_ADD(b, &command, p->program, "-IB", "-m", "venv", "--without-pip", venv);
        return build_run(b, "python3 -m venv", b->work, &command);
    }
    WORDS_ADD(b, &command, uv_program(b), "venv", "--no-project", "--python", version, venv);
    if (!p->tool->is_uv || !status_is_ok(build_run(b, "uv", b->work, &command))) {
        return status_fail(b->msg, STATUS_UNSUPPORTED,
                           "%s needs python%s on this machine; install it, or run `%s" EXPORTED,
                           p->tool->program, version, p->tool->export);
    }
    p->program = build_text(b, "%s/bin/python", venv);
    return status_ok();
}

static struct status directories_install(struct build *b, const char *venv, const char *home,
                                         char *listed)
{
    const struct python_build *p = b->own;
    const char *mirror = build_text(b, "%s/mirror", b->work);
    struct words paths = {}, command = {};
    for (const char *path; (path = strsep(&listed, "\n")) != nullptr;) {
        if (path[0] != '\0' && (strcmp(path, home) != 0 || p->pyproject == nullptr)) {
            /* uv also reads the pyproject.toml above a directory. */
            const bool left_mirror = strstr(home, mirror) == home && strstr(path, mirror) != path;
            words_add(b, &paths, left_mirror ? build_text(b, "%s%s", mirror, path) : path);
        }
    }
    if (paths.count == 0 || !p->tool->is_uv) {
        return paths.count == 0 ? status_ok() : uv_install_only(b, &paths);
    }
    WORDS_ADD(b, &command, "pip", "install", "--no-deps", "--reinstall", "--target",
              build_text(b, "%s/parts/directories", b->work));
    words_add_all(b, &command, paths.items);
    return tool_run(b, venv, home, command.items);
}

/* Without an index, uv can only confirm that the dependencies are installed. */
static struct status pylock_check(struct build *b, const char *venv, const char *home)
{
    struct words command = {};
    WORDS_ADD(b, &command, "pip", "install", "--dry-run", "--no-index", "--no-sources",
              "--requirement", "pyproject.toml");
    return status_is_ok(tool_run(b, venv, home, command.items))
               ? status_ok()
               : status_fail(b->msg, STATUS_FAILED,
                             "%s does not satisfy pyproject.toml; export it again", b->lock_name);
}

struct status python_tool_run(struct build *b)
{
    const struct python_build *p = b->own;
    const char *venv = build_text(b, "%s/venv", b->work), *home = "";
    if (p->wrong_python != nullptr) {
        return status_fail(b->msg, STATUS_INVALID, "%s: %s", p->pyproject, p->wrong_python);
    }
    TRY(venv_make(b, venv));
    TRY(home_prepare(b, &home));
    TRY(tool_run(b, venv, home, p->tool->install));
    TRY(p->pyproject != nullptr && strcmp(p->tool->lock_name, "pylock.toml") == 0
            ? pylock_check(b, venv, home)
            : status_ok());
    char *listed = nullptr;
    TRY(build_python(b, program_site_tree,
                     WORDS("take", venv, b->work, p->tool->is_uv ? "all" : ""), &listed));
    return directories_install(b, venv, home, listed);
}
