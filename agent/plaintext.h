/* Deletes the plaintext that a node has from before its vault was mounted, and says what is left.
 * Code and images go once no instance uses them. Logs expire as all logs do, and are only counted.
 *
 * Thread: the loop's; files are worked on by libuv's thread pool. */
#ifndef AGENT_PLAINTEXT_H
#define AGENT_PLAINTEXT_H

#include "agent/instance/instance_table.h"

struct plaintext;

/* data: the agent's data directory, which the stores have left; borrowed. NOMEM. */
struct status plaintext_open(struct plaintext **out, uv_loop_t *loop, const char *data);
/* `closed` may be called at once. */
void plaintext_close(struct plaintext *p, void (*closed)(void *data), void *data);

/* Call it about once a second, after the adoption of instances. */
void plaintext_tick(struct plaintext *p, const struct instance_table *instances);
/* "code of 2 revisions, 1 image, 3 logs"; empty when nothing is left. Borrowed. */
const char *plaintext_left(const struct plaintext *p);

#endif
