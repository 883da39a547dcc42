#include "agent/egress/nameserver.h"

#include "agent/egress/egress_rules.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define NAMESERVER "nameserver "
#define ASKED "asked"

enum { PATH_BYTES = 4096, FILE_BYTES_MAX = 2 * NAMESERVERS_MAX * IP_RANGE_BYTES };

/* In place: running cells have the file itself. */
static struct status text_write(const char *path, const char *text, struct errmsg *msg)
{
    return file_write_path(AT_FDCWD, path, O_CREAT | O_TRUNC | O_NOFOLLOW, 0644,
                           bytes_of(text, strlen(text)))
               ? status_ok()
               : file_error(msg, "write", path);
}

static void address_put(const struct ip_range *r, char out[IP_RANGE_BYTES])
{
    ip_range_format(r, out);
    out[strcspn(out, "/")] = '\0';
}

/* Keeps an address as the newest; what is none is left out. */
static void former_put(struct nameservers *all, const char *text)
{
    char range[FILE_BYTES_MAX + 2];
    struct ip_range r;
    (void)snprintf(range, sizeof range, strchr(text, ':') != nullptr ? "[%s]" : "%s", text);
    if (!status_is_ok(ip_range_parse(range, &r, nullptr))) {
        return;
    }
    size_t at = 0;
    while (at < all->count && !ip_range_holds(&all->former[at], &r)) {
        at++;
    }
    at = at == NAMESERVERS_MAX ? 0 : at;
    if (at < all->count) {
        all->count--;
        memmove(&all->former[at], &all->former[at + 1], (all->count - at) * sizeof *all->former);
    }
    all->former[all->count++] = r;
}

static void former_read(struct nameservers *out, const char *asked, const char *resolv)
{
    char text[FILE_BYTES_MAX];
    char *rest = text;
    (void)file_read_text(AT_FDCWD, asked, O_NOFOLLOW, text, FILE_BYTES_MAX);
    for (char *line = strsep(&rest, "\n"); line != nullptr; line = strsep(&rest, "\n")) {
        former_put(out, line);
    }
    (void)file_read_text(AT_FDCWD, resolv, O_NOFOLLOW, text, FILE_BYTES_MAX);
    text[strcspn(text, "\n")] = '\0';
    if (strncmp(text, NAMESERVER, strlen(NAMESERVER)) == 0) {
        former_put(out, text + strlen(NAMESERVER));
    }
}

static struct status former_write(const struct nameservers *all, const char *asked,
                                  struct errmsg *msg)
{
    char text[FILE_BYTES_MAX] = "";
    size_t size = 0;
    for (size_t i = 0; i < all->count; i++) {
        char address[IP_RANGE_BYTES];
        address_put(&all->former[i], address);
        size += (size_t)snprintf(text + size, sizeof text - size, "%s\n", address);
    }
    return size > 0 ? text_write(asked, text, msg) : status_ok();
}

void nameserver_forget(struct nameservers *n, const char *folder)
{
    char path[PATH_BYTES];
    (void)snprintf(path, sizeof path, "%s/" ASKED, folder);
    (void)unlink(path);
    n->count = 0;
}

struct status nameserver_write(struct nameservers *out, const char *folder,
                               const struct config_network *network, bool cells_run,
                               struct errmsg *msg)
{
    char resolv[PATH_BYTES];
    char asked[PATH_BYTES];
    char text[sizeof NAMESERVER + IP_RANGE_BYTES + 1] = "";
    struct nameservers all = {.count = 0};
    (void)snprintf(resolv, sizeof resolv, "%s/resolv.conf", folder);
    (void)snprintf(asked, sizeof asked, "%s/" ASKED, folder);
    if (cells_run) {
        former_read(&all, asked, resolv);
    } else {
        nameserver_forget(&all, folder);
    }
    if (network->has_resolver) {
        struct ip_range nameserver;
        char address[IP_RANGE_BYTES];
        egress_nameserver(network, &nameserver);
        address_put(&nameserver, address);
        (void)snprintf(text, sizeof text, NAMESERVER "%s\n", address);
    }
    char before[sizeof text + 1];
    const bool exists = file_read_text(AT_FDCWD, resolv, O_NOFOLLOW, before, sizeof before);
    if (!network->has_resolver && !(cells_run && exists)) {
        (void)unlink(resolv);
    } else if (strcmp(before, text) != 0) { /* Without a change, a full disk is no obstacle. */
        TRY(former_write(&all, asked, msg));
        TRY(text_write(resolv, text, msg));
    }
    *out = all;
    return status_ok();
}

bool nameserver_adopt(struct config_network *network, const char *path)
{
    AUTO_FILE FILE *f = fopen(path, "re");
    char line[PATH_BYTES], address[IP_RANGE_BYTES];
    static_assert(IP_RANGE_BYTES > 16, "the format's width fits");
    while (f != nullptr && fgets(line, sizeof line, f) != nullptr) {
        struct ip_range r;
        if (sscanf(line, "nameserver%*[ \t]%16s", address) == 1 &&
            status_is_ok(network_resolver_parse(address, &r, nullptr)) && !r.v6 &&
            r.address[0] != 0) {
            network->resolver = r;
            network->has_resolver = true;
            return true;
        }
    }
    return false;
}
