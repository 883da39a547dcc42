/* Makes the OCI bundle of an instance: a folder of mount points and the text of config.json (the
 * OCI runtime specification 1.0), as runsc takes it. The text has the function's environment: it is
 * for no disk.
 *
 * A read-only root is a folder of our own: each name of the image (or of the machine's /usr and
 * what belongs to it, root_scan.h) is a read-only bind mount on it. Inside there are no
 * capabilities, no privileges to gain, user 1000, and the network of spec->netns or none.
 * A writable root is one mount (overlays.h), and its user 0 has the same capabilities as in a cell.
 *
 * Thread: the only one of the supervisor. */
#ifndef AGENT_GVISOR_BUNDLE_H
#define AGENT_GVISOR_BUNDLE_H

#include "agent/cell/common/cell.h"
#include "agent/gvisor/overlays.h"
#include "common/runner/step_sandbox.h"

/* Process 1 of the sandbox, which becomes the runner (launcher.c). */
#define BUNDLE_LAUNCHER "/opt/skep/skep-gvisor-launcher"
#define BUNDLE_STEP_LAUNCHER STEP_RUNNERS_FOLDER "/skep-gvisor-launcher"

/* Below the working directory: what becomes CELL_SECRETS_FOLDER. */
#define BUNDLE_SECRETS "secrets"

#define BUNDLE_VOLUME "volume.%zu" /* in the instance's directory, by the index of its mount */

/* Makes rootfs/ in the working directory, and appends the text of config.json. *binds gets paths of
 * the machine, each with its NUL, that are to be mounted below rootfs/ before runsc begins: it has
 * several threads for each mount that the text names. The message starts with the step's name.
 * INVALID where a mount point would lie behind a link of the image; LIMIT, IO, NOMEM. */
struct status bundle_make(const struct cell_spec *spec, const struct overlays *overlays,
                          struct buffer *config, struct buffer *binds, struct errmsg *msg);

#endif
