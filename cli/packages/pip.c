/* packages.python: pip resolves the requirements into a lock file, and installs that lock file. */
#include "cli/packages/build.h"
#include "cli/packages/pip_lock.h"

#include "cli/image/layout.h"
#include "common/cleanup.h"
#include "common/function/layer_kind.h"
#include "common/host_programs.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define VERSION_FILE ".python-version"
#define WHEELS_FOLDER "wheels"

enum { INCLUDES_MAX = 64 };

/* ---- Inputs ---- */

/* Returns the value of an option that the line begins with; NULL for any other line. */
static const char *option_value(const char *line, const char *brief, const char *name)
{
    const size_t size = strncmp(line, name, strlen(name)) == 0     ? strlen(name)
                        : strncmp(line, brief, strlen(brief)) == 0 ? strlen(brief)
                                                                   : 0;
    return size == 0 ? NULL : line + size + strspn(line + size, " \t=");
}

/* A path that a requirements file names relative to itself. */
static const char *path_beside(struct build *b, const char *file, const char *path)
{
    const char *slash = strrchr(file, '/');
    return slash == NULL || path[0] == '/'
               ? path
               : build_text(b, "%.*s/%s", (int)(slash - file), file, path);
}

/* A requirement may be a file or a directory of this machine, whose content is an input too. */
static struct status local_note(struct build *b, const char *line)
{
    struct stat st;
    const char *url = strstr(line, "file:");
    const char *start = url != NULL ? url + strlen("file:") : line;
    const char *path = build_text(b, "%.*s", (int)strcspn(start, " \t;[#"), start);
    const bool is_path =
        path[0] == '.' || strchr(path, '/') != NULL || strstr(path, ".whl") != NULL;
    AUTO_CLOSE int fd = is_path ? open(build_path(b, path), O_RDONLY | O_NONBLOCK | O_CLOEXEC) : -1;
    if (fd < 0 || fstat(fd, &st) != 0) {
        return status_ok();
    }
    b->unstable = b->unstable || !S_ISREG(st.st_mode);
    if (S_ISREG(st.st_mode)) {
        struct digest digest;
        uint64_t bytes;
        char hex[DIGEST_STRING_BYTES];
        TRY(layout_digest(fd, &digest, &bytes, b->msg));
        digest_format(&digest, hex);
        build_input(b, hex);
    }
    return status_ok();
}

/* Follows the files that requirements include, and collects the options that the lock file needs
 * to find the same packages. */
static struct status requirements_scan(struct build *b, const char *file, const char *text,
                                       unsigned *includes)
{
    const struct words lines = build_lines(b, text);
    for (size_t i = 0; i < lines.count; i++) {
        const char *line = lines.items[i], *value = option_value(line, "-r", "--requirement");
        value = value != NULL ? value : option_value(line, "-c", "--constraint");
        build_input(b, line);
        if (value != NULL && strstr(value, "://") == NULL) {
            char *included;
            value = path_beside(b, file, value);
            if (++*includes > INCLUDES_MAX) {
                return status_fail(b->msg, STATUS_INVALID, "%s: more than %d files are included",
                                   file, INCLUDES_MAX);
            }
            TRY(build_read(b, value, &included));
            TRY(requirements_scan(b, value, included, includes));
        } else if (value != NULL || strncmp(line, "--hash", strlen("--hash")) == 0) {
            continue;
        } else if ((value = option_value(line, "-f", "--find-links")) != NULL) {
            const char *beside = path_beside(b, file, value);
            const bool there = access(build_path(b, beside), F_OK) == 0;
            words_add(b, &b->options, build_text(b, "--find-links %s", there ? beside : value));
        } else if ((value = option_value(line, "-e", "--editable")) != NULL || line[0] != '-') {
            TRY(local_note(b, value != NULL ? value : line));
        } else {
            words_add(b, &b->options, line);
        }
    }
    return status_ok();
}

static const char *version_of(struct build *b, const char *python)
{
    const char *said = build_ask(b, (const char *[]){python, "-V", NULL});
    return said == NULL || strchr(said, ' ') == NULL
               ? NULL
               : build_python_version(b, strchr(said, ' ') + 1);
}

