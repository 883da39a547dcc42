/* The skep-web of a development cluster: its port, its token, and web.json for the client
 * libraries. A web.json of a cluster that is no development cluster waits as web.json.former until
 * `skep dev stop`.
 *
 * Thread: one. */
#ifndef CLI_DEV_DEV_WEB_H
#define CLI_DEV_DEV_WEB_H

#include "cli/common/api_token.h"
#include "cli/dev/dev_folder.h"

/* Has it said which port it took? Then that is the daemon's. */
bool dev_web_listens(const struct dev *d, struct daemon *k);
/* Makes the token "dev", which may do everything, and writes web.json. The cluster's folder gets a
 * copy of that, and the token as a header for curl. */
struct status dev_web_open(const struct dev *d, const struct daemon *k,
                           const struct context *context, struct errmsg *msg);
/* A curl line, and the page's address. Neither holds the token. */
void dev_web_print(const struct dev *d, const struct daemon *k);
/* Writes the path of the file with the token. False: the context is not that of a development
 * cluster with a skep-web. */
bool dev_web_token_file(const struct context *k, char out[CONFIG_PATH_BYTES_MAX + 1]);
/* Reads that cluster's URL and token; false in the same cases. The caller wipes out->token. */
bool dev_web_file_read(const struct context *k, struct web_file *out);
/* Removes web.json if it leads to this cluster. That of another development cluster among the
 * contexts takes its place, or else the former one. */
void dev_web_forget(const struct dev *d, const struct context_config *c);

#endif
