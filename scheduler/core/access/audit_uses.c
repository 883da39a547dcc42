#include "scheduler/core/access/audit_uses.h"

#include "proto/stored_versions.h"
#include "proto/volume_command.h"
#include "proto/volumes.h"
#include "scheduler/state/catalog.h"

#include <stdio.h>
#include <string.h>

enum {
    TEXT_BYTES = AUDIT_TEXT_BYTES_MAX + 1,
    WORD_BYTES = TEXT_BYTES - ACCESS_SCOPE_BYTES - sizeof "in= ",
};

/* Records of one event, with the same user and origin. */
struct audit_uses_writer {
    struct audit_entry event;
    const char *function;
    bool hold;
    audit_uses_put put;
    void *data;
    struct audit_entry open; /* the record that is being filled */
    char detail[TEXT_BYTES];
};

static void record_begin(struct audit_uses_writer *w, const char *action, const char *object)
{
    w->open = w->event;
    w->open.action = action;
    w->open.object = object;
    w->open.detail = w->detail;
    (void)snprintf(w->detail, sizeof w->detail, "in=%s", access_scope_of(w->function).text);
}

static void event_begin(struct audit_uses_writer *w)
{
    record_begin(w, w->event.action, w->event.object);
    (void)snprintf(w->detail, sizeof w->detail, "%s", w->event.detail);
}

static void record_end(const struct audit_uses_writer *w)
{
    w->put(w->data, &w->open);
}

/* Adds KEY=NAME, without an image's digest. A word is never cut, since a deployer could then hide a
 * name behind long ones. */
static void word_add(struct audit_uses_writer *w, const char *key, const char *name,
                     const char *suffix)
{
    char word[WORD_BYTES];
    if (name == nullptr || name[0] == '\0') {
        return;
    }
    (void)snprintf(word, sizeof word, "%s=%.*s%s", key, (int)strcspn(name, "@"), name, suffix);
    if (strlen(w->detail) + 1 + strlen(word) > AUDIT_TEXT_BYTES_MAX) {
        record_end(w);
        record_begin(w, w->hold ? AUDIT_SANDBOX_USES : "function.uses", w->event.object);
    }
    size_t used = strlen(w->detail);
    if (used > 0) {
        w->detail[used++] = ' ';
    }
    memcpy(w->detail + used, word, strlen(word) + 1);
}

static void mount_record(struct audit_uses_writer *w, const struct function_spec *spec,
                         const struct volume_use *v)
{
    char object[TEXT_BYTES];
    const char *slash = strchr(spec->name, '/');
    (void)snprintf(object, sizeof object, "%.*s%s",
                   slash == nullptr ? 0 : (int)(slash + 1 - spec->name), spec->name, v->shared);
    record_begin(w, AUDIT_VOLUME_MOUNT, object);
    word_add(w, "access", v->write ? "write" : "read", "");
    if (w->hold) {
        word_add(w, "sandbox", w->event.object, "");
    } else {
        word_add(w, "command", volume_command_stated(spec, VOLUME_COMMAND).text, "");
        if (v->write && strcmp(v->shared, SHARED_ALL) == 0) {
            word_add(w, "volume", volume_command_stated(spec, VOLUME_DELETED).text, "");
        }
    }
    record_end(w);
    w->open.object = nullptr;
}

/* Completes the open record. */
static void revision_record(struct audit_uses_writer *w, const struct function_spec *spec)
{
    for (size_t i = 0; i < spec->volumes_count; i++) {
        const struct volume_use *v = &spec->volumes[i];
        word_add(w, "volume", v->shared, v->write ? ":rw" : ":ro");
        word_add(w, "directory", v->directory, v->write ? ":rw" : ":ro");
        word_add(w, "cache", v->cache, "");
    }
    for (size_t i = 0; i < spec->secrets_count; i++) {
        word_add(w, "secret", spec->secrets[i].name, "");
    }
    word_add(w, "image", spec->image, "");
    for (size_t i = 0; i < spec->schedules_count && !w->hold; i++) {
        word_add(w, "schedule", spec->schedules[i].name, "");
    }
    record_end(w);
    for (size_t i = 0; i < spec->volumes_count; i++) {
        if (volume_is_shared(&spec->volumes[i])) {
            mount_record(w, spec, &spec->volumes[i]);
        }
    }
}

void audit_uses_of_hold(const struct audit_entry *e, const struct function_spec *spec,
                        audit_uses_put put, void *data)
{
    struct audit_uses_writer w = {
        .event = *e, .function = spec->name, .hold = true, .put = put, .data = data};
    event_begin(&w);
    revision_record(&w, spec);
}

/* ---- Commands ---- */

static void chain_put(void *catalog, const struct audit_entry *e)
{
    audit_chain_add(catalog, e);
}

/* Completes the open record with a stored revision; NULL: the current one. */
static void stored_record(struct audit_uses_writer *w, const struct catalog *c,
                          const struct digest *revision)
{
    const struct catalog_function *f = catalog_function_find(c, w->function);
    const struct catalog_revision *r =
        f == nullptr ? nullptr
                     : catalog_revision_find(f, revision != nullptr ? revision : &f->current);
    if (r != nullptr) {
        revision_record(w, &r->spec);
    } else {
        record_end(w);
    }
}

/* Each function of an application gets its own record. */
static void rollback_record(struct audit_uses_writer *w, const struct catalog *c,
                            const struct command_function_rollback *m)
{
    event_begin(w);
    stored_record(w, c, &m->revision);
    for (size_t i = 0; i < m->others_count; i++) {
        char revision[DIGEST_STRING_BYTES];
        digest_format(&m->others[i].revision, revision);
        w->function = w->event.object = m->others[i].name;
        record_begin(w, w->event.action, w->function);
        word_add(w, "revision", revision, "");
        stored_record(w, c, &m->others[i].revision);
    }
}

void audit_uses_add(struct catalog *c, const struct command *cmd, const struct audit_entry *e)
{
    struct audit_uses_writer w = {.event = *e, .function = e->object, .put = chain_put, .data = c};
    switch (catalog_cluster_version(c) >= VERSION_20 ? cmd->type : COMMAND_NONE) {
    case COMMAND_DEPLOY:
        w.event.serial = cmd->command_deploy.serial;
        w.event.address = cmd->command_deploy.address;
        event_begin(&w);
        revision_record(&w, cmd->command_deploy.spec);
        break;
    case COMMAND_SPAWN:
        w.event.serial = cmd->command_spawn.serial;
        w.event.address = cmd->command_spawn.address;
        w.function = cmd->command_spawn.function;
        w.hold = true;
        event_begin(&w);
        stored_record(&w, c, nullptr);
        break;
    case COMMAND_FUNCTION_ROLLBACK:
        rollback_record(&w, c, &cmd->command_function_rollback);
        break;
    case COMMAND_RELEASE_MOVE:
        event_begin(&w);
        for (size_t i = 0; i < cmd->command_release_move.members_count; i++) {
            word_add(&w, "function", cmd->command_release_move.members[i].name, "");
        }
        record_end(&w);
        break;
    default:
        audit_chain_add(c, e);
        break;
    }
}
