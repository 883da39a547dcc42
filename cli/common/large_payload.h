/* Payloads over 4 MiB (proto/part_list.h), sent and fetched part by part in bounded memory.
 *
 * Thread: one. */
#ifndef CLI_COMMON_LARGE_PAYLOAD_H
#define CLI_COMMON_LARGE_PAYLOAD_H

#include "cli/common/cli.h"
#include "proto/part_list.h"

/* The input of a spawn. */
struct spawn_input {
    const char *name; /* of the file */
    int fd;           /* -1: `head` is the whole input */
    struct buffer head;
    char upload[UPLOAD_NAME_BYTES_MAX + 1];
};

/* Opens a file, or standard input for "-", and reads as far as it takes to tell a large input from
 * a small one. Close *out also after a failure. */
struct status spawn_input_open(struct spawn_input *out, const char *path, struct errmsg *msg);
void spawn_input_close(struct spawn_input *in);

/* Puts the input into the spawn, which then borrows from it. A large input is uploaded first; after
 * a failure, the upload is deleted if the cluster answers. */
struct status spawn_input_send(struct spawn_input *in, struct client *c, struct spawn *s,
                               struct errmsg *msg);
/* Deletes the upload, if there is one, after the spawn was refused. */
void spawn_input_drop(const struct spawn_input *in, struct client *c, const char *function);

/* Writes the large output, or input, whose size the outcome has. A write error ends the download,
 * and stays in `to` for the caller to report. */
struct status large_payload_write(struct client *c, const struct outcome *o, bool input, FILE *to,
                                  struct errmsg *msg);

#endif
