#include "common/function/manifest_secrets.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

struct status manifest_secret_make(const char *name, uint32_t version, const char *env,
                                   struct manifest_secret *out, struct errmsg *msg)
{
    struct manifest_secret made = {.version = version};
    if (strchr(name, '/') != NULL) {
        return status_fail(msg, STATUS_INVALID,
                           "a function has the secrets of its own namespace alone; name the secret "
                           "without a namespace");
    }
    TRY(name_parse("the secret's name", name, strlen(name), &made.name, msg));
    if (env[0] != '\0') {
        TRY(variable_name_check(env, msg));
    }
    memcpy(made.env, env, strlen(env) + 1);
    *out = made;
    return status_ok();
}

static struct status variable_check(const struct manifest *m, size_t at, struct errmsg *msg)
{
    const char *env = m->secrets[at].env;
    if (m->snapshot == SNAPSHOT_MEMORY) {
        return status_fail(msg, STATUS_INVALID,
                           "env does not go with snapshot memory: a snapshot would keep the value; "
                           "leave env out, and read /run/secrets/%s",
                           m->secrets[at].name.text);
    }
    if (m->isolation == ISOLATION_GVISOR) {
        return status_fail(msg, STATUS_INVALID,
                           "env does not go with isolation gvisor: runsc would keep the value in "
                           "files of its own; leave env out, and read /run/secrets/%s",
                           m->secrets[at].name.text);
    }
    bool twice = false;
    for (size_t i = 0; i < m->env_count; i++) {
        twice = twice || strcmp(m->env[i].key, env) == 0;
    }
    for (size_t i = 0; i < at; i++) {
        twice = twice || strcmp(m->secrets[i].env, env) == 0;
    }
    return twice ? status_fail(msg, STATUS_INVALID, "the variable %s is set twice", env)
                 : status_ok();
}

static struct status file_check(const struct manifest *m, size_t at, struct errmsg *msg)
{
    const char *name = m->secrets[at].name.text;
    for (size_t i = 0; i < at; i++) {
        if (m->secrets[i].env[0] == '\0' && strcmp(m->secrets[i].name.text, name) == 0) {
            return status_fail(msg, STATUS_INVALID,
                               "an earlier entry is the file /run/secrets/%s already", name);
        }
    }
    return status_ok();
}

struct status manifest_secrets_check(const struct manifest *m, char key[MANIFEST_KEY_BYTES],
                                     struct errmsg *msg)
{
    (void)snprintf(key, MANIFEST_KEY_BYTES, "secrets");
    if (m->secrets_count > MANIFEST_SECRETS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "has %zu entries, at most %d are allowed",
                           m->secrets_count, MANIFEST_SECRETS_MAX);
    }
    for (size_t i = 0; i < m->secrets_count; i++) {
        const struct manifest_secret *s = &m->secrets[i];
        struct manifest_secret again;
        (void)snprintf(key, MANIFEST_KEY_BYTES, "secrets[%zu]", i);
        TRY(manifest_secret_make(s->name.text, s->version, s->env, &again, msg));
        TRY(s->env[0] != '\0' ? variable_check(m, i, msg) : file_check(m, i, msg));
    }
    return status_ok();
}

/* The end of the name decides: TOKEN_URL and PASSWORD_FILE hold none, nor does MAX_TOKENS. */
bool variable_sounds_secret(const char *name)
{
    static const char *const ends[] = {"PASSWORD",   "PASSWD",      "PASSPHRASE", "_PASS",
                                       "SECRET",     "TOKEN",       "API_KEY",    "APIKEY",
                                       "SECRET_KEY", "PRIVATE_KEY", "ACCESS_KEY"};
    size_t size = strlen(name);
    for (size_t i = 0; i < sizeof ends / sizeof ends[0]; i++) {
        size_t end = strlen(ends[i]);
        if (size >= end && strcasecmp(name + size - end, ends[i]) == 0) {
            return true;
        }
    }
    return false;
}
