#include "scheduler/state/values/sso_options.h"

#include "common/mem.h"
#include "common/units.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

static bool is_printable(const char *text, char first)
{
    while (*text >= first && *text <= '~') {
        text++;
    }
    return *text == '\0';
}

bool sso_url_is_loopback(const char *url)
{
    static const char *const origins[] = {"http://127.0.0.1", "http://[::1]", "http://localhost"};
    for (size_t i = 0; i < countof(origins); i++) {
        if (strncmp(url, origins[i], strlen(origins[i])) == 0) {
            const char *rest = url + strlen(origins[i]);
            rest += *rest == ':' ? 1 + strspn(rest + 1, "0123456789") : 0;
            return *rest == '\0' || *rest == '/';
        }
    }
    return false;
}

bool sso_url_is_safe(const char *url)
{
    static const char https[] = "https://";
    return is_printable(url, '!') && strchr(url, '#') == nullptr &&
           (sso_url_is_loopback(url) ||
            (strncmp(url, https, strlen(https)) == 0 && strcspn(url + strlen(https), "/?") > 0));
}

/* ---- Checks of a value that is not empty ---- */

static struct status text_check(const char *value, struct errmsg *msg)
{
    return is_printable(value, ' ') ? status_ok()
                                    : status_fail(msg, STATUS_INVALID, "must be printable ASCII");
}

static struct status issuer_check(const char *value, struct errmsg *msg)
{
    if (strstr(value, "/.well-known/") != nullptr) {
        return status_fail(msg, STATUS_INVALID, "give the URL without /.well-known/...");
    }
    return sso_url_is_safe(value) && strpbrk(value, "?@") == nullptr
               ? status_ok()
               : status_fail(msg, STATUS_INVALID,
                             "must be an https URL without a user or a query; http works only on "
                             "loopback");
}

static struct status url_check(const char *value, struct errmsg *msg)
{
    return sso_url_is_safe(value) && !sso_url_is_loopback(value) &&
                   strpbrk(value, "?@\\") == nullptr && value[strlen(value) - 1] != '/'
               ? status_ok()
               : status_fail(msg, STATUS_INVALID,
                             "must be the dashboard's address without a final slash, such as "
                             "https://skep.example.com");
}

static struct status ca_check(const char *value, struct errmsg *msg)
{
    return strstr(value, "-----BEGIN CERTIFICATE-----") != nullptr &&
                   strstr(value, "PRIVATE KEY") == nullptr
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "must hold PEM certificates and no private key");
}

static struct status port_check(const char *value, struct errmsg *msg)
{
    uint64_t port = 0;
    return value[strspn(value, "0123456789")] == '\0' &&
                   status_is_ok(unit_parse(UNIT_COUNT, value, strlen(value), &port, nullptr)) &&
                   port >= 1024 && port <= UINT16_MAX
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "must be between 1024 and 65535");
}

static struct status list_check(const char *value, struct errmsg *msg)
{
    TRY(text_check(value, msg));
    return value[strspn(value, ", ")] != '\0'
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "must list at least one value");
}

static struct status duration_check(const char *value, uint64_t max_ms, struct errmsg *msg)
{
    uint64_t ms = 0;
    char max[UNIT_STRING_BYTES];
    TRY(unit_parse(UNIT_DURATION, value, strlen(value), &ms, msg));
    unit_format(UNIT_DURATION, max_ms, max);
    return ms >= 1000 && ms <= max_ms
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "must be between 1s and %s", max);
}

static struct status max_age_check(const char *value, struct errmsg *msg)
{
    return duration_check(value, UINT64_C(365) * 24 * 3600 * 1000, msg);
}

static struct status valid_check(const char *value, struct errmsg *msg)
{
    return duration_check(value, SSO_VALID_MS_MAX, msg);
}

