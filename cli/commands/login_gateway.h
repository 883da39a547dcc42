/* skep login and skep logout through skep-web (scheduler/web/serve_logins.c). The personal token
 * goes into web.json, where the client libraries find it too.
 *
 * Thread: one, blocking. */
#ifndef CLI_COMMANDS_LOGIN_GATEWAY_H
#define CLI_COMMANDS_LOGIN_GATEWAY_H

#include "cli/common/cli.h"

/* Each returns the exit code. */
int login_gateway(struct cli *cli, const char *url);
int logout_gateway(struct cli *cli);

#endif
