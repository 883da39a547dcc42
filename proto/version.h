/* Versions: what this build speaks, and which version a cluster has.
 *
 * A number stands for everything that programs of Skep tell one another and keep: the log's
 * commands, the state and its snapshots, backups, the form of files, Raft's messages. Every build
 * reads all versions since 1, and says in its hello up to which.
 *
 * The **cluster's version** is replicated (catalog.h, core_cluster_version) and only rises. What a
 * version brought is written once the cluster has it, not before: until then every member can be
 * replaced by the build before, and nothing is lost. The leader raises it when all members read
 * more: asked by `skep cluster finalize`, or by itself after a while
 * (scheduler/core/model/upgrade.h). A scheduler that reads less than the cluster has is refused at
 * its hello.
 *
 * To change the log or a file (CONTRIBUTING.md has the same list):
 *
 * 1. Raise VERSION_LATEST, once for all that reaches the main branch together.
 * 2. Give each new command, type and field its version in skep.proto, or the build fails.
 *    The leader refuses to write it in an older cluster, and says why.
 * 3. Make state without a new field of a command, and files in a new form, only where
 *    core_cluster_version is that version or more. A CHECK stops a scheduler that would put such
 *    state on its disk earlier.
 * 4. Keep reading every older form; a missing field means what the older version did.
 * 5. Test the first use before and after the switch (tests/integration/e2e/upgrade_test.py).
 *
 * Messages are no part of this. Their unknown fields are skipped; a new message goes only to a peer
 * whose hello names the version that brought it.
 *
 * Thread: any; no shared state. */
#ifndef PROTO_VERSION_H
#define PROTO_VERSION_H

#include "common/status.h"
#include "proto/message.h"

#include <stdint.h>

/* 2: the cluster's version itself. 3: names given anew, holds, keys for the names of payload files
 * and for comparing inputs, limits of the state (tests/unit/scheduler/limits_test.c), stop_grace,
 * failures for good. 4: shares of GPUs, the keys of placement beside require. 5: namespaces,
 * access, tokens, the audit log, retention, secrets. 6: the cluster ID, limits per namespace,
 * certificate holders, token names per namespace, scopes in audit records, releasing outputs, the
 * backup schedule. 7: which revisions have served, a function's creation time, token rotation,
 * irregular time zones, weights and quotas, scaling overrides, scaling.idle: auto, warm, buffer,
 * node pools with their join tokens, operators' node labels, exercises. 8: single sign-on, access
 * reviews, private namespaces, encrypted code and images, vulnerabilities, layers, calls between
 * functions. 9: volumes, large images and payloads, batching, streams, web endpoints, domains.
 * 10: canary releases, restarts of functions, trace contexts and attempts of durable invocations,
 * who changed a function. 11: restores of the whole state, backups that share images, reports of
 * the schedulers' health. 12: restores revoke the members that a revoked certificate admitted,
 * web.ready, web.affinity, web.connections, stream_grace, request bodies as items. 13: one release
 * for the functions of a manifest, and what children inherit from their root invocation. 14: the
 * templates of node pools, and a machine beyond a pool's max. 15: bindings of functions, personal
 * tokens, verified email addresses, the list of users' certificates, missed patch deadlines. 16:
 * a function's binding names its revisions, routed calls, the logs of dead letters, logs in the
 * journal. 17: the keys of layers, install scripts, images in registries, shared volumes, the
 * leases of attempts. 18: holds, resources.terminal. 19: deploys and builds in the cluster.
 * 20: limits above requests, stacks of layers, models as packages. 21: invited users, lanes,
 * layers that their lists name, images over 32 GiB, prefetches, quotas that follow the disks, a
 * server's snapshot hooks and metrics, sizes by GPUs, a step's lock file, a sandbox's end. */
enum { VERSION_LATEST = 21 };

struct version_range {
    uint32_t min, max;
};

/* This build's: 1 to VERSION_LATEST. In a file of its own (version_own.c), so that tests can link
 * programs of other versions. */
extern const struct version_range version_own;

enum { VERSION_TEXT_BYTES = 32 };
/* "version 1", "versions 1 to 2" */
void version_text(struct version_range r, char out[VERSION_TEXT_BYTES]);

/* UNSUPPORTED when the peer that said this hello and this build have no version in common; msg
 * then says what each speaks and which of them has to be upgraded first. own and peer are what
 * people call the two, "scheduler s1". */
NODISCARD struct status version_check(const char *own, const char *peer, const struct hello *hello,
                                      struct errmsg *msg);
/* UNSUPPORTED when a scheduler of that build cannot be a member of a cluster of that version; msg
 * then says that it has to be upgraded first. */
NODISCARD struct status version_check_member(uint32_t cluster_version, const char *peer,
                                             struct version_range speaks, const char *build,
                                             struct errmsg *msg);

#endif
