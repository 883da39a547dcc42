/* The gateways of a cluster, in the order in which a client tries them. Each response names them
 * (proto/gateway_header.h). A file for each URL keeps them for later commands, and the client
 * libraries share these files:
 *
 *     gateways/DIGEST.json    {"url": ..., "gateways": "HOST:PORT ...", "preferred": "HOST:PORT",
 *                              "preferred_until": UNIX_SECONDS}
 *
 * The file is not trusted, and holds no token. Without a usable file, the list lasts as long as the
 * command.
 *
 * Thread: any; no shared state. The functions block while they read or write the file. */
#ifndef CLI_CLIENT_KNOWN_GATEWAYS_H
#define CLI_CLIENT_KNOWN_GATEWAYS_H

#include "cli/client/https.h"

#include <limits.h>

enum {
    KNOWN_GATEWAYS_MAX = 64,
    KNOWN_GATEWAYS_URL_BYTES = 1024,
    KNOWN_GATEWAYS_PREFERENCE_S = 3600, /* Afterwards a command tries the given URL first again. */
    KNOWN_GATEWAYS_CONNECT_MS = 3000,   /* while another gateway can be tried */
};

struct gateway_address {
    char text[GATEWAY_ADDRESS_BYTES];
};

struct known_gateways {
    char url[KNOWN_GATEWAYS_URL_BYTES]; /* empty: the URL has a prefix, so it is a proxy's */
    char path[PATH_MAX];                /* empty: there is no file */
    bool has_cluster_ca;
    struct gateway_address given; /* of the URL; always in `order` */
    struct gateway_address order[KNOWN_GATEWAYS_MAX];
    size_t count;
    struct gateway_address preferred; /* as in the file */
    int64_t preferred_until_s;
    char header[GATEWAY_HEADER_BYTES]; /* the last one */
};

/* Begins with the target's URL, and adds what its file has. */
void known_gateways_load(struct known_gateways *k, const struct https_target *target);
/* Adds the gateways of a file's text. A damaged text counts as empty. */
void known_gateways_parse(struct known_gateways *k, struct bytes text, int64_t now_s);
/* Takes a response's header, which may be empty, and saves a changed list. */
void known_gateways_learn(struct known_gateways *k, const char *header);

/* One attempt to reach any gateway. It tries each of them, and if the URL was only too slow, that
 * once more with a longer timeout. All zeros is its beginning. */
struct gateway_search {
    size_t tried;
    bool is_url_slow;
};

/* Returns where the search tries next. Without the cluster's CA, that gateway's certificate must
 * cover the URL's host. */
struct https_route known_gateways_route(const struct known_gateways *k,
                                        const struct gateway_search *s);
/* Takes a route that has failed. Returns whether another is left to try. */
bool known_gateways_advance(const struct known_gateways *k, struct gateway_search *s,
                            const struct https_route *failed, bool timed_out);
/* The gateway has answered, so it is tried first from now on, also by later commands. */
void known_gateways_prefer(struct known_gateways *k, const struct https_route *route);
/* The gateway answers but does not serve, so it is tried last from now on. */
void known_gateways_demote(struct known_gateways *k, const struct https_route *route);

#endif
