/* Files of the function's directory that are deployed as layers instead of code: the directories of
 * packages.models, and large files. An edit of the code leaves these layers as they are.
 *
 * Nobody has asked for the layers of large files, so they must not make a deploy fail. Where they
 * cannot be built or used, the files stay in the code.
 *
 * Thread: one, blocking. */
#ifndef CLI_PACKAGES_FILE_LAYERS_H
#define CLI_PACKAGES_FILE_LAYERS_H

#include "cli/deploy/deployment.h"

/* After deployment_connect, and before the first build. Packs the code again if the large files
 * must stay in it. In a builder, it also notes the files that a run with a disk would need, and
 * exits through builder_rerun while layers lack files. */
struct status file_layers_prepare(struct deployment *d, struct errmsg *msg);
/* Whether the selected function has such layers. */
bool file_layers_are_used(const struct deployment *d);

#endif
