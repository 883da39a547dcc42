/* Finds programs whose names or places differ between distributions and installations.
 *
 * Thread: any. */
#ifndef COMMON_HOST_PROGRAMS_H
#define COMMON_HOST_PROGRAMS_H

#include <limits.h>
#include <stddef.h>

enum { HOST_PYTHON_BYTES = 32 };

/* Returns /usr/bin/python3, unless that is missing or older than 3.10 and a /usr/bin/python3.N is
 * not: then the newest of those. */
const char *host_python(char out[HOST_PYTHON_BYTES]);
/* Writes its MAJOR.MINOR, or an empty text if the name of its file does not have one. */
void host_python_version(char *out, size_t size);

/* Writes the directory above this program's bin. False and errno. */
bool host_own_prefix(char out[PATH_MAX]);
/* Returns the mkfs.erofs that came with this program, or else its name for a search of PATH. */
const char *host_mkfs_erofs(char out[PATH_MAX]);
/* Returns the option with which that mkfs.erofs writes blocks of 4 KiB, whatever the size of a
 * page. NULL before erofs-utils 1.7, which has no such option. Runs the program, and blocks. */
const char *host_mkfs_erofs_block_option(const char *program);

#endif
