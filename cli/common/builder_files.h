/* The files by which the skep in a builder (proto/builders.h) and its client exchange a deploy.
 * Standard input has a line of JSON, and then the directory as a tar archive. Once skep has exited,
 * the client reads BUILDER_RESULT_FILE. docs/internals/builders.md describes both.
 *
 * Thread: one. */
#ifndef CLI_COMMON_BUILDER_FILES_H
#define CLI_COMMON_BUILDER_FILES_H

#include "common/function/package_list.h"
#include "common/ids.h"
#include "common/status.h"
#include "proto/builders.h"

#include <jansson.h>
#include <stdio.h>

#define BUILDER_SCRATCH "/scratch"
#define BUILDER_SOURCE BUILDER_SCRATCH "/source" /* where an installer has the directory */
/* In a builder with a disk: the archive of the directory, which it passes to installers. */
#define BUILDER_ARCHIVE_FILE BUILDER_SCRATCH "/source.tar"

/* The kind of builder that this process runs in. */
enum builder_kind builder_own(void);

/* The name of a namespace's builder, with a disk of this builder's step. INVALID if the
 * namespace's name is too long for it. */
struct status builder_function(const char *space, enum builder_kind kind, struct name *out,
                               struct errmsg *msg);

/* Reads the line that follows any preamble (builder_preamble.h). NULL: it is not a JSON object of
 * at most 64 MiB. */
json_t *builder_head_read(FILE *from);

/* Unpacks the rest of `from` into a new, writable directory, and changes into it. copy: gets the
 * archive's bytes; -1: nothing does. INVALID, with the entry, for an archive that is too large or
 * damaged, or that has a path which leaves the directory. */
struct status builder_source_take(FILE *from, const char *folder, int copy, struct errmsg *msg);

/* Sets a key of the result, and writes the file. Takes the value. False and errno. */
bool builder_result_set(const char *key, json_t *value);
/* Hands a lock file back to the client. Does nothing outside a builder. */
void builder_result_add_file(const char *path, const char *text);
/* Has the client send a withheld file, if there is another run. */
void builder_result_need_file(const char *path);
/* Has the client send a part of the build context (cli/deploy/build_context.h), likewise. */
void builder_result_need_path(const char *pattern);
/* Has the client withhold a sent file again, since its layer is stored. */
void builder_result_drop_file(const char *path);
/* Exits, and has the client repeat the deploy in a builder of that kind. Nothing may have been
 * deployed. space NULL: in this builder's namespace. */
__attribute__((noreturn)) void builder_rerun(const char *space, enum builder_kind kind);
/* The same, with a larger disk, after builder_disk_is_short. */
__attribute__((noreturn)) void builder_rerun_larger(void);

/* For an archive in which each node_modules is empty: if the code has a node_modules, exits and has
 * the client send the directory again with the modules. */
void builder_modules_require(const struct package_list *code);

/* Whether a deploy reads a file of that name even if .skepignore leaves it out of the code. */
bool builder_reads_ignored(const char *name);

#endif