static const struct option_row {
    const char *key, *fallback;
    struct status (*check)(const char *value, struct errmsg *msg);
    bool policy; /* a change invalidates earlier logins */
} rows[SSO_OPTION_COUNT_] = {
    [SSO_ISSUER] = {"issuer", "", issuer_check, true},
    [SSO_CLIENT] = {"client", "", text_check, true},
    [SSO_CLIENT_SECRET] = {"client_secret", "", text_check, false},
    [SSO_CA] = {"ca", "", ca_check, false},
    [SSO_PORT] = {"port", "53111", port_check, false},
    [SSO_SCOPES] = {"scopes", "", list_check, false},
    [SSO_NAME_CLAIM] = {"name_claim", "preferred_username", text_check, false},
    [SSO_GROUPS_CLAIM] = {"groups_claim", "groups", text_check, true},
    [SSO_STRENGTH_CLAIM] = {"strength_claim", "acr", text_check, true},
    [SSO_STRONG] = {"strong", "", list_check, true},
    [SSO_MAX_AGE] = {"max_age", "", max_age_check, true},
    [SSO_VALID] = {"valid", "8h", valid_check, false},
    [SSO_URL] = {"url", "", url_check, false},
};

const char *sso_option_key(enum sso_option option)
{
    return rows[option].key;
}

const char *sso_option_get(const struct sso_options *o, enum sso_option option)
{
    return o->values[option] != nullptr ? o->values[option] : rows[option].fallback;
}

uint64_t sso_option_ms(const struct sso_options *o, enum sso_option option)
{
    const char *value = sso_option_get(o, option);
    uint64_t ms = 0;
    return status_is_ok(unit_parse(UNIT_DURATION, value, strlen(value), &ms, nullptr)) ? ms : 0;
}

void sso_redirect_uri(const struct sso_options *o, bool dashboard, char out[SSO_REDIRECT_BYTES])
{
    (void)snprintf(out, SSO_REDIRECT_BYTES, "%s%s/login", dashboard ? "" : "http://127.0.0.1:",
                   sso_option_get(o, dashboard ? SSO_URL : SSO_PORT));
}

struct status sso_options_put(struct sso_options *o, const char *key, const char *value,
                              struct errmsg *msg)
{
    size_t i = 0;
    while (i < SSO_OPTION_COUNT_ && strcmp(rows[i].key, key) != 0) {
        i++;
    }
    if (i == SSO_OPTION_COUNT_) {
        return status_fail(msg, STATUS_INVALID, "single sign-on has no option %.40s", key);
    }
    const size_t bytes_max = i == SSO_CA ? SSO_CA_BYTES_MAX : SSO_TEXT_BYTES - 1;
    if (strlen(value) > bytes_max) {
        return status_fail(msg, STATUS_LIMIT, "%s: longer than %zu bytes", key, bytes_max);
    }
    TRY(value[0] == '\0' ? status_ok() : status_prefix(msg, rows[i].check(value, msg), "%s", key));
    mem_free(o->values[i]);
    o->values[i] = value[0] == '\0' ? nullptr : mem_must(mem_strdup(value));
    return status_ok();
}

bool sso_options_same_policy(const struct sso_options *a, const struct sso_options *b)
{
    for (enum sso_option i = 0; i < SSO_OPTION_COUNT_; i++) {
        if (rows[i].policy && strcmp(sso_option_get(a, i), sso_option_get(b, i)) != 0) {
            return false;
        }
    }
    return true;
}

struct sso_options sso_options_copy(const struct sso_options *from)
{
    struct sso_options copy = {{nullptr}};
    for (size_t i = 0; i < SSO_OPTION_COUNT_; i++) {
        copy.values[i] =
            from->values[i] == nullptr ? nullptr : mem_must(mem_strdup(from->values[i]));
    }
    return copy;
}

void sso_options_close(struct sso_options *o)
{
    for (size_t i = 0; i < SSO_OPTION_COUNT_; i++) {
        if (o->values[i] != nullptr) {
            mem_wipe(o->values[i], strlen(o->values[i]));
        }
        mem_free(o->values[i]);
        o->values[i] = nullptr;
    }
}
