/* Saves the files of a sandbox as an image (proto/saves.h).
 *
 * Thread: any. Each call uses only the client that it is given. */
#ifndef CLI_SHELL_SANDBOX_SAVE_H
#define CLI_SHELL_SANDBOX_SAVE_H

#include "cli/shell/sandbox.h"

enum { SANDBOX_SAVE_PIN_BYTES = 160 };

struct sandbox_save {
    const char *name;                 /* of a saved sandbox; NULL for a build step */
    const struct digest *key;         /* of a build step; may be NULL */
    const char *step;                 /* as in struct hold_save; may be NULL */
    struct image_spec *config;        /* as in struct hold_save; NULL keeps the configuration */
    char pin[SANDBOX_SAVE_PIN_BYTES]; /* the result: NAME@sha256:DIGEST */
};

/* Waits until the image is committed, also across a leader change. The sandbox continues.
 * NOT_FOUND: the sandbox has ended. LIMIT: a quota or a disk is full. CANCELED: see gives_up. */
struct status sandbox_save_run(const struct shell_sandbox *s, struct client *c,
                               struct sandbox_save *save, struct errmsg *msg);

struct cli;
int verb_sandbox_save(struct cli *cli);

#endif
