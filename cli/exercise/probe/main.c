/* Both probes are one program under two names, so that the release archive stores their static C
 * library once. */
#include "cli/exercise/probe/probes.h"

#include <string.h>

int main(int argc, char **argv)
{
    const char *path = argc > 0 ? argv[0] : "";
    const char *slash = strrchr(path, '/');
    const char *name = slash != nullptr ? slash + 1 : path;
    return strcmp(name, "serve") == 0 ? probe_serve_run() : probe_once_run();
}
