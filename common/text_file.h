/* Text files as editors and shells save them.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_TEXT_FILE_H
#define COMMON_TEXT_FILE_H

#include "common/buffer.h"

#define TEXT_UTF8_MARK "\xEF\xBB\xBF"

/* A byte order mark. Its value is its size. */
enum text_mark { TEXT_MARK_NONE = 0, TEXT_MARK_UTF16 = 2, TEXT_MARK_UTF8 = 3 };

/* The mark with which the file begins. */
enum text_mark text_file_mark(struct bytes file);
/* The file without the mark of UTF-8, if it has one. */
struct bytes text_file_skip_utf8_mark(struct bytes file);
/* Does the file begin with the mark of UTF-16, or with a unit that has a zero byte? */
bool text_file_is_utf16(struct bytes file);

/* Appends the file without its byte order mark. UTF-16, as PowerShell writes it, becomes UTF-8;
 * other bytes stay as they are. INVALID for a NUL or for malformed UTF-16, NOMEM. It appends at
 * most three bytes for two. */
struct status text_file_decode(struct bytes file, struct buffer *out);

#endif
