/* libarchive, loaded when it is first used. It brings libxml2 and ICU, which took half of the time
 * that every command needs to start; few read or write archives.
 *
 *     TRY(archive_load(msg));
 *     struct archive *a = archive_read_new(); ...
 *
 * Include this instead of archive.h; a function that is not listed here does not link.
 *
 * Thread: any. */
#ifndef COMMON_FORMATS_ARCHIVE_LIB_H
#define COMMON_FORMATS_ARCHIVE_LIB_H

#include "common/status.h"

#include <archive.h>
#include <archive_entry.h>

#define ARCHIVE_FUNCTIONS(X)                                                                       \
    X(archive_entry_filetype)                                                                      \
    X(archive_entry_free)                                                                          \
    X(archive_entry_hardlink)                                                                      \
    X(archive_entry_new)                                                                           \
    X(archive_entry_pathname)                                                                      \
    X(archive_entry_perm)                                                                          \
    X(archive_entry_uid)                                                                           \
    X(archive_entry_gid)                                                                           \
    X(archive_entry_set_filetype)                                                                  \
    X(archive_entry_set_gid)                                                                       \
    X(archive_entry_mtime)                                                                         \
    X(archive_entry_set_mtime)                                                                     \
    X(archive_entry_set_pathname)                                                                  \
    X(archive_entry_set_perm)                                                                      \
    X(archive_entry_set_size)                                                                      \
    X(archive_entry_set_symlink)                                                                   \
    X(archive_entry_set_uid)                                                                       \
    X(archive_entry_size)                                                                          \
    X(archive_entry_size_is_set)                                                                   \
    X(archive_entry_symlink)                                                                       \
    X(archive_errno)                                                                               \
    X(archive_error_string)                                                                        \
    X(archive_read_data)                                                                           \
    X(archive_read_data_block)                                                                     \
    X(archive_read_disk_can_descend)                                                               \
    X(archive_read_disk_descend)                                                                   \
    X(archive_read_disk_new)                                                                       \
    X(archive_read_disk_open)                                                                      \
    X(archive_read_disk_set_behavior)                                                              \
    X(archive_read_disk_set_symlink_physical)                                                      \
    X(archive_read_free)                                                                           \
    X(archive_read_new)                                                                            \
    X(archive_read_next_header)                                                                    \
    X(archive_read_next_header2)                                                                   \
    X(archive_read_open)                                                                           \
    X(archive_read_open_fd)                                                                        \
    X(archive_read_support_filter_bzip2)                                                           \
    X(archive_read_support_filter_gzip)                                                            \
    X(archive_read_support_filter_none)                                                            \
    X(archive_read_support_filter_xz)                                                              \
    X(archive_read_support_filter_zstd)                                                            \
    X(archive_read_support_format_empty)                                                           \
    X(archive_read_support_format_raw)                                                             \
    X(archive_read_support_format_tar)                                                             \
    X(archive_set_error)                                                                           \
    X(archive_write_add_filter_none)                                                               \
    X(archive_write_close)                                                                         \
    X(archive_write_data)                                                                          \
    X(archive_write_free)                                                                          \
    X(archive_write_header)                                                                        \
    X(archive_write_new)                                                                           \
    X(archive_write_open_fd)                                                                       \
    X(archive_write_set_bytes_in_last_block)                                                       \
    X(archive_write_set_bytes_per_block)                                                           \
    X(archive_write_set_format_pax_restricted)                                                     \
    X(archive_write_set_options)

struct archive_functions {
#define X(name) __typeof__(name) *name;
    ARCHIVE_FUNCTIONS(X)
#undef X
};
extern struct archive_functions archive_functions;

/* Before any of them is called. UNSUPPORTED: the library is not installed. */
struct status archive_load(struct errmsg *msg);

