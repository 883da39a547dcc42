/* Whether a command goes to skep-web with an API token, and with which. The variables are those of
 * the client libraries:
 *
 *     --context            that context, whatever the environment says
 *     SKEP_URL             skep-web, with SKEP_TOKEN, else SKEP_TOKEN_FILE, and SKEP_CA;
 *                          web.json gives what is missing, but only for its own URL
 *     neither              the current context; without any context, the login in web.json
 *
 * Thread: one. */
#ifndef CLI_COMMON_GATEWAY_SETTINGS_H
#define CLI_COMMON_GATEWAY_SETTINGS_H

#include "cli/client/https.h"
#include "cli/common/api_token.h"
#include "cli/common/cli.h"

#define GATEWAY_URL_VARIABLE "SKEP_URL"
#define GATEWAY_TOKEN_VARIABLE "SKEP_TOKEN"

bool gateway_is_chosen(const struct cli *cli);
/* INVALID names the variable, and never quotes the URL or the token: either may hold a secret. The
 * caller wipes out->token. */
struct status gateway_settings_read(struct web_file *out, struct errmsg *msg);
/* The same without a token, for a login. url and ca may be NULL; the environment and web.json then
 * give them. */
struct status gateway_target_read(const char *url, const char *ca, struct web_file *out,
                                  struct errmsg *msg);
/* Borrows from `f` and `token`. */
struct https_target gateway_target_of(const struct web_file *f, const char *token);
/* Whether the token that commands use is that of a login. */
bool gateway_has_login(void);
/* Whether skep login and skep logout are about skep-web. Otherwise they are about a context, also
 * while SKEP_URL selects an API token. */
bool gateway_takes_logins(const struct cli *cli);
/* Returns the words before "export SKEP_URL", if commands would not use a login at that URL; NULL:
 * they would. */
const char *gateway_advice(const char *url);

#endif
