/* The networks of this node's instances with egress rules, for the loop: one blocking piece of work
 * after the other, on libuv's thread pool (egress_host.h does it). Only the removal of networks,
 * which is slow, goes on beside the making of others, which somebody waits for.
 *
 *     egress_add -> done -> the instance starts -> its end -> egress_remove
 *
 * Instances outlive their agent, and so do their networks: egress_sweep removes those whose
 * instance is gone.
 *
 * Thread: the loop's. */
#ifndef AGENT_EGRESS_EGRESS_H
#define AGENT_EGRESS_EGRESS_H

#include "agent/egress/egress_host.h"
#include "proto/message.h"

#include <uv.h>

struct egress;

/* A start that waits for a network; the owner's memory. `done` is called from the loop, once. */
struct egress_wait {
    void (*done)(void *data, struct status s, const char *message);
    void *data;
};

struct egress_stats {
    uint64_t able;     /* 1 when networks can be made */
    uint64_t cells;    /* with a network */
    uint64_t refused;  /* packets, since the rules were made */
    uint64_t failed;   /* networks that could not be made */
    uint64_t open;     /* 1 while cells may reach a scheduler, whose address is not known */
    uint64_t restored; /* times that somebody else had changed the rules, and they were put back */
};

/* Opens the module and tries whether this machine can make networks; the answer is egress_able's.
 * network and texts are borrowed for the module's life. NOMEM, IO. */
struct status egress_open(struct egress **out, uv_loop_t *loop, const char *data, const char *node,
                          const struct config_network *network, struct errmsg *msg);
/* Finishes the queued work, and removes the node's rules when no instance has a network. `closed`
 * is called from the loop, once the module is freed. */
void egress_close(struct egress *e, void (*closed)(void *data), void *data);

/* Whether this node can give instances networks. If not, *why says the reason. */
bool egress_able(const struct egress *e, const char **why);
/* Says which firewall blocks the cells' packets, and the fix; empty if none does. egress_tick
 * updates it. */
const char *egress_firewall(const struct egress *e);
/* Probes again in the background, if the node could not make networks. */
void egress_retry(struct egress *e);

struct egress_wish {
    int netns_fd; /* the namespace that the instance's cell has already, or -1; borrowed */
    const char *function;
    const struct text *rules;
    size_t count;
};

/* Makes the network of an instance that has none. UNSUPPORTED when this node cannot; NOMEM, IO;
 * then wait is not called. */
struct status egress_add(struct egress *e, struct id128 instance, const struct egress_wish *wish,
                         struct egress_wait *wait, struct errmsg *msg);
/* Cancels the call of wait->done. The network may exist all the same: remove it with
 * egress_remove. */
void egress_forget(struct egress *e, const struct egress_wait *wait);
/* Removes the network of an instance, once all its processes are gone. An instance without a
 * network is fine. */
void egress_remove(struct egress *e, struct id128 instance);
/* Removes the networks of instances that are gone, which `alive` tells. Call it at the start,
 * before any other function. */
void egress_sweep(struct egress *e, bool (*alive)(void *arg, struct id128 instance), void *arg);

/* Keeps cells from the schedulers' addresses (HOST:PORT), EGRESS_SCHEDULERS_MAX at most. Names are
 * looked up again by egress_tick: every EGRESS_AGAIN_MS_MAX, and while some are not known after
 * EGRESS_AGAIN_MS, then twice as long each time. */
enum { EGRESS_AGAIN_MS = 2000, EGRESS_AGAIN_MS_MAX = 64000 };
void egress_schedulers(struct egress *e, const char *const *addresses, size_t count);
/* Replaces the open ports (open_ports.h), also for running instances. */
void egress_ports_set(struct egress *e, struct bytes list);
/* Identifies the list of open ports, for heartbeats. */
uint64_t egress_ports_digest(const struct egress *e);
/* Looks after the rules and the machine's forwarding, and looks scheduler names up again when that
 * is due. Call it with each heartbeat; a change of the rules by others is seen at once. now_ms is
 * uv_now's. */
void egress_tick(struct egress *e, uint64_t now_ms);
struct egress_stats egress_stats(const struct egress *e);

/* Writes the paths of the instance's network namespace and of the resolv.conf for its cell: ""
 * without a resolver. */
void egress_paths(const struct egress *e, struct id128 instance, char netns[EGRESS_PATH_BYTES_MAX],
                  char resolv[EGRESS_PATH_BYTES_MAX]);

/* Whether an instance with these rules gets the resolver's file. */
bool egress_has_names(const struct egress *e, const struct text *rules, size_t count);

#endif
