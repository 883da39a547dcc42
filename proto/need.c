/* A walker a type: it notes the type's own version, then each later field that is set, then looks
 * into the nested parts. Types without anything later below them cost nothing: the compiler sees
 * that their walkers do nothing.
 *
 * The build generates these macros from the options in skep.proto:
 *
 *     SINCE_TYPES(T)       T(type, version, "name") for each replicated type, nested types first
 *     SINCE_FIELDS(F, L)   F(KIND, type, field, version, "name") for each field that was added to
 *                          its type later, or L(type, field, version, "name") if it is a list */
#include "proto/need.h"

#include "proto/skep.since.h"
#include "proto/version.h"

#include <assert.h>
#include <string.h>

enum { NAMESPACES_SINCE = 5, INTERNET_SINCE = 9, LOGIN_URL_SINCE = 15 };
enum { DEFAULT_EGRESS_SINCE = 20, BATCH_AT_URL_SINCE = 20 };
enum { EXERCISE_OUTCOME_SINCE = 20, EXERCISE_CHANGE_LAST_OF_7 = 7 };
enum { ENTRY_POINT_JOB_SINCE = 21, IMAGE_PATH_VOLUME_SINCE = 21 };
enum { GATEWAY_NAMES_SINCE = 21 };
enum { SIZES_BY_GPUS_SINCE = 21, SIZES_OMITTED_ALL_OF_20 = (1 << 10) - 1 };

/* The versions of the settings that do harm if a leader of an earlier build ignores them. */
/* clang-format off */
#define SINCE_SETTINGS(S)                                                                          \
    S("work.hold", 3) S("placement.policy", 4) S("retention.payloads", 5)                          \
    S("namespaces.queued", 6) S("namespaces.running", 6) S("placement.reclaim_after", 7)    \
    S("exercises.allowed", 7) S("seal.required", 8) \
    S("access.review_every", 8) S("namespaces.images", 8) S("vuln.critical", 8) S("vuln.high", 8)  \
    S("vuln.medium", 8) S("vuln.low", 8) S("vuln.scan_every", 8) S("functions.domain", 11) \
    S("calls.offline_for", 16) S("namespaces.logs", 16) S("volumes.shared", 17) \
    S("images.builder", 19) S("sandboxes.domain", 20) S("namespaces.egress", 20) \
    S("gpu.names", 20) S("volumes.size", 21) S("cluster.architecture", 21)
/* The same for the last word of namespace.NAME.WORD. */
#define SINCE_NAMESPACE_SETTINGS(S)                                                                \
    S(".weight", 7, QUOTA) S(".cpu", 7, QUOTA) S(".memory", 7, QUOTA) S(".gpus", 7, QUOTA)         \
    S(".images", 8, QUOTA) S(".logs", 16, "a log setting of a namespace")                          \
    S(".nodes", 20, "a reservation of nodes") S(".confined", 20, "a confined namespace")           \
    S(".egress", 20, "a ceiling for egress")
#define QUOTA "a weight or quota of a namespace"
/* clang-format on */

static void note(struct need *n, uint32_t version, const char *what)
{
    if (version > n->version) {
        *n = (struct need){.version = version, .what = what};
    }
}

/* ---- Is a later field set? A function a row. ---- */

#define IS_SET_U32(value) ((value) != 0)
#define IS_SET_U64(value) ((value) != 0)
#define IS_SET_BOOL(value) (value)
#define IS_SET_STR(value) ((value) != NULL && (value)[0] != '\0')
#define IS_SET_BYTES(value) ((value).size > 0)
#define IS_SET_ID(value) (!id_is_zero(value))
#define IS_SET_DIGEST(value) (!digest_is_zero(&(value)))
#define SINCE_IS_SET_F(kind, type, field, since, name)                                             \
    static bool has_##type##_##field(const void *part)                                             \
    {                                                                                              \
        const struct type *m = part;                                                               \
        return IS_SET_##kind(m->field);                                                            \
    }
#define SINCE_IS_SET_L(type, field, since, name)                                                   \
    static bool has_##type##_##field(const void *part)                                             \
    {                                                                                              \
        const struct type *m = part;                                                               \
        return m->field##_count > 0;                                                               \
    }
