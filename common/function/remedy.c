#include "common/function/remedy.h"

#include "common/check.h"

#include <stdcountof.h>
#include <string.h>

#define ISOLATE "to hide the node's Python packages, set packages.isolated: true"
#define ONLINE "env: {HF_HUB_OFFLINE: 0}"
#define SHM "/dev/shm holds half of the memory limit; raise resources.memory"
#define OR_SHM "; for /dev/shm, raise resources.memory"

enum { SIGNS_MAX = 16 };

/* The first row that matches wins. A sign omits a first letter whose case differs by runtime. */
static const struct remedy {
    const char *advice;
    unsigned facts;               /* all must hold */
    const char *context;          /* must occur too; may be NULL */
    const char *signs[SIGNS_MAX]; /* one must occur */
} remedies[] = {
    {.advice = "reserve that memory with resources.memory",
     .signs = {"the machine ran out of memory"}},
    {.advice = "raise resources.memory", .context = "memory limit of", .signs = {"MiB reached"}},
    {.advice = "raise resources.processes",
     .signs = {"process limit of", "refused by the processes limit", "can't start new thread",
               "unable to create native thread", "pthread_create failed", "Thread creation failed",
               "failed to create new OS thread", "Cannot fork", "can't fork", "fork: retry",
               "fork: Resource temporarily unavailable"}},
    {.advice = "raise resources.processes", .context = "fork(", .signs = {"[Errno 11]"}},
    {.advice = "raise resources.processes", .context = "subprocess.", .signs = {"[Errno 11]"}},
    {.advice = "list the model in packages.models, or download it with network.egress and " ONLINE,
     .signs = {"LocalEntryNotFoundError", "OfflineModeIsEnabled",
               "outgoing traffic has been disabled",
               "couldn't connect to 'https://huggingface.co'"}},
    {.advice = "this node cannot give instances a network, which needs a root agent; see skep why",
     .facts = REMEDY_EGRESS_FELL_BACK,
     .signs = {"name resolution", "Name or service not known", "etwork is unreachable",
               "Could not resolve host", "Failed to resolve", "EAI_AGAIN", "ENETUNREACH"}},
    {.advice = "list the model in packages.models, or set network.egress",
     .facts = REMEDY_NO_EGRESS,
     .context = "huggingface",
     .signs = {"name resolution", "Failed to resolve", "offline"}},
    {.advice = "the function has no network; set network.egress",
     .facts = REMEDY_NO_EGRESS,
     .signs = {"failure in name resolution", "Name or service not known", "etwork is unreachable",
               "Could not resolve host", "unable to resolve host", "EAI_AGAIN", "ENOTFOUND",
               "ENETUNREACH", "UnknownHostException", "dial tcp: lookup"}},
    {.advice = "check network.egress; a port of a node must also be in the namespace's egress "
               "setting",
     .signs = {"o route to host", "EHOSTUNREACH"}},
    {.advice = SHM,
     .context = "o space left on device",
     .signs = {"shm", "shared memory", "</torch_", "/psm_"}},
    {.advice = SHM, .context = "shm", .signs = {"insufficient shared memory"}},
    {.advice = "raise resources.tmp, resources.disk or the volume's size" OR_SHM,
     .facts = REMEDY_HAS_VOLUMES,
     .signs = {"o space left on device", "ENOSPC"}},
    /* The error of a write does not name the file. */
    {.advice = "raise resources.tmp, or add resources.disk" OR_SHM,
     .signs = {"o space left on device", "ENOSPC"}},
    {.advice = "raise resources.tmp, or add resources.disk",
     .signs = {"[Errno 27] File too large", "database or disk is full"}},
    {.advice = "to download into the hub's cache, set " ONLINE,
     .context = "/opt/models/",
     .signs = {"ead-only file system"}},
    {.advice = "Skep refuses sudo; use an image with USER root, and root: writable",
     .signs = {REMEDY_SUDO_SIGN_PRIVILEGES, REMEDY_SUDO_SIGN_USER,
               "owned by uid 0 and have the setuid"}},
    {.advice = "Skep's runner is process 1; start the app without its init, with server: [...] and "
               "root: writable",
     .signs = {"only run as pid 1", "be run as PID 1", "be run as pid 1", "to run as user instance",
               "required to run as user manager", "alternative telinit implementation"}},
    {.advice = "to list network interfaces, set network.interfaces: yes",
     .facts = REMEDY_NO_INTERFACES,
     .signs = {"ddress family not supported", "uv_interface_addresses", "getifaddrs"}},
    {.advice = REMEDY_WRITABLE_ROOT,
     .facts = REMEDY_ROOT_FELL_BACK,
     .signs = {"ead-only file system", "ermission denied", "peration not permitted", "EACCES"}},
    {.advice = "to load libraries from /tmp, set resources.tmp_exec: yes",
     .facts = REMEDY_TMP_NOEXEC,
     .context = "/tmp/",
     .signs = {"failed to map segment"}},
    {.advice = "to run programs from /tmp, set resources.tmp_exec: yes",
     .facts = REMEDY_TMP_NOEXEC,
     .context = "/tmp/",
     .signs = {"ermission denied", "EACCES"}},
    {.advice = "to load libraries from a volume, add exec: yes to it",
     .facts = REMEDY_HAS_VOLUMES,
     .signs = {"failed to map segment"}},
    {.advice = "it runs as user 1000; to run as the image's user, set root: writable",
     .facts = REMEDY_READ_ONLY_IMAGE,
     .signs = {"Permission denied", ": permission denied", "EACCES", "uid not found"}},
    {.advice = "if it is below /root, set root: writable",
     .facts = REMEDY_READ_ONLY_IMAGE,
     .signs = {"is not on PATH"}},
    {.advice = "write to /tmp, add resources.disk or volumes, or set root: writable",
     .facts = REMEDY_READ_ONLY_IMAGE,
     .signs = {"ead-only file system"}},
    {.advice = "write to /tmp, or add resources.disk or volumes",
     .signs = {"ead-only file system"}},
    {.advice = "set resources.terminal to yes", .signs = {"out of pty devices", "/dev/ptmx"}},
    {.advice = "request a GPU with resources.gpu",
     .facts = REMEDY_NO_GPU,
     .signs = {"Found no NVIDIA driver", "libcuda.so.1: cannot open"}},
    {.advice = "upgrade the node's NVIDIA driver, or use a build for an older CUDA",
     .signs = {"CUDA driver version is insufficient", "driver on your system is too old"}},
    {.advice = "to use the node's libcuda, begin LD_LIBRARY_PATH in env with /run/skep-gpu/lib",
     .signs = {"forward compatibility was attempted", "unsupported display driver / cuda driver"}},
    {.advice = "request a larger GPU with resources.gpu.memory", .signs = {"CUDA out of memory"}},
    {.advice = "raise resources.memory",
     .signs = {"MemoryError", "annot allocate memory", "can't allocate memory", "std::bad_alloc",
               "JavaScript heap out of memory"}},
    {.advice = ISOLATE,
     .facts = REMEDY_MIXED_PACKAGES,
     .context = "/dist-packages/",
     .signs = {"ImportError", "AttributeError"}},
    {.advice = ISOLATE,
     .facts = REMEDY_MIXED_PACKAGES,
     .context = "/site-packages/",
     .signs = {"' (/usr/lib"}},
    {.advice = "if it needs more time, raise startup_timeout",
     .signs = {"not ready within the startup timeout"}},
};

