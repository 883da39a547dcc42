/* libcurl, loaded when it is first used. It depends on about thirty libraries, which would slow the
 * start of every skep command.
 *
 *     TRY(curl_lib_load(msg));
 *     CURL *c = curl_lib.easy_init(); ...
 *
 * Thread: any. */
#ifndef SCHEDULER_BACKUP_CURL_LIB_H
#define SCHEDULER_BACKUP_CURL_LIB_H

#include "common/status.h"

#include <curl/curl.h>

/* clang-format off */
#define CURL_LIB_FUNCTIONS(X) \
    X(easy_cleanup) X(easy_escape) X(easy_getinfo) X(easy_init) X(easy_perform) X(easy_reset) \
    X(easy_recv) X(easy_send) \
    X(easy_setopt) X(easy_strerror) X(free) X(global_init) X(slist_append) X(slist_free_all) \
    X(multi_add_handle) X(multi_assign) X(multi_cleanup) X(multi_info_read) \
    X(multi_init) X(multi_perform) X(multi_poll) X(multi_remove_handle) X(multi_setopt) \
    X(multi_socket_action) X(url) X(url_cleanup) X(url_get) X(url_set)
/* clang-format on */

struct curl_lib {
#define X(name) __typeof__(curl_##name) *name;
    CURL_LIB_FUNCTIONS(X)
#undef X
};
extern struct curl_lib curl_lib;

/* Loads and initializes the library. UNSUPPORTED: it is not installed. */
struct status curl_lib_load(struct errmsg *msg);
/* Puts a CA's text into a file in memory, for CURLOPT_CAINFO: libcurl takes no text before 7.77.
 * The caller closes *fd after the last request. IO. */
enum { CURL_LIB_CA_PATH_BYTES = 32 };
struct status curl_lib_ca_file(const char *text, int *fd, char path[CURL_LIB_CA_PATH_BYTES],
                               struct errmsg *msg);

#endif
