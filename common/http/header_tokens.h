/* Keeps Skep's tokens out of the requests that functions and sandboxes get. Clients put their key
 * into headers of many names, so the value decides, and not the name.
 *
 * Thread: any; no state. */
#ifndef COMMON_HTTP_HEADER_TOKENS_H
#define COMMON_HTTP_HEADER_TOKENS_H

#include "common/buffer.h"
#include "common/http/header.h"

/* Whether the text has an API token, an invitation or a join token, or is a Basic login with such a
 * token. */
bool header_tokens_found(struct bytes text);

/* Appends the header's line, unless the header has a token. Of a list of cookies or of WebSocket
 * protocols, only the members with a token are left out. NOMEM. */
struct status header_tokens_write_without(const struct http_header *h, struct buffer *out);

#endif
