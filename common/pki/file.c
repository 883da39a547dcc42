/* Certificates and keys in files.
 *
 * Thread: any; blocks on the disk. */
#include "common/file.h"
#include "common/cleanup.h"
#include "common/mem.h"
#include "common/pki/pki.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>

enum { MODE_SECRET = 0600, MODE_PUBLIC = 0644, MODE_OTHERS = 0077 };

static struct status check_file(int fd, const char *path, bool secret, size_t *size,
                                struct errmsg *msg)
{
    struct stat st;
    if (fstat(fd, &st) != 0) {
        return file_error(msg, "read", path);
    }
    if (!S_ISREG(st.st_mode)) {
        return status_fail(msg, STATUS_INVALID, "read %s: not a file", path);
    }
    if (secret && (st.st_mode & MODE_OTHERS) != 0) {
        return status_fail(msg, STATUS_DENIED,
                           "private key %s is open to others (mode %04o); run 'chmod 600 %s', and "
                           "create a new key if others may have read it",
                           path, (unsigned)(st.st_mode & 07777), path);
    }
    if (st.st_size > PKI_PEM_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "read %s: over %d bytes", path, PKI_PEM_BYTES_MAX);
    }
    *size = (size_t)st.st_size;
    return status_ok();
}

struct status pki_read(const char *path, bool secret, char **pem, struct errmsg *msg)
{
    /* O_NONBLOCK: opening a FIFO must not wait for a writer. */
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
    if (fd < 0) {
        return file_error(msg, "read", path);
    }
    size_t size = 0;
    TRY(check_file(fd, path, secret, &size, msg));
    char *text = mem_zalloc(1, size + 1);
    if (text == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "read %s: out of memory", path);
    }
    struct status s = status_ok();
    const ssize_t got = file_read(fd, text, size);
    if (got < 0) {
        s = file_error(msg, "read", path);
    } else if ((size_t)got < size) {
        s = status_fail(msg, STATUS_CONFLICT, "read %s: it changed while it was read", path);
    } else if (memchr(text, '\0', size) != nullptr) {
        s = status_fail(msg, STATUS_INVALID, "read %s: not a PEM text", path);
    }
    if (!status_is_ok(s)) {
        mem_wipe(text, size);
        mem_free(text);
        return s;
    }
    *pem = text;
    return status_ok();
}

struct status pki_write(const char *path, bool secret, const char *pem, struct errmsg *msg)
{
    size_t size = strnlen(pem, PKI_PEM_BYTES_MAX + 1);
    if (size > PKI_PEM_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "write %s: over %d bytes", path, PKI_PEM_BYTES_MAX);
    }
    return file_replace(path, secret ? MODE_SECRET : MODE_PUBLIC, bytes_of(pem, size), msg);
}
