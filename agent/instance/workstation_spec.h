/* Turns the specification of an exec hold into that of a workstation.
 *
 * Thread: any; no state. */
#ifndef AGENT_INSTANCE_WORKSTATION_SPEC_H
#define AGENT_INSTANCE_WORKSTATION_SPEC_H

#include "agent/cell/common/cell.h"
#include "proto/message.h"

bool workstation_spec_applies(const struct start *s);
/* Call this once the sizes and the root are filled in. Killing a process frees no file, so this
 * also lowers the sizes of /tmp and /dev/shm until they cannot fill the memory limit together. */
void workstation_spec_fill(struct cell_spec *spec, const struct function_spec *f);

#endif
