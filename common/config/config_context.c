/* The command line's contexts: the half of config.h that is also written. */
#include "common/config/config.h"

#include "common/config/config_table.h"
#include "common/config/context_yaml.h"
#include "common/file.h"
#include "common/mem.h"

#include <fcntl.h>
#include <limits.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

/* The rows do not check texts, because context_check does that for context_put too. */
/* clang-format off */
#define RECORD struct context
static const struct config_key context_keys[] = {
    {KEY("name", name), TEXT(nullptr), .required = true, .help = "The context's name"},
    {LIST("schedulers", schedulers, 1, CONFIG_SCHEDULERS_MAX), TEXT(nullptr), .required = true,
     .help = "Scheduler addresses; one must be reachable"},
    {KEY("ca", ca), TEXT(nullptr), .required = true, .help = "CA certificate, a PEM file"},
    {KEY("cert", cert), TEXT(nullptr), .default_help = "from `skep login`",
     .help = "Your certificate, a PEM file"},
    {KEY("key", key), TEXT(nullptr), .default_help = "from `skep login`",
     .help = "Your private key, a PEM file. Set both `cert` and `key`, or neither"},
    {0},
};
#undef RECORD

#define RECORD struct context_config
static const struct config_key file_keys[] = {
    {KEY("current", current), TEXT(nullptr), .default_help = "the only context",
     .help = "Context used without `--context`"},
    {LIST("contexts", contexts, 0, CONFIG_CONTEXTS_MAX), RECORDS(context_keys), .required = true,
     .help = "Clusters, each with your identity in it"},
    {0},
};
/* clang-format on */

void context_config_close(struct context_config *c)
{
    config_table_free(&context_config_table, c);
}

struct context_config *context_config_new(void)
{
    return mem_zalloc(1, sizeof(struct context_config));
}

static struct context *context_get(const struct context_config *c, const char *name)
{
    for (uint32_t i = 0; i < c->contexts_count; i++) {
        if (strcmp(c->contexts[i].name, name) == 0) {
            return &c->contexts[i];
        }
    }
    return nullptr;
}

/* key receives the faulty key, in the context. */
static struct status context_check(const struct context *c, char key[YAMLDOC_PATH_BYTES],
                                   struct errmsg *msg)
{
    struct name name;
    (void)snprintf(key, YAMLDOC_PATH_BYTES, "name");
    TRY(name_parse("the context's name", c->name, strlen(c->name), &name, msg));
    for (uint32_t i = 0; i < c->schedulers_count; i++) {
        (void)snprintf(key, YAMLDOC_PATH_BYTES, "schedulers[%u]", i);
        TRY(address_check(c->schedulers[i], 1, msg));
    }
    (void)snprintf(key, YAMLDOC_PATH_BYTES, "schedulers");
    if (c->schedulers_count == 0 || c->schedulers_count > CONFIG_SCHEDULERS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "has %u entries; 1 to %d are allowed",
                           c->schedulers_count, CONFIG_SCHEDULERS_MAX);
    }
    const struct {
        const char *key;
        const char *path;
    } paths[] = {{"ca", c->ca}, {"cert", c->cert}, {"key", c->key}};
    for (size_t i = 0; i < countof(paths); i++) {
        (void)snprintf(key, YAMLDOC_PATH_BYTES, "%s", paths[i].key);
        TRY(paths[i].path != nullptr
                ? path_check(paths[i].path, msg)
                : status_fail(msg, STATUS_INVALID, "is missing; give cert and key, or neither"));
    }
    return status_ok();
}

