/* Every message and command, a row a field: the plain structs (message.h) and the codec (codec.c)
 * are made from these rows, which say the same as skep.proto; the codec does not compile when they
 * differ in a name or a type.
 *
 * F(KIND, name) is a field, L(type, name) a list of nested ones, M(type, name) one nested one.
 * Kinds: U32, U64, BOOL, STR (never NULL after decoding), BYTES, ID (16 bytes), DIGEST (32
 * bytes). */
#ifndef PROTO_ROWS_H
#define PROTO_ROWS_H

#include "proto/command_rows.h"
#include "proto/state_rows.h"
#include "proto/type_lists.h"

/* clang-format takes these tables for expressions, and never settles on a layout. */
/* clang-format off */

/* ---- Nested parts ---- */
/* value_kind says how JSON output shows the value: 0 text, 1 number, 2 true or false. */
#define FIELDS_pair(F, L, M) F(STR, key) F(STR, value) F(U32, value_kind)
#define FIELDS_record(F, L, M) L(pair, fields)
/* One revision of a function, as deployed. chunks: SHA-256 digests of the package's chunks, one
 * behind the other. image: a name with its digest, empty: the node's own root. isolation: cell (or
 * empty) or gvisor. egress: CIDR:port each. gpu_count 0: none; gpu_model empty: any;
 * gpu_memory_bytes: of each, at least. snapshot: memory, or none (or empty). rate_rest: billionths
 * a second beside the thousandths of rate_milli. gpu_share_millis: of its one device, 0: devices
 * are held whole. spread: a label's key or "node", empty: none. anti_affinity: names of functions.
 * priority 0: the default. idle_auto: scaling.idle is auto, and idle_ms is its minimum; this field
 * is not part of the revision's digest. warm: low, high, or normal (or empty). packages_*: as the
 * manifest names them. layers: what was built from them; the key is a kind of
 * common/function/layer_kind.h, the value an image's name with its digest. release_*: how the
 * deploy releases the revision; no part of its digest, and not stored with it
 * (common/manifest/release.h). */
#define FIELDS_function_spec(F, L, M)                                                              \
    F(STR, name)                                                                                   \
    F(STR, runtime)                                                                                \
    F(STR, handler)                                                                                \
    L(text, command)                                                                               \
    L(text, server)                                                                                \
    F(U32, cpu_millis)                                                                             \
    F(U64, memory_bytes)                                                                           \
    F(U64, tmp_bytes)                                                                              \
    F(U32, processes_max)                                                                          \
    F(U32, scale_min)                                                                              \
    F(U32, scale_max)                                                                              \
    F(U32, concurrency)                                                                            \
    F(U64, idle_ms)                                                                                \
    F(U32, queue_max)                                                                              \
    F(U64, timeout_ms)                                                                             \
    F(U64, startup_timeout_ms)                                                                     \
    L(pair, env)                                                                                   \
    L(pair, require)                                                                               \
    F(BYTES, chunks)                                                                               \
    F(U64, package_bytes)                                                                          \
    F(U32, retries_max)                                                                            \
    F(U64, retry_backoff_ms)                                                                       \
    F(U32, retry_factor_milli)                                                                     \
    F(U64, retry_cap_ms)                                                                           \
    F(U32, running_max)                                                                            \
    F(U32, rate_milli)                                                                             \
    F(U32, rate_burst)                                                                             \
    F(U64, queue_age_ms)                                                                           \
    F(U32, poison_max)                                                                             \
    F(U32, durable_queue_max)                                                                      \
    F(STR, data_class)                                                                             \
    L(schedule_spec, schedules)                                                                    \
    F(STR, image)                                                                                  \
    F(STR, isolation)                                                                              \
    L(text, egress)                                                                                \
    F(U32, gpu_count)                                                                              \
    F(STR, gpu_model)                                                                              \
    F(U64, gpu_memory_bytes)                                                                       \
    F(STR, snapshot)                                                                               \
    F(U64, stop_grace_ms)                                                                          \
    F(U32, rate_rest)                                                                              \
    F(U32, gpu_share_millis)                                                                       \
    L(pair, prefer)                                                                                \
    F(STR, spread)                                                                                 \
    L(text, anti_affinity)                                                                         \
    F(U32, priority)                                                                               \
    L(secret_use, secrets)                                                                         \
    F(BOOL, web) F(STR, web_as) F(STR, web_login) L(text, web_hosts) L(text, web_paths)            \
    F(U64, web_idle_ms)                                                                            \
    L(volume_use, volumes) F(U64, disk_bytes)                                                      \
    F(BOOL, idle_auto)                                                                             \
    L(text, packages_python) L(text, packages_conda) L(text, packages_debian)                      \
    L(text, packages_npm) L(pair, layers)                                                          \
    F(STR, warm)                                                                                   \
    F(U32, scale_buffer)                                                                           \
    F(BOOL, tmp_exec) F(BOOL, interfaces) F(STR, python)                                           \
    F(STR, arguments) F(U32, batch_max) F(U64, batch_wait_ms)                                      \
    L(text, calls)                                                                                 \
    L(text, release_steps) F(BOOL, release_hold)
#define FIELDS_text(F, L, M) F(STR, text)
/* A root file system for cells: an erofs image, its SHA-256 and size. lists: SHA-256 digests of
 * chunks that hold, one behind the other, the digests of the image's chunks. env (KEY=VALUE),
 * workdir and entrypoint: what its makers meant to run, as a server. space: the namespace that owns
 * the image; empty: all namespaces share it. content_lists: the same as lists for an image that is
 * stored in content_chunks content-defined chunks (common/store/image_map.h). */
#define FIELDS_image_spec(F, L, M)                                                                 \
    F(STR, name)                                                                                   \
    F(DIGEST, digest)                                                                              \
    F(U64, bytes)                                                                                  \
    F(BYTES, lists)                                                                                \
    L(text, env)                                                                                   \
    F(STR, workdir)                                                                                \
    L(text, entrypoint) F(STR, space) F(BYTES, content_lists) F(U32, content_chunks)
/* A part of the time that a start took, in the order in which the parts came. */
#define FIELDS_start_phase(F, L, M) F(STR, name) F(U64, us)
/* gpus: the uuids of the devices that it holds. origin: how it was made, "cold", "restored" or
 * "standby" (restored before anybody asked), and origin_why, why not in a faster way; phases add up
 * to startup_us. gpu_share_millis: of its device, 0: it holds its devices whole. fetch_bytes: of
 * the code and image that its start waits for, of which fetched_bytes have arrived; 0: none.
 * turn: enum instance_turn. */
