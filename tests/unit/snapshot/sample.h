/* A small state that has one of everything, for tests of the format: process 1 has a child with a
 * session of its own, and that one a child that has ended. */
#ifndef TESTS_UNIT_SNAPSHOT_SAMPLE_H
#define TESTS_UNIT_SNAPSHOT_SAMPLE_H

#include "agent/snapshot/format/state.h"

enum { SAMPLE_PROCESSES = 3 };
/* The unit of its addresses: whole pages under every kernel of the architecture. */
enum { SAMPLE_PAGE_BYTES = SNAPSHOT_PAGE_BYTES_MAX };

/* The caller closes them. Always the same bytes. */
void sample_drafts(struct snapshot_draft drafts[SAMPLE_PROCESSES]);
/* The same as it lies in a file. The caller closes it. */
struct buffer sample_state(void);

/* The same with TCP connections, as the last descriptors of process 1: the two ends of one, and an
 * end whose peer is closed. */
enum { SAMPLE_CONNECTION_ENDS = 3 };
struct buffer sample_state_with_connections(void);

#endif
