/* What a deploy accepts although it is probably not what its author meant.
 *
 * Thread: any, blocking. */
#ifndef CLI_DEPLOY_DEPLOY_WARNINGS_H
#define CLI_DEPLOY_DEPLOY_WARNINGS_H

#include "common/function/package_list.h"
#include "proto/message.h"

#include <stdio.h>

enum { DEPLOY_WARNINGS_FILES_MAX = 10 }; /* of one kind; further files are only counted */

/* Prints a line for each warning about the files, and about the spec unless it is NULL. */
void deploy_warnings_print(FILE *to, const struct function_spec *spec,
                           const struct package_list *files, struct buffer *told);
/* Only the line about credentials that are left out. A deploy lists its directory several times,
 * so `told`, which starts empty, remembers the paths that it has printed. */
void deploy_warnings_of_credentials(FILE *to, const struct package_list *files,
                                    struct buffer *told);
/* Only the warnings about the spec. */
void deploy_warnings_of_function(FILE *to, const struct function_spec *spec,
                                 const struct package_list *files);

#endif