#define FIELDS_instance_report(F, L, M)                                                            \
    F(ID, instance)                                                                                \
    F(DIGEST, revision)                                                                            \
    F(STR, function)                                                                               \
    F(U32, state)                                                                                  \
    F(U32, concurrency)                                                                            \
    F(U32, inflight)                                                                               \
    F(U32, cpu_millis)                                                                             \
    F(U64, memory_bytes)                                                                           \
    F(U64, startup_us)                                                                             \
    F(STR, message)                                                                                \
    L(text, gpus)                                                                                  \
    F(STR, origin)                                                                                 \
    F(STR, origin_why)                                                                             \
    L(start_phase, phases)                                                                         \
    F(U32, gpu_share_millis)                                                                       \
    F(U64, fetch_bytes)                                                                            \
    F(U64, fetched_bytes)                                                                          \
    F(U32, turn)
#define FIELDS_attempt_report(F, L, M)                                                             \
    F(ID, invocation)                                                                              \
    F(U32, attempt)                                                                                \
    F(ID, instance)                                                                                \
    F(U64, attempt_term)                                                                           \
    F(BOOL, durable)
#define FIELDS_instance_usage(F, L, M)                                                             \
    F(ID, instance) F(U64, memory_bytes) F(U64, memory_peak_bytes) F(U64, cpu_us) F(U32, processes)

/* One GPU, or one MIG instance of a GPU: parent is then the GPU's uuid, profile like "1g.10gb", and
 * index the GPU's. known: which of the numbers the driver has told, of enum gpu_known. health and
 * xid: message.h. dirty: why no instance may have it although none holds it, empty: one may.
 * graphics: how many of the processes draw. fix: what an operator does about an unhealthy
 * device. */
#define FIELDS_gpu_report(F, L, M)                                                                 \
    F(U32, index)                                                                                  \
    F(U32, mig_index)                                                                              \
    F(STR, uuid)                                                                                   \
    F(STR, model)                                                                                  \
    F(STR, pci)                                                                                    \
    F(STR, parent)                                                                                 \
    F(STR, profile)                                                                                \
    F(BOOL, simulated)                                                                             \
    F(U32, known)                                                                                  \
    F(U64, memory_bytes)                                                                           \
    F(U64, memory_used_bytes)                                                                      \
    F(U32, busy_percent)                                                                           \
    F(U32, temperature_c)                                                                          \
    F(U32, power_mw)                                                                               \
    F(U32, processes)                                                                              \
    F(BOOL, mig)                                                                                   \
    F(U64, ecc_uncorrected)                                                                        \
    F(U32, rows_remapped)                                                                          \
    F(U32, pages_retired)                                                                          \
    F(U32, xid)                                                                                    \
    F(U64, xid_count)                                                                              \
    F(U64, xid_time_ms)                                                                            \
    F(U32, health)                                                                                 \
    F(STR, why)                                                                                    \
    F(STR, dirty) F(U32, graphics) F(STR, fix)
/* All that is known of a node's GPUs. state: enum gpu_state; why says more about it. shared: its
 * operator lets instances of one function share a device. no_cdi: no CDI file describes the
 * devices, so an image would lack the driver's libraries. */
#define FIELDS_gpu_inventory(F, L, M)                                                              \
    F(U32, state) F(STR, why) F(STR, driver) F(STR, cuda) L(gpu_report, gpus) F(BOOL, shared)      \
    F(BOOL, no_cdi)

/* The memory snapshot that a node has of a revision, or why it has none. state: enum
 * snapshot_state; why: of one that is refused or quarantined. key: what it depends on, as people
 * read it. memory_bytes: of the process; stored_bytes: on the node's disk, what it shares with
 * others counted once. */
#define FIELDS_snapshot_report(F, L, M)                                                            \
    F(DIGEST, revision)                                                                            \
    F(STR, function)                                                                               \
    F(U32, state)                                                                                  \
    F(STR, why)                                                                                    \
    L(pair, key)                                                                                   \
    F(U64, memory_bytes)                                                                           \
    F(U64, stored_bytes)                                                                           \
    F(U64, made_ms)                                                                                \
    F(U64, used_ms)                                                                                \
    F(U64, uses)
/* All of a node. cached_bytes: of memory, for those that are open. */
#define FIELDS_snapshot_inventory(F, L, M)                                                         \
    F(U64, cached_bytes) F(U64, stored_bytes) L(snapshot_report, snapshots)

/* What one check of a probe found (docs/operate/isolation-checks.md). verdict: enum
 * isolation_verdict. */
#define FIELDS_isolation_result(F, L, M) F(STR, check) F(U32, verdict) F(STR, detail)

/* One line of a function's schedules: cron (five fields) or @every; catch_up: how many missed times
 * are made up for after an outage, 0: none. timezone: what it is called, empty for UTC; zone_rule
 * and zone_exceptions: common/function/zone.h. overlap: skip or replace, or queue (or empty). */
#define FIELDS_schedule_spec(F, L, M)                                                              \
    F(STR, name)                                                                                   \
    F(STR, cron)                                                                                   \
    F(BYTES, payload)                                                                              \
    F(U32, catch_up)                                                                               \
    F(STR, timezone)                                                                               \
    F(STR, zone_rule)                                                                              \
    F(STR, overlap)                                                                                \
    F(STR, zone_exceptions)

/* A secret that a function names, of its own namespace. version 0: the newest. env: the variable
 * that holds it; empty: it is a file. */
#define FIELDS_secret_use(F, L, M) F(STR, name) F(U32, version) F(STR, env)
/* What an instance gets for a secret_use. */
#define FIELDS_secret_value(F, L, M) F(STR, name) F(STR, env) F(BYTES, value)

/* A volume that a function mounts at path: a cache of its namespace, of `bytes`, or a directory of
 * the node. write: of a directory; a cache is always writable. */
#define FIELDS_volume_use(F, L, M)                                                                 \
    F(STR, path) F(STR, cache) F(STR, directory) F(U64, bytes) F(BOOL, write) F(BOOL, exec)
