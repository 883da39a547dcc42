#include "common/pki/identity.h"

#include <stdio.h>
#include <string.h>

static const char scheme[] = "skep://";
enum { SCHEME_BYTES = sizeof scheme - 1 };

static const char *const role_names[ROLE_COUNT_] = {
    [ROLE_NONE] = "none", [ROLE_SCHEDULER] = "scheduler", [ROLE_AGENT] = "agent",
    [ROLE_USER] = "user", [ROLE_JOIN] = "join",           [ROLE_WEB] = "web",
};

const char *role_name(enum role role)
{
    return (unsigned)role < ROLE_COUNT_ ? role_names[role] : role_names[ROLE_NONE];
}

/* ROLE_NONE when the bytes name no role. */
static enum role role_find(const char *text, size_t size)
{
    for (unsigned i = ROLE_SCHEDULER; i < ROLE_COUNT_; i++) {
        if (strlen(role_names[i]) == size && memcmp(role_names[i], text, size) == 0) {
            return (enum role)i;
        }
    }
    return ROLE_NONE;
}

struct status role_parse(const char *text, enum role *out, struct errmsg *msg)
{
    enum role found = role_find(text, strlen(text));
    if (found == ROLE_NONE) {
        return status_fail(msg, STATUS_INVALID,
                           "role \"%.20s\" is not one of scheduler, agent, user, join, web", text);
    }
    *out = found;
    return status_ok();
}

struct status identity_parse(const char *uri, size_t size, struct identity *out, struct errmsg *msg)
{
    if (size < SCHEME_BYTES || memcmp(uri, scheme, SCHEME_BYTES) != 0) {
        return status_fail(msg, STATUS_INVALID,
                           "the identity does not have the form skep://CLUSTER/ROLE/NAME");
    }
    const char *end = uri + size;
    const char *cluster = uri + SCHEME_BYTES;
    const char *slash = memchr(cluster, '/', (size_t)(end - cluster));
    const char *role = slash == nullptr ? nullptr : slash + 1;
    const char *second = role == nullptr ? nullptr : memchr(role, '/', (size_t)(end - role));
    if (second == nullptr) {
        return status_fail(msg, STATUS_INVALID,
                           "the identity does not have the form skep://CLUSTER/ROLE/NAME");
    }
    struct identity parsed = {.role = role_find(role, (size_t)(second - role))};
    if (parsed.role == ROLE_NONE) {
        return status_fail(msg, STATUS_INVALID,
                           "the identity's role is not one of scheduler, agent, user, join");
    }
    struct status s =
        name_parse("identity's cluster", cluster, (size_t)(slash - cluster), &parsed.cluster, msg);
    if (status_is_ok(s)) {
        s = name_parse("identity's name", second + 1, (size_t)(end - second - 1), &parsed.name,
                       msg);
    }
    if (!status_is_ok(s)) {
        return status_of(STATUS_INVALID);
    }
    *out = parsed;
    return status_ok();
}

void identity_format(const struct identity *id, char out[IDENTITY_URI_BYTES])
{
    (void)snprintf(out, IDENTITY_URI_BYTES, "%s%s/%s/%s", scheme, id->cluster.text,
                   role_name(id->role), id->name.text);
}

/* 16 bytes, of which the first is 0x40 to 0x7f. */
bool serial_has_family(const char *serial)
{
    return strlen(serial) == 32 && serial[0] >= '4' && serial[0] <= '7';
}

bool serial_is_of(const char *serial, const char *family)
{
    return serial_has_family(serial) && strlen(family) == SERIAL_FAMILY_DIGITS &&
           strncmp(serial, family, SERIAL_FAMILY_DIGITS) == 0;
}
