#include "cli/image/owners.h"

#include "common/cleanup.h"
#include "common/file.h"
#include "common/formats/erofs.h"
#include "common/hash.h"
#include "proto/image_run.h"

#include <fcntl.h>
#include <string.h>

struct owners_entry {
    uint64_t key[2]; /* the device and the inode */
    struct file_owner owner;
    UT_hash_handle hh;
};

void owners_close(struct owners *o)
{
    struct owners_entry *e = o->entries;
    HASH_CLEAR(hh, o->entries);
    while (e != nullptr) {
        struct owners_entry *next = e->hh.next;
        mem_free(e);
        e = next;
    }
}

static struct owners_entry *entry_find(const struct owners *o, const struct stat *st)
{
    const uint64_t key[2] = {st->st_dev, st->st_ino};
    struct owners_entry *e;
    HASH_FIND(hh, o->entries, key, sizeof key, e);
    return e;
}

const struct file_owner *owners_find(const struct owners *o, const struct stat *st)
{
    const struct owners_entry *e = entry_find(o, st);
    return e != nullptr ? &e->owner : nullptr;
}

struct status owners_put(struct owners *o, int parent, const char *name, struct file_owner owner,
                         struct errmsg *msg)
{
    struct stat st;
    if (fstatat(parent, name, &st, AT_SYMLINK_NOFOLLOW) != 0) {
        return file_error(msg, "read", "an unpacked file");
    }
    struct owners_entry *e = entry_find(o, &st);
    if (e == nullptr) {
        e = mem_zalloc(1, sizeof *e);
        if (e == nullptr) {
            return status_fail(msg, STATUS_NOMEM, "out of memory");
        }
        e->key[0] = st.st_dev;
        e->key[1] = st.st_ino;
        HASH_ADD(hh, o->entries, key, sizeof e->key, e);
    }
    e->owner = owner;
    return status_ok();
}

/* A directory of the image, with the directory that it was packed from. */
struct owners_walk {
    struct owners *owners;
    const struct erofs *image;
    int fd;
};

/* The unpacker has bounded the depth. */
static struct status entry_write(void *data, const char *name, const struct erofs_inode *n)
{
    const struct owners_walk *w = data;
    struct stat st;
    const struct owners_entry *e =
        fstatat(w->fd, name, &st, AT_SYMLINK_NOFOLLOW) == 0 ? entry_find(w->owners, &st) : nullptr;
    if (e == nullptr) {
        return status_fail(w->image->msg, STATUS_IO,
                           "a temporary file has changed its inode; put TMPDIR and XDG_CACHE_HOME "
                           "on a local file system");
    }
    const uint16_t uid = image_id_narrow(e->owner.uid), gid = image_id_narrow(e->owner.gid);
    w->owners->narrowed += uid != e->owner.uid || gid != e->owner.gid;
    if (n->uid != uid || n->gid != gid || (n->mode & ALLPERMS) != e->owner.permissions) {
        TRY(erofs_owner_write(w->image, n, uid, gid, e->owner.permissions));
    }
    if (!S_ISDIR(n->mode)) {
        return status_ok();
    }
    AUTO_CLOSE int fd = openat(w->fd, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    return fd < 0 ? file_error(w->image->msg, "open", "an unpacked directory")
                  : erofs_list(w->image, n, entry_write,
                               &(struct owners_walk){w->owners, w->image, fd});
}

struct status owners_write(struct owners *o, int root, int image, struct errmsg *msg)
{
    struct erofs packed;
    struct erofs_inode top = {};
    TRY(erofs_open(&packed, image, &top, msg));
    return erofs_list(&packed, &top, entry_write, &(struct owners_walk){o, &packed, root});
}
