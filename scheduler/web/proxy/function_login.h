/* How a request to a web function shows a token, and whether another site's page may have caused
 * the request.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_WEB_PROXY_FUNCTION_LOGIN_H
#define SCHEDULER_WEB_PROXY_FUNCTION_LOGIN_H

#include "common/http/http.h"
#include "common/pki/browser_key.h"

enum login_way {
    LOGIN_NONE,
    LOGIN_HEADER, /* Skep-Token, which leaves Authorization to the function */
    LOGIN_BEARER,
    LOGIN_BASIC, /* the token is the password; a browser repeats it by itself */
};

/* Finds a text in the form of a token. Whether it is valid is for the leader to say. */
enum login_way login_token_find(const struct http_request *r, char token[BROWSER_TOKEN_BYTES + 1]);

/* The same for x-api-key, which model clients send. */
bool login_api_key_find(const struct http_request *r, char token[BROWSER_TOKEN_BYTES + 1]);

/* Whether the query begins with that browser key. *rest is then what follows the parameter. */
bool login_key_in_query(const struct http_request *r, const char *key, const char **rest);
bool login_key_in_cookie(const struct http_request *r, const char *key);

/* Whether a page of another origin made the request, other than by a link that the user follows.
 * Credentials that a browser adds by itself must not count for such a request. */
bool login_is_cross_origin(const struct http_request *r);
/* Whether the request is for a page that a browser shows in its window. */
bool login_is_navigation(const struct http_request *r);

#endif
