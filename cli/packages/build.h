/* One layer being built, and what the builders of all ecosystems share.
 *
 *     ecosystem.inputs -> (the cache has no such layer) -> ecosystem.install -> the tree is packed
 *
 * Thread: one, blocking; starts the ecosystems' tools, which write to our standard error. */
#ifndef CLI_PACKAGES_BUILD_H
#define CLI_PACKAGES_BUILD_H

#include "common/arena.h"
#include "common/buffer.h"
#include "common/status.h"
#include "proto/message.h"

enum { BUILD_FILE_BYTES_MAX = 32 << 20 };

/* Arguments of a tool, or packages. A NULL follows the last. */
struct words {
    const char **items;
    size_t count, capacity;
};

/* What the builds of one function share. Everything is in the arena. */
struct project {
    struct arena arena;
    const struct function_spec *spec;
    const char *folder; /* the function's directory, absolute */
    bool locked;        /* --locked: no lock file may change */
    bool conda_gpu;     /* A function with a GPU uses this conda environment. */
    /* The Python that will run the function, as far as an earlier build or the image tells. */
    const char *python_version; /* "3.11"; NULL: not known */
    const char *conda_python;   /* a program on this machine; NULL without conda */
    const char *conda_lock;
    struct words conda_pip; /* the pip section of the conda environment */
};

struct build {
    struct project *project;
    struct errmsg *msg;
    const char *file;      /* that the manifest names; NULL: it lists packages */
    struct words named;    /* the packages of the manifest's list */
    const char *lock_name; /* relative to the function's directory */

    /* Set by ecosystem.inputs. */
    struct buffer inputs;         /* a change of these bytes makes the lock file stale */
    bool unstable;                /* the inputs include a directory, so no result can be reused */
    struct words wanted, options; /* what the ecosystem keeps for its install */
    const char *program;

    /* For ecosystem.install. */
    const char *lock; /* the lock file's text; NULL: resolve. install sets the new text */
    const char *work; /* an empty directory */
    const char *tree; /* work/tree; install creates it, or names an archive here instead */
};

struct ecosystem {
    const char *name, *tool;
    bool tool_locks; /* the tool itself keeps the lock file up to date, which has no header */
    bool keeps_tree; /* a later build runs programs of the tree */
    struct status (*inputs)(struct build *b);
    /* Compares the inputs that the lock itself records with the present inputs. May be NULL. */
    bool (*lock_is_stale)(struct build *b, const char *lock);
    struct status (*install)(struct build *b);
    /* Tells later builds of the lock. tree: in the cache. May be NULL. */
    void (*announce)(struct build *b, const char *tree);
};

extern const struct ecosystem ecosystem_conda, ecosystem_debian, ecosystem_npm, ecosystem_pip;

/* Texts and words live in the project's arena. Running out of memory is fatal. */
__attribute__((format(printf, 2, 3))) char *build_text(struct build *b, const char *format, ...);
void words_add(struct build *b, struct words *w, const char *word);
void words_add_all(struct build *b, struct words *w, const char *const *words);
#define WORDS_ADD(b, w, ...) words_add_all(b, w, (const char *const[]){__VA_ARGS__, NULL})
/* Each word followed by a newline. */
char *words_join(struct build *b, const struct words *w);
/* The lines of a text, trimmed, without comments and empty lines. */
struct words build_lines(struct build *b, const char *text);
/* Adds a text to b->inputs. */
void build_input(struct build *b, const char *text);
/* MAJOR.MINOR of a text that begins with a version; NULL for any other text. */
const char *build_python_version(struct build *b, const char *text);

/* A relative path is below the function's directory. NOT_FOUND, LIMIT, IO. */
const char *build_path(struct build *b, const char *path);
NODISCARD struct status build_read(struct build *b, const char *path, char **text);
NODISCARD struct status build_write(struct build *b, const char *path, const char *text);
/* The paths of a directory's entries; none if it cannot be read. */
struct words build_list(struct build *b, const char *folder);

bool build_has_tool(struct build *b, const char *program);
/* UNSUPPORTED, with the advice, if the program is not on PATH. */
NODISCARD struct status build_need_tool(struct build *b, const char *program, const char *advice);
/* Runs a tool in a directory. Words before the program may set variables, as for env(1). FAILED. */
NODISCARD struct status build_run(struct build *b, const char *tool, const char *folder,
                                  const struct words *command);
/* Returns the standard output of a program; NULL if it fails. */
char *build_ask(struct build *b, const char *const *argv);
/* Compiles the Python files of a tree that will be mounted at `target`. */
void build_bytecode(struct build *b, const char *python, const char *tree, const char *target);

#endif