/* A cache on a node. name: qualified. namespace_ms: as in start. */
#define FIELDS_cache_report(F, L, M)                                                               \
    F(STR, name) F(U64, namespace_ms) F(U64, bytes) F(U64, used_bytes) F(U64, used_ms)             \
    F(U32, instances)
/* A directory that a node offers. namespaces: "*" stands for all. problem: why it cannot be used
 * now; empty: it can. */
#define FIELDS_directory_report(F, L, M)                                                           \
    F(STR, name) L(text, namespaces) F(BOOL, write) F(STR, problem)
/* disk_bytes: the capacity for caches and scratch disks. why: the reason that it is 0, or that
 * their sizes are not enforced. */
#define FIELDS_volume_inventory(F, L, M)                                                           \
    F(U64, disk_bytes) F(STR, why) L(cache_report, caches) L(directory_report, directories)

/* A value of `skep function scale`. bound: enum scale_bound (scheduler/state/scale_overrides.h).
 * until_ms: by the cluster's time; 0: no end. */
#define FIELDS_scale_override(F, L, M) F(U32, bound) F(U32, value) F(U64, until_ms)
/* A step of a canary release. weight: the canary's share of the invocations, in thousandths. */
#define FIELDS_release_step(F, L, M) F(U32, weight)
/* The results of one revision during a release. */
#define FIELDS_release_figures(F, L, M)                                                            \
    F(U64, calls) F(U64, failures) F(U64, p50_us) F(U64, p99_us)
/* A span of time, counted from the arrival of its message. */
#define FIELDS_keep_window(F, L, M) F(U64, from_ms) F(U64, to_ms)

/* What a machine of a pool offers. cpu_millis or memory_bytes 0: not known. gpu_memory_bytes: of
 * each GPU. labels: those that its node claims. */
#define FIELDS_machine_size(F, L, M)                                                               \
    F(U32, cpu_millis) F(U64, memory_bytes) F(U32, gpu_count) F(STR, gpu_model)                    \
    F(U64, gpu_memory_bytes) F(BOOL, gvisor) F(BOOL, no_images) F(BOOL, egress) L(pair, labels)
/* A node pool, as its operator set it (scheduler/state/pools.h). managed: the leader sizes it,
 * between min and max. spare_milli, boot_max_ms, idle_ms 0: the default. max_age_ms 0: no limit.
 * options: for the provider. */
#define FIELDS_pool_spec(F, L, M)                                                                  \
    F(STR, name) F(BOOL, managed) F(U32, min) F(U32, max) F(U32, spare_milli) F(U64, boot_max_ms)  \
    F(U64, idle_ms) F(U64, max_age_ms) M(machine_size, size) L(pair, labels) L(pair, options)

/* Which bootstrap a scheduler's log comes from: proto/cluster_id.h. kind: enum cluster_id_kind.
 * recovered_ms: when `skep cluster recover` was last run on that log; 0: never. */
#define FIELDS_cluster_id(F, L, M) F(ID, id) F(U32, kind) F(U64, recovered_ms)

/* The running invocation on whose behalf an agent sends a call, spawn, outcome_query or
 * child_change; at most one. detach: of a spawn, which then outlives a cancel of its parent.
 * depth: of the calling invocation, as its invoke said. */
#define FIELDS_caller(F, L, M) F(ID, invocation) F(ID, instance) F(BOOL, detach) F(U32, depth)
/* The invocation that has spawned another, and its function; at most one. depth: of the child,
 * from 1. */
#define FIELDS_lineage(F, L, M) F(ID, parent) F(STR, function) F(U32, depth) F(BOOL, detached)

/* ---- Any peer ---- */
/* From a scheduler to a scheduler, and said again when it changes:
 * outside_index: where the log has the members, when the receiver is none of them; 0: it is one.
 * keys: for one that has no vote: the wrapped data keys of a sealed cluster, as DATA/keys has them.
 * The log may have them as a cluster key wrapped them that is gone.
 * has_calls: the sender is a former leader whose calls still run.
 * From a scheduler to any peer: cluster, at most one.
 * From an agent: boot, as in node_register; term: of the last leader that this process obeyed. */
#define FIELDS_hello(F, L, M)                                                                      \
    F(U32, version_min) F(U32, version_max) F(STR, build) F(STR, address) F(U64, outside_index)    \
    F(BYTES, keys) L(cluster_id, cluster) F(U64, boot) F(U64, term) F(BOOL, has_calls)             \
    F(U64, chunks) F(U64, chunks_plain) F(U64, chunks_old_key)
/* The answer to whatever has no answer of its own. leader: where to ask instead, when code is
 * NOT_LEADER. */
#define FIELDS_reply(F, L, M)                                                                      \
    F(U32, code)                                                                                   \
    F(STR, message) F(STR, leader) F(U64, index) F(BYTES, detail) F(U32, retry_after_ms)

/* ---- Users ---- */
/* kind: of the payload, here and of outputs, is an enum item_kind (common/runner/item_kind.h).
 * stream: enum stream_mode. revision, for a leader that reads version 10: the first digits of the
 * current revision or of the canary, which then gets the call. trace, here and in spawns:
 * common/trace_context.h. */
#define FIELDS_call(F, L, M) F(STR, function) F(BYTES, payload) F(U32, timeout_ms)                 \
    L(caller, caller) F(U32, kind) F(U32, stream)                                                  \
    F(BYTES, trace)                                                                                \
    F(STR, revision)
/* origin and phases: of the start that the call waited for, as in instance_report, with the phases
 * that only the leader sees around the agent's: queue, place, first_result. Empty: it waited for
 * none. offset: where the items before this reply have ended. unserved: the call ended in the
 * queue before its deadline, because the function cannot serve any. */
#define FIELDS_call_reply(F, L, M)                                                                 \
    F(U32, code)                                                                                   \
    F(STR, message)                                                                                \
    F(STR, leader)                                                                                 \
    F(BYTES, output)                                                                               \
    F(ID, invocation)                                                                              \
    F(ID, instance)                                                                                \
    F(STR, node)                                                                                   \
    F(BOOL, cold)                                                                                  \
    F(U64, queue_us)                                                                               \
    F(U64, run_us)                                                                                 \
    F(U32, retry_after_ms)                                                                         \
    F(STR, origin)                                                                                 \
    L(start_phase, phases)                                                                         \
    F(STR, function)                                                                               \
    F(U32, kind)                                                                                   \
    F(U64, offset)                                                                                 \
    F(BOOL, unserved)
