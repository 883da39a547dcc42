/* Linked with libraft under the thread sanitizer only. libuv closes descriptors by
 * syscall(SYS_close), which the sanitizer does not see, so it would report a race when another
 * thread gets the same number. */
#include <dlfcn.h>
#include <stdarg.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { ARGUMENTS = 6 };

/* Like libc's function, it passes six words on, however many the call needs. */
long syscall(long number, ...)
{
    long a[ARGUMENTS];
    va_list list;
    va_start(list, number);
    for (size_t i = 0; i < ARGUMENTS; i++) {
        a[i] = va_arg(list, long);
    }
    va_end(list);
    if (number == SYS_close) {
        return close((int)a[0]);
    }
    static thread_local long (*next)(long number, ...);
    if (next == nullptr) {
        *(void **)&next = dlsym(RTLD_NEXT, "syscall");
    }
    return next(number, a[0], a[1], a[2], a[3], a[4], a[5]);
}
