#include "cli/dev/dev_context.h"

#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

const struct context *dev_context_find(const struct dev *d, const struct context_config *c)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    struct stat theirs, ours;
    dev_path(d, "user", "ca.crt", path);
    bool there = stat(path, &ours) == 0;
    for (uint32_t i = 0; i < c->contexts_count; i++) {
        const struct context *k = &c->contexts[i];
        if (strcmp(k->ca, path) == 0 ||
            (there && stat(k->ca, &theirs) == 0 && theirs.st_dev == ours.st_dev &&
             theirs.st_ino == ours.st_ino)) {
            return k;
        }
    }
    return nullptr;
}

bool dev_context_read(const struct context *k, struct dev *d)
{
    static const char file[] = "/user/ca.crt";
    size_t size = strlen(k->ca), behind = sizeof file - 1;
    if (size <= behind || strcmp(k->ca + size - behind, file) != 0 ||
        size - behind >= sizeof d->data) {
        return false;
    }
    memcpy(d->data, k->ca, size - behind);
    return status_is_ok(dev_state_read(d, nullptr));
}

/* Does a context of that name lead to a cluster that may be there? A development cluster that has
 * ended is none. */
static bool context_taken(const struct context_config *c, const char *name)
{
    const struct context *k = nullptr;
    if (!status_is_ok(context_find(c, name, &k, nullptr)) || access(k->ca, F_OK) != 0) {
        return false;
    }
    struct dev other = {.count = 0};
    if (!dev_context_read(k, &other)) {
        return true;
    }
    bool alive = false;
    for (size_t i = 0; i < other.count; i++) {
        alive = alive || dev_alive(&other.daemons[i]);
    }
    return alive;
}

/* The name that this cluster's context has or will have: "dev", or where another cluster has that,
 * the data folder's. */
static void context_name(struct dev *d, const struct context_config *c)
{
    const struct context *own = dev_context_find(d, c);
    if (own != nullptr || !context_taken(c, DEV_NAME)) {
        (void)snprintf(d->context, sizeof d->context, "%s", own != nullptr ? own->name : DEV_NAME);
        return;
    }
    char folder[32];
    const char *slash = strrchr(d->data, '/');
    size_t size = 0;
    for (const char *at = slash == nullptr ? d->data : slash + 1;
         *at != '\0' && size + 1 < sizeof folder; at++) {
        char lower = *at >= 'A' && *at <= 'Z' ? (char)(*at - 'A' + 'a') : *at;
        bool fits = (lower >= 'a' && lower <= 'z') || (lower >= '0' && lower <= '9') ||
                    (size > 0 && strchr("._-", lower) != nullptr);
        if (fits) {
            folder[size++] = lower;
        }
    }
    folder[size] = '\0';
    const char *base = size > 0 ? folder : DEV_NAME;
    (void)snprintf(d->context, sizeof d->context, "%s", base);
    for (unsigned n = 2; context_taken(c, d->context); n++) {
        (void)snprintf(d->context, sizeof d->context, "%s-%u", base, n);
    }
}

struct status dev_context_make(struct dev *d, struct cli *cli, struct errmsg *msg)
{
    context_name(d, cli->contexts);
    char addresses[DEV_SCHEDULERS_MAX][32], *schedulers[DEV_SCHEDULERS_MAX];
    char files[3][CONFIG_PATH_BYTES_MAX + 1];
    struct context k = {.name = d->context, .schedulers = schedulers};
    for (size_t i = 0; i < d->count; i++) {
        if (strcmp(d->daemons[i].kind, "scheduler") == 0) {
            (void)snprintf(addresses[k.schedulers_count], sizeof addresses[0], "127.0.0.1:%d",
                           d->daemons[i].port);
            schedulers[k.schedulers_count] = addresses[k.schedulers_count];
            k.schedulers_count++;
        }
    }
    dev_path(d, "user", "ca.crt", files[0]);
    dev_path(d, "user", "cert.pem", files[1]);
    dev_path(d, "user", "key.pem", files[2]);
    k.ca = files[0];
    k.cert = files[1];
    k.key = files[2];
    char former[CONFIG_PATH_BYTES_MAX + 1];
    dev_path(d, "user", "contexts.yaml", former);
    TRY(context_config_save(cli->contexts, former, msg));
    return context_put(cli->contexts, &k, true, msg);
}

struct status dev_context_give_back(const struct dev *d, struct context_config *c, bool current,
                                    struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    struct context_config *former = nullptr;
    const struct context *k = nullptr;
    struct status s = status_ok();
    dev_path(d, "user", "contexts.yaml", path);
    if (!status_is_ok(context_config_load(path, &former, nullptr))) {
        return status_ok();
    }
    const struct context *now = nullptr;
    if (status_is_ok(context_find(former, DEV_NAME, &k, nullptr)) &&
        dev_context_find(d, former) != k && access(k->ca, F_OK) == 0 &&
        !status_is_ok(context_find(c, DEV_NAME, &now, nullptr))) {
        s = context_put(c, k, false, msg);
    }
    if (status_is_ok(s) && current && former->current != nullptr &&
        status_is_ok(context_find(c, former->current, &k, nullptr))) {
        s = context_put(c, k, true, msg);
    }
    context_config_close(former);
    return s;
}

struct status dev_context_write_all(const struct context_config *c, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    if (c->contexts_count > 0) {
        return contexts_save(c, msg);
    }
    TRY(contexts_path(path, sizeof path, msg));
    (void)unlink(path); /* An empty list is the same as none. */
    dev_tidy(path);
    return status_ok();
}
