/* Decides which root an instance gets on this node, and describes that root to its cell.
 *
 * Thread: the loop's. */
#ifndef AGENT_INSTANCE_INSTANCE_ROOT_H
#define AGENT_INSTANCE_INSTANCE_ROOT_H

#include "agent/instance/instance_files.h"

struct agent_instance;
struct instance_table;

bool instance_root_is_offered(const struct instance_table *t);
/* Whether the function's instances have a writable root on this node. */
bool instance_root_is_writable(const struct instance_table *t, const struct function_spec *f);

/* Records the choice in the instance. UNSUPPORTED if the function needs what the node lacks. */
struct status instance_root_choose(struct agent_instance *i, const struct function_spec *f,
                                   struct errmsg *msg);
/* Call this after instance_volumes_place: a writable root takes over the scratch disk. */
void instance_root_place(const struct agent_instance *i, const struct function_spec *f,
                         struct instance_place *place);

#endif