static struct status contexts_check(const struct yamldoc *d, const struct context_config *c,
                                    struct errmsg *msg)
{
    for (uint32_t i = 0; i < c->contexts_count; i++) {
        char key[YAMLDOC_PATH_BYTES] = "";
        char path[2 * YAMLDOC_PATH_BYTES];
        struct status s = context_check(&c->contexts[i], key, msg);
        if (status_is_ok(s) && context_get(c, c->contexts[i].name) != &c->contexts[i]) {
            (void)snprintf(key, sizeof key, "name");
            s = status_fail(msg, STATUS_INVALID, "%s is given twice", c->contexts[i].name);
        }
        (void)snprintf(path, sizeof path, "contexts[%u].%s", i, key);
        TRY(yamldoc_blame(d, path, s, msg));
    }
    if (c->current != nullptr && context_get(c, c->current) == nullptr) {
        char quoted[QUOTE_STRING_BYTES];
        text_quote(c->current, strlen(c->current), quoted);
        return yamldoc_fail(d, "current", STATUS_INVALID, msg, "there is no context \"%s\"",
                            quoted);
    }
    return status_ok();
}

bool context_is_login(const struct context *c)
{
    const size_t size = strlen(c->cert), suffix = strlen(CONTEXT_LOGIN_CERT);
    return size > suffix && strcmp(c->cert + size - suffix, CONTEXT_LOGIN_CERT) == 0;
}

void context_login_stem(const char *file, const char *name, char out[CONTEXT_STEM_BYTES])
{
    char resolved[PATH_MAX];
    const char *path = file[0] != '/' && realpath(file, resolved) != nullptr ? resolved : file;
    const char *slash = strrchr(path, '/');
    (void)snprintf(out, CONTEXT_STEM_BYTES, "%.*s%s",
                   slash == nullptr ? 0 : (int)(slash + 1 - path), path, name);
}

static char *login_path(const char *file, const char *name, const char *suffix)
{
    char stem[CONTEXT_STEM_BYTES], path[CONTEXT_STEM_BYTES + sizeof CONTEXT_LOGIN_CERT];
    context_login_stem(file, name, stem);
    (void)snprintf(path, sizeof path, "%s%s", stem, suffix);
    return mem_strdup(path);
}

/* A context without a certificate and a key gets them from skep login. */
static struct status logins_fill(const char *file, struct context_config *all)
{
    for (uint32_t i = 0; i < all->contexts_count; i++) {
        struct context *c = &all->contexts[i];
        if (c->cert == nullptr && c->key == nullptr) {
            c->cert = login_path(file, c->name, CONTEXT_LOGIN_CERT);
            c->key = login_path(file, c->name, CONTEXT_LOGIN_KEY);
            TRY(status_of(c->cert == nullptr || c->key == nullptr ? STATUS_NOMEM : STATUS_OK));
        }
    }
    return status_ok();
}

static struct status contexts_finish(const struct yamldoc *d, void *record, struct errmsg *msg)
{
    TRY(logins_fill(d->name, record));
    return contexts_check(d, record, msg);
}

const struct config_table context_config_table = {
    .keys = file_keys, .size = sizeof(RECORD), .finish = contexts_finish};

struct status context_config_load(const char *path, struct context_config **out, struct errmsg *msg)
{
    struct yamldoc *d;
    TRY(yamldoc_open(&d, path, msg));
    return config_table_take(&context_config_table, d, out, msg);
}

struct status context_config_parse(const char *name, struct bytes text, struct context_config **out,
                                   struct errmsg *msg)
{
    struct yamldoc *d;
    TRY(yamldoc_parse(&d, name, text, msg));
    return config_table_take(&context_config_table, d, out, msg);
}

struct status context_find(const struct context_config *c, const char *name,
                           const struct context **out, struct errmsg *msg)
{
    const char *wanted = name != nullptr ? name : c->current;
    if (wanted == nullptr && c->contexts_count == 1) {
        *out = &c->contexts[0];
        return status_ok();
    }
    char all[ERRMSG_BYTES_MAX / 2] = "none";
    for (uint32_t i = 0, used = 0; i < c->contexts_count && used < sizeof all; i++) {
        int wrote =
            snprintf(all + used, sizeof all - used, "%s%s", i > 0 ? ", " : "", c->contexts[i].name);
        used += wrote > 0 ? (uint32_t)wrote : 0;
    }
    if (wanted == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no context is selected; available: %s", all);
    }
    *out = context_get(c, wanted) != nullptr ? context_get(c, wanted) : *out;
    if (context_get(c, wanted) == nullptr) {
        char quoted[QUOTE_STRING_BYTES];
        text_quote(wanted, strlen(wanted), quoted);
        return status_fail(msg, STATUS_NOT_FOUND, "there is no context \"%s\"; available: %s",
                           quoted, all);
    }
    return status_ok();
}

