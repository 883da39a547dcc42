/* Recognizes the files of a project that hold credentials. A deploy leaves them out unless a rule
 * names them. clients/python/skep/app/credential_file.py has the same rules. A gateway refuses
 * visitors' requests for them.
 *
 * Thread: any, blocking; no shared state. */
#ifndef COMMON_FUNCTION_CREDENTIAL_FILE_H
#define COMMON_FUNCTION_CREDENTIAL_FILE_H

#include <stddef.h>

enum { CREDENTIAL_FILE_BYTES_READ = 16 << 10, CREDENTIAL_TOKEN_BYTES_MIN = 16 };
enum { CREDENTIAL_URL_BYTES_MAX = 16 << 10, CREDENTIAL_URL_SEGMENTS_MAX = 64 };

/* Whether a file or a link that is not empty holds credentials, by its name and its first bytes.
 * path: relative to the open directory `root`. A link is judged only by its name. */
bool credential_file_is(int root, const char *path);
/* Whether that is possible for some content. */
bool credential_file_may_be(const char *path);
/* Whether a static server could answer this path of a URL with a file whose name shows that it
 * holds credentials. True also for a path that is too long, or has ".." and too many segments. Does
 * not block. */
bool credential_file_is_requested(const char *url_path);
/* Some indexes take their token as a part of the path. Returns the first random word in the path of
 * a URL of the text, or NULL. cli/packages/programs/run_uv.py has the same rule. */
const char *credential_token_find(const char *text, size_t *size);

#endif
