/* Reads which architecture a native program or library is for.
 *
 * Thread: any, blocking; no shared state. */
#ifndef CLI_IMAGE_ELF_FILE_H
#define CLI_IMAGE_ELF_FILE_H

#include "common/architecture.h"

/* NULL if the path is not a readable ELF file of an architecture that Skep runs on. */
const struct architecture *elf_file_architecture(int folder, const char *path);

#endif
