/* Parking the device memory of another process through a libcuda of the same ABI. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/gpu/park/cuda.h"
#include "agent/gpu/park/processes.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

enum { CONTENT_BYTES = 16, LOCK_MS = 50, TEXT_BYTES = 96 };

static const char first[] = "GPU-00000000-0000-0000-0000-000000000000";
static const char second[] = "GPU-00000000-0000-0000-0000-000000000001";

/* ---- The other process ---- */

static void *function(void *library, const char *name)
{
    void *found = dlsym(library, name);
    if (found == nullptr) {
        _exit(2);
    }
    return found;
}

struct role {
    bool uses;         /* it has device memory */
    int device;        /* where */
    const char *ranks; /* the file of the ranks that it is one of, or NULL */
    bool has_heir;     /* it forks a child, which inherits its descriptors */
};

static void device_choose(void *library, int device)
{
    int (*retain)(void **, int);
    int (*use)(void *);
    void *context = nullptr;
    *(void **)&retain = function(library, "cuDevicePrimaryCtxRetain");
    *(void **)&use = function(library, "cuCtxSetCurrent");
    if (retain(&context, device) != 0 || use(context) != 0) {
        _exit(3);
    }
}

static void rank_join(void *library, const char *path)
{
    int (*join)(const char *);
    *(void **)&join = function(library, "fakeCudaRank");
    if (join(path) != 0) {
        _exit(3);
    }
}

/* Ends when the test closes its end of the socket. */
static void idle(int fd)
{
    struct pollfd end = {.fd = fd, .events = POLLRDHUP};
    (void)poll(&end, 1, -1);
    _exit(0);
}

/* Answers a byte with what is on its device: 'r' reads it; anything else is what the next
 * checkpoint call is answered. */
static void other_serve(int fd, struct role role)
{
    void *library = dlopen(FAKE_CUDA, RTLD_NOW);
    int (*init)(unsigned);
    int (*alloc)(uint64_t *, size_t);
    int (*write_to)(uint64_t, const void *, size_t);
    int (*read_from)(void *, uint64_t, size_t);
    void (*answer)(int);
    *(void **)&init = function(library, "cuInit");
    *(void **)&alloc = function(library, "cuMemAlloc_v2");
    *(void **)&write_to = function(library, "cuMemcpyHtoD_v2");
    *(void **)&read_from = function(library, "cuMemcpyDtoH_v2");
    *(void **)&answer = function(library, "fakeCudaAnswer");
    char content[CONTENT_BYTES] = "on the device";
    uint64_t at = 0;
    char order = 0;
    if (init(0) != 0) {
        _exit(3);
    }
    device_choose(library, role.device);
    if (role.uses &&
        (alloc(&at, sizeof content) != 0 || write_to(at, content, sizeof content) != 0)) {
        _exit(3);
    }
    if (role.ranks != nullptr) {
        rank_join(library, role.ranks);
    }
    if (role.has_heir && fork() == 0) {
        idle(fd);
    }
    memset(content, 0, sizeof content);
    do {
        if (order == 'r' && read_from(content, at, sizeof content) != 0) {
            _exit(4);
        }
        if (order != 'r' && order != 0) {
            answer(order == 't' ? CUDA_NOT_READY : order == 'n' ? CUDA_NOT_SUPPORTED : 2);
        }
        if (send(fd, content, sizeof content, MSG_NOSIGNAL) != (ssize_t)sizeof content) {
            break;
        }
    } while (recv(fd, &order, 1, 0) == 1);
    _exit(0);
}

struct world {
    char dev[TEXT_BYTES];
    pid_t pid;
    int fd;
    struct cuda cuda;
    struct errmsg msg;
};

static void node(const struct world *w, unsigned number, bool there)
{
    char path[2 * TEXT_BYTES];
    (void)snprintf(path, sizeof path, "%s/nvidia%u", w->dev, number);
    assert_int_equal(there ? symlink("/dev/zero", path) : unlink(path), 0);
}

static void ask(const struct world *w, char order, char content[CONTENT_BYTES])
{
    if (order != 0) {
        assert_int_equal(send(w->fd, &order, 1, MSG_NOSIGNAL), 1);
    }
    assert_int_equal(recv(w->fd, content, CONTENT_BYTES, MSG_WAITALL), CONTENT_BYTES);
}

