/* The commands that give a colleague a login: skep invite, and skep token print, which shows that
 * login's token. login_gateway.h accepts an invitation.
 *
 * Thread: one, blocking. */
#ifndef CLI_COMMANDS_VERB_INVITE_H
#define CLI_COMMANDS_VERB_INVITE_H

#include "cli/common/cli.h"

int verb_invite(struct cli *cli);
int verb_token_print(struct cli *cli);

#endif
