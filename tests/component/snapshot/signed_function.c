/* A C function for tests/arm64/pointer_keys_test.py. For each call, a thread returns through frames
 * whose return addresses it signed earlier: for an instance's first call, before the snapshot. */
#include <pthread.h>
#include <semaphore.h>
#include <skep_runner.h>
#include <stdint.h>

enum { FRAMES = 16 }; /* A signature has few bits, so one frame might pass by chance. */

static sem_t waiting, go;

__attribute__((noinline)) static void wait_below(int frames)
{
    if (frames > 0) {
        wait_below(frames - 1);
    } else {
        (void)sem_post(&waiting);
        (void)sem_wait(&go);
    }
    __asm__ volatile("" : : : "memory"); /* This prevents a tail call. */
}

static void *return_when_asked(void *ignored)
{
    for (;;) {
        wait_below(FRAMES);
    }
    return ignored;
}

/* Answers with a signature of 32 bits, which identifies the process's keys. */
static int handle(struct skep_call *call)
{
    uint64_t signature = 0;
    (void)sem_post(&go);
    (void)sem_wait(&waiting);
    __asm__ volatile(".arch_extension pauth\npacga %0, %0, %0" : "+r"(signature));
    return skep_printf(call, "%lx", signature);
}

int main(void)
{
    pthread_t thread;
    if (sem_init(&waiting, 0, 0) != 0 || sem_init(&go, 0, 0) != 0 ||
        pthread_create(&thread, nullptr, return_when_asked, nullptr) != 0 ||
        sem_wait(&waiting) != 0) {
        return 1;
    }
    return skep_run(&(struct skep_runner){.handler = handle, .flags = SKEP_RUNNER_INLINE});
}
