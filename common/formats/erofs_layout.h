/* The sizes of the erofs format, and the offsets of its little-endian fields.
 *
 * Thread: any; constants only. */
#ifndef COMMON_FORMATS_EROFS_LAYOUT_H
#define COMMON_FORMATS_EROFS_LAYOUT_H

#include "common/formats/erofs.h"

constexpr uint32_t EROFS_MAGIC = 0xe0f5e1e2;
enum { BLOCK_BITS = 12 };
enum {
    SUPER_AT = 1024,
    SUPER_BYTES = 128,
    SUPER_BLOCK_BITS = 12,
    SUPER_ROOT = 14,
    SUPER_COUNT = 16,
    SUPER_SECONDS = 24,
    SUPER_NANOSECONDS = 32,
    SUPER_BLOCKS = 36,
    SUPER_INODES = 40,
    SUPER_UUID = 48,
    SUPER_FEATURES = 80,
};
enum { FEATURE_PADDING = 1 }; /* It only concerns compressed files. */
enum { INODE_XATTRS = 2, INODE_MODE = 4, INODE_SIZE = 8, INODE_BLOCK = 16, INODE_UID = 24 };
enum { SHORT_BYTES = EROFS_INODE_BYTES_MIN, SHORT_LINKS = 6, SHORT_SECONDS = 12 };
enum { LONG_BYTES = 64, LONG_SECONDS = 32, LONG_NANOSECONDS = 40, LONG_LINKS = 44 };
enum { INODE_NUMBER = 20, LONG_GID = 28 };
enum { LAYOUT_BLOCKS = 0, LAYOUT_INLINE_TAIL = 2 };
enum { ENTRY_BYTES = 12, ENTRY_NAME = 8, ENTRY_TYPE = 10 };
enum { XATTRS_HEAD_BYTES = 12, XATTR_HEAD_BYTES = 4, XATTR_TRUSTED = 4 };

#endif
