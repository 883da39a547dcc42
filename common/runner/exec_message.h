/* The requests to skep-exec-runner and its responses, which are the payloads and outputs of calls.
 * docs/internals/holds.md describes the protocol.
 *
 * A message is fields, an empty field, and data. A field is KEY=VALUE and a NUL. The keys are the
 * names of the members below. A field that is left out is zero or empty, and unknown keys are
 * skipped.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_RUNNER_EXEC_MESSAGE_H
#define COMMON_RUNNER_EXEC_MESSAGE_H

#include "common/arena.h"
#include "common/buffer.h"

enum {
    EXEC_HEAD_BYTES_MAX = 1 << 20, /* of the fields */
    EXEC_DATA_BYTES_MAX = 3 << 20, /* in a response */
    EXEC_KEY_BYTES_MAX = 64,
    EXEC_WAIT_MS_MAX = 60000,
};

/* Repeated fields. A NULL follows the last word of a decoded list. */
struct exec_words {
    const char *const *items;
    size_t count;
};

/* The texts of a decoded message are never NULL. */
struct exec_message {
    const char *op;  /* start, copy, mkdir, io, read or write */
    const char *key; /* names a process, so that a repeated start starts nothing */

    /* start */
    struct exec_words arg, env;
    const char *cwd;
    const char *user;         /* USER[:GROUP]; in copy and mkdir, the owner */
    struct exec_words secret; /* files and variables whose values are masked in the output */
    uint64_t tty, timeout_ms;
    uint64_t drop;     /* drop the oldest output, instead of blocking the process; also in io */
    uint64_t attached; /* the process does not keep its sandbox from becoming idle */
    uint64_t entry;    /* the process is the entry point, whose exit ends the sandbox */

    /* start and io */
    uint64_t in;              /* the offset of the data; in a response, the input taken so far */
    uint64_t eof;             /* the input ends with the data */
    uint64_t output;          /* the caller has the output up to `out` and `err`, and wants more */
    uint64_t out, err;        /* in a response, the offsets at which its output begins */
    uint64_t signal, signals; /* the signal is sent if the count is higher than before */
    uint64_t rows, cols;
    uint64_t wait_ms, until_exit;
    uint64_t until_output; /* the wait goes on when the data is taken */

    /* read and write */
    const char *path;
    uint64_t offset, mode;

    /* copy and mkdir, which start a process too; `path` is the destination */
    const char *from; /* the root of the patterns in `arg`; empty: the input is copy_stream.h */
    struct exec_words exclude;
    uint64_t has_mode; /* all files and directories get `mode` */
    uint64_t single;   /* the input is one file, and `path` may be its new name */
    uint64_t seconds;  /* only in copy_stream.h */

    /* responses */
    uint64_t out_size; /* the data is that much standard output, and then standard error */
    uint64_t closed;   /* the process takes no more input */
    uint64_t exited, code, timed_out;
    const char *out_of_memory;      /* why a process of the failed command was killed */
    uint64_t size;                  /* of the file */
    const char *error, *error_name; /* the request has failed; the name is errno's: ENOENT */

    struct bytes data;
};

/* The texts and the data of *out borrow from `bytes`, and its lists from the arena. INVALID,
 * NOMEM. */
struct status exec_message_decode(struct bytes bytes, struct arena *arena, struct exec_message *out,
                                  struct errmsg *msg);
/* Appends the message. NULL texts are empty. NOMEM. */
struct status exec_message_encode(const struct exec_message *m, struct buffer *out);

#endif
