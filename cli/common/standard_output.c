#include "cli/common/standard_output.h"

#include "cli/common/cli.h"
#include "common/mem.h"
#include "common/terminal_filter.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

struct standard_stream {
    int fd;
    bool terminal;
    struct terminal_filter filter;
    int error; /* the first errno */
    char last; /* byte written */
};

static struct standard_stream output = {.fd = STDOUT_FILENO, .last = '\n'},
                              errors = {.fd = STDERR_FILENO, .terminal = true};

static size_t exact_write(struct standard_stream *s, const char *data, size_t size)
{
    size_t done = 0;
    while (done < size && s->error == 0) {
        ssize_t n = write(s->fd, data + done, size - done);
        if (n >= 0) {
            done += (size_t)n;
        } else if (errno != EINTR) {
            s->error = errno;
        }
    }
    if (done > 0) {
        s->last = data[done - 1];
    }
    errno = s->error != 0 ? s->error : errno;
    return done;
}

static size_t stream_write(struct standard_stream *s, const char *data, size_t size)
{
    if (!s->terminal) {
        return exact_write(s, data, size);
    }
    char safe[TERMINAL_FILTER_BYTES];
    for (struct bytes rest = bytes_of(data, size); rest.size > 0;) {
        (void)exact_write(s, safe, terminal_filter_take(&s->filter, &rest, safe));
    }
    return s->error == 0 ? size : 0;
}

size_t standard_output_write(const void *bytes, size_t size)
{
    return stream_write(&output, bytes, size);
}

static ssize_t on_write(void *cookie, const char *data, size_t size)
{
    if (cookie == &errors) {
        errors.error = 0; /* A message that was lost does not silence the next. */
    }
    return (ssize_t)stream_write(cookie, data, size);
}

static FILE *stream_open(struct standard_stream *s, int buffering)
{
    FILE *f = mem_must(fopencookie(s, "w", (cookie_io_functions_t){.write = on_write}));
    (void)setvbuf(f, nullptr, buffering, BUFSIZ);
    return f;
}

void standard_output_open(void)
{
    /* A closed one must not become a connection's descriptor, which tables would go to. */
    if (fcntl(STDOUT_FILENO, F_GETFD) < 0) {
        int fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
        if (fd >= 0 && fd != STDOUT_FILENO) {
            (void)dup2(fd, STDOUT_FILENO);
            (void)close(fd);
        }
    }
    output.terminal = isatty(STDOUT_FILENO) != 0;
    stdout = stream_open(&output, output.terminal ? _IOLBF : _IOFBF);
    if (isatty(STDERR_FILENO) != 0) {
        stderr = stream_open(&errors, _IONBF);
    }
}

int standard_output_close(int code)
{
    (void)fflush(stdout);
    if (output.terminal && (output.last != '\n' || output.filter.held != 0)) {
        (void)fputc('\n', stdout); /* The prompt begins a line of its own. */
    }
    if (fflush(stdout) == 0 && ferror(stdout) == 0 && output.error == 0) {
        return code;
    }
    if (output.error == EPIPE) {
        return code; /* The reader has had enough, as `grep -q` has. */
    }
    char text[128];
    (void)snprintf(text, sizeof text, "%s", strerror(output.error));
    text[0] = (char)tolower((unsigned char)text[0]);
    (void)fprintf(stderr, "skep: standard output: %s\n", text);
    return code == CLI_DONE ? CLI_FAILED : code;
}
