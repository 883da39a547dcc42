/* The optional first line of a builder's input (docs/internals/builders.md). It has the values of
 * --build-env, and describes the large files. Those are empty in the archive, and either follow it
 * or are withheld until the builder asks for them.
 *
 * Thread: one. */
#ifndef CLI_COMMON_BUILDER_PREAMBLE_H
#define CLI_COMMON_BUILDER_PREAMBLE_H

#include "common/buffer.h"
#include "common/status.h"

#include <jansson.h>
#include <stdio.h>

/* ---- The sender ---- */

/* Appends the line, unless it would be empty. `files` maps paths to objects with `bytes`, `sha256`
 * and `sent`, and `variables` lists NAME=VALUE. Either may be NULL. NOMEM, IO. */
struct status builder_preamble_write(json_t *files, json_t *variables, int archive,
                                     struct buffer *out);
uint64_t builder_preamble_sent_bytes(json_t *files);
/* Reads from the sent files below `folder`, as if they were one file. *size is the capacity of out,
 * and then the number of bytes, which is 0 at the end. CONFLICT for a file of another size; IO. */
struct status builder_preamble_read(json_t *files, const char *folder, uint64_t offset, void *out,
                                    size_t *size, struct errmsg *msg);

/* ---- The receiver ---- */

/* Makes the decoded line this process's preamble. False: it is not a valid preamble. */
bool builder_preamble_set(json_t *line);
/* A key of the preamble; NULL if there is none. */
json_t *builder_preamble_get(const char *key);
/* Reads the sent files into the current directory, where the archive is unpacked. INVALID, IO. */
struct status builder_preamble_receive(FILE *from, struct errmsg *msg);
/* The digest of a withheld file, and its size unless bytes is NULL. NULL for any other file. */
const char *builder_preamble_withheld(int dir, const char *path, uint64_t *bytes);

#endif
