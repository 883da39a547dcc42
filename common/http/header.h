/* One header of a request or a response.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_HTTP_HEADER_H
#define COMMON_HTTP_HEADER_H

/* Names are in lower case, in both directions. Values have no control characters but tabs. */
struct http_header {
    const char *name;
    const char *value;
};

/* Does the comma-separated list, such as the value of Connection, have the word, in any case? */
bool http_list_has(const char *list, const char *word);

#endif
