/* Resolves a path inside a root file system that nobody changes meanwhile. It does not use
 * openat2(2), which gVisor lacks.
 *
 * Thread: any; no state. */
#ifndef COMMON_ROOTFS_ROOT_PATH_H
#define COMMON_ROOTFS_ROOT_PATH_H

enum { ROOT_PATH_BYTES_MAX = 4095, ROOT_DEPTH_MAX = 100 };

/* Follows the links in a path as a process does whose root is that directory: ".." ends there, and
 * absolute links begin there. last: also a link at the very end. What is missing keeps its name.
 * out has ROOT_PATH_BYTES_MAX + 1 bytes, and gets a relative path without links, which is empty for
 * the root. False with errno: ELOOP, ENAMETOOLONG. */
bool beneath_resolve(int root, const char *path, bool last, char *out);

#endif
