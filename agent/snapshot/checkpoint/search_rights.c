#include "agent/snapshot/checkpoint/search_rights.h"

#include "agent/snapshot/checkpoint/proc.h"
#include "common/check.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { ALL_MAY_SEARCH = S_IXUSR | S_IXGRP | S_IXOTH };

static bool status_parse(const char *text, struct search_rights *r)
{
    const char *users = proc_find(text, "Uid"), *groups = proc_find(text, "Gid");
    const char *others = proc_find(text, "Groups"), *capabilities = proc_find(text, "CapEff");
    if (users == nullptr || groups == nullptr || others == nullptr || capabilities == nullptr) {
        return false;
    }
    r->has_capabilities = strtoull(capabilities, nullptr, 16) != 0;
    while (r->groups_count < SEARCH_GROUPS_MAX && *others >= '0' && *others <= '9') {
        char *end;
        r->groups[r->groups_count++] = (gid_t)strtoul(others, &end, 10);
        others = end + strspn(end, " ");
    }
    /* The fourth ID is the one for files. */
    return sscanf(users, "%*u %*u %*u %u", &r->user) == 1 &&
           sscanf(groups, "%*u %*u %*u %u", &r->group) == 1;
}

struct status search_rights_read(struct search_rights *r, pid_t pid, struct host_ids ids,
                                 struct errmsg *msg)
{
    struct buffer text = {};
    *r = (struct search_rights){.ids = ids};
    struct status s = proc_read(pid, "status", &text, msg);
    if (status_is_ok(s) && !status_parse((const char *)text.data, r)) {
        s = status_fail(msg, STATUS_IO, "/proc/%d/status lacks the credentials", (int)pid);
    }
    buffer_close(&text);
    return s;
}

bool search_rights_is_of_cell(const struct search_rights *r, const struct stat *file)
{
    return r->ids.first != 0 &&
           host_ids_user(r->ids, host_ids_inside_user(r->ids, file->st_uid)) == file->st_uid &&
           host_ids_group(r->ids, host_ids_inside_group(r->ids, file->st_gid)) == file->st_gid;
}

/* The kernel decides, since an ACL or a file server may differ from the mode. The system call
 * changes the groups of this thread alone. */
static bool is_refused(const struct search_rights *r, int fd)
{
    gid_t own[SEARCH_GROUPS_MAX];
    const int own_count = getgroups(SEARCH_GROUPS_MAX, own);
    const bool has_groups =
        own_count >= 0 && syscall(SYS_setgroups, r->groups_count, r->groups) == 0;
    const gid_t group = (gid_t)setfsgid(r->group);
    const uid_t user = (uid_t)setfsuid(r->user);
    struct stat file;
    const bool refused = fstatat(fd, ".", &file, 0) != 0 && errno == EACCES;
    (void)setfsuid(user);
    (void)setfsgid(group);
    if (has_groups) {
        const long result = syscall(SYS_setgroups, own_count, own);
        CHECK(result == 0);
    }
    return refused;
}

bool search_rights_allow(const struct search_rights *r, int fd, const struct stat *directory)
{
    if ((directory->st_mode & ALL_MAY_SEARCH) == ALL_MAY_SEARCH) {
        return true;
    }
    if (r->has_capabilities && search_rights_is_of_cell(r, directory)) {
        return true;
    }
    return !is_refused(r, fd);
}