/* more: the next item continues this one. */
#define FIELDS_stream_item(F, L, M) F(U32, kind) F(BYTES, data) F(BOOL, more)
/* A part of a call's output, from the agent through the scheduler to the caller, who gets it under
 * the call's request number. After an HTTP upgrade, also input, the other way. offset: the cost of
 * all earlier items in that direction. Callers set neither attempt nor function. Since version 9,
 * like the next. */
#define FIELDS_items(F, L, M)                                                                      \
    F(ID, invocation) F(U32, attempt) F(U64, offset) L(stream_item, items) F(STR, function)
/* From the receiver of items: their sender may go on while its offset is below until. */
#define FIELDS_credit(F, L, M) F(ID, invocation) F(U32, attempt) F(U64, until)
/* sensitive: the chunks are code of a function with data_class phi. */
#define FIELDS_chunk_query(F, L, M) F(BYTES, digests) F(BOOL, sensitive)
#define FIELDS_chunk_missing(F, L, M) F(BYTES, digests)
/* function: whose code it is; empty for an image, a backup restore, or from an older client. */
#define FIELDS_chunk_put(F, L, M) F(DIGEST, digest) F(BYTES, data) F(STR, function)
#define FIELDS_chunk_get(F, L, M) F(DIGEST, digest)
#define FIELDS_chunk_data(F, L, M) F(U32, code) F(DIGEST, digest) F(BYTES, data)
/* check_index 0: deploy whatever is there; CHECK_INDEX_NEW (message.h): only where there is no such
 * function; else only when the function was last changed by that index. inventory, here and in
 * image_put: the packages in the files (common/vuln/package_inventory.h); empty: not known.
 * dry_run, for a leader that reads version 9: answers as the deploy would, and commits nothing. */
#define FIELDS_deploy(F, L, M)                                                                     \
    M(function_spec, spec) F(U64, check_index) F(BYTES, inventory) F(BOOL, dry_run)
/* All its chunks have been uploaded. function: the function that a layer was built for. */
#define FIELDS_image_put(F, L, M) M(image_spec, spec) F(STR, function) F(BYTES, inventory)
/* The next version of a secret. The reply's message is its number. */
#define FIELDS_secret_put(F, L, M) F(STR, name) F(BYTES, value)
/* pages: 0 asks for all rows. Else the rows are dealt out to so many pages by their first value,
 * and page, from 0, is asked for: a row that is there all the while is on exactly one.
 * Of lists of invocations, since version 5: at most limit (0: as many as may be) of that state
 * (empty: any) behind the id after (empty: from the first), the oldest or the newest first.
 * Since version 10: space selects a namespace's rows; node and range_ms are for `recent`; user,
 * action and object select audit records (common/audit/audit_filter.h). */
#define FIELDS_query(F, L, M)                                                                      \
    F(STR, what)                                                                                   \
    F(STR, name)                                                                                   \
    F(U32, page) F(U32, pages) F(STR, after) F(STR, state) F(U32, limit) F(BOOL, newest) \
    F(U64, since_ms)                                                                               \
    F(STR, space) F(STR, node) F(U64, range_ms) F(STR, user) F(STR, action) F(STR, object)
/* pages: with LIMIT, in how many the answer can be asked for; 0: in none. */
#define FIELDS_records(F, L, M)                                                                    \
    F(U32, code) F(STR, message) F(STR, leader) L(record, rows) F(U32, pages)
#define FIELDS_admin(F, L, M) F(STR, action) F(STR, name) L(pair, args)
/* The offset in an instance's log up to which a reader has it. */
#define FIELDS_log_position(F, L, M) F(ID, instance) F(U64, offset)
/* From a user: selector names a function, an instance or an invocation; with positions, the request
 * resumes an earlier one. From a leader to an agent: agent/instance/log_server.h. grep: lines
 * without that text may be left out (proto/log_search.h). */
#define FIELDS_logs(F, L, M)                                                                       \
    F(STR, selector) F(ID, instance) F(BOOL, follow) F(U64, tail_bytes) F(BOOL, stop) \
    F(U64, since_ms) F(U32, tail_lines) F(ID, invocation) L(log_position, positions) \
    F(BOOL, list) F(U64, offset) F(U32, max_bytes)                                                 \
    F(STR, grep)
/* The part of an instance's log that a request selects. lines: counted for tail_lines only.
 * ended: the part no longer grows. doubts: bits of enum log_doubt. */
#define FIELDS_log_extent(F, L, M) \
    F(ID, instance) F(U64, start) F(U64, end) F(U32, lines) F(BOOL, ended) F(U32, doubts)
/* The log's bytes from this offset on were written at that time, up to the next mark. */
#define FIELDS_log_mark(F, L, M) F(U64, offset) F(U64, time_ms)
/* function: whose log it is; empty when the agent does not know. A message with the code OK is a
 * note on what is left out. ended: nothing more of that instance follows. attempt: which attempt of
 * the requested invocation wrote the data. extents, listed: an agent's answer to `list`. */
#define FIELDS_log_data(F, L, M)                                                                   \
    F(U32, code)                                                                                   \
    F(STR, message)                                                                                \
    F(STR, leader)                                                                                 \
    F(ID, instance)                                                                                \
    F(STR, node)                                                                                   \
    F(U64, offset)                                                                                 \
    F(U64, missed)                                                                                 \
    F(BYTES, data)                                                                                 \
    F(BOOL, end)                                                                                   \
    L(log_mark, marks) \
    F(STR, function) F(BOOL, ended) F(U32, attempt) L(log_extent, extents) F(BOOL, listed)
#define FIELDS_metrics_query(F, L, M) F(STR, target)
#define FIELDS_metrics_text(F, L, M) F(U32, code) F(STR, message) F(STR, leader) F(BYTES, text)
/* From skep-web: an encoded message of a person, with the token that he has shown. The answers are
 * those of that message. Since version 5, like the next two. address: the caller's, for the audit
 * log; may be empty. */
#define FIELDS_forward(F, L, M) F(STR, credential) F(BYTES, message) F(STR, address)
/* Ends the sender's call, outcome_query or logs of that request number. Nothing is answered. */
#define FIELDS_call_cancel(F, L, M) F(U64, call)
/* To a user, beside the answers: what mode enforce would refuse. */
#define FIELDS_notice(F, L, M) F(STR, text)

