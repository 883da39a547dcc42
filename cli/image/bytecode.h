/* Keeps Python's bytecode valid in an image. A .pyc file records its source's modification time,
 * and an image gives all files one date.
 *
 * Thread: the owner's, blocking. */
#ifndef CLI_IMAGE_BYTECODE_H
#define CLI_IMAGE_BYTECODE_H

#include "common/status.h"

#include <stdint.h>

/* Writes the date into each .pyc file below root that matches its source's time and size. Stale
 * files stay stale. IO, DENIED. */
struct status bytecode_redate(int root, uint32_t unix_s, struct errmsg *msg);

#endif