static void open_world(struct world *w, bool uses)
{
    int ends[2];
    char content[CONTENT_BYTES];
    *w = (struct world){.dev = "/tmp/skep-cuda.XXXXXX"};
    assert_non_null(mkdtemp(w->dev));
    assert_int_equal(setenv("FAKE_CUDA_DEV", w->dev, 1), 0);
    node(w, 0, true);
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends), 0);
    w->pid = fork();
    assert_true(w->pid >= 0);
    if (w->pid == 0) {
        (void)close(ends[0]);
        other_serve(ends[1], (struct role){.uses = uses});
    }
    (void)close(ends[1]);
    w->fd = ends[0];
    ask(w, 0, content);
    assert_int_equal(cuda_open(&w->cuda, FAKE_CUDA, &w->msg).code, STATUS_OK);
}

static void end_other(const struct world *w)
{
    (void)kill(w->pid, SIGKILL);
    assert_int_equal(waitpid(w->pid, nullptr, 0), w->pid);
}

static void close_world(struct world *w, unsigned last_node)
{
    cuda_close(&w->cuda);
    (void)close(w->fd);
    node(w, last_node, false);
    assert_int_equal(rmdir(w->dev), 0);
}

/* Has the process the device's node open? */
static bool holds_device(const struct world *w)
{
    char path[TEXT_BYTES];
    char link[TEXT_BYTES];
    for (int fd = 0; fd < 64; fd++) {
        (void)snprintf(path, sizeof path, "/proc/%d/fd/%d", (int)w->pid, fd);
        ssize_t n = readlink(path, link, sizeof link - 1);
        link[n > 0 ? n : 0] = '\0';
        if (strcmp(link, "/dev/zero") == 0) {
            return true;
        }
    }
    return false;
}

static struct status park(struct world *w)
{
    return cuda_park(&w->cuda, w->pid, LOCK_MS, &w->msg);
}

/* Maps a file that has the name of that version's libcuda. */
static void *libcuda_map(const char *version)
{
    char directory[] = "/tmp/skep-cuda.XXXXXX", path[TEXT_BYTES];
    assert_non_null(mkdtemp(directory));
    (void)snprintf(path, sizeof path, "%s/libcuda.so.%s", directory, version);
    const int fd = open(path, O_RDONLY | O_CREAT | O_CLOEXEC, 0600);
    void *mapping = mmap(nullptr, 1, PROT_READ, MAP_PRIVATE, fd, 0);
    assert_true(mapping != MAP_FAILED && close(fd) == 0);
    assert_true(unlink(path) == 0 && rmdir(directory) == 0);
    return mapping;
}

static void a_process_with_another_libcuda_is_refused(void **)
{
    struct world w;
    void *theirs = libcuda_map("615.71.09");
    open_world(&w, true);
    assert_int_equal(munmap(theirs, 1), 0);
    void *ours = libcuda_map("580.95.05");
    assert_int_equal(park(&w).code, STATUS_UNSUPPORTED);
    assert_string_equal(
        w.msg.text, "it uses libcuda 615.71.09, but a snapshot needs the node's libcuda 580.95.05");
    assert_true(holds_device(&w));
    assert_int_equal(munmap(ours, 1), 0);
    ours = libcuda_map("615.71.09");
    assert_int_equal(park(&w).code, STATUS_OK);
    assert_int_equal(munmap(ours, 1), 0);
    end_other(&w);
    close_world(&w, 0);
}

/* ---- A model server ---- */

enum { RANKS = 2 };

/* Each rank is a world of its own, with the first one's devices and library. */
struct server {
    struct world ranks[RANKS];
    char ranks_file[2 * TEXT_BYTES];
};

/* Like a cell's process 1, it has no device memory, and adopts orphans. Its children are a process
 * with only NVML, a rank with an heir, and a rank whose parent has exited. */
static void server_serve(const struct server *s, const int fds[RANKS])
{
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    if (fork() == 0) {
        int (*init)(void);
        *(void **)&init = function(dlopen(FAKE_NVML, RTLD_NOW), "nvmlInit_v2");
        (void)init();
        idle(fds[0]);
    }
    if (fork() == 0) {
        other_serve(fds[0], (struct role){.uses = true, .ranks = s->ranks_file, .has_heir = true});
    }
    if (fork() == 0) {
        if (fork() == 0) {
            other_serve(fds[1], (struct role){.uses = true, .device = 1, .ranks = s->ranks_file});
        }
        _exit(0); /* It stays a zombie. */
    }
    idle(fds[0]);
}

