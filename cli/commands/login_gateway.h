/* skep login and skep logout through skep-web (scheduler/web/api/serve_logins.c). The personal
 * token, or the API token that replaces an invitation, goes into web.json, where the client
 * libraries find it too.
 *
 * Thread: one, blocking. */
#ifndef CLI_COMMANDS_LOGIN_GATEWAY_H
#define CLI_COMMANDS_LOGIN_GATEWAY_H

#include "cli/common/cli.h"

/* Whether the argument of skep login is an invitation, or - for one on standard input. */
bool login_is_invitation(const char *word);

/* Each returns the exit code. */
int login_gateway(struct cli *cli, const char *url);
int login_invited(struct cli *cli, const char *word);
int logout_gateway(struct cli *cli);

#endif
