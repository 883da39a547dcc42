/* What a command's argument names, if it is not a directory with a manifest: advice for a Compose
 * file, a Dockerfile and other files. clients/python/skep/_cli/project_path.py gives the same.
 *
 * Thread: any, blocking. */
#ifndef CLI_DEPLOY_PROJECT_PATH_H
#define CLI_DEPLOY_PROJECT_PATH_H

#include "common/status.h"

#include <limits.h>

/* It follows the file's name and a colon. */
#define COMPOSE_ADVICE                                                                             \
    "Skep does not read Compose files. For each service that serves HTTP or runs as a job, run "   \
    "skep init and skep deploy in the directory of its Dockerfile. Databases and queue workers "   \
    "run outside Skep; see docs/guides/images.md#databases-and-queue-workers"

/* If the path names a file such as Dockerfile or api.Dockerfile, returns that name, and writes the
 * file's directory. Otherwise NULL. */
const char *project_path_dockerfile(const char *path, char folder[PATH_MAX]);
/* Whether the directory has a Compose file. out gets its name. */
bool project_path_find_compose(const char *folder, char out[NAME_MAX + 1]);

/* INVALID with advice for a file, and for a directory that has a Compose file or a Dockerfile, but
 * no manifest. Other mistakes are left to whoever reads the manifest. */
struct status project_path_check(const char *path, struct errmsg *msg);
/* The same for a file alone. */
struct status project_path_check_file(const char *path, struct errmsg *msg);

#endif