/* ---- Web endpoints: skep-web and the leader (scheduler/core/access/gateways.h). Since version 9.
 * ---- */
/* How a skep-web serves functions. domain: its functions.domain; may be empty. port: in HTTPS URLs.
 * local_port: of plain HTTP on loopback; 0: none. hosts: the names of the API. certificate: the
 * path of the certificate file that expires first, at expires_ms; empty: it has no such file. */
#define FIELDS_web_gateway(F, L, M)                                                                \
    F(STR, domain) F(U32, port) F(U32, local_port) L(text, hosts) F(STR, certificate)              \
    F(U64, expires_ms)
/* A web function. label: of its default host. hosts: only those of its namespace's domains. */
#define FIELDS_web_route(F, L, M)                                                                  \
    F(STR, function) F(STR, label) L(text, hosts) L(text, paths) F(BOOL, is_public) F(U64, idle_ms)
/* Asks for a page of the routes, or of the domains, in the order of their names. The first page
 * (`after` is empty) waits for a change while the list is still that of `index`. */
#define FIELDS_web_list_get(F, L, M)                                                               \
    F(BOOL, domains) F(U64, index) F(STR, after) M(web_gateway, gateway)
/* unchanged: the wait has ended without a change. more: another page follows. */
#define FIELDS_web_list(F, L, M)                                                                   \
    F(U64, index) F(BOOL, unchanged) F(BOOL, more) L(web_route, routes) L(state_domain, domains)
/* Requests that ended with one status after about the same time. us: the sum of their times. */
#define FIELDS_web_count(F, L, M) F(STR, function) F(U32, status) F(U32, count) F(U64, us)
/* The requests since the last report. */
#define FIELDS_web_report(F, L, M) L(web_count, counts)

/* ---- Joining and renewal ---- */
#define FIELDS_join(F, L, M) F(STR, role) F(STR, name) F(STR, csr) F(STR, address)
/* keys: of a scheduler: the wrapped data keys of a sealed cluster, as DATA/keys has them. pool: of
 * a pool's machine, whose name the cluster has chosen. */
#define FIELDS_join_reply(F, L, M)                                                                 \
    F(U32, code)                                                                                   \
    F(STR, message)                                                                                \
    F(STR, leader)                                                                                 \
    F(STR, cert)                                                                                   \
    F(STR, ca)                                                                                     \
    F(STR, ca_key)                                                                                 \
    L(pair, schedulers)                                                                            \
    F(BYTES, keys)                                                                                 \
    F(STR, pool)
#define FIELDS_renew(F, L, M) F(STR, csr)

/* ---- Leader to agent; the envelope's term fences them ---- */
/* retention_ms: the setting retention.payloads; 0: it is not set. cluster: at most one.
 * empty: the cluster has no function. nested: the leader takes requests that have a caller. */
#define FIELDS_lead(F, L, M)                                                                       \
    F(STR, leader) F(U32, lease_ms) L(pair, schedulers) L(text, revoked) F(U64, retention_ms)      \
    L(cluster_id, cluster) F(BOOL, empty) F(BOOL, nested)                                          \
    F(BOOL, takes_parts)
/* One more entry for lead.revoked, in place of any earlier entry of that name. Since version 7. */
#define FIELDS_revocation(F, L, M) F(STR, text)
/* image_lists, image_bytes: of the image that spec names; empty without. gpus: the uuids of the
 * devices that the instance gets, spec's gpu_count of them. sources: other nodes that have a memory
 * snapshot of the revision, and their addresses; none when the node has one itself. image_sources:
 * the same of the image, at most one. image_env: the variables of its configuration. layers,
 * layer_sources: an entry for each of spec's layers; a source may be empty. namespace_ms: when the
 * function's namespace was created, which tells it from a deleted namespace of that name.
 * restarted_ms: of the function's last restart; a memory snapshot from before is not used. */
#define FIELDS_start(F, L, M)                                                                      \
    F(ID, instance)                                                                                \
    F(DIGEST, revision)                                                                            \
    M(function_spec, spec)                                                                         \
    F(BYTES, image_lists)                                                                          \
    F(U64, image_bytes)                                                                            \
    F(BYTES, image_content_lists) F(U32, image_content_chunks)                                     \
    L(image_spec, layers) L(pair, layer_sources)                                                   \
    F(U64, namespace_ms) F(U64, restarted_ms)                                                      \
    L(text, gpus) F(STR, image_workdir) L(text, image_entrypoint)                                  \
    L(pair, sources) L(pair, image_sources) L(text, image_env) L(secret_value, secrets)
#define FIELDS_stop(F, L, M) F(ID, instance) F(BOOL, kill) F(STR, reason)
/* depth: how many ancestors a call has that a function made. Only with a trace context: queue_us,
 * how long the attempt has waited, and cold, whether that was for the start of an instance. */
#define FIELDS_invoke(F, L, M)                                                                     \
    F(ID, invocation)                                                                              \
    F(U32, attempt)                                                                                \
    F(ID, instance)                                                                                \
    F(U32, timeout_ms)                                                                             \
    F(BYTES, payload)                                                                              \
    F(BOOL, durable)                                                                               \
    F(DIGEST, payload_ref)                                                                         \
    F(U64, payload_bytes)                                                                          \
    F(U32, kind)                                                                                   \
    F(U32, stream) F(U32, depth)                                                                   \
    F(BYTES, trace) F(U64, queue_us) F(BOOL, cold)
#define FIELDS_cancel(F, L, M) F(ID, invocation) F(U32, attempt) F(ID, instance) F(STR, reason)

/* A round of isolation checks. isolation: what kind of sandbox is to be tested, cell (or empty).
 * addresses: HOST:PORT that no sandbox may reach, those of the schedulers. metadata: the probe may
 * also try the clouds' metadata addresses. */
#define FIELDS_isolation_check(F, L, M) \
 F(U64, round) F(STR, isolation) L(text, addresses) F(BOOL, metadata)

/* To a node that has a snapshot of the revision. action: delete, verify (reads all of it again), or
 * renew (makes another one); answered by a reply. */
#define FIELDS_snapshot_order(F, L, M) F(DIGEST, revision) F(STR, action)
/* To a node whose last instance of the revision has stopped: when to have the revision's snapshot
 * open, and when a standby instance. It holds until the next start there. Since version 7. */
