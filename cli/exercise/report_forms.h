/* The forms of a report. Text and HTML show the same tables.
 *
 * Thread: the trial's. */
#ifndef CLI_EXERCISE_REPORT_FORMS_H
#define CLI_EXERCISE_REPORT_FORMS_H

#include "cli/exercise/findings.h"

#include <stdio.h>

enum { REPORT_COLUMNS_MAX = 9 };

enum report_part {
    REPORT_RUN,
    REPORT_WORKLOAD,
    REPORT_URLS,
    REPORT_SANDBOXES,
    REPORT_CRITERIA,
    REPORT_STEPS,
    REPORT_GATEWAY,
    REPORT_REQUESTS,
    REPORT_WORK,
    REPORT_LIMITS,
    REPORT_GUARDS,
    REPORT_EVENTS,
    REPORT_PARTS
};

struct report_row {
    const char *cells[REPORT_COLUMNS_MAX];
    enum verdict verdict; /* that the last cell stands for; NONE: no verdict */
};

struct report_table {
    const char *title;
    const char *caption;                      /* may be NULL */
    const char *headings[REPORT_COLUMNS_MAX]; /* all NULL: the table has none */
    struct report_row *rows;
    size_t count, capacity;
};

struct report {
    const struct exercise_trial *trial;
    const struct findings *findings; /* NULL: no load */
    const char *stem;                /* of the file names */
    const char *file;                /* the text of the exercise file */
    char file_sha256[DIGEST_STRING_BYTES];
    struct report_table tables[REPORT_PARTS];
    struct arena arena;
};

/* Fills the tables. The trial and the findings are borrowed until report_close. */
void report_init(struct report *r, const struct exercise_trial *t, const struct findings *f);
void report_close(struct report *r);

/* The load in equal intervals, for charts. */
enum { REPORT_POINTS_MAX = 240 };
struct report_series {
    uint64_t from_us, interval_us;
    size_t count;
    struct report_point {
        uint64_t succeeded;      /* answers that arrived in the interval */
        uint64_t sent, failed;   /* of the requests that were planned in it */
        uint64_t p50_us, max_us; /* the same */
    } points[REPORT_POINTS_MAX];
};
void report_series_fill(struct report_series *out, const struct findings *f,
                        const struct samples *s);

/* Write errors show in ferror(to). */
void report_text(const struct report *r, FILE *to);
void report_json(const struct report *r, FILE *to);
void report_html(const struct report *r, FILE *to);
/* The results alone, with the verdict last, for a terminal that has shown the events. */
void report_summary(const struct report *r, FILE *to);
/* An SVG element with the faults and, if there was load, throughput and latency. */
void report_chart(const struct report *r, FILE *to);

#endif
