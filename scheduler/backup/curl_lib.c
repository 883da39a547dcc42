#include "scheduler/backup/curl_lib.h"

#include <dlfcn.h>
#include <pthread.h>
#include <stdio.h>

#define CURL_SONAME "libcurl.so.4"

struct curl_lib curl_lib;

static char error[256]; /* empty: the library is loaded */

/* The library stays loaded until the process ends. */
static void load(void)
{
    void *library = dlopen(CURL_SONAME, RTLD_NOW | RTLD_LOCAL);
    const char *why = library == NULL ? dlerror() : "";
#define X(name)                                                                                    \
    if (library != NULL) {                                                                         \
        *(void **)&curl_lib.name = dlsym(library, "curl_" #name);                                  \
        why = curl_lib.name == NULL ? "it lacks curl_" #name : why;                                \
    }
    CURL_LIB_FUNCTIONS(X)
#undef X
    if (library != NULL) {
        *(void **)&curl_lib.easy_header = dlsym(library, "curl_easy_header");
    }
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