static void open_server(struct server *s)
{
    struct world *w = &s->ranks[0];
    int ends[RANKS][2];
    char content[CONTENT_BYTES];
    *w = (struct world){.dev = "/tmp/skep-cuda.XXXXXX"};
    assert_non_null(mkdtemp(w->dev));
    assert_int_equal(setenv("FAKE_CUDA_DEV", w->dev, 1), 0);
    (void)snprintf(s->ranks_file, sizeof s->ranks_file, "%s/ranks", w->dev);
    for (unsigned i = 0; i < RANKS; i++) {
        node(w, i, true);
        assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends[i]), 0);
    }
    w->pid = fork();
    assert_true(w->pid >= 0);
    if (w->pid == 0) {
        (void)close(ends[0][0]);
        (void)close(ends[1][0]);
        server_serve(s, (const int[]){ends[0][1], ends[1][1]});
    }
    for (unsigned i = 0; i < RANKS; i++) {
        (void)close(ends[i][1]);
        s->ranks[i].fd = ends[i][0];
        ask(&s->ranks[i], 0, content);
    }
    assert_int_equal(cuda_open(&w->cuda, FAKE_CUDA, &w->msg).code, STATUS_OK);
}

static void close_server(struct server *s, unsigned first_node)
{
    (void)close(s->ranks[1].fd);
    assert_int_equal(unlink(s->ranks_file), 0);
    node(&s->ranks[0], first_node, false);
    close_world(&s->ranks[0], first_node + 1);
    while (wait(nullptr) > 0) {
    }
}

static size_t device_holders(const struct server *s)
{
    struct processes all;
    size_t count = 0;
    assert_int_equal(processes_list(s->ranks[0].pid, &all, nullptr).code, STATUS_OK);
    for (size_t i = 0; i < all.count; i++) {
        count += holds_device(&(struct world){.pid = all.pids[i]}) ? 1 : 0;
    }
    return count;
}

static void ranks_have_their_memory(const struct server *s)
{
    char content[CONTENT_BYTES];
    for (unsigned i = 0; i < RANKS; i++) {
        ask(&s->ranks[i], 'r', content);
        assert_string_equal(content, "on the device");
    }
}

/* ---- Tests ---- */

/* The ranks hang or fail unless each stage runs for both at once, and ends before the next. */
static void all_processes_with_cuda_are_parked_together(void **)
{
    struct server s;
    struct world *w = &s.ranks[0];
    open_server(&s);
    assert_int_equal(device_holders(&s), 3);
    assert_int_equal(park(w).code, STATUS_OK);
    assert_int_equal(device_holders(&s), 1); /* the heir */
    assert_int_equal(cuda_resume(&w->cuda, w->pid, nullptr, 0, &w->msg).code, STATUS_OK);
    assert_int_equal(device_holders(&s), 3);
    ranks_have_their_memory(&s);
    close_server(&s, 0);
}

static void a_move_needs_a_pair_for_each_device(void **)
{
    struct server s;
    struct world *w = &s.ranks[0];
    struct cuda_pair pairs[RANKS] = {{.from.bytes[15] = 0, .to.bytes[15] = 2},
                                     {.from.bytes[15] = 1, .to.bytes[15] = 3}};
    open_server(&s);
    assert_int_equal(park(w).code, STATUS_OK);
    for (unsigned i = 0; i < RANKS; i++) {
        node(w, i, false);
        node(w, RANKS + i, true);
    }
    assert_int_equal(cuda_resume(&w->cuda, w->pid, pairs, 1, &w->msg).code, STATUS_FAILED);
    assert_non_null(strstr(w->msg.text, " (test_park): cuCheckpointProcessRestore: error (1)"));
    assert_int_equal(cuda_resume(&w->cuda, w->pid, pairs, RANKS, &w->msg).code, STATUS_OK);
    ranks_have_their_memory(&s);
    close_server(&s, RANKS);
}

