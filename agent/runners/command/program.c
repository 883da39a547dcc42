#include "agent/runners/command/program.h"

#include "common/cleanup.h"

#include <elf.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static bool is_blank(uint8_t c)
{
    return c == ' ' || c == '\t';
}

static bool script_interpreter(struct bytes head, struct bytes *out)
{
    const uint8_t *end = memchr(head.data, '\n', head.size);
    size_t size = end == nullptr ? head.size : (size_t)(end - head.data);
    size_t from = 2;
    while (from < size && is_blank(head.data[from])) {
        from++;
    }
    size_t to = from;
    while (to < size && !is_blank(head.data[to]) && head.data[to] != '\0') {
        to++;
    }
    *out = bytes_of(head.data + from, to - from);
    return to > from;
}

static bool elf_loader(struct bytes head, struct bytes *out)
{
    Elf64_Ehdr h;
    if (head.size < sizeof h || head.data[EI_CLASS] != ELFCLASS64) {
        return false;
    }
    memcpy(&h, head.data, sizeof h);
    for (size_t i = 0; i < h.e_phnum; i++) {
        Elf64_Phdr p;
        if (h.e_phoff > head.size || head.size - h.e_phoff < (i + 1) * sizeof p) {
            return false;
        }
        memcpy(&p, head.data + h.e_phoff + i * sizeof p, sizeof p);
        if (p.p_type != PT_INTERP) {
            continue;
        }
        if (p.p_offset >= head.size || p.p_filesz > head.size - p.p_offset) {
            return false;
        }
        size_t size = strnlen((const char *)head.data + p.p_offset, p.p_filesz);
        *out = bytes_of(head.data + p.p_offset, size);
        return size > 0;
    }
    return false;
}

bool program_interpreter(struct bytes head, struct bytes *out)
{
    if (head.size > 2 && memcmp(head.data, "#!", 2) == 0) {
        return script_interpreter(head, out);
    }
    return head.size > SELFMAG && memcmp(head.data, ELFMAG, SELFMAG) == 0 && elf_loader(head, out);
}

/* Opens the file that would be executed; -1: there is none. */
static int program_open(const char *name)
{
    if (strchr(name, '/') != nullptr) {
        return open(name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    }
    const char *path = getenv("PATH");
    while (path != nullptr && *path != '\0') {
        size_t size = strcspn(path, ":");
        char full[PATH_MAX];
        int n = snprintf(full, sizeof full, "%.*s/%s", (int)size, path, name);
        if (n > 0 && (size_t)n < sizeof full && access(full, X_OK) == 0) {
            return open(full, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
        }
        path += size + (path[size] == ':');
    }
    return -1;
}

static void why_not_found(const char *name, char out[PROGRAM_TEXT_BYTES])
{
    uint8_t head[PROGRAM_HEAD_BYTES];
    AUTO_CLOSE int fd = program_open(name);
    ssize_t size = fd < 0 ? -1 : read(fd, head, sizeof head);
    struct bytes with;
    if (size <= 0 || !program_interpreter(bytes_of(head, (size_t)size), &with)) {
        return;
    }
    if (with.data[with.size - 1] == '\r') {
        (void)snprintf(out, PROGRAM_TEXT_BYTES,
                       "its first line ends with CR LF, a Windows line ending, so its interpreter "
                       "is \"%.*s\\r\"; save the script with LF alone",
                       (int)(with.size < 128 ? with.size - 1 : 128), (const char *)with.data);
        return;
    }
    (void)snprintf(out, PROGRAM_TEXT_BYTES, "its %s %.*s does not exist",
                   head[0] == '#' ? "interpreter" : "loader",
                   (int)(with.size < 256 ? with.size : 256), (const char *)with.data);
}

void program_why(const char *name, int error, char out[PROGRAM_TEXT_BYTES])
{
    (void)snprintf(out, PROGRAM_TEXT_BYTES, "%s", strerror(error));
    if (error == ENOENT) {
        why_not_found(name, out);
    } else if (error == ENOEXEC) {
        (void)snprintf(out, PROGRAM_TEXT_BYTES,
                       "%s: neither a program for this machine nor a script that begins with #!",
                       strerror(error));
    }
}
