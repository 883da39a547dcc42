#include "agent/check/program/driver.h"

#include "agent/check/program/check_program.h"

#include <dlfcn.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

#define FIX_INSTALL "install the NVIDIA driver's libraries"
#define FIX_MISMATCH "reboot to load the kernel module of the installed driver"
#define FIX_RESET "look for Xid errors in dmesg, and reset the GPU with nvidia-smi --gpu-reset"

/* F(code, name in cuda.h, fix) */
#define DRIVER_FIXES(F)                                                                            \
    F(2, CUDA_ERROR_OUT_OF_MEMORY, "stop the processes that nvidia-smi lists for the GPU")         \
    F(34, CUDA_ERROR_STUB_LIBRARY, FIX_INSTALL)                                                    \
    F(46, CUDA_ERROR_DEVICE_UNAVAILABLE,                                                           \
      "stop the GPU's other users, or run nvidia-smi --compute-mode=DEFAULT")                      \
    F(100, CUDA_ERROR_NO_DEVICE, "check that nvidia-smi works for an ordinary user")               \
    F(214, CUDA_ERROR_ECC_UNCORRECTABLE, FIX_RESET)                                                \
    F(221, CUDA_ERROR_JIT_COMPILER_NOT_FOUND, FIX_INSTALL)                                         \
    F(719, CUDA_ERROR_LAUNCH_FAILED, FIX_RESET)                                                    \
    F(802, CUDA_ERROR_SYSTEM_NOT_READY,                                                            \
      "start the fabric manager of the driver's version: systemctl start nvidia-fabricmanager")    \
    F(803, CUDA_ERROR_SYSTEM_DRIVER_MISMATCH, FIX_MISMATCH)                                        \
    F(804, CUDA_ERROR_COMPAT_NOT_SUPPORTED_ON_DEVICE, FIX_MISMATCH)                                \
    F(999, CUDA_ERROR_UNKNOWN, "run rmmod nvidia_uvm and nvidia-modprobe -u -c 0, or reboot")

static const char *fix_of(int code)
{
    static const struct {
        int code;
        const char *text;
    } fixes[] = {
#define FIX_ROW(code, name, fix) {code, CHECK_FIX fix},
        DRIVER_FIXES(FIX_ROW)
#undef FIX_ROW
    };
    for (size_t i = 0; i < countof(fixes); i++) {
        if (fixes[i].code == code) {
            return fixes[i].text;
        }
    }
    return "";
}

struct status driver_load(struct driver *d, const char *path, struct errmsg *msg)
{
    if (d->library != nullptr) {
        return status_ok();
    }
    d->library = dlopen(path, RTLD_NOW);
    if (d->library == nullptr) {
        return status_fail(msg, STATUS_FAILED, "%.200s" CHECK_FIX FIX_INSTALL, dlerror());
    }
    void *found;
#define DRIVER_FIND(member, symbol, arguments)                                                     \
    found = dlsym(d->library, symbol);                                                             \
    d->member.name = symbol;                                                                       \
    memcpy(&d->member.call, &found, sizeof found);
    DRIVER_FUNCTIONS(DRIVER_FIND)
#undef DRIVER_FIND
    return status_ok();
}

void driver_announce(const char *function)
{
    (void)fprintf(stderr, CHECK_CALLING "%s\n", function);
}

struct status driver_result(const struct driver *d, const char *function, int code,
                            struct errmsg *msg)
{
    const char *name = nullptr;
    if (code == CUDA_SUCCESS) {
        return status_ok();
    }
    if (code == DRIVER_LACKS_FUNCTION) {
        return status_fail(msg, STATUS_FAILED,
                           "libcuda has no %s" CHECK_FIX "upgrade the NVIDIA driver", function);
    }
    if (d->error_name.call == nullptr || d->error_name.call(code, &name) != CUDA_SUCCESS ||
        name == nullptr) {
        name = "error";
    }
    return status_fail(msg, STATUS_FAILED, "%s: %.80s (%d)%s", function, name, code, fix_of(code));
}