static void no_rank_is_parked_unless_all_are_locked(void **)
{
    struct server s;
    struct world *w = &s.ranks[0];
    char content[CONTENT_BYTES];
    open_server(&s);
    ask(&s.ranks[1], 't', content);
    assert_int_equal(park(w).code, STATUS_TIMEOUT);
    assert_non_null(strstr(w->msg.text, " (test_park): its work on the GPU did not finish"));
    assert_int_equal(device_holders(&s), 3);
    close_server(&s, 0);
}

static struct world before_exit; /* its pid is 0 once the server has exited */

static int restore_thread_after_exit(int pid, int *thread)
{
    if (before_exit.pid != 0) {
        end_other(&before_exit);
        before_exit.pid = 0;
    }
    return before_exit.cuda.restore_thread(pid, thread);
}

/* The server exits once its ranks are listed. Their PIDs then name processes outside its tree, as
 * they would if the kernel had given them to another cell. */
static void a_pid_that_has_left_the_tree_is_not_locked(void **)
{
    struct server s;
    struct world *w = &s.ranks[0];
    open_server(&s);
    before_exit = *w;
    w->cuda.restore_thread = restore_thread_after_exit;
    assert_int_equal(park(w).code, STATUS_FAILED);
    assert_string_equal(w->msg.text, "a process with CUDA has exited");
    ranks_have_their_memory(&s);
    close_server(&s, 0);
}

static void an_unknown_error_counts_for_a_process_with_cuda(void **)
{
    struct world w;
    open_world(&w, true);
    assert_int_equal(setenv("FAKE_CUDA_FAULT", "cuCheckpointProcessGetRestoreThreadId=999", 1), 0);
    const struct status s = park(&w);
    assert_int_equal(unsetenv("FAKE_CUDA_FAULT"), 0);
    assert_int_equal(s.code, STATUS_FAILED);
    assert_string_equal(w.msg.text, "cuCheckpointProcessGetRestoreThreadId: error (999)");
    end_other(&w);
    close_world(&w, 0);
}

static void the_number_of_processes_is_bounded(void **)
{
    struct processes all;
    struct errmsg msg = {""};
    int ends[2];
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends), 0);
    for (int count = 1; count <= PROCESSES_MAX; count++) {
        if (count == PROCESSES_MAX) {
            assert_int_equal(processes_list(getpid(), &all, &msg).code, STATUS_OK);
            assert_int_equal(all.count, PROCESSES_MAX);
        }
        if (fork() == 0) {
            (void)close(ends[0]);
            idle(ends[1]);
        }
    }
    assert_int_equal(processes_list(getpid(), &all, &msg).code, STATUS_UNSUPPORTED);
    assert_string_equal(msg.text, "more than 256 processes");
    (void)close(ends[0]);
    (void)close(ends[1]);
    while (wait(nullptr) > 0) {
    }
}

static void what_was_on_the_device_comes_back(void **)
{
    struct world w;
    char content[CONTENT_BYTES];
    open_world(&w, true);
    assert_true(holds_device(&w));
    assert_int_equal(park(&w).code, STATUS_OK);
    assert_false(holds_device(&w));
    assert_int_equal(cuda_resume(&w.cuda, w.pid, nullptr, 0, &w.msg).code, STATUS_OK);
    assert_true(holds_device(&w));
    ask(&w, 'r', content);
    assert_string_equal(content, "on the device");
    end_other(&w);
    close_world(&w, 0);
}

static void it_comes_back_on_another_device_where_a_pair_says_so(void **)
{
    struct world w;
    char content[CONTENT_BYTES];
    struct cuda_pair wrong;
    struct cuda_pair right;
    open_world(&w, true);
    assert_int_equal(cuda_uuid_parse(first, &right.from, &w.msg).code, STATUS_OK);
    assert_int_equal(cuda_uuid_parse(second, &right.to, &w.msg).code, STATUS_OK);
    wrong = (struct cuda_pair){.from = right.to, .to = right.to};
    assert_int_equal(park(&w).code, STATUS_OK);
    node(&w, 0, false);
    node(&w, 1, true);
    assert_int_equal(cuda_resume(&w.cuda, w.pid, nullptr, 0, &w.msg).code, STATUS_FAILED);
    assert_string_equal(w.msg.text, "cuCheckpointProcessRestore: error (304)");
    assert_int_equal(cuda_resume(&w.cuda, w.pid, &wrong, 1, &w.msg).code, STATUS_FAILED);
    assert_int_equal(cuda_resume(&w.cuda, w.pid, &right, 1, &w.msg).code, STATUS_OK);
    ask(&w, 'r', content);
    assert_string_equal(content, "on the device");
    end_other(&w);
    close_world(&w, 1);
}

