#include "common/join/join_config.h"

#include "common/config/config.h"
#include "common/net/own_address.h"

#include <stdio.h>
#include <string.h>

/* All YAML on one line: double quotes are valid in any text that a path or an address can be. */
struct status join_config_text(struct config_edit *e, const char *key, const char *text,
                               struct errmsg *msg)
{
    char value[2 * CONFIG_PATH_BYTES_MAX];
    size_t used = 0;
    value[used++] = '"';
    for (const char *at = text; *at != '\0' && used < sizeof value - 3; at++) {
        if (*at == '"' || *at == '\\') {
            value[used++] = '\\';
        }
        value[used++] = *at;
    }
    value[used++] = '"';
    value[used] = '\0';
    return config_edit_put(e, key, value, msg);
}

static struct status put_file(struct config_edit *e, const char *key, const char *data,
                              const char *name, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 16];
    (void)snprintf(path, sizeof path, "%s/pki/%s", data, name);
    return join_config_text(e, key, path, msg);
}

/* One that listens elsewhere than people reach it goes on doing so, while the port stays. A name
 * may resolve to loopback on its own host, and a translated address cannot be bound. */
static struct status put_addresses(struct config_edit *e, const char *address, struct errmsg *msg)
{
    const char *listen = config_edit_get(e, "listen"), *reached = config_edit_get(e, "advertise");
    bool all = config_address_is_any(listen);
    bool apart = all || (reached[0] != '\0' && strcmp(listen, reached) != 0);
    const char *port = strrchr(address, ':'),
               *old = strrchr(reached[0] != '\0' ? reached : listen, ':');
    if (!apart || port == nullptr || old == nullptr || strcmp(old, port) != 0) {
        char any[sizeof "0.0.0.0:65535"];
        (void)snprintf(any, sizeof any, "%s%.6s", address[0] == '[' ? "[::]" : "0.0.0.0",
                       address + address_host_size(address));
        const bool binds = address_is_loopback(address) || address_is_local(address);
        TRY(join_config_text(e, "listen", binds ? address : any, msg));
    }
    return join_config_text(e, "advertise", address, msg);
}

/* Its own name is not among them, also where it founded the cluster: whoever joins with an empty
 * disk must not found another one, but waits to be added. Members know each other from the log. */
static struct status put_peers(struct config_edit *e, const struct join_result *r,
                               struct errmsg *msg)
{
    struct buffer text = {};
    struct status s = status_ok();
    for (size_t i = 0; i < r->schedulers_count && status_is_ok(s); i++) {
        if (strcmp(r->scheduler_names[i], r->identity.name.text) != 0) {
            s = buffer_printf(&text, "%s{id: %s, address: \"%s\"}", text.size == 0 ? "[" : ", ",
                              r->scheduler_names[i], r->schedulers[i]);
        }
    }
    if (status_is_ok(s) && text.size > 0) {
        s = buffer_append(&text, "]", 2); /* with the NUL */
    }
    if (status_is_ok(s) && text.size > 0) {
        s = config_edit_put(e, "peers", (const char *)text.data, msg);
    }
    buffer_close(&text);
    return s;
}

static struct status put_identity(struct config_edit *e, const char *name_key, const char *data,
                                  const struct join_result *r, struct errmsg *msg)
{
    TRY(config_edit_put(e, "cluster", r->identity.cluster.text, msg));
    TRY(config_edit_put(e, name_key, r->identity.name.text, msg));
    TRY(join_config_text(e, "data", data, msg));
    TRY(put_file(e, "ca", data, "ca.pem", msg));
    TRY(put_file(e, "cert", data, "cert.pem", msg));
    return put_file(e, "key", data, "key.pem", msg);
}

struct status join_config_agent(struct config_edit *e, const char *data,
                                const struct join_result *r, struct errmsg *msg)
{
    struct buffer list = {};
    TRY(put_identity(e, "name", data, r, msg));
    struct status s = status_ok();
    for (size_t i = 0; i < r->schedulers_count && status_is_ok(s); i++) {
        s = buffer_printf(&list, "%s\"%s\"", i == 0 ? "[" : ", ", r->schedulers[i]);
    }
    if (status_is_ok(s) && list.size > 0) {
        s = buffer_append(&list, "]", 2); /* with the NUL */
    }
    if (status_is_ok(s) && list.size > 0) {
        s = config_edit_put(e, "schedulers", (const char *)list.data, msg);
    }
    buffer_close(&list);
    return s;
}

bool join_config_names_key(const struct config_edit *e)
{
    const char *key = config_edit_get(e, "seal.cluster_key");
    return key[0] != '\0' && strcmp(key, CONFIG_CLUSTER_KEY_NONE) != 0;
}

struct status join_config_scheduler(struct config_edit *e, const char *data, const char *address,
                                    const char *cluster_key, const struct join_result *r,
                                    struct errmsg *msg)
{
    TRY(put_identity(e, "id", data, r, msg));
    TRY(put_addresses(e, address, msg));
    TRY(put_file(e, "ca_key", data, "ca.key", msg));
    /* Given by hand, as the key is: no message carries it. */
    if (cluster_key != nullptr &&
        strcmp(config_edit_get(e, "seal.cluster_key"), cluster_key) != 0) {
        char seal[CONFIG_PATH_BYTES_MAX + 64];
        (void)snprintf(seal, sizeof seal, "{cluster_key: \"%s\"}", cluster_key);
        TRY(config_edit_put(e, "seal", seal, msg));
    }
    return put_peers(e, r, msg);
}
