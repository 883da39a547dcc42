#include "scheduler/backup/curl_lib.h"

#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#define CURL_SONAME "libcurl.so.4"

struct curl_lib curl_lib;

static char error[256]; /* empty: the library is loaded */

/* The library stays loaded until the process ends. */
static void load(void)
{
    void *library = dlopen(CURL_SONAME, RTLD_NOW | RTLD_LOCAL);
    const char *why = library == nullptr ? dlerror() : "";
#define X(name)                                                                                    \
    if (library != nullptr) {                                                                      \
        *(void **)&curl_lib.name = dlsym(library, "curl_" #name);                                  \
        why = curl_lib.name == nullptr ? "it lacks curl_" #name : why;                             \
    }
    CURL_LIB_FUNCTIONS(X)
#undef X
    if (why[0] == '\0' && curl_lib.global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK) {
        why = "it cannot be initialized";
    }
    (void)snprintf(error, sizeof error, "%s", why);
}

struct status curl_lib_load(struct errmsg *msg)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    (void)pthread_once(&once, load);
    return error[0] == '\0' ? status_ok()
                            : status_fail(msg, STATUS_UNSUPPORTED, "%s: %s", CURL_SONAME, error);
}

struct status curl_lib_ca_file(const char *text, int *fd, char path[CURL_LIB_CA_PATH_BYTES],
                               struct errmsg *msg)
{
    *fd = memfd_create("ca", MFD_CLOEXEC);
    (void)snprintf(path, CURL_LIB_CA_PATH_BYTES, "/proc/self/fd/%d", *fd);
    return *fd >= 0 && write(*fd, text, strlen(text)) == (ssize_t)strlen(text)
               ? status_ok()
               : status_fail(msg, STATUS_IO, "cannot keep the CA in memory: %s", strerror(errno));
}
