/* When the cluster's version rises (proto/version.h tells what it stands for), and what is refused
 * until then.
 *
 *     some member reads no more than the cluster has -> all read more -> raised, because
 *         an operator asked (skep cluster finalize),
 *         or the setting cluster.finalize_after has passed,
 *         or the cluster is new
 *
 * Every scheduler follows what the members read, so that a change of the leader does not begin the
 * time again. The leader raises the version to the lowest of what all members read, and only while
 * all of them are connected: one that is away may come back as an earlier build.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_MODEL_UPGRADE_H
#define SCHEDULER_CORE_MODEL_UPGRADE_H

#include "common/build_version.h"
#include "common/ids.h"
#include "common/status.h"
#include "proto/message.h"

#include <stdint.h>

enum { UPGRADE_MEMBERS_MAX = 16 };

struct core;
struct core_time;

struct upgrade_member {
    char name[NAME_BYTES_MAX + 1];
    char build[BUILD_VERSION_BYTES];
    uint32_t reads; /* up to this version; 0: not heard since this scheduler started */
    bool connected;
};

/* All zeros: no member is known. */
struct upgrade {
    struct upgrade_member members[UPGRADE_MEMBERS_MAX];
    size_t count;
    uint32_t ready;    /* all members read this version, which the cluster does not have; 0: none */
    uint64_t ready_us; /* since when; 0: they do not */
    uint32_t raising;  /* to this version, on its way into the log; 0: nothing is */
    bool founding;     /* the cluster is new: nobody has to be able to go back */
};

/* UNSUPPORTED when the cluster's version does not have all that the command holds, or, for a new
 * version, when a member does not read it; msg says what needs which version, and the way there. */
struct status upgrade_allows(const struct core *c, const struct command *cmd, struct errmsg *msg);
/* The highest version that a member reads, or the cluster's. */
uint32_t upgrade_possible(const struct core *c);
/* Whether the configuration says how access begins, and the state does not have it yet. */
bool access_founding(const struct core *c);

#endif
