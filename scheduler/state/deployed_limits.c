#include "scheduler/state/deployed_limits.h"

#include "proto/builders.h"
#include "proto/stored_versions.h"
#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/egress_ceiling.h"
#include "scheduler/state/function_changes.h"
#include "scheduler/state/isolation_policy.h"
#include "scheduler/state/revision_history.h"

#include <stdio.h>
#include <string.h>

/* The Python package sets this variable in each function of a Python file. */
#define PYTHON_FILE_VARIABLE "_SKEP_APP"

/* ---- Restarts ---- */

struct limited_functions {
    const char *first;
    unsigned count;
};

static void restart(struct catalog *c, struct catalog_function *f)
{
    revision_history_restart_function(c, f);
    c->moved_index = f->moved_index = c->index;
}

static void restart_at_once(struct catalog *c, struct catalog_function *f,
                            struct limited_functions *all)
{
    restart(c, f);
    f->restart_finished_ms = f->restarted_ms;
    if (catalog_current(f)->spec.builder == BUILDER_NONE && all->count++ == 0) {
        all->first = f->name;
    }
}

static void limited_tell(const struct limited_functions *all, const char *effect,
                         struct errmsg *msg)
{
    if (all->count == 0 || msg == nullptr) {
        return;
    }
    char others[sizeof " and 4294967295 more"] = "";
    if (all->count > 1) {
        (void)snprintf(others, sizeof others, " and %u more", all->count - 1);
    }
    const size_t used = strlen(msg->text);
    (void)snprintf(msg->text + used, sizeof msg->text - used, "%s%s %s%s; see skep why %s",
                   used == 0 ? "" : "; ", effect, all->first, others, all->first);
}

/* A sandbox keeps its revision after a rollout. */
static bool may_get_work(const struct catalog *c, const struct catalog_function *f,
                         const struct catalog_revision *r)
{
    return revision_history_may_serve(f, r) ||
           jobs_holds_queued(jobs_function_find(&c->jobs, f->name)) > 0;
}

/* ---- Settings ---- */

static bool limits_egress(const char *key)
{
    struct name space;
    return setting_of_namespace(key, EGRESS_WORD, &space) ||
           strcmp(key, NAMESPACES_SETTINGS EGRESS_WORD) == 0 ||
           strcmp(key, BUILDER_SETTINGS EGRESS_WORD) == 0;
}

static void function_follow(struct catalog *c, struct catalog_function *f,
                            const struct command_setting *before, struct limited_functions *all)
{
    bool loses = false, gains = false;
    for (const struct catalog_revision *r = f->revisions; r != nullptr; r = r->next) {
        if (r->spec.egress_count > 0 && may_get_work(c, f, r)) {
            struct setting_egress had, has;
            egress_ceiling_grant(c, &r->spec, before, &had);
            egress_ceiling_grant(c, &r->spec, nullptr, &has);
            loses = loses || egress_ceiling_excess(&had, &has) != nullptr;
            gains = gains || egress_ceiling_excess(&has, &had) != nullptr;
        }
    }
    if (loses) {
        restart_at_once(c, f, all);
    } else if (gains) {
        restart(c, f);
    }
}

void deployed_limits_follow_setting(struct catalog *c, const struct command_setting *before,
                                    struct errmsg *msg)
{
    if (catalog_cluster_version(c) < VERSION_22 || !limits_egress(before->key)) {
        return;
    }
    struct limited_functions all = {.count = 0};
    for (struct catalog_function *f = c->functions; f != nullptr; f = f->hh.next) {
        function_follow(c, f, before, &all);
    }
    limited_tell(&all, "this narrows the egress of", msg);
}

/* ---- Upgrades and restores ---- */

static bool is_of_python_file(const struct function_spec *spec)
{
    for (size_t i = 0; i < spec->env_count; i++) {
        if (strcmp(spec->env[i].key, PYTHON_FILE_VARIABLE) == 0) {
            return true;
        }
    }
    return false;
}

/* A revision does not record the word `default`, which also set egress_optional. A manifest can set
 * that key itself, so its rules count only if they are those of the ceiling. */
static bool had_default(const struct catalog_function *f, const struct function_spec *spec,
                        const struct egress_ceiling *ceiling)
{
    if (!spec->egress_optional) {
        return false;
    }
    const char *slash = strchr(f->name, '/');
    /* The function of Sandbox.create has a lease of its own name. */
    if (strcmp(f->lease.text, slash != nullptr ? slash + 1 : f->name) == 0 ||
        is_of_python_file(spec)) {
        return true;
    }
    struct setting_egress own, allowed;
    egress_ceiling_rules_of(spec, &own);
    return ceiling->value != nullptr &&
           status_is_ok(setting_egress_parse(ceiling->value, &allowed, nullptr)) &&
           egress_ceiling_excess(&own, &allowed) == nullptr &&
           egress_ceiling_excess(&allowed, &own) == nullptr;
}

/* Returns whether the revision has lost a rule. */
static bool default_narrow(struct catalog *c, struct catalog_function *f,
                           struct catalog_revision *r)
{
    struct setting_egress rules;
    egress_ceiling_rules_of(&r->spec, &rules);
    egress_ceiling_narrow(&(struct egress_ceiling){.value = EGRESS_INTERNET}, &rules);
    struct text texts[MANIFEST_EGRESS_MAX];
    for (size_t i = 0; i < rules.count; i++) {
        texts[i].text = rules.rules[i];
    }
    const struct function_spec narrowed = {
        .egress = texts, .egress_count = rules.count, .egress_optional = rules.count > 0};
    return catalog_revision_egress_put(c, f, r, &narrowed);
}

void deployed_limits_upgrade(struct catalog *c, const struct catalog *from, uint32_t earlier,
                             struct errmsg *msg)
{
    if (earlier >= VERSION_22 || catalog_cluster_version(c) < VERSION_22) {
        return;
    }
    const bool requires_gvisor =
        strcmp(catalog_setting_find(c, ISOLATION_SETTING, ""), "gvisor") == 0;
    struct limited_functions all = {.count = 0};
    for (struct catalog_function *f = c->functions; f != nullptr; f = f->hh.next) {
        const struct egress_ceiling ceiling = egress_ceiling_of(from, f->name, nullptr);
        bool loses = false;
        for (struct catalog_revision *r = f->revisions; r != nullptr; r = r->next) {
            const bool narrowed = had_default(f, &r->spec, &ceiling) && default_narrow(c, f, r);
            if (narrowed && jobs_holds_queued(jobs_function_find(&c->jobs, f->name)) > 0) {
                /* The revision no longer shows what its sandboxes have got. */
                function_changes_add_narrowing(c, f, &r->id);
            }
            const bool exceeds = egress_ceiling_cuts(c, &r->spec) ||
                                 (requires_gvisor && !isolation_meets_gvisor(&r->spec));
            loses = loses || ((narrowed || exceeds) && may_get_work(c, f, r));
        }
        if (loses) {
            restart_at_once(c, f, &all);
        }
    }
    limited_tell(&all, "the limits for egress and isolation now bind", msg);
}
