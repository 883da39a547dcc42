#include "agent/runners/command/job.h"

#include "agent/runners/channel.h"
#include "agent/runners/command/program.h"
#include "common/check.h"
#include "common/cleanup.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* What a pipe holds at most (1 MiB without privileges) is drained at the end; more can only come
 * from a process that left its group. */
enum { CHUNK_BYTES = 64 << 10, DRAIN_CHUNKS_MAX = 32 };

/* Of a failed command's standard output, so much goes to the log. */
enum { OUTPUT_LOGGED_BYTES_MAX = 4096 };

/* A pipe, both ends close-on-exec, ours (0: the reading one, 1: the writing one) without waiting.
 * */
static int pipe_make(int ends[2], int ours)
{
    if (pipe2(ends, O_CLOEXEC) != 0) {
        ends[0] = -1;
        ends[1] = -1;
        return errno;
    }
    (void)fchmod(ends[0], 0666); /* A command may change its user, and then open /dev/stdout. */
    return fcntl(ends[ours], F_SETFL, O_NONBLOCK) == 0 ? 0 : errno;
}

static void close_both(int ends[2])
{
    cleanup_close(&ends[0]);
    cleanup_close(&ends[1]);
}

/* Starts argv on the far ends of the pipes; returns an errno value. */
static int spawn(pid_t *pid, int input, int output, int error, char **argv, char **envp)
{
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attr;
    sigset_t none;
    sigset_t defaults;
    (void)sigemptyset(&none);
    (void)sigemptyset(&defaults);
    (void)sigaddset(&defaults, SIGPIPE);
    (void)sigaddset(&defaults, SIGTERM);
    (void)sigaddset(&defaults, SIGCHLD);
    int failed = posix_spawn_file_actions_init(&actions);
    if (failed != 0) {
        return failed;
    }
    failed = posix_spawnattr_init(&attr);
    if (failed != 0) {
        (void)posix_spawn_file_actions_destroy(&actions);
        return failed;
    }
    short flags = POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF;
    (void)posix_spawnattr_setflags(&attr, flags);
    (void)posix_spawnattr_setpgroup(&attr, 0);
    (void)posix_spawnattr_setsigmask(&attr, &none);
    (void)posix_spawnattr_setsigdefault(&attr, &defaults);
    const int far[3] = {input, output, error};
    for (int fd = 0; fd < 3 && failed == 0; fd++) {
        failed = posix_spawn_file_actions_adddup2(&actions, far[fd], fd);
    }
    if (failed == 0) {
        failed = posix_spawnp(pid, argv[0], &actions, &attr, argv, envp);
    }
    (void)posix_spawnattr_destroy(&attr);
    (void)posix_spawn_file_actions_destroy(&actions);
    return failed;
}

static bool for_lack_of_room(int error)
{
    return error == EAGAIN || error == ENOMEM || error == EMFILE || error == ENFILE;
}

struct status job_start(struct command_job *j, const struct runner_frame *invoke, char **argv,
                        char **envp, struct errmsg *msg)
{
    CHECK(j->pid == 0);
    const bool in_parts = (invoke->flags & RUNNER_FLAG_INPUT_IN_PARTS) != 0;
    struct buffer input = {};
    struct status s = buffer_append(&input, invoke->data.data, in_parts ? 0 : invoke->data.size);
    if (!status_is_ok(s)) {
        return status_fail(msg, STATUS_LIMIT, "no memory for the input");
    }
    int in[2] = {-1, -1};
    int out[2] = {-1, -1};
    int err[2] = {-1, -1};
    int failed = pipe_make(in, 1);
    failed = failed == 0 ? pipe_make(out, 0) : failed;
    failed = failed == 0 ? pipe_make(err, 0) : failed;
    pid_t pid = 0;
    if (failed == 0) {
        failed = spawn(&pid, in[0], out[1], err[1], argv, envp);
    }
    if (failed != 0) {
        buffer_close(&input);
        close_both(in);
        close_both(out);
        close_both(err);
        if (for_lack_of_room(failed)) {
            return status_fail(msg, STATUS_LIMIT, "start %.256s: %s", argv[0], strerror(failed));
        }
        char why[PROGRAM_TEXT_BYTES];
        program_why(argv[0], failed, why);
        return status_fail(msg, STATUS_FAILED, "start %.128s: %s", argv[0], why);
    }
    (void)close(in[0]);
    (void)close(out[1]);
    (void)close(err[1]);
    *j = (struct command_job){
        .id = invoke->id,
        .pid = pid,
        .input_fd = in[1],
        .output_fd = out[0],
        .error_fd = err[0],
        .input = input,
        .streams =
            (invoke->flags & (RUNNER_FLAG_ITEMS | RUNNER_FLAG_EXPLICIT)) == RUNNER_FLAG_ITEMS,
        .deadline_ms = UINT64_MAX,
        .kill_ms = UINT64_MAX,
    };
    part_transfer_begin(&j->parts, invoke);
    return status_ok();
}

