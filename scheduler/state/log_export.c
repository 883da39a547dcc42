#include "scheduler/state/log_export.h"

#include "common/mem.h"
#include "scheduler/state/revision_history.h"
#include "scheduler/state/settings.h"
#include "scheduler/state/values/function_spec.h"

#include <stdio.h>
#include <string.h>

static struct catalog_setting *own_setting(const struct catalog *c, const char *space)
{
    char key[NAME_BYTES_MAX + sizeof NAMESPACE_SETTINGS ".logs"];
    struct catalog_setting *s;
    (void)snprintf(key, sizeof key, NAMESPACE_SETTINGS "%s.logs", space);
    HASH_FIND_STR(c->settings, key, s);
    return s;
}

/* usual: the value of the cluster's key; own: of the namespace's, or empty. */
static bool exports(const struct catalog *c, const char *space, const char *usual, const char *own)
{
    const struct access_namespace *n = access_namespace_find(&c->access, space);
    return strcmp(own[0] != '\0'                  ? own
                  : n != nullptr && n->is_private ? ""
                                                  : usual,
                  "journal") == 0;
}

static const char *own_value(const struct catalog *c, const char *space)
{
    const struct catalog_setting *own = own_setting(c, space);
    return own != nullptr ? own->value : "";
}

static bool exports_now(const struct catalog *c, const char *space)
{
    return exports(c, space, catalog_setting_find(c, LOGS_SETTING, ""), own_value(c, space));
}

bool log_export_applies(const struct catalog *c, const struct function_spec *spec)
{
    struct name space;
    qname_namespace(spec->name, &space);
    return exports_now(c, space.text) && !spec_is_sensitive(spec);
}

static void restart(struct catalog *c, struct catalog_function *f)
{
    revision_history_restart_function(c, f);
    c->moved_index = f->moved_index = c->index;
}

void log_export_follow_setting(struct catalog *c, const char *key, const char *before)
{
    struct name subject, space;
    const bool is_own = setting_logs_subject(key, &subject);
    const char *usual = catalog_setting_find(c, LOGS_SETTING, "");
    for (struct catalog_function *f = is_own || strcmp(key, LOGS_SETTING) == 0 ? c->functions
                                                                               : nullptr;
         f != nullptr; f = f->hh.next) {
        qname_namespace(f->name, &space);
        const bool did =
            is_own ? strcmp(space.text, subject.text) == 0 && exports(c, space.text, usual, before)
                   : exports(c, space.text, before, own_value(c, space.text));
        if (did && !exports_now(c, space.text)) {
            restart(c, f);
        }
    }
}

void log_export_forget(struct catalog *c, const char *space)
{
    struct name own;
    for (struct catalog_function *f = exports_now(c, space) ? c->functions : nullptr; f != nullptr;
         f = f->hh.next) {
        qname_namespace(f->name, &own);
        if (strcmp(own.text, space) == 0) {
            restart(c, f);
        }
    }
    struct catalog_setting *s = own_setting(c, space);
    if (s != nullptr && strcmp(s->value, "journal") == 0) {
        HASH_DEL(c->settings, s);
        mem_free(s);
    }
}
