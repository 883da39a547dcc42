#include "agent/snapshot/format/host.h"

#include <elf.h>
#include <errno.h>
#include <openssl/evp.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/utsname.h>
#include <unistd.h>

enum { VDSO_DIGEST_BYTES = 16, VDSO_BYTES_MAX = 1 << 20 };

/* The vdso is an ELF file in memory; its section headers are at its end. */
static size_t vdso_bytes(const Elf64_Ehdr *vdso)
{
    return (size_t)(vdso->e_shoff + (uint64_t)vdso->e_shnum * vdso->e_shentsize);
}

static struct status vdso_text(char *text, size_t size, struct errmsg *msg)
{
    uint8_t digest[EVP_MAX_MD_SIZE];
    unsigned used = 0;
    const Elf64_Ehdr *vdso = (const void *)(uintptr_t)getauxval(AT_SYSINFO_EHDR);
    if (vdso == nullptr || memcmp(vdso->e_ident, ELFMAG, SELFMAG) != 0 ||
        vdso_bytes(vdso) > VDSO_BYTES_MAX) {
        return status_fail(msg, STATUS_UNSUPPORTED, "the kernel gives processes no vdso");
    }
    if (EVP_Digest(vdso, vdso_bytes(vdso), digest, &used, EVP_sha256(), nullptr) != 1 ||
        used < VDSO_DIGEST_BYTES) {
        return status_fail(msg, STATUS_IO, "SHA-256 of the vdso");
    }
    for (size_t i = 0; i < VDSO_DIGEST_BYTES; i++) {
        (void)snprintf(text + 2 * i, size - 2 * i, "%02x", digest[i]);
    }
    return status_ok();
}

struct status snapshot_host_facts(struct snapshot_host *out, struct errmsg *msg)
{
    struct snapshot_host h;
    struct utsname name;
    if (uname(&name) != 0) {
        return status_fail(msg, STATUS_IO, "uname: %s", strerror(errno));
    }
    (void)snprintf(h.kernel, sizeof h.kernel, "%s %s", name.release, name.version);
    (void)snprintf(h.page, sizeof h.page, "%ld", sysconf(_SC_PAGESIZE));
    snapshot_host_cpu(h.cpu, sizeof h.cpu);
    TRY(vdso_text(h.vdso, sizeof h.vdso, msg));
    *out = h;
    return status_ok();
}
