/* Who gets a variable of --build-env, and who may see its value. A variable is NAME=VALUE.
 *
 * Thread: any; no I/O. */
#ifndef CLI_COMMON_BUILD_VARIABLE_H
#define CLI_COMMON_BUILD_VARIABLE_H

#include "common/runner/exec_message.h"

/* Whether a step with these texts gets the variable: a text names it, or names a package tool that
 * reads it. The address of a mirror or a proxy is for every step, unless it may hold a login. */
bool build_variable_reaches(const char *variable, struct exec_words texts);

/* Whether a package tool that lacks the variable asks its public index instead. */
bool build_variable_is_index(const char *variable);

/* Calls `hide` for the value, and for the password or token of a URL in it, unless the value is
 * such an address or a path. */
void build_variable_secrets(const char *variable, void (*hide)(struct bytes secret));

#endif
