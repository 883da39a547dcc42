/* What the files of packages.npm share: node_project.c reads the project, npm.c has its tool
 * install a copy, and node_tree.c makes the copy's node_modules a layer.
 *
 * Thread: one, blocking. */
#ifndef CLI_PACKAGES_NODE_H
#define CLI_PACKAGES_NODE_H

#include "cli/packages/build.h"

struct node_tool {
    const char *lock_name, *program;
    const char *const *install; /* NULL: Skep does not run this tool */
    const char *const
        *relock; /* runs first, for an installation that ignores an outdated lock file */
};

/* The state of a build, at build.own. Paths are relative to `home`. */
struct node_build {
    const char *home;     /* the directory of package.json with its slash; empty at the top */
    const char *manifest; /* the text of package.json */
    struct words members; /* the directories of the workspaces */
    struct words locals;  /* dependencies that are files or directories */
    const struct node_tool *tool; /* of build.native */
    const char *tool_package;     /* NAME@VERSION, which npm fetches; NULL: the tool is on PATH */
};

/* Fills b->own, b->inputs and b->native. */
struct status node_project_read(struct build *b);
/* The caller releases *out. INVALID with the file and line. */
struct status node_manifest_read(struct build *b, const char *path, json_t **out);
/* Runs the allowed install scripts, and removes what refers to this machine. */
struct status node_tree_finish(struct build *b, const char *copy);

#endif
