/* The options of single sign-on: their keys, defaults and checks.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_STATE_VALUES_SSO_OPTIONS_H
#define SCHEDULER_STATE_VALUES_SSO_OPTIONS_H

#include "common/status.h"

#include <stdint.h>

enum {
    SSO_TEXT_BYTES = 256,
    SSO_REDIRECT_BYTES = SSO_TEXT_BYTES + 32,
    SSO_CA_BYTES_MAX = 32 << 10,
    SSO_VALID_MS_MAX = 24 * 3600 * 1000,
};

enum sso_option {
    SSO_ISSUER,
    SSO_CLIENT,
    SSO_CLIENT_SECRET,
    SSO_CA,
    SSO_PORT,
    SSO_SCOPES,
    SSO_NAME_CLAIM,
    SSO_GROUPS_CLAIM,
    SSO_STRENGTH_CLAIM,
    SSO_STRONG,
    SSO_MAX_AGE,
    SSO_VALID,
    SSO_URL,
    SSO_OPTION_COUNT_
};

/* All zeros has only defaults. */
struct sso_options {
    char *values[SSO_OPTION_COUNT_]; /* NULL: the default */
};

const char *sso_option_key(enum sso_option option);
/* Returns the value or the default; "" if there is neither. */
const char *sso_option_get(const struct sso_options *o, enum sso_option option);
/* Returns a duration option in milliseconds; 0 if it has no value. */
uint64_t sso_option_ms(const struct sso_options *o, enum sso_option option);
/* Checks and stores a copy; an empty value restores the default. INVALID, LIMIT. */
struct status sso_options_put(struct sso_options *o, const char *key, const char *value,
                              struct errmsg *msg);
/* Returns whether a login under the options a also satisfies the options b. */
bool sso_options_same_policy(const struct sso_options *a, const struct sso_options *b);
struct sso_options sso_options_copy(const struct sso_options *from);
void sso_options_close(struct sso_options *o);

/* Where the provider sends the browser after a login: to the dashboard, or to the CLI. */
void sso_redirect_uri(const struct sso_options *o, bool dashboard, char out[SSO_REDIRECT_BYTES]);
/* Returns whether the URL is http://127.0.0.1, http://[::1] or http://localhost, at any port. */
bool sso_url_is_loopback(const char *url);
/* Returns whether the URL is printable, and uses HTTPS or loopback. */
bool sso_url_is_safe(const char *url);

#endif
