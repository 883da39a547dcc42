#include "scheduler/web/api/shapes.h"

#include "scheduler/web/api/params.h"

#include <stddef.h>

#define TEXTS .fields[SHAPE_IS_TEXT]
#define NUMBERS .fields[SHAPE_IS_NUMBER]
#define BOOLS .fields[SHAPE_IS_BOOL]
#define CALLS_FAIL_TEXTS "calls_fail_why? calls_fail_command? rollback_revision?"

/* clang-format off */
const struct shape_row shape_rows[SHAPES_COUNT] = {
    [SHAPE_PROBLEM] = {.name = "Problem",
        TEXTS = "title code detail invocation? key? output_base64?",
        NUMBERS = "status retry_after_ms?"},
    [SHAPE_CHANGE] = {.name = "Change", NUMBERS = "index", TEXTS = "revision? warning?"},
    [SHAPE_RECORDS] = {.name = "Records", TEXTS = "message", NUMBERS = "pages",
        .fields[SHAPE_IS_OBJECTS] = "items"},
    [SHAPE_ACTION] = {.name = "Action", TEXTS = "name?", .fields[SHAPE_IS_OBJECT] = "args?"},
    [SHAPE_REPLY] = {.name = "Reply", TEXTS = "message detail", NUMBERS = "index"},
    [SHAPE_HEALTH] = {.name = "Health", TEXTS = "code"},
    [SHAPE_DOCUMENT] = {.name = "Document", TEXTS = "openapi",
        .fields[SHAPE_IS_OBJECT] = "info paths components",
        .fields[SHAPE_IS_OBJECTS] = "servers security"},
    [SHAPE_PYTHON_PACKAGE] = {.name = "PythonPackage", TEXTS = "file sha256"},

    [SHAPE_APPLICATION] = {.name = "Application",
        TEXTS = "name kind health owner url?",
        NUMBERS = "functions web_functions instances queued deployed_ms ends_in_ms?",
        BOOLS = "internal?"},
    [SHAPE_APPLICATION_FUNCTION] = {.name = "ApplicationFunction", .base = SHAPE_FUNCTION,
        TEXTS = "owner url?", NUMBERS = "deployed_ms"},
    [SHAPE_APPLICATION_REVISION] = {.name = "ApplicationRevision", .base = SHAPE_REVISION,
        TEXTS = "function"},
    [SHAPE_FUNCTION] = {.name = "Function",
        TEXTS = "name runtime revision health? application? lease?",
        NUMBERS = "index instances ready starting queued durable_queued durable_running dead "
                  "serving ends_in_ms?",
        BOOLS = "public? lease_detached? internal?"},
    [SHAPE_FUNCTION_WHOLE] = {.name = "FunctionWhole", .base = SHAPE_FUNCTION,
        TEXTS = "start? start_why? failed_revision? failed_why? serving_revision? rollout? "
                "trial? trial_why? failed_instance? scale_overrides? url? restart? "
                "start_notice? start_ports? snapshot_state? snapshot_why? "
                "stalled? stalled_why? fetch_node? fetch_source? "
                "restart_why? canary_revision? canary_share? deployed_with? " CALLS_FAIL_TEXTS,
        BOOLS = "calls_fail? start_needs_operator? start_evicted? trial_inherited? fetch_ahead?",
        NUMBERS = "failed_starts? package_bytes effective_min? effective_max? effective_buffer? "
                  "restarted_ms? load_us? fetch_bytes? fetched_bytes? fetch_bytes_per_second? "
                  "fetch_left_ms?",
        .manifest_keys = true},
    [SHAPE_REVISION] = {.name = "Revision", .states = "unknown untried failed started served",
        TEXTS = "revision state? by? rollback_by?", NUMBERS = "index time_ms rollback_ms?",
        BOOLS = "current canary? rolled_back? rollback_target?"},
    [SHAPE_SETTING] = {.name = "Setting", TEXTS = "key value", BOOLS = "sensitive"},
    [SHAPE_DIFFERENCE] = {.name = "Difference", TEXTS = "key change from to", BOOLS = "sensitive"},
    [SHAPE_CANARY_RELEASE] = {.name = "CanaryRelease",
        .states = "starting running held promoting rolling_back promoted rolled_back superseded",
        TEXTS = "function state revision old_revision current_revision share steps by ended_by "
                "cause reason error waits_for released_with? failed_instance?",
        NUMBERS = "id share_milli step began_ms moved_ms calls failures p50_us p99_us instances "
                  "old_calls old_failures old_p50_us old_p99_us old_instances",
        BOOLS = "open hold awaits_builder?"},
    [SHAPE_METRICS_TARGET] = {.name = "MetricsTarget",
        .fields[SHAPE_IS_TEXTS] = "targets", .fields[SHAPE_IS_OBJECT] = "labels"},
    [SHAPE_INSTANCE] = {.name = "Instance", .states = "starting ready stopping ended",
        TEXTS = "instance function node state revision origin origin_why sandbox? notice?",
        NUMBERS = "running concurrency connections? startup_us memory_bytes memory_peak_bytes "
                  "cpu_us gpus ends_in_ms?",
        BOOLS = "canary?"},

    [SHAPE_INVOCATION] = {.name = "Invocation",
        .states = "queued delayed running ending done dead canceled",
        TEXTS = "invocation function tenant state code message key node held? parent? "
                "parent_function? children? trace_id? sandbox? notice? schedule?",
        NUMBERS = "priority attempts crashes payload_bytes output_bytes created_ms not_before_ms "
                  "deadline_ms ended_ms expires_ms children_count? ends_in_ms? scheduled_ms?",
        BOOLS = "internal?"},
    [SHAPE_SANDBOX] = {.name = "Sandbox", .states = "waiting running ending",
        TEXTS = "invocation function tenant sandbox state instance node key saved subdirectory "
                "ports? notice? application? name? tags?",
        NUMBERS = "created_ms memory_bytes left_ms ends_in_ms?",
        BOOLS = "own internal?"},
    [SHAPE_OUTCOME] = {.name = "Outcome", .states = "unknown queued done dead canceled",
        TEXTS = "invocation function tenant state code message key node held blocked? "
                "output_base64? sandbox? instance? notice? stalled? stalled_why? revision? canary? "
                "ended_by? application? name? tags?",
        NUMBERS = "attempts crashes priority created_ms not_before_ms deadline_at_ms ended_ms "
                  "expires_ms run_us output_bytes output_parts? ends_in_ms? exit_code?",
        .fields[SHAPE_IS_TEXT_OR_NULL] = "output"},
    [SHAPE_SANDBOX_LABELS] = {.name = "SandboxLabels", TEXTS = "application? name? tags?"},
    [SHAPE_SAVE_STATE] = {.name = "SaveState", BOOLS = "done"},
    [SHAPE_SPAWNED] = {.name = "Spawned", TEXTS = "invocation", BOOLS = "existing"},
    [SHAPE_SPAWN_ITEM] = {.name = "SpawnItem",
        TEXTS = "payload? payload_base64?", .params = PARAMS_OF_SPAWN},
    [SHAPE_SPAWN_ITEM_ANSWER] = {.name = "SpawnItemAnswer",
        TEXTS = "code invocation? message? key?", NUMBERS = "retry_after_ms?", BOOLS = "existing?"},
    [SHAPE_SPAWNS] = {.name = "Spawns", .lists = {{"items", SHAPE_SPAWN_ITEM}}},
    [SHAPE_SPAWNS_ANSWER] = {.name = "SpawnsAnswer", .lists = {{"items", SHAPE_SPAWN_ITEM_ANSWER}}},
    [SHAPE_OUTCOMES] = {.name = "Outcomes",
        .fields[SHAPE_IS_TEXTS] = "ids", .params = PARAM_BIT(WAIT_MS)},
    [SHAPE_OUTCOME_ERROR] = {.name = "OutcomeError", TEXTS = "invocation code message"},
    [SHAPE_OUTCOMES_ANSWER] = {.name = "OutcomesAnswer", .fields[SHAPE_IS_TEXTS] = "pending",
        .lists = {{"items", SHAPE_OUTCOME}, {"errors", SHAPE_OUTCOME_ERROR}},
        TEXTS = "blocked? stalled? stalled_why?"},
    [SHAPE_RELEASES] = {.name = "Releases", .fields[SHAPE_IS_TEXTS] = "ids"},
    [SHAPE_RELEASES_ANSWER] = {.name = "ReleasesAnswer",
        .lists = {{"errors", SHAPE_OUTCOME_ERROR}}},

    [SHAPE_NODE] = {.name = "Node", .states = "joining ready cordoned draining suspect lost",
        TEXTS = "name state reason gpu_model build? pool? encryption? cells_why? disk_state? "
                "reserved_for?",
        NUMBERS = "instances cpu_millis cpu_reserved_millis cpu_used_millis memory_bytes "
                  "memory_reserved_bytes memory_used_bytes instances_left instances_forced "
                  "gpu_count instances_of_others?",
        BOOLS = "drained"},
    [SHAPE_NODE_WHOLE] = {.name = "NodeWhole", .base = SHAPE_NODE,
        TEXTS = "labels? walls? gvisor? gvisor_why? images_why? gpu_state? gpu_why? gpu_driver? "
                "label_sources? boot? gpu_cuda? encryption_why? plaintext? disk_why? "
                "directories? disk_path? gateways? egress_why? sentry? "
                "shared_volumes? python? writable_root_why?",
        NUMBERS = "load1_milli? psi_cpu_milli? psi_memory_milli? psi_io_milli? disk_free_bytes? "
                  "shared_volumes_bytes? shared_volumes_used_bytes? "
                  "disk_bytes? disk_reserved_bytes? disk_total_bytes? disk_floor_bytes? "
                  "disk_evictable_bytes? disk_code_bytes? disk_image_bytes? disk_snapshot_bytes? "
                  "disk_volume_bytes?",
        BOOLS = "egress? images? gpu_shared? writable_root?"},
    [SHAPE_CACHE] = {.name = "Cache",
        TEXTS = "name node used_by?", NUMBERS = "bytes used_bytes instances used_ms"},
    [SHAPE_VOLUME_USE] = {.name = "VolumeUse",
        TEXTS = "volume namespace function revision provided_by_filesystem", BOOLS = "writable"},
    [SHAPE_LABELS] = {.name = "Labels", .fields[SHAPE_IS_TEXTS] = "labels"},
    [SHAPE_GPU] = {.name = "Gpu",
        TEXTS = "node gpu uuid parent model mig_profile pci health why used_by dirty fix?",
        NUMBERS = "memory_bytes? memory_used_bytes? busy_percent? temperature_c? power_w? "
                  "processes? ecc_uncorrected? rows_remapped? pages_retired? xid_count? xid? "
                  "xid_time_ms? holders held_millis graphics_processes?",
        BOOLS = "mig simulated"},
    [SHAPE_POOL] = {.name = "Pool", .states = "ok no_runner backoff paused deleting",
        TEXTS = "name kind state gpu_model size_from problem",
        NUMBERS = "min max wanted machines ready booting leaving lost outdated cpu_millis "
                  "memory_bytes gpus"},
    [SHAPE_POOL_WHOLE] = {.name = "PoolWhole", .base = SHAPE_POOL,
        TEXTS = "spare directories labels options reserved_for?",
        NUMBERS = "boot_ms boot_max_ms idle_ms max_age_ms gpu_memory_bytes disk_bytes",
        BOOLS = "gvisor images egress boot_max_auto?"},
    [SHAPE_POOL_SETTINGS] = {.name = "PoolSettings",
        TEXTS = "kind? spare? gpu_model?",
        NUMBERS = "min? max? idle_ms? boot_max_ms? max_age_ms? cpu_millis? memory_bytes? gpus? "
                  "gpu_memory_bytes?",
        BOOLS = "gvisor? images? egress?", .fields[SHAPE_IS_TEXTS] = "labels? options?"},
    [SHAPE_MACHINE] = {.name = "Machine",
        .states = "wanted booting ready cordoned lost leaving removing stray",
        TEXTS = "name pool state id reason", NUMBERS = "age_ms instances",
        BOOLS = "outdated external"},
    [SHAPE_EXERCISE] = {.name = "Exercise",
        TEXTS = "name function state verdict last_run failing run by targets fault report why",
        NUMBERS = "since_ms until_ms ended_ms failed_ms step affected every_ms due_ms",
        BOOLS = "overdue platform_only scheduled"},
    [SHAPE_FINDING] = {.name = "Finding",
        .states = "open due_soon overdue excepted fixed withdrawn",
        TEXTS = "finding id advisory package namespace severity state installed fixed affects "
                "summary aliases scanner_severity rated_by rating_reason exception_by "
                "exception_reason",
        NUMBERS = "found_ms due_ms closed_ms rated_ms exception_until_ms missed_ms?",
        BOOLS = "late exploited"},
    [SHAPE_INVENTORY] = {.name = "Inventory",
        .states = "scanned partial not_scanned no_packages no_inventory",
        TEXTS = "subject kind name version namespace state inventory note",
        NUMBERS = "packages without_fix scanned_ms"},
    [SHAPE_VULN_STATUS] = {.name = "VulnStatus", TEXTS = "scanner scanned_by",
        NUMBERS = "scanned_ms open due_soon overdue excepted without_fix without_inventory "
                  "not_scanned partial? forgotten critical_ms high_ms medium_ms low_ms"},
    [SHAPE_ISOLATION] = {.name = "Isolation",
        TEXTS = "node isolation checks failed why node_state",
        NUMBERS = "held breached not_applicable not_run off time_ms round interval_ms",
        BOOLS = "passed_recently?"},
    [SHAPE_SCHEDULER] = {.name = "Scheduler",
        TEXTS = "name address role skep build? web_builds? protocol cluster_version_why "
                "gateways? work_hold access_mode? cluster_id? log? storage? storage_why? "
                "single_points? single_points_why? architecture?",
        NUMBERS = "term commit_index applied_index cluster_version cluster_version_possible "
                  "complete_index? chunks_missing? chunks_lost? payloads_missing? payloads_lost? "
                  "disk_free_bytes? disk_total_bytes? oldest_agent_version?",
        BOOLS = "leader connected answered encrypted? bootstrapping? has_code?"},
    [SHAPE_BACKUP] = {.name = "Backup",
        TEXTS = "name time payloads", NUMBERS = "time_ms index bytes"},
    [SHAPE_BACKUP_SCHEDULE] = {.name = "BackupSchedule",
        TEXTS = "to payloads endpoint region credentials source set_by failure old_versions? "
                "endpoint_ca_file?",
        NUMBERS = "every_ms keep stored_ms overdue_at_ms", BOOLS = "active endpoint_ca?"},
    [SHAPE_WHY] = {.name = "Decision",
        TEXTS = "subject decision function? kind? fits? checks? checks_lasting? nodes? node? pool? "
                "rule?",
        NUMBERS = "time_ms times? first_ms? nodes_count? waiting_ms? machines? ready? booting? "
                  "leaving? wanted? min? max? busy? backlog? waiting? reserved? spare_milli? "
                  "boot_ms? growth_milli? load_milli? prepared_milli? needed? lacking? spare? "
                  "refused? kept? kept_left_ms? idle_ms?"},
    [SHAPE_ALERT] = {.name = "Alert",
        TEXTS = "alert kind object text command taken_by", NUMBERS = "since_ms count taken_ms"},
    [SHAPE_GATEWAY] = {.name = "Gateway", .states = "ready away lost", TEXTS = "name state"},
    [SHAPE_SINGLE_POINT] = {.name = "SinglePoint", TEXTS = "machine kind what remedy"},
    [SHAPE_WEBHOOK] = {.name = "Webhook", .states = "unset untried ok failing withheld paused",
        TEXTS = "name state why set_by", NUMBERS = "accepted_ms queued set_ms", BOOLS = "ca"},
    [SHAPE_ENCRYPTION] = {.name = "Encryption",
        TEXTS = "kind name state detail phi? method?",
        NUMBERS = "key? since_ms? chunks? chunks_unencrypted? chunks_old_key?",
        BOOLS = "encrypted required?"},
    [SHAPE_DOMAIN] = {.name = "Domain",
        TEXTS = "name namespace", NUMBERS = "functions expires_ms changed_ms",
        BOOLS = "certificate"},
    [SHAPE_DOMAIN_SETTINGS] = {.name = "DomainSettings", TEXTS = "namespace? certificate? key?"},
    [SHAPE_RECENT] = {.name = "Recent",
        NUMBERS = "time_ms span_ms seen_ms? calls? failures? queued? instances? cold_starts? "
                  "p50_us? p99_us? http_2xx? http_3xx? http_4xx? http_5xx? http_p50_us? "
                  "http_p99_us? cpu_used_millis? cpu_reserved_millis? memory_used_bytes? "
                  "memory_reserved_bytes? gpu_busy_millis? gpu_reserved_millis? "
                  "gpu_memory_used_bytes? range_p50_us? range_p99_us? range_http_p50_us? "
                  "range_http_p99_us?"},
    [SHAPE_FAILURE] = {.name = "Failure",
        TEXTS = "function invocation code message revision instance node trace_id",
        NUMBERS = "time_ms attempt http_status duration_us count", BOOLS = "durable"},
    [SHAPE_ATTEMPT] = {.name = "Attempt", .states = "running done failed lost canceled unknown",
        TEXTS = "state code message node instance revision",
        NUMBERS = "attempt started_ms ended_ms"},
    [SHAPE_FUNCTION_CHANGE] = {.name = "FunctionChange",
        TEXTS = "function action revision by", NUMBERS = "time_ms", BOOLS = "internal?"},
    [SHAPE_SCHEDULE] = {.name = "Schedule",
        TEXTS = "function schedule cron timezone overlap", NUMBERS = "last_ms next_ms catch_up"},
    [SHAPE_STATUS] = {.name = "Status", .states = "ok no_leader unreachable",
        TEXTS = "cluster state leader? context? login_url?",
        .fields[SHAPE_IS_OBJECTS] = "schedulers?"},
    [SHAPE_RECENT_FUNCTION] = {.name = "RecentFunction",
        TEXTS = "name trend failed_code start_why " CALLS_FAIL_TEXTS,
        NUMBERS = "calls failures cold_starts p50_us p99_us lately_ms lately_calls lately_failures "
                  "failed_ms scale_max durable_waiting no_room_ms",
        BOOLS = "start_fails never_fits calls_fail?"},
    [SHAPE_NAMESPACE] = {.name = "Namespace",
        TEXTS = "namespace owners opened? nodes?", BOOLS = "private? gvisor? confined?",
        NUMBERS = "functions created_ms weight? share_percent? fair_share_percent? "
                  "cpu_reserved_millis? cpu_quota_millis? memory_reserved_bytes? "
                  "memory_quota_bytes? gpu_reserved_millis? gpu_quota_millis? opened_ms? "
                  "cpu_requested_millis?"},
    [SHAPE_AUDIT] = {.name = "AuditRecord",
        TEXTS = "who serial address action object detail code",
        NUMBERS = "number time_ms index count"},
    [SHAPE_REVIEW] = {.name = "Review",
        TEXTS = "id kind user role scope by reason reviewed_by",
        NUMBERS = "created_ms until_ms used_ms reviewed_ms due_ms",
        BOOLS = "self_reviewed overdue"},
    [SHAPE_USAGE] = {.name = "Usage", TEXTS = "resource", NUMBERS = "used limit"},
    [SHAPE_MONTHLY_USAGE] = {.name = "MonthlyUsage",
        TEXTS = "id month namespace? function? pool?", BOOLS = "deleted?",
        NUMBERS = "namespace_created_ms? calls cpu_reserved_ms cpu_used_ms gpu_reserved_ms "
                  "gpu_used_ms memory_reserved_mib_seconds memory_used_mib_seconds machine_ms?"},
    [SHAPE_WHOAMI] = {.name = "Whoami", .states = "active suspended revoked",
        TEXTS = "user kind state roles mode login_strength?", NUMBERS = "seen_ms login_until_ms?",
        BOOLS = "audit_by_namespace? personal_token?"},
    [SHAPE_LOGIN_WISH] = {.name = "LoginWish", TEXTS = "redirect? host?"},
    [SHAPE_LOGIN] = {.name = "Login", TEXTS = "url state verifier", NUMBERS = "port"},
    [SHAPE_LOGIN_CODE] = {.name = "LoginCode", TEXTS = "code verifier redirect? host? proof?"},
    [SHAPE_LOGIN_TOKEN] = {.name = "LoginToken", TEXTS = "user cluster token? url?",
        NUMBERS = "until_ms"},

    [SHAPE_LINE] = {.name = "Line",
        TEXTS = "function? instance node text end?", NUMBERS = "attempt?",
        .fields[SHAPE_IS_TEXT_OR_NULL] = "time"},
    [SHAPE_EVENT] = {.name = "Event", TEXTS = "code", BOOLS = "reset more",
        .fields[SHAPE_IS_OBJECTS] = "put", .fields[SHAPE_IS_TEXTS] = "gone"},
};
/* clang-format on */
