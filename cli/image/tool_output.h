/* What a tool or a build step prints during a deploy. It is held back, and shown only if the tool
 * fails or becomes slow. Meanwhile the progress line (meter.h) has its latest line.
 *
 *     tool_output_begin -> tool_output_write ... -> tool_output_end
 *
 * Thread: one, with one tool at a time. */
#ifndef CLI_IMAGE_TOOL_OUTPUT_H
#define CLI_IMAGE_TOOL_OUTPUT_H

#include "common/buffer.h"

enum {
    TOOL_OUTPUT_BYTES_MAX = 4 << 20, /* Of more, the last half at least is held. */
    TOOL_OUTPUT_LINE_BYTES_MAX = 1024,
    TOOL_OF_USER_SLOW_S = 30,
    TOOL_OF_SKEP_SLOW_S = 120, /* Ordinary downloads take a minute. */
};

enum tool_kind {
    TOOL_OF_USER, /* a build step */
    TOOL_OF_SKEP, /* Its warnings, and the lines of Skep's own programs, are shown at once. */
};

struct tool_output {
    enum tool_kind kind;
    uint64_t slow_at_us; /* by the monotonic clock */
    struct buffer held;
    bool is_slow;   /* whole lines are no longer held */
    bool is_cut;    /* the start of the output is gone */
    bool line_open; /* standard error does not end in a newline */
    char line[TOOL_OUTPUT_LINE_BYTES_MAX + 1];
    size_t line_size;
};

/* With --verbose, all output is shown at once, without a progress line, and a deploy also tells the
 * sizes and times of its steps. This holds for the whole process. */
void tool_output_set_verbose(bool verbose);
bool tool_output_is_verbose(void);
/* No tool that begins later shows this value, as agent/cell/common/logmask.h describes. */
void tool_output_hide(struct bytes secret);
/* Whether all output is shown as it is, so that a tool may write to standard error itself. */
bool tool_output_is_unchanged(void);

/* Also begins a phase of the meter. */
void tool_output_begin(struct tool_output *o, enum tool_kind kind, const char *subject,
                       const char *activity);
/* Call it regularly, also without text, so that a silent tool is found to be slow. */
void tool_output_write(struct tool_output *o, struct bytes text);
/* Ends the meter's phase, and prints the held output of a tool that has failed or was slow. */
void tool_output_end(struct tool_output *o, bool failed);

#endif