static void fd_end(int *fd)
{
    cleanup_close(fd);
    *fd = -1;
}

void job_write(struct command_job *j)
{
    while (j->input_fd >= 0 && j->written < j->input.size) {
        ssize_t n = write(j->input_fd, j->input.data + j->written, j->input.size - j->written);
        if (n > 0) {
            j->written += (size_t)n;
        } else if (n < 0 && errno == EAGAIN) {
            return;
        } else if (n == 0 || errno != EINTR) {
            fd_end(&j->input_fd); /* It does not want the rest, which is its own business. */
        }
    }
    if (j->input_fd >= 0 && part_transfer_has_input(&j->parts)) {
        return;
    }
    fd_end(&j->input_fd);
    buffer_close(&j->input);
}

bool job_has_input(const struct command_job *j)
{
    return j->written < j->input.size || !part_transfer_has_input(&j->parts);
}

/* Reads once: the bytes, 0 when there are none now, and closes *fd at the end. */
static size_t pipe_read(int *fd, uint8_t chunk[CHUNK_BYTES])
{
    for (;;) {
        ssize_t n = read(*fd, chunk, CHUNK_BYTES);
        if (n > 0) {
            return (size_t)n;
        }
        if (n < 0 && errno == EINTR) {
            continue;
        }
        if (n == 0 || errno != EAGAIN) {
            fd_end(fd);
        }
        return 0;
    }
}

bool job_read_output(struct command_job *j)
{
    uint8_t chunk[CHUNK_BYTES];
    size_t size = j->output_fd < 0 ? 0 : pipe_read(&j->output_fd, chunk);
    j->output_bytes += size;
    j->streams |= j->parts.overflows && j->output_bytes > RUNNER_FRAME_BYTES_MAX;
    bool fits =
        part_transfer_fits(&j->parts, j->parts.overflows ? j->output_bytes : j->output.size + size);
    if (!fits || !status_is_ok(buffer_append(&j->output, chunk, size))) {
        job_kill(j, fits ? STATUS_NOMEM : STATUS_LIMIT);
        fd_end(&j->output_fd);
    }
    return size > 0;
}

/* Nobody gets the output of a job that is told to end. */
static bool output_waits(const struct command_job *j)
{
    return j->streams && j->killed == STATUS_OK && j->sent < j->output.size;
}

bool job_wants_output(const struct command_job *j)
{
    return !output_waits(j) && j->output.size <= RUNNER_FRAME_BYTES_MAX;
}

bool job_item(struct command_job *j, struct runner_frame *out)
{
    if (j->streams && !output_waits(j)) {
        j->sent = j->output.size = 0;
    }
    if (!output_waits(j) || !item_flow_is_open(&j->flow)) {
        return false;
    }
    const size_t rest = j->output.size - j->sent,
                 size = rest < ITEM_DATA_MAX ? rest : ITEM_DATA_MAX;
    *out = (struct runner_frame){.type = RUNNER_ITEM,
                                 .id = j->id,
                                 .arg = j->flow.offset,
                                 .data = bytes_of(j->output.data + j->sent, size)};
    j->sent += size;
    j->flow.offset += item_cost(size);
    return true;
}

static bool has_succeeded(const struct command_job *j)
{
    return j->exited && j->killed == STATUS_OK && WIFEXITED(j->wait_status) &&
           WEXITSTATUS(j->wait_status) == 0;
}

bool job_ask(struct command_job *j, uint64_t now_ms, struct runner_frame *out)
{
    if (j->killed != STATUS_OK || (j->exited && !has_succeeded(j))) {
        return false;
    }
    if (j->input_fd >= 0 && !job_has_input(j) && part_transfer_take_input(&j->parts, &j->input)) {
        j->written = 0;
    }
    j->is_stored =
        (j->streams || part_transfer_put_output(&j->parts, &j->output, j->exited)) && j->exited;
    if (j->parts.failure != STATUS_OK && j->exited) {
        j->killed = j->parts.failure;
    } else if (j->parts.failure != STATUS_OK) {
        job_kill(j, j->parts.failure); /* It must not take a cut input for the whole. */
    }
    return part_transfer_next(&j->parts, now_ms, out);
}

bool job_is_done(const struct command_job *j)
{
    return j->exited && !output_waits(j) && (j->is_stored || !has_succeeded(j));
}

static void log_write_all(const uint8_t *data, size_t size)
{
    while (size > 0) {
        ssize_t n = write(STDERR_FILENO, data, size);
        if (n > 0) {
            data += n;
            size -= (size_t)n;
        } else if (n == 0 || errno != EINTR) {
            return; /* A log that cannot be written has nobody to be told. */
        }
    }
}

bool job_read_error(struct command_job *j)
{
    uint8_t chunk[CHUNK_BYTES];
    size_t size = j->error_fd < 0 ? 0 : pipe_read(&j->error_fd, chunk);
    log_write_all(chunk, size);
    ends_add(&j->errors, bytes_of(chunk, size));
    return size > 0;
}

