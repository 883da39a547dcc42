/* Resolves the short forms of IDs (common/short_id.h) for every command that takes an ID. With
 * --in, only that namespace's IDs count.
 *
 * Thread: one. */
#ifndef CLI_COMMON_ID_LOOKUP_H
#define CLI_COMMON_ID_LOOKUP_H

#include "cli/common/cli.h"

/* The durable invocation that a text names. A failure is printed and *code set. */
bool invocation_find(struct cli *cli, struct client *c, const char *text, struct id128 *out,
                     int *code);

/* If *subject is the ID of an invocation, a failed call or an instance, writes its whole form and
 * points *subject there. A name stays. INVALID if several IDs match, NOT_FOUND if none does. */
struct status id_lookup_subject(const struct cli *cli, struct client *c, const char **subject,
                                char whole[ID_STRING_BYTES], struct errmsg *msg);

#endif