#define FIELDS_snapshot_keep(F, L, M)                                                              \
    F(DIGEST, revision) L(keep_window, open) L(keep_window, standby)

/* To a node that has reported the cache; answered by a reply. Since version 9. */
#define FIELDS_cache_delete(F, L, M) F(STR, name) F(U64, namespace_ms)

/* What agents seal memory snapshots and logs under, a secret of each data key, the newest first.
 * None: the cluster has no cluster key, and every node has a secret of its own. */
#define FIELDS_agent_secret(F, L, M) F(STR, id) F(BYTES, key)
#define FIELDS_agent_secrets(F, L, M) L(agent_secret, secrets)

/* All secrets of a running instance, as they are at that index of the log. */
#define FIELDS_secrets_update(F, L, M) F(ID, instance) F(U64, index) L(secret_value, secrets)

/* ---- Agent to schedulers ---- */
/* Answers a secrets_update. outdated: the instance cannot have one of the values while it runs. */
#define FIELDS_secrets_held(F, L, M) F(ID, instance) F(U64, index) F(BOOL, outdated)

/* What came of it. code: OK when the probe answered, else why it did not, with message; results
 * are empty then. time_ms 0: of the round that this leader has asked for; else of the last one that
 * another asked for, and when it ended. */
#define FIELDS_isolation_report(F, L, M)                                                           \
    F(U64, round)                                                                                  \
    F(STR, isolation) F(U32, code) F(STR, message) L(isolation_result, results) F(U64, time_ms)

/* gpu, snapshots and volumes, in both: none when nothing is new, else one. walls_not_needed: names
 * of common/wall.h, all others stand; walls_said: false of agents of before, who do not say.
 * egress: can give instances a network. gvisor, in both: the platform that runsc works on, or
 * empty, and then gvisor_why; both empty: an agent of before gVisor. probe: the agent takes
 * isolation_check. no_images: why the node cannot mount images; empty when it can, and of agents of
 * before, who do not say. address: where other agents get memory snapshots from this one; empty:
 * nowhere. processors: how many the machine has, whatever capacity.cpu says; 0: an older agent.
 * idle_frees_cpu: the agent does not count the CPU of idle instances against a start.
 * answers_former: the result of a call goes to the scheduler that sent it, even after that
 * scheduler has lost leadership. encryption, in both: what encrypts code and images on the node's
 * disk (agent/artifact/vault.h); "none", and then encryption_why; empty: an older agent. plaintext,
 * in both: what is left unencrypted from before the node had encryption. no_cells, in both: why the
 * node has not started a cell yet, and the fix; empty: it has, or the agent is older. */
#define FIELDS_node_register(F, L, M)                                                              \
    F(U64, boot) F(U32, cpu_millis) F(U64, memory_bytes) L(pair, labels)                           \
    L(instance_report, instances) L(attempt_report, attempts) L(gpu_inventory, gpu)                \
    F(BOOL, walls_said) L(text, walls_not_needed) F(BOOL, egress) F(STR, gvisor)                   \
    F(STR, gvisor_why) F(BOOL, probe) L(snapshot_inventory, snapshots) F(STR, no_images)           \
    F(STR, address) F(U64, unix_ms) L(attempt_report, finished) F(U32, processors)                 \
    F(BOOL, idle_frees_cpu) F(BOOL, answers_former) F(STR, encryption) F(STR, encryption_why)      \
    F(STR, plaintext) L(volume_inventory, volumes) F(STR, no_cells)                                \
    L(attempt_report, stopped_calls) /* agent/core/stopped_calls.h */
/* leased: a leader has answered the agent within the lease. refusal: why the agent does not obey
 * the receiver, which leads another cluster; else empty. stopping: the agent is about to exit, and
 * asks for no more work. */
#define FIELDS_heartbeat(F, L, M)                                                                  \
    F(U64, sequence)                                                                               \
    F(U32, cpu_used_millis)                                                                        \
    F(U64, memory_used_bytes)                                                                      \
    F(U64, memory_total_bytes)                                                                     \
    F(U32, load1_milli)                                                                            \
    F(U32, psi_cpu_milli)                                                                          \
    F(U32, psi_memory_milli)                                                                       \
    F(U32, psi_io_milli)                                                                           \
    F(U64, disk_free_bytes)                                                                        \
    L(instance_usage, instances)                                                                   \
    L(gpu_inventory, gpu)                                                                          \
    F(STR, gvisor)                                                                                 \
    F(STR, gvisor_why)                                                                             \
    L(snapshot_inventory, snapshots)                                                               \
    F(U32, results_kept)                                                                           \
    L(volume_inventory, volumes)                                                                   \
    F(U64, unix_ms)                                                                                \
    F(BOOL, leased)                                                                                \
    F(STR, refusal)                                                                                \
    F(BOOL, stopping)                                                                              \
    F(STR, encryption)                                                                             \
    F(STR, encryption_why)                                                                         \
    F(STR, plaintext) F(STR, no_cells)
#define FIELDS_instance_event(F, L, M) M(instance_report, report) F(U32, code)
#define FIELDS_result(F, L, M)                                                                     \
    F(ID, invocation)                                                                              \
    F(U32, attempt)                                                                                \
    F(ID, instance)                                                                                \
    F(U32, code)                                                                                   \
    F(STR, message)                                                                                \
    F(BYTES, output)                                                                               \
    F(U64, run_us)                                                                                 \
    F(U64, attempt_term)                                                                           \
    F(BOOL, durable)                                                                               \
    F(DIGEST, output_ref)                                                                          \
    F(U64, output_bytes)                                                                           \
    F(BOOL, final)                                                                                 \
    F(U64, upload_bytes)                                                                           \
    F(U32, kind)                                                                                   \
    F(U64, offset)

/* What a running invocation does to a child. change: enum child_change_kind (proto/nested.h).
 * Since version 8. */
#define FIELDS_child_change(F, L, M)                                                               \
    L(caller, caller) F(U32, change) F(ID, invocation) F(STR, reason)

/* ---- Retention: the leader asks agents and schedulers ---- */
/* now_ms: the cluster's time. needle: what the cluster's markers begin with; empty: it has none.
 * marker: a new one, for agents to keep as they keep logs; empty: none. */