SINCE_FIELDS(SINCE_IS_SET_F, SINCE_IS_SET_L)

/* ---- Walkers. ---- */

enum part {
#define SINCE_PART(type, since, name) PART_##type,
    SINCE_TYPES(SINCE_PART)
};

/* An earlier build refuses a function's name with a namespace. */
static inline void need_name(enum part part, const void *m, struct need *n)
{
    const char *name = part == PART_function_spec ? ((const struct function_spec *)m)->name
                       : part == PART_state_job   ? ((const struct state_job *)m)->function
                                                  : NULL;
    if (name != NULL && strchr(name, '/') != NULL) {
        note(n, NAMESPACES_SINCE, "a function in a namespace");
    }
}

/* An earlier build refuses these words among the egress rules. */
static inline void need_egress(enum part part, const void *m, struct need *n)
{
    const struct function_spec *spec = part == PART_function_spec ? m : NULL;
    for (size_t i = 0; spec != NULL && i < spec->egress_count; i++) {
        if (IS_SET_STR(spec->egress[i].text) && strcmp(spec->egress[i].text, "internet") == 0) {
            note(n, INTERNET_SINCE, "egress: internet");
        } else if (IS_SET_STR(spec->egress[i].text) &&
                   strcmp(spec->egress[i].text, "default") == 0) {
            note(n, DEFAULT_EGRESS_SINCE, "egress: default");
        }
    }
}

/* An earlier build does not know the later changes of an exercise's record. */
static inline void need_exercise(enum part part, const void *m, struct need *n)
{
    if (part == PART_command_exercise &&
        ((const struct command_exercise *)m)->change > EXERCISE_CHANGE_LAST_OF_7) {
        note(n, EXERCISE_OUTCOME_SINCE, "the outcome of an exercise");
    }
}

/* An earlier runner would give the handler whole HTTP requests. */
static inline void need_batch(enum part part, const void *m, struct need *n)
{
    const struct function_spec *spec = part == PART_function_spec ? m : NULL;
    if (spec != NULL && spec->web && spec->batch_max > 0) {
        note(n, BATCH_AT_URL_SINCE, "batch with web");
    }
}

/* An earlier scheduler refuses the later bits of sizes_omitted. */
static inline void need_sizes(enum part part, const void *m, struct need *n)
{
    const struct function_spec *spec = part == PART_function_spec ? m : NULL;
    if (spec != NULL && spec->sizes_omitted > SIZES_OMITTED_ALL_OF_20) {
        note(n, SIZES_BY_GPUS_SINCE, "sizes that follow the GPUs");
    }
}

/* An earlier scheduler refuses a command without words. */
static inline void need_job(enum part part, const void *m, struct need *n)
{
    const struct function_spec *spec = part == PART_function_spec ? m : NULL;
    if (spec != NULL && spec->command_count == 0 && IS_SET_STR(spec->image) &&
        IS_SET_STR(spec->runtime) && strcmp(spec->runtime, "command") == 0) {
        note(n, ENTRY_POINT_JOB_SINCE, "an image's entry point as a job");
    }
}

/* An earlier scheduler refuses these paths. */
static inline void need_volume_paths(enum part part, const void *m, struct need *n)
{
    const struct function_spec *spec = part == PART_function_spec ? m : NULL;
    for (size_t i = 0; spec != NULL && i < spec->volumes_count; i++) {
        const char *path = IS_SET_STR(spec->volumes[i].path) ? spec->volumes[i].path : "";
        if (strncmp(path, "/etc/", strlen("/etc/")) == 0 ||
            strncmp(path, "/usr/", strlen("/usr/")) == 0) {
            note(n, IMAGE_PATH_VOLUME_SINCE, "a volume below /etc or /usr");
        }
    }
}

/* THIS is the walker's own type. */
#define SINCE_NOTE_F(kind, type, field, since, name)                                               \
    if ((int)PART_##type == (int)THIS && has_##type##_##field(m)) {                                \
        note(n, since, name);                                                                      \
    }
#define SINCE_NOTE_L(type, field, since, name) SINCE_NOTE_F(, type, field, since, name)

