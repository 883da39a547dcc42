/* The function that does the work of `skep volume` (programs/volume_tool.py). A command deploys it
 * under a random name and with a lease, calls it, and deletes it. So only deployers of the whole
 * namespace reach its volumes, and files travel as ordinary payloads.
 *
 * Thread: one, blocking. Handles SIGINT and SIGTERM while a tool is open. */
#ifndef CLI_VOLUME_VOLUME_TOOL_H
#define CLI_VOLUME_VOLUME_TOOL_H

#include "cli/common/cli.h"
#include "proto/volumes.h"

#include <jansson.h>

enum { VOLUME_PIECE_BYTES = 3 << 20, VOLUME_KEY_BYTES = 33, VOLUME_ID_BYTES = 14 };

/* What the function mounts, and why. The audit log records it, so a command asks only for what
 * it needs. The texts are borrowed until the tool is closed. */
struct volume_access {
    const char *command; /* such as "get" */
    const char *volume;  /* NULL: all of the namespace */
    bool write;
    const char *deleted; /* the volume that is deleted as a whole; may be NULL */
    const char *node;    /* where the function must run; may be NULL */
};

struct volume_tool {
    struct volume_access access;
    struct cli *cli; /* borrowed, like the next */
    struct client *client;
    struct name function; /* empty: it is not deployed */
    char key[VOLUME_KEY_BYTES];
    char id[VOLUME_ID_BYTES + 1]; /* random; the end of the function's name */
    bool answered;
    bool told;           /* what the command waits for */
    uint64_t renewed_ms; /* Unix */
    struct arena arena;
    struct bytes data; /* that the last answer has brought; in the arena */
};

#define VOLUME_ROOT_ADVICE                                                                         \
    "mount one filesystem at the same path on the nodes, and run: skep setting "                   \
    "set " SHARED_SETTING " PATH"

/* The setting volumes.shared, allocated from `keep`; NULL if the user may not read it. */
const char *volume_root_ask(struct client *client, struct arena *keep);

/* Deploys it into the namespace of --in. On failure it has printed the reason and set *code. */
bool volume_tool_open(struct volume_tool *t, struct cli *cli, struct client *client,
                      struct volume_access access, int *code);
/* Safe on zeros and twice. */
void volume_tool_close(struct volume_tool *t);

struct volume_request {
    const char *op, *path; /* path: VOLUME/FILE */
    json_t *more;          /* further fields, which are taken; may be NULL */
    struct bytes data;
    bool cleans_up; /* is sent even after a signal */
};

/* The caller releases *out, which may be NULL. An error of the filesystem becomes its status, and
 * msg gets its text without the path. CANCELED after a signal. */
struct status volume_tool_ask(struct volume_tool *t, struct volume_request request, json_t **out,
                              struct errmsg *msg);
/* Gives all entries of a directory, as an array that the caller releases. */
struct status volume_tool_list(struct volume_tool *t, const char *path, json_t **out,
                               struct errmsg *msg);
/* The error of one answer in a batch, as volume_tool_ask returns it. */
struct status volume_answer_status(const json_t *answer, struct errmsg *msg);
/* A text field of an answer; empty if there is none. */
const char *volume_text(const json_t *answer, const char *key);
uint64_t volume_number(const json_t *answer, const char *key);

#endif
