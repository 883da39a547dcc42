/* The paths that a cell has used before its snapshot. The sentry writes them to a memory file
 * (agent/cell/sentry/lookups.h), and skep-checkpoint reads that file.
 *
 * The file begins with LOOKUP_LOG_NAME and a NUL. Each record is a text with a NUL: the kind, the
 * stamp in hexadecimal, and the absolute path, whose links are not resolved. A path has one record
 * of each kind, from its first use. The sentry empties a log that cannot be complete.
 *
 * Thread: any; no shared state. */
#ifndef AGENT_CELL_COMMON_LOOKUP_LOG_H
#define AGENT_CELL_COMMON_LOOKUP_LOG_H

#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

#define LOOKUP_LOG_NAME "skep-lookups"

enum { LOOKUP_RECORDS_MAX = 200'000, LOOKUP_LOG_BYTES_MAX = 64 << 20, LOOKUP_STAMP_CHARS = 16 };

enum lookup_kind {
    LOOKUP_EXISTS = 'e',
    LOOKUP_STATUS = 's', /* as by stat(2) */
    LOOKUP_READ = 'r',   /* of a directory: a listing */
    LOOKUP_WRITE = 'w',  /* also a new name, or a removal */
};

/* FNV-1a. */
static inline uint64_t lookup_hash(const char *path)
{
    uint64_t hash = UINT64_C(0xcbf29ce484222325);
    for (; *path != '\0'; path++) {
        hash = (hash ^ (uint8_t)*path) * UINT64_C(0x100000001b3);
    }
    return hash ^ hash >> 32;
}

/* Whether the caller has learned more than that a file of this type exists. */
static inline bool lookup_sees_content(enum lookup_kind kind, mode_t mode)
{
    return (kind == LOOKUP_READ && (S_ISDIR(mode) || S_ISREG(mode))) ||
           (kind == LOOKUP_STATUS && S_ISREG(mode));
}

/* Sums up what the caller has learned. A missing file has the mode 0. */
static inline uint64_t lookup_stamp(enum lookup_kind kind, const struct stat *file)
{
    uint64_t stamp = file->st_mode & S_IFMT;
    if (lookup_sees_content(kind, file->st_mode)) {
        const uint64_t parts[] = {file->st_ino, (uint64_t)file->st_size,
                                  (uint64_t)file->st_mtim.tv_sec, (uint64_t)file->st_mtim.tv_nsec};
        for (size_t i = 0; i < countof(parts); i++) {
            stamp = stamp * UINT64_C(0x9e3779b97f4a7c15) + parts[i];
        }
    }
    return stamp;
}

#endif
