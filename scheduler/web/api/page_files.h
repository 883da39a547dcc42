/* The files of scheduler/web/page and the wheel of the Python package, which are embedded in
 * the program. scheduler/web/CMakeLists.txt writes the table.
 *
 * Thread: any; constants. */
#ifndef SCHEDULER_WEB_API_PAGE_FILES_H
#define SCHEDULER_WEB_API_PAGE_FILES_H

#include "common/buffer.h"

struct page_file {
    const char *name; /* "app.js"; NULL behind the last */
    struct bytes content;
};

extern const struct page_file page_files[];
extern const struct page_file *const page_wheel; /* one of page_files */

#endif