#ifndef ARCHIVE_LIB_PLAIN
#define archive_entry_filetype archive_functions.archive_entry_filetype
#define archive_entry_free archive_functions.archive_entry_free
#define archive_entry_hardlink archive_functions.archive_entry_hardlink
#define archive_entry_new archive_functions.archive_entry_new
#define archive_entry_pathname archive_functions.archive_entry_pathname
#define archive_entry_perm archive_functions.archive_entry_perm
#define archive_entry_uid archive_functions.archive_entry_uid
#define archive_entry_gid archive_functions.archive_entry_gid
#define archive_entry_set_filetype archive_functions.archive_entry_set_filetype
#define archive_entry_set_gid archive_functions.archive_entry_set_gid
#define archive_entry_mtime archive_functions.archive_entry_mtime
#define archive_entry_set_mtime archive_functions.archive_entry_set_mtime
#define archive_entry_set_pathname archive_functions.archive_entry_set_pathname
#define archive_entry_set_perm archive_functions.archive_entry_set_perm
#define archive_entry_set_size archive_functions.archive_entry_set_size
#define archive_entry_set_symlink archive_functions.archive_entry_set_symlink
#define archive_entry_set_uid archive_functions.archive_entry_set_uid
#define archive_entry_size archive_functions.archive_entry_size
#define archive_entry_size_is_set archive_functions.archive_entry_size_is_set
#define archive_entry_symlink archive_functions.archive_entry_symlink
#define archive_errno archive_functions.archive_errno
#define archive_error_string archive_functions.archive_error_string
#define archive_read_data archive_functions.archive_read_data
#define archive_read_data_block archive_functions.archive_read_data_block
#define archive_read_disk_can_descend archive_functions.archive_read_disk_can_descend
#define archive_read_disk_descend archive_functions.archive_read_disk_descend
#define archive_read_disk_new archive_functions.archive_read_disk_new
#define archive_read_disk_open archive_functions.archive_read_disk_open
#define archive_read_disk_set_behavior archive_functions.archive_read_disk_set_behavior
#define archive_read_disk_set_symlink_physical                                                     \
    archive_functions.archive_read_disk_set_symlink_physical
#define archive_read_free archive_functions.archive_read_free
#define archive_read_new archive_functions.archive_read_new
#define archive_read_next_header archive_functions.archive_read_next_header
#define archive_read_next_header2 archive_functions.archive_read_next_header2
#define archive_read_open archive_functions.archive_read_open
#define archive_read_open_fd archive_functions.archive_read_open_fd
#define archive_read_support_filter_bzip2 archive_functions.archive_read_support_filter_bzip2
#define archive_read_support_filter_gzip archive_functions.archive_read_support_filter_gzip
#define archive_read_support_filter_none archive_functions.archive_read_support_filter_none
#define archive_read_support_filter_xz archive_functions.archive_read_support_filter_xz
#define archive_read_support_filter_zstd archive_functions.archive_read_support_filter_zstd
#define archive_read_support_format_empty archive_functions.archive_read_support_format_empty
#define archive_read_support_format_raw archive_functions.archive_read_support_format_raw
#define archive_read_support_format_tar archive_functions.archive_read_support_format_tar
#define archive_set_error archive_functions.archive_set_error
#define archive_write_add_filter_none archive_functions.archive_write_add_filter_none
#define archive_write_close archive_functions.archive_write_close
#define archive_write_data archive_functions.archive_write_data
#define archive_write_free archive_functions.archive_write_free
#define archive_write_header archive_functions.archive_write_header
#define archive_write_new archive_functions.archive_write_new
#define archive_write_open_fd archive_functions.archive_write_open_fd
#define archive_write_set_bytes_in_last_block                                                      \
    archive_functions.archive_write_set_bytes_in_last_block
#define archive_write_set_bytes_per_block archive_functions.archive_write_set_bytes_per_block
#define archive_write_set_format_pax_restricted                                                    \
    archive_functions.archive_write_set_format_pax_restricted
#define archive_write_set_options archive_functions.archive_write_set_options
#endif

#endif