static void a_process_without_device_memory_is_left_alone(void **)
{
    struct world w;
    char content[CONTENT_BYTES];
    open_world(&w, false);
    /* So any call but for the question whether it uses a device would fail. */
    ask(&w, 'm', content);
    assert_int_equal(park(&w).code, STATUS_OK);
    assert_int_equal(cuda_resume(&w.cuda, w.pid, nullptr, 0, &w.msg).code, STATUS_OK);
    end_other(&w);
    assert_int_equal(park(&w).code, STATUS_OK); /* One that has ended holds nothing. */
    close_world(&w, 0);
}

static void the_drivers_errors_are_told(void **)
{
    struct world w;
    char content[CONTENT_BYTES];
    open_world(&w, true);
    ask(&w, 't', content);
    assert_int_equal(park(&w).code, STATUS_TIMEOUT);
    assert_string_equal(w.msg.text, "its work on the GPU did not finish within 50 ms");
    ask(&w, 'n', content);
    assert_int_equal(park(&w).code, STATUS_UNSUPPORTED);
    ask(&w, 'm', content);
    assert_int_equal(park(&w).code, STATUS_FAILED);
    assert_string_equal(w.msg.text, "cuCheckpointProcessLock: CUDA_ERROR_OUT_OF_MEMORY (2)");
    assert_int_equal(park(&w).code, STATUS_OK);
    end_other(&w);
    close_world(&w, 0);
}

static void a_driver_that_lacks_the_calls_is_named(void **)
{
    struct cuda c;
    struct errmsg msg = {};
    assert_int_equal(cuda_open(&c, FAKE_CUDA_OLD, &msg).code, STATUS_UNSUPPORTED);
    assert_string_equal(msg.text, FAKE_CUDA_OLD " has no cuCheckpointProcessLock");
    assert_null(c.library);
    assert_int_equal(cuda_open(&c, "/nonexistent/libcuda.so.1", &msg).code, STATUS_UNSUPPORTED);
    assert_non_null(strstr(msg.text, "/nonexistent/libcuda.so.1"));
}

static void names_of_gpus_are_read(void **)
{
    static const char *const wrong[] = {"", "GPU", "GPU-12",
                                        "GPU-0000000g-0000-0000-0000-000000000000",
                                        "GPU-00000000-0000-0000-0000-0000000000000"};
    struct cuda_uuid uuid;
    struct errmsg msg = {};
    assert_int_equal(cuda_uuid_parse("GPU-0123abcd-0000-0000-0000-0000000000Ff", &uuid, &msg).code,
                     STATUS_OK);
    assert_memory_equal(uuid.bytes, "\x01\x23\xab\xcd", 4);
    assert_int_equal(uuid.bytes[15], 0xff);
    for (size_t i = 0; i < countof(wrong); i++) {
        assert_int_equal(cuda_uuid_parse(wrong[i], &uuid, &msg).code, STATUS_INVALID);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_was_on_the_device_comes_back),
        cmocka_unit_test(it_comes_back_on_another_device_where_a_pair_says_so),
        cmocka_unit_test(a_process_without_device_memory_is_left_alone),
        cmocka_unit_test(the_drivers_errors_are_told),
        cmocka_unit_test(a_process_with_another_libcuda_is_refused),
        cmocka_unit_test(all_processes_with_cuda_are_parked_together),
        cmocka_unit_test(a_move_needs_a_pair_for_each_device),
        cmocka_unit_test(no_rank_is_parked_unless_all_are_locked),
        cmocka_unit_test(a_pid_that_has_left_the_tree_is_not_locked),
        cmocka_unit_test(an_unknown_error_counts_for_a_process_with_cuda),
        cmocka_unit_test(the_number_of_processes_is_bounded),
        cmocka_unit_test(a_driver_that_lacks_the_calls_is_named),
        cmocka_unit_test(names_of_gpus_are_read),
    };
    (void)signal(SIGPIPE, SIG_IGN);
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1); /* It waits for a server's orphans. */
    return cmocka_run_group_tests_name("park", tests, nullptr, nullptr);
}
