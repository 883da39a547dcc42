#include "agent/egress/forwarding.h"

#include "common/file.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define FORWARD4 "/proc/sys/net/ipv4/ip_forward"
#define LINKS4 "/proc/sys/net/ipv4/conf"
#define LINKS4_NEW LINKS4 "/default/forwarding"
#define FORWARD6 "/proc/sys/net/ipv6/conf/all/forwarding"

/* A setting of the kernel that is 0 or not. */
static bool setting_is_on(const char *path)
{
    char c = '0';
    return file_read_path(AT_FDCWD, path, 0, &c, 1) == 1 && c != '0';
}

static struct status setting_put(const char *path, const char *value, struct errmsg *msg)
{
    return file_write_setting(AT_FDCWD, path, value) ? status_ok() : file_error(msg, "write", path);
}

bool forwarding_is_for_all(void)
{
    return setting_is_on(FORWARD4);
}

bool forwarding_has_v6(void)
{
    return setting_is_on(FORWARD6);
}

bool forwarding_links_are_on(void)
{
    return setting_is_on(LINKS4_NEW);
}

/* All links that are there. */
static struct status links_forward(const char *value, struct errmsg *msg)
{
    DIR *dir = opendir(LINKS4);
    if (dir == nullptr) {
        return status_fail(msg, status_from_errno(errno), "open " LINKS4 ": %s", strerror(errno));
    }
    struct status s = status_ok();
    for (const struct dirent *e = readdir(dir); e != nullptr && status_is_ok(s); e = readdir(dir)) {
        char path[sizeof LINKS4 + sizeof e->d_name + 16];
        if (e->d_name[0] != '.' && strcmp(e->d_name, "all") != 0 &&
            strcmp(e->d_name, "default") != 0) {
            (void)snprintf(path, sizeof path, LINKS4 "/%s/forwarding", e->d_name);
            s = setting_put(path, value, msg);
            s = s.code == STATUS_NOT_FOUND ? status_ok() : s; /* the link is gone */
        }
    }
    (void)closedir(dir);
    return s;
}

struct status forwarding_links_on(struct errmsg *msg)
{
    TRY(setting_put(LINKS4_NEW, "1", msg));
    return links_forward("1", msg);
}

/* The setting of new links goes last: it tells that there is something to take back. */
struct status forwarding_links_off(struct errmsg *msg)
{
    if (forwarding_is_for_all() || !forwarding_links_are_on()) {
        return status_ok();
    }
    TRY(links_forward("0", msg));
    return setting_put(LINKS4_NEW, "0", msg);
}
