/* Asks the kernel on which TCP ports the server listens. The result only explains a wait: requests
 * never go to a port that nobody has declared, since it may be a debugger's.
 *
 * Thread: the runner's only one. */
#ifndef AGENT_RUNNERS_HTTP_PORT_SURVEY_H
#define AGENT_RUNNERS_HTTP_PORT_SURVEY_H

#include "agent/runners/http/api_socket.h"
#include "agent/runners/http/backend.h"
#include "common/function/listeners.h"

/* Leaves out the runner's own ports, which `api` has. Finds no ports if the next probe can connect,
 * or if the kernel does not list them. */
struct listeners port_survey(const struct backend *b, const struct api_socket *api);

#endif
