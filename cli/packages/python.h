/* What the files of packages.python share: python.c reads the inputs, and pip.c or python_tools.c
 * installs them.
 *
 * Thread: one, blocking. */
#ifndef CLI_PACKAGES_PYTHON_H
#define CLI_PACKAGES_PYTHON_H

#include "cli/packages/build.h"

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
/* These install into b->work/parts. pip_run first resolves, unless b->lock is set. */
NODISCARD struct status python_tool_run(struct build *b);
NODISCARD struct status pip_run(struct build *b);
/* Installs exactly these requirements. */
NODISCARD struct status pip_install_only(struct build *b, const struct words *requirements);

/* The lines of a requirements file, with continued lines joined. */
struct words requirements_lines(struct build *b, const char *text);
/* Reads the requirements and the files that they include into b->own and b->inputs. */
NODISCARD struct status requirements_scan(struct build *b, const struct words *lines);

#endif
