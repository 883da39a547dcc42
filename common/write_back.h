/* Writes a large file to the disk in pieces, so that other writers, such as the Raft log, do not
 * wait behind all of it: 120 ms for 100 MiB. Any thread; it blocks. */
#ifndef COMMON_WRITE_BACK_H
#define COMMON_WRITE_BACK_H

#include "common/status.h"

enum { WRITE_BACK_PIECE_BYTES = 2 << 20 };

/* Call it before fsync, which is still needed. False, with errno: the disk has failed, and fsync
 * would not report that error again. */
[[nodiscard]] bool write_back(int fd);

#endif
