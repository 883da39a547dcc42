/* Finds the package files of a function, an image or a node, and makes their inventory. No search
 * follows a symbolic link to a file. What cannot be read becomes a gap in the inventory.
 *
 * Thread: any, blocking; no shared state. */
#ifndef COMMON_VULN_PACKAGE_SEARCH_H
#define COMMON_VULN_PACKAGE_SEARCH_H

#include "common/vuln/package_inventory.h"

#include <stdatomic.h>

/* Adds one uploaded file of a function, if it is a package file or a lock file. */
void package_search_file(int root, const char *path, struct package_inventory *to);
/* Both append the inventory's text to out. NOMEM. Lock files do not count here: they say nothing
 * about what is installed. */
struct status package_search_image(int root, struct buffer *out);
/* Reads the system's package database, and what pip and npm install for all users. CANCELED soon
 * after another thread sets *cancel; the text is incomplete then. */
struct status package_search_node(int root, const atomic_bool *cancel, struct buffer *out);
/* Searches all of an instance's root, with the same cancellation. */
struct status package_search_root(int root, const atomic_bool *cancel, struct buffer *out);

#endif