void job_stop(struct command_job *j, enum status_code why, uint64_t kill_ms)
{
    CHECK(j->pid > 1);
    if (j->killed != STATUS_OK) {
        return;
    }
    j->killed = why;
    if (!j->exited) {
        j->kill_ms = kill_ms;
        (void)kill(-j->pid, SIGTERM);
        (void)kill(-j->pid, SIGCONT); /* One that is stopped hears nothing else. */
    }
}

void job_linger(struct command_job *j, int wait_status)
{
    j->lingers = true;
    j->wait_status = wait_status;
}

bool job_is_empty(const struct command_job *j)
{
    return kill(-j->pid, 0) != 0 && errno == ESRCH;
}

void job_kill(struct command_job *j, enum status_code why)
{
    CHECK(j->pid > 1);
    if (j->killed == STATUS_OK) {
        j->killed = why;
    }
    (void)kill(-j->pid, SIGKILL);
}

void job_exited(struct command_job *j, int wait_status)
{
    CHECK(j->pid > 1);
    if (!j->lingers || !job_is_empty(j)) {
        (void)kill(-j->pid, SIGKILL);
    }
    j->wait_status = wait_status;
    fd_end(&j->input_fd);
    bool more = true;
    for (int i = 0; i < DRAIN_CHUNKS_MAX && more; i++) {
        more = job_read_output(j);
    }
    more = true;
    for (int i = 0; i < DRAIN_CHUNKS_MAX && more; i++) {
        more = job_read_error(j);
    }
    fd_end(&j->output_fd);
    fd_end(&j->error_fd);
    j->exited = true;
}

/* Nobody gets the output of a failure, and it may be all that the program said. */
static void log_output(const struct command_job *j)
{
    size_t size = j->output.size;
    size_t from = size > OUTPUT_LOGGED_BYTES_MAX ? size - OUTPUT_LOGGED_BYTES_MAX : 0;
    if (size == 0 || memchr(j->output.data + from, '\0', size - from) != nullptr) {
        return;
    }
    channel_log("skep-runner: the command failed; %s of its stdout:", from > 0 ? "the end" : "all");
    log_write_all(j->output.data + from, size - from);
    if (j->output.data[size - 1] != '\n') {
        log_write_all((const uint8_t *)"\n", 1);
    }
}

/* The text of a job that ended badly by itself. */
static enum status_code describe(struct command_job *j)
{
    log_output(j);
    if (WIFSIGNALED(j->wait_status)) {
        int signal = WTERMSIG(j->wait_status);
        (void)snprintf(j->text, sizeof j->text, "killed by signal %d (%s)", signal,
                       strsignal(signal));
        return STATUS_CRASHED;
    }
    struct ends output = {.size = 0};
    ends_add(&output, bytes_of(j->output.data, j->output.size));
    const struct ends *said = ends_are_blank(&j->errors) ? &output : &j->errors;
    size_t used =
        (size_t)snprintf(j->text, sizeof j->text, "exit code %d", WEXITSTATUS(j->wait_status));
    if (!ends_are_blank(said)) {
        used += (size_t)snprintf(j->text + used, sizeof j->text - used, ": ");
        ends_text(said, j->text + used, sizeof j->text - used);
    }
    return STATUS_FAILED;
}

struct runner_frame job_result(struct command_job *j)
{
    struct runner_frame result = {.type = RUNNER_RESULT, .id = j->id};
    enum status_code code = j->killed;
    if (code != STATUS_OK && code == j->parts.failure) {
        part_transfer_result(&j->parts, &result);
        return result;
    }
    if (code != STATUS_OK) {
        (void)snprintf(j->text, sizeof j->text, "%s", status_text(code));
    } else if (!WIFEXITED(j->wait_status) || WEXITSTATUS(j->wait_status) != 0) {
        code = describe(j);
    } else {
        result.arg = runner_result_arg(ITEM_KIND_NONE, j->flow.offset);
        result.data = bytes_of(j->output.data, j->output.size);
        part_transfer_result(&j->parts, &result);
        return result;
    }
    bool final = j->killed == STATUS_OK && WIFEXITED(j->wait_status) &&
                 WEXITSTATUS(j->wait_status) == JOB_EXIT_FINAL;
    result.arg = final ? RUNNER_ARG_FINAL : 0;
    result.status = (uint16_t)code;
    result.data = bytes_of(j->text, strlen(j->text));
    return result;
}

void job_close(struct command_job *j)
{
    if (j->pid == 0) {
        return;
    }
    fd_end(&j->input_fd);
    fd_end(&j->output_fd);
    fd_end(&j->error_fd);
    buffer_close(&j->input);
    buffer_close(&j->output);
    part_transfer_close(&j->parts);
    *j = (struct command_job){};
}
