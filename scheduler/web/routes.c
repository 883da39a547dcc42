#include "scheduler/web/routes.h"

#include "scheduler/web/params.h"
#include "scheduler/web/serve.h"

#define FUNCTION ROUTE_FUNCTIONS "/{function}"
#define INVOCATION ROUTE_ROOT "/invocations/{invocation}"
#define POOL ROUTE_ROOT "/pools/{pool}"
#define PAGED (PARAM_BIT(LIMIT) | PARAM_BIT(AFTER))
#define OF_LOGS                                                                                    \
    (PARAM_BIT(FOLLOW) | PARAM_BIT(TAIL_BYTES) | PARAM_BIT(TAIL_LINES) | PARAM_BIT(SINCE_MS))

/* clang-format off */
#define ROUTE(method_, path_, id_, summary_, serve_, ...)                                          \
    {.method = (method_), .path = (path_), .id = (id_), .summary = (summary_), .serve = (serve_),  \
     __VA_ARGS__}
#define ONE(shape_) .answer = ROUTE_OBJECT, .shape = SHAPE_##shape_
#define LIST(shape_) .answer = ROUTE_LIST, .shape = SHAPE_##shape_
#define EVENTS(shape_) .answer = ROUTE_EVENTS, .shape = SHAPE_##shape_
#define BODY(shape_) .body = ROUTE_OBJECT, .body_shape = SHAPE_##shape_

