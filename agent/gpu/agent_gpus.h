/* The node's GPUs, as the agent tells of them: to its log, once for each change, and to the
 * schedulers.
 *
 * Thread: the loop's. */
#ifndef AGENT_GPU_AGENT_GPUS_H
#define AGENT_GPU_AGENT_GPUS_H

#include "agent/gpu/gpu.h"
#include "agent/gpu/inject.h"
#include "agent/gpu/usable.h"
#include "common/config/config.h"
#include "common/status.h"
#include "proto/message.h"

/* An unchanged inventory is repeated after so many heartbeats, for schedulers that missed it. */
enum { AGENT_GPUS_AGAIN_BEATS = 30, AGENT_GPUS_LOOK_MS_MIN = 5, AGENT_GPUS_LOOK_MS_MAX = 2000 };

struct agent_gpus;

/* config is borrowed for the call. Errors are those of gpu_open. */
struct status agent_gpus_open(struct agent_gpus **out, const struct agent_config *config,
                              struct errmsg *msg);
void agent_gpus_close(struct agent_gpus *g); /* NULL is fine */
/* Sets the devices that instances hold; all others are free. */
void agent_gpus_use(struct agent_gpus *g, const char *const *uuids, size_t count);
/* Picks up new readings and judges which devices are clean. True: tell the schedulers at once. Call
 * it again after agent_gpus_look_ms. */
bool agent_gpus_look(struct agent_gpus *g, uint64_t now_us);
/* Returns how soon agent_gpus_look is due, while devices are checked; 0: with the next
 * heartbeat. */
uint32_t agent_gpus_look_ms(const struct agent_gpus *g);
/* Collects what a cell needs for the devices that the start names: nothing but variables when they
 * are simulated. Errors are those of gpu_inject. The caller closes *out. */
struct status agent_gpus_inject(const struct agent_gpus *g, const struct start *s,
                                struct gpu_edits *out, struct errmsg *msg);
/* Writes the path of the driver's libcuda.so.1 on this machine, as cells with these devices get
 * it, or else the bare name, for the loader to find. */
void agent_gpus_libcuda(const struct agent_gpus *g, const struct text *gpus, size_t count,
                        char *out, size_t size);
/* Called for each heartbeat. *changed: something is new. Returns the inventory that this heartbeat
 * carries; NULL: none. */
struct gpu_inventory *agent_gpus_beat(struct agent_gpus *g, uint64_t now_us, bool *changed);
/* Returns the inventory for registrations: borrowed for g's life, and kept up to date by
 * agent_gpus_beat. */
struct gpu_inventory *agent_gpus_inventory(const struct agent_gpus *g);
/* Returns the reader of the driver, borrowed for g's life. */
struct gpu *agent_gpus_reader(const struct agent_gpus *g);

/* An instance has failed on the device. Once it is free, it is withheld until a new CUDA check. */
void agent_gpus_doubt(struct agent_gpus *g, const char *uuid, uint64_t now_us);
/* The course of a CUDA check, as with usable_take, usable_record and usable_release. The inventory
 * and the next heartbeat have each change. */
const char *agent_gpus_check_begin(struct agent_gpus *g, uint64_t now_us);
void agent_gpus_checked(struct agent_gpus *g, const char *uuid, const char *why, const char *fix,
                        uint64_t now_us);
void agent_gpus_check_end(struct agent_gpus *g, const char *uuid, uint64_t now_us);

#endif
