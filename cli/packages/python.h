/* What the files of packages.python share: python.c reads the inputs, and uv.c or python_tools.c
 * installs them.
 *
 * Thread: one, blocking. */
#ifndef CLI_PACKAGES_PYTHON_H
#define CLI_PACKAGES_PYTHON_H

#include "cli/packages/build.h"

#define PYTHON_VERSION_FILE ".python-version"
#define PYTHON_LOCK_FORMAT "python-%s.lock" /* of a conda environment with only that version */
#define MICROMAMBA_ADVICE                                                                          \
    "install it from conda-forge, as mamba.readthedocs.io describes, or deploy with --remote"

/* The state of a build, at build.own. */
struct python_build {
    /* Of all included files, with continued lines joined. */
    struct words requirements, constraints, options;
    const char *pyproject;    /* the path of that file; NULL: the manifest names none */
    const char *package;      /* JSON: the project's own package, for site_tree.py */
    const char *place;        /* where the instance has the project's modules; may be empty */
    const char *wrong_python; /* why the target Python does not suit the project; or NULL */
    const char *program;      /* a Python of the target's version; NULL: this machine has none */
    const struct python_tool *tool; /* of build.native */
};

/* Sets b->native if the directory `root` has the lock file of uv, Poetry or PDM. named: NULL, or
 * the only file name to consider. program: NULL, or the only tool. */
void python_tool_find(struct build *b, const char *root, const char *named, const char *program);
bool python_tool_reads(const char *file_name);
/* Installs into b->work/parts. */
struct status python_tool_run(struct build *b);
/* Runs pyproject.py. The caller owns the answer. */
struct status python_project_ask(struct build *b, const char *const *words, json_t **out);

/* Whether the manifest provides the interpreter, by an image, conda or the key python. */
bool python_is_given(const struct function_spec *spec);
/* Sets the project's python_version for any other function, before its builds. b is a build of
 * packages.python that serves only this call. nodes: their versions, the most common first; empty
 * if they are not known. from_conda: the function needs a conda layer with that Python. */
struct status python_version_choose(struct build *b, const struct words *nodes, bool *from_conda);
/* Sets the project's python_version, unless an earlier step has decided it. */
struct status python_version_settle(struct build *b);
/* The version and the reason for it. */
const char *python_version_text(struct build *b);
/* An interpreter of that version on this machine, or NULL. */
const char *python_program_find(struct build *b);

/* The lines of a requirements file, with continued lines joined. */
struct words requirements_lines(struct build *b, const char *text);
/* Reads the requirements and the files that they include into b->own and b->inputs. */
struct status requirements_scan(struct build *b, const struct words *lines);

#endif
