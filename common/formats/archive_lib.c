#define ARCHIVE_LIB_PLAIN
#include "common/formats/archive_lib.h"

#include <dlfcn.h>
#include <pthread.h>
#include <stdio.h>

#define ARCHIVE_SONAME "libarchive.so.13" /* of Debian 12 and 13 */

struct archive_functions archive_functions;

static char error[256]; /* "": it is loaded */

/* Stays loaded: nothing of it is freed before the process ends. */
static void load(void)
{
    void *library = dlopen(ARCHIVE_SONAME, RTLD_NOW | RTLD_LOCAL);
    const char *why = library == nullptr ? dlerror() : "";
#define X(name)                                                                                    \
    if (library != nullptr) {                                                                      \
        *(void **)&archive_functions.name = dlsym(library, #name);                                 \
        why = archive_functions.name == nullptr ? "it lacks " #name : why;                         \
    }
    ARCHIVE_FUNCTIONS(X)
#undef X
    (void)snprintf(error, sizeof error, "%s", why);
}

struct status archive_load(struct errmsg *msg)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    (void)pthread_once(&once, load);
    return error[0] == '\0' ? status_ok()
                            : status_fail(msg, STATUS_UNSUPPORTED, "%s: %s", ARCHIVE_SONAME, error);
}
