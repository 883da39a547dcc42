/* The cluster's settings, and the values that each takes. Pure.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_STATE_SETTINGS_H
#define SCHEDULER_STATE_SETTINGS_H

#include "common/function/egress_rule.h"
#include "common/function/manifest_limits.h"
#include "common/ids.h"
#include "common/status.h"
#include "common/units.h"

/* While it has a value, a short reason, no durable work starts and no schedule fires. */
#define HOLD_SETTING "work.hold"
#define HOLD_FREE "`skep setting set " HOLD_SETTING " \"\"`"
enum { HOLD_BYTES_MAX = 120 };

/* How nodes with GPUs are filled: room (the default), fgd or best-fit. */
#define POLICY_SETTING "placement.policy"

/* How long a function waits for its share before durable attempts of other namespaces are
 * interrupted for it. Unset: they never are. */
#define RECLAIM_SETTING "placement.reclaim_after"
enum { RECLAIM_MS_MIN = 1000, RECLAIM_MS_MAX = 7 * 24 * 3600 * 1000 };
enum { NAMESPACE_WEIGHT_MAX = 1000 };

/* The machines of node pools that were added before this date are replaced. */
#define REPLACE_SETTING "pools.replace_before"

/* How long records of the audit log are kept, and how often its head is signed. */
#define AUDIT_KEEP_SETTING "audit.keep"
constexpr uint64_t AUDIT_KEEP_MS = UINT64_C(9600) * 3600 * 1000;
constexpr uint64_t AUDIT_KEEP_MS_MIN = UINT64_C(720) * 3600 * 1000;
#define AUDIT_SIGN_SETTING "audit.sign_every"
enum {
    AUDIT_SIGN_MS = 3600 * 1000,
    AUDIT_SIGN_MS_MIN = 1000,
    AUDIT_SIGN_MS_MAX = 24 * 3600 * 1000
};

/* The beginnings of the keys that name a namespace or a tenant: namespace.shop.queued. */
#define NAMESPACE_SETTINGS "namespace."
#define TENANT_SETTINGS "tenant."
/* The same of the defaults for all namespaces. namespace.default is the namespace default. */
#define NAMESPACES_SETTINGS "namespaces."

/* Whether the key is PREFIX NAME.WORD, and the name. Names may have dots. */
bool setting_subject(const char *key, const char *prefix, struct name *out);
/* Whether the key is namespace.NAME.WORD for that word, and the name. */
bool setting_of_namespace(const char *key, const char *word, struct name *space);
/* Whether the key is namespace.NAME.nodes or .confined. A change also takes node.change. */
bool setting_reserves_nodes(const char *key);

/* The last word of namespace.NAME.egress and namespaces.egress: egress_ceiling.h. */
#define EGRESS_WORD "egress"

/* journal or node: whether logs also go to the nodes' journals (log_export.h). */
#define LOGS_SETTING "namespaces.logs"
/* Whether the key is namespace.NAME.logs, and the name. */
bool setting_logs_subject(const char *key, struct name *space);

/* Backups before this date belong to an earlier cluster, and are never deleted. */
#define BACKUP_SINCE_SETTING "backup.since"
/* When the last scheduled backup was made and by which scheduler: "2027-01-31T08:30:00Z s1". The
 * leader sets it. */
#define BACKUP_STORED_SETTING "backup.stored"
/* The parent of the default hosts, for each skep-web whose web.yaml has none. */
#define FUNCTIONS_DOMAIN_SETTING "functions.domain"
/* The ports that web functions get while there is no such domain: values/port_table.h. */
#define FUNCTIONS_PORTS_SETTING "functions.ports"
/* Further names, wildcards and addresses that the CA signs for gateways, as a comma list. */
#define GATEWAY_NAMES_SETTING "gateways.names"
/* gateway.NAME.names: the same for one gateway. */
#define GATEWAY_SETTINGS "gateway."
#define GATEWAY_OWN_NAMES_FORMAT GATEWAY_SETTINGS "%s.names"
/* The domain in a web.yaml and its skep-web: "fn.example.com w1". The leader sets it, and a restore
 * makes it the setting above. */
#define GATEWAY_DOMAIN_SETTING "functions.gateway_domain"
/* How many voting schedulers the alert no_redundancy expects. */
#define SCHEDULERS_EXPECTED_SETTING "schedulers.expected"
/* How long a scheduler that is told to stop waits for running calls. The unit's TimeoutStopSec is
 * above the maximum. */
#define STOP_TIMEOUT_SETTING "schedulers.stop_timeout"
/* yes or no: functions with data_class phi stay where everything is encrypted at rest. */
#define SEAL_SETTING "seal.required"
/* yes or no: exercises.h. */
#define EXERCISES_SETTING "exercises.allowed"
#define REVIEW_SETTING "access.review_every"
#define STOP_TIMEOUT_DEFAULT "5m"
enum { STOP_TIMEOUT_MS_MAX = 3600 * 1000 };
/* With a severity behind it: the time to fix a finding (vulns.h). */
#define VULN_SETTINGS "vuln."
#define VULN_SCAN_SETTING "vuln.scan_every"
/* A date that is further ahead is in the future, not an effect of clock skew. */
enum { SETTING_FUTURE_MS_MAX = 60 * 1000 };

/* Whether the setting decides how, or how long, data or audit records are kept. Changing or
 * removing such a setting also takes the permission access.change. */
bool setting_guards_retention(const char *key);
/* Refuses a date in the future for a value that setting_check accepts. INVALID. */
struct status setting_check_date(const char *key, const char *value, uint64_t now_ms,
                                 struct errmsg *msg);
/* Reads a value of BACKUP_STORED_SETTING, and returns the scheduler's name in it; NULL for any
 * other text. */
const char *setting_backup_stored(const char *value, uint64_t *made_ms);

/* Checks a setting before it is set. INVALID, with the list of keys, or with the key and its
 * values. An empty value removes a setting, whatever its key. */
struct status setting_check(const char *key, const char *value, struct errmsg *msg);

/* Every key, with NAME in place of a name; NULL after the last. */
const char *setting_key(size_t at);
/* What holds while the key is not set, for display: a value, "", or one of the words auto, never
 * and unlimited. INVALID, with the list of keys. */
struct status setting_default(const char *key, const char **out, struct errmsg *msg);

/* The value as it is stored: amounts in a form that schedulers of every version read, in out; other
 * texts as they are. */
const char *setting_written(const char *key, const char *value, char out[UNIT_STRING_BYTES]);

/* Reads a duration; 0 for any other text. */
uint64_t setting_duration_ms(const char *value);
/* Reads a tenant's number, or a rate a second; 0 for any other text. */
double setting_number(const char *value);

struct arena;
struct function_spec;

struct setting_egress {
    char rules[MANIFEST_EGRESS_MAX][EGRESS_RULE_BYTES]; /* in their canonical form */
    size_t count;
};
/* The value of a setting for egress: none, or rules between commas or spaces. INVALID. */
struct status setting_egress_parse(const char *value, struct setting_egress *out,
                                   struct errmsg *msg);
/* Whether the function has `network.egress: default`. */
bool setting_egress_is_wanted(const struct function_spec *spec);
/* Replaces that word with the rules of such a value, which are put into the arena. INVALID. */
struct status setting_egress_apply(const char *value, struct arena *a, struct function_spec *spec,
                                   struct errmsg *msg);

#endif