#define FIELDS_retention_check(F, L, M)                                                            \
    F(U64, round) F(U64, now_ms) F(U64, limit_ms) F(STR, needle) F(STR, marker)
/* What a daemon has of one kind: count things, the oldest of which is age_ms old and may be
 * limit_ms old. marker: where one lies that must be gone; empty: nowhere. error: why not all could
 * be looked at. */
#define FIELDS_retention_finding(F, L, M)                                                          \
    F(STR, kind)                                                                                   \
    F(U64, count) F(STR, oldest) F(U64, age_ms) F(U64, limit_ms) F(STR, marker) F(STR, error)
#define FIELDS_retention_report(F, L, M) F(U64, round) L(retention_finding, findings)

/* ---- Exercises: a scheduler to agents and schedulers (drill.h). Since version 7. ---- */
/* Orders a fault for hold_ms. check: only asks whether the daemon would obey. status: asks what
 * became of the step. stop: ends the faults of the run, or all faults if run is zero; by: the user
 * who asked for that, as role/name. */
#define FIELDS_drill(F, L, M)                                                                      \
    F(ID, run) F(U32, step) F(STR, fault) L(pair, args) F(U32, hold_ms) F(BOOL, check)             \
    F(BOOL, stop) F(BOOL, status) F(STR, by)
/* state: enum drill_phase. count: how many frames, writes or readings the fault has affected. */
#define FIELDS_drill_state(F, L, M)                                                                \
    F(ID, run) F(U32, step) F(U32, state) F(U64, held_us) F(U64, count) F(STR, message)

/* ---- Package inventories and vulnerabilities (scheduler/state/vulns.h). Since version 8. ---- */
/* From an agent: the digest of its inventory, with the text only if the leader asked for it. */
#define FIELDS_node_inventory(F, L, M) F(DIGEST, digest) F(BYTES, text)
/* The answer. digest: of the inventory that the cluster has for the node. send: send the text. */
#define FIELDS_inventory_held(F, L, M) F(DIGEST, digest) F(BOOL, send)
/* A vulnerability with a fix, in one package. aliases: separated by spaces. */
#define FIELDS_vuln_match(F, L, M)                                                                 \
    F(STR, id) F(STR, aliases) F(STR, package) F(STR, installed) F(STR, fixed) F(STR, summary)     \
    F(U32, severity) F(BOOL, exploited)
/* What a scanner found in one inventory, in one or more messages. offset: how many matches were
 * sent before. partial: more follow. unfixed: how many matches have no fix. */
#define FIELDS_vuln_report(F, L, M)                                                                \
    F(DIGEST, inventory) L(vuln_match, matches) F(U32, unfixed) F(BOOL, partial) F(U32, offset)
/* text may be empty if the state has it. */
#define FIELDS_command_node_inventory(F, L, M) F(STR, node) F(DIGEST, digest) F(BYTES, text)
#define FIELDS_command_vuln_report(F, L, M) M(vuln_report, report)
/* Ends a scan in which the scanner never failed. */
#define FIELDS_command_vuln_scan(F, L, M) F(STR, scanner)
/* Rates the open findings of that ID, or gives them an exception. Empty package and scope: any.
 * severity and for_ms 0: undoes it. */
#define FIELDS_command_vuln_decision(F, L, M)                                                      \
    F(STR, id) F(STR, package) F(STR, scope) F(BOOL, exception) F(U32, severity) F(U64, for_ms)    \
    F(STR, reason)

/* ---- Agent to agent ---- */
/* A piece of a memory snapshot, sealed as it lies on the disk. name: of its key. count: so many
 * chunks from number first on; 0: the manifest, from byte first on. */
#define FIELDS_snapshot_get(F, L, M) F(DIGEST, name) F(U32, first) F(U32, count)
#define FIELDS_snapshot_piece(F, L, M) F(BYTES, data)
/* pieces: one a chunk, or one of the manifest, which has total bytes. */
#define FIELDS_snapshot_data(F, L, M)                                                              \
    F(U32, code) F(STR, message) F(U32, total) L(snapshot_piece, pieces)
/* A chunk of an image, whose digest the sender knows: size bytes from offset on, or with size 0 the
 * fixed-size chunk of that number. Agents before version 9 read only the number. */
#define FIELDS_image_get(F, L, M) F(DIGEST, image) F(U32, chunk) F(U64, offset) F(U32, size)
#define FIELDS_image_data(F, L, M) F(U32, code) F(BYTES, data)

/* Durable work. payload_ref is set by the scheduler that took a payload over
 * SPAWN_INLINE_BYTES_MAX, never by a user. priority 0 means 5; deadline_ms: from now to the end of
 * all attempts; at_ms: not before this Unix time; ttl_ms: how long the outcome is kept. */
#define FIELDS_spawn(F, L, M)                                                                      \
    F(STR, function)                                                                               \
    F(BYTES, payload)                                                                              \
    F(DIGEST, payload_ref)                                                                         \
    F(U64, payload_bytes)                                                                          \
    F(STR, key)                                                                                    \
    F(U32, priority)                                                                               \
    F(U64, delay_ms)                                                                               \
    F(U64, at_ms)                                                                                  \
    F(U64, deadline_ms)                                                                            \
    F(U64, ttl_ms)                                                                                 \
    F(U32, timeout_ms)                                                                             \
    L(caller, caller)                                                                              \
    F(STR, upload) F(U64, upload_bytes)                                                            \
    F(BYTES, trace)

#define FIELDS_spawn_reply(F, L, M)                                                                \
    F(U32, code)                                                                                   \
    F(STR, message)                                                                                \
    F(STR, leader)                                                                                 \
    F(ID, invocation)                                                                              \
    F(BOOL, existing)                                                                              \
    F(U32, retry_after_ms)

/* One part of a large payload (proto/part_list.h), answered by a reply. With a function: of the
 * input of a spawn that will name `upload`. Without: of the output of the caller's attempt, whose
 * result will have upload_bytes. ref and bytes: as a spawn's payload_ref. drop: deletes the upload.
 * Since version 9. */
#define FIELDS_part_put(F, L, M)                                                                   \
    F(STR, function) F(STR, upload) F(U32, number) F(BYTES, data) F(DIGEST, ref) F(U32, bytes)     \
    F(BOOL, drop) F(U32, attempt) F(U64, attempt_term) L(caller, caller)

