/* The fields of struct options, by the names of their options. */
#include "cli/syntax.h"

#include "scheduler/core/core.h"
#include "scheduler/state/pool_joins.h"

#include <limits.h>
#include <stddef.h>

/* clang-format off */
#define TEXT(name, letter, field) {name, offsetof(struct options, field), 0, 0, letter, 's'}
#define TEXTS(name, field) {name, offsetof(struct options, field), 0, 0, 0, 'l'}
#define COMMANDS_OF(name, field) {name, offsetof(struct options, field), 0, 0, 0, 'c'}
#define FLAG(name, letter, field) {name, offsetof(struct options, field), 0, 0, letter, 'f'}
#define NUMBER(name, letter, field, min, max)                                                      \
    {name, offsetof(struct options, field), min, max, letter, 'i'}

/* The options that a command's function reads. */
const struct option_field option_fields[] = {
    TEXT("action", 0, action), TEXT("at", 0, at), TEXT("ca", 0, ca), TEXT("cluster", 0, cluster),
    TEXT("cluster-key", 0, cluster_key), TEXT("config", 0, config), TEXT("context", 0, context),
    TEXT("data", 'd', data), TEXT("deadline", 0, deadline), TEXT("delay", 0, delay),
    TEXT("dir", 0, dir), TEXT("duration", 0, duration), TEXT("file", 'f', file),
    TEXT("overlap", 0, overlap),
    TEXT("for", 0, lasting), TEXT("function", 0, function), TEXT("grant", 0, grant),
    TEXT("idle", 0, idle), TEXT("in", 0, in), TEXT("key", 'k', key), TEXT("name", 'n', name),
    TEXT("node", 0, node), TEXT("object", 0, object), TEXT("out", 0, out),
    TEXT("output", 'o', output), TEXT("reason", 0, reason), TEXT("role", 0, role),
    TEXT("since", 0, since), TEXT("sort", 0, sort), TEXT("timeout", 't', timeout),
    TEXT("to", 0, to), TEXT("token-file", 0, token_file), TEXT("ttl", 0, ttl),
    TEXT("until", 0, until), TEXT("url", 0, url), TEXT("user", 0, user), TEXT("valid", 0, valid),
    TEXT("walls-not-needed", 0, walls_not_needed), TEXT("traceparent", 0, traceparent),
    TEXT("saved", 0, saved), TEXT("save-as", 0, save_as), TEXT("subdirectory", 0, subdirectory),
    TEXT("allow-faults", 0, allow_faults), FLAG("restart", 0, restart),
    TEXT("apt-key", 0, apt_key), TEXT("apt-url", 0, apt_url), TEXT("pool", 0, pool),
    TEXT("archive", 0, archive), TEXT("archive-url", 0, archive_url),
    TEXT("archive-sha256", 0, archive_sha256), TEXT("version", 0, version),
    FLAG("cloud-init", 0, cloud_init), NUMBER("uses", 0, uses, 1, POOL_TOKEN_USES_MAX),
    TEXT("address", 0, address), TEXT("recovery-file", 0, recovery_file), TEXT("root", 0, root),
    FLAG("force", 0, force), FLAG("restore", 0, restore), FLAG("web", 0, web),
    TEXT("credentials", 0, credentials), TEXT("endpoint", 0, endpoint), TEXT("every", 0, every),
    TEXT("endpoint-ca", 0, endpoint_ca), TEXT("keep", 0, keep), TEXT("region", 0, region),
    FLAG("instance-role", 0, instance_role), FLAG("partial", 0, partial),
    FLAG("payloads", 0, payloads),
    FLAG("no-payloads", 0, no_payloads), FLAG("quick", 0, quick),
    TEXT("scale", 0, scale), TEXT("share", 0, share), TEXT("zone", 0, zone),
    TEXT("host", 0, host), TEXT("gateway", 0, gateway),
    COMMANDS_OF("check", check), TEXTS("except", except),
    FLAG("all", 0, all), FLAG("apply", 0, apply), FLAG("at-once", 0, at_once),
    FLAG("no-trial", 0, no_trial), FLAG("no-images", 0, no_images),
    TEXT("lease", 0, lease), FLAG("lease-detached", 0, lease_detached),
    FLAG("locked", 0, locked), FLAG("rebuild", 0, rebuild), FLAG("remote", 0, remote),
    COMMANDS_OF("build-env", build_env), FLAG("verbose", 0, verbose),
    TEXTS("canary", canary), TEXT("call-revision", 0, revision),
    TEXT("certificate", 0, certificate), TEXT("preview-port", 0, preview_port),
    TEXTS("scheduler-hosts", scheduler_hosts), TEXTS("agent-hosts", agent_hosts),
    TEXTS("web-hosts", web_hosts), TEXTS("advertise", advertise), TEXTS("ssh", ssh),
    TEXTS("label", label), TEXT("packages", 0, packages), TEXT("parallel", 0, parallel),
    TEXT("away", 0, away), TEXT("restore-from", 0, restore_from), TEXT("backups", 0, backups),
    TEXT("backup", 0, backup),
    FLAG("no-backup", 0, no_backup), FLAG("no-test", 0, no_test), FLAG("no-drain", 0, no_drain),
    FLAG("no-restart", 0, no_restart), FLAG("prune", 0, prune), FLAG("no-hosts", 0, no_hosts),
    FLAG("no-build-tools", 0, no_build_tools), FLAG("no-wait", 0, no_wait),
    TEXT("state", 0, state), NUMBER("limit", 0, limit, 1, INT_MAX),
    FLAG("detach", 0, detach), FLAG("each", 0, each), FLAG("follow", 0, follow),
    FLAG("hold", 0, hold), FLAG("no-browser", 0, no_browser), FLAG("no-hold", 0, no_hold),
    FLAG("stream", 0, stream), FLAG("sudo", 0, sudo), FLAG("tty", 0, tty),
    FLAG("no-web", 0, no_web), FLAG("now", 0, now), FLAG("plan", 0, plan), FLAG("save", 0, save),
    FLAG("stale", 0, stale), FLAG("time", 0, time), FLAG("times", 0, times),
    FLAG("wait", 'w', wait), FLAG("watch", 0, watch), FLAG("yes", 'y', yes),
    NUMBER("agents", 0, agents, 0, INT_MAX), NUMBER("check-index", 0, check_index, 0, INT64_MAX),
    NUMBER("concurrency", 0, concurrency, 1, INT_MAX), NUMBER("days", 0, days, 1, 90),
    NUMBER("gpus", 0, gpus, 0, INT_MAX), NUMBER("payload", 0, payload, 0, INT_MAX),
    NUMBER("port", 0, port, 0, UINT16_MAX), NUMBER("schedulers", 0, schedulers, 1, INT_MAX),
    NUMBER("priority", 'p', priority, 1, SPAWN_PRIORITY_MAX), NUMBER("tail", 0, tail, 1, INT_MAX),
    NUMBER("lines", 0, lines, 1, LOG_TAIL_LINES_MAX),
    TEXT("month", 0, month), TEXT("by", 0, by),
    TEXT("grep", 0, grep), TEXT("range", 0, range), NUMBER("attempt", 0, attempt, 1, INT_MAX),
    {.name = nullptr},
};
/* clang-format on */