static struct status context_copy(const struct context *from, struct context *to)
{
    struct context c = {
        .name = mem_strdup(from->name),
        .schedulers = mem_zalloc(from->schedulers_count, sizeof(char *)),
        .ca = mem_strdup(from->ca),
        .cert = mem_strdup(from->cert),
        .key = mem_strdup(from->key),
    };
    bool whole = c.name != nullptr && c.schedulers != nullptr && c.ca != nullptr &&
                 c.cert != nullptr && c.key != nullptr;
    for (uint32_t i = 0; whole && i < from->schedulers_count; i++) {
        c.schedulers[i] = mem_strdup(from->schedulers[i]);
        whole = c.schedulers[i] != nullptr;
        c.schedulers_count++;
    }
    if (!whole) {
        config_record_close(context_keys, &c);
        return status_of(STATUS_NOMEM);
    }
    *to = c;
    return status_ok();
}

/* Room for one more; the slot behind the last. */
static struct status slot_make(struct context_config *c, struct context **out, struct errmsg *msg)
{
    if (c->contexts_count == CONFIG_CONTEXTS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "there are %d contexts, which is the maximum",
                           CONFIG_CONTEXTS_MAX);
    }
    struct context *grown = mem_realloc(c->contexts, (c->contexts_count + 1) * sizeof *grown);
    if (grown == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    c->contexts = grown;
    *out = &grown[c->contexts_count];
    return status_ok();
}

struct status context_put(struct context_config *c, const struct context *context, bool current,
                          struct errmsg *msg)
{
    char key[YAMLDOC_PATH_BYTES] = "";
    struct status s = context_check(context, key, msg);
    if (!status_is_ok(s)) {
        return status_prefix(msg, s, "%s", key);
    }
    struct context *slot = context_get(c, context->name);
    bool added = slot == nullptr;
    if (added) {
        TRY(slot_make(c, &slot, msg));
    }
    struct context copy;
    char *chosen = current ? mem_strdup(context->name) : nullptr;
    s = current && chosen == nullptr ? status_of(STATUS_NOMEM) : context_copy(context, &copy);
    if (!status_is_ok(s)) {
        mem_free(chosen);
        return status_fail(msg, s.code, "out of memory");
    }
    if (added) {
        c->contexts_count++;
    } else {
        config_record_close(context_keys, slot);
    }
    *slot = copy;
    if (current) {
        mem_free(c->current);
        c->current = chosen;
    }
    return status_ok();
}

struct status context_remove(struct context_config *c, const char *name)
{
    struct context *gone = context_get(c, name);
    if (gone == nullptr) {
        return status_of(STATUS_NOT_FOUND);
    }
    if (c->current != nullptr && strcmp(c->current, name) == 0) {
        mem_free(c->current);
        c->current = nullptr;
    }
    config_record_close(context_keys, gone);
    size_t after = (size_t)(&c->contexts[c->contexts_count] - (gone + 1));
    memmove(gone, gone + 1, after * sizeof *gone);
    c->contexts_count--;
    return status_ok();
}

/* ---- Writing ---- */

struct status context_config_save(const struct context_config *c, const char *path,
                                  struct errmsg *msg)
{
    if (strlen(path) > CONFIG_PATH_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "%.64s...: a path has at most %d bytes", path,
                           CONFIG_PATH_BYTES_MAX);
    }
    struct buffer text = {};
    struct status s = context_yaml_write(c, &text);
    if (!status_is_ok(s)) {
        return status_fail(msg, s.code, "%s: %s", path, status_text(s.code));
    }
    s = file_replace(path, 0600, bytes_of(text.data, text.size), msg);
    buffer_close(&text);
    return s;
}
