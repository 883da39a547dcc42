#include "cli/exercise/exercise_source.h"

#include "common/formats/yamldoc.h"
#include "common/mem.h"
#include "common/nearest.h"

#include <glob.h>
#include <libgen.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define OWN_DIRECTORY "/etc/skep/exercises"
#define SUFFIX ".yaml"

/* The operator's files, then the shipped files. An installation and a build tree both keep these
 * beside the directory of the programs. */
static void files_find(glob_t *files)
{
    char program[PATH_MAX] = "", pattern[PATH_MAX + 64];
    *files = (glob_t){.gl_pathc = 0};
    (void)glob(OWN_DIRECTORY "/*" SUFFIX, 0, nullptr, files);
    if (readlink("/proc/self/exe", program, sizeof program - 1) > 0) {
        (void)snprintf(pattern, sizeof pattern, "%s/share/skep/exercises/*" SUFFIX,
                       dirname(dirname(program)));
        (void)glob(pattern, files->gl_pathc > 0 ? GLOB_APPEND : 0, nullptr, files);
    }
}

static const char *name_of(struct arena *a, const char *path)
{
    const char *file = strrchr(path, '/') + 1;
    return mem_must(arena_text(a, file, strlen(file) - strlen(SUFFIX)));
}

static int name_compare(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

const char **exercise_names(struct arena *a)
{
    glob_t files;
    files_find(&files);
    const char **names = mem_must(arena_zalloc(a, files.gl_pathc + 1, sizeof *names));
    for (size_t i = 0; i < files.gl_pathc; i++) {
        names[i] = name_of(a, files.gl_pathv[i]);
    }
    qsort(names, files.gl_pathc, sizeof *names, name_compare);
    size_t count = 0;
    for (size_t i = 0; i < files.gl_pathc; i++) {
        if (count == 0 || strcmp(names[count - 1], names[i]) != 0) {
            names[count++] = names[i];
        }
    }
    names[count] = nullptr;
    globfree(&files);
    return names;
}

static struct status path_find(struct arena *a, const char *word, const char **path,
                               struct errmsg *msg)
{
    const char *dot = strrchr(word, '.');
    *path = word;
    if (strchr(word, '/') != nullptr ||
        (dot != nullptr && (strcmp(dot, SUFFIX) == 0 || strcmp(dot, ".yml") == 0))) {
        return status_ok();
    }
    glob_t files;
    struct nearest near = nearest_to(word);
    files_find(&files);
    for (size_t i = 0; i < files.gl_pathc && *path == word; i++) {
        const char *file = files.gl_pathv[i], *name = name_of(a, file);
        nearest_offer(&near, name);
        *path = strcmp(name, word) == 0 ? mem_must(arena_text(a, file, strlen(file))) : word;
    }
    globfree(&files);
    if (*path != word || access(word, F_OK) == 0) {
        return status_ok();
    }
    return near.name[0] != '\0'
               ? status_fail(msg, STATUS_INVALID, "no exercise is named %.80s; did you mean %s?",
                             word, near.name)
               : status_fail(msg, STATUS_INVALID,
                             "no exercise is named %.80s; see skep exercise list", word);
}

struct status exercise_load(struct exercise *e, const char *word, struct errmsg *msg)
{
    const char *path;
    struct buffer text = {};
    TRY(path_find(&e->arena, word, &path, msg));
    struct status s = input_read(path, YAMLDOC_BYTES_MAX, &text, msg);
    if (status_is_ok(s)) {
        s = exercise_parse(e, path, bytes_of(text.data, text.size), msg);
    }
    buffer_close(&text);
    return s;
}

/* ---- Options ---- */

static struct status unused(const struct exercise *e, const char *option, const char *lacking,
                            struct errmsg *msg)
{
    return status_fail(msg, STATUS_INVALID, "%s: no step of %s has %s", option, e->name, lacking);
}

/* The function's node replaces the nodes that the file names, and its zone the file's zone. */
static struct status aim_set(struct exercise *e, const char *function, struct errmsg *msg)
{
    for (struct exercise_step *s = e->steps; s < e->steps + e->steps_count; s++) {
        s->on.function = s->fault != STEP_WAIT ? function : nullptr;
        s->on.any_nodes += s->on.nodes_count > 0 && s->on.any_nodes + s->on.share_nodes == 0;
        s->on.nodes_count = 0;
        s->on.label_value = nullptr;
        s->on.any_host = s->on.any_host || s->on.hosts_count > 0;
        s->on.hosts_count = 0;
    }
    return e->steps_count > 0 ? status_ok() : unused(e, "--function", "a fault", msg);
}

/* With only faults of calls, the function's own callers replace the load, so that its authors need
 * no other permission. */
static struct status function_set(struct exercise *e, const char *given, struct errmsg *msg)
{
    const char *function = qname_strip_default(given);
    struct name checked;
    size_t others = 0, criteria = 0;
    TRY(qname_parse("--function", function, strlen(function), &checked, msg));
    if (exercise_function(e) == nullptr) {
        return aim_set(e, function, msg);
    }
    for (struct exercise_step *s = e->steps; s < e->steps + e->steps_count; s++) {
        s->on.function = step_hits_function(s) ? function : s->on.function;
        others += !step_hits_function(s) && s->fault != STEP_WAIT;
    }
    if (others > 0) {
        return status_ok();
    }
    e->load.spawns_milli = e->load.calls_milli = e->load.web_milli = 0;
    e->abort.silent_ms.set = false;
    for (enum criterion c = 0; c < CRITERIA_COUNT; c++) {
        e->criteria[c].set = e->criteria[c].set && !criterion_needs_load(c);
        criteria += e->criteria[c].set;
    }
    return criteria > 0 ? status_ok()
                        : status_fail(msg, STATUS_INVALID,
                                      "--function: %s needs the criterion dead, as the others "
                                      "measure the probe function",
                                      e->name);
}

static struct status node_set(struct exercise *e, const char *node, struct errmsg *msg)
{
    bool used = false;
    for (size_t i = 0; i < e->steps_count; i++) {
        struct exercise_step *s = &e->steps[i];
        if (s->on.any_nodes + s->on.share_nodes + s->on.nodes_count > 0) {
            s->on.any_nodes = s->on.share_nodes = 0;
            s->on.nodes[0] = node;
            s->on.nodes_count = 1;
            used = true;
        }
    }
    return used ? status_ok() : unused(e, "--node", "the selector node or nodes", msg);
}

static struct status host_set(struct exercise *e, const char *host, struct errmsg *msg)
{
    bool used = false;
    for (struct exercise_step *s = e->steps; s < e->steps + e->steps_count; s++) {
        if (s->on.any_host || s->on.hosts_count > 0) {
            s->on.any_host = false;
            s->on.hosts[0] = host;
            s->on.hosts_count = 1;
            used = true;
        }
    }
    return used ? status_ok() : unused(e, "--host", "the selector host", msg);
}

static struct status gateway_set(struct exercise *e, const char *gateway, struct errmsg *msg)
{
    bool used = false;
    for (struct exercise_step *s = e->steps; s < e->steps + e->steps_count; s++) {
        if (s->on.any_gateway || s->on.gateways_count > 0) {
            s->on.any_gateway = false;
            s->on.gateways[0] = gateway;
            s->on.gateways_count = 1;
            used = true;
        }
    }
    return used ? status_ok() : unused(e, "--gateway", "the selector gateway", msg);
}

static struct status zone_set(struct exercise *e, const char *zone, struct errmsg *msg)
{
    bool used = false;
    for (size_t i = 0; i < e->steps_count; i++) {
        struct exercise_step *s = &e->steps[i];
        if (s->on.label_key != nullptr) {
            s->on.label_value = zone;
            used = true;
        }
    }
    return used ? status_ok() : unused(e, "--zone", "the selector label", msg);
}

static struct status share_set(struct exercise *e, const char *text, struct errmsg *msg)
{
    uint64_t share = 0;
    bool used = false;
    struct status parsed = share_parse(text, &share, msg);
    if (!status_is_ok(parsed)) {
        return status_prefix(msg, parsed, "--share");
    }
    if (share < SHARE_WHOLE / 1000) {
        return status_fail(msg, STATUS_INVALID, "--share: must be at least 0.1%%");
    }
    for (size_t i = 0; i < e->steps_count; i++) {
        struct exercise_step *s = &e->steps[i];
        uint64_t *field = step_hits_function(s) ? &s->share : &s->on.share_nodes;
        used = used || *field > 0;
        *field = *field > 0 ? share : 0;
    }
    return used ? status_ok() : unused(e, "--share", "a share of calls or nodes", msg);
}

static struct status scale_set(struct exercise *e, const char *text, struct errmsg *msg)
{
    uint64_t milli;
    if (!status_is_ok(unit_parse(UNIT_FACTOR, text, strlen(text), &milli, nullptr)) || milli == 0 ||
        milli > 1000) {
        return status_fail(msg, STATUS_INVALID, "--scale: expected a factor from 0.001 to 1");
    }
    e->load.before_ms = e->load.before_ms * milli / 1000;
    e->load.after_ms = e->load.after_ms * milli / 1000;
    for (size_t i = 0; i < e->steps_count; i++) {
        struct exercise_step *s = &e->steps[i];
        s->hold_ms = s->fault == STEP_WAIT ? s->hold_ms : (s->hold_ms * milli + 999) / 1000;
    }
    return e->steps_count > 0 ? status_ok() : unused(e, "--scale", "a duration", msg);
}

static struct status checks_set(struct exercise *e, const char *commands, struct errmsg *msg)
{
    static const char separator[] = {OPTION_SEPARATOR, '\0'};
    char *rest = mem_must(arena_text(&e->arena, commands, strlen(commands)));
    while (rest != nullptr) {
        char name[32];
        (void)snprintf(name, sizeof name, "check-%zu", e->checks_count + 1);
        TRY(status_prefix(msg, exercise_check_add(e, name, strsep(&rest, separator), msg),
                          "--check"));
    }
    return status_ok();
}

/* in: the namespace of the names that have none; may be NULL. */
static struct status excepted_set(struct exercise *e, const char *list, const char *in,
                                  struct errmsg *msg)
{
    struct name checked;
    char *rest = mem_must(arena_text(&e->arena, list, strlen(list)));
    while (rest != nullptr) {
        char qualified[2 * sizeof checked.text];
        const char *name = strsep(&rest, ",");
        struct id128 id;
        const bool is_sandbox = status_is_ok(id_parse(name, INVOCATION_PREFIX, &id, nullptr));
        if (in != nullptr && !is_sandbox && strchr(name, '/') == nullptr) {
            (void)snprintf(qualified, sizeof qualified, "%s/%s", in, name);
            name = mem_must(arena_text(&e->arena, qualified, strlen(qualified)));
        }
        name = qname_strip_default(name);
        if (!is_sandbox) {
            TRY(qname_parse("--except", name, strlen(name), &checked, msg));
        }
        if (e->excepted_count == EXERCISE_NAMES_MAX) {
            return status_fail(msg, STATUS_INVALID, "--except: at most %d names",
                               EXERCISE_NAMES_MAX);
        }
        e->excepted[e->excepted_count++] = name;
    }
    return e->steps_count > 0 ? status_ok() : unused(e, "--except", "a fault", msg);
}

struct status exercise_adjust(struct exercise *e, const struct options *o, struct errmsg *msg)
{
    if (o->in != nullptr && o->function == nullptr && o->except == nullptr) {
        return status_fail(
            msg, STATUS_INVALID,
            "--in needs --function or --except; it does not confine the faults to a namespace");
    }
    TRY(o->check == nullptr ? status_ok() : checks_set(e, o->check, msg));
    TRY(o->except == nullptr ? status_ok() : excepted_set(e, o->except, o->in, msg));
    TRY(o->function == nullptr ? status_ok() : function_set(e, o->function, msg));
    TRY(o->node == nullptr ? status_ok() : node_set(e, o->node, msg));
    TRY(o->host == nullptr ? status_ok() : host_set(e, o->host, msg));
    TRY(o->gateway == nullptr ? status_ok() : gateway_set(e, o->gateway, msg));
    TRY(o->zone == nullptr ? status_ok() : zone_set(e, o->zone, msg));
    TRY(o->share == nullptr ? status_ok() : share_set(e, o->share, msg));
    return o->scale == nullptr ? status_ok() : scale_set(e, o->scale, msg);
}
