#include "agent/probe/program_arm32.h"

#include <elf.h>
#include <stddef.h>
#include <sys/mman.h>
#include <unistd.h>

enum { LOAD_AT = 0x10000 };

struct arm32_program {
    Elf32_Ehdr header;
    Elf32_Phdr segment;
    uint32_t code[3];
};

static const struct arm32_program program = {
    /* The kernel ignores the padding. An emulator's pattern in binfmt_misc demands zeros there, so
     * no emulator runs the program with calls of the 64-bit table. */
    .header = {.e_ident = {ELFMAG0, ELFMAG1, ELFMAG2, ELFMAG3, ELFCLASS32, ELFDATA2LSB, EV_CURRENT,
                           [EI_NIDENT - 1] = 1},
               .e_type = ET_EXEC,
               .e_machine = EM_ARM,
               .e_version = EV_CURRENT,
               .e_entry = LOAD_AT + offsetof(struct arm32_program, code),
               .e_phoff = offsetof(struct arm32_program, segment),
               .e_flags = EF_ARM_EABI_VER5,
               .e_ehsize = sizeof(Elf32_Ehdr),
               .e_phentsize = sizeof(Elf32_Phdr),
               .e_phnum = 1},
    .segment = {.p_type = PT_LOAD,
                .p_vaddr = LOAD_AT,
                .p_filesz = sizeof(struct arm32_program),
                .p_memsz = sizeof(struct arm32_program),
                .p_flags = PF_R | PF_X},
    .code =
        {
            0xe3a00000 | PROGRAM_ARM32_EXIT, /* mov r0, #PROGRAM_ARM32_EXIT */
            0xe3a07001,                      /* mov r7, #1 (exit) */
            0xef000000,                      /* svc #0 */
        },
};

void program_arm32_exec(void)
{
    static char name[] = "arm32";
    char *const arguments[] = {name, nullptr};
    char *const environment[] = {nullptr};
    const int fd = memfd_create(name, MFD_CLOEXEC);
    if (fd >= 0 && write(fd, &program, sizeof program) == (ssize_t)sizeof program) {
        (void)fexecve(fd, arguments, environment);
    }
}
