/* The URL of a web function, for `skep deploy` and `skep function show`.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEV_FUNCTION_URL_H
#define CLI_DEV_FUNCTION_URL_H

#include "cli/common/cli.h"

enum { FUNCTION_URL_BYTES = 640 };

/* The path of a development cluster's token file. The commands that a Python file starts use the
 * gateway, so they have no context that leads to that file. */
#define FUNCTION_URL_TOKEN_FILE_VARIABLE "_SKEP_DEV_TOKEN_FILE"

/* Asks the leader. out is empty if the function has no URL, or the question fails. */
void function_url_ask(struct cli *cli, struct client *c, const char *function,
                      char out[FUNCTION_URL_BYTES]);
/* Writes the URL for a browser. On a development cluster, that of a function that needs a token has
 * a key (common/pki/browser_key.h). */
void function_url_open(struct cli *cli, const char *url, bool is_public,
                       char out[FUNCTION_URL_BYTES]);
/* Says on standard error why the function has no URL, or why a host or port of it does not work. */
void function_url_warn(struct client *c, const char *function);

#endif
