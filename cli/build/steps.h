/* The list of steps that builds a function's image. A front end (a Dockerfile, or the manifest)
 * writes it, and cli/build/driver.h runs it.
 *
 * Variables are already expanded, and paths in the image are absolute. A NULL text is empty.
 * Everything is in the arena of struct step_planning.
 *
 * Thread: one. */
#ifndef CLI_BUILD_STEPS_H
#define CLI_BUILD_STEPS_H

#include "common/runner/exec_message.h"
#include "proto/message.h"

struct deployment;
struct stage;

/* One file, directory or link of the function's directory, or a given text. */
struct step_file {
    const char *path; /* relative to the function's directory; NULL: `content` */
    struct bytes content;
    const char *name; /* relative to the destination */
    uint32_t mode;    /* with the type, as on the author's machine; a builder's copy may differ */
    const char *link; /* the target of a link, likewise */
};

/* What a step copies or mounts: paths of a stage, or else files. */
struct step_source {
    const struct stage *stage;
    struct exec_words paths;    /* in the stage; with wildcards for a copy, one path for a mount */
    struct exec_words excludes; /* patterns, for a copy from a stage */
    const struct step_file *files; /* every entry, parents first, in a stable order */
    size_t files_count;
    bool single; /* `files` is one file that was named itself, so the target may be its new name */
};

enum step_mount_kind { STEP_MOUNT_CACHE, STEP_MOUNT_BIND, STEP_MOUNT_SECRET, STEP_MOUNT_TMPFS };

struct step_mount {
    enum step_mount_kind kind;
    const char *target;        /* empty for a secret that is only a variable */
    const char *id;            /* of a cache (empty: the target), or the name of a secret */
    const char *env;           /* the variable that gets the secret */
    bool variables;            /* the secret is also a set of variables */
    bool required;             /* otherwise a missing secret is left out */
    bool writable;             /* of a bind mount; the changes are discarded */
    struct step_source source; /* of a bind mount; without files, an empty directory */
    uint32_t uid, gid, mode;   /* of a cache or a secret; mode 0 means 0755 or 0400 */
};

/* Only the driver makes a STEP_DIGEST, which prints the digest of what its source selects. */
enum step_kind { STEP_RUN, STEP_COPY, STEP_DIRECTORY, STEP_DIGEST };

struct step {
    enum step_kind kind;
    const char *where; /* "Dockerfile:12" */
    const char *text;  /* one line for the progress: "RUN pip install flask" */
    const char *user;  /* USER[:GROUP] who runs the command, or owns the new files; empty: root, or
                        * the owners in the source stage */

    /* STEP_RUN */
    struct exec_words arg;   /* with the shell */
    struct exec_words env;   /* all of NAME=VALUE, also the base image's */
    struct exec_words names; /* texts besides `arg` that name variables of --build-env */
    const char *workdir;     /* empty: / */
    const struct step_mount *mounts;
    size_t mounts_count;
    const struct volume_use *volumes; /* shared volumes: `path`, `shared` and `read_only` */
    size_t volumes_count;
    bool gpu;      /* the function's resources.gpu, or else any one GPU */
    bool packages; /* mounts the function's package layers, and adds their variables */
    bool offline;
    bool force; /* runs even if it is cached */

    /* STEP_COPY, and STEP_DIRECTORY, which creates the target if it is missing */
    struct step_source source;
    const char *target; /* with a final slash, it is a directory */
    bool has_mode;
    uint32_t mode;
};

/* An image that is only a source is a stage without steps. Only the stages that the result needs
 * are built. */
struct stage {
    const char *where;
    const struct stage *parent;     /* or else: */
    const struct image_spec *image; /* from step_image_resolve; both NULL: an empty root */
    const struct step *steps;
    size_t steps_count;
};

struct step_list {
    const struct stage *result; /* NULL: the function has no steps */
    /* env, workdir, entrypoint and run of the result. Of `run`, the driver resolves `user`, and
     * sets has_app. */
    struct image_spec config;
};

/* What a front end works with. */
struct step_planning {
    struct deployment *deployment; /* its `spec` is the function's */
    struct arena *arena;
    struct errmsg *msg;
    uint64_t wait_ms; /* for each instance, outside a builder; 0: the default */
};

/* Finds a base image, and gives its name, digest and configuration. A docker:// reference is pulled
 * and locked. Any other is looked up among the cluster's images first. With --plan, an image that
 * would be pulled has a zero digest and an empty configuration. */
struct status step_image_resolve(struct step_planning *p, const char *reference,
                                 const struct image_spec **out);

#endif
