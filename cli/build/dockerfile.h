/* Turns a Dockerfile into steps, with cli/build/programs/dockerfile.py. Nothing is built, but base
 * images are resolved. INVALID names the file and the line.
 *
 * Thread: one, blocking. */
#ifndef CLI_BUILD_DOCKERFILE_H
#define CLI_BUILD_DOCKERFILE_H

#include "cli/build/steps.h"

/* Plans the function's Dockerfile, with its build.args and build.target. */
struct status dockerfile_plan(struct step_planning *p, struct step_list *out);
/* Adds a stage on top of list->result, and updates list->config. text has instructions without
 * FROM. Messages name `where`, and the line if the text has several. */
struct status dockerfile_continue(struct step_planning *p, const char *where, const char *text,
                                  struct step_list *list);
/* In a builder that has no context yet: exits, and has the client send what the Dockerfiles of all
 * functions read. Otherwise each function would start the deploy again, after earlier builds. */
void dockerfile_contexts_request(struct deployment *d);

#endif
