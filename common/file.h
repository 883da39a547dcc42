/* Bounded reads, full writes, and atomic replacement of files.
 *
 * A function without a status fails as a system call does, with false or -1 and errno, because the
 * meaning of an error depends on the file. Short and interrupted transfers are continued. `dir`,
 * `path`, `flags` and `mode` are as for openat(2); the access mode and O_CLOEXEC are added.
 *
 * Thread: any, blocking; no shared state. */
#ifndef COMMON_FILE_H
#define COMMON_FILE_H

#include "common/buffer.h"

#include <fcntl.h>
#include <limits.h>
#include <sys/types.h>

/* Returns the status for errno, with the message "VERB PATH: REASON". */
struct status file_error(struct errmsg *msg, const char *verb, const char *path);

/* These return the number of bytes read, which is less than size only at the end of the file. */
[[nodiscard]] ssize_t file_read(int fd, void *out, size_t size);
[[nodiscard]] ssize_t file_read_at(int fd, void *out, size_t size, uint64_t offset);
[[nodiscard]] ssize_t file_read_path(int dir, const char *path, int flags, void *out, size_t size);
/* Reads the first size - 1 bytes at most, and adds a NUL. After a failure the text is empty. */
bool file_read_text(int dir, const char *path, int flags, char *out, size_t size);
/* Appends the rest of the file, up to max bytes, and puts a NUL after out->size. To detect a file
 * over a limit, ask for one byte more. After a failure, out includes the bytes read so far. */
[[nodiscard]] bool file_read_all(int fd, size_t max, struct buffer *out);
/* Replaces the content of out with exactly that range. `what` names the file in msg. IO, also for a
 * file that ends earlier; NOMEM. */
struct status file_range_read(int fd, uint64_t offset, size_t size, struct buffer *out,
                              const char *what, struct errmsg *msg);

/* These write all the data in place, and do not sync it. */
[[nodiscard]] bool file_write(int fd, struct bytes data);
[[nodiscard]] bool file_write_at(int fd, struct bytes data, uint64_t offset);
bool file_write_path(int dir, const char *path, int flags, mode_t mode, struct bytes data);
/* Writes to a file that exists, such as a kernel setting in /proc. */
bool file_write_setting(int dir, const char *path, const char *text);
/* Returns a memfd with the data, positioned at its start. The caller closes it. */
[[nodiscard]] int file_in_memory(const char *name, struct bytes data);

/* Makes the name `path` durable by syncing the directory that contains it. */
[[nodiscard]] bool file_sync_name(int dir, const char *path);

/* Replaces or creates a file atomically and durably. The umask applies only to mode 0600. A failure
 * leaves no temporary file. It also leaves the old content, unless the last step failed, which
 * syncs the directory where that is possible. */
struct status file_replace(const char *path, mode_t mode, struct bytes data, struct errmsg *msg);

/* The steps of file_replace, for a caller that names the temporary file, sets its owner, writes it
 * in pieces, or must not wait for the disk. All zeros is a closed draft. */
struct file_draft {
    int dir, fd;
    const char *path; /* borrowed; NULL while the draft is closed */
    char temporary[PATH_MAX];
};

enum file_durability { FILE_SYNCED, FILE_UNSYNCED };

/* Creates the file `temporary`, which must not exist, under the umask. If `temporary` is NULL, the
 * name is PATH.XXXXXX, the mode is as for file_replace, and dir must be AT_FDCWD. */
[[nodiscard]] bool file_draft_open(struct file_draft *d, int dir, const char *path,
                                   const char *temporary, mode_t mode);
/* Appends the data, and renames the temporary file to its path. */
[[nodiscard]] bool file_draft_commit(struct file_draft *d, struct bytes data,
                                     enum file_durability durability);
/* Removes the temporary file unless it was renamed. Preserves errno. */
void file_draft_close(struct file_draft *d);
#define AUTO_DRAFT __attribute__((cleanup(file_draft_close)))

#endif