/* The nodes are assumed to have the Python of this machine, unless something says otherwise. */
static struct status version_choose(struct build *b)
{
    struct project *p = b->project;
    const char *slash = strrchr(p->spec->python, '/');
    const char *name = slash != NULL ? slash + 1 : p->spec->python;
    if (p->conda_python == NULL && strncmp(name, "python", strlen("python")) == 0) {
        const char *named = build_python_version(b, name + strlen("python"));
        p->python_version = named != NULL ? named : p->python_version;
    }
    if (p->python_version == NULL && access(build_path(b, VERSION_FILE), F_OK) == 0) {
        char *text;
        TRY(build_read(b, VERSION_FILE, &text));
        const struct words lines = build_lines(b, text);
        p->python_version = lines.count > 0 ? build_python_version(b, lines.items[0]) : NULL;
        if (p->python_version == NULL) {
            return status_fail(b->msg, STATUS_INVALID,
                               VERSION_FILE ": does not begin with a version such as 3.11");
        }
    }
    char own[HOST_PYTHON_BYTES];
    p->python_version =
        p->python_version != NULL ? p->python_version : version_of(b, host_python(own));
    p->python_version = p->python_version != NULL ? p->python_version : version_of(b, "python3");
    return p->python_version != NULL
               ? status_ok()
               : status_fail(b->msg, STATUS_UNSUPPORTED,
                             "python3 is not installed; on Debian: apt install python3-pip");
}

static struct status pyproject_read(struct build *b)
{
    static const char script[] =
        "import sys, tomllib\n"
        "print(*tomllib.load(open(sys.argv[1], 'rb'))['project']['dependencies'], sep='\\n')";
    char *text;
    TRY(build_read(b, b->file, &text));
    text =
        build_ask(b, (const char *[]){"python3", "-I", "-c", script, build_path(b, b->file), NULL});
    if (text == NULL) {
        return status_fail(b->msg, STATUS_INVALID,
                           "%s: is not valid TOML with project.dependencies, or python3 is older "
                           "than 3.11",
                           b->file);
    }
    words_add_all(b, &b->wanted, build_lines(b, text).items);
    return status_ok();
}

static struct status pip_inputs(struct build *b)
{
    struct project *p = b->project;
    unsigned includes = 0;
    const char *extension = b->file != NULL ? strrchr(b->file, '.') : NULL;
    if (extension != NULL && strcmp(extension, ".toml") == 0) {
        TRY(pyproject_read(b));
    } else if (b->file != NULL) {
        words_add(b, &b->wanted, build_text(b, "-r %s", b->file));
    }
    words_add_all(b, &b->wanted, b->named.items);
    words_add_all(b, &b->wanted, p->conda_pip.items);
    TRY(requirements_scan(b, "skep.yaml", words_join(b, &b->wanted), &includes));
    TRY(version_choose(b));
    build_input(b, p->python_version);
    build_input(b, p->conda_lock != NULL ? p->conda_lock : "");
    return status_ok();
}

/* ---- Installing ---- */

/* Sets b->program to a Python of the function's version, if this machine has it. */
static void python_find(struct build *b)
{
    const char *version = b->project->python_version;
    const char *const names[] = {"/usr/bin/python3", build_text(b, "python%s", version), "python3"};
    b->program = b->project->conda_python;
    for (size_t i = 0; i < sizeof names / sizeof names[0] && b->program == NULL; i++) {
        const char *found = version_of(b, names[i]);
        b->program = found != NULL && strcmp(found, version) == 0 ? names[i] : NULL;
    }
}

static bool has_pip(struct build *b, const char *python)
{
    static const char script[] = "import importlib.util as u; exit(not u.find_spec('pip'))";
    return python != NULL && build_ask(b, (const char *[]){python, "-c", script, NULL}) != NULL;
}

