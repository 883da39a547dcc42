/* What skep-checkpoint prints when a process exceeds the size that it was given. The agent adds the
 * figures and the configuration key. */
#ifndef AGENT_SNAPSHOT_FORMAT_REFUSAL_H
#define AGENT_SNAPSHOT_FORMAT_REFUSAL_H

#define SNAPSHOT_TOO_LARGE "more memory than a snapshot may have"

#endif
