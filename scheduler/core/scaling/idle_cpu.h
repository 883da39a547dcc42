/* An instance that has been idle for a second reserves no CPU. Its next attempt takes the CPU back
 * without asking, so a warm call never waits. That can overbook the node, where the weights of the
 * cgroups then divide the CPU. If more than the node's capacity stays at work for a second, the
 * working instances that rank last take no new work, and stop when they are idle.
 *
 * Memory and GPUs stay reserved, and a quota counts the CPU of idle instances too, so that waking
 * cannot exceed it. */
#ifndef SCHEDULER_CORE_SCALING_IDLE_CPU_H
#define SCHEDULER_CORE_SCALING_IDLE_CPU_H

#include "scheduler/core/base/parts.h"

/* When the instance, which is idle, releases its CPU; UINT64_MAX: it has, or is not idle. */
uint64_t idle_cpu_due_us(const struct instance *i);
/* Releases the CPU of an idle instance, if that is due and no work is about to reach it. */
void idle_cpu_look(struct core *c, struct core_time now, struct instance *i);
/* Releases the CPU of the instances that became idle last, without waiting for their second. A
 * pool adds no machine for that CPU, so a function that waits must get it. False: there was
 * none. */
bool idle_cpu_release_early(struct core *c);
/* For an adopted instance: an idle one on an overbooked node releases its CPU at once. */
void idle_cpu_adopt(struct core *c, struct instance *i, bool idle);
/* Releases the CPU of an instance whose attempts all wait for children. */
void idle_cpu_lend(struct core *c, struct instance *i);
/* Reserves the CPU of an instance that has released it. */
void idle_cpu_take_back(struct core *c, struct instance *i);
/* Corrects a lasting overbooking, and schedules the next look at the node while it has any. */
void idle_cpu_look_node(struct core *c, struct core_time now, struct node *n);

#endif
