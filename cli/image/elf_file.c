#include "cli/image/elf_file.h"

#include "common/cleanup.h"

#include <elf.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

const struct architecture *elf_file_architecture(int folder, const char *path)
{
    Elf64_Ehdr header;
    AUTO_CLOSE int fd = openat(folder, path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0 || pread(fd, &header, sizeof header, 0) != (ssize_t)sizeof header) {
        return nullptr;
    }
    if (memcmp(header.e_ident, ELFMAG, SELFMAG) != 0 || header.e_ident[EI_DATA] != ELFDATA2LSB) {
        return nullptr;
    }
    if (header.e_machine == EM_X86_64) {
        return &ARCHITECTURE_X86_64;
    }
    if (header.e_machine == EM_AARCH64) {
        return &ARCHITECTURE_ARM64;
    }
    return nullptr;
}
