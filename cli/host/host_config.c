#include "cli/host/host_config.h"

#include "common/config/config_edit.h"
#include "common/fault_kind.h"
#include "common/join/join_config.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

static struct status address_put(struct config_edit *e, const struct host_role *r,
                                 const struct host_address *a, struct errmsg *msg)
{
    if (r->role != ROLE_WEB) {
        TRY(join_config_text(e, "listen", a->listen, msg));
        return join_config_text(e, "advertise", a->text, msg);
    }
    static const char *const others[] = {"http.certificate", "http.key", "http.shutdown_timeout"};
    if (strcmp(config_edit_get(e, "http.listen"), a->listen) == 0) {
        return status_ok();
    }
    for (size_t i = 0; i < countof(others); i++) {
        if (config_edit_get(e, others[i])[0] != '\0') {
            return status_fail(msg, STATUS_INVALID,
                               "--address: web.yaml sets %s; set http.listen there instead",
                               others[i]);
        }
    }
    char http[sizeof a->listen + 16];
    (void)snprintf(http, sizeof http, "{listen: \"%s\"}", a->listen);
    return config_edit_put(e, "http", http, msg);
}

static bool has_key(const struct text_pair *labels, size_t count, const char *key,
                    const char *value)
{
    for (size_t i = 0; i < count; i++) {
        if (strcmp(labels[i].key, key) == 0) {
            return value == nullptr || strcmp(labels[i].value, value) == 0;
        }
    }
    return false;
}

static struct status labels_format(const struct agent_config *c, const struct host_wish *wish,
                                   struct buffer *text, struct errmsg *msg)
{
    size_t count = 0;
    for (size_t i = 0; i < c->labels_count + wish->labels_count; i++) {
        bool old = i < c->labels_count;
        const struct text_pair *l = old ? &c->labels[i] : &wish->labels[i - c->labels_count];
        if (!old || !has_key(wish->labels, wish->labels_count, l->key, nullptr)) {
            TRY(buffer_printf(text, "%s%s: \"%s\"", count++ == 0 ? "{" : ", ", l->key, l->value));
        }
    }
    return count <= CONFIG_LABELS_MAX
               ? buffer_append(text, "}", 2) /* with the NUL */
               : status_fail(msg, STATUS_INVALID, "--label: a node has at most %d labels",
                             CONFIG_LABELS_MAX);
}

static struct status labels_put(struct config_edit *e, const char *path,
                                const struct host_wish *wish, struct errmsg *msg)
{
    struct agent_config *c;
    struct buffer text = {};
    bool all = true;
    TRY(agent_config_load(path, &c, msg));
    for (size_t i = 0; i < wish->labels_count; i++) {
        all =
            all && has_key(c->labels, c->labels_count, wish->labels[i].key, wish->labels[i].value);
    }
    struct status s = all ? status_ok() : labels_format(c, wish, &text, msg);
    if (!all && status_is_ok(s)) {
        s = config_edit_put(e, "labels", (const char *)text.data, msg);
    }
    buffer_close(&text);
    agent_config_close(c);
    return s;
}

static struct status faults_parse(const char *text, uint32_t *out, struct errmsg *msg)
{
    return status_prefix(msg, fault_set_parse(text, out, msg), "--allow-faults");
}

struct status host_config_check_faults(const char *text, struct errmsg *msg)
{
    uint32_t set = 0;
    return text == nullptr ? status_ok() : faults_parse(text, &set, msg);
}

/* "all" is written as the faults of this build, so an upgrade allows no new ones. */
struct status host_config_put_faults(struct config_edit *e, const char *text, struct errmsg *msg)
{
    char names[FAULT_SET_TEXT_BYTES], value[sizeof names + 16];
    uint32_t set = 0;
    TRY(faults_parse(text, &set, msg));
    fault_set_format(set, names);
    (void)snprintf(value, sizeof value, "{allow: [%s]}", names);
    return config_edit_put(e, "drill", value, msg);
}

static struct status loopback_put(struct config_edit *e, const struct host_route *local,
                                  struct errmsg *msg)
{
    const struct yamlnode *list = yamldoc_find(config_edit_doc(e), "schedulers");
    struct buffer text = {};
    struct status s = buffer_printf(&text, "[\"%s\"", local->loopback);
    bool listed = false;
    for (const struct yamlnode *n = list != nullptr ? list->first : nullptr; n != nullptr;
         n = n->next) {
        const char *address = n->text != nullptr ? n->text : "";
        listed = listed || strcmp(address, local->advertised) == 0;
        if (status_is_ok(s) && strcmp(address, local->advertised) != 0 &&
            strcmp(address, local->loopback) != 0) {
            s = buffer_printf(&text, ", \"%s\"", address);
        }
    }
    s = status_is_ok(s) ? buffer_append(&text, "]", 2) : s; /* with the NUL */
    if (status_is_ok(s) && listed) {
        s = config_edit_put(e, "schedulers", (const char *)text.data, msg);
    }
    buffer_close(&text);
    return s;
}

struct status host_config_apply(const struct host *h, const struct host_role *r,
                                const struct host_places *addresses, const struct host_wish *wish,
                                bool *changed, struct errmsg *msg)
{
    const struct host_path path = host_config(h, r);
    struct config_edit *e;
    TRY(config_edit_open(&e, path.text, msg));
    struct status s =
        addresses->own == nullptr ? status_ok() : address_put(e, r, addresses->own, msg);
    if (status_is_ok(s) && addresses->scheduler != nullptr) {
        s = loopback_put(e, addresses->scheduler, msg);
    }
    if (status_is_ok(s) && wish->labels_count > 0) {
        s = labels_put(e, path.text, wish, msg);
    }
    if (status_is_ok(s) && wish->allow_faults != nullptr) {
        s = host_config_put_faults(e, wish->allow_faults, msg);
    }
    if (status_is_ok(s) && config_edit_changed(e)) {
        *changed = true;
        s = host_unit(h, "stop", r->program, msg);
        s = status_is_ok(s) ? config_edit_write(e, msg) : s;
    }
    config_edit_close(e);
    return s;
}

bool host_config_names_key(const struct host *h)
{
    struct config_edit *e = nullptr;
    const struct host_path path = host_config(h, &host_roles[HOST_SCHEDULER]);
    bool names = status_is_ok(config_edit_open(&e, path.text, nullptr)) && join_config_names_key(e);
    config_edit_close(e);
    return names;
}
