/* Measures this scheduler's storage, exchanges reports with the other members, and fills the table
 * of scheduler/core/cluster/member_health.h. A leader whose disk is too full hands over.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_MEMBER_REPORTS_H
#define SCHEDULER_SERVER_MEMBER_REPORTS_H

#include "scheduler/server/base/server_internal.h"

void member_reports_tick(struct server *s);
void member_reports_receive(struct server *s, struct session *from, const struct message *m);
/* Brings the table up to date, and returns it. */
const struct member_health *member_reports_refresh(struct server *s);
/* The member to transfer leadership to; 0: Raft chooses. */
uint64_t member_reports_successor(struct server *s);

#endif
