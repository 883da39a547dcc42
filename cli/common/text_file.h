/* Text files as editors and shells save them.
 *
 * Thread: any; no shared state. */
#ifndef CLI_COMMON_TEXT_FILE_H
#define CLI_COMMON_TEXT_FILE_H

#include "common/buffer.h"

/* Appends the file without its byte order mark. UTF-16, as PowerShell writes it, becomes UTF-8;
 * other bytes stay as they are. INVALID for a NUL or for malformed UTF-16, NOMEM. */
NODISCARD struct status text_file_decode(struct bytes file, struct buffer *out);

#endif
