/* The query `settings`: those that are set, or the value that holds for a key or for every key. */
#include "common/units.h"
#include "proto/builders.h"
#include "scheduler/core/cluster/image_space.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/state/settings.h"

#include <stdio.h>
#include <string.h>

enum { KEY_BYTES = 128 };

/* A variable of the builders may be a token or a password. */
static const char *value_shown(const struct core *c, const char *key, const char *value)
{
    const bool is_variable = strncmp(key, BUILDER_ENV_SETTINGS, strlen(BUILDER_ENV_SETTINGS)) == 0;
    return c->gate.redacts && is_variable ? "[removed]" : value;
}

/* source: NULL to leave the field out. */
static void setting_row(struct table *t, const char *key, const char *value, const char *source)
{
    row_begin(t);
    put(t, "key", VALUE_TEXT, key);
    put(t, "value", VALUE_TEXT, value);
    if (source != nullptr) {
        put(t, "source", VALUE_TEXT, source);
    }
}

/* The setting for all namespaces or tenants that stands in for a valid key, or else the key. */
static void general_key(const char *key, char out[KEY_BYTES])
{
    const char *word = strrchr(key, '.') + 1, *ignored;
    const bool of_namespace = strncmp(key, NAMESPACE_SETTINGS, strlen(NAMESPACE_SETTINGS)) == 0;
    const bool of_tenant = strncmp(key, TENANT_SETTINGS, strlen(TENANT_SETTINGS)) == 0;
    struct errmsg unknown;
    (void)snprintf(out, KEY_BYTES, "%s%s",
                   of_namespace ? NAMESPACES_SETTINGS : TENANT_SETTINGS "default.", word);
    if (!(of_namespace || of_tenant) || !status_is_ok(setting_default(out, &ignored, &unknown))) {
        (void)snprintf(out, KEY_BYTES, "%s", key);
    }
}

/* False unless the key is a quota for images whose default follows the disks. */
static bool default_quota_format(const struct core *c, const char *key, char out[UNIT_STRING_BYTES])
{
    struct name space = {.text = "*"}; /* no existing namespace */
    if (strcmp(key, NAMESPACES_SETTINGS "images") != 0 &&
        !setting_of_namespace(key, "images", &space)) {
        return false;
    }
    const uint64_t bytes = image_space_default_quota(c, space.text);
    unit_format(UNIT_BYTES, bytes, out);
    return bytes != 0;
}

static struct status effective_row(const struct core *c, const char *key, struct table *t,
                                   struct errmsg *msg)
{
    char general[KEY_BYTES];
    const char *value = catalog_setting_find(&c->catalog, key, "");
    if (value[0] != '\0') {
        setting_row(t, key, value_shown(c, key, value), "set");
        return status_ok();
    }
    TRY(setting_default(key, &value, msg));
    general_key(key, general);
    TRY(setting_default(general, &value, msg));
    char quota[UNIT_STRING_BYTES];
    if (default_quota_format(c, key, quota)) {
        value = quota;
    }
    const char *inherited = catalog_setting_find(&c->catalog, general, "");
    setting_row(t, key, inherited[0] != '\0' ? inherited : value,
                inherited[0] != '\0' ? general : "default");
    return status_ok();
}

/* q->state: "all" adds the keys that are not set. */
struct status ask_settings(const struct core *c, const struct query *q, struct table *t,
                           struct errmsg *msg)
{
    if (query_has(q->name)) {
        return effective_row(c, q->name, t, msg);
    }
    const bool all = query_has(q->state) && strcmp(q->state, "all") == 0;
    for (struct catalog_setting *s = c->catalog.settings; s != nullptr; s = s->hh.next) {
        setting_row(t, s->key, value_shown(c, s->key, s->value), all ? "set" : nullptr);
    }
    for (size_t i = 0; all && setting_key(i) != nullptr; i++) {
        const bool is_set = catalog_setting_find(&c->catalog, setting_key(i), "")[0] != '\0';
        TRY(is_set ? status_ok() : effective_row(c, setting_key(i), t, msg));
    }
    return status_ok();
}