const struct route routes[] = {
    ROUTE("POST", FUNCTION "/call", "call", "Call a function and wait for its output",
          serve_call, .params = PARAM_BIT(TIMEOUT_MS), .body = ROUTE_BYTES, .answer = ROUTE_BYTES,
          .headers = "Skep-Invocation Skep-Instance Skep-Node Skep-Cold Skep-Queue-Us Skep-Run-Us"),
    ROUTE("POST", FUNCTION "/spawn", "spawn", "Spawn a durable invocation",
          serve_spawn, .params = PARAMS_OF_SPAWN, .body = ROUTE_BYTES, ONE(SPAWNED), .status = 202,
          .headers = "Location"),
    ROUTE("POST", FUNCTION "/spawns", "spawnMany", "Spawn up to 256 durable invocations",
          serve_spawns, BODY(SPAWNS), ONE(SPAWNS_ANSWER)),
    ROUTE("POST", ROUTE_ROOT "/outcomes", "getOutcomes", "Wait for the first of several outcomes",
          serve_outcomes, BODY(OUTCOMES), ONE(OUTCOMES_ANSWER)),
    ROUTE("POST", ROUTE_ROOT "/releases", "releaseMany", "Release up to 256 outputs",
          serve_releases, .what = "invocation.release", BODY(RELEASES), ONE(RELEASES_ANSWER),
          .params = PARAM_BIT(LAZY)),

    ROUTE("GET", ROUTE_FUNCTIONS, "listFunctions", "List functions",
          serve_sorted, .what = "functions", .params = PAGED, LIST(FUNCTION)),
    ROUTE("GET", FUNCTION, "getFunction", "Show a function",
          serve_one, .what = "function", ONE(FUNCTION_WHOLE), .headers = "ETag"),
    ROUTE("DELETE", FUNCTION, "deleteFunction", "Delete a function",
          serve_action, .what = "function.delete", .params = PARAMS_OF_CONDITIONS, ONE(CHANGE)),
    ROUTE("POST", FUNCTION "/rollback", "rollBack", "Roll back to an earlier revision",
          serve_action, .what = "function.rollback",
          .params = PARAM_BIT(REVISION) | PARAMS_OF_CONDITIONS, ONE(CHANGE)),
    ROUTE("POST", FUNCTION "/scale", "scale", "Override scaling bounds",
          serve_scale, .what = "function.scale", ONE(CHANGE),
          .params = PARAM_BIT(MIN) | PARAM_BIT(MAX) | PARAM_BIT(BUFFER) | PARAM_BIT(FOR_MS)),
    ROUTE("DELETE", FUNCTION "/scale", "resetScale", "Remove the overrides of scaling bounds",
          serve_scale_reset, .what = "function.scale", ONE(CHANGE)),
    ROUTE("GET", FUNCTION "/revisions", "listRevisions", "List a function's revisions",
          serve_list, .what = "history", LIST(REVISION)),
    ROUTE("GET", FUNCTION "/instances", "listInstancesOf", "List a function's instances",
          serve_sorted, .what = "instances", .params = PAGED, LIST(INSTANCE)),
    ROUTE("GET", FUNCTION "/logs", "getLogs", "Read the logs of a function's instances",
          serve_logs, .params = OF_LOGS, EVENTS(LINE)),

    ROUTE("GET", ROUTE_ROOT "/invocations", "listInvocations", "List durable invocations",
          serve_invocations, .what = "invocations", LIST(INVOCATION),
          .params = PAGED | PARAM_BIT(FUNCTION) | PARAM_BIT(STATE) | PARAM_BIT(NEWEST)),
    ROUTE("GET", ROUTE_ROOT "/dead", "listDead", "List dead letters",
          serve_invocations, .what = "dead", LIST(INVOCATION),
          .params = PAGED | PARAM_BIT(FUNCTION) | PARAM_BIT(NEWEST)),
    ROUTE("GET", INVOCATION, "getInvocation", "Show a durable invocation",
          serve_one, .what = "invocation", ONE(INVOCATION)),
    ROUTE("DELETE", INVOCATION, "cancel", "Cancel a durable invocation",
          serve_action, .what = "invocation.cancel", .params = PARAM_BIT(REASON), ONE(CHANGE)),
    ROUTE("GET", INVOCATION "/result", "getResult", "Read, or wait for, an outcome",
          serve_result, .params = PARAM_BIT(WAIT_MS), ONE(OUTCOME)),
    ROUTE("DELETE", INVOCATION "/result", "release", "Release an output",
          serve_action, .what = "invocation.release", .params = PARAM_BIT(LAZY), ONE(CHANGE)),
    ROUTE("GET", INVOCATION "/logs", "getInvocationLog", "Read the log lines of an invocation",
          serve_logs, .params = OF_LOGS, EVENTS(LINE)),
    ROUTE("POST", INVOCATION "/redrive", "redrive", "Queue a dead letter again",
          serve_action, .what = "dead.redrive", ONE(CHANGE)),

    ROUTE("GET", ROUTE_ROOT "/instances", "listInstances", "List all instances",
          serve_sorted, .what = "instances", .params = PAGED, LIST(INSTANCE)),
    ROUTE("GET", ROUTE_ROOT "/instances/{instance}/logs", "getInstanceLog", "Read an instance log",
          serve_logs, .params = OF_LOGS, EVENTS(LINE)),
    ROUTE("GET", ROUTE_ROOT "/nodes", "listNodes", "List nodes",
          serve_sorted, .what = "nodes", .params = PAGED, LIST(NODE)),
    ROUTE("GET", ROUTE_ROOT "/nodes/{node}", "getNode", "Show a node",
          serve_one, .what = "node", ONE(NODE_WHOLE)),
    ROUTE("POST", ROUTE_ROOT "/nodes/{node}/labels", "labelNode",
          "Set (KEY=VALUE) or remove (KEY-) a node's labels",
          serve_labels, .what = "node.label", BODY(LABELS), ONE(CHANGE)),
    ROUTE("GET", ROUTE_ROOT "/gpus", "listGpus", "List GPUs",
          serve_list, .what = "gpus", .params = PARAM_BIT(NODE), LIST(GPU)),
    ROUTE("GET", ROUTE_ROOT "/pools", "listPools", "List node pools",
          serve_sorted, .what = "pools", .params = PAGED, LIST(POOL)),
    ROUTE("GET", POOL, "getPool", "Show a node pool",
          serve_one, .what = "pool", ONE(POOL_WHOLE)),
    ROUTE("POST", POOL, "setPool", "Create a node pool, or change the given settings",
          serve_pool_set, .what = "pool.set", BODY(POOL_SETTINGS), ONE(CHANGE)),
    ROUTE("DELETE", POOL, "deletePool", "Drain and remove a pool's machines, then delete it",
          serve_action, .what = "pool.delete", .params = PARAM_BIT(FORCE), ONE(CHANGE)),
    ROUTE("POST", POOL "/pause", "pausePool", "Stop adding and removing a pool's machines",
          serve_action, .what = "pool.pause", ONE(CHANGE)),
    ROUTE("POST", POOL "/resume", "resumePool", "Resume a paused pool, and end its backoff",
          serve_action, .what = "pool.resume", ONE(CHANGE)),
    ROUTE("GET", POOL "/machines", "listMachines", "List a pool's machines",
          serve_sorted, .what = "machines", .params = PAGED, LIST(MACHINE)),
    ROUTE("GET", ROUTE_ROOT "/exercises", "listExercises", "List exercises with their last runs",
          serve_list, .what = "exercises", LIST(EXERCISE)),
    ROUTE("GET", ROUTE_ROOT "/isolation", "listIsolation", "List nodes' last isolation checks",
          serve_sorted, .what = "isolation", .params = PAGED, LIST(ISOLATION)),
    ROUTE("GET", ROUTE_ROOT "/cluster", "listSchedulers", "List the schedulers",
          serve_list, .what = "cluster", LIST(SCHEDULER)),
    ROUTE("GET", ROUTE_ROOT "/cluster/backups", "listBackups", "List scheduled backups",
          serve_list, .what = "backups", LIST(BACKUP)),
    ROUTE("GET", ROUTE_ROOT "/cluster/backup-schedule", "getBackupSchedule",
          "Show the backup schedule", serve_one, .what = "backup_schedule", ONE(BACKUP_SCHEDULE)),
    ROUTE("GET", ROUTE_ROOT "/why", "why", "List the leader's last decisions",
          serve_list, .what = "why", .params = PARAM_BIT(SUBJECT) | PARAM_BIT(LIMIT), LIST(WHY)),
    ROUTE("GET", ROUTE_ROOT "/alerts", "listAlerts", "List alerts",
          serve_list, .what = "alerts", LIST(ALERT)),
    ROUTE("GET", ROUTE_ROOT "/recent", "listRecent", "List call statistics of the last 15 minutes",
          serve_list, .what = "recent", .params = PARAM_BIT(FUNCTION), LIST(RECENT)),
    ROUTE("GET", ROUTE_ROOT "/recent/functions", "listRecentFunctions",
          "List recent call statistics by function", serve_sorted,
          .what = "recent_functions", .params = PAGED, LIST(RECENT_FUNCTION)),
    ROUTE("GET", ROUTE_ROOT "/namespaces", "listNamespaces",
          "List namespaces with their shares and quotas",
          serve_sorted, .what = "namespaces", .params = PAGED, LIST(NAMESPACE)),
    ROUTE("GET", ROUTE_NAMESPACES "{namespace}", "getNamespace", "Show a namespace",
          serve_one, .what = "namespace", ONE(NAMESPACE)),
    ROUTE("GET", ROUTE_NAMESPACES "{namespace}/usage", "listUsage",
          "List a namespace's use of shared resources, and its limits",
          serve_list, .what = "namespace_usage", LIST(USAGE)),
    ROUTE("GET", ROUTE_ROOT "/whoami", "whoami", "Show the caller's identity and roles",
          serve_list, .what = "whoami", LIST(WHOAMI)),
    ROUTE("GET", ROUTE_ROOT "/events", "getEvents", "Stream changes as server-sent events",
          serve_events, .params = PARAM_BIT(TOPICS), EVENTS(EVENT)),

    ROUTE("GET", "/metrics", "getMetrics", "Read the metrics of all daemons",
          serve_metrics, .params = PARAM_BIT(PART), .answer = ROUTE_TEXT),
    ROUTE("GET", "/healthz", "getHealth", "Check whether the leader answers",
          serve_health, ONE(HEALTH), .open = true),
    ROUTE("GET", ROUTE_ROOT "/openapi.json", "getOpenapi", "Read this document",
          serve_openapi, ONE(DOCUMENT), .open = true),
};
/* clang-format on */
const size_t routes_count = sizeof routes / sizeof routes[0];
