/* The values of If-Match and If-None-Match (RFC 9110, 13.1): "*", or a list of entity tags. A
 * function's ETag is its index in quotes.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_WEB_API_ETAGS_H
#define SCHEDULER_WEB_API_ETAGS_H

enum { ETAG_DIGITS_MAX = 19 };

enum etags_match {
    ETAGS_MALFORMED,
    ETAGS_DIFFER,
    ETAGS_MATCH_WEAKLY, /* only a tag with W/ has the index */
    ETAGS_MATCH,
};

enum etags_match etags_match(const char *header, const char *index);
/* True if the header is a single strong tag that can be an index, which is then written. */
bool etags_single(const char *header, char index[ETAG_DIGITS_MAX + 1]);

#endif