static bool contains(struct bytes text, const char *part)
{
    return text.size > 0 && memmem(text.data, text.size, part, strlen(part)) != nullptr;
}

static bool matches(const struct remedy *r, struct bytes text, unsigned facts)
{
    if ((facts & r->facts) != r->facts || (r->context != nullptr && !contains(text, r->context))) {
        return false;
    }
    for (size_t i = 0; i < SIGNS_MAX && r->signs[i] != nullptr; i++) {
        if (contains(text, r->signs[i])) {
            return true;
        }
    }
    return false;
}

const char *remedy_find(struct bytes text, unsigned facts)
{
    for (size_t i = 0; i < countof(remedies); i++) {
        if (matches(&remedies[i], text, facts)) {
            return remedies[i].advice;
        }
    }
    return nullptr;
}

void remedy_add(char *message, size_t size, const char *advice)
{
    if (advice == nullptr || strstr(message, advice) != nullptr) {
        return;
    }
    const size_t added = strlen("; ") + strlen(advice);
    CHECK(added < size);
    size_t kept = strnlen(message, size - 1 - added);
    while (kept > 0 && ((unsigned char)message[kept] & 0xC0) == 0x80) {
        kept--; /* The cut must not split a UTF-8 sequence. */
    }
    message[kept] = '\0';
    char *at = message + strcspn(message, "\n");
    memmove(at + added, at, strlen(at) + 1);
    at[0] = ';';
    at[1] = ' ';
    memcpy(at + 2, advice, added - 2);
}
