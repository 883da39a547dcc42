/* The base URLs of the functions in `calls`. Each has a port on the cell's loopback, so that any
 * client can use it, and a variable: SKEP_URL_LLM for `llm`, SKEP_URL_SHOP__RESIZE for
 * `shop/resize`.
 *
 * The URL's path is a secret, because an app may fetch addresses that its visitors supply. Each
 * callee has its own. The copies of a snapshot share the secrets, but not a loopback.
 *
 * Thread: the runner's only one. */
#ifndef AGENT_RUNNERS_HTTP_API_URLS_H
#define AGENT_RUNNERS_HTTP_API_URLS_H

#include "agent/runners/http/api_socket.h"

/* Opens the Unix socket and the base URLs that the environment asks for, and logs what fails. Then
 * replaces $SKEP_URL_NAME and ${SKEP_URL_NAME} in the values of the environment and in argv. */
void api_urls_open(struct api_socket *s, char **argv);

#endif
