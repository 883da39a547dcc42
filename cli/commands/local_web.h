/* Replaces this process with a skep-web that serves on loopback, by the context's certificate. */
#ifndef CLI_COMMANDS_LOCAL_WEB_H
#define CLI_COMMANDS_LOCAL_WEB_H

struct cli;

/* command: of skep-web. Returns only after a failure, with the exit code. */
int local_web_exec(const struct cli *cli, const char *command, int local_port);

#endif