/* The words up to the arguments of `pip install`. */
static struct status pip_command(struct build *b, struct words *out)
{
    const char *python = has_pip(b, b->program) ? b->program : "python3";
    if (python != b->program && !has_pip(b, python)) {
        return status_fail(b->msg, STATUS_UNSUPPORTED,
                           "pip is not installed; on Debian: apt install python3-pip");
    }
    WORDS_ADD(b, out, "PIP_REQUIRE_VIRTUALENV=0", "PIP_USER=0", "PIP_ROOT_USER_ACTION=ignore",
              "PYTHONDONTWRITEBYTECODE=1", "PYTHONPATH=");
    if (b->project->conda_python != NULL) {
        words_add(b, out, "PYTHONNOUSERSITE=1");
    }
    WORDS_ADD(b, out, python, "-m", "pip", "install", "--disable-pip-version-check", "--no-input");
    if (python != b->program) {
        WORDS_ADD(b, out, "--python-version", b->project->python_version, "--only-binary", ":all:");
    }
    if (access(build_path(b, WHEELS_FOLDER "/."), F_OK) == 0) {
        WORDS_ADD(b, out, "--find-links", WHEELS_FOLDER);
    }
    return status_ok();
}

/* pip finds an included file relative to the including file, which is in the work directory. */
static const char *wanted_text(struct build *b)
{
    struct words lines = {0};
    for (size_t i = 0; i < b->wanted.count; i++) {
        const char *file = option_value(b->wanted.items[i], "-r", "--requirement");
        words_add(b, &lines,
                  file == NULL || strstr(file, "://") != NULL
                      ? b->wanted.items[i]
                      : build_text(b, "-r \"%s\"", build_path(b, file)));
    }
    return words_join(b, &lines);
}

/* Without --target, pip leaves out what the conda environment already has. */
static struct status resolve(struct build *b, const struct words *pip)
{
    struct words command = {0};
    const char *wanted = build_text(b, "%s/wanted.txt", b->work);
    const char *report = build_text(b, "%s/report.json", b->work);
    TRY(build_write(b, wanted, wanted_text(b)));
    words_add_all(b, &command, pip->items);
    WORDS_ADD(b, &command, "--dry-run", "--report", report, "-r", wanted);
    if (b->project->conda_python == NULL) {
        WORDS_ADD(b, &command, "--target", b->tree);
    }
    TRY(build_run(b, "pip", b->project->folder, &command));
    return pip_lock_of_report(b, report);
}

/* pip's scripts name the interpreter of this machine: in their first line or, if its path is long,
 * in three lines for the shell. */
static struct status script_adapt(struct build *b, const char *path)
{
    static const char shell[] = "#!/bin/sh\n'''exec' ", shell_end[] = "\n' '''";
    char *text;
    if (!status_is_ok(build_read(b, path, &text)) || strncmp(text, "#!", 2) != 0) {
        return status_ok();
    }
    const char *rest = text + strcspn(text, "\n"), *end = strstr(text, shell_end);
    if (strncmp(text, shell, strlen(shell)) == 0 && end != NULL) {
        rest = end + strlen(shell_end);
    } else if (memmem(text, (size_t)(rest - text), "python", strlen("python")) == NULL) {
        return status_ok();
    }
    return build_write(b, path, build_text(b, "#!/usr/bin/env python3%s", rest));
}

static struct status scripts_adapt(struct build *b)
{
    const struct words paths = build_list(b, build_text(b, "%s/bin", b->tree));
    for (size_t i = 0; i < paths.count; i++) {
        TRY(script_adapt(b, paths.items[i]));
    }
    return status_ok();
}

static struct status pip_install(struct build *b)
{
    struct words command = {0};
    const char *lock = build_text(b, "%s/lock.txt", b->work);
    const char *version = b->project->python_version;
    python_find(b);
    TRY(pip_command(b, &command));
    TRY(b->lock == NULL ? resolve(b, &command) : status_ok());
    TRY(build_write(b, lock, b->lock));
    WORDS_ADD(b, &command, "--no-deps", "--no-compile", "--target", b->tree, "-r", lock);
    TRY(build_run(b, "pip", b->project->folder, &command));
    (void)mkdir(b->tree, 0755); /* pip creates none for an empty list. */
    TRY(scripts_adapt(b));
    if (b->program != NULL) {
        build_bytecode(b, b->program, b->tree, LAYER_PYTHON_FOLDER);
    } else {
        (void)fprintf(stderr,
                      "warning: this machine has no python%s, so the layer has no bytecode and "
                      "cold starts are slower\n",
                      version);
    }
    return build_write(b, build_text(b, "%s/" VERSION_FILE, b->tree), version);
}

const struct ecosystem ecosystem_pip = {
    .name = "python", .tool = "pip", .inputs = pip_inputs, .install = pip_install};
