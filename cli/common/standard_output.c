#include "cli/common/standard_output.h"

#include "cli/common/cli.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

static struct {
    int error; /* the first errno */
    char last; /* byte written */
} output = {.last = '\n'};

size_t standard_output_write(const void *bytes, size_t size)
{
    const char *data = bytes;
    size_t done = 0;
    while (done < size && output.error == 0) {
        ssize_t n = write(STDOUT_FILENO, data + done, size - done);
        if (n >= 0) {
            done += (size_t)n;
        } else if (errno != EINTR) {
            output.error = errno;
        }
    }
    if (done > 0) {
        output.last = data[done - 1];
    }
    errno = output.error;
    return done;
}

static ssize_t on_write(void *cookie, const char *data, size_t size)
{
    (void)cookie;
    return (ssize_t)standard_output_write(data, size);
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
    FILE *f = fopencookie(NULL, "w", (cookie_io_functions_t){.write = on_write});
    if (f != NULL) {
        (void)setvbuf(f, NULL, isatty(STDOUT_FILENO) != 0 ? _IOLBF : _IOFBF, BUFSIZ);
        stdout = f;
    }
}

int standard_output_close(int code)
{
    (void)fflush(stdout);
    if (output.last != '\n' && isatty(STDOUT_FILENO) != 0) {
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