#define ROW_WALK_F(kind, name)
#define ROW_WALK_L(type, name)                                                                     \
    for (size_t i = 0; i < m->name##_count; i++) {                                                 \
        need_##type(&m->name[i], n);                                                               \
    }
#define ROW_WALK_M(type, name)                                                                     \
    if (m->name != NULL) {                                                                         \
        need_##type(m->name, n);                                                                   \
    }

#define SINCE_WALKER(type, since, name)                                                            \
    static void need_##type(const struct type *m, struct need *n)                                  \
    {                                                                                              \
        enum { THIS = PART_##type };                                                               \
        note(n, since, name);                                                                      \
        need_name(PART_##type, m, n);                                                              \
        need_egress(PART_##type, m, n);                                                            \
        need_exercise(PART_##type, m, n);                                                          \
        need_batch(PART_##type, m, n);                                                             \
        need_job(PART_##type, m, n);                                                               \
        need_volume_paths(PART_##type, m, n);                                                      \
        need_sizes(PART_##type, m, n);                                                             \
        SINCE_FIELDS(SINCE_NOTE_F, SINCE_NOTE_L)                                                   \
        FIELDS_##type(ROW_WALK_F, ROW_WALK_L, ROW_WALK_M)                                          \
    }
SINCE_TYPES(SINCE_WALKER)

/* ---- Whole ones. ---- */

/* Removing one needs nothing. */
static void need_setting(const struct command_setting *m, struct need *n)
{
#define SETTING_NOTE(name, since)                                                                  \
    static_assert((since) <= VERSION_LATEST, "raise VERSION_LATEST");                              \
    if (IS_SET_STR(m->value) && strcmp(m->key, name) == 0) {                                       \
        note(n, since, name);                                                                      \
    }
    SINCE_SETTINGS(SETTING_NOTE)
    if (IS_SET_STR(m->value) && strncmp(m->key, "gateway.", strlen("gateway.")) == 0) {
        note(n, GATEWAY_NAMES_SINCE, "a setting of one gateway");
    }
    if (IS_SET_STR(m->value) && strncmp(m->key, "namespace.", strlen("namespace.")) == 0) {
        note(n, NAMESPACES_SINCE, "a limit of a namespace");
#define WORD_NOTE(word, since, name)                                                               \
    if (strcmp(strrchr(m->key, '.'), word) == 0) {                                                 \
        note(n, since, name);                                                                      \
    }
        SINCE_NAMESPACE_SETTINGS(WORD_NOTE)
    }
}

static void need_sso_options(const struct command_sso_set *m, struct need *n)
{
    for (size_t i = 0; i < m->options_count; i++) {
        if (IS_SET_STR(m->options[i].key) && strcmp(m->options[i].key, "url") == 0) {
            note(n, LOGIN_URL_SINCE, "a login through skep-web");
        }
    }
}

struct need command_need(const struct command *c)
{
    struct need n = {.version = 1, .what = ""};
    switch (c->type) {
#define ROW_CASE(type, camel, upper)                                                               \
    case upper:                                                                                    \
        need_##type(&c->type, &n);                                                                 \
        break;
        COMMANDS(ROW_CASE)
#undef ROW_CASE
    case COMMAND_NONE:
    case COMMAND_TYPE_COUNT_:
        break;
    }
    if (c->type == COMMAND_CLUSTER_VERSION) { /* Who applies it reads that version from then on. */
        note(&n, c->command_cluster_version.version, "a change of the cluster's version");
    } else if (c->type == COMMAND_SETTING) {
        need_setting(&c->command_setting, &n);
    } else if (c->type == COMMAND_SSO_SET) {
        need_sso_options(&c->command_sso_set, &n);
    }
    return n;
}

struct need state_need(const struct state *s)
{
    struct need n = {.version = 1, .what = ""};
    need_state(s, &n);
    note(&n, s->cluster_version, "the cluster's version");
    return n;
}

#define WHOLE(type)                                                                                \
    struct need type##_need(const struct type *m)                                                  \
    {                                                                                              \
        struct need n = {.version = 1, .what = ""};                                                \
        need_##type(m, &n);                                                                        \
        return n;                                                                                  \
    }
WHOLE(state_job)
WHOLE(function_spec)