/* output_max: of a larger output, the outcome has only output_bytes; 0: no limit. takes_parts: the
 * same for an output in parts, which is refused otherwise. part: asks only for that part, from 1,
 * of the output, or with `input` of the caller's own input. */
#define FIELDS_outcome_query(F, L, M) F(ID, invocation) F(U32, wait_ms) F(U32, output_max)         \
    L(caller, caller)                                                                              \
    F(BOOL, takes_parts) F(U32, part) F(BOOL, input)

/* What is known of a durable invocation; code is of the question, result_code of the work. held:
 * why it does not begin, and what ends that; empty: nothing holds it. */
#define FIELDS_outcome(F, L, M)                                                                    \
    F(U32, code)                                                                                   \
    F(STR, message)                                                                                \
    F(STR, leader)                                                                                 \
    F(ID, invocation)                                                                              \
    F(STR, function)                                                                               \
    F(STR, tenant)                                                                                 \
    F(U32, state)                                                                                  \
    F(U32, result_code)                                                                            \
    F(STR, result_message)                                                                         \
    F(BYTES, output)                                                                               \
    F(DIGEST, output_ref)                                                                          \
    F(U64, output_bytes)                                                                           \
    F(U32, attempts)                                                                               \
    F(U32, crashes)                                                                                \
    F(U32, priority)                                                                               \
    F(STR, key)                                                                                    \
    F(U64, created_ms)                                                                             \
    F(U64, not_before_ms)                                                                          \
    F(U64, deadline_at_ms)                                                                         \
    F(U64, ended_ms)                                                                               \
    F(U64, expires_ms)                                                                             \
    F(U64, run_us)                                                                                 \
    F(STR, node)                                                                                   \
    F(STR, held)                                                                                   \
    F(STR, blocked)

/* To an agent: the result of a durable attempt is committed (or was late) and need not be kept. */
#define FIELDS_result_ack(F, L, M) F(ID, invocation) F(U32, attempt) F(U64, attempt_term)

/* Payloads outside the log, between schedulers. code of payload_have: OK, or why it is not held. */
#define FIELDS_payload_put(F, L, M) F(DIGEST, digest) F(BYTES, data)

#define FIELDS_payload_have(F, L, M) F(DIGEST, digest) F(U32, code)

#define FIELDS_payload_get(F, L, M) F(DIGEST, digest)

#define FIELDS_payload_data(F, L, M) F(U32, code) F(DIGEST, digest) F(BYTES, data)

/* A user reads a backup piece by piece; the first question (offset 0) makes it, or with a name
 * fetches that scheduled backup from the target. name: since version 6. */
#define FIELDS_backup_get(F, L, M) F(BOOL, stale) F(U64, offset) F(STR, name)

/* A backup schedule (scheduler/state/backup_spec.h). endpoint_ca and credentials are the contents
 * of files; a scheduler's backup section gives their paths instead. origin: enum backup_origin.
 * since_ms: since when the cluster has had a schedule. */
#define FIELDS_backup_spec(F, L, M)                                                                \
    F(STR, to) F(U64, every_ms) F(U32, keep) F(BOOL, without_payloads) F(STR, endpoint)            \
    F(STR, region) F(STR, endpoint_ca) F(STR, credentials) F(STR, endpoint_ca_file)                \
    F(STR, credentials_file) F(U32, origin) F(STR, by) F(U64, since_ms)

/* A follower's backup section, for a leader whose state has no schedule. Since version 6. */
#define FIELDS_backup_section(F, L, M) M(backup_spec, spec)

#define FIELDS_backup_data(F, L, M)                                                                \
    F(U32, code)                                                                                   \
    F(STR, message)                                                                                \
    F(STR, leader)                                                                                 \
    F(U64, offset)                                                                                 \
    F(U64, total)                                                                                  \
    F(BYTES, data)                                                                                 \
    F(BOOL, end)                                                                                   \
    F(STR, hold) /* of a restore, as in command_restore */

/* A piece of the audit log. from: the number of the first record that is wanted; 0 begins a
 * reading, at the oldest piece that has a record of since_ms or later. */
#define FIELDS_audit_get(F, L, M) F(U64, from) F(U64, since_ms)
/* lines: whole records (common/audit/audit_line.h). head: the signed head, with the last piece of a
 * reading. Also the answer to audit_fetch. */
#define FIELDS_audit_data(F, L, M)                                                                 \
    F(U32, code) F(STR, message) F(STR, leader) F(BYTES, lines) F(STR, head)
/* What becomes a record of the audit log. count: how often it happened. */
#define FIELDS_audit_entry(F, L, M)                                                                \
    F(STR, who)                                                                                    \
    F(STR, serial)                                                                                 \
    F(STR, address) F(STR, action) F(STR, object) F(STR, detail) F(U32, code) F(U64, count)

/* ---- Scheduler to scheduler ---- */
/* Asks for the newest segment of the audit log that ends with that record or before it. */
#define FIELDS_audit_fetch(F, L, M) F(U64, last)
/* To the leader. stored: the sender's files have the state's segments up to that record. counts:
 * what the sender has counted, and cannot commit. */
#define FIELDS_audit_have(F, L, M) F(U64, stored) L(audit_entry, counts)
/* A call or an attempt that failed (scheduler/core/stats/failures.h). count: of refused calls. */
#define FIELDS_failure(F, L, M)                                                                    \
    F(U64, time_ms) F(ID, invocation) F(U32, attempt) F(BOOL, durable) F(U32, code)                \
    F(U32, http_status) F(STR, message) F(DIGEST, revision) F(ID, instance) F(STR, node)           \
    F(U64, duration_us) F(U64, count) F(STR, trace_id)
/* What the leader has recorded of one subject (scheduler/core/stats/activity.h). whole: it replaces
 * what the receiver has; otherwise it is added. steps: scheduler/core/stats/series.h. */
#define FIELDS_activity_copy(F, L, M)                                                              \
    F(U32, kind) F(STR, name) F(U64, born_ms) F(BOOL, whole) F(BYTES, steps) L(failure, failures)
/* From the leader to its followers, with its term in the envelope. Since version 10. */
#define FIELDS_activity_copies(F, L, M) L(activity_copy, copies)
#define FIELDS_raft(F, L, M) F(BYTES, data)
/* Without a key: a member that is to have the CA's key asks for it. Since version 2. */
#define FIELDS_ca_key(F, L, M) F(STR, key)

#endif
