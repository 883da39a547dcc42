#include "agent/instance/terminal_limit.h"

#include "common/cleanup.h"
#include "common/file.h"

#include <stdio.h>
#include <stdlib.h>

enum { KERNEL_TERMINALS_MAX = 1 << 20 };

static unsigned long number_read(int directory, const char *name)
{
    char text[24];
    (void)file_read_text(directory, name, 0, text, sizeof text);
    return strtoul(text, nullptr, 10);
}

void terminal_limit_raise(const char *directory)
{
    AUTO_CLOSE int settings = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const unsigned long wanted =
        2 * (number_read(settings, "nr") + number_read(settings, "reserve"));
    if (number_read(settings, "max") < wanted) {
        char text[24];
        (void)snprintf(text, sizeof text, "%lu",
                       wanted < KERNEL_TERMINALS_MAX ? wanted : KERNEL_TERMINALS_MAX);
        (void)file_write_setting(settings, "max", text);
    }
}
