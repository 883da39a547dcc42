/* Tokens of the HTTP API, and the file that hands one to the client libraries. A token is made
 * here, of random bytes; the leader gets only its SHA-256. web.json lies beside the contexts' file,
 * for its owner alone: {"url": ..., "token": ..., "ca": ...}.
 *
 * Thread: one, blocking. */
#ifndef CLI_COMMON_API_TOKEN_H
#define CLI_COMMON_API_TOKEN_H

#include "cli/client/client.h"

#define API_TOKEN_PREFIX "skep_"
#define WEB_FILE "web.json"
enum { API_TOKEN_STRING_BYTES = sizeof API_TOKEN_PREFIX + 64, WEB_URL_BYTES_MAX = 1023 };

struct api_token_wish {
    const char *name;  /* the token is the user token.NAME */
    const char *role;  /* what it may do */
    const char *scope; /* and where: cluster, NAMESPACE or NAMESPACE/FUNCTION */
    uint64_t for_ms;
    /* The token exists, and gets a new value. role is not used then, scope may be "", and for_ms
     * may be 0 for the lifetime that it had. */
    bool rotate;
    uint64_t overlap_ms;
    bool personal;     /* it stands for the user; only for_ms is used */
    uint64_t login_ms; /* not 0: it is an invitation, whose login lasts this long */
    bool lasting;      /* the invitation's role does not end with the login */
};

/* Makes a token and has the leader commit it. The status is that of the exchange (client_ask) or of
 * the leader's answer, with its message. The caller wipes out when it is done with it. */
struct status api_token_create(struct client *c, const struct api_token_wish *wish,
                               char out[API_TOKEN_STRING_BYTES], struct errmsg *msg);
/* Like api_token_create, for a token that the caller has made. */
struct status api_token_commit(struct client *c, const struct api_token_wish *wish,
                               const char *hash, struct errmsg *msg);

struct web_file {
    char url[WEB_URL_BYTES_MAX + 1];    /* where skep-web listens, as https://HOST:PORT */
    char token[API_TOKEN_STRING_BYTES]; /* may be empty when it is read */
    char ca[CONFIG_PATH_BYTES_MAX + 1]; /* the file of whom to trust there; "": the system's list */
    bool personal;                      /* skep login has written it, after a sign-on */
    bool invited;                       /* or from an invitation, with an API token */
};

/* INVALID unless the text is http://HOST... or https://HOST..., without blanks. */
struct status web_url_check(const char *text, struct errmsg *msg);
/* INVALID when it is not such a file's text. */
struct status web_file_parse(struct bytes text, struct web_file *out, struct errmsg *msg);
/* As contexts_path. */
struct status web_file_path(char out[CONFIG_PATH_BYTES_MAX + 1], struct errmsg *msg);
/* NOT_FOUND without the file; INVALID when it is not such a file; LIMIT, DENIED, IO. */
struct status web_file_load(struct web_file *out, struct errmsg *msg);
/* Replaces the file at once, mode 0600, and makes its folder. INVALID, DENIED, IO, NOMEM. */
struct status web_file_save(const struct web_file *f, struct errmsg *msg);
/* The same two, for a file elsewhere. */
struct status web_file_read(const char *path, struct web_file *out, struct errmsg *msg);
struct status web_file_write(const char *path, const struct web_file *f, struct errmsg *msg);

#endif
